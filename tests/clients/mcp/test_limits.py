"""Tests of the overrides of `McpLimits`."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import ConfigError
from triplewire.clients.mcp.limits import McpLimits


def test_override_changes_only_the_named_limit():
    limits = McpLimits.from_overrides(["rows=7", "wait_s=0.5"])
    assert (limits.rows, limits.wait_s, limits.items) == (7, 0.5, McpLimits().items)


@pytest.mark.parametrize("given", ["rows=0", "rows=-1", "rows=1.5", "rows", "wait_s=nan", "wait_s=inf", "time_s=x"])
def test_invalid_value_raises_with_name_of_limit(given):
    with pytest.raises(ConfigError, match=f"^{given.partition('=')[0]}: expected"):
        McpLimits.from_overrides([given])


def test_unknown_limit_raises_and_lists_valid_names():
    with pytest.raises(ConfigError, match="row is not a limit; choose from rows, "):
        McpLimits.from_overrides(["row=1"])
