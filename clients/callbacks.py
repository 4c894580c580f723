"""The events of a subscription, and the callbacks that report them.

Initial results call only `on_first_results`. Each later notification calls `on_notification`, and then
`on_removed` and `on_added` if it has such rows. Removed rows come first, so that a dict maintained by the two
callbacks is correct when a value is replaced. Rows are lists of mappings (see `solutions.py`).

After a lost connection, the broker sends either the missed changes or the complete results. In both cases the
callbacks get only the difference, like any other change. They are not called if nothing changed.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, TypeAlias, TypedDict, Unpack

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.model import BindingsDelta, Notification, Row

from .live_query import LiveQuery, SubscriptionStatus
from .row_order import sort_rows
from .solutions import Solution, rows_to_solutions

CallbackWithArgument: TypeAlias = "tuple[Callable[[Any], object], Any]"


@dataclass(frozen=True, slots=True)
class InitialResultsReceived:
    """The event that a subscription has received its initial results."""

    subscription: LiveQuery
    notification: Notification
    keyed_delta: BindingsDelta | None = field(default=None, compare=False, repr=False)  # see `row_order.py`


@dataclass(frozen=True, slots=True)
class ResultsChanged:
    """The event that the broker reported added or removed rows for a subscription.

    After reconnecting, the notification holds the net difference from the results before the loss.
    """

    subscription: LiveQuery
    notification: Notification
    keyed_delta: BindingsDelta | None = field(default=None, compare=False, repr=False)  # see `row_order.py`


@dataclass(frozen=True, slots=True)
class SortKeysChanged:
    """The event that rows have new sort keys, and that none was added or removed."""

    subscription: LiveQuery
    keyed_delta: BindingsDelta
    has_order_changed: bool


@dataclass(frozen=True, slots=True)
class SubscriptionFailed:
    """The event that the broker refused or ended a subscription, or that the connection is permanently lost."""

    subscription: LiveQuery
    error: Exception


@dataclass(frozen=True, slots=True)
class SubscriptionEnded:
    """The event that a subscription ended after `unsubscribe`.

    `spuid` is the broker's ID of the subscription, or None if the broker never confirmed the subscription.
    """

    subscription: LiveQuery
    spuid: str | None


SubscriptionEvent: TypeAlias = (
    InitialResultsReceived | ResultsChanged | SortKeysChanged | SubscriptionFailed | SubscriptionEnded
)


class CallbackOptions(TypedDict, total=False):
    """The keyword arguments that set a subscription's callbacks. With asyncio, each may be a coroutine function."""

    on_first_results: Callable[[list[Solution]], object]
    on_notification: Callable[[Notification], object]
    on_added: Callable[[list[Solution]], object]
    on_removed: Callable[[list[Solution]], object]
    on_reordered: Callable[[None], object]
    on_status_changed: Callable[[SubscriptionStatus], object]
    on_error: Callable[[Exception], object]
    on_unsubscribe: Callable[[str | None], object]
    on_disconnect: Callable[[ConnectionLost], object]
    on_reconnect: Callable[[None], object]


CALLBACK_NAMES = frozenset(CallbackOptions.__annotations__)


class Callbacks:
    """The callbacks of a subscription. Override the methods in a subclass, or pass functions as keyword arguments.

    An exception in a callback is logged and passed to `on_error`. The subscription continues.

    Args:
        **given: Functions named like the `on_` methods, which they replace.

    Raises:
        TypeError: A keyword is not the name of a callback.
    """

    def __init__(self, **given: Unpack[CallbackOptions]) -> None:
        unknown_names = given.keys() - CALLBACK_NAMES
        if unknown_names:
            raise TypeError(f"{sorted(unknown_names)} are not callbacks; the callbacks are {sorted(CALLBACK_NAMES)}")
        for name, function in given.items():
            setattr(self, name, function)

    def on_first_results(self, rows: list[Solution]) -> object:
        """Receive the rows that the query has when the subscription starts. This is called once per subscription."""

    def on_notification(self, notification: Notification) -> object:
        """Handle a notification with its added and removed rows. This is called before `on_removed` and `on_added`."""

    def on_added(self, rows: list[Solution]) -> object:
        """Handle rows that were added to the results."""

    def on_removed(self, rows: list[Solution]) -> object:
        """Handle rows that were removed from the results. This is called before `on_added`."""

    def on_reordered(self, _: None) -> object:
        """React to rows that have changed places although none was added or removed. `LiveQuery` has the new order."""

    def on_status_changed(self, status: SubscriptionStatus) -> object:
        """React to a new `LiveQuery.status`."""

    def on_error(self, error: Exception) -> object:
        """Handle the `BrokerRefused` or `ConnectionLost` that ended the subscription, or a callback's exception."""

    def on_unsubscribe(self, spuid: str | None) -> object:
        """Handle the end of the subscription after `unsubscribe`."""

    def on_disconnect(self, error: ConnectionLost) -> object:
        """Handle a lost connection. The subscription continues after reconnecting."""

    def on_reconnect(self, _: None) -> object:
        """React to a restored connection. The changes missed meanwhile follow as one notification."""

    def select_callbacks(self, event: SubscriptionEvent) -> Iterator[CallbackWithArgument]:
        """Yield the `on_` methods to call for a subscription event, in order, each with its argument."""
        match event:
            case InitialResultsReceived(_, notification, keyed_delta):
                delta = keyed_delta or notification.delta
                rows = sort_rows(delta.vars, delta.added)
                yield self.on_first_results, rows_to_solutions(notification.delta.vars, rows)
            case ResultsChanged(_, notification):
                delta = notification.delta
                yield self.on_notification, notification
                if delta.removed:
                    yield self.on_removed, _row_counts_to_solutions(delta.vars, delta.removed)
                if delta.added:
                    yield self.on_added, _row_counts_to_solutions(delta.vars, delta.added)
            case SortKeysChanged(has_order_changed=True):
                yield self.on_reordered, None
            case SubscriptionFailed(_, error):
                yield self.on_error, error
            case SubscriptionEnded(_, spuid):
                yield self.on_unsubscribe, spuid


def _row_counts_to_solutions(variables: tuple[str, ...], bag: Counter[Row]) -> list[Solution]:
    return rows_to_solutions(variables, bag.elements())
