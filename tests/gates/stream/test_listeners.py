"""Tests for the set of listeners of a feed."""

from __future__ import annotations

import logging

from triplewire.gates.stream.feed import ListenerSet


def test_listeners_are_called_in_order_until_removed():
    calls = []
    listeners = ListenerSet()
    first = listeners.add(lambda what: calls.append(("first", what)))
    listeners.add(lambda what: calls.append(("second", what)))
    listeners.notify(1)
    first()
    first()
    listeners.notify(2)
    assert calls == [("first", 1), ("second", 1), ("second", 2)]
    assert len(listeners) == 1


def test_removing_listeners_during_notification_skips_no_others():
    calls = []
    listeners = ListenerSet()
    ends = {}
    for name in "abcd":

        def hear(what, name=name):
            calls.append(name)
            if name == "b":
                ends["b"]()
                ends["c"]()

        ends[name] = listeners.add(hear)
    listeners.notify(1)
    assert calls == ["a", "b", "d"]


def test_listener_added_during_notification_gets_only_later_ones():
    calls = []
    listeners = ListenerSet()
    listeners.add(lambda _: len(listeners) < 2 and listeners.add(calls.append))
    listeners.notify(1)
    listeners.notify(2)
    assert calls == [2]


def test_failing_listener_is_logged_and_does_not_affect_others(caplog):
    calls = []
    listeners = ListenerSet()
    listeners.add(lambda _: 1 / 0)
    listeners.add(calls.append)
    with caplog.at_level(logging.ERROR, logger="triplewire.gates.stream"):
        listeners.notify(1)
    assert calls == [1]
    assert "ZeroDivisionError" in caplog.text
