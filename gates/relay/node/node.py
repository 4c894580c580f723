"""The overlay node, which connects this process's streams to the links and the trackers.

A node joins a stream only while the stream has local consumers or publishers, and for `relay.linger_s`
afterwards. It reports its
other streams to the tracker by name, so that the tracker can send a stream's first consumer here.
"""

from __future__ import annotations

import asyncio
import logging
import secrets
import ssl
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import asdict
from typing import Any, Final

from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import (
    Forbidden,
    NotFound,
    Overloaded,
    ProtocolError,
    ShuttingDown,
    Unauthorized,
)
from triplewire.broker.telemetry.logs import FAILURE
from triplewire.broker.wire.items import Item
from triplewire.clients.protocol.authorization import TokenSource
from triplewire.gates.relay.chains.checkpoints import Checkpoints
from triplewire.gates.relay.chains.counts import NodeCounts
from triplewire.gates.relay.chains.forwarding import Forwarding
from triplewire.gates.relay.chains.gaps import Sink
from triplewire.gates.relay.chains.publishing import PublishingChain, all_left
from triplewire.gates.relay.protocol.messages import (
    Absent,
    Certified,
    Heads,
    Join,
    Leave,
    Message,
    Need,
    Resent,
    Wanted,
    decode,
    encode,
)
from triplewire.gates.relay.protocol.parcels import Parcel
from triplewire.gates.relay.protocol.statuses import Neighbour, Status, StreamInstructions, StreamStatus
from triplewire.gates.relay.protocol.tickets import Forged

from .announced_chains import AnnouncedChains
from .link import Link
from .links import Links, Pages
from .membership import Membership
from .origins import Origins
from .trackers import Trackers
from .unverified import Unverified

log = logging.getLogger("triplewire.gates.relay")

_TICK_S: Final = 0.25
_IDLE_LINK_TIMEOUT_S: Final = 3.0  # for a link that shares no stream
_CONGESTION_POLL_S: Final = 0.005


class Node:
    """The overlay node that replicates this process's streams. It must be created on the event loop."""

    def __init__(
        self,
        config: RelayConfig,
        *,
        tls: ssl.SSLContext | None = None,
        tokens: TokenSource | None = None,
        pages: Pages | None = None,
        create_link: Callable[..., Link] = Link,
    ) -> None:
        """Create a node that is not listening yet.

        Args:
            config: The relay settings.
            tls: Server context for the link port.
            tokens: Source of the access tokens for the trackers.
            pages: Handlers for GET requests to the link port.
            create_link: Factory for links, such as a subclass of `RelayLink`.

        Raises:
            ClientError: `relay.ca` cannot be read.
        """
        self.node = config.node or f"node-{secrets.token_hex(6)}"
        self.counted = NodeCounts()
        self.links_at = config.links_at
        self._streams_at = config.streams_at
        self._config = config
        self._instance = secrets.token_hex(8)
        self._statuses = 0
        self._members: dict[str, Membership] = {}
        self._chains: dict[bytes, Membership] = {}
        self._tracked = Trackers(self.node, config, self, self.counted, tokens)
        self._links = Links(
            self.node,
            config,
            self,
            self.counted,
            tls=tls,
            trust=self._tracked.trust,
            pages=pages,
            create_link=create_link,
        )
        self._idle: dict[str, float] = {}
        self._origins = Origins(self.node, config.dial_s, self._tracked, self._links, self.counted)
        self._unverified = Unverified(self._tracked.learn, self._handle_postponed_message)
        self._announced = AnnouncedChains(
            self._members, self._chains, self._tracked.keys, self.counted, config.chains
        )
        self._tasks: list[asyncio.Task[None]] = []
        self._closed = False

    async def start(self, streams_at: str = "") -> None:
        """Open the link port and register with a tracker. `streams_at` is the base URL for this node's consumers.

        Raises:
            OSError: The port cannot be opened.
        """
        await self._links.listen()
        self._streams_at = self._config.streams_at or streams_at
        self.links_at = self._config.links_at or self._links.url
        self._tracked.start()
        self._tasks.append(asyncio.create_task(self._run_ticks()))

    @property
    def port(self) -> int:
        """Number of the link port."""
        return self._links.port

    # The Replicator interface, called by streams.

    def carry(self, stream: str, sink: Sink, checkpoints: Checkpoints | None = None) -> None:
        """Register a local stream, and offer it to the tracker. The node joins it once it is used."""
        if self._closed or stream in self._members:
            return
        forwarder = Forwarding(
            sink,
            self._config,
            self.counted,
            self._origins.ask,
            self._remove_chain,
            lambda: self._tracked.renews(stream),
            checkpoints,
        )
        on_status_changed = self._tracked.changed
        self._members[stream] = Membership(stream, forwarder, on_status_changed, self._config.dial_s)
        self._tracked.changed()

    async def drop(self, stream: str) -> None:
        """Hand over a stream's unreplicated events, leave its overlay, and unregister it."""
        if stream in self._members:
            await self._members[stream].handed_over()
        membership = self._members.pop(stream, None)
        if membership is None:
            return
        if membership.joined:
            self._leave_stream(membership)
        for chain in membership.forwarding.chains():
            membership.forwarding.forget(chain)
        self._tracked.changed()
        await membership.forwarding.close()

    def follow(self, stream: str, consumers: int) -> None:
        """Record the number of a stream's local consumers, and join the stream for the first one."""
        membership = self._members.get(stream)
        if membership is None or self._closed or consumers == membership.followers:
            return
        had_consumers, membership.followers = bool(membership.followers), consumers
        membership.used_at = asyncio.get_running_loop().time()
        if consumers and not membership.joined:
            self._join_stream(membership)
        elif had_consumers != bool(consumers):
            self._tracked.changed(stream)

    async def ready(self, stream: str) -> None:
        """Join the stream as a publisher, and wait for the certificate of this node's chain.

        Raises:
            Forbidden: The tracker refuses this node, or does not let it publish.
            Overloaded: No tracker answered in time, or the node is cut off from the overlay.
        """
        membership = self._get_membership(stream)
        membership.used_at = asyncio.get_running_loop().time()
        if membership.own is None:
            membership.own = PublishingChain(
                stream, self.node, self._config, self.counted, membership.forwarding.publish
            )
            membership.decided.clear()
            self._tracked.changed(stream)
        if not membership.joined:
            self._join_stream(membership)
        self._drop_expired_certificate(membership)
        if not membership.decided.is_set():
            with suppress(TimeoutError):
                async with asyncio.timeout(self._config.dial_s):
                    await membership.decided.wait()
        tracker_error, is_refused = self._tracked.trouble(stream)
        if is_refused:
            raise Forbidden(f"the tracker refuses this node: {tracker_error}")
        if membership.refused or membership.unpublished:
            raise Forbidden(membership.refused or membership.unpublished)
        if membership.own is None or not membership.own.token:
            raise Overloaded(f"no tracker has answered in time{': ' if tracker_error else ''}{tracker_error}")
        if not membership.is_in:
            raise Overloaded(f"{self.node} is not linked with any of the nodes that have {stream}")

    def is_there(self, stream: str) -> bool:
        """Return whether the stream is registered and, if joined, is connected and not refused by the tracker."""
        membership = self._members.get(stream)
        if membership is None or not membership.joined:
            return membership is not None
        return membership.is_in and not self._tracked.trouble(stream)[1]

    async def publish(self, stream: str, events: Sequence[Item]) -> None:
        """Sign and flood events, and then wait up to `relay.dial_s` while all links are congested."""
        membership = self._get_membership(stream)
        if membership.refused:
            raise Forbidden(membership.refused)
        membership.used_at = asyncio.get_running_loop().time()
        if (
            not membership.joined and membership.own is not None
        ):  # The node left while the events were being stored.
            self._join_stream(membership)
        self._drop_expired_certificate(membership)
        if membership.own is None or not membership.own.token:
            raise Overloaded(f"no tracker lets {self.node} publish in {stream} yet")
        sent_futures = membership.own.append(events)
        await all_left(sent_futures)
        await asyncio.sleep(0)  # The links write in the next iteration of the event loop.
        with suppress(TimeoutError):
            async with asyncio.timeout(self._config.dial_s):
                while membership.forwarding.jammed:  # noqa: ASYNC110 - any link can end the wait
                    await asyncio.sleep(_CONGESTION_POLL_S)

    def _get_membership(self, stream: str) -> Membership:
        if self._closed:
            raise ShuttingDown("this node is closing")
        membership = self._members.get(stream)
        if membership is None:
            raise NotFound(f"{stream} is not replicated by this node")
        return membership

    def _drop_expired_certificate(self, membership: Membership) -> None:
        """Discard the local chain's expired certificate, unless no tracker is available to issue a new one."""
        local_chain = membership.own
        if (
            local_chain is not None
            and local_chain.token
            and local_chain.expires <= time.time()
            and self._tracked.renews(membership.stream)
        ):
            local_chain.token = ""
            membership.decided.clear()
            self._tracked.changed(membership.stream)

    def _join_stream(self, membership: Membership) -> None:
        membership.begin()
        self._tracked.join(membership.stream)
        log.info("joined stream %s", membership.stream)

    def _leave_stream(self, membership: Membership) -> None:
        membership.end()
        self._tracked.leave(membership.stream)
        log.info("left stream %s", membership.stream)

    def _remove_chain(self, chain: bytes) -> None:
        membership = self._chains.pop(chain, None)
        if membership is not None and membership.own is not None and membership.own.name == chain:
            membership.own = None

    # The TrackedNode interface, called by the tracker sessions.

    def status(self, streams: Iterable[str]) -> Status:
        """Build the node's next status, which reports on `streams` and lists the other streams by name."""
        stream_statuses = {name: self._members[name].status() for name in streams if name in self._members}
        self._statuses += 1
        return Status(
            node=self.node,
            instance=self._instance,
            number=self._statuses,
            region=self._config.region,
            links_at=self.links_at,
            streams_at=self._streams_at,
            capacity=self._config.capacity,
            streams=stream_statuses,
            carries=tuple(name for name in self._members if name not in stream_statuses),
        )

    def instructed(
        self, stream: str, epoch: str, instructions: StreamInstructions, status: StreamStatus | None
    ) -> None:
        """Apply the instructions of a stream's current tracker: update the certificate, and link with the neighbors."""
        membership = self._members.get(stream)
        if membership is None or not membership.joined or self._closed:
            return
        if not membership.take(epoch, instructions):
            self.counted.instructions_ignored += 1
            return
        self.counted.instructions += 1
        if membership.refused:
            membership.leave_all()
            membership.decided.set()
            return
        self._update_certificate(membership, instructions, status)
        for peer in membership.wanted:
            link = self._links.get(peer)
            if link is not None:
                membership.offer(link)
            elif self.node < peer:
                self._links.dial(peer)
        membership.settle()

    def _update_certificate(
        self, membership: Membership, instructions: StreamInstructions, status: StreamStatus | None
    ) -> None:
        local_chain = membership.own
        if local_chain is None:
            return
        if not local_chain.token and not membership.unpublished:
            membership.decided.clear()  # The stream was refused before, so the decision is open again.
        if instructions.certificate and instructions.certificate == local_chain.token:
            membership.unpublished = ""
            membership.decided.set()
        elif instructions.certificate:
            try:
                certificate = self._tracked.keys.certificate(instructions.certificate, time.time())
            except Unauthorized as error:
                log.warning("%s: the tracker issued an invalid certificate: %s", membership.stream, error)
                return
            if certificate.chain == local_chain.name and membership.forwarding.certified(
                certificate, instructions.certificate
            ):
                self._chains[local_chain.name] = membership
                local_chain.token = instructions.certificate
                local_chain.expires = certificate.expires
                membership.unpublished = ""
                membership.decided.set()
        elif status is not None and status.key == local_chain.key:
            membership.unpublished = f"the tracker does not let this node publish in {membership.stream}"
            membership.decided.set()

    # The LinkHandler interface, called by the link manager. Only `admit` may wait.

    async def admit(self, peer: str, ticket: str) -> None:
        """Raise Unauthorized unless `ticket` permits a link with `peer` for a stream that this node has joined."""
        verified_ticket = await self._tracked.ticket(ticket)
        if verified_ticket.nodes != {self.node, peer}:
            raise Unauthorized("the ticket is for other nodes")
        membership = self._members.get(verified_ticket.stream)
        if membership is None or not membership.joined:
            raise Unauthorized(f"{self.node} is not in {verified_ticket.stream}")

    def wanted(self, peer: str) -> Neighbour | None:
        """Return the URL and ticket for dialing `peer`, or None if this node should not dial it."""
        if self._closed:
            return None
        if peer < self.node or peer in self._origins:
            return self._origins.target(peer)
        memberships = (membership for membership in self._members.values() if membership.joined)
        return next(
            (membership.wanted[peer] for membership in memberships if peer in membership.wanted), None
        )

    def opened(self, link: Link) -> None:
        """Offer a new link every stream in which its peer is an assigned neighbor."""
        self._origins.opened(link.peer)
        for membership in self._members.values():
            if membership.joined and link.peer in membership.wanted:
                membership.offer(link)

    def closed(self, link: Link) -> None:
        """Remove a closed link from all streams, and redial if it is still wanted."""
        self._idle.pop(link.peer, None)
        self._announced.closed(link)
        for membership in self._members.values():
            membership.left(link)
        if self.wanted(link.peer) is not None:
            self._links.dial(link.peer)

    def failed(self, peer: str) -> None:
        """Report `peer` as unreachable in each stream in which it is an assigned neighbor."""
        for membership in self._members.values():
            if membership.joined and peer in membership.wanted:
                membership.failed(peer)

    def received(self, link: Link, frame: bytes) -> None:
        """Decode a frame and dispatch its messages. Raise ProtocolError if it is malformed or forged."""
        if self._links.get(link.peer) is not link:
            return  # A newer link to the same peer has replaced this one.
        counters = self.counted
        batch_bytes = 0
        for message in decode(frame):
            if isinstance(message, Parcel):
                counters.data_in += 1
                batch_bytes += len(message.data)
                membership = self._chains.get(message.chain)
                if membership is None:
                    counters.uncertified += 1
                    self._announced.lacks(message.chain, link)
                elif membership.joined and not membership.forwarding.came(message, link):
                    self._announced.lacks(message.chain, link)
            elif isinstance(message, Resent):
                counters.data_in += 1
                batch_bytes += len(message.parcel.data) + 1
                membership = self._chains.get(message.parcel.chain)
                if membership is not None and membership.joined:
                    membership.forwarding.resent(message.parcel, link)
            else:
                counters.control_in += 1
                self._handle_control_message(link, message, can_fetch_keys=True)
        counters.data_in_bytes += batch_bytes
        counters.control_in_bytes += len(frame) - batch_bytes

    def _handle_postponed_message(self, link: Link, message: Message) -> None:
        if self._links.get(link.peer) is link:
            self._handle_control_message(link, message, can_fetch_keys=False)

    def _handle_control_message(self, link: Link, message: Message, *, can_fetch_keys: bool) -> None:
        if can_fetch_keys and self._unverified.holds(link):
            self._unverified.put(link, message)
            return
        match message:
            case Join() | Certified():
                self._handle_token_message(link, message, can_fetch_keys=can_fetch_keys)
            case Leave(stream):
                if stream in self._members:
                    self._members[stream].left(link)
            case Heads():
                self._announced.heads(message, link)
            case Wanted() | Need():
                self._announced.asked(message, link)
            case Absent():
                self._announced.absent(message, link)

    def _handle_token_message(self, link: Link, message: Join | Certified, *, can_fetch_keys: bool) -> None:
        """Verify and apply a JOIN or a certificate. If its signing key is unknown, queue it and fetch the keys first.

        Raises:
            ProtocolError: The token is forged. The sender is to blame, because honest nodes never forward
                such tokens.
        """
        token = message.ticket if isinstance(message, Join) else message.token
        try:
            if can_fetch_keys and not self._tracked.keys.knows(token):
                self._unverified.put(link, message)
            elif isinstance(message, Join):
                self._handle_join(link, message)
            else:
                self._announced.certified(message, link)
        except Unauthorized as error:
            log.info("refused a token from %s: %s", link.peer, error.description, extra=FAILURE)
            if isinstance(message, Join):
                self.counted.links_refused += 1
                link.send(encode(Leave(message.stream)))
            else:
                self.counted.certificates_refused += 1
            if isinstance(error, Forged):
                raise ProtocolError("a token has a forged signature") from error

    def _handle_join(self, link: Link, join: Join) -> None:
        ticket = self._tracked.keys.ticket(join.ticket, time.time())
        if ticket.stream != join.stream or ticket.nodes != {self.node, link.peer}:
            raise Unauthorized("the ticket is for another stream, or for other nodes")
        membership = self._members.get(join.stream)
        if membership is None or not membership.joined:
            link.send(encode(Leave(join.stream)))
        else:
            membership.asked(link)

    # Periodic work and shutdown.

    async def _run_ticks(self) -> None:
        while True:
            await asyncio.sleep(_TICK_S)
            for membership in tuple(self._members.values()):
                try:
                    self._tick_stream(membership)
                except Exception:  # A failure must not end the loop.
                    log.exception("periodic work for stream %s failed", membership.stream)
            try:
                now = asyncio.get_running_loop().time()
                self._announced.tick()
                self._close_idle_links(now)
            except Exception:
                log.exception("periodic work of the node failed")

    def _tick_stream(self, membership: Membership) -> None:
        membership.forwarding.tick()
        if membership.joined:
            membership.settle()
            if membership.is_over(self._config.linger_s, self._config.kept_s):
                self._leave_stream(membership)

    def _close_idle_links(self, now: float) -> None:
        for link in self._links:
            peer = link.peer
            if peer in self._origins or any(membership.knows(peer) for membership in self._members.values()):
                self._idle.pop(peer, None)
            elif now - self._idle.setdefault(peer, now) > _IDLE_LINK_TIMEOUT_S:
                link.end(1000, "no stream is shared")

    def health(self) -> dict[str, Any]:
        """Return the node's ID, its tracker's state and its counters, for `/health`."""
        return {
            "node": self.node,
            **self._tracked.health(),
            "links": len(self._links),
            "members": sum(membership.joined for membership in self._members.values()),
            **asdict(self.counted),
        }

    async def close(self) -> None:
        """Send the pending events, deregister from the trackers, and close all links."""
        if self._closed:
            return
        self._closed = True
        for membership in self._members.values():
            if membership.own is not None and membership.own.token:
                membership.own.flush()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(
            *self._tasks, self._origins.close(), self._unverified.close(), return_exceptions=True
        )
        await self._tracked.close()
        await self._links.close()
        await asyncio.gather(*(membership.forwarding.close() for membership in self._members.values()))
