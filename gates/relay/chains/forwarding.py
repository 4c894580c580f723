"""Flooding of one stream at one node: each new batch goes to every neighbor but its sender, and then to the sequencer.

Duplicates are dropped before their signature is checked, but a batch is marked as seen only after the check.
So a forged batch neither spreads nor hides the real one. Batches that were resent on request are not flooded.

Neighbors receive HEADS, the ranges cached here, when a link opens and when a chain has been quiet for a
moment. That lets them notice the loss of a chain's last batch. Missing events are requested from the neighbors in
turn, and finally from the chain's
*origin*, the node that publishes it.

A new certificate is flooded together with the number at which the chain starts, because the first batches may
arrive in any order over many paths. Later, a certificate is sent only to the nodes that request it.
"""

from __future__ import annotations

import asyncio
import logging
import random
import time
from collections.abc import Callable, Container, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import ProtocolError
from triplewire.gates.relay.protocol.messages import (
    MAX_CERTIFICATES_PER_REQUEST,
    AbsentMessage,
    ChainHead,
    HeadsMessage,
    ResendRequest,
    encode_message,
)
from triplewire.gates.relay.protocol.signed_batches import SignedBatch, verify_batch
from triplewire.gates.relay.protocol.tickets import MAX_CLOCK_SKEW_S, ChainCertificate

from .batch_cache import BatchCache, UnreplicatedEvents
from .checkpoints import CatchUp, ChainCheckpoints
from .counts import NodeCounts
from .delivery import DeliveryQueue
from .duplicates import DuplicateFilter
from .gaps import EventSink, GapRequest
from .neighbors import CertifiedChain, HeadsAnnouncer, PeerLink, RequestResponder
from .sequencer import ChainSequencer, SequencerLimits

log = logging.getLogger("triplewire.gates.relay")

_ATTEMPTS_BEFORE_ORIGIN: Final = 3  # All of the neighbors may be unresponsive.
_MAX_TRACKED_REQUESTS: Final = 100  # resend requests remembered for each neighbor
_CHAIN_EXPIRY_INTERVAL_S: Final = 5.0
_IMMINENT_BATCH_S: Final = 1.0  # A chain's first batch is expected this soon after its certificate.
_LOCAL_CHAIN_IDLE_FRACTION: Final = (
    0.75  # A publisher starts a new chain before other nodes forget its old one.
)


@dataclass(slots=True)
class _NeighborState:
    """A link that shares the stream, with the ranges that the peer claims and the ranges requested from it."""

    link: PeerLink
    claims: dict[bytes, ChainHead] = field(default_factory=dict)
    requested_ranges: dict[tuple[bytes, int, int], None] = field(default_factory=dict)


class StreamForwarder:
    """Floods, orders and recovers the signed batches of one stream at one node. Times are those of the event loop."""

    def __init__(  # noqa: PLR0913, PLR0917 - one argument for each collaborator
        self,
        sink: EventSink,
        config: RelayConfig,
        counters: NodeCounts,
        request_from_origin: Callable[[ChainCertificate, GapRequest], None],
        on_chain_removed: Callable[[bytes], None],
        are_certificates_renewed: Callable[[], bool],
        checkpoints: ChainCheckpoints | None = None,
    ) -> None:
        """Create a forwarder without neighbors.

        Args:
            sink: Receiver of the ordered events.
            config: The relay settings.
            counters: The node's counters.
            request_from_origin: Requests events that no neighbor has from the node that published them.
            on_chain_removed: Called for each chain that is removed, such as after its idle timeout.
            are_certificates_renewed: Returns whether a tracker is renewing certificates. If not, expired ones
                stay valid.
            checkpoints: Position in each chain, if the stream is persistent.
        """
        self._config = config
        self._counters = counters
        self._request_from_origin = request_from_origin
        self._on_chain_removed = on_chain_removed
        self._are_certificates_renewed = are_certificates_renewed
        self._loop = asyncio.get_running_loop()
        self._chains: dict[bytes, CertifiedChain] = {}  # roughly the longest idle first
        self._neighbors: dict[str, _NeighborState] = {}
        self._duplicates = DuplicateFilter(config.chains, config.gaps, config.chain_idle_s)
        self._cache = BatchCache(config.kept_bytes, config.kept_s)
        self._responder = RequestResponder(self._cache, config, counters)
        self._unreplicated = UnreplicatedEvents(self._cache, config.kept_s, config.silent_s + config.ping_s)
        limits = SequencerLimits(
            max_attempts=config.gap_tries, max_chains=config.chains, chain_idle_s=config.chain_idle_s
        )
        self._sequencer = ChainSequencer(random.Random(), limits, counters=counters)  # noqa: S311 - only for jitter
        self._checkpoints = checkpoints
        self._catch_up_state = (
            CatchUp(checkpoints, config.chain_idle_s, self._get_newest_received)
            if checkpoints is not None
            else None
        )
        self._delivery_queue = DeliveryQueue(
            sink,
            config.sink_parcels,
            self._get_publisher,
            self._resume_deferred,
            counters,
            checkpoints.set_position if checkpoints is not None else None,
        )
        # Chains whose start is not known yet, each with the peers that already have its certificate.
        self._unannounced_chains: dict[bytes, set[str]] = {}
        self._deferred_from: dict[bytes, int] = {}  # by chain, the first number that the sink had no room for
        self._announcer = HeadsAnnouncer(self._cache, self._sequencer, self._deferred_from, config.backfill_s)
        self._first_linked_at: float | None = None
        self._next_expiry_at = 0.0
        self._timer: asyncio.TimerHandle | None = None

    def __contains__(self, peer: str) -> bool:
        return peer in self._neighbors

    def __len__(self) -> int:
        return len(self._neighbors)

    @property
    def neighbors(self) -> dict[str, PeerLink]:
        """The links that share the stream, by peer ID."""
        return {peer: neighbor.link for peer, neighbor in self._neighbors.items()}

    @property
    def is_congested(self) -> bool:
        """Whether the send queue of every neighbor is more than half full."""
        return bool(self._neighbors) and all(
            self._responder.is_congested(neighbor.link) for neighbor in self._neighbors.values()
        )

    @property
    def has_unreplicated_events(self) -> bool:
        """Whether this node has published events that no other node has, for lack of neighbors."""
        return bool(self._unreplicated)

    def set_expected_delay(self, p99_ms: float) -> None:
        """Set the 99th percentile of the delivery delay, which determines how long to wait for a missing batch."""
        self._sequencer.p99_ms = p99_ms

    def add_neighbor(self, link: PeerLink) -> None:
        """Start sharing the stream over a link, and send the peer the heads and urgent certificates."""
        now = self._loop.time()
        if self._first_linked_at is None:
            self._first_linked_at = now
        self._neighbors[link.peer] = _NeighborState(link)
        # Send the certificates of these chains unasked, because their batches would arrive before a request was
        # answered.
        local_chains = [chain for chain in self._chains.values() if chain.is_local]
        starting_chains = [
            chain
            for chain in self._chains.values()
            if chain.awaits_first_event
            or (
                not chain.newest
                and chain.start_number is not None
                and now - chain.last_active_at < _IMMINENT_BATCH_S
            )
        ]
        chains = self._chains.copy()
        for chain in dict.fromkeys(
            (
                *local_chains,
                *starting_chains[-MAX_CERTIFICATES_PER_REQUEST:],
                *self._announcer.active_chains[-MAX_CERTIFICATES_PER_REQUEST:],
            )
        ):
            if not chain.is_expired:
                chain_id = chain.certificate.chain
                for message in (
                    chain.certificate_message,
                    *self._announcer.build_messages({chain_id: chains.pop(chain_id)}, now),
                ):
                    link.send(message)
        for message in self._announcer.build_messages(chains, now):
            link.send(message)
        for batch in self._unreplicated.pop_batches(now):
            link.send_batch(batch.data)
        self._sequencer.add_peer(link.peer, now)
        self._process_gaps()

    def remove_neighbor(self, peer: str) -> None:
        """Stop sharing the stream with a peer, and redirect its unanswered resend requests to other neighbors."""
        neighbor = self._neighbors.pop(peer, None)
        if neighbor is None:
            return
        now = self._loop.time()
        for chain, first, last in neighbor.requested_ranges:
            self._sequencer.record_absent(chain, first, last, peer, now)
        self._sequencer.remove_peer(peer, now)
        if not self._neighbors:
            local_chain_id = next(
                (chain_id for chain_id, certified in self._chains.items() if certified.is_local), None
            )
            self._unreplicated.handle_last_neighbor_lost(local_chain_id, now)
        self._process_gaps()

    def leave(self) -> None:
        """Leave the stream. After rejoining, the node behaves like a new one, except that it remembers its positions."""
        self._first_linked_at = None
        if self._checkpoints is None:
            self._sequencer.suspend()

    def add_certificate(
        self,
        certificate: ChainCertificate,
        token: str,
        sender: str = "",
        *,
        has_events: bool = False,
        earlier_claims: Mapping[PeerLink, ChainHead] | None = None,
    ) -> bool:
        """Add or renew a chain's certificate, and flood it if it is new. Return False if there are too many chains.

        `sender` is empty for this node's own chain. If the chain already `has_events`, its start at this node
        is taken from the neighbors' claims, including `earlier_claims` that arrived before the certificate.
        """
        now = self._loop.time()
        chain_id = certificate.chain
        chain = self._chains.get(chain_id)
        if chain is not None and certificate.expires > chain.certificate.expires:
            chain.certificate, chain.token = certificate, token
            if sender:
                chain.last_active_at = now  # A renewal shows that the publisher is alive.
            self._broadcast({sender}, chain.certificate_message)
        elif chain is not None:
            # This neighbor learned of the chain before its first event.
            if (
                not has_events
                and chain_id in self._unannounced_chains
                and not self._get_resume_point(chain_id)
            ):
                chain.is_seen_from_start, chain.start_number = True, 1
                self._announce_chain(chain_id, now)
        else:
            if len(self._chains) >= self._config.chains and not self._evict_idle_chains(now):
                return False
            # A long-standing member of the stream joined before any cached event was published, so it needs them
            # all.
            needs_full_history = (
                self._first_linked_at is not None
                and now - self._first_linked_at > self._config.kept_s - self._config.backfill_s
            )
            start_number = None if has_events else 1
            self._chains[chain_id] = CertifiedChain(
                certificate,
                token,
                not has_events,
                needs_full_history,
                now,
                is_local=not sender,
                start_number=start_number,
            )
            if sender:
                self._resume_from_checkpoint(chain_id, now)
            heads = earlier_claims or {}
            self._unannounced_chains[chain_id] = {sender, *(link.peer for link in heads)}
            if not has_events:
                self._announce_chain(chain_id, now)
            for link, head in heads.items():
                self.handle_heads(HeadsMessage({chain_id: head[:2]}, {chain_id: head.backfill_start}), link)
        return True

    def _announce_chain(self, chain_id: bytes, now: float) -> None:
        """Send neighbors a chain's certificate and start, before any of its batches are forwarded to them."""
        excluded_peers = self._unannounced_chains.pop(chain_id, None)
        if excluded_peers is None:
            return
        chain = self._chains[chain_id]
        if chain.awaits_first_event:
            self._broadcast(excluded_peers, chain.certificate_message)
            return
        # This is not urgent, so skip congested neighbors. They learn of the chain from a later HEADS message.
        excluded_peers |= {
            peer for peer, neighbor in self._neighbors.items() if self._responder.is_congested(neighbor.link)
        }
        self._broadcast(
            excluded_peers, chain.certificate_message, *self._announcer.build_messages({chain_id: chain}, now)
        )

    def _broadcast(self, excluded_peers: Container[str], *messages: bytes) -> None:
        for peer, neighbor in self._neighbors.items():
            if peer not in excluded_peers:
                for message in messages:
                    neighbor.link.send(message)

    def _resume_from_checkpoint(self, chain_id: bytes, now: float) -> None:
        """Start a chain at its stored position, if the stream is persistent."""
        after = self._get_resume_point(chain_id)
        if after is not None:
            if after:
                chain = self._chains[chain_id]
                chain.is_seen_from_start, chain.start_number = False, None
            self._start_chain_after(chain_id, after, now)

    def _get_resume_point(self, chain_id: bytes) -> int | None:
        """Return the stored sequence number after which the chain resumes, or None if there is none."""
        return self._checkpoints.get_resume_point(chain_id) if self._checkpoints is not None else None

    def _start_chain_after(self, chain_id: bytes, after: int, now: float) -> None:
        self._duplicates.start_after(chain_id, after, now)
        self._sequencer.start_after(chain_id, after, now)

    def needs_new_certificate(self, chain_id: bytes) -> bool:
        """Return whether the chain's certificate has expired or will soon, so that its renewal may have been missed."""
        return time.time() > self._chains[chain_id].certificate.expires - MAX_CLOCK_SKEW_S

    def handle_certificate_request(self, chain_id: bytes, link: PeerLink) -> None:
        """Send a chain's certificate to a neighbor. Other peers get only the certificate of this node's own chain."""
        chain = self._chains[chain_id]
        if link.peer in self._neighbors:
            heads = self._announcer.build_messages({chain_id: chain}, self._loop.time())
            self._responder.send_certificate(chain, link, heads)
        elif chain.is_local:
            self._responder.send_certificate(chain, link)

    def handle_batch(self, batch: SignedBatch, link: PeerLink) -> bool:
        """Verify, forward and sequence a flooded batch. Return False if the chain's certificate has expired.

        Raises:
            ProtocolError: The batch is forged. The sender is to blame, because honest nodes verify before
                they forward.
        """
        counters = self._counters
        if self._duplicates.is_duplicate(batch.chain, batch.first, batch.last):
            counters.duplicates += 1
            counters.duplicate_items += batch.count
            return True
        if not self._verify(batch):
            return False
        self._start_chain_if_unannounced(batch)
        self._flood(batch, link)
        self._cache_and_sequence(batch)
        return True

    def handle_resent_batch(self, batch: SignedBatch, link: PeerLink) -> None:
        """Verify and sequence a batch that was sent as a reply to a resend request.

        A batch beyond the newest known one is also forwarded to the neighbors that have not claimed it.

        Raises:
            ProtocolError: The batch is forged.
        """
        chain_id = batch.chain
        if not self._is_needed(batch) or not self._verify(batch):
            return
        self._start_chain_if_unannounced(batch)
        if batch.last > self._chains[chain_id].newest:
            for neighbor in self._neighbors.values():
                if neighbor.link is not link and (
                    chain_id not in neighbor.claims or neighbor.claims[chain_id].newest < batch.last
                ):
                    neighbor.link.send_batch(batch.data)
        self._cache_and_sequence(batch)

    def _is_needed(self, batch: SignedBatch) -> bool:
        """Return whether a batch is new, or was seen but evicted from the cache before the sink had room for it."""
        numbers = batch.chain, batch.first, batch.last
        if not self._duplicates.is_duplicate(*numbers):
            return True
        return self._sequencer.is_missing(*numbers) and not self._cache.find_batches(*numbers)

    def publish(self, batch: SignedBatch) -> None:
        """Cache and flood a batch of this node's own chain. It is not delivered to the sink."""
        now = self._loop.time()
        chain = self._chains[batch.chain]
        self._duplicates.mark_seen(batch.chain, batch.first, batch.last, now)
        self._cache.add(batch, now, is_local=True)
        chain.last_active_at = now
        if not chain.newest and self._checkpoints is not None:
            self._checkpoints.mark_local(batch.chain)
        chain.newest = batch.last
        self._announcer.mark_active(batch.chain, chain)
        if not self._neighbors:
            self._unreplicated.add(batch)
        self._flood(batch, None)

    def _verify(self, batch: SignedBatch) -> bool:
        chain = self._chains[batch.chain]
        certificate = chain.certificate
        if time.time() > certificate.expires + MAX_CLOCK_SKEW_S and self._are_certificates_renewed():
            self._counters.uncertified += 1
            return False
        if verify_batch(batch, certificate.key):
            return True
        self._counters.forged += 1
        raise ProtocolError(f"a batch of chain {batch.chain.hex()} is not signed by its publisher")

    def _start_chain_if_unannounced(self, batch: SignedBatch) -> None:
        """Start the chain at this batch if no neighbor has said where the chain starts."""
        if batch.chain in self._unannounced_chains:
            now = self._loop.time()
            self._chains[batch.chain].start_number = batch.first
            self._start_chain_after(batch.chain, batch.first - 1, now)
            self._announce_chain(batch.chain, now)

    def _flood(self, batch: SignedBatch, incoming_link: PeerLink | None) -> None:
        for neighbor in self._neighbors.values():
            if neighbor.link is not incoming_link:
                neighbor.link.send_batch(batch.data)

    def _cache_and_sequence(self, batch: SignedBatch) -> None:
        now = self._loop.time()
        chain_id = batch.chain
        chain = self._chains[chain_id]
        if chain.awaits_first_event:
            self._start_chain_after(chain_id, 0, now)
        if self._duplicates.mark_seen(chain_id, batch.first, batch.last, now):
            self._counters.parcels += 1
            self._counters.items += batch.count
        self._cache.add(batch, now)
        chain.last_active_at = now
        chain.newest = max(chain.newest, batch.last)
        self._announcer.mark_active(chain_id, chain)
        if chain_id in self._deferred_from or self._delivery_queue.is_full:
            self._counters.withheld += 1
            self._deferred_from[chain_id] = min(self._deferred_from.get(chain_id, batch.first), batch.first)
            return
        self._delivery_queue.put(self._sequencer.add_batch(batch, now))
        self._process_gaps()

    def _resume_deferred(self) -> None:
        """Sequence the batches that were deferred while the delivery queue was full."""
        if not self._deferred_from:
            return
        now = self._loop.time()
        for chain_id in list(self._deferred_from):
            first, newest = self._deferred_from.pop(chain_id), self._chains[chain_id].newest
            for batch in self._cache.find_batches(chain_id, first, newest):
                if self._delivery_queue.is_full:
                    self._deferred_from[chain_id] = batch.first
                    return
                self._delivery_queue.put(self._sequencer.add_batch(batch, now))
            self._sequencer.mark_published(chain_id, first, newest, now)
            for peer, neighbor in self._neighbors.items():
                if chain_id in neighbor.claims:
                    self._record_claim(chain_id, neighbor.claims[chain_id], peer, now)
        self._process_gaps()

    def handle_heads(self, message: HeadsMessage, link: PeerLink) -> None:
        """Record which events a neighbor has of this stream's chains, and request the missing ones."""
        now = self._loop.time()
        neighbor = self._neighbors.get(link.peer)
        for chain_id, (oldest, newest) in message.cached_ranges.items():
            chain = self._chains[chain_id]
            if chain.is_local:
                continue
            head = ChainHead(
                oldest,
                newest,
                oldest if chain.needs_full_history else message.backfill_starts.get(chain_id, oldest),
            )
            if neighbor is not None:
                neighbor.claims[chain_id] = head
            if chain.awaits_first_event:
                self._start_chain_after(chain_id, 0, now)
            elif not chain.newest:
                chain.start_number = min(chain.start_number or head.backfill_start, head.backfill_start)
                self._duplicates.start_after(chain_id, head.backfill_start - 1, now)
            if chain_id not in self._deferred_from:
                self._record_claim(chain_id, head, link.peer, now)
            self._announce_chain(chain_id, now)
            if neighbor is not None and self._catch_up_state is not None:
                self._catch_up_state.record_claim(chain_id, newest)
        self._process_gaps()

    def _record_claim(self, chain_id: bytes, head: ChainHead, peer: str, now: float) -> None:
        self._sequencer.record_claim(chain_id, head.oldest, head.newest, peer, now, head.backfill_start)

    def handle_resend_request(self, request: ResendRequest, link: PeerLink) -> None:
        """Resend the requested events that are cached. If some are not, say so, and send the chain's cached range.

        A peer that is not a neighbor is served only this node's own chain.
        """
        chain = self._chains[request.chain]
        if link.peer not in self._neighbors and not chain.is_local:
            self._counters.resent_refused += 1
        elif self._responder.resend_batches(request, link):
            for message in self._announcer.build_messages(
                {request.chain: chain}, self._loop.time(), include_awaited=False
            ):
                link.send(message)

    def handle_absent(self, message: AbsentMessage, link: PeerLink) -> None:
        """Handle a neighbor's reply that it lacks requested events, by asking the next neighbor."""
        self._counters.absent += 1
        self._sequencer.record_absent(
            message.chain, message.first, message.last, link.peer, self._loop.time()
        )
        self._process_gaps()

    def _process_gaps(self) -> None:
        """Send the resend requests that are due, give up expired gaps, and set the timer for the next deadline."""
        due = self._sequencer.next_deadline()
        if due is None:
            return
        now = self._loop.time()
        if due <= now:
            self._delivery_queue.put(self._sequencer.pop_deliveries(now))
            for request in self._sequencer.pop_requests(now):
                self._request_missing(request, now)
            due = self._sequencer.next_deadline()
            if due is None:
                return
        if self._timer is None or self._timer.cancelled() or due < self._timer.when():
            if self._timer is not None:
                self._timer.cancel()
            self._timer = self._loop.call_at(max(due, now + 0.001), self._on_gap_timer)

    def _on_gap_timer(self) -> None:
        self._timer = None
        self._process_gaps()

    def _request_missing(self, request: GapRequest, now: float) -> None:
        cached_batches = self._cache.find_batches(request.chain, request.first, request.last)
        if cached_batches:  # The batches were deferred, or arrived over another path.
            for batch in cached_batches:
                self._delivery_queue.put(self._sequencer.add_batch(batch, now))
            return
        candidates = [peer for peer in self._neighbors if peer not in request.absent_peers]
        peers = [peer for peer in candidates if peer in request.holders]
        if (
            request.is_proven
        ):  # Also try the others, because a neighbor that claims everything may never answer.
            peers += [peer for peer in candidates if peer not in request.holders]
        if peers:
            neighbor = self._neighbors[peers[request.failed_attempts % len(peers)]]
            self._counters.wants += 1
            if len(neighbor.requested_ranges) >= _MAX_TRACKED_REQUESTS:
                del neighbor.requested_ranges[next(iter(neighbor.requested_ranges))]
            neighbor.requested_ranges[request.chain, request.first, request.last] = None
            neighbor.link.send(encode_message(ResendRequest(request.chain, request.first, request.last)))
        neighbors_failed = (
            request.is_proven if not peers else request.failed_attempts >= _ATTEMPTS_BEFORE_ORIGIN
        )
        if neighbors_failed and request.chain in self._chains:
            self._request_from_origin(self._chains[request.chain].certificate, request)
        elif not peers and request.holders:
            self._sequencer.postpone_tail(request.chain, now)

    def tick(self) -> None:
        """Do the periodic work: announce the heads of quiet chains, catch up, and evict old batches and chains."""
        now = self._loop.time()
        for message in self._announcer.build_messages(self._announcer.pop_quiet_chains(now), now):
            for neighbor in self._neighbors.values():
                neighbor.link.send(message)
        self._cache.expire(now)
        self._advance_catch_up(now)
        if now >= self._next_expiry_at:
            self._next_expiry_at = now + _CHAIN_EXPIRY_INTERVAL_S
            self._evict_idle_chains(now)

    def _advance_catch_up(self, now: float) -> None:
        """Request the events that a persistent stream missed while disconnected, or finally report them as lost."""
        if self._catch_up_state is None:
            return
        max_gap_wait_s = self._sequencer.max_gap_wait_s
        missed_ranges, markers = self._catch_up_state.advance(
            now, max_gap_wait_s, self._chains, has_neighbors=bool(self._neighbors)
        )
        for neighbor in missed_ranges:
            request = GapRequest(
                neighbor.chain, neighbor.last, neighbor.last, 0, frozenset(), frozenset(), is_proven=False
            )
            self._request_from_origin(self._chains[neighbor.chain].certificate, request)
        self._delivery_queue.put(markers)

    def _evict_idle_chains(self, now: float) -> int:
        """Remove the chains that have been idle for too long, and return how many there were."""
        idle_s = self._config.chain_idle_s
        idle_chains = [
            chain_id
            for chain_id, chain in self._chains.items()
            if now - chain.last_active_at
            > (idle_s * _LOCAL_CHAIN_IDLE_FRACTION if chain.is_local else idle_s)
            and chain_id not in self._deferred_from
        ]
        for chain_id in idle_chains:
            self.remove_chain(chain_id)
        return len(idle_chains)

    def remove_chain(self, chain_id: bytes) -> None:
        """Remove a chain with its cached batches and claims."""
        del self._chains[chain_id]
        self._announcer.remove_chain(chain_id)
        self._deferred_from.pop(chain_id, None)
        self._unannounced_chains.pop(chain_id, None)
        for neighbor in self._neighbors.values():
            neighbor.claims.pop(chain_id, None)
        self._cache.remove_chain(chain_id)
        self._unreplicated.remove_chain(chain_id)
        self._on_chain_removed(chain_id)

    def _get_newest_received(self, chain: bytes) -> int:
        return self._chains[chain].newest if chain in self._chains else 0

    def _get_publisher(self, chain: bytes) -> str:
        certified = self._chains.get(chain)
        return certified.certificate.publisher if certified is not None else ""

    def list_chains(self) -> Iterable[bytes]:
        """Return the IDs of the stream's certified chains."""
        return tuple(self._chains)

    async def close(self) -> None:
        """Stop recovering gaps, deliver what is queued, and write the checkpoints."""
        if self._timer is not None:
            self._timer.cancel()
        self._neighbors.clear()
        await self._delivery_queue.close()
        if self._checkpoints is not None:
            self._checkpoints.write()
