"""Steps: the points in a connection's messages at which all its subscriptions show the same state of the dataset.

The write queue delivers all messages of an update in one turn of the event loop. Between two turns, the end of a send
queue is therefore such a point. Before the queue sends a message, it marks its current end with a `StepMessage`, unless
an earlier marker is still queued. Later changes are not coalesced into the messages before the marker, so even a client
that never catches up receives whole steps.

A `StepMessage` in the queue that is not the current marker is skipped. It serves to begin a step that has no other
messages, or it is a marker that was withdrawn because notifications before it are being withheld.
"""

from __future__ import annotations

from triplewire.broker.wire.subscribe import StepMessage


class StepTracker:
    """The state of one connection's steps.

    Attributes:
        marker: The queued end of the step that is being sent, or None.
        is_requested: Whether an entry is queued only to begin the next step.
        sync_id: The ID of the last sync request whose changes have all been queued.
        behind_spuids: The subscriptions that wait for a background evaluation, as of the end of the queue.
        is_lagging: Whether the broker lags behind its leader, if the client has asked to be told.
    """

    __slots__ = ("_last_marker", "behind_spuids", "is_lagging", "is_requested", "marker", "sync_id")

    def __init__(self) -> None:
        self.marker: StepMessage | None = None
        self.is_requested = False
        self.sync_id: int | None = None
        self.behind_spuids: frozenset[str] = frozenset()
        self.is_lagging = False
        self._last_marker = StepMessage(self.sync_id, self.behind_spuids, self.is_lagging)

    def begin_step(self) -> StepMessage:
        """Return the marker to append to the queue."""
        self.is_requested = False
        self.marker = StepMessage(self.sync_id, self.behind_spuids, self.is_lagging)
        return self.marker

    def end_step(self, entry: StepMessage) -> StepMessage | None:
        """Return the message for an entry that leaves the queue, without what the client knows, or None to skip it."""
        if entry is not self.marker:
            self.is_requested = False
            return None
        previous = self._last_marker
        self._last_marker = entry
        self.marker = None
        return StepMessage(
            None if entry.sync_id == previous.sync_id else entry.sync_id,
            None if entry.behind_spuids == previous.behind_spuids else entry.behind_spuids,
            None if entry.is_lagging == previous.is_lagging else entry.is_lagging,
        )
