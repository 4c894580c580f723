"""A record of the events evicted from a stream's history, so that the stream still recognizes a publisher's retry.

The history alone is too short for that. While one publisher waits to reconnect, others can fill the history. And a
repeated request that is longer than the history would evict each of its own events just before the stream looks for it.
"""

from __future__ import annotations

from triplewire.broker.wire.items import Item

# An evicted event is remembered until one of these limits is reached, and at most twice as long.
MIN_REMEMBERED_EVENTS = 16_384
MIN_REMEMBERED_S = 300.0


class EvictedEvents:
    """The IDs of recently evicted events, with hashes of their bodies. An ID may be reused for another body.

    The events are in two generations, so that forgetting them costs nothing per event. Times are in seconds.
    """

    def __init__(self, now: float) -> None:
        self._newer_hashes: dict[str, int] = {}
        self._older_hashes: dict[str, int] = {}
        self._newer_started_at = now

    def __contains__(self, event: Item) -> bool:
        event_id = event.event_id
        if event_id in self._newer_hashes:
            return self._newer_hashes[event_id] == hash(event.body)
        return event_id in self._older_hashes and self._older_hashes[event_id] == hash(event.body)

    def add(self, event: Item) -> None:
        """Remember an event that the history has just evicted."""
        self._newer_hashes[event.event_id] = hash(event.body)

    def forget_old_events(self, now: float) -> None:
        """Drop the older generation if the newer one has reached a limit."""
        if len(self._newer_hashes) >= MIN_REMEMBERED_EVENTS or now - self._newer_started_at >= MIN_REMEMBERED_S:
            self._older_hashes = self._newer_hashes
            self._newer_hashes = {}
            self._newer_started_at = now
