"""Tests for notifying listeners of changes."""

from __future__ import annotations

from triplewire.broker.security.change_notifier import ChangeNotifier


def test_failing_listener_is_logged_and_does_not_block_the_others(caplog):
    notifier, calls = ChangeNotifier("the weather"), []
    notifier.add_listener(lambda: calls.append("first"))
    notifier.add_listener(lambda: 1 / 0)
    notifier.add_listener(lambda: calls.append("last"))
    notifier.notify()
    assert calls == ["first", "last"]
    assert "the weather" in caplog.text
    assert "ZeroDivisionError" in caplog.text


def test_unregistered_listener_is_not_called_again():
    notifier, calls = ChangeNotifier("it"), []
    unregisters = [notifier.add_listener(lambda: calls.append(1))]
    notifier.add_listener(unregisters[0])
    notifier.notify()
    notifier.notify()
    unregisters[0]()
    assert calls == [1]
