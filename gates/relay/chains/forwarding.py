"""Flooding of one stream at one node: each new batch goes to every neighbor but its sender, and then to the sequencer.

Duplicates are dropped before their signature is checked, but a batch is marked as seen only after the check.
So a forged
batch neither spreads nor hides the real one. Batches that were resent on request are not flooded.

Neighbors receive HEADS, the ranges cached here, when a link opens and when a chain has been quiet for a
moment. That lets them
notice the loss of a chain's last batch. Missing events are requested from the neighbors in turn, and finally
from the chain's
*origin*, the node that publishes it.

A new certificate is flooded together with the number at which the chain starts, because the first batches may
arrive in any
order over many paths. Later, a certificate is sent only to the nodes that request it.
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
from triplewire.gates.relay.protocol.messages import MOST_NEEDED, Absent, Head, Heads, Wanted, encode
from triplewire.gates.relay.protocol.parcels import Parcel, verify
from triplewire.gates.relay.protocol.tickets import LEEWAY_S, Certificate

from .chains import Sequencer, SequencerLimits
from .checkpoints import Checkpoints, Returning
from .counts import NodeCounts
from .delivery import DeliveryQueue
from .duplicates import Duplicates
from .gaps import Sink, Want
from .kept import Kept, Unreplicated
from .neighbours import Announcements, Answers, CertifiedChain, PeerLink

log = logging.getLogger("triplewire.gates.relay")

_ATTEMPTS_BEFORE_ORIGIN: Final = 3  # All of the neighbors may be unresponsive.
_MAX_TRACKED_REQUESTS: Final = 100  # resend requests remembered for each neighbor
_CHAIN_EXPIRY_INTERVAL_S: Final = 5.0
_BEGINS_S: Final = 1.0  # A chain's first batch is expected this soon after its certificate.
_LOCAL_CHAIN_IDLE_FRACTION: Final = (
    0.75  # A publisher starts a new chain before other nodes forget its old one.
)


@dataclass(slots=True)
class _NeighborState:
    """A link that shares the stream, with the ranges that the peer claims and the ranges requested from it."""

    link: PeerLink
    claims: dict[bytes, Head] = field(default_factory=dict)
    asked: dict[tuple[bytes, int, int], None] = field(default_factory=dict)


class Forwarding:
    """Floods, orders and recovers the signed batches of one stream at one node. Times are those of the event loop."""

    def __init__(  # noqa: PLR0913, PLR0917 - one argument for each collaborator
        self,
        sink: Sink,
        config: RelayConfig,
        counters: NodeCounts,
        request_from_origin: Callable[[Certificate, Want], None],
        on_chain_removed: Callable[[bytes], None],
        are_certificates_renewed: Callable[[], bool],
        checkpoints: Checkpoints | None = None,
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
        self._duplicates = Duplicates(config.chains, config.gaps, config.chain_idle_s)
        self._kept = Kept(config.kept_bytes, config.kept_s)
        self._responder = Answers(self._kept, config, counters)
        self._unreplicated = Unreplicated(self._kept, config.kept_s, config.silent_s + config.ping_s)
        limits = SequencerLimits(tries=config.gap_tries, chains=config.chains, idle_s=config.chain_idle_s)
        self._sequencer = Sequencer(random.Random(), limits, counted=counters)  # noqa: S311 - only for jitter
        self._places = checkpoints
        self._returning = (
            Returning(checkpoints, config.chain_idle_s, self._newest) if checkpoints is not None else None
        )
        self._delivery = DeliveryQueue(
            sink,
            config.sink_parcels,
            self._get_publisher,
            self._resume_deferred,
            counters,
            checkpoints.gave if checkpoints is not None else None,
        )
        # Chains whose start is not known yet, each with the peers that already have its certificate.
        self._unannounced_chains: dict[bytes, set[str]] = {}
        self._deferred_from: dict[bytes, int] = {}  # by chain, the first number that the sink had no room for
        self._announcer = Announcements(self._kept, self._sequencer, self._deferred_from, config.backfill_s)
        self._since: float | None = None
        self._next_expiry_at = 0.0
        self._timer: asyncio.TimerHandle | None = None

    def __contains__(self, peer: str) -> bool:
        return peer in self._neighbors

    def __len__(self) -> int:
        return len(self._neighbors)

    @property
    def neighbours(self) -> dict[str, PeerLink]:
        """The links that share the stream, by peer ID."""
        return {peer: neighbor.link for peer, neighbor in self._neighbors.items()}

    @property
    def jammed(self) -> bool:
        """Whether the send queue of every neighbor is more than half full."""
        return bool(self._neighbors) and all(
            self._responder.is_busy(neighbor.link) for neighbor in self._neighbors.values()
        )

    @property
    def alone(self) -> bool:
        """Whether this node has published events that no other node has, for lack of neighbors."""
        return bool(self._unreplicated)

    def expect(self, p99_ms: float) -> None:
        """Set the 99th percentile of the delivery delay, which determines how long to wait for a missing batch."""
        self._sequencer.p99_ms = p99_ms

    def share(self, link: PeerLink) -> None:
        """Start sharing the stream over a link, and send the peer the heads and urgent certificates."""
        now = self._loop.time()
        if self._since is None:
            self._since = now
        self._neighbors[link.peer] = _NeighborState(link)
        # Send the certificates of these chains unasked, because their batches would arrive before a request was
        # answered.
        local_chains = [chain for chain in self._chains.values() if chain.own]
        starting_chains = [
            chain
            for chain in self._chains.values()
            if chain.is_to_begin
            or (not chain.newest and chain.begins is not None and now - chain.heard_at < _BEGINS_S)
        ]
        chains = self._chains.copy()
        for chain in dict.fromkeys(
            (*local_chains, *starting_chains[-MOST_NEEDED:], *self._announcer.loud[-MOST_NEEDED:])
        ):
            if not chain.has_ended:
                chain_id = chain.certificate.chain
                for message in (
                    chain.message,
                    *self._announcer.messages({chain_id: chains.pop(chain_id)}, now),
                ):
                    link.send(message)
        for message in self._announcer.messages(chains, now):
            link.send(message)
        for batch in self._unreplicated.give(now):
            link.send_parcel(batch.data)
        self._sequencer.linked(link.peer, now)
        self._process_gaps()

    def unshare(self, peer: str) -> None:
        """Stop sharing the stream with a peer, and redirect its unanswered resend requests to other neighbors."""
        neighbor = self._neighbors.pop(peer, None)
        if neighbor is None:
            return
        now = self._loop.time()
        for chain, first, last in neighbor.asked:
            self._sequencer.absent(chain, first, last, peer, now)
        self._sequencer.unlinked(peer, now)
        if not self._neighbors:
            local_chain_id = next(
                (chain_id for chain_id, certified in self._chains.items() if certified.own), None
            )
            self._unreplicated.left(local_chain_id, now)
        self._process_gaps()

    def leave(self) -> None:
        """Leave the stream. After rejoining, the node behaves like a new one, except that it remembers its positions."""
        self._since = None
        if self._places is None:
            self._sequencer.leave()

    def certified(
        self,
        certificate: Certificate,
        token: str,
        sender: str = "",
        *,
        begun: bool = False,
        told: Mapping[PeerLink, Head] | None = None,
    ) -> bool:
        """Add or renew a chain's certificate, and flood it if it is new. Return False if there are too many chains.

        `sender` is empty for this node's own chain. If the chain already `has_events`, its start at this node
        is taken from the
        neighbors' claims, including `earlier_claims` that arrived before the certificate.
        """
        now = self._loop.time()
        chain_id = certificate.chain
        chain = self._chains.get(chain_id)
        if chain is not None and certificate.expires > chain.certificate.expires:
            chain.certificate, chain.token = certificate, token
            if sender:
                chain.heard_at = now  # A renewal shows that the publisher is alive.
            self._tell({sender}, chain.message)
        elif chain is not None:
            # This neighbor learned of the chain before its first event.
            if not begun and chain_id in self._unannounced_chains and not self._get_resume_point(chain_id):
                chain.fresh, chain.begins = True, 1
                self._announce_chain(chain_id, now)
        else:
            if len(self._chains) >= self._config.chains and not self._expire(now):
                return False
            # A long-standing member of the stream joined before any cached event was published, so it needs them
            # all.
            needs_full_history = (
                self._since is not None and now - self._since > self._config.kept_s - self._config.backfill_s
            )
            start_number = None if begun else 1
            self._chains[chain_id] = CertifiedChain(
                certificate, token, not begun, needs_full_history, now, own=not sender, begins=start_number
            )
            if sender:
                self._resume_from_checkpoint(chain_id, now)
            heads = told or {}
            self._unannounced_chains[chain_id] = {sender, *(link.peer for link in heads)}
            if not begun:
                self._announce_chain(chain_id, now)
            for link, head in heads.items():
                self.heads(Heads({chain_id: head[:2]}, {chain_id: head.recent}), link)
        return True

    def _announce_chain(self, chain_id: bytes, now: float) -> None:
        """Send neighbors a chain's certificate and start, before any of its batches are forwarded to them."""
        excluded_peers = self._unannounced_chains.pop(chain_id, None)
        if excluded_peers is None:
            return
        chain = self._chains[chain_id]
        if chain.is_to_begin:
            self._tell(excluded_peers, chain.message)
            return
        # This is not urgent, so skip congested neighbors. They learn of the chain from a later HEADS message.
        excluded_peers |= {
            peer for peer, neighbor in self._neighbors.items() if self._responder.is_busy(neighbor.link)
        }
        self._tell(excluded_peers, chain.message, *self._announcer.messages({chain_id: chain}, now))

    def _tell(self, excluded_peers: Container[str], *messages: bytes) -> None:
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
                chain.fresh, chain.begins = False, None
            self._start_chain_after(chain_id, after, now)

    def _get_resume_point(self, chain_id: bytes) -> int | None:
        """Return the stored sequence number after which the chain resumes, or None if there is none."""
        return self._places.after(chain_id) if self._places is not None else None

    def _start_chain_after(self, chain_id: bytes, after: int, now: float) -> None:
        self._duplicates.begin(chain_id, after, now)
        self._sequencer.begin(chain_id, after, now)

    def lacks(self, chain_id: bytes) -> bool:
        """Return whether the chain's certificate has expired or will soon, so that its renewal may have been missed."""
        return time.time() > self._chains[chain_id].certificate.expires - LEEWAY_S

    def needed(self, chain_id: bytes, link: PeerLink) -> None:
        """Send a chain's certificate to a neighbor. Other peers get only the certificate of this node's own chain."""
        chain = self._chains[chain_id]
        if link.peer in self._neighbors:
            heads = self._announcer.messages({chain_id: chain}, self._loop.time())
            self._responder.needed(chain, link, heads)
        elif chain.own:
            self._responder.needed(chain, link)

    def came(self, batch: Parcel, link: PeerLink) -> bool:
        """Verify, forward and sequence a flooded batch. Return False if the chain's certificate has expired.

        Raises:
            ProtocolError: The batch is forged. The sender is to blame, because honest nodes verify before
                they forward.
        """
        counters = self._counters
        if self._duplicates.seen(batch.chain, batch.first, batch.last):
            counters.duplicates += 1
            counters.duplicate_items += batch.count
            return True
        if not self._verify(batch):
            return False
        self._start_chain_if_unannounced(batch)
        self._flood(batch, link)
        self._order(batch)
        return True

    def resent(self, batch: Parcel, link: PeerLink) -> None:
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
                    neighbor.link.send_parcel(batch.data)
        self._order(batch)

    def _is_needed(self, batch: Parcel) -> bool:
        """Return whether a batch is new, or was seen but evicted from the cache before the sink had room for it."""
        numbers = batch.chain, batch.first, batch.last
        if not self._duplicates.seen(*numbers):
            return True
        return self._sequencer.misses(*numbers) and not self._kept.between(*numbers)

    def publish(self, batch: Parcel) -> None:
        """Cache and flood a batch of this node's own chain. It is not delivered to the sink."""
        now = self._loop.time()
        chain = self._chains[batch.chain]
        self._duplicates.new(batch.chain, batch.first, batch.last, now)
        self._kept.add(batch, now, own=True)
        chain.heard_at = now
        if not chain.newest and self._places is not None:
            self._places.own(batch.chain)
        chain.newest = batch.last
        self._announcer.came(batch.chain, chain)
        if not self._neighbors:
            self._unreplicated.published(batch)
        self._flood(batch, None)

    def _verify(self, batch: Parcel) -> bool:
        chain = self._chains[batch.chain]
        certificate = chain.certificate
        if time.time() > certificate.expires + LEEWAY_S and self._are_certificates_renewed():
            self._counters.uncertified += 1
            return False
        if verify(batch, certificate.key):
            return True
        self._counters.forged += 1
        raise ProtocolError(f"a batch of chain {batch.chain.hex()} is not signed by its publisher")

    def _start_chain_if_unannounced(self, batch: Parcel) -> None:
        """Start the chain at this batch if no neighbor has said where the chain starts."""
        if batch.chain in self._unannounced_chains:
            now = self._loop.time()
            self._chains[batch.chain].begins = batch.first
            self._start_chain_after(batch.chain, batch.first - 1, now)
            self._announce_chain(batch.chain, now)

    def _flood(self, batch: Parcel, incoming_link: PeerLink | None) -> None:
        for neighbor in self._neighbors.values():
            if neighbor.link is not incoming_link:
                neighbor.link.send_parcel(batch.data)

    def _order(self, batch: Parcel) -> None:
        now = self._loop.time()
        chain_id = batch.chain
        chain = self._chains[chain_id]
        if chain.is_to_begin:
            self._start_chain_after(chain_id, 0, now)
        if self._duplicates.new(chain_id, batch.first, batch.last, now):
            self._counters.parcels += 1
            self._counters.items += batch.count
        self._kept.add(batch, now)
        chain.heard_at = now
        chain.newest = max(chain.newest, batch.last)
        self._announcer.came(chain_id, chain)
        if chain_id in self._deferred_from or self._delivery.full:
            self._counters.withheld += 1
            self._deferred_from[chain_id] = min(self._deferred_from.get(chain_id, batch.first), batch.first)
            return
        self._delivery.put(self._sequencer.arrived(batch, now))
        self._process_gaps()

    def _resume_deferred(self) -> None:
        """Sequence the batches that were deferred while the delivery queue was full."""
        if not self._deferred_from:
            return
        now = self._loop.time()
        for chain_id in list(self._deferred_from):
            first, newest = self._deferred_from.pop(chain_id), self._chains[chain_id].newest
            for batch in self._kept.between(chain_id, first, newest):
                if self._delivery.full:
                    self._deferred_from[chain_id] = batch.first
                    return
                self._delivery.put(self._sequencer.arrived(batch, now))
            self._sequencer.passed(chain_id, first, newest, now)
            for peer, neighbor in self._neighbors.items():
                if chain_id in neighbor.claims:
                    self._record_claim(chain_id, neighbor.claims[chain_id], peer, now)
        self._process_gaps()

    def heads(self, message: Heads, link: PeerLink) -> None:
        """Record which events a neighbor has of this stream's chains, and request the missing ones."""
        now = self._loop.time()
        neighbor = self._neighbors.get(link.peer)
        for chain_id, (oldest, newest) in message.heads.items():
            chain = self._chains[chain_id]
            if chain.own:
                continue
            head = Head(oldest, newest, oldest if chain.new else message.recent.get(chain_id, oldest))
            if neighbor is not None:
                neighbor.claims[chain_id] = head
            if chain.is_to_begin:
                self._start_chain_after(chain_id, 0, now)
            elif not chain.newest:
                chain.begins = min(chain.begins or head.recent, head.recent)
                self._duplicates.begin(chain_id, head.recent - 1, now)
            if chain_id not in self._deferred_from:
                self._record_claim(chain_id, head, link.peer, now)
            self._announce_chain(chain_id, now)
            if neighbor is not None and self._returning is not None:
                self._returning.heads(chain_id, newest)
        self._process_gaps()

    def _record_claim(self, chain_id: bytes, head: Head, peer: str, now: float) -> None:
        self._sequencer.heads(chain_id, head.oldest, head.newest, peer, now, head.recent)

    def wanted(self, request: Wanted, link: PeerLink) -> None:
        """Resend the requested events that are cached. If some are not, say so, and send the chain's cached range.

        A peer that is not a neighbor is served only this node's own chain.
        """
        chain = self._chains[request.chain]
        if link.peer not in self._neighbors and not chain.own:
            self._counters.resent_refused += 1
        elif self._responder.wanted(request, link):
            for message in self._announcer.messages({request.chain: chain}, self._loop.time(), waited=False):
                link.send(message)

    def absent(self, message: Absent, link: PeerLink) -> None:
        """Handle a neighbor's reply that it lacks requested events, by asking the next neighbor."""
        self._counters.absent += 1
        self._sequencer.absent(message.chain, message.first, message.last, link.peer, self._loop.time())
        self._process_gaps()

    def _process_gaps(self) -> None:
        """Send the resend requests that are due, give up expired gaps, and set the timer for the next deadline."""
        due = self._sequencer.due()
        if due is None:
            return
        now = self._loop.time()
        if due <= now:
            self._delivery.put(self._sequencer.given_up(now))
            for request in self._sequencer.wants(now):
                self._request_missing(request, now)
            due = self._sequencer.due()
            if due is None:
                return
        if self._timer is None or self._timer.cancelled() or due < self._timer.when():
            if self._timer is not None:
                self._timer.cancel()
            self._timer = self._loop.call_at(max(due, now + 0.001), self._on_gap_timer)

    def _on_gap_timer(self) -> None:
        self._timer = None
        self._process_gaps()

    def _request_missing(self, request: Want, now: float) -> None:
        cached_batches = self._kept.between(request.chain, request.first, request.last)
        if cached_batches:  # The batches were deferred, or arrived over another path.
            for batch in cached_batches:
                self._delivery.put(self._sequencer.arrived(batch, now))
            return
        candidates = [peer for peer in self._neighbors if peer not in request.absent]
        peers = [peer for peer in candidates if peer in request.holders]
        if request.proven:  # Also try the others, because a neighbor that claims everything may never answer.
            peers += [peer for peer in candidates if peer not in request.holders]
        if peers:
            neighbor = self._neighbors[peers[request.tried % len(peers)]]
            self._counters.wants += 1
            if len(neighbor.asked) >= _MAX_TRACKED_REQUESTS:
                del neighbor.asked[next(iter(neighbor.asked))]
            neighbor.asked[request.chain, request.first, request.last] = None
            neighbor.link.send(encode(Wanted(request.chain, request.first, request.last)))
        neighbors_failed = request.proven if not peers else request.tried >= _ATTEMPTS_BEFORE_ORIGIN
        if neighbors_failed and request.chain in self._chains:
            self._request_from_origin(self._chains[request.chain].certificate, request)
        elif not peers and request.holders:
            self._sequencer.unasked(request.chain, now)

    def tick(self) -> None:
        """Do the periodic work: announce the heads of quiet chains, catch up, and evict old batches and chains."""
        now = self._loop.time()
        for message in self._announcer.messages(self._announcer.quiet(now), now):
            for neighbor in self._neighbors.values():
                neighbor.link.send(message)
        self._kept.expire(now)
        self._advance_catch_up(now)
        if now >= self._next_expiry_at:
            self._next_expiry_at = now + _CHAIN_EXPIRY_INTERVAL_S
            self._expire(now)

    def _advance_catch_up(self, now: float) -> None:
        """Request the events that a persistent stream missed while disconnected, or finally report them as lost."""
        if self._returning is None:
            return
        max_gap_wait_s = self._sequencer.longest_s
        missed_ranges, markers = self._returning.step(
            now, max_gap_wait_s, self._chains, is_there=bool(self._neighbors)
        )
        for neighbor in missed_ranges:
            request = Want(
                neighbor.chain, neighbor.last, neighbor.last, 0, frozenset(), frozenset(), proven=False
            )
            self._request_from_origin(self._chains[neighbor.chain].certificate, request)
        self._delivery.put(markers)

    def _expire(self, now: float) -> int:
        """Remove the chains that have been idle for too long, and return how many there were."""
        idle_s = self._config.chain_idle_s
        idle_chains = [
            chain_id
            for chain_id, chain in self._chains.items()
            if now - chain.heard_at > (idle_s * _LOCAL_CHAIN_IDLE_FRACTION if chain.own else idle_s)
            and chain_id not in self._deferred_from
        ]
        for chain_id in idle_chains:
            self.forget(chain_id)
        return len(idle_chains)

    def forget(self, chain_id: bytes) -> None:
        """Remove a chain with its cached batches and claims."""
        del self._chains[chain_id]
        self._announcer.forget(chain_id)
        self._deferred_from.pop(chain_id, None)
        self._unannounced_chains.pop(chain_id, None)
        for neighbor in self._neighbors.values():
            neighbor.claims.pop(chain_id, None)
        self._kept.forget(chain_id)
        self._unreplicated.forget(chain_id)
        self._on_chain_removed(chain_id)

    def _newest(self, chain: bytes) -> int:
        return self._chains[chain].newest if chain in self._chains else 0

    def _get_publisher(self, chain: bytes) -> str:
        certified = self._chains.get(chain)
        return certified.certificate.publisher if certified is not None else ""

    def chains(self) -> Iterable[bytes]:
        """Return the IDs of the stream's certified chains."""
        return tuple(self._chains)

    async def close(self) -> None:
        """Stop recovering gaps, deliver what is queued, and write the checkpoints."""
        if self._timer is not None:
            self._timer.cancel()
        self._neighbors.clear()
        await self._delivery.close()
        if self._places is not None:
            self._places.write()
