"""Filters that are built from the settings of a stream."""

from __future__ import annotations

import pytest
from support.stepped import item

from triplewire.broker.config import LimitsConfig, StreamConfig
from triplewire.broker.errors import ConfigError
from triplewire.gates.stream.filters.configured import passing_of

LIMITS = LimitsConfig()


def passing(**settings):
    return passing_of("f", StreamConfig(kind="filter", of=("events",), **settings), LIMITS)


def test_a_function_that_fails_passes_nothing():
    """And the stream goes on; a figure tells."""
    chosen = passing(only=("source=src-1",))
    chosen._own = lambda _: 1 / 0
    assert chosen.passes(item("e1")) is False
    assert chosen.passes(item("e1", source_id="other")) is False
    assert chosen.failures == 1


@pytest.mark.parametrize(
    ("settings", "told"),
    [
        ({"only": ("alarm",)}, "streams.f.only: expected kind=value"),
        ({"only": ("colour=red",)}, "streams.f.only: .* has what is no filter"),
        ({"only": ("source=",)}, "streams.f.only: .* has what is no filter"),
        ({"only": ("source=a", "colour=red")}, "streams.f.only: .* has what is no filter"),
        ({"only": ("triple=x",)}, "streams.f.only: triple must be"),
        ({"python": "no_such_module:x"}, "streams.f.python = 'no_such_module:x'"),
        ({"python": "json:no_such_name"}, "streams.f.python"),
        ({"python": "json"}, "streams.f.python"),
        ({"python": "builtins:dict"}, "can't be called"),
    ],
)
def test_what_is_wrong_in_the_settings_is_told(settings, told):
    """With its path, at the start."""
    with pytest.raises(ConfigError, match=told):
        passing(**settings)


def test_the_same_said_twice_is_no_mistake():
    """It is one condition."""
    assert passing(only=("source=a", "source=a")).passes(item("e", source_id="a"))
