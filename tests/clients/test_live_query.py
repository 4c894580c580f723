"""Tests of `LiveQuery`."""

import threading
from collections import Counter
from concurrent.futures import Future

import pytest
from pyoxigraph import Literal

from triplewire.broker.model import BindingsDelta, Query
from triplewire.clients.callbacks import Callbacks
from triplewire.clients.live_query import LiveQuery, SubscriptionState


@pytest.fixture
def live():
    return LiveQuery(Query("SELECT"), "mine", Callbacks())


def test_new_subscription_has_no_rows_and_is_waiting_for_initial_results(live):
    assert live.state is SubscriptionState.WAITING
    assert live.answer == []
    assert repr(live) == "<LiveQuery 'mine' waiting for first results>"


def test_current_results_are_a_list_of_dicts_that_keeps_duplicate_rows(live):
    live.results.apply_delta(BindingsDelta(("x", "y"), Counter([(Literal(1), None)] * 2), Counter()))

    assert live.vars == ("x", "y")
    assert live.answer == [{"x": Literal(1)}, {"x": Literal(1)}]


def test_current_results_can_be_read_while_another_thread_changes_them(live):
    stop = threading.Event()

    def change():
        number = 0
        while not stop.is_set():
            number += 1
            live.results.apply_delta(
                BindingsDelta(("x",), Counter([(Literal(number),)]), Counter([(Literal(number - 50),)]))
            )

    thread = threading.Thread(target=change)
    thread.start()
    try:
        assert all(len(live.answer) <= 51 for _ in range(300))
    finally:
        stop.set()
        thread.join()


def test_settle_resolves_the_waiting_future_and_returns_false_the_second_time(live):
    live.waiter = waiter = Future()

    assert live.settle()
    assert waiter.result(0) is None
    assert not live.settle()


def test_settle_with_an_error_makes_the_waiting_future_raise_it(live):
    live.waiter = waiter = Future()

    assert live.settle(ValueError("no"))
    with pytest.raises(ValueError, match="no"):
        waiter.result(0)


def test_settle_returns_false_if_the_waiting_future_was_cancelled(live):
    live.waiter = waiter = Future()
    waiter.cancel()

    assert not live.settle()
