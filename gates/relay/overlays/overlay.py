"""The tracker's view of one stream's overlay: its members, their assigned neighbors, and their reports.

`OverlayTopology` decides which nodes are neighbors. This module turns its decisions into instructions, and feeds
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
from triplewire.broker.runtime.rate_limits import KeyedRateLimiter
from triplewire.gates.relay.protocol.statuses import NodeStreamStatus

from .counts import TrackerCounters
from .delays import NodeDelayEstimator
from .exchanges import LinkSwapBudget, LinkSwapResult
from .link_failures import LinkFailureDetector
from .token_issuer import StreamTokenIssuer
from .topology import OverlayTopology

# How often the end of the grace period and the expiry of blocked pairs are checked.
_TIMEOUT_CHECK_INTERVAL_S = 0.5
_MIN_FAILOVER_GRACE_PERIOD_S = 1.0
# If no linked node arrives for this long, the missing ones are dead or never existed.
_NODE_ARRIVAL_TIMEOUT_S = 10.0
_GRACE_PERIOD_SPACING_FACTOR = 10  # times tracker.return_s, so that a node cannot stall a stream repeatedly
# A node takes part in this many exchanges for each of its slots, per window.
_MAX_LINK_SWAPS_PER_NEIGHBOR = 4
_LINK_SWAP_RATE_WINDOW_S = 300.0
# Applies if both ends agree on the link's delay. A cost of 1 is too restrictive for 32 nodes.
_SWAP_RATE_CHARGE_IF_RTTS_AGREE = 0.5
_PEER_RTT_REPORT_TIMEOUT_S = 10.0  # After this, one end's measurement counts without the other's.
# After an exchange, the new links must be opened and measured before their nodes take part in another.
_RTT_WAIT_AFTER_LINK_SWAP_S = 0.5
_MAX_NODES_AWAITING_RTT_DIVISOR = 4  # Exchanges pause while a quarter of the nodes are measuring.


class LinkReportingGracePeriod(NamedTuple):
    """A period in which the tracker assigns no neighbors, but waits for nodes to report their existing links.

    It applies to one stream. Times are on the tracker's clock.
    """

    earliest_end_at: float
    latest_end_at: float

    @classmethod
    def for_tracker_failover(cls, config: TrackerConfig, now: float) -> LinkReportingGracePeriod:
        """Create the waiting period for nodes that move here from another tracker. It can end once all have arrived."""
        return cls(now + _MIN_FAILOVER_GRACE_PERIOD_S, now + config.return_s)


class LinkedNodePairs:
    """Counts in how many streams each pair of nodes is linked, and drops a pair's measurements with its last link."""

    def __init__(self, delay_estimator: NodeDelayEstimator) -> None:
        self._delay_estimator = delay_estimator
        self._stream_counts_by_pair: Counter[tuple[str, str]] = Counter()

    def __len__(self) -> int:
        return len(self._stream_counts_by_pair)

    def add(self, pair: tuple[str, str]) -> None:
        """Record that two nodes have become neighbors in one more stream."""
        self._stream_counts_by_pair[pair] += 1

    def remove(self, pair: tuple[str, str]) -> None:
        """Record that two nodes have stopped being neighbors in one stream."""
        self._stream_counts_by_pair[pair] -= 1
        if not self._stream_counts_by_pair[pair]:
            del self._stream_counts_by_pair[pair]
            self._delay_estimator.remove_link(*pair)


@dataclass(slots=True)
class OverlayMember:
    """The tracker's record of a node in one stream: its newest status report and its assigned neighbors.

    It also holds the sequence number and the time of that assignment.
    """

    last_reported_status: NodeStreamStatus
    assigned_neighbors: frozenset[str] = frozenset()
    instruction_sequence_number: int = 0
    neighbors_assigned_at: float = 0.0


@dataclass(slots=True)
class LinkSwapBackoff:
    """Back-off state of the search for faster links in one stream: the end of a pause, and the failed attempts.

    The attempts are counted since the last success.
    """

    paused_until: float = 0.0
    failed_attempt_count: int = 0


@dataclass(slots=True)
class StreamOverlay:
    """The tracker's record of the relays that carry one stream, and of the links assigned between them.

    Methods that change it return the nodes that need new instructions.

    Attributes:
        instruction_number_generator: The tracker-wide sequence for the counters of instructions.
        topology_version: Changes with every change of links, and is not reused if the stream ends and starts again.
        delivery_delay_p99_ms: Estimated 99th percentile of the delivery delay; 0 until it has been computed.
        last_non_swap_link_change_at: When the links last changed, other than by an exchange.
    """

    config: TrackerConfig
    delay_estimator: NodeDelayEstimator
    linked_node_pairs: LinkedNodePairs
    token_issuer: StreamTokenIssuer
    tracker_counters: TrackerCounters
    instruction_number_generator: Iterator[int]
    neighbors_per_node: int
    random_seed: int
    link_reporting_grace_period: LinkReportingGracePeriod | None = None
    topology_version: int = 0
    delivery_delay_p99_ms: float = 0.0
    last_non_swap_link_change_at: float = 0.0
    link_swap_backoff: LinkSwapBackoff = field(default_factory=LinkSwapBackoff)
    members_by_node_id: dict[str, OverlayMember] = field(default_factory=dict)
    _topology: OverlayTopology = field(init=False)
    _link_failure_detector: LinkFailureDetector = field(init=False)
    _link_swap_rate_limiter: KeyedRateLimiter = field(init=False)
    _post_swap_cooldown_limiter: KeyedRateLimiter = field(init=False)
    _last_node_arrival_at: float = 0.0
    _next_timeout_check_at: float = 0.0
    _next_grace_period_allowed_at: float = 0.0

    def __post_init__(self) -> None:
        config = self.config
        self._topology = self._create_topology()
        self._link_failure_detector = LinkFailureDetector(config.unlinked_s, config.relink_s, config.refusals)
        # Without a limit, a node could report its links as slow until it gets the neighbors that it wants.
        max_exchanges = _MAX_LINK_SWAPS_PER_NEIGHBOR * self.neighbors_per_node
        self._link_swap_rate_limiter = KeyedRateLimiter(_LINK_SWAP_RATE_WINDOW_S / max_exchanges, max_exchanges)
        self._post_swap_cooldown_limiter = KeyedRateLimiter(_RTT_WAIT_AFTER_LINK_SWAP_S, 1)

    def handle_node_status(self, node: str, status: NodeStreamStatus, epoch: str, now: float) -> Collection[str]:
        """Record a node's status report, assign neighbors if it is new, and return the nodes to instruct.

        Links that the node reports as failed are replaced.
        """
        member = self.members_by_node_id.get(node)
        if member is None:
            self._start_grace_period_if_needed(status, now)
            member = self.members_by_node_id[node] = OverlayMember(status)
            if self.link_reporting_grace_period is None:
                return self._assign_neighbors_from_topology({node, *self._topology.add_node(node)}, now)
        member.last_reported_status = status
        if self.link_reporting_grace_period is not None:
            self._topology.add_node_with_reported_links(node, _get_open_links(status))
            return ()
        if (status.epoch, status.counter) != (epoch, member.instruction_sequence_number):
            return ()
        for peer, rtt_ms in status.neighbours.items():
            if rtt_ms and peer in member.assigned_neighbors:
                self._record_rtt(node, peer, rtt_ms, now)
        return self._replace_failed_links(node, member, now)

    def _record_rtt(self, node: str, peer: str, rtt_ms: float, now: float) -> None:
        """Record both ends' round-trip times together.

        Otherwise the first report could briefly understate the delay.
        """
        peer_member = self.members_by_node_id[peer]
        peer_rtt_ms = peer_member.last_reported_status.neighbours.get(node)
        if peer_rtt_ms:
            self.delay_estimator.report_rtt(peer, node, peer_rtt_ms)
        if peer_rtt_ms or now - peer_member.neighbors_assigned_at >= _PEER_RTT_REPORT_TIMEOUT_S:
            self.delay_estimator.report_rtt(node, peer, rtt_ms)

    def remove_node(self, node: str, now: float) -> Collection[str]:
        """Remove a node that has left the stream or is gone, and give its neighbors new links."""
        member = self.members_by_node_id.pop(node, None)
        if member is None:
            return ()
        self._link_failure_detector.remove_node(node)
        changed = self._topology.remove_node(node)
        for peer in member.assigned_neighbors:
            self._remove_linked_node_pair(node, peer)
            self.members_by_node_id[peer].assigned_neighbors -= {node}
        if self.link_reporting_grace_period is not None:
            return self._assign_new_instruction_numbers(member.assigned_neighbors, now)
        return self._assign_neighbors_from_topology(changed | member.assigned_neighbors, now)

    def apply_timeouts(self, now: float) -> Collection[str]:
        """Handle the overlay's expired timers, and return the IDs of the nodes that need new instructions.

        When the grace period for reporting existing links ends, every node is assigned its neighbors. Outside that
        period, two nodes whose link failed may be linked again once their block has expired.
        """
        if self.link_reporting_grace_period is not None:
            if now < self._next_timeout_check_at or now < self.link_reporting_grace_period.earliest_end_at:
                return ()
            self._next_timeout_check_at = now + _TIMEOUT_CHECK_INTERVAL_S
            if self._has_links_to_unknown_nodes():
                if now < min(
                    self.link_reporting_grace_period.latest_end_at,
                    self._last_node_arrival_at + _NODE_ARRIVAL_TIMEOUT_S,
                ):
                    return ()
                self._next_grace_period_allowed_at = now + _GRACE_PERIOD_SPACING_FACTOR * self.config.return_s
            self.link_reporting_grace_period = None
            self._topology.repair_links()
            return self._assign_neighbors_from_topology(self.members_by_node_id, now)
        if now < self._next_timeout_check_at:
            return ()
        self._next_timeout_check_at = now + _TIMEOUT_CHECK_INTERVAL_S
        unblocked_pairs = self._link_failure_detector.pop_unblocked_node_pairs(now)
        for pair in unblocked_pairs:
            self._topology.allow_link(*pair)
        # In a small overlay, the unblocked nodes may still have free slots.
        return self._assign_neighbors_from_topology(self._topology.repair_links(), now) if unblocked_pairs else ()

    def set_neighbors_per_node(self, degree: int, now: float) -> Collection[str]:
        """Change the number of neighbors per node, keeping as many existing links as possible."""
        self.neighbors_per_node = degree
        self._topology = self._create_topology()
        for node, member in self.members_by_node_id.items():
            reported_peers = (
                () if self.link_reporting_grace_period is None else _get_open_links(member.last_reported_status)
            )
            self._topology.add_node_with_reported_links(node, [*sorted(member.assigned_neighbors), *reported_peers])
        if self.link_reporting_grace_period is not None:
            return ()
        self._topology.repair_links()
        return self._assign_neighbors_from_topology(self.members_by_node_id, now)

    def swap_links_to_reduce_delay(self, budget: LinkSwapBudget, now: float) -> LinkSwapResult:
        """Try swapping the ends of two links to lower the delay, sparing nodes whose links were swapped too often."""
        disturbed_at = self.last_non_swap_link_change_at
        search_backoff = self.link_swap_backoff
        limiters = (self._link_swap_rate_limiter, self._post_swap_cooldown_limiter)
        excluded_nodes = [
            node for node in self.members_by_node_id if any(limiter.is_exhausted(node, now) for limiter in limiters)
        ]
        result = self._topology.swap_links_to_reduce_delay(self.config.hop_ms, budget, excluded_nodes)
        for node in result.nodes_with_new_neighbors:
            removed_peers = self.members_by_node_id[node].assigned_neighbors - self._topology.get_neighbors(node)
            is_inflating = any(self.delay_estimator.is_overstating_rtt(node, peer) for peer in removed_peers)
            self._link_swap_rate_limiter.consume_allowance(
                node, 1.0 if is_inflating else _SWAP_RATE_CHARGE_IF_RTTS_AGREE, now
            )
            self._post_swap_cooldown_limiter.consume_allowance(node, 1.0, now)
        self._assign_neighbors_from_topology(result.nodes_with_new_neighbors, now)
        self.last_non_swap_link_change_at = disturbed_at
        self.link_swap_backoff = search_backoff
        return result

    def node_has_open_links(self, node: str) -> bool:
        """Return whether the node reports at least one open link."""
        return bool(_get_open_links(self.members_by_node_id[node].last_reported_status))

    def is_awaiting_rtt_measurements(self, now: float) -> bool:
        """Return whether link swaps should pause, because too many nodes have yet to measure their new links."""
        self._post_swap_cooldown_limiter.evict_idle_keys(now)
        return _MAX_NODES_AWAITING_RTT_DIVISOR * len(self._post_swap_cooldown_limiter) >= len(self.members_by_node_id)

    def summarize_member_counts(self) -> dict[str, Any]:
        """Return the numbers of nodes, consumers and publishers, for `GET /streams`."""
        members = self.members_by_node_id.values()
        return {
            "nodes": len(members),
            "consumers": sum(member.last_reported_status.consumers for member in members),
            "publishers": sum(member.last_reported_status.publishes for member in members),
            "degree": self.neighbors_per_node,
            "collecting": self.link_reporting_grace_period is not None,
        }

    def get_link_delays(self) -> dict[str, dict[str, float]]:
        """Return each node's neighbors with the one-way delay to them, in ms."""
        estimate_ms = self.delay_estimator.estimate_delay_ms
        return {
            node: {peer: estimate_ms(node, peer) for peer in sorted(member.assigned_neighbors)}
            for node, member in self.members_by_node_id.items()
        }

    def _create_topology(self) -> OverlayTopology:
        return OverlayTopology(
            self.delay_estimator.estimate_delay_ms,
            degree=self.neighbors_per_node,
            seed=self.random_seed,
            sample_size=self.config.sampled,
            choice=self.config.choice,
        )

    def _start_grace_period_if_needed(self, status: NodeStreamStatus, now: float) -> None:
        """Pause neighbor assignment if an arriving node has links to nodes that have not reported here yet."""
        if not self.members_by_node_id or has_previously_assigned_links(status):
            # Nodes without links can arrive at any time, so they do not extend the period.
            self._last_node_arrival_at = now
        awaits_neighbors = has_previously_assigned_links(status) and any(
            peer not in self.members_by_node_id for peer in _get_open_links(status)
        )
        if self.link_reporting_grace_period is None and now >= self._next_grace_period_allowed_at and awaits_neighbors:
            self.link_reporting_grace_period = LinkReportingGracePeriod.for_tracker_failover(self.config, now)
            self._next_grace_period_allowed_at = now + _GRACE_PERIOD_SPACING_FACTOR * self.config.return_s

    def _replace_failed_links(self, node: str, member: OverlayMember, now: float) -> Collection[str]:
        changed_nodes: set[str] = set()
        for peer in self._link_failure_detector.block_peers_with_failed_links(
            node, sorted(member.assigned_neighbors), member.last_reported_status.neighbours, now
        ):
            self.tracker_counters.refused_pairs += 1
            changed_nodes.update(self._assign_neighbors_from_topology(self._topology.forbid_link(node, peer), now))
        return changed_nodes

    def _assign_neighbors_from_topology(self, nodes: Iterable[str], now: float) -> Collection[str]:
        """Assign `nodes` their neighbors in the link graph, and return those that need new instructions."""
        changed_nodes: list[str] = []
        for node in nodes:
            member = self.members_by_node_id.get(node)
            if member is None:
                continue
            old_peers = member.assigned_neighbors
            new_peers = self._topology.get_neighbors(node)
            # Both ends of a changed link pass through this loop. Count the link at the end with the smaller ID.
            for peer in old_peers - new_peers:
                if node < peer:
                    self._remove_linked_node_pair(node, peer)
            for peer in new_peers - old_peers:
                if node < peer:
                    self.linked_node_pairs.add((node, peer))
            member.assigned_neighbors = new_peers
            changed_nodes.append(node)
        return self._assign_new_instruction_numbers(changed_nodes, now)

    def _assign_new_instruction_numbers(self, changed_nodes: Collection[str], now: float) -> Collection[str]:
        """Give the instructions of `changed_nodes` new sequence numbers, because their neighbors have changed."""
        for node in changed_nodes:
            member = self.members_by_node_id[node]
            self.topology_version = member.instruction_sequence_number = next(self.instruction_number_generator)
            member.neighbors_assigned_at = now
        if changed_nodes:
            self.tracker_counters.changes += len(changed_nodes)
            self.last_non_swap_link_change_at = now
            self.link_swap_backoff = LinkSwapBackoff()
        return changed_nodes

    def _remove_linked_node_pair(self, node: str, peer: str) -> None:
        self.linked_node_pairs.remove((node, peer) if node < peer else (peer, node))
        self.token_issuer.discard_link_ticket(node, peer)

    def _has_links_to_unknown_nodes(self) -> bool:
        """Return whether any member reports a link to a node that has not arrived yet."""
        return any(
            peer not in self.members_by_node_id
            for member in self.members_by_node_id.values()
            for peer in _get_open_links(member.last_reported_status)
        )


def has_previously_assigned_links(status: NodeStreamStatus) -> bool:
    """Return whether a new node has links that a tracker assigned, possibly this one before an outage."""
    return bool(status.epoch and _get_open_links(status))


def _get_open_links(status: NodeStreamStatus) -> Mapping[str, float | None]:
    return {peer: rtt_ms for peer, rtt_ms in status.neighbours.items() if rtt_ms is not None}
