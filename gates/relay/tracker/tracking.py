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
from triplewire.gates.relay.overlays.counts import Counts
from triplewire.gates.relay.overlays.overlay import Overlay
from triplewire.gates.relay.overlays.overlays import Overlays
from triplewire.gates.relay.protocol.rate_limits import RateLimits
from triplewire.gates.relay.protocol.statuses import (
    Instructions,
    Neighbour,
    Status,
    StreamInstructions,
    StreamStatus,
)
from triplewire.gates.relay.protocol.tickets import TrackerKey

from .access import Everybody, Judge
from .nodes import Holders, Node, Nodes, owner_of
from .redirects import Redirects

_SEED_BITS = 64
_JOIN_BURST = 5  # joins of one node to one stream


class Tracking:
    """The state and decisions of a tracker, without I/O.

    `get_degree` returns a stream's own degree, or 0 for the default. `wall_clock` returns the Unix time.
    """

    def __init__(  # noqa: PLR0913 - keyword-only collaborators
        self,
        config: TrackerConfig,
        key: TrackerKey,
        *,
        now: float,
        judge: Judge | None = None,
        degree: Callable[[str], int] = lambda _: 0,
        seed: int | None = None,
        wall: Callable[[], float] = time.time,
    ) -> None:
        self.counted = Counts()
        self._config = config
        self._policy: Judge = judge or Everybody()
        self._rng = random.Random(secrets.randbits(_SEED_BITS) if seed is None else seed)  # noqa: S311
        self.overlays = Overlays(
            config, key, counts=self.counted, rng=self._rng, degree=degree, wall=wall, now=now
        )
        self.nodes = Nodes(config, self.overlays.delays, self._policy)
        self.redirects = Redirects(self.nodes, self.overlays, self._policy, self._rng, self.counted)
        self._returns = RateLimits(config.rejoin_s, _JOIN_BURST)
        self._begun = Holders()  # for tracker.client_streams
        # Node IDs cost nothing, so the joins of all of a client's nodes are limited together too.
        interval_s = config.rejoin_s / _JOIN_BURST if config.client_nodes else 0.0
        self._of_clients = RateLimits(interval_s, config.client_nodes + _JOIN_BURST)
        # For each node, the times of the first and the last change that it has not been told about.
        self._pending: dict[str, tuple[float, float]] = {}

    @property
    def epoch(self) -> str:
        """Random identifier of this run of the tracker."""
        return self.overlays.epoch

    def status(self, status: Status, access: Access, now: float) -> Instructions:
        """Process the status of a node whose client is authorized for it, and return the node's instructions.

        Raises:
            Conflict: Another process is alive under the same node ID.
            TooManyRequests: The tracker or the client has reached its maximum number of nodes.
        """
        node_id = status.node
        if self.nodes.is_taken(status, access):
            self.remove(node_id, now)
        record, is_new = self.nodes.tell(status, access, now)
        if not is_new:
            self.counted.late += 1
            return self._build_instructions(node_id, record)
        self.counted.statuses += 1
        for stream in record.joined - status.streams.keys():
            self._leave_stream(node_id, record, stream, now)
        record.refused = {}
        for stream, stream_status in status.streams.items():
            refusal = self._get_refusal_reason(stream, record)
            if refusal:
                record.refused[stream] = refusal
                self._leave_stream(node_id, record, stream, now)
            elif stream in record.joined or self._try_join(node_id, record, stream, now):
                self._schedule_notifications(self.overlays.heard(node_id, stream, stream_status, now), now)
        self._pending.pop(node_id, None)  # The reply includes all changes.
        return self._build_instructions(node_id, record)

    def instructions(self, node_id: str) -> Instructions | None:
        """Return a node's complete current instructions, or None if the node is not alive."""
        record = self.nodes.get(node_id)
        return self._build_instructions(node_id, record) if record is not None else None

    def remove(self, node_id: str, now: float) -> bool:
        """Remove a node from the tracker and all its streams, and return whether it was alive."""
        record = self.nodes.get(node_id)
        if record is None:
            return False
        for stream in list(record.joined):
            self._leave_stream(node_id, record, stream, now)
        self.nodes.remove(node_id)
        self._pending.pop(node_id, None)
        return True

    def pass_time(self, now: float) -> list[str]:
        """Remove the nodes that have timed out, do the overlays' periodic work, and return the removed nodes."""
        dead_nodes = self.nodes.gone(now)
        for node_id in dead_nodes:
            self.remove(node_id, now)
        self.counted.gone += len(dead_nodes)
        self._returns.forget(now)
        self._of_clients.forget(now)
        if not self._policy.known:
            self.overlays.wait(now)
        self._schedule_notifications(self.overlays.pass_time(now), now)
        return dead_nodes

    def due(self, now: float) -> list[str]:
        """Remove and return the nodes whose debounce time is over, so that their new instructions should be pushed."""
        quiet_since, overdue_since = now - self._config.debounce_s, now - self._config.debounce_most_s
        due_nodes = [
            node_id
            for node_id, (first, last) in self._pending.items()
            if last <= quiet_since or first <= overdue_since
        ]
        for node_id in due_nodes:
            del self._pending[node_id]
        return due_nodes

    @property
    def is_pending(self) -> bool:
        """Whether any node has changed instructions that have not been pushed yet."""
        return bool(self._pending)

    @property
    def is_busy(self) -> bool:
        """Whether `tick` should be called again soon, instead of a few times a second."""
        return self.is_pending or self.overlays.is_busy

    def judge(self, now: float) -> None:
        """Apply changed permissions or a changed registry: remove nodes from forbidden streams, and notify those affected."""
        self._schedule_notifications(self.overlays.spread(now), now)
        for node_id in list(self.nodes):
            record = self.nodes.get(node_id)
            assert record is not None
            previous_refusals, record.refused = record.refused, {}
            for stream in record.status.streams:
                if refusal := self._get_refusal_reason(stream, record):
                    record.refused[stream] = refusal
                    self._leave_stream(node_id, record, stream, now)
            if previous_refusals != record.refused or any(
                stream_status.publishes for stream_status in record.status.streams.values()
            ):
                self._schedule_notifications([node_id], now)

    def origin(self, node_id: str, stream: str, chain: str) -> Neighbour:
        """Return the node that publishes a chain, with a ticket that lets the member `node_id` link to it.

        Raises:
            NotFound: The chain is unknown, or its node is gone.
            Forbidden: The requesting node is not in the stream, or publishes the chain itself.
        """
        overlay = self.overlays.get(stream)
        if overlay is None or node_id not in overlay.members:
            raise Forbidden(f"the node {node_id!r:.80} is not in the stream {stream!r:.200}")
        origin_id = overlay.issuing.origin(chain)
        record = self.nodes.get(origin_id) if origin_id is not None else None
        if origin_id is None or record is None or origin_id not in overlay.members:
            raise NotFound(f"there is no chain {chain!r:.40} in the stream {stream!r:.200}")
        if origin_id == node_id:
            raise Forbidden("the chain is the node's own")
        return Neighbour(origin_id, record.status.links_at, overlay.issuing.single(node_id, origin_id))

    def topology(self, stream: str) -> dict[str, Any]:
        """Return a stream's overlay as a JSON document. Raise NotFound if the stream has no nodes."""
        overlay = self.overlays.there(stream)
        links = overlay.links()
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
            "collecting": overlay.collecting is not None,
            "nodes": nodes,
        }

    def state(self) -> dict[str, Any]:
        """Return the tracker's gauges and counters, for `/health` and `/metrics`."""
        return {"nodes": len(self.nodes), **self.overlays.state(), **asdict(self.counted)}

    def _get_refusal_reason(self, stream: str, record: Node) -> str:
        refusal = self._policy.refusal(stream, record.who)
        if refusal or stream in record.joined:
            return refusal
        if len(record.joined) >= self._config.node_streams:
            return f"the node is in {self._config.node_streams} streams already (tracker.node_streams)"
        if self.overlays.get(stream) is not None or self._policy.registered(stream):
            return ""
        if self.overlays.is_full:
            return f"there are {self._config.streams} streams, and no more are allowed (tracker.streams)"
        limit = self._config.client_streams if record.owner is not None else 0
        if limit and self._begun.count(record.owner) >= limit:
            return f"its client has started {limit} streams, and more have to be registered (tracker.client_streams)"
        return ""

    def _try_join(self, node_id: str, record: Node, stream: str, now: float) -> bool:
        """Join a node to a stream and return True, unless it joins too often. Every join changes other nodes' neighbors."""
        overlay, owner = self.overlays.get(stream), owner_of(record.who)
        # Joins during a grace period change no links, so a client's nodes may all return at once.
        is_counted = owner is not None and (overlay is None or overlay.collecting is None)
        is_client_limited = is_counted and self._of_clients.has_spent((owner, stream), now)
        if is_client_limited or not self._returns.may((node_id, stream), now):
            self.counted.put_off += 1
            return False
        if is_counted:
            self._of_clients.spend((owner, stream), 1.0, now)
        record.joined.add(stream)
        self._begun.hold(stream, record.owner)
        self.counted.joins += 1
        return True

    def _leave_stream(self, node_id: str, record: Node, stream: str, now: float) -> None:
        if stream in record.joined:
            record.joined.discard(stream)
            self._begun.let_go(stream, record.owner)
            self.counted.leaves += 1
            self._schedule_notifications(self.overlays.leave(node_id, stream, now), now)

    def _schedule_notifications(self, node_ids: Iterable[str], now: float) -> None:
        for node_id in node_ids:
            first, _ = self._pending.get(node_id, (now, now))
            self._pending[node_id] = (first, now)

    def _build_instructions(self, node_id: str, record: Node) -> Instructions:
        self.counted.instructed += 1
        # Refusals are numbered like assignments, so that the newer one wins if a refusal and an admission cross in
        # transit.
        streams = {
            stream: StreamInstructions(self.overlays.number(), refused=refusal)
            for stream, refusal in record.refused.items()
        }
        for stream in record.joined if self._policy.known else ():
            overlay = self.overlays.there(stream)
            # In a grace period, repeat the node's earlier instructions. If it has none, leave the stream out, so
            # that it keeps its links.
            if overlay.collecting is None or overlay.members[node_id].counter:
                streams[stream] = self._build_stream_instructions(node_id, record, stream, overlay)
        return Instructions(self.epoch, self._config.heartbeat_s, streams)

    def _build_stream_instructions(
        self, node_id: str, record: Node, stream: str, overlay: Overlay
    ) -> StreamInstructions:
        member = overlay.members[node_id]
        neighbors = []
        for peer in sorted(member.neighbours):
            peer_record = self.nodes.get(peer)
            assert peer_record is not None, "a removed node has left its streams"
            neighbors.append(
                Neighbour(peer, peer_record.status.links_at, overlay.issuing.ticket(node_id, peer))
            )
        return StreamInstructions(
            member.counter,
            tuple(neighbors),
            self._get_certificate(node_id, record, stream, overlay, member.status),
            overlay.p99_ms,
            nodes=len(overlay.members),
        )

    def _get_certificate(
        self, node_id: str, record: Node, stream: str, overlay: Overlay, stream_status: StreamStatus
    ) -> str:
        publisher = self._policy.publisher(stream, record.who) if stream_status.key else None
        if publisher is None:
            return ""
        return overlay.issuing.certificate(
            stream_status.key, stream_status.proof, publisher, node_id, record.status.links_at
        )
