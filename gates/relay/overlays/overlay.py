"""The tracker's view of one stream's overlay: its members, their assigned neighbors, and their reports.

`Topology` decides which nodes are neighbors. This module turns its decisions into instructions, and feeds
statuses back into it.

*Counters.* Whenever a node's neighbors change, its instructions get the next number of a tracker-wide
sequence. The neighbors in a status are ignored unless the status refers to the newest instructions.

*Grace period.* After the tracker starts, and when a stream's nodes arrive with links from another tracker or
return after an outage, the tracker decides nothing for a while. The nodes keep their links and report them. The
period ends after its minimum duration if every reported neighbor has arrived. It also ends if no linked node has
arrived for some seconds, or after its maximum duration. Meanwhile, nodes that already have instructions get the same
ones again, and new nodes wait.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from triplewire.broker.config.overlay import TrackerConfig
from triplewire.gates.relay.protocol.rate_limits import KeyedRateLimiter
from triplewire.gates.relay.protocol.statuses import StreamStatus

from .counts import TrackerCounts
from .delays import DelayEstimator
from .exchanges import ExchangeResult, SearchBudget
from .link_failures import LinkFailureDetector
from .token_issuer import StreamTokenIssuer
from .topology import Topology

# How often the end of the grace period and the expiry of blocked pairs are checked.
_CHECK_INTERVAL_S = 0.5
_MIN_FAILOVER_GRACE_S = 1.0
_ARRIVAL_TIMEOUT_S = (
    10.0  # If no linked node arrives for this long, the missing ones are dead or never existed.
)
_GRACE_COOLDOWN_FACTOR = 10  # times tracker.return_s, so that a node cannot stall a stream repeatedly
_EXCHANGES_PER_SLOT = 4  # A node takes part in this many exchanges for each of its slots, per window.
_EXCHANGE_WINDOW_S = 300.0
_AGREED_EXCHANGE_COST = (
    0.5  # if both ends agree on the link's delay; a cost of 1 is too restrictive for 32 nodes
)
_PEER_REPORT_TIMEOUT_S = 10.0  # After this, one end's measurement counts without the other's.
# After an exchange, the new links must be opened and measured before their nodes take part in another.
_MEASUREMENT_WAIT_S = 0.5
_MEASURING_NODES_DIVISOR = 4  # Exchanges pause while a quarter of the nodes are measuring.


class GracePeriod(NamedTuple):
    """A period in which a stream's nodes only report their existing links. Times are on the tracker's clock."""

    earliest_end: float
    latest_end: float

    @classmethod
    def for_failover(cls, config: TrackerConfig, now: float) -> GracePeriod:
        """Create the period for nodes that arrive one by one from another tracker. It can end as soon as all are here."""
        return cls(now + _MIN_FAILOVER_GRACE_S, now + config.return_s)


class LinkedPairs:
    """Counts in how many streams each pair of nodes is linked, and drops a pair's measurements with its last link."""

    def __init__(self, delays: DelayEstimator) -> None:
        self._delays = delays
        self._stream_counts: Counter[tuple[str, str]] = Counter()

    def __len__(self) -> int:
        return len(self._stream_counts)

    def add(self, pair: tuple[str, str]) -> None:
        """Record that two nodes have become neighbors in one more stream."""
        self._stream_counts[pair] += 1

    def remove(self, pair: tuple[str, str]) -> None:
        """Record that two nodes have stopped being neighbors in one stream."""
        self._stream_counts[pair] -= 1
        if not self._stream_counts[pair]:
            del self._stream_counts[pair]
            self._delays.remove_link(*pair)


@dataclass(slots=True)
class OverlayMember:
    """A node in one stream: its newest status, and its assigned neighbors with the counter and time of that assignment."""

    status: StreamStatus
    assigned_neighbors: frozenset[str] = frozenset()
    counter: int = 0
    assigned_at: float = 0.0


@dataclass(slots=True)
class SearchBackoff:
    """Back-off state of the link exchanges in one overlay: the end of a pause, and the attempts since the last success."""

    paused_until: float = 0.0
    failed_attempts: int = 0


@dataclass(slots=True)
class StreamOverlay:
    """The tracker's state of one stream's overlay. Methods that change it return the nodes that need new instructions.

    Attributes:
        instruction_numbers: The tracker-wide sequence for the counters of instructions.
        version: Changes with every change of links, and is not reused if the stream ends and starts again.
        p99_ms: Estimated 99th percentile of the delivery delay; 0 until it has been computed.
        disturbed_at: When the links last changed, other than by an exchange.
    """

    config: TrackerConfig
    delays: DelayEstimator
    pairs: LinkedPairs
    issuer: StreamTokenIssuer
    counts: TrackerCounts
    instruction_numbers: Iterator[int]
    degree: int
    seed: int
    grace_period: GracePeriod | None = None
    version: int = 0
    p99_ms: float = 0.0
    disturbed_at: float = 0.0
    search_backoff: SearchBackoff = field(default_factory=SearchBackoff)
    members: dict[str, OverlayMember] = field(default_factory=dict)
    _topology: Topology = field(init=False)
    _link_failures: LinkFailureDetector = field(init=False)
    _exchange_limiter: KeyedRateLimiter = field(init=False)
    _measurement_limiter: KeyedRateLimiter = field(init=False)
    _last_arrival_at: float = 0.0
    _next_check_at: float = 0.0
    _next_grace_allowed_at: float = 0.0

    def __post_init__(self) -> None:
        config = self.config
        self._topology = self._create_topology()
        self._link_failures = LinkFailureDetector(config.unlinked_s, config.forgive_s, config.refusals)
        # Without a limit, a node could report its links as slow until it gets the neighbors that it wants.
        max_exchanges = _EXCHANGES_PER_SLOT * self.degree
        self._exchange_limiter = KeyedRateLimiter(_EXCHANGE_WINDOW_S / max_exchanges, max_exchanges)
        self._measurement_limiter = KeyedRateLimiter(_MEASUREMENT_WAIT_S, 1)

    def handle_status(self, node: str, status: StreamStatus, epoch: str, now: float) -> Collection[str]:
        """Process a node's status for this stream, adding the node if it is new."""
        member = self.members.get(node)
        if member is None:
            self._handle_arrival(status, now)
            member = self.members[node] = OverlayMember(status)
            if self.grace_period is None:
                return self._sync_from_topology({node, *self._topology.join(node)}, now)
        member.status = status
        if self.grace_period is not None:
            self._topology.adopt(node, _get_open_links(status))
            return ()
        if (status.epoch, status.counter) != (epoch, member.counter):
            return ()
        for peer, rtt_ms in status.neighbours.items():
            if rtt_ms and peer in member.assigned_neighbors:
                self._record_rtt(node, peer, rtt_ms, now)
        return self._replace_failed_links(node, member, now)

    def _record_rtt(self, node: str, peer: str, rtt_ms: float, now: float) -> None:
        """Record both ends' round-trip times together. Otherwise the first report could briefly understate the delay."""
        peer_member = self.members[peer]
        peer_rtt_ms = peer_member.status.neighbours.get(node)
        if peer_rtt_ms:
            self.delays.report_rtt(peer, node, peer_rtt_ms)
        if peer_rtt_ms or now - peer_member.assigned_at >= _PEER_REPORT_TIMEOUT_S:
            self.delays.report_rtt(node, peer, rtt_ms)

    def leave(self, node: str, now: float) -> Collection[str]:
        """Remove a node that has left the stream or is gone, and give its neighbors new links."""
        member = self.members.pop(node, None)
        if member is None:
            return ()
        self._link_failures.remove_node(node)
        changed = self._topology.leave(node)
        for peer in member.assigned_neighbors:
            self._remove_pair(node, peer)
            self.members[peer].assigned_neighbors -= {node}
        if self.grace_period is not None:
            return self._renumber_instructions(member.assigned_neighbors, now)
        return self._sync_from_topology(changed | member.assigned_neighbors, now)

    def tick(self, now: float) -> Collection[str]:
        """End the grace period if it is over, and allow blocked pairs again once their time has expired."""
        if self.grace_period is not None:
            if now < self._next_check_at or now < self.grace_period.earliest_end:
                return ()
            self._next_check_at = now + _CHECK_INTERVAL_S
            if self._has_missing_neighbors():
                if now < min(self.grace_period.latest_end, self._last_arrival_at + _ARRIVAL_TIMEOUT_S):
                    return ()
                self._next_grace_allowed_at = now + _GRACE_COOLDOWN_FACTOR * self.config.return_s
            self.grace_period = None
            self._topology.repair()
            return self._sync_from_topology(self.members, now)
        if now < self._next_check_at:
            return ()
        self._next_check_at = now + _CHECK_INTERVAL_S
        unblocked_pairs = self._link_failures.pop_unblocked(now)
        for pair in unblocked_pairs:
            self._topology.unblock_pair(*pair)
        # In a small overlay, the unblocked nodes may still have free slots.
        return self._sync_from_topology(self._topology.repair(), now) if unblocked_pairs else ()

    def set_degree(self, degree: int, now: float) -> Collection[str]:
        """Change the number of neighbors per node, keeping as many existing links as possible."""
        self.degree = degree
        self._topology = self._create_topology()
        for node, member in self.members.items():
            reported_peers = () if self.grace_period is None else _get_open_links(member.status)
            self._topology.adopt(node, [*sorted(member.assigned_neighbors), *reported_peers])
        if self.grace_period is not None:
            return ()
        self._topology.repair()
        return self._sync_from_topology(self.members, now)

    def improve(self, budget: SearchBudget, now: float) -> ExchangeResult:
        """Try to exchange two links for faster ones, leaving out the nodes that have taken part too often."""
        disturbed_at, search_backoff = self.disturbed_at, self.search_backoff
        limiters = (self._exchange_limiter, self._measurement_limiter)
        excluded_nodes = [
            node for node in self.members if any(limiter.is_exhausted(node, now) for limiter in limiters)
        ]
        result = self._topology.improve(self.config.hop_ms, budget, excluded_nodes)
        for node in result.changed_nodes:
            removed_peers = self.members[node].assigned_neighbors - self._topology.get_neighbors(node)
            is_inflating = any(self.delays.is_inflating(node, peer) for peer in removed_peers)
            self._exchange_limiter.charge(node, 1.0 if is_inflating else _AGREED_EXCHANGE_COST, now)
            self._measurement_limiter.charge(node, 1.0, now)
        self._sync_from_topology(result.changed_nodes, now)
        self.disturbed_at, self.search_backoff = disturbed_at, search_backoff
        return result

    def has_links(self, node: str) -> bool:
        """Return whether the node reports at least one open link."""
        return bool(_get_open_links(self.members[node].status))

    def is_measuring(self, now: float) -> bool:
        """Return whether so many nodes have just had links exchanged that the next exchange should wait for measurements."""
        self._measurement_limiter.evict_idle(now)
        return _MEASURING_NODES_DIVISOR * len(self._measurement_limiter) >= len(self.members)

    def summarize(self) -> dict[str, Any]:
        """Return the numbers of nodes, consumers and publishers, for `GET /streams`."""
        members = self.members.values()
        return {
            "nodes": len(members),
            "consumers": sum(member.status.consumers for member in members),
            "publishers": sum(member.status.publishes for member in members),
            "degree": self.degree,
            "collecting": self.grace_period is not None,
        }

    def get_link_delays(self) -> dict[str, dict[str, float]]:
        """Return each node's neighbors with the one-way delay to them, in ms."""
        estimate_ms = self.delays.estimate_ms
        return {
            node: {peer: estimate_ms(node, peer) for peer in sorted(member.assigned_neighbors)}
            for node, member in self.members.items()
        }

    def _create_topology(self) -> Topology:
        return Topology(
            self.delays.estimate_ms,
            degree=self.degree,
            seed=self.seed,
            sample_size=self.config.sampled,
            choice=self.config.choice,
        )

    def _handle_arrival(self, status: StreamStatus, now: float) -> None:
        """Start a grace period if an arriving node has links to nodes that have not arrived yet."""
        if not self.members or arrives_with_links(status):
            self._last_arrival_at = (
                now  # Nodes without links can arrive at any time, so they do not extend the period.
            )
        awaits_neighbors = arrives_with_links(status) and any(
            peer not in self.members for peer in _get_open_links(status)
        )
        if self.grace_period is None and now >= self._next_grace_allowed_at and awaits_neighbors:
            self.grace_period = GracePeriod.for_failover(self.config, now)
            self._next_grace_allowed_at = now + _GRACE_COOLDOWN_FACTOR * self.config.return_s

    def _replace_failed_links(self, node: str, member: OverlayMember, now: float) -> Collection[str]:
        changed_nodes: set[str] = set()
        for peer in self._link_failures.handle_status(
            node, sorted(member.assigned_neighbors), member.status.neighbours, now
        ):
            self.counts.refused_pairs += 1
            changed_nodes.update(self._sync_from_topology(self._topology.block_pair(node, peer), now))
        return changed_nodes

    def _sync_from_topology(self, nodes: Iterable[str], now: float) -> Collection[str]:
        """Copy the topology's neighbors to the given members, and return those that need new instructions."""
        changed_nodes: list[str] = []
        for node in nodes:
            member = self.members.get(node)
            if member is None:
                continue
            old_peers, new_peers = member.assigned_neighbors, self._topology.get_neighbors(node)
            # Both ends of a changed link pass through this loop. Count the link at the end with the smaller ID.
            for peer in old_peers - new_peers:
                if node < peer:
                    self._remove_pair(node, peer)
            for peer in new_peers - old_peers:
                if node < peer:
                    self.pairs.add((node, peer))
            member.assigned_neighbors = new_peers
            changed_nodes.append(node)
        return self._renumber_instructions(changed_nodes, now)

    def _renumber_instructions(self, changed_nodes: Collection[str], now: float) -> Collection[str]:
        """Give the instructions of these nodes new counters, because their neighbors have changed."""
        for node in changed_nodes:
            member = self.members[node]
            self.version = member.counter = next(self.instruction_numbers)
            member.assigned_at = now
        if changed_nodes:
            self.counts.changes += len(changed_nodes)
            self.disturbed_at = now
            self.search_backoff = SearchBackoff()
        return changed_nodes

    def _remove_pair(self, node: str, peer: str) -> None:
        self.pairs.remove((node, peer) if node < peer else (peer, node))
        self.issuer.discard_ticket(node, peer)

    def _has_missing_neighbors(self) -> bool:
        """Return whether any member reports a link to a node that has not arrived yet."""
        return any(
            peer not in self.members
            for member in self.members.values()
            for peer in _get_open_links(member.status)
        )


def arrives_with_links(status: StreamStatus) -> bool:
    """Return whether a newly seen node already has links that a tracker assigned, possibly this one before an outage."""
    return bool(status.epoch and _get_open_links(status))


def _get_open_links(status: StreamStatus) -> Mapping[str, float | None]:
    return {peer: rtt_ms for peer, rtt_ms in status.neighbours.items() if rtt_ms is not None}
