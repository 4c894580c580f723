"""Flooding of one stream at one node: each new batch goes to every neighbor but its sender, and then to the sequencer.

Duplicates are dropped before their signature is checked, but a batch is marked as seen only after the check.
So a forged batch neither spreads nor hides the real one. Batches that were resent on request are not flooded.

Neighbors receive HEADS, the ranges cached here, when a link opens and when a chain has been quiet for a moment. That
lets them notice the loss of a chain's last batch. Missing events are requested from the neighbors in turn, and finally
from the chain's *origin*, the node that publishes it.

A new certificate is flooded together with the number at which the chain starts, because the first batches may
arrive in any order over many paths. Later, a certificate is sent only to the nodes that request it.
"""

from __future__ import annotations

import asyncio
import logging
import math
import random
import time
from collections.abc import Callable, Container, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import ProtocolError
from triplewire.gates.relay.protocol.messages import (
    MAX_CERTIFICATES_PER_REQUEST,
    AnnouncedEventRange,
    CachedEventRangesMessage,
    EventsUnavailableReply,
    ResendRequest,
    encode_message,
)
from triplewire.gates.relay.protocol.signed_batches import SignedBatch, verify_batch
from triplewire.gates.relay.protocol.tickets import MAX_CLOCK_SKEW_S, PublisherChainCertificate

from .batch_cache import BatchCache, UnreplicatedEventTracker
from .checkpoints import MissedEventRecovery, PublisherChainCheckpoints
from .counts import RelayNodeCounters
from .delivery import EventDeliveryQueue
from .duplicates import DuplicateEventFilter
from .gaps import EventSink, MissingEventsRequest
from .neighbors import CachedRangeAnnouncer, PeerLink, ResendRequestResponder, VerifiedPublisherChain
from .sequencer import EventSequencer, EventSequencerLimits

log = logging.getLogger("triplewire.gates.relay")

_ATTEMPTS_BEFORE_ASKING_PUBLISHER: Final = 3  # All of the neighbors may be unresponsive.
_MAX_RESEND_REQUESTS_PER_NEIGHBOR: Final = 100  # resend requests remembered for each neighbor
_IDLE_CHAIN_EVICTION_INTERVAL_S: Final = 5.0
# A chain's first batch is expected this soon after its certificate.
_FIRST_BATCH_EXPECTED_WITHIN_S: Final = 1.0
# A publisher starts a new chain before other nodes forget its old one.
_OWN_CHAIN_IDLE_TIMEOUT_FRACTION: Final = 0.75


@dataclass(slots=True)
class _NeighborState:
    """The link to one neighbor in a stream, with the event ranges that it has announced and has been asked for."""

    link: PeerLink
    announced_ranges_by_chain_id: dict[bytes, AnnouncedEventRange] = field(default_factory=dict)
    requested_event_ranges: dict[tuple[bytes, int, int], None] = field(default_factory=dict)


class StreamForwarder:
    """The part of a relay that forwards one stream's event batches to neighbors and delivers them in order.

    It also requests missing events. Times are those of the event loop.
    """

    def __init__(  # noqa: PLR0917 - one argument for each collaborator
        self,
        sink: EventSink,
        config: RelayConfig,
        counters: RelayNodeCounters,
        request_from_publisher: Callable[[PublisherChainCertificate, MissingEventsRequest], None],
        on_chain_removed: Callable[[bytes], None],
        are_certificates_renewed: Callable[[], bool],
        checkpoints: PublisherChainCheckpoints | None = None,
    ) -> None:
        """Create a forwarder without neighbors.

        Args:
            sink: Receiver of the ordered events.
            config: The relay settings.
            counters: The node's counters.
            request_from_publisher: Requests events that no neighbor has from the node that published them.
            on_chain_removed: Called for each chain that is removed, such as after its idle timeout.
            are_certificates_renewed: Returns whether a tracker is renewing certificates. If not, expired ones
                stay valid.
            checkpoints: Position in each chain, if the stream is persistent.
        """
        self._config = config
        self._counters = counters
        self._request_from_publisher = request_from_publisher
        self._on_chain_removed = on_chain_removed
        self._are_certificates_renewed = are_certificates_renewed
        self._loop = asyncio.get_running_loop()
        # Roughly the longest idle first.
        self._publisher_chains_by_id: dict[bytes, VerifiedPublisherChain] = {}
        self._neighbors: dict[str, _NeighborState] = {}
        self._duplicate_filter = DuplicateEventFilter(config.chains, config.gaps, config.chain_idle_s)
        self._cache = BatchCache(config.kept_bytes, config.kept_s)
        self._resend_responder = ResendRequestResponder(self._cache, config, counters)
        self._unreplicated_events = UnreplicatedEventTracker(
            self._cache, config.kept_s, config.silent_s + config.ping_s
        )
        limits = EventSequencerLimits(
            max_resend_attempts=config.gap_tries,
            max_publisher_chains=config.chains,
            chain_idle_timeout_s=config.chain_idle_s,
        )
        self._sequencer = EventSequencer(random.Random(), limits, counters=counters)  # noqa: S311 - only for jitter
        self._checkpoints = checkpoints
        self._missed_event_recovery = (
            MissedEventRecovery(checkpoints, config.chain_idle_s, self._get_newest_received_number)
            if checkpoints is not None
            else None
        )
        self._delivery_queue = EventDeliveryQueue(
            event_sink=sink,
            max_size=config.store_queue_batches,
            get_publisher_client_id=self._get_publisher_client_id,
            on_space_available=self._deliver_deferred_batches,
            counters=counters,
            on_delivered=checkpoints.set_next_event_number if checkpoints is not None else None,
        )
        # Chains whose start is not known yet, each with the peers that already have its certificate.
        self._informed_peers_by_new_chain_id: dict[bytes, set[str]] = {}
        # By chain, the first number that the sink had no room for.
        self._first_deferred_number_by_chain: dict[bytes, int] = {}
        self._cached_range_announcer = CachedRangeAnnouncer(
            self._cache, self._sequencer, self._first_deferred_number_by_chain, config.backfill_s
        )
        self._first_neighbor_added_at: float | None = None
        self._next_idle_eviction_at = 0.0
        self._gap_deadline_timer: asyncio.TimerHandle | None = None

    def __contains__(self, peer: str) -> bool:
        return peer in self._neighbors

    def __len__(self) -> int:
        return len(self._neighbors)

    @property
    def neighbor_links(self) -> dict[str, PeerLink]:
        """The links that share the stream, by peer ID."""
        return {peer: neighbor.link for peer, neighbor in self._neighbors.items()}

    @property
    def are_all_links_congested(self) -> bool:
        """Whether the send queue of every neighbor is more than half full."""
        return bool(self._neighbors) and all(
            self._resend_responder.is_link_congested(neighbor.link) for neighbor in self._neighbors.values()
        )

    @property
    def has_unreplicated_events(self) -> bool:
        """Whether this node has published events that no other node has, for lack of neighbors."""
        return bool(self._unreplicated_events)

    def set_delivery_delay_p99(self, p99_ms: float) -> None:
        """Set the 99th percentile of the delivery delay, which determines how long to wait for a missing batch."""
        self._sequencer.delivery_delay_p99_ms = p99_ms

    def add_neighbor(self, link: PeerLink) -> None:
        """Start sharing the stream with a peer, and tell the peer which events this relay has cached.

        The certificates of chains whose batches are about to arrive are sent too.
        """
        now = self._loop.time()
        if self._first_neighbor_added_at is None:
            self._first_neighbor_added_at = now
        self._neighbors[link.peer_id] = _NeighborState(link)
        # Send the certificates of these chains unasked, because their batches would arrive before a request was
        # answered.
        local_chains = [chain for chain in self._publisher_chains_by_id.values() if chain.is_published_locally]
        starting_chains = [
            chain
            for chain in self._publisher_chains_by_id.values()
            if chain.awaits_first_event
            or (
                not chain.newest_event_number
                and chain.first_expected_event_number is not None
                and now - chain.last_active_at < _FIRST_BATCH_EXPECTED_WITHIN_S
            )
        ]
        chains = self._publisher_chains_by_id.copy()
        for chain in dict.fromkeys(
            (
                *local_chains,
                *starting_chains[-MAX_CERTIFICATES_PER_REQUEST:],
                *self._cached_range_announcer.chains_with_unannounced_events[-MAX_CERTIFICATES_PER_REQUEST:],
            )
        ):
            if not chain.is_certificate_expired:
                chain_id = chain.certificate.chain_id
                for message in (
                    chain.certificate_message,
                    *self._cached_range_announcer.build_announcements({chain_id: chains.pop(chain_id)}, now),
                ):
                    link.send_control_message(message)
        for message in self._cached_range_announcer.build_announcements(chains, now):
            link.send_control_message(message)
        for batch in self._unreplicated_events.pop_unreplicated_batches(now):
            link.send_batch(batch.wire_bytes)
        self._sequencer.add_peer(link.peer_id, now)
        self._request_or_give_up_due_gaps()

    def remove_neighbor(self, peer: str) -> None:
        """Stop sharing the stream with a peer, and redirect its unanswered resend requests to other neighbors."""
        neighbor = self._neighbors.pop(peer, None)
        if neighbor is None:
            return
        now = self._loop.time()
        for chain, first, last in neighbor.requested_event_ranges:
            self._sequencer.record_peer_lacks_events(chain, first, last, peer, now)
        self._sequencer.remove_peer(peer, now)
        if not self._neighbors:
            local_chain_id = next(
                (
                    chain_id
                    for chain_id, certified in self._publisher_chains_by_id.items()
                    if certified.is_published_locally
                ),
                None,
            )
            self._unreplicated_events.handle_last_neighbor_lost(local_chain_id, now)
        self._request_or_give_up_due_gaps()

    def leave_stream(self) -> None:
        """Leave the stream. After rejoining, the node acts as new, but remembers how far it got with each publisher."""
        self._first_neighbor_added_at = None
        if self._checkpoints is None:
            self._sequencer.reset_keeping_positions()

    def add_publisher_certificate(
        self,
        certificate: PublisherChainCertificate,
        token: str,
        sender: str = "",
        *,
        has_events: bool = False,
        earlier_claims: Mapping[PeerLink, AnnouncedEventRange] | None = None,
    ) -> bool:
        """Add or renew the certificate that verifies a publisher's events, and send it to the neighbors if it is new.

        Return False if the stream already has the maximum number of chains, that is, of publishers' event sequences.

        `sender` is empty for this node's own chain. If the chain already `has_events`, its start at this node
        is taken from the neighbors' claims, including `earlier_claims` that arrived before the certificate.
        """
        now = self._loop.time()
        chain_id = certificate.chain_id
        chain = self._publisher_chains_by_id.get(chain_id)
        if chain is not None and certificate.expires_at > chain.certificate.expires_at:
            chain.certificate = certificate
            chain.certificate_jwt = token
            if sender:
                chain.last_active_at = now  # A renewal shows that the publisher is alive.
            self._broadcast({sender}, chain.certificate_message)
        elif chain is not None:
            # This neighbor learned of the chain before its first event.
            if (
                not has_events
                and chain_id in self._informed_peers_by_new_chain_id
                and not self._get_checkpoint_event_number(chain_id)
            ):
                chain.is_known_before_first_event = True
                chain.first_expected_event_number = 1
                self._broadcast_new_certificate(chain_id, now)
        else:
            if len(self._publisher_chains_by_id) >= self._config.chains and not self._evict_idle_publisher_chains(now):
                return False
            # A long-standing member of the stream joined before any cached event was published, so it needs them
            # all.
            needs_full_history = (
                self._first_neighbor_added_at is not None
                and now - self._first_neighbor_added_at > self._config.kept_s - self._config.backfill_s
            )
            start_number = None if has_events else 1
            self._publisher_chains_by_id[chain_id] = VerifiedPublisherChain(
                certificate,
                token,
                not has_events,
                needs_full_history,
                now,
                is_published_locally=not sender,
                first_expected_event_number=start_number,
            )
            if sender:
                self._resume_from_checkpoint(chain_id, now)
            heads = earlier_claims or {}
            self._informed_peers_by_new_chain_id[chain_id] = {sender, *(link.peer_id for link in heads)}
            if not has_events:
                self._broadcast_new_certificate(chain_id, now)
            for link, head in heads.items():
                self.handle_cached_ranges(
                    CachedEventRangesMessage({chain_id: head[:2]}, {chain_id: head.backfill_start_number}),
                    link,
                )
        return True

    def _broadcast_new_certificate(self, chain_id: bytes, now: float) -> None:
        """Send neighbors a new publisher's certificate and first event number, before forwarding any of its batches."""
        excluded_peers = self._informed_peers_by_new_chain_id.pop(chain_id, None)
        if excluded_peers is None:
            return
        chain = self._publisher_chains_by_id[chain_id]
        if chain.awaits_first_event:
            self._broadcast(excluded_peers, chain.certificate_message)
            return
        # This is not urgent, so skip congested neighbors. They learn of the chain from a later HEADS message.
        excluded_peers |= {
            peer
            for peer, neighbor in self._neighbors.items()
            if self._resend_responder.is_link_congested(neighbor.link)
        }
        self._broadcast(
            excluded_peers,
            chain.certificate_message,
            *self._cached_range_announcer.build_announcements({chain_id: chain}, now),
        )

    def _broadcast(self, excluded_peers: Container[str], *messages: bytes) -> None:
        for peer, neighbor in self._neighbors.items():
            if peer not in excluded_peers:
                for message in messages:
                    neighbor.link.send_control_message(message)

    def _resume_from_checkpoint(self, chain_id: bytes, now: float) -> None:
        """Resume a publisher's events after the last one that the stream has stored, if the stream is persistent."""
        after = self._get_checkpoint_event_number(chain_id)
        if after is not None:
            if after:
                chain = self._publisher_chains_by_id[chain_id]
                chain.is_known_before_first_event = False
                chain.first_expected_event_number = None
            self._start_after_event_number(chain_id, after, now)

    def _get_checkpoint_event_number(self, chain_id: bytes) -> int | None:
        """Return the number of the last event stored from a publisher, or None if there is no checkpoint."""
        return self._checkpoints.get_last_stored_event_number(chain_id) if self._checkpoints is not None else None

    def _start_after_event_number(self, chain_id: bytes, after: int, now: float) -> None:
        self._duplicate_filter.start_after_event_number(chain_id, after, now)
        self._sequencer.start_after_event_number(chain_id, after, now)

    def is_certificate_expiring(self, chain_id: bytes) -> bool:
        """Return whether a publisher's certificate has expired or soon will, so that a renewal may have been missed."""
        return time.time() > self._publisher_chains_by_id[chain_id].certificate.expires_at - MAX_CLOCK_SKEW_S

    def handle_certificate_request(self, chain_id: bytes, link: PeerLink) -> None:
        """Send a peer the publisher certificate that it requested. A non-neighbor can get only this node's own."""
        chain = self._publisher_chains_by_id[chain_id]
        if link.peer_id in self._neighbors:
            heads = self._cached_range_announcer.build_announcements({chain_id: chain}, self._loop.time())
            self._resend_responder.send_certificate(chain, link, heads)
        elif chain.is_published_locally:
            self._resend_responder.send_certificate(chain, link)

    def handle_received_batch(self, batch: SignedBatch, link: PeerLink) -> bool:
        """Verify a neighbor's batch, forward it to the other neighbors, and queue it for ordered delivery.

        Return False if the certificate of the batch's publisher has expired.

        Raises:
            ProtocolError: The batch is forged. The sender is to blame, because honest nodes verify before
                they forward.
        """
        counters = self._counters
        if self._duplicate_filter.is_duplicate(batch.chain_id, batch.first_event_number, batch.last_event_number):
            counters.duplicates += 1
            counters.duplicate_items += batch.event_count
            return True
        if not self._verify_batch_signature(batch):
            return False
        self._start_at_batch_if_start_unknown(batch)
        self._send_batch_to_neighbors(batch, link)
        self._cache_and_order_batch(batch)
        return True

    def handle_resent_batch(self, batch: SignedBatch, link: PeerLink) -> None:
        """Verify a batch that answers a resend request, and queue it for ordered delivery if it is still needed.

        A batch beyond the newest known one is also forwarded to the neighbors that have not claimed it.

        Raises:
            ProtocolError: The batch is forged.
        """
        chain_id = batch.chain_id
        if not self._is_batch_needed(batch) or not self._verify_batch_signature(batch):
            return
        self._start_at_batch_if_start_unknown(batch)
        if batch.last_event_number > self._publisher_chains_by_id[chain_id].newest_event_number:
            for neighbor in self._neighbors.values():
                if neighbor.link is not link and (
                    chain_id not in neighbor.announced_ranges_by_chain_id
                    or neighbor.announced_ranges_by_chain_id[chain_id].newest_event_number < batch.last_event_number
                ):
                    neighbor.link.send_batch(batch.wire_bytes)
        self._cache_and_order_batch(batch)

    def _is_batch_needed(self, batch: SignedBatch) -> bool:
        """Return whether a batch is new, or was evicted from the cache before the local stream had room for it."""
        numbers = batch.chain_id, batch.first_event_number, batch.last_event_number
        if not self._duplicate_filter.is_duplicate(*numbers):
            return True
        return self._sequencer.has_missing_events(*numbers) and not self._cache.find_batches(*numbers)

    def publish_local_batch(self, batch: SignedBatch) -> None:
        """Cache a batch that this node publishes, and send it to all neighbors, but not to the local stream."""
        now = self._loop.time()
        chain = self._publisher_chains_by_id[batch.chain_id]
        self._duplicate_filter.mark_seen(batch.chain_id, batch.first_event_number, batch.last_event_number, now)
        self._cache.add(batch, now, is_local=True)
        chain.last_active_at = now
        if not chain.newest_event_number and self._checkpoints is not None:
            self._checkpoints.mark_locally_published(batch.chain_id)
        chain.newest_event_number = batch.last_event_number
        self._cached_range_announcer.mark_unannounced_events(batch.chain_id, chain)
        if not self._neighbors:
            self._unreplicated_events.record_unreplicated_batch(batch)
        self._send_batch_to_neighbors(batch, None)

    def _verify_batch_signature(self, batch: SignedBatch) -> bool:
        chain = self._publisher_chains_by_id[batch.chain_id]
        certificate = chain.certificate
        if time.time() > certificate.expires_at + MAX_CLOCK_SKEW_S and self._are_certificates_renewed():
            self._counters.uncertified += 1
            return False
        if verify_batch(batch, certificate.public_key):
            return True
        self._counters.forged += 1
        raise ProtocolError(f"a batch of chain {batch.chain_id.hex()} is not signed by its publisher")

    def _start_at_batch_if_start_unknown(self, batch: SignedBatch) -> None:
        """Deliver a publisher's events from this batch on, unless a neighbor has named the first event already."""
        if batch.chain_id in self._informed_peers_by_new_chain_id:
            now = self._loop.time()
            self._publisher_chains_by_id[batch.chain_id].first_expected_event_number = batch.first_event_number
            self._start_after_event_number(batch.chain_id, batch.first_event_number - 1, now)
            self._broadcast_new_certificate(batch.chain_id, now)

    def _send_batch_to_neighbors(self, batch: SignedBatch, incoming_link: PeerLink | None) -> None:
        for neighbor in self._neighbors.values():
            if neighbor.link is not incoming_link:
                neighbor.link.send_batch(batch.wire_bytes)

    def _cache_and_order_batch(self, batch: SignedBatch) -> None:
        now = self._loop.time()
        chain_id = batch.chain_id
        chain = self._publisher_chains_by_id[chain_id]
        if chain.awaits_first_event:
            self._start_after_event_number(chain_id, 0, now)
        if self._duplicate_filter.mark_seen(chain_id, batch.first_event_number, batch.last_event_number, now):
            self._counters.parcels += 1
            self._counters.items += batch.event_count
        self._cache.add(batch, now)
        chain.last_active_at = now
        chain.newest_event_number = max(chain.newest_event_number, batch.last_event_number)
        self._cached_range_announcer.mark_unannounced_events(chain_id, chain)
        if chain_id in self._first_deferred_number_by_chain or self._delivery_queue.is_full:
            self._counters.withheld += 1
            self._first_deferred_number_by_chain[chain_id] = min(
                self._first_deferred_number_by_chain.get(chain_id, batch.first_event_number),
                batch.first_event_number,
            )
            return
        self._delivery_queue.put(self._sequencer.add_batch(batch, now))
        self._request_or_give_up_due_gaps()

    def _deliver_deferred_batches(self) -> None:
        """Order and deliver the batches that were deferred while the delivery queue was full."""
        if not self._first_deferred_number_by_chain:
            return
        now = self._loop.time()
        for chain_id in list(self._first_deferred_number_by_chain):
            first = self._first_deferred_number_by_chain.pop(chain_id)
            newest = self._publisher_chains_by_id[chain_id].newest_event_number
            for batch in self._cache.find_batches(chain_id, first, newest):
                if self._delivery_queue.is_full:
                    self._first_deferred_number_by_chain[chain_id] = batch.first_event_number
                    return
                self._delivery_queue.put(self._sequencer.add_batch(batch, now))
            self._sequencer.mark_events_known_to_exist(chain_id, first, newest, now)
            for peer, neighbor in self._neighbors.items():
                if chain_id in neighbor.announced_ranges_by_chain_id:
                    self._record_peer_event_range(chain_id, neighbor.announced_ranges_by_chain_id[chain_id], peer, now)
        self._request_or_give_up_due_gaps()

    def handle_cached_ranges(self, message: CachedEventRangesMessage, link: PeerLink) -> None:
        """Record which events of each publisher a neighbor has cached, and request those that this node lacks."""
        now = self._loop.time()
        neighbor = self._neighbors.get(link.peer_id)
        for chain_id, (oldest, newest) in message.ranges_by_chain_id.items():
            chain = self._publisher_chains_by_id[chain_id]
            if chain.is_published_locally:
                continue
            head = AnnouncedEventRange(
                oldest,
                newest,
                oldest
                if chain.needs_all_cached_events
                else message.backfill_start_numbers_by_chain.get(chain_id, oldest),
            )
            if neighbor is not None:
                neighbor.announced_ranges_by_chain_id[chain_id] = head
            if chain.awaits_first_event:
                self._start_after_event_number(chain_id, 0, now)
            elif not chain.newest_event_number:
                chain.first_expected_event_number = min(
                    chain.first_expected_event_number or head.backfill_start_number,
                    head.backfill_start_number,
                )
                self._duplicate_filter.start_after_event_number(chain_id, head.backfill_start_number - 1, now)
            if chain_id not in self._first_deferred_number_by_chain:
                self._record_peer_event_range(chain_id, head, link.peer_id, now)
            self._broadcast_new_certificate(chain_id, now)
            if neighbor is not None and self._missed_event_recovery is not None:
                self._missed_event_recovery.record_announced_newest_event(chain_id, newest)
        self._request_or_give_up_due_gaps()

    def _record_peer_event_range(self, chain_id: bytes, head: AnnouncedEventRange, peer: str, now: float) -> None:
        self._sequencer.record_peer_event_range(
            chain=chain_id,
            oldest=head.oldest_event_number,
            newest=head.newest_event_number,
            peer=peer,
            now=now,
            backfill_start=head.backfill_start_number,
        )

    def handle_resend_request(self, request: ResendRequest, link: PeerLink) -> None:
        """Resend the requested events that are cached. If some are not, tell the peer so, and which events are cached.

        A peer that is not a neighbor is served only this node's own chain.
        """
        chain = self._publisher_chains_by_id[request.chain_id]
        if link.peer_id not in self._neighbors and not chain.is_published_locally:
            self._counters.resent_refused += 1
        elif self._resend_responder.resend_batches(request, link):
            for message in self._cached_range_announcer.build_announcements(
                {request.chain_id: chain}, self._loop.time(), include_awaited=False
            ):
                link.send_control_message(message)

    def handle_events_unavailable(self, message: EventsUnavailableReply, link: PeerLink) -> None:
        """Handle a neighbor's reply that it lacks requested events, by asking the next neighbor."""
        self._counters.absent += 1
        self._sequencer.record_peer_lacks_events(
            message.chain_id,
            message.first_event_number,
            message.last_event_number,
            link.peer_id,
            self._loop.time(),
        )
        self._request_or_give_up_due_gaps()

    def _request_or_give_up_due_gaps(self) -> None:
        """Send the resend requests that are due, give up expired gaps, and set the timer for the next deadline."""
        due = self._sequencer.next_deadline()
        if due is None:
            return
        now = self._loop.time()
        if due <= now:
            self._delivery_queue.put(self._sequencer.pop_ready_deliveries(now))
            for request in self._sequencer.pop_due_resend_requests(now):
                self._request_missing_events(request, now)
            due = self._sequencer.next_deadline()
            if due is None:
                return
        if (
            self._gap_deadline_timer is None
            or self._gap_deadline_timer.cancelled()
            or due < self._gap_deadline_timer.when()
        ):
            if self._gap_deadline_timer is not None:
                self._gap_deadline_timer.cancel()
            self._gap_deadline_timer = self._loop.call_at(max(due, now + 0.001), self._on_gap_deadline)

    def _on_gap_deadline(self) -> None:
        self._gap_deadline_timer = None
        self._request_or_give_up_due_gaps()

    def _request_missing_events(self, request: MissingEventsRequest, now: float) -> None:
        cached_batches = self._cache.find_batches(
            request.chain_id, request.first_event_number, request.last_event_number
        )
        if cached_batches:  # The batches were deferred, or arrived over another path.
            for batch in cached_batches:
                self._delivery_queue.put(self._sequencer.add_batch(batch, now))
            return
        candidates = [peer for peer in self._neighbors if peer not in request.peers_without_events]
        peers = [peer for peer in candidates if peer in request.peers_with_events]
        if request.are_events_known_to_exist:
            # Also try the others, because a neighbor that claims everything may never answer.
            peers += [peer for peer in candidates if peer not in request.peers_with_events]
        if peers:
            neighbor = self._neighbors[peers[request.failed_attempt_count % len(peers)]]
            self._counters.wants += 1
            if len(neighbor.requested_event_ranges) >= _MAX_RESEND_REQUESTS_PER_NEIGHBOR:
                del neighbor.requested_event_ranges[next(iter(neighbor.requested_event_ranges))]
            neighbor.requested_event_ranges[request.chain_id, request.first_event_number, request.last_event_number] = (
                None
            )
            neighbor.link.send_control_message(
                encode_message(ResendRequest(request.chain_id, request.first_event_number, request.last_event_number))
            )
        neighbors_failed = (
            request.are_events_known_to_exist
            if not peers
            else request.failed_attempt_count >= _ATTEMPTS_BEFORE_ASKING_PUBLISHER
        )
        if neighbors_failed and request.chain_id in self._publisher_chains_by_id:
            self._request_from_publisher(self._publisher_chains_by_id[request.chain_id].certificate, request)
        elif not peers and request.peers_with_events:
            self._sequencer.postpone_announced_event_request(request.chain_id, now)

    def run_periodic_work(self) -> None:
        """Announce the cached events of publishers that have paused, recover missed events, and evict old data."""
        now = self._loop.time()
        for message in self._cached_range_announcer.build_announcements(
            self._cached_range_announcer.pop_chains_due_for_announcement(now), now
        ):
            for neighbor in self._neighbors.values():
                neighbor.link.send_control_message(message)
        self._cache.evict_over_limits(now)
        self._recover_missed_events(now)
        if now >= self._next_idle_eviction_at:
            self._next_idle_eviction_at = now + _IDLE_CHAIN_EVICTION_INTERVAL_S
            self._evict_idle_publisher_chains(now)

    def _recover_missed_events(self, now: float) -> None:
        """Request the events that a persistent stream missed while disconnected, or finally report them as lost."""
        if self._missed_event_recovery is None:
            return
        max_gap_wait_s = self._sequencer.max_wait_for_missing_events_s
        missed_ranges, markers = self._missed_event_recovery.poll_requests_and_gap_markers(
            now, max_gap_wait_s, self._publisher_chains_by_id, has_neighbors=bool(self._neighbors)
        )
        for neighbor in missed_ranges:
            request = MissingEventsRequest(
                neighbor.chain_id,
                first_event_number=neighbor.last_event_number,
                last_event_number=neighbor.last_event_number,
                failed_attempt_count=0,
                peers_with_events=frozenset(),
                peers_without_events=frozenset(),
                are_events_known_to_exist=False,
            )
            self._request_from_publisher(self._publisher_chains_by_id[neighbor.chain_id].certificate, request)
        self._delivery_queue.put(markers)

    def _evict_idle_publisher_chains(self, now: float) -> int:
        """Remove the state of the publishers that have been idle for too long, and return how many were removed."""
        idle_s = self._config.chain_idle_s
        # A new chain needs a certificate, so without a tracker this node keeps its own.
        own_idle_s = idle_s * _OWN_CHAIN_IDLE_TIMEOUT_FRACTION if self._are_certificates_renewed() else math.inf
        idle_chains = [
            chain_id
            for chain_id, chain in self._publisher_chains_by_id.items()
            if now - chain.last_active_at > (own_idle_s if chain.is_published_locally else idle_s)
            and chain_id not in self._first_deferred_number_by_chain
        ]
        for chain_id in idle_chains:
            self.remove_publisher_chain(chain_id)
        return len(idle_chains)

    def remove_publisher_chain(self, chain_id: bytes) -> None:
        """Forget a publisher's chain of events: its certificate, its cached batches, and what neighbors announced."""
        del self._publisher_chains_by_id[chain_id]
        self._cached_range_announcer.stop_announcing_chain(chain_id)
        self._first_deferred_number_by_chain.pop(chain_id, None)
        self._informed_peers_by_new_chain_id.pop(chain_id, None)
        for neighbor in self._neighbors.values():
            neighbor.announced_ranges_by_chain_id.pop(chain_id, None)
        self._cache.remove_batches_of_chain(chain_id)
        self._unreplicated_events.stop_tracking_chain(chain_id)
        self._on_chain_removed(chain_id)

    def _get_newest_received_number(self, chain: bytes) -> int:
        return self._publisher_chains_by_id[chain].newest_event_number if chain in self._publisher_chains_by_id else 0

    def _get_publisher_client_id(self, chain: bytes) -> str:
        certified = self._publisher_chains_by_id.get(chain)
        return certified.certificate.publisher_client_id if certified is not None else ""

    def list_publisher_chain_ids(self) -> Iterable[bytes]:
        """Return the IDs of the publishers' event sequences (chains) for which this node has a certificate."""
        return tuple(self._publisher_chains_by_id)

    async def close(self) -> None:
        """Stop requesting missing events, deliver the queued ones, and save a persistent stream's checkpoints."""
        if self._gap_deadline_timer is not None:
            self._gap_deadline_timer.cancel()
        self._neighbors.clear()
        await self._delivery_queue.close()
        if self._checkpoints is not None:
            self._checkpoints.write()
