"""A node's membership in one stream: the neighbors that the tracker assigns, and the handshake with each.

A link can carry many streams, so each stream has its own handshake. A node sends JOIN, with the tracker's
ticket, to every assigned neighbor that it has a link with. Events flow once a node has both sent and received JOIN.
Either node ends this with LEAVE, after which both start over.

=============  ================  ====================================================================
JOIN sent      JOIN received     state of the peer
=============  ================  ====================================================================
no             no                not involved, or assigned but not linked yet
yes            no                assigned; waiting for its JOIN
no             yes               its instructions may have arrived first; sent LEAVE after a timeout
yes            yes               a neighbor of the forwarder
=============  ================  ====================================================================

When the tracker replaces neighbors, the old ones are kept until the new ones have joined, or for a second at
most, so that the stream is not interrupted. An assigned neighbor that does not join within `relay.dial_s` is reported
as unreachable.

`reconcile_neighbors` applies all of these timeouts. It runs periodically and after each change.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from triplewire.gates.relay.chains.forwarding import StreamForwarder
from triplewire.gates.relay.chains.neighbors import PeerLink
from triplewire.gates.relay.chains.publishing import LocalPublisherChain
from triplewire.gates.relay.protocol.messages import JoinStreamMessage, LeaveStreamMessage, encode_message
from triplewire.gates.relay.protocol.statuses import NeighborContact, NodeStreamStatus, StreamInstructions

_UNASSIGNED_PEER_JOIN_TIMEOUT_S: Final = 2.0  # how long a peer's JOIN waits for this node's own instructions
# Applies to each peer, because each JOIN is followed by certificates and heads.
_MIN_JOIN_MESSAGE_INTERVAL_S: Final = 1.0
_REPLICATION_POLL_INTERVAL_S: Final = 0.01
# How long old neighbors are kept while their replacements connect.
_NEIGHBOR_REPLACEMENT_TIMEOUT_S: Final = 1.0


class StreamMembership:
    """A node's membership in one stream, which shares the stream with the neighbors that the tracker assigns."""

    def __init__(
        self,
        stream_name: str,
        event_forwarder: StreamForwarder,
        on_status_changed: Callable[[str], None],
        dial_timeout_s: float,
    ) -> None:
        """Start outside the stream. `on_status_changed` is called when the tracker needs a new status for it."""
        self._dial_timeout_s = dial_timeout_s
        self._join_sent_at_by_peer: dict[str, float] = {}  # by peer; only recent JOINs
        self._links_with_postponed_join: dict[str, PeerLink] = {}  # delayed by _MIN_JOIN_MESSAGE_INTERVAL_S
        self._unjoined_since_by_neighbor: dict[str, float] = {}  # assigned neighbors that have not joined yet
        self.stream_name = stream_name
        self.event_forwarder = event_forwarder
        self.consumer_count = 0
        self.last_used_at = 0.0  # last change of consumers, or last publication
        self.source_id_shared_at = -math.inf  # when the stream last mistook another relay's events for its own
        self.is_joined = False
        self.join_refusal_reason = ""  # why the tracker keeps this node out of the stream
        self.local_publisher_chain: LocalPublisherChain | None = None
        self.publish_refusal_reason = ""  # why the tracker does not let it publish
        self.publish_permission_decided_event = asyncio.Event()  # set once publishing is allowed or refused
        self.assigned_neighbors: dict[str, NeighborContact] = {}
        self.unreachable_neighbors: set[str] = set()
        self._on_status_changed = on_status_changed
        self._loop = asyncio.get_running_loop()
        self._joins_sent_by_peer: dict[str, PeerLink] = {}  # by peer
        # Each message is stored with its time of arrival.
        self._joins_received_by_peer: dict[str, tuple[PeerLink, float]] = {}
        self._tracker_epoch = ""
        self._last_instruction_number = 0
        self._instructions_changed_at = 0.0
        self._stream_node_count = 0  # number of nodes in the stream, according to the tracker
        self._last_connected_at = 0.0

    def needs_link_to(self, peer: str) -> bool:
        """Return whether this stream uses, or is about to use, the link to `peer`."""
        return (
            peer in self._joins_sent_by_peer
            or peer in self._joins_received_by_peer
            or (self.is_joined and peer in self.assigned_neighbors)
        )

    @property
    def is_connected(self) -> bool:
        """Whether the node has a neighbor in the stream, or is the stream's only node.

        Links come and go, so this stays true for `relay.dial_s` after the last neighbor was lost.
        """
        return self._is_connected_now or self._loop.time() - self._last_connected_at <= self._dial_timeout_s

    @property
    def _is_connected_now(self) -> bool:
        is_only_node = bool(self._tracker_epoch) and not self.assigned_neighbors and self._stream_node_count <= 1
        return not self.join_refusal_reason and (is_only_node or len(self.event_forwarder) > 0)

    def describe_missing_links(self, own_link_url: str) -> str:
        """Return why the node has no neighbor in the stream, and which addresses to check."""
        if self.join_refusal_reason:
            return f"the tracker refuses this relay: {self.join_refusal_reason:.200}"
        if not self._tracker_epoch:
            return "no tracker has assigned neighbors"
        neighbors = ", ".join(f"{peer} at {contact.links_at:.100}" for peer, contact in self.assigned_neighbors.items())
        return (
            f"no link with {neighbors or 'any of them':.500};"
            f" check that they reach this relay at {own_link_url} (relay.links_at), and that it reaches them"
        )

    @property
    def has_events_awaiting_neighbor(self) -> bool:
        """Whether events published without a neighbor are waiting for a neighbor that is still expected."""
        return self.event_forwarder.has_unreplicated_events and (
            bool(self.assigned_neighbors) or not self._tracker_epoch
        )

    def is_idle(self, linger_s: float, cache_age_s: float) -> bool:
        """Return whether the stream has been without consumers and publishers for long enough to leave it."""
        idle_s = self._loop.time() - self.last_used_at
        # Once unreplicated events have expired from the cache, there is nothing left to hand over.
        return (
            not self.consumer_count
            and idle_s > linger_s
            and not (self.has_events_awaiting_neighbor and idle_s < cache_age_s)
        )

    async def wait_until_events_replicated(self) -> None:
        """Send the pending local events, and wait up to `relay.dial_s` for a neighbor to pass them to."""
        if self.local_publisher_chain is not None:
            self.local_publisher_chain.flush()
        with suppress(TimeoutError):
            async with asyncio.timeout(self._dial_timeout_s):
                while self.is_joined and self.has_events_awaiting_neighbor:  # noqa: ASYNC110 - many different changes can end the wait
                    await asyncio.sleep(_REPLICATION_POLL_INTERVAL_S)

    def build_status_report(self) -> NodeStreamStatus:
        """Build the report for the tracker: neighbors with round-trip times, consumers, and publishing key."""
        rtt_by_peer: dict[str, float | None] = dict.fromkeys(self.unreachable_neighbors)
        rtt_by_peer |= {peer: link.rtt_ms for peer, link in self.event_forwarder.neighbor_links.items()}
        return NodeStreamStatus(
            epoch=self._tracker_epoch,
            counter=self._last_instruction_number,
            neighbours=rtt_by_peer,
            consumers=self.consumer_count,
            publishes=self.local_publisher_chain is not None,
            key=self.local_publisher_chain.public_key if self.local_publisher_chain is not None else "",
            proof=self.local_publisher_chain.key_possession_proof if self.local_publisher_chain is not None else "",
        )

    def apply_stream_instructions(self, epoch: str, instructions: StreamInstructions) -> bool:
        """Store the tracker's instructions and return True, or return False if they are out of date.

        The caller must then call `offer_stream_to_peer` for each link to an assigned neighbor.
        """
        if epoch == self._tracker_epoch and instructions.counter < self._last_instruction_number:
            return False
        if (epoch, instructions.counter) != (self._tracker_epoch, self._last_instruction_number):
            self._instructions_changed_at = self._loop.time()
            self.unreachable_neighbors.clear()
        self._tracker_epoch = epoch
        self._last_instruction_number = instructions.counter
        self.join_refusal_reason = instructions.refused
        self._stream_node_count = instructions.nodes
        self.assigned_neighbors = {neighbor.node: neighbor for neighbor in instructions.neighbours}
        if instructions.p99_ms:
            self.event_forwarder.set_delivery_delay_p99(instructions.p99_ms)
        return True

    def offer_stream_to_peer(self, link: PeerLink) -> None:
        """Send JOIN to an assigned neighbor, unless one was sent recently, and share the stream if the peer agrees."""
        if link.peer_id not in self._joins_sent_by_peer:
            now = self._loop.time()
            if (
                now - self._join_sent_at_by_peer.get(link.peer_id, -_MIN_JOIN_MESSAGE_INTERVAL_S)
                < _MIN_JOIN_MESSAGE_INTERVAL_S
            ):
                self._links_with_postponed_join[link.peer_id] = link
                return
            self._join_sent_at_by_peer[link.peer_id] = now
            self._joins_sent_by_peer[link.peer_id] = link
            link.send_control_message(
                encode_message(JoinStreamMessage(self.stream_name, self.assigned_neighbors[link.peer_id].ticket))
            )
        self._add_neighbor_if_both_joined(link)

    def handle_join_message(self, link: PeerLink) -> None:
        """Record a peer's verified offer to share the stream (JOIN), and accept if the peer is an assigned neighbor."""
        self._joins_received_by_peer[link.peer_id] = (link, self._loop.time())
        if self.is_joined and link.peer_id in self.assigned_neighbors:
            self.offer_stream_to_peer(link)

    def is_peer_authorized(self, link: PeerLink) -> bool:
        """Return whether the peer has shown a ticket for this stream, which entitles it to make requests."""
        return link.peer_id in self._joins_received_by_peer

    def _add_neighbor_if_both_joined(self, link: PeerLink) -> None:
        if link.peer_id in self._joins_received_by_peer and link.peer_id not in self.event_forwarder:
            self.unreachable_neighbors.discard(link.peer_id)
            self.event_forwarder.add_neighbor(link)
            self._on_status_changed(self.stream_name)
            self.reconcile_neighbors()

    def reconcile_neighbors(self) -> None:
        """Send delayed offers to share the stream, report unreachable neighbors, and leave unassigned peers."""
        now = self._loop.time()
        for peer in [
            peer
            for peer, sent_at in self._join_sent_at_by_peer.items()
            if now - sent_at >= _MIN_JOIN_MESSAGE_INTERVAL_S
        ]:
            del self._join_sent_at_by_peer[peer]
        postponed = self._links_with_postponed_join
        self._links_with_postponed_join = {}
        for link in postponed.values():
            if link.peer_id in self.assigned_neighbors:
                self.offer_stream_to_peer(link)
        self._mark_unreachable_neighbors(now)
        self._leave_unassigned_peers(now)
        if self._is_connected_now:
            self._last_connected_at = now
        for link, received_at in [*self._joins_received_by_peer.values()]:
            if (
                link.peer_id not in self.assigned_neighbors
                and link.peer_id not in self._joins_sent_by_peer
                and now - received_at > _UNASSIGNED_PEER_JOIN_TIMEOUT_S
            ):
                self._send_leave_message(link)

    def _mark_unreachable_neighbors(self, now: float) -> None:
        """Report assigned neighbors as unreachable if they have not joined within the dial timeout."""
        self._unjoined_since_by_neighbor = {
            peer: self._unjoined_since_by_neighbor.get(peer, now)
            for peer in self.assigned_neighbors
            if peer not in self.event_forwarder
        }
        for peer, since in self._unjoined_since_by_neighbor.items():
            if peer not in self.unreachable_neighbors and now - since > self._dial_timeout_s:
                self.unreachable_neighbors.add(peer)
                self._on_status_changed(self.stream_name)

    def _leave_unassigned_peers(self, now: float) -> None:
        """Stop sharing the stream with peers that the tracker no longer assigns as neighbors.

        While their replacements are still connecting, only as many are left as have been replaced.
        """
        unassigned = [peer for peer in self._joins_sent_by_peer if peer not in self.assigned_neighbors]
        if not unassigned:
            return
        joined_count = sum(peer in self.event_forwarder for peer in self.assigned_neighbors)
        are_all_resolved = joined_count + len(self.unreachable_neighbors) >= len(self.assigned_neighbors)
        if not are_all_resolved and now - self._instructions_changed_at < _NEIGHBOR_REPLACEMENT_TIMEOUT_S:
            unassigned = unassigned[: max(0, len(self.event_forwarder) - len(self.assigned_neighbors))]
        for peer in unassigned:
            self._send_leave_message(self._joins_sent_by_peer[peer])

    def _send_leave_message(self, link: PeerLink) -> None:
        link.send_control_message(encode_message(LeaveStreamMessage(self.stream_name)))
        self.remove_link(link)

    def remove_link(self, link: PeerLink) -> None:
        """Stop sharing the stream over a link, after a LEAVE or because the link has closed."""
        self._joins_sent_by_peer.pop(link.peer_id, None)
        self._joins_received_by_peer.pop(link.peer_id, None)
        self._links_with_postponed_join.pop(link.peer_id, None)
        if link.peer_id in self.event_forwarder:
            self.event_forwarder.remove_neighbor(link.peer_id)
            self._on_status_changed(self.stream_name)

    def handle_dial_failure(self, peer: str) -> None:
        """Report an assigned neighbor as unreachable, because dialing it has failed."""
        if peer not in self.unreachable_neighbors and peer not in self.event_forwarder:
            self.unreachable_neighbors.add(peer)
            self._on_status_changed(self.stream_name)
            self.reconcile_neighbors()

    def leave_all_neighbors(self) -> None:
        """Forget the assigned neighbors, and tell every peer involved that this node no longer shares the stream."""
        self.assigned_neighbors = {}
        self.unreachable_neighbors.clear()
        for link in {
            **self._joins_sent_by_peer,
            **{peer: link for peer, (link, _) in self._joins_received_by_peer.items()},
        }.values():
            self._send_leave_message(link)

    def join_stream(self) -> None:
        """Become a member of the stream, and wait for the tracker's first instructions."""
        self.is_joined = True
        self._tracker_epoch = ""
        self._last_instruction_number = 0
        self._last_connected_at = self._loop.time()

    def leave_stream(self) -> None:
        """Stop being a member of the stream, and leave all neighbors."""
        self.is_joined = False
        self.leave_all_neighbors()
        self.event_forwarder.leave_stream()
        self.join_refusal_reason = ""
