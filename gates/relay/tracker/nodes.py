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
from triplewire.gates.relay.overlays.delays import DelayEstimator
from triplewire.gates.relay.protocol.rate_limits import KeyedRateLimiter
from triplewire.gates.relay.protocol.statuses import NodeStatus

from .access import AccessPolicy, AllowAllPolicy

NodeOwner = tuple[str, str]

_BURST_WINDOW_S = 1.0  # The requests allowed in this time may all arrive at once.
_OFFERED_STREAMS_FACTOR = 10  # This many times tracker.streams different offered streams are remembered.
_REDIRECT_HALF_LIFE_S = 30.0  # Half of the redirected consumers are assumed to have left after this time.


@dataclass(slots=True)
class NodeRecord:
    """The tracker's record of one live node.

    Attributes:
        access: Scopes and rights of the client that runs the node.
        refusal_reasons: Why the node may not join a stream, by stream.
        capacity: Number of consumers that the node accepts, capped by `tracker.capacity`.
        redirects_since_status: Consumers redirected to the node since its last status.
        earlier_redirects: Decaying count of the redirects before that. It is a lower bound on the node's
            consumers, whatever the node reports.
    """

    status: NodeStatus
    access: Access
    last_seen_at: float
    joined_streams: set[str] = field(default_factory=set)
    refusal_reasons: dict[str, str] = field(default_factory=dict)
    instruction_stream_count: int = 0
    has_listened: bool = False
    capacity: int = 0
    consumers: int = 0
    redirects_since_status: int = 0
    earlier_redirects: float = 0.0
    owner: NodeOwner | None = field(init=False)

    def __post_init__(self) -> None:
        self.owner = get_owner(self.access)

    @property
    def load(self) -> float:
        """Fraction of the node's capacity that is in use. It exceeds 1 if the node has more consumers than it wants."""
        used_capacity = max(self.consumers, self.earlier_redirects) + self.redirects_since_status
        return used_capacity / self.capacity if self.capacity else 1.0 + used_capacity


class NodeTable:
    """The live nodes by ID, ordered by the time of their last status."""

    def __init__(
        self, config: TrackerConfig, delays: DelayEstimator, policy: AccessPolicy | None = None
    ) -> None:
        self._config = config
        self._delays = delays
        self._policy: AccessPolicy = policy or AllowAllPolicy()
        self._nodes: OrderedDict[str, NodeRecord] = OrderedDict()
        # When a node's instruction stream closed.
        self._stream_ended_at: OrderedDict[str, float] = OrderedDict()
        self._last_check_at = 0.0  # of `find_dead_nodes`
        self._node_counts_by_owner: Counter[NodeOwner] = Counter()
        self._node_counts_by_region: Counter[str] = Counter()
        self._offers_by_stream: dict[str, dict[str, NodeOwner | None]] = {}
        self._offered_stream_quota = SharedNameQuota()
        interval_s, burst = 1 / config.statuses_per_s, _BURST_WINDOW_S * config.statuses_per_s
        self._status_limiter = KeyedRateLimiter(interval_s, burst)
        self._client_limiter = KeyedRateLimiter(interval_s, burst)
        self._request_limiter = KeyedRateLimiter(interval_s, burst)

    def __len__(self) -> int:
        return len(self._nodes)

    def __iter__(self) -> Iterator[str]:
        return iter(self._nodes)

    def get(self, node: str) -> NodeRecord | None:
        """Return a node's record, or None if the node is not alive."""
        return self._nodes.get(node)

    def require_instance(self, node: str, instance: str) -> NodeRecord:
        """Return the record of a node that is alive as the process `instance`.

        Raises:
            NotFound: The node is not alive.
            Conflict: The node is alive as another process.
        """
        record = self._nodes.get(node)
        if record is None:
            raise NotFound(f"there is no node {node!r:.80}: it has to send its status first")
        if record.status.instance != instance:
            raise _build_in_use_error(node)
        return record

    def limit_status_rate(self, node: str, access: Access, now: float, site: str = "") -> None:
        """Count a status against the rate limits of its node and its client. The counts outlive the node.

        Node IDs cost nothing, so a client is limited too, to the rate of its live nodes plus one. A node's
        limit is separate for each `site`, so that
        requests from elsewhere cannot use it up.

        Raises:
            TooManyRequests: The node or its client sends statuses too often.
        """
        owner = get_owner(access)
        if owner is not None and self._client_limiter.is_exhausted(owner, now):
            raise self._build_rate_error(
                f"the client {access.client!r:.80}", "sends a status", " for each of its nodes"
            )
        if not self._status_limiter.try_acquire((node, site), now):
            raise self._build_rate_error(f"the node {node!r:.80}", "sends a status")
        self._charge_client(owner, 1, now)

    def charge_statuses(self, node: str, access: Access, statuses: int, now: float, site: str = "") -> None:
        """Count additional statuses against the limits of a node and its client, for a status that was expensive."""
        self._status_limiter.charge((node, site), statuses, now)
        self._charge_client(get_owner(access), statuses, now)

    def limit_request_rate(self, node: str, now: float, site: str = "") -> None:
        """Count a request other than a status. It has its own rate limit, so that it cannot crowd out heartbeats.

        Raises:
            TooManyRequests: The node sends requests too often.
        """
        if not self._request_limiter.try_acquire((node, site), now):
            raise self._build_rate_error(f"the node {node!r:.80}", "sends a request")

    def must_replace(self, status: NodeStatus, access: Access) -> bool:
        """Check that a status can be accepted, and return whether an outdated record of its node must be removed first.

        Raises:
            Conflict: Another process is alive under the same node ID.
            TooManyRequests: The tracker or the client has reached its maximum number of nodes.
        """
        record = self._nodes.get(status.node)
        if record is None:
            if len(self._nodes) >= self._config.nodes:
                raise TooManyRequests(
                    f"there are {self._config.nodes} nodes, and no more are allowed (tracker.nodes)"
                )
            owner, limit = get_owner(access), self._config.client_nodes
            if limit and owner is not None and self._node_counts_by_owner[owner] >= limit:
                raise TooManyRequests(
                    f"the client {access.client!r:.80} has {limit} nodes, and no more are allowed (tracker.client_nodes)"
                )
            return False
        if record.status.instance == status.instance:
            # If the link URL has changed, the node's neighbors need new instructions.
            return record.status.links_at != status.links_at
        if record.instruction_stream_count or not record.has_listened:
            raise _build_in_use_error(status.node)
        return True

    def store_status(self, status: NodeStatus, access: Access, now: float) -> tuple[NodeRecord, bool]:
        """Store a node's status. Return the node's record, and False if the status was late and has been ignored."""
        record = self._nodes.get(status.node)
        if record is None:
            record = self._nodes[status.node] = NodeRecord(status, access, now)
            self._adjust_owner_count(access, 1)
            self._add_to_region(status.region)
            self._delays.set_region(status.node, status.region)
        elif status.number and status.number <= record.status.number:
            return record, False
        else:
            self._remove_offers(record.status)
            if record.status.region != status.region:
                self._remove_from_region(record.status.region)
                self._add_to_region(status.region)
                self._delays.set_region(status.node, status.region)
        self._add_offers(status, access, record.owner)
        record.earlier_redirects = (record.earlier_redirects + record.redirects_since_status) * 0.5 ** (
            (now - record.last_seen_at) / _REDIRECT_HALF_LIFE_S
        )
        record.status, record.access, record.last_seen_at = status, access, now
        record.capacity = min(status.capacity, self._config.capacity)
        record.consumers = sum(stream_status.consumers for stream_status in status.streams.values())
        record.redirects_since_status = 0
        self._nodes.move_to_end(status.node)
        return record, True

    def remove(self, node: str) -> NodeRecord | None:
        """Remove a node, and return its record if it was alive."""
        record = self._nodes.pop(node, None)
        if record is not None:
            self._stream_ended_at.pop(node, None)
            self._adjust_owner_count(record.access, -1)
            self._remove_offers(record.status)
            self._remove_from_region(record.status.region)
            self._delays.remove_node(node)
        return record

    def open_instruction_stream(self, node: str, instance: str) -> NodeRecord:
        """Record that a node has opened an instruction stream. Raise NotFound or Conflict."""
        record = self.require_instance(node, instance)
        record.instruction_stream_count += 1
        record.has_listened = True
        self._stream_ended_at.pop(node, None)
        return record

    def close_instruction_stream(self, record: NodeRecord, now: float) -> None:
        """Record the end of a node's instruction stream. The node may have been removed or replaced meanwhile."""
        record.instruction_stream_count -= 1
        if not record.instruction_stream_count and self._nodes.get(record.status.node) is record:
            self._stream_ended_at[record.status.node] = now

    def find_dead_nodes(self, now: float) -> list[str]:
        """Return the nodes that have been silent, or without their instruction stream, for too long.

        Time during which the tracker itself was stalled does not count.
        """
        stall_s, self._last_check_at = now - self._last_check_at, now
        if stall_s > self._config.heartbeat_s:
            for record in self._nodes.values():
                record.last_seen_at = min(record.last_seen_at + stall_s, now)
            for node, ended_at in self._stream_ended_at.items():
                self._stream_ended_at[node] = min(ended_at + stall_s, now)
        dead_nodes = dict.fromkeys(_take_until(self._stream_ended_at.items(), now - self._config.gone_s))
        last_seen_times = ((node, record.last_seen_at) for node, record in self._nodes.items())
        dead_nodes.update(dict.fromkeys(_take_until(last_seen_times, now - self._config.silent_s)))
        return list(dead_nodes)

    def list_offering_nodes(self, stream: str) -> list[str]:
        """Return the nodes that would join a stream if a consumer came to them."""
        return list(self._offers_by_stream.get(stream, ()))

    def estimate_delay_ms(self, region: str, node: str) -> float:
        """Estimate the delay from a consumer in `region` to a node. It is 0 if the region is unknown."""
        # A pseudo-node stands for each region. Its name cannot clash, because node IDs contain no "@".
        return self._delays.estimate_ms(f"@{region}", node) if region else 0.0

    def _build_rate_error(self, subject: str, action: str, suffix: str = "") -> TooManyRequests:
        return TooManyRequests(
            f"{subject} {action} more than {self._config.statuses_per_s:g} times a second{suffix}"
            " (tracker.statuses_per_s)"
        )

    def _charge_client(self, owner: NodeOwner | None, statuses: int, now: float) -> None:
        if owner is not None:
            self._client_limiter.charge(owner, statuses / (1 + self._node_counts_by_owner[owner]), now)

    def _adjust_owner_count(self, access: Access, change: int) -> None:
        owner = get_owner(access)
        if owner is not None:
            self._node_counts_by_owner[owner] += change
            if not self._node_counts_by_owner[owner]:
                del self._node_counts_by_owner[owner]

    def _add_to_region(self, region: str) -> None:
        self._node_counts_by_region[region] += 1
        if region and self._node_counts_by_region[region] == 1:
            self._delays.set_region(f"@{region}", region)

    def _remove_from_region(self, region: str) -> None:
        self._node_counts_by_region[region] -= 1
        if not self._node_counts_by_region[region]:
            del self._node_counts_by_region[region]
            self._delays.remove_node(f"@{region}")

    def _add_offers(self, status: NodeStatus, access: Access, owner: NodeOwner | None) -> None:
        for stream in status.carries[: self._config.node_streams]:
            if self._can_remember_offer(stream, owner) and not self._policy.get_refusal_reason(
                stream, access
            ):
                offering_nodes = self._offers_by_stream.setdefault(stream, {})
                if status.node not in offering_nodes:
                    offering_nodes[status.node] = owner
                    self._offered_stream_quota.acquire(stream, owner)

    def _can_remember_offer(self, stream: str, owner: NodeOwner | None) -> bool:
        if stream in self._offers_by_stream or self._policy.is_registered(stream):
            return True
        limit = self._config.client_streams if owner is not None else 0
        if limit and self._offered_stream_quota.count(owner) >= _OFFERED_STREAMS_FACTOR * limit:
            return False
        return len(self._offers_by_stream) < _OFFERED_STREAMS_FACTOR * self._config.streams

    def _remove_offers(self, status: NodeStatus) -> None:
        for stream in status.carries:
            offering_nodes = self._offers_by_stream.get(stream, {})
            if status.node in offering_nodes:
                self._offered_stream_quota.release(stream, offering_nodes.pop(status.node))
            if not offering_nodes:
                self._offers_by_stream.pop(stream, None)


def _take_until(times: Iterable[tuple[str, float]], deadline: float) -> Iterator[str]:
    for node, time in times:
        if time > deadline:
            return
        yield node


def get_owner(access: Access) -> NodeOwner | None:
    """Return the issuer and client ID whose nodes share quotas, or None if clients are not authenticated."""
    return (access.issuer, access.client) if access.client else None


def _build_in_use_error(node: str) -> Conflict:
    return Conflict(f"the node {node!r:.80} is alive as another process", code="node_in_use")


class SharedNameQuota:
    """Counts names against quotas, charging each name to the earliest of its current holders.

    A client thus pays for the stream names that it invents, even if others join them, and never pays for
    names that only others hold. A holder can
    acquire a name several times, and must release it as often.
    """

    def __init__(self) -> None:
        self._holders: dict[str, dict[Hashable, int]] = {}
        self._charged_counts: Counter[Hashable] = Counter()

    def count(self, holder: Hashable) -> int:
        """Return how many names are charged to `holder`."""
        return self._charged_counts[holder]

    def acquire(self, name: str, holder: Hashable) -> None:
        """Record that `holder` holds `name` once more."""
        holders = self._holders.setdefault(name, {})
        if not holders:
            self._charged_counts[holder] += 1
        holders[holder] = holders.get(holder, 0) + 1

    def release(self, name: str, holder: Hashable) -> None:
        """Record that `holder` holds `name` once less. After its last release, the next holder is charged."""
        holders = self._holders[name]
        holders[holder] -= 1
        if holders[holder]:
            return
        charged_holder = next(iter(holders))
        del holders[holder]
        if charged_holder == holder:
            self._charged_counts[holder] -= 1
            if not self._charged_counts[holder]:
                del self._charged_counts[holder]
            if holders:
                self._charged_counts[next(iter(holders))] += 1
            else:
                del self._holders[name]
