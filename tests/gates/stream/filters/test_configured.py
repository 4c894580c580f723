"""Filters that are built from the settings of a stream."""

from __future__ import annotations

import pytest
from support.stepped import item

from triplewire.broker.config import LimitsConfig, StreamConfig
from triplewire.broker.errors import ConfigError
from triplewire.gates.stream.filters.configured import build_configured_filter

LIMITS = LimitsConfig()


def configured_filter(**settings):
    return build_configured_filter("f", StreamConfig(kind="filter", of=("events",), **settings), LIMITS)


def test_event_that_the_conditions_cannot_check_is_skipped_and_reported():
    chosen = configured_filter(only=("ask=ASK { ?a <urn:p> ?x . ?b <urn:p> ?y . ?c <urn:p> ?z }",))
    body = b"".join(b"<urn:s%d> <urn:p> 1 ." % n for n in range(200))
    assert chosen.accepts_event(item("small", b"<urn:s> <urn:p> 1 ."))
    assert not chosen.accepts_event(item("unrelated", body.replace(b"urn:p", b"urn:q")))
    assert not chosen.losses.description
    assert not chosen.accepts_event(item("dense-event", body))
    assert "dense-event" in chosen.losses.description


def test_plugin_exception_rejects_event_and_is_a_loss(caplog):
    chosen = configured_filter(only=("source=src-1",))
    chosen._plugin_predicate = lambda _: 1 / 0
    assert chosen.accepts_event(item("e1")) is False
    assert chosen.accepts_event(item("e1", source_id="other")) is False
    assert [record.exc_info[0] for record in caplog.records] == [ZeroDivisionError]
    assert chosen.losses.count == 1
    assert "e1" in chosen.losses.description


@pytest.mark.parametrize(
    ("settings", "expected_error"),
    [
        ({"only": ("alarm",)}, "streams.f.only: expected kind=value"),
        ({"only": ("colour=red",)}, "streams.f.only: .* unknown or empty"),
        ({"only": ("source=",)}, "streams.f.only: .* unknown or empty"),
        ({"only": ("source=a", "colour=red")}, "streams.f.only: .* unknown or empty"),
        ({"only": ("triple=x",)}, "streams.f.only: triple must be"),
        ({"python": "no_such_module:x"}, "streams.f.python = 'no_such_module:x'"),
        ({"python": "json:no_such_name"}, "streams.f.python"),
        ({"python": "json"}, "streams.f.python"),
        ({"python": "builtins:dict"}, "callable"),
    ],
)
def test_invalid_filter_setting_raises_a_config_error_that_names_the_setting(settings, expected_error):
    with pytest.raises(ConfigError, match=expected_error):
        configured_filter(**settings)


def test_filter_with_the_same_condition_twice_still_passes_matching_events():
    assert configured_filter(only=("source=a", "source=a")).accepts_event(item("e", source_id="a"))
