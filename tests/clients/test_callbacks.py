"""Tests of which callbacks an event calls, and in which order."""

from collections import Counter

import pytest
from pyoxigraph import Literal

from triplewire.broker.errors import BrokerRefused
from triplewire.broker.model import BindingsDelta, Notification, Query
from triplewire.clients.callbacks import (
    Callbacks,
    InitialResultsReceived,
    ResultsChanged,
    SubscriptionEnded,
    SubscriptionFailed,
)
from triplewire.clients.live_query import LiveQuery

ONE, TWO = Literal(1), Literal(2)
CALLBACK_NAMES = (
    "on_first_results",
    "on_notification",
    "on_added",
    "on_removed",
    "on_error",
    "on_unsubscribe",
)


@pytest.fixture
def recorded():
    return []


@pytest.fixture
def callbacks(recorded):
    return Callbacks(**{name: lambda argument, name=name: recorded.append((name, argument)) for name in CALLBACK_NAMES})


def notification(added=(), removed=(), sequence=1):
    delta = BindingsDelta(("x",), Counter(added), Counter(removed))
    return Notification("sepa://subscription/1", None, sequence, delta)


def dispatch(callbacks, kind, *parts):
    live = LiveQuery(Query("SELECT"), None, callbacks)
    for function, argument in callbacks.select_callbacks(kind(live, *parts)):
        function(argument)


def test_initial_results_call_only_on_first_results(callbacks, recorded):
    """SEPA's clients do the same."""
    dispatch(callbacks, InitialResultsReceived, notification([(ONE,), (ONE,)], sequence=0))

    assert recorded == [("on_first_results", [{"x": ONE}, {"x": ONE}])]


def test_change_calls_on_notification_then_on_removed_then_on_added(callbacks, recorded):
    """In this order, a dict that the callbacks maintain is correct after a value is replaced."""
    change = notification([(ONE,)], [(TWO,), (None,)])

    dispatch(callbacks, ResultsChanged, change)

    assert recorded == [
        ("on_notification", change),
        ("on_removed", [{"x": TWO}, {}]),
        ("on_added", [{"x": ONE}]),
    ]


def test_on_added_and_on_removed_are_not_called_without_rows(callbacks, recorded):
    dispatch(callbacks, ResultsChanged, notification([(ONE,)]))
    dispatch(callbacks, ResultsChanged, notification([], [(ONE,)]))

    assert [name for name, _ in recorded] == ["on_notification", "on_added", "on_notification", "on_removed"]


def test_failure_calls_on_error_and_end_calls_on_unsubscribe(callbacks, recorded):
    error = BrokerRefused("sid_not_found", 500, "what?")

    dispatch(callbacks, SubscriptionFailed, error)
    dispatch(callbacks, SubscriptionEnded, "sepa://subscription/1")

    assert recorded == [("on_error", error), ("on_unsubscribe", "sepa://subscription/1")]


def test_callback_method_overridden_in_a_subclass_receives_the_added_rows(recorded):

    class Mine(Callbacks):
        def on_added(self, rows):
            recorded.append(rows)

    dispatch(Mine(), ResultsChanged, notification([(ONE,)], [(TWO,)]))

    assert recorded == [[{"x": ONE}]]


def test_callback_passed_as_keyword_is_called_instead_of_the_subclass_method(recorded):

    class Mine(Callbacks):
        def on_added(self, rows):
            raise AssertionError(rows)

    dispatch(Mine(on_added=recorded.append), ResultsChanged, notification([(ONE,)]))

    assert recorded == [[{"x": ONE}]]


def test_misspelled_callback_name_raises_type_error():
    with pytest.raises(TypeError, match=r"on_add.*on_added"):
        Callbacks(on_add=print)
