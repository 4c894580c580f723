"""A tracker's state machine, which turns statuses into instructions. It does no I/O, and the caller supplies the time.

A status is a node's complete state, and the reply is its complete instructions. Other nodes whose neighbors
change as a result are notified after a
short debounce (`pop_due_nodes`), so that a crowd of new nodes does not make each link open and close many times.

The same seed and the same calls, with the same times, build the same overlays.
"""

from __future__ import annotations

import random
import secrets
import time
from collections.abc import Callable, Iterable
from dataclasses import asdict
from typing import Any

from triplewire.broker.config.overlay import TrackerConfig
from triplewire.broker.errors import Forbidden, NotFound
from triplewire.broker.rights import Access
from triplewire.gates.relay.overlays.counts import TrackerCounts
from triplewire.gates.relay.overlays.overlay import StreamOverlay
from triplewire.gates.relay.overlays.overlays import StreamOverlays
from triplewire.gates.relay.protocol.rate_limits import KeyedRateLimiter
from triplewire.gates.relay.protocol.statuses import (
    Neighbor,
    NodeStatus,
    StreamInstructions,
    StreamStatus,
    TrackerInstructions,
)
from triplewire.gates.relay.protocol.tickets import TrackerKey

from .access import AccessPolicy, AllowAllPolicy
from .nodes import NodeRecord, NodeTable, SharedNameQuota, get_owner
from .redirects import ConsumerRedirector

_SEED_BITS = 64
_JOIN_BURST = 5  # joins of one node to one stream


class TrackerState:
    """The state and decisions of a tracker, without I/O.

    `get_degree` returns a stream's own degree, or 0 for the default. `wall_clock` returns the Unix time.
    """

    def __init__(  # noqa: PLR0913 - keyword-only collaborators
        self,
        config: TrackerConfig,
        key: TrackerKey,
        *,
        now: float,
        policy: AccessPolicy | None = None,
        get_degree: Callable[[str], int] = lambda _: 0,
        seed: int | None = None,
        wall_clock: Callable[[], float] = time.time,
    ) -> None:
        self.counters = TrackerCounts()
        self._config = config
        self._policy: AccessPolicy = policy or AllowAllPolicy()
        self._rng = random.Random(secrets.randbits(_SEED_BITS) if seed is None else seed)  # noqa: S311
        self.overlays = StreamOverlays(
            config,
            key,
            counts=self.counters,
            rng=self._rng,
            get_degree=get_degree,
            wall_clock=wall_clock,
            now=now,
        )
        self.nodes = NodeTable(config, self.overlays.delays, self._policy)
        self.redirector = ConsumerRedirector(
            self.nodes, self.overlays, self._policy, self._rng, self.counters
        )
        self._node_join_limiter = KeyedRateLimiter(config.rejoin_s, _JOIN_BURST)
        self._started_stream_quota = SharedNameQuota()  # for tracker.client_streams
        # Node IDs cost nothing, so the joins of all of a client's nodes are limited together too.
        interval_s = config.rejoin_s / _JOIN_BURST if config.client_nodes else 0.0
        self._client_join_limiter = KeyedRateLimiter(interval_s, config.client_nodes + _JOIN_BURST)
        # For each node, the times of the first and the last change that it has not been told about.
        self._pending_notifications: dict[str, tuple[float, float]] = {}

    @property
    def epoch(self) -> str:
        """Random identifier of this run of the tracker."""
        return self.overlays.epoch

    def handle_status(self, status: NodeStatus, access: Access, now: float) -> TrackerInstructions:
        """Process the status of a node whose client is authorized for it, and return the node's instructions.

        Raises:
            Conflict: Another process is alive under the same node ID.
            TooManyRequests: The tracker or the client has reached its maximum number of nodes.
        """
        node_id = status.node
        if self.nodes.must_replace(status, access):
            self.remove_node(node_id, now)
        record, is_new = self.nodes.store_status(status, access, now)
        if not is_new:
            self.counters.late += 1
            return self._build_instructions(node_id, record)
        self.counters.statuses += 1
        for stream in record.joined_streams - status.streams.keys():
            self._leave_stream(node_id, record, stream, now)
        record.refusal_reasons = {}
        for stream, stream_status in status.streams.items():
            refusal = self._get_refusal_reason(stream, record)
            if refusal:
                record.refusal_reasons[stream] = refusal
                self._leave_stream(node_id, record, stream, now)
            elif stream in record.joined_streams or self._try_join(node_id, record, stream, now):
                self._schedule_notifications(
                    self.overlays.handle_status(node_id, stream, stream_status, now), now
                )
        self._pending_notifications.pop(node_id, None)  # The reply includes all changes.
        return self._build_instructions(node_id, record)

    def get_instructions(self, node_id: str) -> TrackerInstructions | None:
        """Return a node's complete current instructions, or None if the node is not alive."""
        record = self.nodes.get(node_id)
        return self._build_instructions(node_id, record) if record is not None else None

    def remove_node(self, node_id: str, now: float) -> bool:
        """Remove a node from the tracker and all its streams, and return whether it was alive."""
        record = self.nodes.get(node_id)
        if record is None:
            return False
        for stream in list(record.joined_streams):
            self._leave_stream(node_id, record, stream, now)
        self.nodes.remove(node_id)
        self._pending_notifications.pop(node_id, None)
        return True

    def tick(self, now: float) -> list[str]:
        """Remove the nodes that have timed out, do the overlays' periodic work, and return the removed nodes."""
        dead_nodes = self.nodes.find_dead_nodes(now)
        for node_id in dead_nodes:
            self.remove_node(node_id, now)
        self.counters.gone += len(dead_nodes)
        self._node_join_limiter.evict_idle(now)
        self._client_join_limiter.evict_idle(now)
        if not self._policy.is_registry_loaded:
            self.overlays.restart_grace_period(now)
        self._schedule_notifications(self.overlays.tick(now), now)
        return dead_nodes

    def pop_due_nodes(self, now: float) -> list[str]:
        """Remove and return the nodes whose debounce time is over, so that their new instructions should be pushed."""
        quiet_since, overdue_since = now - self._config.debounce_s, now - self._config.debounce_most_s
        due_nodes = [
            node_id
            for node_id, (first, last) in self._pending_notifications.items()
            if last <= quiet_since or first <= overdue_since
        ]
        for node_id in due_nodes:
            del self._pending_notifications[node_id]
        return due_nodes

    @property
    def has_pending_notifications(self) -> bool:
        """Whether any node has changed instructions that have not been pushed yet."""
        return bool(self._pending_notifications)

    @property
    def is_busy(self) -> bool:
        """Whether `tick` should be called again soon, instead of a few times a second."""
        return self.has_pending_notifications or self.overlays.is_busy

    def reauthorize_nodes(self, now: float) -> None:
        """Apply changed permissions or a changed registry: remove nodes from forbidden streams, and notify those affected."""
        self._schedule_notifications(self.overlays.update_degrees(now), now)
        for node_id in list(self.nodes):
            record = self.nodes.get(node_id)
            assert record is not None
            previous_refusals, record.refusal_reasons = record.refusal_reasons, {}
            for stream in record.status.streams:
                if refusal := self._get_refusal_reason(stream, record):
                    record.refusal_reasons[stream] = refusal
                    self._leave_stream(node_id, record, stream, now)
            if previous_refusals != record.refusal_reasons or any(
                stream_status.publishes for stream_status in record.status.streams.values()
            ):
                self._schedule_notifications([node_id], now)

    def find_origin(self, node_id: str, stream: str, chain: str) -> Neighbor:
        """Return the node that publishes a chain, with a ticket that lets the member `node_id` link to it.

        Raises:
            NotFound: The chain is unknown, or its node is gone.
            Forbidden: The requesting node is not in the stream, or publishes the chain itself.
        """
        overlay = self.overlays.get(stream)
        if overlay is None or node_id not in overlay.members:
            raise Forbidden(f"the node {node_id!r:.80} is not in the stream {stream!r:.200}")
        origin_id = overlay.issuer.find_origin(chain)
        record = self.nodes.get(origin_id) if origin_id is not None else None
        if origin_id is None or record is None or origin_id not in overlay.members:
            raise NotFound(f"there is no chain {chain!r:.40} in the stream {stream!r:.200}")
        if origin_id == node_id:
            raise Forbidden("the chain is the node's own")
        return Neighbor(
            origin_id, record.status.links_at, overlay.issuer.sign_uncached_ticket(node_id, origin_id)
        )

    def describe_topology(self, stream: str) -> dict[str, Any]:
        """Return a stream's overlay as a JSON document. Raise NotFound if the stream has no nodes."""
        overlay = self.overlays.require(stream)
        links = overlay.get_link_delays()
        nodes: dict[str, Any] = {}
        for node_id, member in overlay.members.items():
            record = self.nodes.get(node_id)
            assert record is not None, "a removed node has left its streams"
            nodes[node_id] = {
                "region": record.status.region,
                "consumers": member.status.consumers,
                "publishes": member.status.publishes,
                "streams_at": record.status.streams_at,
                "neighbours": {peer: round(delay_ms, 3) for peer, delay_ms in links[node_id].items()},
            }
        return {
            "stream": stream,
            "epoch": self.epoch,
            "degree": overlay.degree,
            "collecting": overlay.grace_period is not None,
            "nodes": nodes,
        }

    def collect_metrics(self) -> dict[str, Any]:
        """Return the tracker's gauges and counters, for `/health` and `/metrics`."""
        return {"nodes": len(self.nodes), **self.overlays.collect_metrics(), **asdict(self.counters)}

    def _get_refusal_reason(self, stream: str, record: NodeRecord) -> str:
        refusal = self._policy.get_refusal_reason(stream, record.access)
        if refusal or stream in record.joined_streams:
            return refusal
        if len(record.joined_streams) >= self._config.node_streams:
            return f"the node is in {self._config.node_streams} streams already (tracker.node_streams)"
        if self.overlays.get(stream) is not None or self._policy.is_registered(stream):
            return ""
        if self.overlays.is_full:
            return f"there are {self._config.streams} streams, and no more are allowed (tracker.streams)"
        limit = self._config.client_streams if record.owner is not None else 0
        if limit and self._started_stream_quota.count(record.owner) >= limit:
            return f"its client has started {limit} streams, and more have to be registered (tracker.client_streams)"
        return ""

    def _try_join(self, node_id: str, record: NodeRecord, stream: str, now: float) -> bool:
        """Join a node to a stream and return True, unless it joins too often. Every join changes other nodes' neighbors."""
        overlay, owner = self.overlays.get(stream), get_owner(record.access)
        # Joins during a grace period change no links, so a client's nodes may all return at once.
        is_counted = owner is not None and (overlay is None or overlay.grace_period is None)
        is_client_limited = is_counted and self._client_join_limiter.is_exhausted((owner, stream), now)
        if is_client_limited or not self._node_join_limiter.try_acquire((node_id, stream), now):
            self.counters.put_off += 1
            return False
        if is_counted:
            self._client_join_limiter.charge((owner, stream), 1.0, now)
        record.joined_streams.add(stream)
        self._started_stream_quota.acquire(stream, record.owner)
        self.counters.joins += 1
        return True

    def _leave_stream(self, node_id: str, record: NodeRecord, stream: str, now: float) -> None:
        if stream in record.joined_streams:
            record.joined_streams.discard(stream)
            self._started_stream_quota.release(stream, record.owner)
            self.counters.leaves += 1
            self._schedule_notifications(self.overlays.leave(node_id, stream, now), now)

    def _schedule_notifications(self, node_ids: Iterable[str], now: float) -> None:
        for node_id in node_ids:
            first, _ = self._pending_notifications.get(node_id, (now, now))
            self._pending_notifications[node_id] = (first, now)

    def _build_instructions(self, node_id: str, record: NodeRecord) -> TrackerInstructions:
        self.counters.instructed += 1
        # Refusals are numbered like assignments, so that the newer one wins if a refusal and an admission cross in
        # transit.
        streams = {
            stream: StreamInstructions(self.overlays.next_instruction_number(), refused=refusal)
            for stream, refusal in record.refusal_reasons.items()
        }
        for stream in record.joined_streams if self._policy.is_registry_loaded else ():
            overlay = self.overlays.require(stream)
            # In a grace period, repeat the node's earlier instructions. If it has none, leave the stream out, so
            # that it keeps its links.
            if overlay.grace_period is None or overlay.members[node_id].counter:
                streams[stream] = self._build_stream_instructions(node_id, record, stream, overlay)
        return TrackerInstructions(self.epoch, self._config.heartbeat_s, streams)

    def _build_stream_instructions(
        self, node_id: str, record: NodeRecord, stream: str, overlay: StreamOverlay
    ) -> StreamInstructions:
        member = overlay.members[node_id]
        neighbors = []
        for peer in sorted(member.assigned_neighbors):
            peer_record = self.nodes.get(peer)
            assert peer_record is not None, "a removed node has left its streams"
            neighbors.append(
                Neighbor(peer, peer_record.status.links_at, overlay.issuer.get_ticket(node_id, peer))
            )
        return StreamInstructions(
            member.counter,
            tuple(neighbors),
            self._get_certificate(node_id, record, stream, overlay, member.status),
            overlay.p99_ms,
            nodes=len(overlay.members),
        )

    def _get_certificate(
        self,
        node_id: str,
        record: NodeRecord,
        stream: str,
        overlay: StreamOverlay,
        stream_status: StreamStatus,
    ) -> str:
        publisher = self._policy.get_publisher_name(stream, record.access) if stream_status.key else None
        if publisher is None:
            return ""
        return overlay.issuer.get_certificate(
            stream_status.key, stream_status.proof, publisher, node_id, record.status.links_at
        )
