"""What a node sends its neighbors besides new batches: HEADS announcements, resent batches, and certificates."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final, Protocol

from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.runtime.rate_limits import KeyedRateLimiter
from triplewire.gates.relay.protocol.messages import (
    CachedEventRangesMessage,
    CertificateMessage,
    EventsUnavailableReply,
    ResendRequest,
    ResentBatch,
    encode_message,
    split_cached_ranges_message,
)
from triplewire.gates.relay.protocol.tickets import PublisherChainCertificate

from .batch_cache import BatchCache
from .counts import RelayNodeCounters
from .sequencer import DEFAULT_SEQUENCER_LIMITS, EventSequencer

_ANNOUNCE_CACHE_AFTER_IDLE_S: Final = 0.5

_MAX_UNAVAILABLE_EVENTS_REPLIES: Final = 10  # in the reply to one resend request
_RESEND_REQUEST_CHARGE_BYTES: Final = 4096  # charged for looking up a resend request
_CONGESTED_QUEUE_SIZE_DIVISOR: Final = 2  # A link is congested if its send queue is more than 1/2 full.


class PeerLink(Protocol):
    """The sending side of a link to the node `peer_id`; `queued_bytes` is the size of its send queue."""

    peer_id: str
    queued_bytes: int

    @property
    def rtt_ms(self) -> float:
        """Round-trip time in ms, or 0 if it has not been measured yet."""

    def send_control_message(self, message: bytes) -> None:
        """Queue a control message, which is never dropped."""

    def send_batch(self, message: bytes) -> None:
        """Queue a signed batch, which may be dropped if the peer reads too slowly."""


@dataclass(slots=True, eq=False)
class VerifiedPublisherChain:
    """One publishing relay's sequence of events: its verified certificate, and how far this node has received it.

    Attributes:
        is_known_before_first_event: The certificate arrived before the chain's first event, so all of its events are
            expected.
        needs_all_cached_events: The chain may have started unnoticed while this node was a member, so all cached
            events are wanted.
        last_active_at: When a batch or a renewed certificate last arrived.
        newest_event_number: Sequence number of the newest received event.
        is_published_locally: This node publishes the chain.
        first_expected_event_number: First event that this node expects, according to its neighbors; None if none has
            said.
    """

    certificate: PublisherChainCertificate
    certificate_jwt: str = field(repr=False)
    is_known_before_first_event: bool
    needs_all_cached_events: bool
    last_active_at: float
    newest_event_number: int = 0
    is_published_locally: bool = False
    first_expected_event_number: int | None = None

    @property
    def awaits_first_event(self) -> bool:
        """Whether this node expects all of the publisher's events from number 1, and has received none yet."""
        return self.is_known_before_first_event and not self.newest_event_number

    @property
    def is_certificate_expired(self) -> bool:
        """Whether the publisher's certificate has expired."""
        return time.time() > self.certificate.expires_at

    @property
    def certificate_message(self) -> bytes:
        """The publisher's certificate, encoded as a message for other nodes."""
        return encode_message(
            CertificateMessage(self.certificate_jwt, has_published_events=not self.awaits_first_event)
        )


class CachedRangeAnnouncer:
    """Builds the HEADS messages that tell neighbors which events of one stream this node has.

    `deferred_chain_ids` have batches that the sequencer has not seen yet. A newly joined node fetches the events
    of the last `backfill_window_s` seconds. Times are seconds on a monotonic clock.
    """

    def __init__(
        self,
        cache: BatchCache,
        sequencer: EventSequencer,
        deferred_chain_ids: Container[bytes],
        backfill_window_s: float,
    ) -> None:
        self._cache = cache
        self._sequencer = sequencer
        self._deferred_chain_ids = deferred_chain_ids
        self._backfill_window_s = backfill_window_s
        self._chains_with_unannounced_events: dict[bytes, VerifiedPublisherChain] = {}

    def mark_unannounced_events(self, chain_id: bytes, chain: VerifiedPublisherChain) -> None:
        """Record that a publisher's chain has a new batch, so that its cached range is announced after a pause."""
        self._chains_with_unannounced_events[chain_id] = chain

    @property
    def chains_with_unannounced_events(self) -> list[VerifiedPublisherChain]:
        """The publishers' event chains that have had a new batch since their cached range was last announced."""
        return [*self._chains_with_unannounced_events.values()]

    def stop_announcing_chain(self, chain_id: bytes) -> None:
        """Cancel the pending announcement of a publisher's cached events."""
        self._chains_with_unannounced_events.pop(chain_id, None)

    def pop_chains_due_for_announcement(self, now: float) -> dict[bytes, VerifiedPublisherChain]:
        """Remove and return the event chains of publishers that have paused and whose newest events are unannounced."""
        quiet_chains = {
            chain_id: chain
            for chain_id, chain in self._chains_with_unannounced_events.items()
            if now - chain.last_active_at >= _ANNOUNCE_CACHE_AFTER_IDLE_S
        }
        for chain_id in quiet_chains:
            del self._chains_with_unannounced_events[chain_id]
        return quiet_chains

    def build_announcements(
        self, chains: Mapping[bytes, VerifiedPublisherChain], now: float, *, include_awaited: bool = True
    ) -> Iterator[bytes]:
        """Encode messages that announce each publisher's cached event range, or its next number if nothing is cached.

        With `include_awaited`, the range also covers events that this node is still waiting for. Otherwise a
        neighbor that first learns of the chain from this message would start after them.
        """
        cached_ranges: dict[bytes, tuple[int, int]] = {}
        backfill_starts: dict[bytes, int] = {}
        for chain_id, chain in chains.items():
            if not chain.newest_event_number and chain.first_expected_event_number is None:
                continue
            newest = chain.newest_event_number or (chain.first_expected_event_number or 1) - 1
            next_number = newest + 1
            oldest, _ = self._cache.get_event_number_range(chain_id) or (next_number, 0)
            backfill_start = (
                self._cache.get_first_recent_event_number(chain_id, now - self._backfill_window_s) or next_number
            )
            uses_position = (
                include_awaited and not chain.is_published_locally and chain_id not in self._deferred_chain_ids
            )
            position = self._sequencer.get_next_event_number(chain_id) if uses_position else None
            if position is not None:
                oldest = min(oldest, position)
                # Events that a persistent stream missed during its own downtime are not backfill for other nodes.
                backfill_start = min(backfill_start, max(position, chain.first_expected_event_number or backfill_start))
            cached_ranges[chain_id] = oldest, newest
            if backfill_start > oldest:
                backfill_starts[chain_id] = backfill_start
        return map(
            encode_message,
            split_cached_ranges_message(CachedEventRangesMessage(cached_ranges, backfill_starts)),
        )


class ResendRequestResponder:
    """Answers other nodes' requests for batches and certificates of one stream.

    Each node gets at most one send queue's worth of bytes a second. A refused request is counted, and the
    peer repeats it.
    """

    def __init__(self, cache: BatchCache, config: RelayConfig, counters: RelayNodeCounters) -> None:
        self._cache = cache
        self._max_send_queue_bytes = config.link_bytes
        self._counters = counters
        self._rate_limiter = KeyedRateLimiter(1 / config.link_bytes, config.link_bytes)
        self._loop = asyncio.get_running_loop()

    def resend_batches(self, request: ResendRequest, link: PeerLink) -> bool:
        """Resend the requested batches that are cached, and report the rest as absent. Return whether any were absent.

        Only as many events are looked up as an honest node requests at a time.
        """
        if not self._try_charge_rate_limit(link, _RESEND_REQUEST_CHARGE_BYTES):
            return False
        next_number = request.first_event_number
        end = min(
            request.last_event_number,
            request.first_event_number + DEFAULT_SEQUENCER_LIMITS.max_events_per_request - 1,
        )
        holes: list[tuple[int, int]] = []
        for batch in self._cache.find_batches(request.chain_id, request.first_event_number, end):
            if batch.first_event_number > next_number:
                holes.append((next_number, batch.first_event_number - 1))
            next_number = batch.last_event_number + 1
            if not self._try_charge_rate_limit(link, len(batch.wire_bytes)):
                return False
            self._counters.resent += 1
            link.send_batch(encode_message(ResentBatch(batch)))
        if next_number <= end:
            holes.append((next_number, end))
        for hole in holes[:_MAX_UNAVAILABLE_EVENTS_REPLIES]:
            link.send_control_message(encode_message(EventsUnavailableReply(request.chain_id, *hole)))
        return bool(holes)

    def send_certificate(self, chain: VerifiedPublisherChain, link: PeerLink, heads: Iterable[bytes] = ()) -> None:
        """Send a peer a publisher's certificate, followed by the announcements of cached events in `heads`.

        Nothing is sent if the certificate has expired or the peer is over its rate limit.
        """
        messages = [chain.certificate_message, *heads]
        if not chain.is_certificate_expired and self._try_charge_rate_limit(link, sum(map(len, messages))):
            for message in messages:
                link.send_control_message(message)

    def is_link_congested(self, link: PeerLink) -> bool:
        """Return whether the link's send queue is more than half full."""
        return link.queued_bytes > self._max_send_queue_bytes // _CONGESTED_QUEUE_SIZE_DIVISOR

    def _try_charge_rate_limit(self, link: PeerLink, size: int) -> bool:
        """Return whether `size` more bytes may be sent to the peer, and charge them to its allowance if so."""
        is_allowed = not self.is_link_congested(link) and self._rate_limiter.try_acquire(
            link.peer_id, self._loop.time(), size
        )
        self._counters.resent_refused += not is_allowed
        return is_allowed
