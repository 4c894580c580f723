"""Tests for notifying listeners of changes."""

from __future__ import annotations

from triplewire.broker.security.change_notifier import ChangeNotifier


def test_failing_listener_is_logged_and_does_not_block_the_others(caplog):
    notifier, calls = ChangeNotifier("the weather"), []
    notifier.listen(lambda: calls.append("first"))
    notifier.listen(lambda: 1 / 0)
    notifier.listen(lambda: calls.append("last"))
    notifier.notify()
    assert calls == ["first", "last"]
    assert "the weather" in caplog.text
    assert "ZeroDivisionError" in caplog.text


def test_unregistered_listener_is_not_called_again():
    notifier, calls = ChangeNotifier("it"), []
    unregisters = [notifier.listen(lambda: calls.append(1))]
    notifier.listen(unregisters[0])
    notifier.notify()
    notifier.notify()
    unregisters[0]()
    assert calls == [1]
