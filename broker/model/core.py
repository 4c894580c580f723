"""The core's interface: the requests that it executes, and their outcomes."""

from __future__ import annotations

from concurrent.futures import Future
from dataclasses import dataclass
from typing import Final, Protocol, TypeAlias

from triplewire.broker.errors import BrokerError

from .subscriptions import (
    CoreOutputMessage,
    Notification,
    SubscribeRequest,
    SubscriberId,
    SubscriberLeft,
    SubscribesAbandoned,
    UnsubscribeRequest,
)
from .writes import GraphStoreWrite, HistoryEditRequest, JournalReplayRequest, Update, UpdateResult


class OffloadedWork(Protocol):
    """A slow task, such as a query evaluation, that the core thread hands to a background thread."""

    @property
    def is_short(self) -> bool:
        """Whether the task has a short time limit, and so should not wait for long tasks."""

    def run(self) -> None:
        """Do the work. This method never raises."""

    def abandon(self) -> None:
        """Cancel the work, because its result is no longer needed."""


@dataclass(frozen=True, slots=True)
class OffloadedTaskDone:
    """A notice to the core that a background task, or a pending write to a remote store, has finished."""

    task: OffloadedWork | Future[bool]


@dataclass(frozen=True, slots=True)
class ClockTick:
    """A request to re-evaluate the subscriptions whose results depend on the current time."""

    clock_moved_back: bool = False


CoreRequest: TypeAlias = (
    Update
    | GraphStoreWrite
    | SubscribeRequest
    | SubscribesAbandoned
    | UnsubscribeRequest
    | SubscriberLeft
    | JournalReplayRequest
    | HistoryEditRequest
    | OffloadedTaskDone
    | ClockTick
)


@dataclass(frozen=True, slots=True)
class FollowUp:
    """The output that is delivered after a request's own: messages, replies to earlier subscribes, and new tasks.

    It comes from background evaluation, and from the updates of triggers and retention.
    """

    subscriber_messages: tuple[tuple[SubscriberId, CoreOutputMessage], ...] = ()
    subscribe_replies: tuple[tuple[SubscribeRequest, Notification | BrokerError], ...] = ()
    tasks_to_start: tuple[OffloadedWork, ...] = ()


@dataclass(slots=True)
class CoreRequestOutcome:
    """The result of one request to the core: the sender's reply, and the messages for subscribers in delivery order.

    The reply to a subscribe request is its first message. If there is none, the reply comes later, in the
    `follow_up` of another outcome. If `remote_write_future` is set, the real outcome is that of the
    `OffloadedTaskDone` request for that future.
    """

    update_result: Final[UpdateResult | None] = None
    subscriber_messages: Final[tuple[tuple[SubscriberId, CoreOutputMessage], ...]] = ()
    follow_up: Final[FollowUp | None] = None
    remote_write_future: Final[Future[bool] | None] = None
