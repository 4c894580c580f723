"""Tests of `NotebookSubscriptionState`."""

import threading
from collections import Counter

import pytest
from pyoxigraph import Literal

from triplewire.broker.errors import ClientError
from triplewire.broker.model import BindingsDelta, Notification
from triplewire.clients.notebook.live_state import NotebookSubscriptionState


def notify(feed, *added, removed=()):
    rows = (Counter((Literal(value),) for value in values) for values in (added, removed))
    feed.subscription_callbacks()["on_notification"](Notification("urn:s", None, 1, BindingsDelta(("n",), *rows)))


def test_wait_for_changes_counts_each_change_only_once_across_calls():
    feed = NotebookSubscriptionState(10, 10)
    feed.subscription_callbacks()["on_first_results"]([])
    for number in range(3):
        notify(feed, number)

    feed.wait_for_changes(1, 0)
    feed.wait_for_changes(2, 0)
    with pytest.raises(TimeoutError, match="0 of 1"):
        feed.wait_for_changes(1, 0)


def test_changes_seen_by_a_timed_out_wait_still_count_for_the_next_wait():
    feed = NotebookSubscriptionState(10, 10)
    notify(feed, 1)
    with pytest.raises(TimeoutError, match="1 of 2"):
        feed.wait_for_changes(2, 0)

    feed.wait_for_changes(1, 0)


def test_wait_returns_when_another_thread_reports_change():
    feed = NotebookSubscriptionState(10, 10)
    timer = threading.Timer(0.05, notify, [feed, 1])
    timer.start()

    feed.wait_for_changes(1, 30)
    timer.join()


def test_wait_raises_when_subscription_closes_or_fails():
    feed = NotebookSubscriptionState(10, 10)
    closer = threading.Timer(0.05, feed.close)
    closer.start()
    with pytest.raises(ClientError, match=r"closed.*0 of 1"):
        feed.wait_for_changes(1, 30)
    closer.join()

    failed = NotebookSubscriptionState(10, 10)
    failed.subscription_callbacks()["on_error"](RuntimeError("no more"))
    with pytest.raises(ClientError, match="has ended: no more"):
        failed.wait_for_changes(1, 30)


def test_exceeding_rows_limit_ends_subscription():
    hung_up = []
    feed = NotebookSubscriptionState(2, 10)
    feed.close_subscriber = lambda: hung_up.append(True)

    notify(feed, 1, 2)
    notify(feed, 3, removed=[1])
    assert (feed.is_closed, hung_up) == (False, [])
    notify(feed, 4)

    assert hung_up == [True]
    assert feed.is_closed
    assert "more than 2 rows" in str(feed.error)


def test_state_version_changes_on_new_results_disconnect_reconnect_and_close():
    feed = NotebookSubscriptionState(10, 10)
    seen = [feed.state_version]
    for happen in (
        lambda: notify(feed, 1),
        lambda: feed.on_disconnect(None),
        lambda: feed.on_reconnect(None),
        feed.close,
    ):
        happen()
        seen.append(feed.wait_for_new_state_version(seen[-1], 0))

    assert len(set(seen)) == 5
    assert feed.wait_for_new_state_version(seen[-1], 60) == seen[-1], "a closed feed does not block"
