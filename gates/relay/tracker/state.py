"""A tracker's state machine, which turns statuses into instructions. It does no I/O, and the caller supplies the time.

A status is a node's complete state, and the reply is its complete instructions. Other nodes whose neighbors change as a
result are notified after a short debounce (`pop_nodes_due_for_instructions`), so that a crowd of new nodes does not
make each link open and close many times.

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
from triplewire.broker.runtime.rate_limits import KeyedRateLimiter
from triplewire.gates.relay.overlays.counts import TrackerCounters
from triplewire.gates.relay.overlays.overlay import StreamOverlay
from triplewire.gates.relay.overlays.overlays import StreamOverlayManager
from triplewire.gates.relay.protocol.statuses import (
    NeighborContact,
    NodeStatus,
    NodeStreamStatus,
    StreamInstructions,
    TrackerInstructions,
)
from triplewire.gates.relay.protocol.tickets import TrackerSigningKey

from .access import TrackerAccessControl
from .nodes import NodeRecord, NodeTable, StreamNameQuota, get_node_owner
from .redirects import ConsumerRedirector

_RANDOM_SEED_BITS = 64
_STREAM_JOIN_RATE_LIMIT_BURST = 5  # joins of one node to one stream


class TrackerState:
    """The tracker's state machine, which turns the relays' status reports into neighbor assignments.

    It does no I/O.

    `get_degree` returns a stream's own degree, or 0 for the default. `wall_clock` returns the Unix time.
    """

    def __init__(
        self,
        config: TrackerConfig,
        key: TrackerSigningKey,
        *,
        now: float,
        policy: TrackerAccessControl,
        get_degree: Callable[[str], int] = lambda _: 0,
        seed: int | None = None,
        wall_clock: Callable[[], float] = time.time,
    ) -> None:
        self.counters = TrackerCounters()
        self._config = config
        self._access_policy = policy
        self._rng = random.Random(secrets.randbits(_RANDOM_SEED_BITS) if seed is None else seed)  # noqa: S311
        self.overlay_manager = StreamOverlayManager(
            config,
            key,
            counters=self.counters,
            rng=self._rng,
            get_neighbors_per_node=get_degree,
            wall_clock=wall_clock,
            started_at=now,
        )
        self.nodes = NodeTable(config, self.overlay_manager.delay_estimator, self._access_policy)
        self.consumer_redirector = ConsumerRedirector(
            self.nodes, self.overlay_manager, self._access_policy, self._rng, self.counters
        )
        self._node_join_rate_limiter = KeyedRateLimiter(config.rejoin_s, _STREAM_JOIN_RATE_LIMIT_BURST)
        self._streams_per_client_quota = StreamNameQuota()  # for tracker.client_streams
        # Node IDs cost nothing, so the joins of all of a client's nodes are limited together too.
        interval_s = config.rejoin_s / _STREAM_JOIN_RATE_LIMIT_BURST if config.client_nodes else 0.0
        self._client_join_rate_limiter = KeyedRateLimiter(
            interval_s, config.client_nodes + _STREAM_JOIN_RATE_LIMIT_BURST
        )
        # For each node, the times of the first and the last change that it has not been notified of.
        self._unsent_change_times_by_node: dict[str, tuple[float, float]] = {}

    @property
    def epoch(self) -> str:
        """Random identifier of this run of the tracker."""
        return self.overlay_manager.tracker_epoch

    def handle_node_status(self, status: NodeStatus, access: Access, now: float) -> TrackerInstructions:
        """Apply a node's status report by joining and leaving its streams, and return the node's instructions.

        The caller has checked that the client may act for the node.

        Raises:
            Conflict: Another process is alive under the same node ID.
            TooManyRequests: The tracker or the client has reached its maximum number of nodes.
        """
        node_id = status.node
        if self.nodes.must_replace_node_record(status, access):
            self.remove_node(node_id, now)
        record, is_new = self.nodes.store_status(status, access, now)
        if not is_new:
            self.counters.late += 1
            return self._build_node_instructions(node_id, record)
        self.counters.statuses += 1
        for stream in record.joined_at_by_stream.keys() - status.streams.keys():
            self._remove_node_from_stream(node_id, record, stream, now)
        record.join_refusal_reasons_by_stream = {}
        for stream, stream_status in status.streams.items():
            refusal = self._get_join_refusal_reason(stream, record)
            if refusal:
                record.join_refusal_reasons_by_stream[stream] = refusal
                self._remove_node_from_stream(node_id, record, stream, now)
            elif stream in record.joined_at_by_stream or self._try_add_node_to_stream(node_id, record, stream, now):
                self._schedule_instruction_pushes(
                    self.overlay_manager.handle_node_status(node_id, stream, stream_status, now), now
                )
        self._unsent_change_times_by_node.pop(node_id, None)  # The reply includes all changes.
        return self._build_node_instructions(node_id, record)

    def get_instructions_for_node(self, node_id: str) -> TrackerInstructions | None:
        """Return a node's complete current instructions, or None if the node is not alive."""
        record = self.nodes.get(node_id)
        return self._build_node_instructions(node_id, record) if record is not None else None

    def remove_node(self, node_id: str, now: float) -> None:
        """Remove a node from the tracker and all its streams, if it is alive."""
        record = self.nodes.get(node_id)
        if record is None:
            return
        for stream in list(record.joined_at_by_stream):
            self._remove_node_from_stream(node_id, record, stream, now)
        self.nodes.remove(node_id)
        self._unsent_change_times_by_node.pop(node_id, None)

    def run_periodic_work(self, now: float) -> list[str]:
        """Remove and return the timed-out nodes, and run the timeouts and link optimization of all streams."""
        dead_nodes = self.nodes.find_dead_nodes(now)
        for node_id in dead_nodes:
            self.remove_node(node_id, now)
        self.counters.gone += len(dead_nodes)
        self._node_join_rate_limiter.evict_idle_keys(now)
        self._client_join_rate_limiter.evict_idle_keys(now)
        if not self._access_policy.is_registry_loaded:
            self.overlay_manager.restart_grace_period(now)
        self._schedule_instruction_pushes(self.overlay_manager.run_periodic_work(now), now)
        return dead_nodes

    def pop_nodes_due_for_instructions(self, now: float) -> list[str]:
        """Remove and return the nodes whose debounce time is over, so that their new instructions should be pushed."""
        quiet_since = now - self._config.debounce_s
        overdue_since = now - self._config.max_debounce_s
        due_nodes = [
            node_id
            for node_id, (first, last) in self._unsent_change_times_by_node.items()
            if last <= quiet_since or first <= overdue_since
        ]
        for node_id in due_nodes:
            del self._unsent_change_times_by_node[node_id]
        return due_nodes

    @property
    def has_unsent_instructions(self) -> bool:
        """Whether any node has changed instructions that have not been pushed yet."""
        return bool(self._unsent_change_times_by_node)

    @property
    def has_pending_work(self) -> bool:
        """Whether `run_periodic_work` should be called again soon, instead of a few times a second."""
        return self.has_unsent_instructions or self.overlay_manager.has_pending_link_swaps

    def reauthorize_nodes(self, now: float) -> None:
        """Apply new permissions or a new registry: remove nodes from forbidden streams, and notify those affected."""
        self._schedule_instruction_pushes(self.overlay_manager.update_neighbors_per_node(now), now)
        for node_id in list(self.nodes):
            record = self.nodes.get(node_id)
            assert record is not None
            previous_refusals = record.join_refusal_reasons_by_stream
            record.join_refusal_reasons_by_stream = {}
            for stream in record.last_reported_status.streams:
                if refusal := self._get_join_refusal_reason(stream, record):
                    record.join_refusal_reasons_by_stream[stream] = refusal
                    self._remove_node_from_stream(node_id, record, stream, now)
            if previous_refusals != record.join_refusal_reasons_by_stream or any(
                stream_status.publishes for stream_status in record.last_reported_status.streams.values()
            ):
                self._schedule_instruction_pushes([node_id], now)

    def find_publishing_node(self, node_id: str, stream: str, chain: str) -> NeighborContact:
        """Return the node that publishes the event sequence `chain`, with a ticket that lets `node_id` link to it.

        Raises:
            NotFound: The chain is unknown, or its node is gone.
            Forbidden: The requesting node is not in the stream, or publishes the chain itself.
        """
        overlay = self.overlay_manager.get_overlay(stream)
        if overlay is None or node_id not in overlay.members_by_node_id:
            raise Forbidden(f"the node {node_id!r:.80} is not in the stream {stream!r:.200}")
        origin_id = overlay.token_issuer.find_publishing_node_id(chain)
        record = self.nodes.get(origin_id) if origin_id is not None else None
        if origin_id is None or record is None or origin_id not in overlay.members_by_node_id:
            raise NotFound(f"there is no chain {chain!r:.40} in the stream {stream!r:.200}")
        if origin_id == node_id:
            raise Forbidden("the requesting node is itself the publisher of this chain")
        return NeighborContact(
            origin_id,
            record.last_reported_status.links_at,
            overlay.token_issuer.sign_uncached_link_ticket(node_id, origin_id),
        )

    def describe_topology(self, stream: str) -> dict[str, Any]:
        """Return a stream's relays and links as a JSON document. Raise NotFound if the stream has no nodes."""
        overlay = self.overlay_manager.get_overlay_or_raise(stream)
        links = overlay.get_link_delays()
        nodes: dict[str, Any] = {}
        for node_id, member in overlay.members_by_node_id.items():
            record = self.nodes.get(node_id)
            assert record is not None, "a removed node has left its streams"
            nodes[node_id] = {
                "region": record.last_reported_status.region,
                "consumers": member.last_reported_status.consumers,
                "publishes": member.last_reported_status.publishes,
                "streams_at": record.last_reported_status.streams_at,
                "neighbours": {peer: round(delay_ms, 3) for peer, delay_ms in links[node_id].items()},
            }
        return {
            "stream": stream,
            "epoch": self.epoch,
            "degree": overlay.neighbors_per_node,
            "collecting": overlay.link_reporting_grace_period is not None,
            "nodes": nodes,
        }

    def collect_metrics(self) -> dict[str, Any]:
        """Return the tracker's gauges and counters, for `/health` and `/metrics`."""
        return {"nodes": len(self.nodes), **self.overlay_manager.collect_metrics(), **asdict(self.counters)}

    def _get_join_refusal_reason(self, stream: str, record: NodeRecord) -> str:
        refusal = self._access_policy.get_join_refusal_reason(stream, record.client_access)
        if refusal or stream in record.joined_at_by_stream:
            return refusal
        if len(record.joined_at_by_stream) >= self._config.node_streams:
            return f"the node is in {self._config.node_streams} streams already (tracker.node_streams)"
        if self.overlay_manager.get_overlay(stream) is not None or self._access_policy.is_stream_registered(stream):
            return ""
        if self.overlay_manager.is_at_stream_limit:
            return f"there are {self._config.streams} streams, and no more are allowed (tracker.streams)"
        limit = self._config.client_streams if record.owning_client is not None else 0
        if limit and self._streams_per_client_quota.count_names_charged_to(record.owning_client) >= limit:
            return f"its client has started {limit} streams, and more have to be registered (tracker.client_streams)"
        return ""

    def _try_add_node_to_stream(self, node_id: str, record: NodeRecord, stream: str, now: float) -> bool:
        """Join a node to a stream and return True, unless it joins too often.

        Every join changes other nodes' neighbors.
        """
        overlay = self.overlay_manager.get_overlay(stream)
        owner = get_node_owner(record.client_access)
        # Joins during a grace period change no links, so a client's nodes may all return at once.
        is_counted = owner is not None and (overlay is None or overlay.link_reporting_grace_period is None)
        is_client_limited = is_counted and self._client_join_rate_limiter.is_exhausted((owner, stream), now)
        if is_client_limited or not self._node_join_rate_limiter.try_acquire((node_id, stream), now):
            self.counters.put_off += 1
            return False
        if is_counted:
            self._client_join_rate_limiter.consume_allowance((owner, stream), 1.0, now)
        record.joined_at_by_stream[stream] = now
        self._streams_per_client_quota.acquire(stream, record.owning_client)
        self.counters.joins += 1
        return True

    def _remove_node_from_stream(self, node_id: str, record: NodeRecord, stream: str, now: float) -> None:
        if stream in record.joined_at_by_stream:
            del record.joined_at_by_stream[stream]
            self._streams_per_client_quota.release(stream, record.owning_client)
            self.counters.leaves += 1
            self._schedule_instruction_pushes(self.overlay_manager.remove_node_from_stream(node_id, stream, now), now)

    def _schedule_instruction_pushes(self, node_ids: Iterable[str], now: float) -> None:
        for node_id in node_ids:
            first, _ = self._unsent_change_times_by_node.get(node_id, (now, now))
            self._unsent_change_times_by_node[node_id] = (first, now)

    def _build_node_instructions(self, node_id: str, record: NodeRecord) -> TrackerInstructions:
        self.counters.instructed += 1
        # Refusals are numbered like assignments, so that the newer one wins if a refusal and an admission cross in
        # transit.
        streams = {
            stream: StreamInstructions(self.overlay_manager.next_instruction_number(), refused=refusal)
            for stream, refusal in record.join_refusal_reasons_by_stream.items()
        }
        for stream in record.joined_at_by_stream if self._access_policy.is_registry_loaded else ():
            overlay = self.overlay_manager.get_overlay_or_raise(stream)
            # In a grace period, repeat the node's earlier instructions. If it has none, leave the stream out, so
            # that it keeps its links.
            if (
                overlay.link_reporting_grace_period is None
                or overlay.members_by_node_id[node_id].instruction_sequence_number
            ):
                streams[stream] = self._build_stream_instructions(node_id, record, stream, overlay)
        return TrackerInstructions(self.epoch, self._config.heartbeat_s, streams)

    def _build_stream_instructions(
        self, node_id: str, record: NodeRecord, stream: str, overlay: StreamOverlay
    ) -> StreamInstructions:
        member = overlay.members_by_node_id[node_id]
        neighbors = []
        for peer in sorted(member.assigned_neighbors):
            peer_record = self.nodes.get(peer)
            assert peer_record is not None, "a removed node has left its streams"
            neighbors.append(
                NeighborContact(
                    peer,
                    peer_record.last_reported_status.links_at,
                    overlay.token_issuer.get_link_ticket(node_id, peer),
                )
            )
        return StreamInstructions(
            member.instruction_sequence_number,
            tuple(neighbors),
            self._get_publisher_certificate(node_id, record, stream, overlay, member.last_reported_status),
            overlay.delivery_delay_p99_ms,
            nodes=len(overlay.members_by_node_id),
        )

    def _get_publisher_certificate(
        self,
        node_id: str,
        record: NodeRecord,
        stream: str,
        overlay: StreamOverlay,
        stream_status: NodeStreamStatus,
    ) -> str:
        publisher = (
            self._access_policy.get_publisher_client_id(stream, record.client_access) if stream_status.key else None
        )
        if publisher is None:
            return ""
        return overlay.token_issuer.get_publisher_certificate(
            stream_status.key, stream_status.proof, publisher, node_id, record.last_reported_status.links_at
        )
