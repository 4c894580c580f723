"""What a node sends its neighbors besides new batches: HEADS announcements, resent batches, and certificates."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final, Protocol

from triplewire.broker.config.overlay import RelayConfig
from triplewire.gates.relay.protocol.messages import (
    AbsentMessage,
    CertificateMessage,
    HeadsMessage,
    ResendRequest,
    ResentBatch,
    encode_message,
    split_heads,
)
from triplewire.gates.relay.protocol.tickets import ChainCertificate

from .batch_cache import BatchCache
from .counts import NodeCounts
from .sequencer import SEQUENCER_LIMITS, ChainSequencer

_ANNOUNCE_AFTER_IDLE_S: Final = 0.5
_MAX_TRACKED_NODES: Final = 1_000  # by `ResendAllowances`
_MAX_ABSENT_RANGES: Final = 10  # in the reply to one resend request
_REQUEST_COST_BYTES: Final = 4096  # charged for looking up a resend request
_CONGESTION_DIVISOR: Final = 2  # A link is congested if its send queue is more than 1/2 full.


class PeerLink(Protocol):
    """The sending side of a link to the node `peer`; `queued_bytes` is the size of its send queue."""

    peer: str
    queued_bytes: int

    @property
    def rtt_ms(self) -> float:
        """Round-trip time in ms, or 0 if it has not been measured yet."""

    def send(self, message: bytes) -> None:
        """Queue a control message, which is never dropped."""

    def send_batch(self, message: bytes) -> None:
        """Queue a signed batch, which may be dropped if the peer reads too slowly."""


@dataclass(slots=True, eq=False)
class CertifiedChain:
    """A chain whose certificate this node has verified, with the node's progress in it.

    Attributes:
        is_seen_from_start: The certificate arrived before the chain's first event, so all of its events are expected.
        needs_full_history: The chain may have started unnoticed while this node was a member, so all cached
            events are wanted.
        last_active_at: When a batch or a renewed certificate last arrived.
        newest: Sequence number of the newest received event.
        is_local: This node publishes the chain.
        start_number: First event that this node expects, according to its neighbors; None if none has said.
    """

    certificate: ChainCertificate
    token: str = field(repr=False)
    is_seen_from_start: bool
    needs_full_history: bool
    last_active_at: float
    newest: int = 0
    is_local: bool = False
    start_number: int | None = None

    @property
    def awaits_first_event(self) -> bool:
        """Whether the chain is expected from its beginning, and none of its events have arrived."""
        return self.is_seen_from_start and not self.newest

    @property
    def is_expired(self) -> bool:
        """Whether the chain's certificate has expired."""
        return time.time() > self.certificate.expires

    @property
    def certificate_message(self) -> bytes:
        """The chain's certificate, encoded as a link message."""
        return encode_message(CertificateMessage(self.token, has_events=not self.awaits_first_event))


class HeadsAnnouncer:
    """Builds the HEADS messages that tell neighbors which events of one stream this node has.

    `deferred_chains` have batches that the sequencer has not seen yet. A newly joined node fetches the events
    of the last `backfill_s` seconds. Times are seconds on a monotonic clock.
    """

    def __init__(
        self,
        cache: BatchCache,
        sequencer: ChainSequencer,
        deferred_chains: Container[bytes],
        backfill_s: float,
    ) -> None:
        self._cache = cache
        self._sequencer = sequencer
        self._deferred_chains = deferred_chains
        self._backfill_s = backfill_s
        self._active_chains: dict[bytes, CertifiedChain] = {}  # have batches that were not announced yet

    def mark_active(self, chain_id: bytes, chain: CertifiedChain) -> None:
        """Record that a chain has a new batch, so that its head is announced when it becomes quiet."""
        self._active_chains[chain_id] = chain

    @property
    def active_chains(self) -> list[CertifiedChain]:
        """The chains that have had a batch since their last announcement."""
        return [*self._active_chains.values()]

    def remove_chain(self, chain_id: bytes) -> None:
        """Stop announcing a chain."""
        self._active_chains.pop(chain_id, None)

    def pop_quiet_chains(self, now: float) -> dict[bytes, CertifiedChain]:
        """Remove and return the active chains that have had no batch for a moment."""
        quiet_chains = {
            chain_id: chain
            for chain_id, chain in self._active_chains.items()
            if now - chain.last_active_at >= _ANNOUNCE_AFTER_IDLE_S
        }
        for chain_id in quiet_chains:
            del self._active_chains[chain_id]
        return quiet_chains

    def build_messages(
        self, chains: Mapping[bytes, CertifiedChain], now: float, *, include_awaited: bool = True
    ) -> Iterator[bytes]:
        """Encode HEADS messages with each chain's cached range, or with its next number if nothing is cached.

        With `include_awaited`, the range also covers events that this node is still waiting for. Otherwise a
        neighbor that first learns of the chain from this message would start after them.
        """
        cached_ranges: dict[bytes, tuple[int, int]] = {}
        backfill_starts: dict[bytes, int] = {}
        for chain_id, chain in chains.items():
            if not chain.newest and chain.start_number is None:
                continue
            newest = chain.newest or (chain.start_number or 1) - 1
            next_number = newest + 1
            oldest, _ = self._cache.get_range(chain_id) or (next_number, 0)
            backfill_start = self._cache.get_backfill_start(chain_id, now - self._backfill_s) or next_number
            uses_position = include_awaited and not chain.is_local and chain_id not in self._deferred_chains
            position = self._sequencer.get_position(chain_id) if uses_position else None
            if position is not None:
                oldest = min(oldest, position)
                # Events that a persistent stream missed during its own downtime are not backfill for other nodes.
                backfill_start = min(backfill_start, max(position, chain.start_number or backfill_start))
            cached_ranges[chain_id] = oldest, newest
            if backfill_start > oldest:
                backfill_starts[chain_id] = backfill_start
        return map(encode_message, split_heads(HeadsMessage(cached_ranges, backfill_starts)))


class ResendAllowances:
    """Token buckets that limit how many bytes a second are resent to each node.

    A node's bucket holds one second's worth, and survives reconnections. Times are seconds on a monotonic clock.
    """

    def __init__(self, bytes_per_s: float) -> None:
        self._bytes_per_s = bytes_per_s
        self._balances: dict[str, tuple[float, float]] = {}  # remaining bytes, and time of the last update

    def try_acquire(self, node: str, size: int, now: float) -> bool:
        """Charge `size` bytes to a node if it has any allowance left, and return whether it had. It may overdraw."""
        balance, updated_at = self._balances.pop(node, (self._bytes_per_s, now))
        balance = min(self._bytes_per_s, balance + (now - updated_at) * self._bytes_per_s)
        if len(self._balances) >= _MAX_TRACKED_NODES:
            del self._balances[next(iter(self._balances))]
        self._balances[node] = (balance - size if balance > 0 else balance, now)
        return balance > 0


class RequestResponder:
    """Answers other nodes' requests for batches and certificates of one stream.

    Each node gets at most one send queue's worth of bytes a second. A refused request is counted, and the
    peer repeats it.
    """

    def __init__(self, cache: BatchCache, config: RelayConfig, counters: NodeCounts) -> None:
        self._cache = cache
        self._max_queue_bytes = config.link_bytes
        self._counters = counters
        self._allowances = ResendAllowances(config.link_bytes)
        self._loop = asyncio.get_running_loop()

    def resend_batches(self, request: ResendRequest, link: PeerLink) -> bool:
        """Resend the requested batches that are cached, and report the rest as absent. Return whether any were absent.

        Only as many events are looked up as an honest node requests at a time.
        """
        if not self._try_acquire(link, _REQUEST_COST_BYTES):
            return False
        next_number, end = (
            request.first,
            min(request.last, request.first + SEQUENCER_LIMITS.max_events_per_request - 1),
        )
        holes: list[tuple[int, int]] = []
        for batch in self._cache.find_batches(request.chain, request.first, end):
            if batch.first > next_number:
                holes.append((next_number, batch.first - 1))
            next_number = batch.last + 1
            if not self._try_acquire(link, len(batch.data)):
                return False
            self._counters.resent += 1
            link.send_batch(encode_message(ResentBatch(batch)))
        if next_number <= end:
            holes.append((next_number, end))
        for hole in holes[:_MAX_ABSENT_RANGES]:
            link.send(encode_message(AbsentMessage(request.chain, *hole)))
        return bool(holes)

    def send_certificate(self, chain: CertifiedChain, link: PeerLink, heads: Iterable[bytes] = ()) -> None:
        """Send a chain's certificate followed by `heads`, unless it has expired or the peer is over its limit."""
        messages = [chain.certificate_message, *heads]
        if not chain.is_expired and self._try_acquire(link, sum(map(len, messages))):
            for message in messages:
                link.send(message)

    def is_congested(self, link: PeerLink) -> bool:
        """Return whether the link's send queue is more than half full."""
        return link.queued_bytes > self._max_queue_bytes // _CONGESTION_DIVISOR

    def _try_acquire(self, link: PeerLink, size: int) -> bool:
        """Return whether `size` more bytes may be sent to the peer, and charge them to its allowance if so."""
        is_allowed = not self.is_congested(link) and self._allowances.try_acquire(
            link.peer, size, self._loop.time()
        )
        self._counters.resent_refused += not is_allowed
        return is_allowed
