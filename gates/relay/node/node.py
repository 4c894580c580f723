"""The overlay node, which connects this process's streams to the links and the trackers.

A node joins a stream only while the stream has local consumers or publishers, and for `relay.linger_s`
afterwards. It reports its other streams to the tracker by name, so that the tracker can send a stream's first
consumer here.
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
from triplewire.gates.relay.chains.checkpoints import ChainCheckpoints
from triplewire.gates.relay.chains.counts import NodeCounts
from triplewire.gates.relay.chains.forwarding import StreamForwarder
from triplewire.gates.relay.chains.gaps import EventSink
from triplewire.gates.relay.chains.publishing import PublishingChain, wait_until_sent
from triplewire.gates.relay.protocol.messages import (
    AbsentMessage,
    CertificateMessage,
    CertificateRequest,
    HeadsMessage,
    JoinMessage,
    LeaveMessage,
    LinkMessage,
    ResendRequest,
    ResentBatch,
    decode_frame,
    encode_message,
)
from triplewire.gates.relay.protocol.signed_batches import SignedBatch
from triplewire.gates.relay.protocol.statuses import Neighbor, NodeStatus, StreamInstructions, StreamStatus
from triplewire.gates.relay.protocol.tickets import ForgedToken

from .chain_router import ChainRouter
from .link import RelayLink
from .links import LinkManager, PageHandlers
from .membership import StreamMembership
from .origins import OriginRequester
from .trackers import TrackerSessions
from .unverified import UnverifiedMessageQueue

log = logging.getLogger("triplewire.gates.relay")

_TICK_INTERVAL_S: Final = 0.25
_IDLE_LINK_TIMEOUT_S: Final = 3.0  # for a link that shares no stream
_CONGESTION_POLL_S: Final = 0.005


class RelayNode:
    """The overlay node that replicates this process's streams. It must be created on the event loop."""

    def __init__(
        self,
        config: RelayConfig,
        *,
        tls: ssl.SSLContext | None = None,
        tokens: TokenSource | None = None,
        pages: PageHandlers | None = None,
        create_link: Callable[..., RelayLink] = RelayLink,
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
        self.counters = NodeCounts()
        self.links_at = config.links_at
        self._streams_at = config.streams_at
        self._config = config
        self._instance = secrets.token_hex(8)
        self._status_number = 0
        self._memberships: dict[str, StreamMembership] = {}
        self._memberships_by_chain: dict[bytes, StreamMembership] = {}
        self._trackers = TrackerSessions(self.node, config, self, self.counters, tokens)
        self._links = LinkManager(
            self.node,
            config,
            self,
            self.counters,
            server_tls=tls,
            client_tls=self._trackers.client_tls,
            pages=pages,
            create_link=create_link,
        )
        self._idle_since: dict[str, float] = {}
        self._origin_requester = OriginRequester(
            self.node, config.dial_s, self._trackers, self._links, self.counters
        )
        self._unverified_messages = UnverifiedMessageQueue(
            self._trackers.refresh_keys, self._handle_postponed_message
        )
        self._chain_router = ChainRouter(
            self._memberships, self._memberships_by_chain, self._trackers.keys, self.counters, config.chains
        )
        self._tasks: list[asyncio.Task[None]] = []
        self._is_closed = False

    async def start(self, streams_at: str = "") -> None:
        """Open the link port and register with a tracker. `streams_at` is the base URL for this node's consumers.

        Raises:
            OSError: The port cannot be opened.
        """
        await self._links.listen()
        self._streams_at = self._config.streams_at or streams_at
        self.links_at = self._config.links_at or self._links.url
        self._trackers.start()
        self._tasks.append(asyncio.create_task(self._run_ticks()))

    @property
    def port(self) -> int:
        """Number of the link port."""
        return self._links.port

    # The Replicator interface, called by streams.

    def add_stream(self, stream: str, sink: EventSink, checkpoints: ChainCheckpoints | None = None) -> None:
        """Register a local stream, and offer it to the tracker. The node joins it once it is used."""
        if self._is_closed or stream in self._memberships:
            return
        forwarder = StreamForwarder(
            sink,
            self._config,
            self.counters,
            self._origin_requester.request_events,
            self._remove_chain,
            lambda: self._trackers.are_certificates_renewed(stream),
            checkpoints,
        )
        on_status_changed = self._trackers.request_status
        self._memberships[stream] = StreamMembership(
            stream, forwarder, on_status_changed, self._config.dial_s
        )
        self._trackers.request_status()

    async def remove_stream(self, stream: str) -> None:
        """Hand over a stream's unreplicated events, leave its overlay, and unregister it."""
        if stream in self._memberships:
            await self._memberships[stream].wait_for_handover()
        membership = self._memberships.pop(stream, None)
        if membership is None:
            return
        if membership.is_joined:
            self._leave_stream(membership)
        for chain in membership.forwarder.list_chains():
            membership.forwarder.remove_chain(chain)
        self._trackers.request_status()
        await membership.forwarder.close()

    def set_consumer_count(self, stream: str, consumers: int) -> None:
        """Record the number of a stream's local consumers, and join the stream for the first one."""
        membership = self._memberships.get(stream)
        if membership is None or self._is_closed or consumers == membership.consumer_count:
            return
        had_consumers, membership.consumer_count = bool(membership.consumer_count), consumers
        membership.last_used_at = asyncio.get_running_loop().time()
        if consumers and not membership.is_joined:
            self._join_stream(membership)
        elif had_consumers != bool(consumers):
            self._trackers.request_status(stream)

    async def prepare_publishing(self, stream: str) -> None:
        """Join the stream as a publisher, and wait for the certificate of this node's chain.

        Raises:
            Forbidden: The tracker refuses this node, or does not let it publish.
            Overloaded: No tracker answered in time, or the node is cut off from the overlay.
        """
        membership = self._get_membership(stream)
        membership.last_used_at = asyncio.get_running_loop().time()
        if membership.local_chain is None:
            membership.local_chain = PublishingChain(
                stream, self.node, self._config, self.counters, membership.forwarder.publish
            )
            membership.publish_decided.clear()
            self._trackers.request_status(stream)
        if not membership.is_joined:
            self._join_stream(membership)
        self._drop_expired_certificate(membership)
        if not membership.publish_decided.is_set():
            with suppress(TimeoutError):
                async with asyncio.timeout(self._config.dial_s):
                    await membership.publish_decided.wait()
        tracker_error, is_refused = self._trackers.get_last_error(stream)
        if is_refused:
            raise Forbidden(f"the tracker refuses this node: {tracker_error}")
        if membership.refusal_reason or membership.publish_refusal_reason:
            raise Forbidden(membership.refusal_reason or membership.publish_refusal_reason)
        if membership.local_chain is None or not membership.local_chain.certificate_token:
            raise Overloaded(f"no tracker has answered in time{': ' if tracker_error else ''}{tracker_error}")
        if not membership.is_connected:
            raise Overloaded(f"{self.node} is not linked with any of the nodes that have {stream}")

    def is_available(self, stream: str) -> bool:
        """Return whether the stream is registered and, if joined, is connected and not refused by the tracker."""
        membership = self._memberships.get(stream)
        if membership is None or not membership.is_joined:
            return membership is not None
        return membership.is_connected and not self._trackers.get_last_error(stream)[1]

    async def publish(self, stream: str, events: Sequence[Item]) -> None:
        """Sign and flood events, and then wait up to `relay.dial_s` while all links are congested."""
        membership = self._get_membership(stream)
        if membership.refusal_reason:
            raise Forbidden(membership.refusal_reason)
        membership.last_used_at = asyncio.get_running_loop().time()
        if (
            not membership.is_joined and membership.local_chain is not None
        ):  # The node left while the events were being stored.
            self._join_stream(membership)
        self._drop_expired_certificate(membership)
        if membership.local_chain is None or not membership.local_chain.certificate_token:
            raise Overloaded(f"no tracker lets {self.node} publish in {stream} yet")
        sent_futures = membership.local_chain.append(events)
        await wait_until_sent(sent_futures)
        await asyncio.sleep(0)  # The links write in the next iteration of the event loop.
        with suppress(TimeoutError):
            async with asyncio.timeout(self._config.dial_s):
                while membership.forwarder.is_congested:  # noqa: ASYNC110 - any link can end the wait
                    await asyncio.sleep(_CONGESTION_POLL_S)

    def _get_membership(self, stream: str) -> StreamMembership:
        if self._is_closed:
            raise ShuttingDown("this node is closing")
        membership = self._memberships.get(stream)
        if membership is None:
            raise NotFound(f"{stream} is not replicated by this node")
        return membership

    def _drop_expired_certificate(self, membership: StreamMembership) -> None:
        """Discard the local chain's expired certificate, unless no tracker is available to issue a new one."""
        local_chain = membership.local_chain
        if (
            local_chain is not None
            and local_chain.certificate_token
            and local_chain.certificate_expires <= time.time()
            and self._trackers.are_certificates_renewed(membership.stream)
        ):
            local_chain.certificate_token = ""
            membership.publish_decided.clear()
            self._trackers.request_status(membership.stream)

    def _join_stream(self, membership: StreamMembership) -> None:
        membership.join_stream()
        self._trackers.join_stream(membership.stream)
        log.info("joined stream %s", membership.stream)

    def _leave_stream(self, membership: StreamMembership) -> None:
        membership.leave_stream()
        self._trackers.leave_stream(membership.stream)
        log.info("left stream %s", membership.stream)

    def _remove_chain(self, chain: bytes) -> None:
        membership = self._memberships_by_chain.pop(chain, None)
        if (
            membership is not None
            and membership.local_chain is not None
            and membership.local_chain.chain_id == chain
        ):
            membership.local_chain = None

    # The TrackedNode interface, called by the tracker sessions.

    def build_status(self, streams: Iterable[str]) -> NodeStatus:
        """Build the node's next status, which reports on `streams` and lists the other streams by name."""
        stream_statuses = {
            name: self._memberships[name].build_status() for name in streams if name in self._memberships
        }
        self._status_number += 1
        return NodeStatus(
            node=self.node,
            instance=self._instance,
            number=self._status_number,
            region=self._config.region,
            links_at=self.links_at,
            streams_at=self._streams_at,
            capacity=self._config.capacity,
            streams=stream_statuses,
            carries=tuple(name for name in self._memberships if name not in stream_statuses),
        )

    def apply_instructions(
        self, stream: str, epoch: str, instructions: StreamInstructions, status: StreamStatus | None
    ) -> None:
        """Apply the instructions of a stream's current tracker: update the certificate, and link with the neighbors."""
        membership = self._memberships.get(stream)
        if membership is None or not membership.is_joined or self._is_closed:
            return
        if not membership.apply_instructions(epoch, instructions):
            self.counters.instructions_ignored += 1
            return
        self.counters.instructions += 1
        if membership.refusal_reason:
            membership.leave_all_neighbors()
            membership.publish_decided.set()
            return
        self._update_certificate(membership, instructions, status)
        for peer in membership.assigned_neighbors:
            link = self._links.get(peer)
            if link is not None:
                membership.offer_stream(link)
            elif self.node < peer:
                self._links.dial(peer)
        membership.reconcile()

    def _update_certificate(
        self, membership: StreamMembership, instructions: StreamInstructions, status: StreamStatus | None
    ) -> None:
        local_chain = membership.local_chain
        if local_chain is None:
            return
        if not local_chain.certificate_token and not membership.publish_refusal_reason:
            membership.publish_decided.clear()  # The stream was refused before, so the decision is open again.
        if instructions.certificate and instructions.certificate == local_chain.certificate_token:
            membership.publish_refusal_reason = ""
            membership.publish_decided.set()
        elif instructions.certificate:
            try:
                certificate = self._trackers.keys.verify_certificate(instructions.certificate, time.time())
            except Unauthorized as error:
                log.warning("%s: the tracker issued an invalid certificate: %s", membership.stream, error)
                return
            if certificate.chain == local_chain.chain_id and membership.forwarder.add_certificate(
                certificate, instructions.certificate
            ):
                self._memberships_by_chain[local_chain.chain_id] = membership
                local_chain.certificate_token = instructions.certificate
                local_chain.certificate_expires = certificate.expires
                membership.publish_refusal_reason = ""
                membership.publish_decided.set()
        elif status is not None and status.key == local_chain.public_key:
            membership.publish_refusal_reason = (
                f"the tracker does not let this node publish in {membership.stream}"
            )
            membership.publish_decided.set()

    # The LinkHandler interface, called by the link manager. Only `admit` may wait.

    async def admit(self, peer: str, ticket: str) -> None:
        """Raise Unauthorized unless `ticket` permits a link with `peer` for a stream that this node has joined."""
        verified_ticket = await self._trackers.verify_ticket(ticket)
        if verified_ticket.nodes != {self.node, peer}:
            raise Unauthorized("the ticket is for other nodes")
        membership = self._memberships.get(verified_ticket.stream)
        if membership is None or not membership.is_joined:
            raise Unauthorized(f"{self.node} is not in {verified_ticket.stream}")

    def get_dial_target(self, peer: str) -> Neighbor | None:
        """Return the URL and ticket for dialing `peer`, or None if this node should not dial it."""
        if self._is_closed:
            return None
        if peer < self.node or peer in self._origin_requester:
            return self._origin_requester.get_dial_target(peer)
        memberships = (membership for membership in self._memberships.values() if membership.is_joined)
        return next(
            (
                membership.assigned_neighbors[peer]
                for membership in memberships
                if peer in membership.assigned_neighbors
            ),
            None,
        )

    def on_link_opened(self, link: RelayLink) -> None:
        """Offer a new link every stream in which its peer is an assigned neighbor."""
        self._origin_requester.on_link_opened(link.peer)
        for membership in self._memberships.values():
            if membership.is_joined and link.peer in membership.assigned_neighbors:
                membership.offer_stream(link)

    def on_link_closed(self, link: RelayLink) -> None:
        """Remove a closed link from all streams, and redial if it is still wanted."""
        self._idle_since.pop(link.peer, None)
        self._chain_router.remove_link(link)
        for membership in self._memberships.values():
            membership.remove_link(link)
        if self.get_dial_target(link.peer) is not None:
            self._links.dial(link.peer)

    def on_dial_failed(self, peer: str) -> None:
        """Report `peer` as unreachable in each stream in which it is an assigned neighbor."""
        for membership in self._memberships.values():
            if membership.is_joined and peer in membership.assigned_neighbors:
                membership.handle_dial_failure(peer)

    def on_frame(self, link: RelayLink, frame: bytes) -> None:
        """Decode a frame and dispatch its messages. Raise ProtocolError if it is malformed or forged."""
        if self._links.get(link.peer) is not link:
            return  # A newer link to the same peer has replaced this one.
        counters = self.counters
        batch_bytes = 0
        for message in decode_frame(frame):
            if isinstance(message, SignedBatch):
                counters.data_in += 1
                batch_bytes += len(message.data)
                membership = self._memberships_by_chain.get(message.chain)
                if membership is None:
                    counters.uncertified += 1
                    self._chain_router.handle_uncertified_batch(message.chain, link)
                elif membership.is_joined and not membership.forwarder.handle_batch(message, link):
                    self._chain_router.handle_uncertified_batch(message.chain, link)
            elif isinstance(message, ResentBatch):
                counters.data_in += 1
                batch_bytes += len(message.batch.data) + 1
                membership = self._memberships_by_chain.get(message.batch.chain)
                if membership is not None and membership.is_joined:
                    membership.forwarder.handle_resent_batch(message.batch, link)
            else:
                counters.control_in += 1
                self._handle_control_message(link, message, can_fetch_keys=True)
        counters.data_in_bytes += batch_bytes
        counters.control_in_bytes += len(frame) - batch_bytes

    def _handle_postponed_message(self, link: RelayLink, message: LinkMessage) -> None:
        if self._links.get(link.peer) is link:
            self._handle_control_message(link, message, can_fetch_keys=False)

    def _handle_control_message(self, link: RelayLink, message: LinkMessage, *, can_fetch_keys: bool) -> None:
        if can_fetch_keys and self._unverified_messages.has_messages_from(link):
            self._unverified_messages.put(link, message)
            return
        match message:
            case JoinMessage() | CertificateMessage():
                self._handle_token_message(link, message, can_fetch_keys=can_fetch_keys)
            case LeaveMessage(stream):
                if stream in self._memberships:
                    self._memberships[stream].remove_link(link)
            case HeadsMessage():
                self._chain_router.handle_heads(message, link)
            case ResendRequest() | CertificateRequest():
                self._chain_router.handle_request(message, link)
            case AbsentMessage():
                self._chain_router.handle_absent(message, link)

    def _handle_token_message(
        self, link: RelayLink, message: JoinMessage | CertificateMessage, *, can_fetch_keys: bool
    ) -> None:
        """Verify and apply a JOIN or a certificate. If its signing key is unknown, queue it and fetch the keys first.

        Raises:
            ProtocolError: The token is forged. The sender is to blame, because honest nodes never forward
                such tokens.
        """
        token = message.ticket if isinstance(message, JoinMessage) else message.token
        try:
            if can_fetch_keys and not self._trackers.keys.has_key_for(token):
                self._unverified_messages.put(link, message)
            elif isinstance(message, JoinMessage):
                self._handle_join(link, message)
            else:
                self._chain_router.handle_certificate(message, link)
        except Unauthorized as error:
            log.info("refused a token from %s: %s", link.peer, error.description, extra=FAILURE)
            if isinstance(message, JoinMessage):
                self.counters.links_refused += 1
                link.send(encode_message(LeaveMessage(message.stream)))
            else:
                self.counters.certificates_refused += 1
            if isinstance(error, ForgedToken):
                raise ProtocolError("a token has a forged signature") from error

    def _handle_join(self, link: RelayLink, join: JoinMessage) -> None:
        ticket = self._trackers.keys.verify_ticket(join.ticket, time.time())
        if ticket.stream != join.stream or ticket.nodes != {self.node, link.peer}:
            raise Unauthorized("the ticket is for another stream, or for other nodes")
        membership = self._memberships.get(join.stream)
        if membership is None or not membership.is_joined:
            link.send(encode_message(LeaveMessage(join.stream)))
        else:
            membership.handle_join(link)

    # Periodic work and shutdown.

    async def _run_ticks(self) -> None:
        while True:
            await asyncio.sleep(_TICK_INTERVAL_S)
            for membership in tuple(self._memberships.values()):
                try:
                    self._tick_stream(membership)
                except Exception:  # A failure must not end the loop.
                    log.exception("periodic work for stream %s failed", membership.stream)
            try:
                now = asyncio.get_running_loop().time()
                self._chain_router.tick()
                self._close_idle_links(now)
            except Exception:
                log.exception("periodic work of the node failed")

    def _tick_stream(self, membership: StreamMembership) -> None:
        membership.forwarder.tick()
        if membership.is_joined:
            membership.reconcile()
            if membership.is_idle(self._config.linger_s, self._config.kept_s):
                self._leave_stream(membership)

    def _close_idle_links(self, now: float) -> None:
        for link in self._links:
            peer = link.peer
            if peer in self._origin_requester or any(
                membership.needs_link(peer) for membership in self._memberships.values()
            ):
                self._idle_since.pop(peer, None)
            elif now - self._idle_since.setdefault(peer, now) > _IDLE_LINK_TIMEOUT_S:
                link.start_closing(1000, "no stream is shared")

    def health(self) -> dict[str, Any]:
        """Return the node's ID, its tracker's state and its counters, for `/health`."""
        return {
            "node": self.node,
            **self._trackers.health(),
            "links": len(self._links),
            "members": sum(membership.is_joined for membership in self._memberships.values()),
            **asdict(self.counters),
        }

    async def close(self) -> None:
        """Send the pending events, deregister from the trackers, and close all links."""
        if self._is_closed:
            return
        self._is_closed = True
        for membership in self._memberships.values():
            if membership.local_chain is not None and membership.local_chain.certificate_token:
                membership.local_chain.flush()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(
            *self._tasks,
            self._origin_requester.close(),
            self._unverified_messages.close(),
            return_exceptions=True,
        )
        await self._trackers.close()
        await self._links.close()
        await asyncio.gather(*(membership.forwarder.close() for membership in self._memberships.values()))
