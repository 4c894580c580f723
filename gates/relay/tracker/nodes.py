"""The tracker's table of live nodes, with their newest statuses, timeouts and rate limits.

Times are seconds on a monotonic clock.
"""

from __future__ import annotations

from collections import Counter, OrderedDict
from collections.abc import Hashable, Iterable, Iterator
from dataclasses import dataclass, field

from triplewire.broker.config.overlay import TrackerConfig
from triplewire.broker.errors import Conflict, NotFound, TooManyRequests
from triplewire.broker.rights import Access
from triplewire.broker.runtime.rate_limits import KeyedRateLimiter
from triplewire.gates.relay.overlays.delays import NodeDelayEstimator
from triplewire.gates.relay.protocol.statuses import NodeStatus

from .access import TrackerAccessControl

OwnerIssuerAndClientId = tuple[str, str]

_RATE_LIMIT_BURST_WINDOW_S = 1.0  # The requests allowed in this time may all arrive at once.
# This many times tracker.streams different offered streams are remembered.
_OFFERED_STREAM_LIMIT_MULTIPLIER = 10
# Half of the redirected consumers are assumed to have left after this time.
_REDIRECT_COUNT_HALF_LIFE_S = 30.0


@dataclass(slots=True)
class NodeRecord:
    """The tracker's record of one running relay: its last status report, its streams, and its consumer load.

    Attributes:
        client_access: Scopes and rights of the client that runs the node.
        join_refusal_reasons_by_stream: Why the node may not join a stream, by stream.
        consumer_capacity: Number of consumers that the node accepts, capped by `tracker.capacity`.
        redirect_count_since_last_status: Consumers redirected to the node since its last status.
        decayed_earlier_redirect_count: Decaying count of the redirects before that. It is a lower bound on the node's
            consumers, whatever the node reports.
    """

    last_reported_status: NodeStatus
    client_access: Access
    last_seen_at: float
    joined_at_by_stream: dict[str, float] = field(default_factory=dict)
    join_refusal_reasons_by_stream: dict[str, str] = field(default_factory=dict)
    open_instruction_stream_count: int = 0
    has_opened_instruction_stream: bool = False
    consumer_capacity: int = 0
    consumer_count: int = 0
    redirect_count_since_last_status: int = 0
    decayed_earlier_redirect_count: float = 0.0
    owning_client: OwnerIssuerAndClientId | None = field(init=False)

    def __post_init__(self) -> None:
        self.owning_client = get_node_owner(self.client_access)

    @property
    def consumer_load_fraction(self) -> float:
        """Fraction of the node's capacity that is in use. It exceeds 1 if the node has more consumers than it wants."""
        used_capacity = (
            max(self.consumer_count, self.decayed_earlier_redirect_count) + self.redirect_count_since_last_status
        )
        return used_capacity / self.consumer_capacity if self.consumer_capacity else 1.0 + used_capacity


class NodeTable:
    """The relays that a tracker considers alive, by node ID, ordered by the time of their last status report."""

    def __init__(
        self, config: TrackerConfig, delay_estimator: NodeDelayEstimator, policy: TrackerAccessControl
    ) -> None:
        self._config = config
        self._delay_estimator = delay_estimator
        self._access_policy = policy
        self._nodes: OrderedDict[str, NodeRecord] = OrderedDict()
        # When a node's instruction stream closed.
        self._sse_closed_at_by_node: OrderedDict[str, float] = OrderedDict()
        self._last_dead_node_check_at = 0.0  # of `find_dead_nodes`
        self._node_counts_by_owner: Counter[OwnerIssuerAndClientId] = Counter()
        self._node_counts_by_region: Counter[str] = Counter()
        self._offering_nodes_by_stream: dict[str, dict[str, OwnerIssuerAndClientId | None]] = {}
        self._offered_stream_quota = StreamNameQuota()
        interval_s = 1 / config.statuses_per_s
        burst = _RATE_LIMIT_BURST_WINDOW_S * config.statuses_per_s
        self._node_status_rate_limiter = KeyedRateLimiter(interval_s, burst)
        self._client_status_rate_limiter = KeyedRateLimiter(interval_s, burst)
        self._node_request_rate_limiter = KeyedRateLimiter(interval_s, burst)

    def __len__(self) -> int:
        return len(self._nodes)

    def __iter__(self) -> Iterator[str]:
        return iter(self._nodes)

    def get(self, node: str) -> NodeRecord | None:
        """Return a node's record, or None if the node is not alive."""
        return self._nodes.get(node)

    def require_node_instance(self, node: str, instance: str) -> NodeRecord:
        """Return a node's record, after checking that `instance` identifies the process that currently runs the node.

        Raises:
            NotFound: The node is not alive.
            Conflict: The node is alive as another process.
        """
        record = self._nodes.get(node)
        if record is None:
            raise NotFound(f"there is no node {node!r:.80}: it has to send its status first")
        if record.last_reported_status.instance != instance:
            raise _build_node_id_in_use_error(node)
        return record

    def enforce_status_rate_limit(self, node: str, access: Access, now: float, site: str = "") -> None:
        """Count a status against the rate limits of its node and its client. The counts outlive the node.

        Node IDs cost nothing, so a client is limited too, to the rate of its live nodes plus one. A node's limit is
        separate for each `site`, so that requests from elsewhere cannot use it up.

        Raises:
            TooManyRequests: The node or its client sends statuses too often.
        """
        owner = get_node_owner(access)
        if owner is not None and self._client_status_rate_limiter.is_exhausted(owner, now):
            raise self._build_rate_limit_error(
                f"the client {access.client_id!r:.80}", "sends a status", " for each of its nodes"
            )
        if not self._node_status_rate_limiter.try_acquire((node, site), now):
            raise self._build_rate_limit_error(f"the node {node!r:.80}", "sends a status")
        self._charge_client_rate_limit(owner, 1, now)

    def charge_status_rate_limit(self, node: str, access: Access, statuses: int, now: float, site: str = "") -> None:
        """Count an expensive status report as `statuses` extra reports against the node's and client's rate limits."""
        self._node_status_rate_limiter.consume_allowance((node, site), statuses, now)
        self._charge_client_rate_limit(get_node_owner(access), statuses, now)

    def enforce_request_rate_limit(self, node: str, now: float, site: str = "") -> None:
        """Count a node's request, other than a status report, against its rate limit.

        These requests have their own limit, so that they cannot crowd out heartbeats.

        Raises:
            TooManyRequests: The node sends requests too often.
        """
        if not self._node_request_rate_limiter.try_acquire((node, site), now):
            raise self._build_rate_limit_error(f"the node {node!r:.80}", "sends a request")

    def must_replace_node_record(self, status: NodeStatus, access: Access) -> bool:
        """Return whether a status report shows that its node has restarted or moved, so that its old record must go.

        This also checks that the report can be accepted.

        Raises:
            Conflict: Another process is alive under the same node ID.
            TooManyRequests: The tracker or the client has reached its maximum number of nodes.
        """
        record = self._nodes.get(status.node)
        if record is None:
            if len(self._nodes) >= self._config.nodes:
                raise TooManyRequests(f"there are {self._config.nodes} nodes, and no more are allowed (tracker.nodes)")
            owner = get_node_owner(access)
            limit = self._config.client_nodes
            if limit and owner is not None and self._node_counts_by_owner[owner] >= limit:
                raise TooManyRequests(
                    f"the client {access.client_id!r:.80} has {limit} nodes, "
                    "and no more are allowed (tracker.client_nodes)"
                )
            return False
        if record.last_reported_status.instance == status.instance:
            # If the link URL has changed, the node's neighbors need new instructions.
            return record.last_reported_status.links_at != status.links_at
        if record.open_instruction_stream_count or not record.has_opened_instruction_stream:
            raise _build_node_id_in_use_error(status.node)
        return True

    def store_status(self, status: NodeStatus, access: Access, now: float) -> tuple[NodeRecord, bool]:
        """Store a node's status report. Return the node's record, and whether the report was new rather than outdated.

        An outdated report is ignored.
        """
        record = self._nodes.get(status.node)
        if record is None:
            record = self._nodes[status.node] = NodeRecord(status, access, now)
            self._adjust_owner_node_count(access, 1)
            self._increment_region_node_count(status.region)
            self._delay_estimator.set_region(status.node, status.region)
        elif status.number and status.number <= record.last_reported_status.number:
            return record, False
        else:
            self._remove_offered_streams(record.last_reported_status)
            if record.last_reported_status.region != status.region:
                self._decrement_region_node_count(record.last_reported_status.region)
                self._increment_region_node_count(status.region)
                self._delay_estimator.set_region(status.node, status.region)
        self._add_offered_streams(status, access, record.owning_client)
        record.decayed_earlier_redirect_count = (
            record.decayed_earlier_redirect_count + record.redirect_count_since_last_status
        ) * 0.5 ** ((now - record.last_seen_at) / _REDIRECT_COUNT_HALF_LIFE_S)
        record.last_reported_status = status
        record.client_access = access
        record.last_seen_at = now
        record.consumer_capacity = min(status.capacity, self._config.capacity)
        record.consumer_count = sum(stream_status.consumers for stream_status in status.streams.values())
        record.redirect_count_since_last_status = 0
        self._nodes.move_to_end(status.node)
        return record, True

    def remove(self, node: str) -> None:
        """Remove a node, if it is alive."""
        record = self._nodes.pop(node, None)
        if record is not None:
            self._sse_closed_at_by_node.pop(node, None)
            self._adjust_owner_node_count(record.client_access, -1)
            self._remove_offered_streams(record.last_reported_status)
            self._decrement_region_node_count(record.last_reported_status.region)
            self._delay_estimator.remove_node(node)

    def open_instruction_stream(self, node: str, instance: str) -> NodeRecord:
        """Record that a node has opened the event stream for its instructions, and return the node's record.

        This raises NotFound if the node is not alive, and Conflict if it is alive as another process.
        """
        record = self.require_node_instance(node, instance)
        record.open_instruction_stream_count += 1
        record.has_opened_instruction_stream = True
        self._sse_closed_at_by_node.pop(node, None)
        return record

    def close_instruction_stream(self, record: NodeRecord, now: float) -> None:
        """Record the end of a node's instruction stream. The node may have been removed or replaced meanwhile."""
        record.open_instruction_stream_count -= 1
        if not record.open_instruction_stream_count and self._nodes.get(record.last_reported_status.node) is record:
            self._sse_closed_at_by_node[record.last_reported_status.node] = now

    def find_dead_nodes(self, now: float) -> list[str]:
        """Return the nodes that have been silent, or without their instruction stream, for too long.

        Time during which the tracker itself was stalled does not count.
        """
        stall_s = now - self._last_dead_node_check_at
        self._last_dead_node_check_at = now
        if stall_s > self._config.heartbeat_s:
            for record in self._nodes.values():
                record.last_seen_at = min(record.last_seen_at + stall_s, now)
            for node, ended_at in self._sse_closed_at_by_node.items():
                self._sse_closed_at_by_node[node] = min(ended_at + stall_s, now)
        dead_nodes = dict.fromkeys(
            _iter_nodes_older_than(self._sse_closed_at_by_node.items(), now - self._config.gone_s)
        )
        last_seen_times = ((node, record.last_seen_at) for node, record in self._nodes.items())
        dead_nodes.update(dict.fromkeys(_iter_nodes_older_than(last_seen_times, now - self._config.silent_s)))
        return list(dead_nodes)

    def list_nodes_offering_stream(self, stream: str) -> list[str]:
        """Return the nodes that would join a stream if a consumer came to them."""
        return list(self._offering_nodes_by_stream.get(stream, ()))

    def estimate_delay_ms(self, region: str, node: str) -> float:
        """Estimate the delay from a consumer in `region` to a node. It is 0 if the region is unknown."""
        # A pseudo-node stands for each region. Its name cannot clash, because node IDs contain no "@".
        return self._delay_estimator.estimate_delay_ms(f"@{region}", node) if region else 0.0

    def _build_rate_limit_error(self, subject: str, action: str, suffix: str = "") -> TooManyRequests:
        return TooManyRequests(
            f"{subject} {action} more than {self._config.statuses_per_s:g} times a second{suffix}"
            " (tracker.statuses_per_s)"
        )

    def _charge_client_rate_limit(self, owner: OwnerIssuerAndClientId | None, statuses: int, now: float) -> None:
        if owner is not None:
            self._client_status_rate_limiter.consume_allowance(
                owner, statuses / (1 + self._node_counts_by_owner[owner]), now
            )

    def _adjust_owner_node_count(self, access: Access, change: int) -> None:
        owner = get_node_owner(access)
        if owner is not None:
            self._node_counts_by_owner[owner] += change
            if not self._node_counts_by_owner[owner]:
                del self._node_counts_by_owner[owner]

    def _increment_region_node_count(self, region: str) -> None:
        self._node_counts_by_region[region] += 1
        if region and self._node_counts_by_region[region] == 1:
            self._delay_estimator.set_region(f"@{region}", region)

    def _decrement_region_node_count(self, region: str) -> None:
        self._node_counts_by_region[region] -= 1
        if not self._node_counts_by_region[region]:
            del self._node_counts_by_region[region]
            self._delay_estimator.remove_node(f"@{region}")

    def _add_offered_streams(self, status: NodeStatus, access: Access, owner: OwnerIssuerAndClientId | None) -> None:
        for stream in status.carries[: self._config.node_streams]:
            if self._has_quota_for_offered_stream(stream, owner) and not self._access_policy.get_join_refusal_reason(
                stream, access
            ):
                offering_nodes = self._offering_nodes_by_stream.setdefault(stream, {})
                if status.node not in offering_nodes:
                    offering_nodes[status.node] = owner
                    self._offered_stream_quota.acquire(stream, owner)

    def _has_quota_for_offered_stream(self, stream: str, owner: OwnerIssuerAndClientId | None) -> bool:
        if stream in self._offering_nodes_by_stream or self._access_policy.is_stream_registered(stream):
            return True
        limit = self._config.client_streams if owner is not None else 0
        if (
            limit
            and self._offered_stream_quota.count_names_charged_to(owner) >= _OFFERED_STREAM_LIMIT_MULTIPLIER * limit
        ):
            return False
        return len(self._offering_nodes_by_stream) < _OFFERED_STREAM_LIMIT_MULTIPLIER * self._config.streams

    def _remove_offered_streams(self, status: NodeStatus) -> None:
        for stream in status.carries:
            offering_nodes = self._offering_nodes_by_stream.get(stream, {})
            if status.node in offering_nodes:
                self._offered_stream_quota.release(stream, offering_nodes.pop(status.node))
            if not offering_nodes:
                self._offering_nodes_by_stream.pop(stream, None)


def _iter_nodes_older_than(times: Iterable[tuple[str, float]], deadline: float) -> Iterator[str]:
    for node, time in times:
        if time > deadline:
            return
        yield node


def get_node_owner(access: Access) -> OwnerIssuerAndClientId | None:
    """Return the issuer and client ID whose nodes share quotas, or None if clients are not authenticated."""
    return (access.issuer, access.client_id) if access.client_id else None


def _build_node_id_in_use_error(node: str) -> Conflict:
    return Conflict(f"the node {node!r:.80} is alive as another process", code="node_in_use")


class StreamNameQuota:
    """A count of the stream names that each client uses, which charges a shared name to its earliest current user.

    A client thus pays for the stream names that it invents, even if others join them, and never pays for names that
    only others hold. A holder can acquire a name several times, and must release it as often.
    """

    def __init__(self) -> None:
        self._holders_by_stream_name: dict[str, dict[Hashable, int]] = {}
        self._name_counts_by_holder: Counter[Hashable] = Counter()

    def count_names_charged_to(self, holder: Hashable) -> int:
        """Return how many stream names count against the quota of `holder`."""
        return self._name_counts_by_holder[holder]

    def acquire(self, name: str, holder: Hashable) -> None:
        """Record one more use of the stream name `name` by `holder`, who is charged if no one else uses the name."""
        holders = self._holders_by_stream_name.setdefault(name, {})
        if not holders:
            self._name_counts_by_holder[holder] += 1
        holders[holder] = holders.get(holder, 0) + 1

    def release(self, name: str, holder: Hashable) -> None:
        """End one use of the stream name `name` by `holder`.

        After its last use, any charge passes to the next holder.
        """
        holders = self._holders_by_stream_name[name]
        holders[holder] -= 1
        if holders[holder]:
            return
        charged_holder = next(iter(holders))
        del holders[holder]
        if charged_holder == holder:
            self._name_counts_by_holder[holder] -= 1
            if not self._name_counts_by_holder[holder]:
                del self._name_counts_by_holder[holder]
            if holders:
                self._name_counts_by_holder[next(iter(holders))] += 1
            else:
                del self._holders_by_stream_name[name]
