"""Tests of the error messages that a language model sees."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused, ConnectionLost, ProfileError
from triplewire.clients.mcp.errors import ToolRefused, describe_error


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (BrokerRefused("forbidden", 403, "no write"), "Not permitted: .*no write.*403"),
        (BrokerRefused("invalid_token", 401, "expired"), "token.*invalid.*expired"),
        (BrokerRefused("parsing failed", 400, "line 1, column 2"), "refused.*line 1, column 2"),
        (BrokerRefused("overloaded", 503, "full"), "too busy; try again later: full"),
        (ConnectionLost("can't reach x"), "can't be reached: can't reach x.*may still have been applied"),
        (BrokerMisbehaved("bytes"), "invalid.*bytes"),
        (ProfileError("queries.A", "missing"), "profile does not allow that: queries.A: missing"),
        (ToolRefused("limit"), "^limit$"),
        (TimeoutError(), "in time.*may still have been applied"),
    ],
)
def test_error_message_has_cause_and_advice(error, expected):
    import re

    assert re.search(expected, describe_error(error))


def test_unexpected_internal_exception_gives_no_description_for_the_mcp_client():
    assert describe_error(KeyError("secret")) is None


def test_very_long_error_description_from_broker_is_truncated():
    """It could be the error page of a proxy."""
    assert len(describe_error(BrokerRefused("http_error", 502, "x" * 100_000))) < 3000
