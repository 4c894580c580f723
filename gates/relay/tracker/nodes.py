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
from triplewire.gates.relay.overlays.delays import Delays
from triplewire.gates.relay.protocol.rate_limits import RateLimits
from triplewire.gates.relay.protocol.statuses import Status

from .access import Everybody, Judge

NodeOwner = tuple[str, str]

_BURST_WINDOW_S = 1.0  # The requests allowed in this time may all arrive at once.
_OFFERED_STREAMS_FACTOR = 10  # This many times tracker.streams different offered streams are remembered.
_REDIRECT_HALF_LIFE_S = 30.0  # Half of the redirected consumers are assumed to have left after this time.


@dataclass(slots=True)
class Node:
    """The tracker's record of one live node.

    Attributes:
        access: Scopes and rights of the client that runs the node.
        refusal_reasons: Why the node may not join a stream, by stream.
        capacity: Number of consumers that the node accepts, capped by `tracker.capacity`.
        redirects_since_status: Consumers redirected to the node since its last status.
        earlier_redirects: Decaying count of the redirects before that. It is a lower bound on the node's
            consumers, whatever the node reports.
    """

    status: Status
    who: Access
    seen: float
    joined: set[str] = field(default_factory=set)
    refused: dict[str, str] = field(default_factory=dict)
    listening: int = 0
    has_listened: bool = False
    capacity: int = 0
    consumers: int = 0
    sent: int = 0
    lately: float = 0.0
    owner: NodeOwner | None = field(init=False)

    def __post_init__(self) -> None:
        self.owner = owner_of(self.who)

    @property
    def load(self) -> float:
        """Fraction of the node's capacity that is in use. It exceeds 1 if the node has more consumers than it wants."""
        used_capacity = max(self.consumers, self.lately) + self.sent
        return used_capacity / self.capacity if self.capacity else 1.0 + used_capacity


class Nodes:
    """The live nodes by ID, ordered by the time of their last status."""

    def __init__(self, config: TrackerConfig, delays: Delays, policy: Judge | None = None) -> None:
        self._config = config
        self._delays = delays
        self._policy: Judge = policy or Everybody()
        self._nodes: OrderedDict[str, Node] = OrderedDict()
        self._stream_ended_at: OrderedDict[str, float] = (
            OrderedDict()
        )  # when a node's instruction stream closed
        self._last_check_at = 0.0  # of `find_dead_nodes`
        self._owned: Counter[NodeOwner] = Counter()
        self._regions: Counter[str] = Counter()
        self._carriers: dict[str, dict[str, NodeOwner | None]] = {}
        self._carried = Holders()
        interval_s, burst = 1 / config.statuses_per_s, _BURST_WINDOW_S * config.statuses_per_s
        self._statuses = RateLimits(interval_s, burst)
        self._of_clients = RateLimits(interval_s, burst)
        self._request_limiter = RateLimits(interval_s, burst)

    def __len__(self) -> int:
        return len(self._nodes)

    def __iter__(self) -> Iterator[str]:
        return iter(self._nodes)

    def get(self, node: str) -> Node | None:
        """Return a node's record, or None if the node is not alive."""
        return self._nodes.get(node)

    def alive(self, node: str, instance: str) -> Node:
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

    def speaks(self, node: str, access: Access, now: float, site: str = "") -> None:
        """Count a status against the rate limits of its node and its client. The counts outlive the node.

        Node IDs cost nothing, so a client is limited too, to the rate of its live nodes plus one. A node's
        limit is separate for each `site`, so that
        requests from elsewhere cannot use it up.

        Raises:
            TooManyRequests: The node or its client sends statuses too often.
        """
        owner = owner_of(access)
        if owner is not None and self._of_clients.has_spent(owner, now):
            raise self._build_rate_error(
                f"the client {access.client!r:.80}", "sends a status", " for each of its nodes"
            )
        if not self._statuses.may((node, site), now):
            raise self._build_rate_error(f"the node {node!r:.80}", "sends a status")
        self._charge_client(owner, 1, now)

    def spends(self, node: str, access: Access, statuses: int, now: float, site: str = "") -> None:
        """Count additional statuses against the limits of a node and its client, for a status that was expensive."""
        self._statuses.spend((node, site), statuses, now)
        self._charge_client(owner_of(access), statuses, now)

    def asks(self, node: str, now: float, site: str = "") -> None:
        """Count a request other than a status. It has its own rate limit, so that it cannot crowd out heartbeats.

        Raises:
            TooManyRequests: The node sends requests too often.
        """
        if not self._request_limiter.may((node, site), now):
            raise self._build_rate_error(f"the node {node!r:.80}", "sends a request")

    def is_taken(self, status: Status, access: Access) -> bool:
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
            owner, limit = owner_of(access), self._config.client_nodes
            if limit and owner is not None and self._owned[owner] >= limit:
                raise TooManyRequests(
                    f"the client {access.client!r:.80} has {limit} nodes, and no more are allowed (tracker.client_nodes)"
                )
            return False
        if record.status.instance == status.instance:
            # If the link URL has changed, the node's neighbors need new instructions.
            return record.status.links_at != status.links_at
        if record.listening or not record.has_listened:
            raise _build_in_use_error(status.node)
        return True

    def tell(self, status: Status, access: Access, now: float) -> tuple[Node, bool]:
        """Store a node's status. Return the node's record, and False if the status was late and has been ignored."""
        record = self._nodes.get(status.node)
        if record is None:
            record = self._nodes[status.node] = Node(status, access, now)
            self._own(access, 1)
            self._place(status.region)
            self._delays.place(status.node, status.region)
        elif status.number and status.number <= record.status.number:
            return record, False
        else:
            self._remove_offers(record.status)
            if record.status.region != status.region:
                self._remove_from_region(record.status.region)
                self._place(status.region)
                self._delays.place(status.node, status.region)
        self._add_offers(status, access, record.owner)
        record.lately = (record.lately + record.sent) * 0.5 ** ((now - record.seen) / _REDIRECT_HALF_LIFE_S)
        record.status, record.who, record.seen = status, access, now
        record.capacity = min(status.capacity, self._config.capacity)
        record.consumers = sum(stream_status.consumers for stream_status in status.streams.values())
        record.sent = 0
        self._nodes.move_to_end(status.node)
        return record, True

    def remove(self, node: str) -> Node | None:
        """Remove a node, and return its record if it was alive."""
        record = self._nodes.pop(node, None)
        if record is not None:
            self._stream_ended_at.pop(node, None)
            self._own(record.who, -1)
            self._remove_offers(record.status)
            self._remove_from_region(record.status.region)
            self._delays.forget(node)
        return record

    def listen(self, node: str, instance: str) -> Node:
        """Record that a node has opened an instruction stream. Raise NotFound or Conflict."""
        record = self.alive(node, instance)
        record.listening += 1
        record.has_listened = True
        self._stream_ended_at.pop(node, None)
        return record

    def unlisten(self, record: Node, now: float) -> None:
        """Record the end of a node's instruction stream. The node may have been removed or replaced meanwhile."""
        record.listening -= 1
        if not record.listening and self._nodes.get(record.status.node) is record:
            self._stream_ended_at[record.status.node] = now

    def gone(self, now: float) -> list[str]:
        """Return the nodes that have been silent, or without their instruction stream, for too long.

        Time during which the tracker itself was stalled does not count.
        """
        stall_s, self._last_check_at = now - self._last_check_at, now
        if stall_s > self._config.heartbeat_s:
            for record in self._nodes.values():
                record.seen = min(record.seen + stall_s, now)
            for node, ended_at in self._stream_ended_at.items():
                self._stream_ended_at[node] = min(ended_at + stall_s, now)
        dead_nodes = dict.fromkeys(_until(self._stream_ended_at.items(), now - self._config.gone_s))
        last_seen_times = ((node, record.seen) for node, record in self._nodes.items())
        dead_nodes.update(dict.fromkeys(_until(last_seen_times, now - self._config.silent_s)))
        return list(dead_nodes)

    def carriers(self, stream: str) -> list[str]:
        """Return the nodes that would join a stream if a consumer came to them."""
        return list(self._carriers.get(stream, ()))

    def far_ms(self, region: str, node: str) -> float:
        """Estimate the delay from a consumer in `region` to a node. It is 0 if the region is unknown."""
        # A pseudo-node stands for each region. Its name cannot clash, because node IDs contain no "@".
        return self._delays.between(f"@{region}", node) if region else 0.0

    def _build_rate_error(self, subject: str, action: str, suffix: str = "") -> TooManyRequests:
        return TooManyRequests(
            f"{subject} {action} more than {self._config.statuses_per_s:g} times a second{suffix}"
            " (tracker.statuses_per_s)"
        )

    def _charge_client(self, owner: NodeOwner | None, statuses: int, now: float) -> None:
        if owner is not None:
            self._of_clients.spend(owner, statuses / (1 + self._owned[owner]), now)

    def _own(self, access: Access, change: int) -> None:
        owner = owner_of(access)
        if owner is not None:
            self._owned[owner] += change
            if not self._owned[owner]:
                del self._owned[owner]

    def _place(self, region: str) -> None:
        self._regions[region] += 1
        if region and self._regions[region] == 1:
            self._delays.place(f"@{region}", region)

    def _remove_from_region(self, region: str) -> None:
        self._regions[region] -= 1
        if not self._regions[region]:
            del self._regions[region]
            self._delays.forget(f"@{region}")

    def _add_offers(self, status: Status, access: Access, owner: NodeOwner | None) -> None:
        for stream in status.carries[: self._config.node_streams]:
            if self._can_remember_offer(stream, owner) and not self._policy.refusal(stream, access):
                offering_nodes = self._carriers.setdefault(stream, {})
                if status.node not in offering_nodes:
                    offering_nodes[status.node] = owner
                    self._carried.hold(stream, owner)

    def _can_remember_offer(self, stream: str, owner: NodeOwner | None) -> bool:
        if stream in self._carriers or self._policy.registered(stream):
            return True
        limit = self._config.client_streams if owner is not None else 0
        if limit and self._carried.count(owner) >= _OFFERED_STREAMS_FACTOR * limit:
            return False
        return len(self._carriers) < _OFFERED_STREAMS_FACTOR * self._config.streams

    def _remove_offers(self, status: Status) -> None:
        for stream in status.carries:
            offering_nodes = self._carriers.get(stream, {})
            if status.node in offering_nodes:
                self._carried.let_go(stream, offering_nodes.pop(status.node))
            if not offering_nodes:
                self._carriers.pop(stream, None)


def _until(times: Iterable[tuple[str, float]], deadline: float) -> Iterator[str]:
    for node, time in times:
        if time > deadline:
            return
        yield node


def owner_of(access: Access) -> NodeOwner | None:
    """Return the issuer and client ID whose nodes share quotas, or None if clients are not authenticated."""
    return (access.issuer, access.client) if access.client else None


def _build_in_use_error(node: str) -> Conflict:
    return Conflict(f"the node {node!r:.80} is alive as another process", code="node_in_use")


class Holders:
    """Counts names against quotas, charging each name to the earliest of its current holders.

    A client thus pays for the stream names that it invents, even if others join them, and never pays for
    names that only others hold. A holder can
    acquire a name several times, and must release it as often.
    """

    def __init__(self) -> None:
        self._holders: dict[str, dict[Hashable, int]] = {}
        self._counts: Counter[Hashable] = Counter()

    def count(self, holder: Hashable) -> int:
        """Return how many names are charged to `holder`."""
        return self._counts[holder]

    def hold(self, name: str, holder: Hashable) -> None:
        """Record that `holder` holds `name` once more."""
        holders = self._holders.setdefault(name, {})
        if not holders:
            self._counts[holder] += 1
        holders[holder] = holders.get(holder, 0) + 1

    def let_go(self, name: str, holder: Hashable) -> None:
        """Record that `holder` holds `name` once less. After its last release, the next holder is charged."""
        holders = self._holders[name]
        holders[holder] -= 1
        if holders[holder]:
            return
        charged_holder = next(iter(holders))
        del holders[holder]
        if charged_holder == holder:
            self._counts[holder] -= 1
            if not self._counts[holder]:
                del self._counts[holder]
            if holders:
                self._counts[next(iter(holders))] += 1
            else:
                del self._holders[name]
