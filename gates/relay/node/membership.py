"""A node's membership in one stream: the neighbors that the tracker assigns, and the handshake with each.

A link can carry many streams, so each stream has its own handshake. A node sends JOIN, with the tracker's
ticket, to every
assigned neighbor that it has a link with. Events flow once a node has both sent and received JOIN. Either
node ends this with
LEAVE, after which both start over.

=============  ================  ====================================================================
JOIN sent      JOIN received     state of the peer
=============  ================  ====================================================================
no             no                not involved, or assigned but not linked yet
yes            no                assigned; waiting for its JOIN
no             yes               its instructions may have arrived first; sent LEAVE after a timeout
yes            yes               a neighbor of the forwarder
=============  ================  ====================================================================

When the tracker replaces neighbors, the old ones are kept until the new ones have joined, or for a second at
most, so that
the stream is not interrupted. An assigned neighbor that does not join within `relay.dial_s` is reported as
unreachable.

`reconcile` applies all of these timeouts. It runs periodically and after each change.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from triplewire.gates.relay.chains.forwarding import Forwarding
from triplewire.gates.relay.chains.neighbours import PeerLink
from triplewire.gates.relay.chains.publishing import PublishingChain
from triplewire.gates.relay.protocol.messages import Join, Leave, encode
from triplewire.gates.relay.protocol.statuses import Neighbour, StreamInstructions, StreamStatus

_HELD_S: Final = 2.0  # how long a peer's JOIN waits for this node's own instructions
_AGAIN_S: Final = 1.0  # to one peer, because each JOIN is followed by certificates and heads
_HANDOVER_POLL_S: Final = 0.01
_BREAK_S: Final = 1.0  # how long old neighbors are kept while their replacements connect


class Membership:
    """A node's membership in one stream, which shares the stream with the neighbors that the tracker assigns."""

    def __init__(
        self, stream: str, forwarder: Forwarding, on_status_changed: Callable[[str], None], dial_s: float
    ) -> None:
        """Start outside the stream. `on_status_changed` is called when the tracker needs a new status for it."""
        self._dial_timeout_s = dial_s
        self._join_sent_at: dict[str, float] = {}  # by peer; only recent JOINs
        self._postponed_joins: dict[str, PeerLink] = {}  # delayed by _MIN_JOIN_INTERVAL_S
        self._missing_since: dict[str, float] = {}  # assigned neighbors that have not joined yet
        self.stream = stream
        self.forwarding = forwarder
        self.followers = 0
        self.used_at = 0.0  # last change of consumers, or last publication
        self.joined = False
        self.refused = ""  # why the tracker keeps this node out of the stream
        self.own: PublishingChain | None = None
        self.unpublished = ""  # why the tracker does not let it publish
        self.decided = asyncio.Event()  # set once publishing is allowed or refused
        self.wanted: dict[str, Neighbour] = {}
        self.missed: set[str] = set()
        self._on_status_changed = on_status_changed
        self._loop = asyncio.get_running_loop()
        self._joins_sent: dict[str, PeerLink] = {}  # by peer
        self._joins_received: dict[str, tuple[PeerLink, float]] = {}  # by peer, with the time of arrival
        self._epoch = ""
        self._counter = 0
        self._instructed_at = 0.0
        self._overlay_size = 0  # number of nodes in the stream, according to the tracker
        self._last_connected_at = 0.0

    def knows(self, peer: str) -> bool:
        """Return whether this stream uses, or is about to use, the link to `peer`."""
        return (
            peer in self._joins_sent or peer in self._joins_received or (self.joined and peer in self.wanted)
        )

    @property
    def is_in(self) -> bool:
        """Whether the node has a neighbor in the stream, or is the stream's only node.

        Links come and go, so this stays true for `relay.dial_s` after the last neighbor was lost.
        """
        return self._is_connected_now or self._loop.time() - self._last_connected_at <= self._dial_timeout_s

    @property
    def _is_connected_now(self) -> bool:
        is_only_node = bool(self._epoch) and not self.wanted and self._overlay_size <= 1
        return not self.refused and (is_only_node or len(self.forwarding) > 0)

    @property
    def waits(self) -> bool:
        """Whether events published without a neighbor are waiting for a neighbor that is still expected."""
        return self.forwarding.alone and (bool(self.wanted) or not self._epoch)

    def is_over(self, linger_s: float, cache_age_s: float) -> bool:
        """Return whether the stream has been without consumers and publishers for long enough to leave it."""
        idle_s = self._loop.time() - self.used_at
        # Once unreplicated events have expired from the cache, there is nothing left to hand over.
        return not self.followers and idle_s > linger_s and not (self.waits and idle_s < cache_age_s)

    async def handed_over(self) -> None:
        """Send the pending local events, and wait up to `relay.dial_s` for a neighbor to pass them to."""
        if self.own is not None:
            self.own.flush()
        with suppress(TimeoutError):
            async with asyncio.timeout(self._dial_timeout_s):
                while self.joined and self.waits:  # noqa: ASYNC110 - many different changes can end the wait
                    await asyncio.sleep(_HANDOVER_POLL_S)

    def status(self) -> StreamStatus:
        """Build this stream's part of the status for the tracker."""
        rtt_by_peer: dict[str, float | None] = dict.fromkeys(self.missed)
        rtt_by_peer |= {peer: link.rtt_ms for peer, link in self.forwarding.neighbours.items()}
        return StreamStatus(
            epoch=self._epoch,
            counter=self._counter,
            neighbours=rtt_by_peer,
            consumers=self.followers,
            publishes=self.own is not None,
            key=self.own.key if self.own is not None else "",
            proof=self.own.proof if self.own is not None else "",
        )

    def take(self, epoch: str, instructions: StreamInstructions) -> bool:
        """Store the tracker's instructions and return True, or return False if they are out of date.

        The caller must then call `offer_stream` for each link to an assigned neighbor.
        """
        if epoch == self._epoch and instructions.counter < self._counter:
            return False
        if (epoch, instructions.counter) != (self._epoch, self._counter):
            self._instructed_at = self._loop.time()
            self.missed.clear()
        self._epoch, self._counter = epoch, instructions.counter
        self.refused = instructions.refused
        self._overlay_size = instructions.nodes
        self.wanted = {neighbor.node: neighbor for neighbor in instructions.neighbours}
        if instructions.p99_ms:
            self.forwarding.expect(instructions.p99_ms)
        return True

    def offer(self, link: PeerLink) -> None:
        """Send JOIN to an assigned neighbor, unless one was sent recently, and share the stream if the peer agrees."""
        if link.peer not in self._joins_sent:
            now = self._loop.time()
            if now - self._join_sent_at.get(link.peer, -_AGAIN_S) < _AGAIN_S:
                self._postponed_joins[link.peer] = link
                return
            self._join_sent_at[link.peer] = now
            self._joins_sent[link.peer] = link
            link.send(encode(Join(self.stream, self.wanted[link.peer].ticket)))
        self._share_if_agreed(link)

    def asked(self, link: PeerLink) -> None:
        """Record a peer's verified JOIN, and reply with JOIN if the peer is an assigned neighbor."""
        self._joins_received[link.peer] = (link, self._loop.time())
        if self.joined and link.peer in self.wanted:
            self.offer(link)

    def may_ask(self, link: PeerLink) -> bool:
        """Return whether the peer has shown a ticket for this stream, which entitles it to make requests."""
        return link.peer in self._joins_received

    def _share_if_agreed(self, link: PeerLink) -> None:
        if link.peer in self._joins_received and link.peer not in self.forwarding:
            self.missed.discard(link.peer)
            self.forwarding.share(link)
            self._on_status_changed(self.stream)
            self.settle()

    def settle(self) -> None:
        """Send postponed JOINs, detect unreachable neighbors, and leave the peers that are not assigned."""
        now = self._loop.time()
        for peer in [peer for peer, sent_at in self._join_sent_at.items() if now - sent_at >= _AGAIN_S]:
            del self._join_sent_at[peer]
        postponed, self._postponed_joins = self._postponed_joins, {}
        for link in postponed.values():
            if link.peer in self.wanted:
                self.offer(link)
        self._mark_unreachable(now)
        self._leave_unassigned(now)
        if self._is_connected_now:
            self._last_connected_at = now
        for link, received_at in [*self._joins_received.values()]:
            if (
                link.peer not in self.wanted
                and link.peer not in self._joins_sent
                and now - received_at > _HELD_S
            ):
                self._send_leave(link)

    def _mark_unreachable(self, now: float) -> None:
        """Report assigned neighbors as unreachable if they have not joined within the dial timeout."""
        self._missing_since = {
            peer: self._missing_since.get(peer, now) for peer in self.wanted if peer not in self.forwarding
        }
        for peer, since in self._missing_since.items():
            if peer not in self.missed and now - since > self._dial_timeout_s:
                self.missed.add(peer)
                self._on_status_changed(self.stream)

    def _leave_unassigned(self, now: float) -> None:
        """Leave former neighbors. While replacements are still connecting, leave only as many as have been replaced."""
        unassigned = [peer for peer in self._joins_sent if peer not in self.wanted]
        if not unassigned:
            return
        joined_count = sum(peer in self.forwarding for peer in self.wanted)
        are_all_resolved = joined_count + len(self.missed) >= len(self.wanted)
        if not are_all_resolved and now - self._instructed_at < _BREAK_S:
            unassigned = unassigned[: max(0, len(self.forwarding) - len(self.wanted))]
        for peer in unassigned:
            self._send_leave(self._joins_sent[peer])

    def _send_leave(self, link: PeerLink) -> None:
        link.send(encode(Leave(self.stream)))
        self.left(link)

    def left(self, link: PeerLink) -> None:
        """Stop sharing the stream over a link, after a LEAVE or because the link has closed."""
        self._joins_sent.pop(link.peer, None)
        self._joins_received.pop(link.peer, None)
        self._postponed_joins.pop(link.peer, None)
        if link.peer in self.forwarding:
            self.forwarding.unshare(link.peer)
            self._on_status_changed(self.stream)

    def failed(self, peer: str) -> None:
        """Report an assigned neighbor as unreachable, because dialing it has failed."""
        if peer not in self.missed and peer not in self.forwarding:
            self.missed.add(peer)
            self._on_status_changed(self.stream)
            self.settle()

    def leave_all(self) -> None:
        """Drop all assignments, and send LEAVE to every peer that has sent or received a JOIN."""
        self.wanted = {}
        self.missed.clear()
        for link in {
            **self._joins_sent,
            **{peer: link for peer, (link, _) in self._joins_received.items()},
        }.values():
            self._send_leave(link)

    def begin(self) -> None:
        """Become a member of the stream, and wait for the tracker's first instructions."""
        self.joined = True
        self._epoch, self._counter = "", 0
        self._last_connected_at = self._loop.time()

    def end(self) -> None:
        """Stop being a member of the stream, and leave all neighbors."""
        self.joined = False
        self.leave_all()
        self.forwarding.leave()
        self.refused = ""
