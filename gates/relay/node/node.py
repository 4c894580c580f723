"""The overlay node, which connects this process's streams to the links and the trackers.

By default, a node joins its streams at the start and stays in them, because joining needs a tracker. With
`relay.on_demand`, it joins a stream only while the stream has local consumers or publishers, and for `relay.linger_s`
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
from triplewire.broker.runtime.token_source import TokenSource
from triplewire.broker.telemetry.logs import FAILED_REQUEST_LOG_EXTRA
from triplewire.broker.wire.items import Item
from triplewire.gates.origins import OriginPolicy
from triplewire.gates.relay.chains.checkpoints import PublisherChainCheckpoints
from triplewire.gates.relay.chains.counts import RelayNodeCounters
from triplewire.gates.relay.chains.forwarding import StreamForwarder
from triplewire.gates.relay.chains.gaps import EventSink
from triplewire.gates.relay.chains.publishing import LocalPublisherChain, wait_until_sent
from triplewire.gates.relay.protocol.messages import (
    CachedEventRangesMessage,
    CertificateMessage,
    CertificateRequest,
    EventsUnavailableReply,
    JoinStreamMessage,
    LeaveStreamMessage,
    LinkMessage,
    ResendRequest,
    ResentBatch,
    decode_frame,
    encode_message,
)
from triplewire.gates.relay.protocol.signed_batches import SignedBatch
from triplewire.gates.relay.protocol.statuses import (
    NeighborContact,
    NodeStatus,
    NodeStreamStatus,
    StreamInstructions,
)
from triplewire.gates.relay.protocol.tickets import ForgedToken

from .chain_router import ControlMessageRouter
from .link import RelayLink
from .links import HttpGetHandlersByPath, LinkManager
from .membership import StreamMembership
from .origins import PublisherResendRequester
from .trackers import TrackerSessions
from .unverified import UnverifiedMessageQueue

log = logging.getLogger("triplewire.gates.relay")

_PERIODIC_WORK_INTERVAL_S: Final = 0.25
_IDLE_LINK_TIMEOUT_S: Final = 3.0  # for a link that shares no stream
_LINK_CONGESTION_POLL_INTERVAL_S: Final = 0.005
_SHARED_SOURCE_ID_REPORT_S: Final = 300.0  # after the last event that was dropped for that reason


class RelayNode:
    """A peer-to-peer node that exchanges the events of this process's streams with other relays.

    It must be created on the event loop.
    """

    def __init__(
        self,
        config: RelayConfig,
        *,
        tls: ssl.SSLContext | None = None,
        tokens: TokenSource | None = None,
        pages: HttpGetHandlersByPath | None = None,
        origin_policy: OriginPolicy | None = None,
        create_link: Callable[..., RelayLink] = RelayLink,
    ) -> None:
        """Create a node that is not listening yet.

        Args:
            config: The relay settings.
            tls: Server context for the link port.
            tokens: Source of the access tokens for the trackers.
            pages: Handlers for GET requests to the link port.
            origin_policy: The web pages that may use the link port, or None for all.
            create_link: Factory for links, such as a subclass of `RelayLink`.

        Raises:
            ClientError: `relay.ca` cannot be read.
        """
        self.node_id = config.node or f"node-{secrets.token_hex(6)}"
        self.counters = RelayNodeCounters()
        self.link_url = config.links_at
        self._consumer_base_url = config.streams_at
        self._config = config
        self._process_instance_id = secrets.token_hex(8)
        self._status_sequence_number = 0
        self._memberships_by_stream: dict[str, StreamMembership] = {}
        self._memberships_by_chain: dict[bytes, StreamMembership] = {}
        self._tracker_sessions = TrackerSessions(self.node_id, config, self, self.counters, tokens)
        self._link_manager = LinkManager(
            self.node_id,
            config,
            self,
            self.counters,
            server_tls=tls,
            client_tls=self._tracker_sessions.client_tls,
            pages=pages,
            origin_policy=origin_policy,
            create_link=create_link,
        )
        self._link_idle_since_by_peer: dict[str, float] = {}
        self._publisher_resend_requester = PublisherResendRequester(
            self.node_id, config.dial_s, self._tracker_sessions, self._link_manager, self.counters
        )
        self._unverified_messages = UnverifiedMessageQueue(
            self._tracker_sessions.refresh_public_keys, self._handle_message_after_key_refresh
        )
        self._control_message_router = ControlMessageRouter(
            self._memberships_by_stream,
            self._memberships_by_chain,
            self._tracker_sessions.trusted_public_keys,
            self.counters,
            config.chains,
        )
        self._tasks: list[asyncio.Task[None]] = []
        self._stays_in_streams = not config.on_demand
        self._is_closed = False

    async def start(self, streams_at: str = "") -> None:
        """Open the link port and register with a tracker. `streams_at` is the base URL for this node's consumers.

        Raises:
            OSError: The port cannot be opened.
        """
        await self._link_manager.listen()
        self._consumer_base_url = self._config.streams_at or streams_at
        self.link_url = self._config.links_at or self._link_manager.url
        self._tracker_sessions.start()
        self._tasks.append(asyncio.create_task(self._run_periodic_work_loop()))
        self._join_permanent_streams()

    @property
    def port(self) -> int:
        """Number of the link port."""
        return self._link_manager.port

    # The Replicator interface, called by streams.

    def add_stream(self, stream: str, sink: EventSink, checkpoints: PublisherChainCheckpoints | None = None) -> None:
        """Register a local stream, and join it or offer it to the tracker, depending on `relay.on_demand`."""
        if self._is_closed or stream in self._memberships_by_stream:
            return
        forwarder = StreamForwarder(
            sink,
            self._config,
            counters=self.counters,
            request_from_publisher=self._publisher_resend_requester.request_missing_events,
            on_chain_removed=self._forget_publisher_chain,
            are_certificates_renewed=lambda: self._tracker_sessions.is_tracker_renewing_certificates(stream),
            checkpoints=checkpoints,
        )
        on_status_changed = self._tracker_sessions.schedule_status_report
        self._memberships_by_stream[stream] = StreamMembership(
            stream, forwarder, on_status_changed, self._config.dial_s
        )
        self._tracker_sessions.schedule_status_report()
        if self._tasks:  # The node has started.
            self._join_permanent_streams()

    def _join_permanent_streams(self) -> None:
        for membership in self._memberships_by_stream.values():
            if self._stays_in_streams and not membership.is_joined:
                self._join_stream(membership)

    async def remove_stream(self, stream: str) -> None:
        """Wait briefly for a neighbor to get events that only this node has, then leave and unregister the stream."""
        if stream in self._memberships_by_stream:
            await self._memberships_by_stream[stream].wait_until_events_replicated()
        membership = self._memberships_by_stream.pop(stream, None)
        if membership is None:
            return
        if membership.is_joined:
            self._leave_stream(membership)
        for chain in membership.event_forwarder.list_publisher_chain_ids():
            membership.event_forwarder.remove_publisher_chain(chain)
        self._tracker_sessions.schedule_status_report()
        await membership.event_forwarder.close()

    def set_consumer_count(self, stream: str, consumers: int) -> None:
        """Record the number of a stream's local consumers, and join the stream for the first one."""
        membership = self._memberships_by_stream.get(stream)
        if membership is None or self._is_closed or consumers == membership.consumer_count:
            return
        had_consumers = bool(membership.consumer_count)
        membership.consumer_count = consumers
        membership.last_used_at = asyncio.get_running_loop().time()
        if consumers and not membership.is_joined:
            self._join_stream(membership)
        elif had_consumers != bool(consumers):
            self._tracker_sessions.schedule_status_report(stream)

    async def wait_until_allowed_to_publish(self, stream: str) -> None:
        """Join the stream as a publisher, and wait for the tracker's certificate that lets this node publish.

        Raises:
            Forbidden: The tracker refuses this node, or does not let it publish.
            Overloaded: No tracker answered in time, or the node is cut off from the overlay.
        """
        membership = self._get_stream_membership(stream)
        membership.last_used_at = asyncio.get_running_loop().time()
        if membership.local_publisher_chain is None:
            self._start_publisher_chain(membership)
        if not membership.is_joined:
            self._join_stream(membership)
        self._drop_expired_certificate(membership)
        if not membership.publish_permission_decided_event.is_set():
            with suppress(TimeoutError):
                async with asyncio.timeout(self._config.dial_s):
                    await membership.publish_permission_decided_event.wait()
        tracker_error, is_refused = self._tracker_sessions.get_last_error(stream)
        if is_refused:
            raise Forbidden(f"the tracker refuses this node: {tracker_error}")
        if membership.join_refusal_reason or membership.publish_refusal_reason:
            raise Forbidden(membership.join_refusal_reason or membership.publish_refusal_reason)
        if membership.local_publisher_chain is None or not membership.local_publisher_chain.certificate_token:
            raise Overloaded(f"no tracker has answered in time{': ' if tracker_error else ''}{tracker_error}")
        if not membership.is_connected:
            raise Overloaded(f"{self.node_id} is not linked with any of the nodes that have {stream}")

    def _start_publisher_chain(self, membership: StreamMembership) -> None:
        membership.local_publisher_chain = LocalPublisherChain(
            membership.stream_name,
            self.node_id,
            self._config,
            self.counters,
            membership.event_forwarder.publish_local_batch,
        )
        membership.publish_permission_decided_event.clear()
        self._tracker_sessions.schedule_status_report(membership.stream_name)

    def is_stream_available(self, stream: str) -> bool:
        """Return whether the stream is registered and, if joined, is connected and not refused by the tracker."""
        membership = self._memberships_by_stream.get(stream)
        if membership is None or not membership.is_joined:
            return membership is not None
        return membership.is_connected and not self._tracker_sessions.get_last_error(stream)[1]

    def report_shared_source_id(self, stream: str) -> None:
        """Record that a stream has dropped events of another relay, which uses the same `source_id`."""
        if stream in self._memberships_by_stream:
            self._memberships_by_stream[stream].source_id_shared_at = asyncio.get_running_loop().time()

    async def publish_events(self, stream: str, events: Sequence[Item]) -> None:
        """Sign events and send them to all neighbors, then wait up to `relay.dial_s` while all links are congested."""
        membership = self._get_stream_membership(stream)
        if membership.join_refusal_reason:
            raise Forbidden(membership.join_refusal_reason)
        membership.last_used_at = asyncio.get_running_loop().time()
        if not membership.is_joined and membership.local_publisher_chain is not None:
            # The node left while the events were being stored.
            self._join_stream(membership)
        self._drop_expired_certificate(membership)
        if membership.local_publisher_chain is None or not membership.local_publisher_chain.certificate_token:
            raise Overloaded(f"no tracker has authorized {self.node_id} to publish to {stream} yet")
        sent_futures = membership.local_publisher_chain.append_events(events)
        await wait_until_sent(sent_futures)
        await asyncio.sleep(0)  # The links write in the next iteration of the event loop.
        with suppress(TimeoutError):
            async with asyncio.timeout(self._config.dial_s):
                while membership.event_forwarder.are_all_links_congested:  # noqa: ASYNC110 - any link can end the wait
                    await asyncio.sleep(_LINK_CONGESTION_POLL_INTERVAL_S)

    def _get_stream_membership(self, stream: str) -> StreamMembership:
        if self._is_closed:
            raise ShuttingDown("this node is closing")
        membership = self._memberships_by_stream.get(stream)
        if membership is None:
            raise NotFound(f"{stream} is not replicated by this node")
        return membership

    def _drop_expired_certificate(self, membership: StreamMembership) -> None:
        """Discard this node's expired publisher certificate, unless no tracker is available to issue a new one."""
        local_chain = membership.local_publisher_chain
        if (
            local_chain is not None
            and local_chain.certificate_token
            and local_chain.certificate_expires_at <= time.time()
            and self._tracker_sessions.is_tracker_renewing_certificates(membership.stream_name)
        ):
            local_chain.certificate_token = ""
            membership.publish_permission_decided_event.clear()
            self._tracker_sessions.schedule_status_report(membership.stream_name)

    def _join_stream(self, membership: StreamMembership) -> None:
        membership.join_stream()
        self._tracker_sessions.join_stream(membership.stream_name)
        log.info("joined stream %s", membership.stream_name)

    def _leave_stream(self, membership: StreamMembership) -> None:
        membership.leave_stream()
        self._tracker_sessions.leave_stream(membership.stream_name)
        log.info("left stream %s", membership.stream_name)

    def _forget_publisher_chain(self, chain: bytes) -> None:
        membership = self._memberships_by_chain.pop(chain, None)
        if (
            membership is not None
            and membership.local_publisher_chain is not None
            and membership.local_publisher_chain.chain_id == chain
        ):
            membership.local_publisher_chain = None
            if self._stays_in_streams and membership.is_joined:
                # Get the next certificate now. The tracker may be unreachable when the next event is published.
                self._start_publisher_chain(membership)

    # The TrackedNode interface, called by the tracker sessions.

    def build_status_report(self, streams: Iterable[str]) -> NodeStatus:
        """Build the node's next status, which reports on `streams` and lists the other streams by name."""
        stream_statuses = {
            name: self._memberships_by_stream[name].build_status_report()
            for name in streams
            if name in self._memberships_by_stream
        }
        self._status_sequence_number += 1
        return NodeStatus(
            node=self.node_id,
            instance=self._process_instance_id,
            number=self._status_sequence_number,
            region=self._config.region,
            links_at=self.link_url,
            streams_at=self._consumer_base_url,
            capacity=self._config.capacity,
            streams=stream_statuses,
            carries=tuple(name for name in self._memberships_by_stream if name not in stream_statuses),
        )

    def apply_stream_instructions(
        self, stream: str, epoch: str, instructions: StreamInstructions, status: NodeStreamStatus | None
    ) -> None:
        """Apply the instructions of a stream's current tracker: update the certificate, and link with the neighbors."""
        membership = self._memberships_by_stream.get(stream)
        if membership is None or not membership.is_joined or self._is_closed:
            return
        if not membership.apply_stream_instructions(epoch, instructions):
            self.counters.instructions_ignored += 1
            return
        self.counters.instructions += 1
        if membership.join_refusal_reason:
            membership.leave_all_neighbors()
            membership.publish_permission_decided_event.set()
            return
        self._update_publisher_certificate(membership, instructions, status)
        for peer in membership.assigned_neighbors:
            link = self._link_manager.get(peer)
            if link is not None:
                membership.offer_stream_to_peer(link)
            elif self.node_id < peer:
                self._link_manager.dial(peer)
        membership.reconcile_neighbors()

    def _update_publisher_certificate(
        self, membership: StreamMembership, instructions: StreamInstructions, status: NodeStreamStatus | None
    ) -> None:
        local_chain = membership.local_publisher_chain
        if local_chain is None:
            return
        if not local_chain.certificate_token and not membership.publish_refusal_reason:
            # The stream was refused before, so the decision is open again.
            membership.publish_permission_decided_event.clear()
        if instructions.certificate and instructions.certificate == local_chain.certificate_token:
            membership.publish_refusal_reason = ""
            membership.publish_permission_decided_event.set()
        elif instructions.certificate:
            try:
                certificate = self._tracker_sessions.trusted_public_keys.verify_certificate(
                    instructions.certificate, time.time()
                )
            except Unauthorized as error:
                log.warning("%s: the tracker issued an invalid certificate: %s", membership.stream_name, error)
                return
            if certificate.chain_id == local_chain.chain_id and membership.event_forwarder.add_publisher_certificate(
                certificate, instructions.certificate
            ):
                self._memberships_by_chain[local_chain.chain_id] = membership
                local_chain.certificate_token = instructions.certificate
                local_chain.certificate_expires_at = certificate.expires_at
                membership.publish_refusal_reason = ""
                membership.publish_permission_decided_event.set()
        elif status is not None and status.key == local_chain.public_key:
            membership.publish_refusal_reason = (
                f"the tracker does not let this node publish in {membership.stream_name}"
            )
            membership.publish_permission_decided_event.set()

    # The LinkHandler interface, called by the link manager. Only `authorize_incoming_link` may wait.

    async def authorize_incoming_link(self, peer: str, ticket: str) -> None:
        """Raise Unauthorized unless `ticket` permits a link with `peer` for a stream that this node has joined."""
        verified_ticket = await self._tracker_sessions.verify_link_ticket(ticket)
        if verified_ticket.node_id_pair != {self.node_id, peer}:
            raise Unauthorized("the ticket is for other nodes")
        membership = self._memberships_by_stream.get(verified_ticket.stream_name)
        if membership is None or not membership.is_joined:
            raise Unauthorized(f"the node {self.node_id} has not joined the stream {verified_ticket.stream_name}")

    def get_peer_url_and_ticket(self, peer: str) -> NeighborContact | None:
        """Return the URL and ticket for dialing `peer`, or None if this node should not dial it."""
        if self._is_closed:
            return None
        if peer < self.node_id or peer in self._publisher_resend_requester:
            return self._publisher_resend_requester.get_publisher_url_and_ticket(peer)
        memberships = (membership for membership in self._memberships_by_stream.values() if membership.is_joined)
        return next(
            (
                membership.assigned_neighbors[peer]
                for membership in memberships
                if peer in membership.assigned_neighbors
            ),
            None,
        )

    def on_link_opened(self, link: RelayLink) -> None:
        """Offer to share with a newly linked peer each stream in which the tracker has assigned it as a neighbor."""
        self._publisher_resend_requester.on_link_opened(link.peer_id)
        for membership in self._memberships_by_stream.values():
            if membership.is_joined and link.peer_id in membership.assigned_neighbors:
                membership.offer_stream_to_peer(link)

    def on_link_closed(self, link: RelayLink) -> None:
        """Remove a closed link from all streams, and redial if it is still wanted."""
        self._link_idle_since_by_peer.pop(link.peer_id, None)
        self._control_message_router.remove_link(link)
        for membership in self._memberships_by_stream.values():
            membership.remove_link(link)
        if self.get_peer_url_and_ticket(link.peer_id) is not None:
            self._link_manager.dial(link.peer_id)

    def on_dial_failed(self, peer: str) -> None:
        """Report `peer` as unreachable in each stream in which it is an assigned neighbor."""
        for membership in self._memberships_by_stream.values():
            if membership.is_joined and peer in membership.assigned_neighbors:
                membership.handle_dial_failure(peer)

    def on_frame(self, link: RelayLink, frame: bytes) -> None:
        """Decode a frame and dispatch its messages. Raise ProtocolError if it is malformed or forged."""
        if self._link_manager.get(link.peer_id) is not link:
            return  # A newer link to the same peer has replaced this one.
        counters = self.counters
        batch_bytes = 0
        for message in decode_frame(frame):
            if isinstance(message, SignedBatch):
                counters.data_in += 1
                batch_bytes += len(message.wire_bytes)
                membership = self._memberships_by_chain.get(message.chain_id)
                if membership is None:
                    counters.uncertified += 1
                    self._control_message_router.handle_batch_without_certificate(message.chain_id, link)
                elif membership.is_joined and not membership.event_forwarder.handle_received_batch(message, link):
                    self._control_message_router.handle_batch_without_certificate(message.chain_id, link)
            elif isinstance(message, ResentBatch):
                counters.data_in += 1
                batch_bytes += len(message.batch.wire_bytes) + 1
                membership = self._memberships_by_chain.get(message.batch.chain_id)
                if membership is not None and membership.is_joined:
                    membership.event_forwarder.handle_resent_batch(message.batch, link)
            else:
                counters.control_in += 1
                self._handle_control_message(link, message, can_fetch_keys=True)
        counters.data_in_bytes += batch_bytes
        counters.control_in_bytes += len(frame) - batch_bytes

    def _handle_message_after_key_refresh(self, link: RelayLink, message: LinkMessage) -> None:
        if self._link_manager.get(link.peer_id) is link:
            self._handle_control_message(link, message, can_fetch_keys=False)

    def _handle_control_message(self, link: RelayLink, message: LinkMessage, *, can_fetch_keys: bool) -> None:
        if can_fetch_keys and self._unverified_messages.has_messages_from(link):
            self._unverified_messages.put(link, message)
            return
        match message:
            case JoinStreamMessage() | CertificateMessage():
                self._handle_join_or_certificate(link, message, can_fetch_keys=can_fetch_keys)
            case LeaveStreamMessage(stream):
                if stream in self._memberships_by_stream:
                    self._memberships_by_stream[stream].remove_link(link)
            case CachedEventRangesMessage():
                self._control_message_router.handle_cached_ranges(message, link)
            case ResendRequest() | CertificateRequest():
                self._control_message_router.route_peer_request(message, link)
            case EventsUnavailableReply():
                self._control_message_router.handle_events_unavailable(message, link)

    def _handle_join_or_certificate(
        self, link: RelayLink, message: JoinStreamMessage | CertificateMessage, *, can_fetch_keys: bool
    ) -> None:
        """Verify and apply a peer's offer to share a stream, or a publisher's certificate.

        If the signing key of its token is unknown, the message is queued while the trackers' keys are fetched.

        Raises:
            ProtocolError: The token is forged. The sender is to blame, because honest nodes never forward
                such tokens.
        """
        token = message.ticket if isinstance(message, JoinStreamMessage) else message.certificate_jwt
        try:
            if can_fetch_keys and not self._tracker_sessions.trusted_public_keys.has_key_for_token(token):
                self._unverified_messages.put(link, message)
            elif isinstance(message, JoinStreamMessage):
                self._handle_join_message(link, message)
            else:
                self._control_message_router.handle_certificate(message, link)
        except Unauthorized as error:
            log.info("refused a token from %s: %s", link.peer_id, error.description, extra=FAILED_REQUEST_LOG_EXTRA)
            if isinstance(message, JoinStreamMessage):
                self.counters.links_refused += 1
                link.send_control_message(encode_message(LeaveStreamMessage(message.stream)))
            else:
                self.counters.certificates_refused += 1
            if isinstance(error, ForgedToken):
                raise ProtocolError("a token has a forged signature") from error

    def _handle_join_message(self, link: RelayLink, join: JoinStreamMessage) -> None:
        ticket = self._tracker_sessions.trusted_public_keys.verify_link_ticket(join.ticket, time.time())
        if ticket.stream_name != join.stream or ticket.node_id_pair != {self.node_id, link.peer_id}:
            raise Unauthorized("the ticket is for another stream, or for other nodes")
        membership = self._memberships_by_stream.get(join.stream)
        if membership is None or not membership.is_joined:
            link.send_control_message(encode_message(LeaveStreamMessage(join.stream)))
        else:
            membership.handle_join_message(link)

    # Periodic work and shutdown.

    async def _run_periodic_work_loop(self) -> None:
        while True:
            await asyncio.sleep(_PERIODIC_WORK_INTERVAL_S)
            for membership in tuple(self._memberships_by_stream.values()):
                try:
                    self._run_stream_periodic_work(membership)
                except Exception:  # A failure must not end the loop.
                    log.exception("periodic work for stream %s failed", membership.stream_name)
            try:
                now = asyncio.get_running_loop().time()
                self._control_message_router.retry_certificate_requests()
                self._close_idle_links(now)
            except Exception:
                log.exception("periodic work of the node failed")

    def _run_stream_periodic_work(self, membership: StreamMembership) -> None:
        membership.event_forwarder.run_periodic_work()
        if membership.is_joined:
            membership.reconcile_neighbors()
            if not self._stays_in_streams and membership.is_idle(self._config.linger_s, self._config.kept_s):
                self._leave_stream(membership)

    def _close_idle_links(self, now: float) -> None:
        for link in self._link_manager:
            peer = link.peer_id
            if peer in self._publisher_resend_requester or any(
                membership.needs_link_to(peer) for membership in self._memberships_by_stream.values()
            ):
                self._link_idle_since_by_peer.pop(peer, None)
            elif now - self._link_idle_since_by_peer.setdefault(peer, now) > _IDLE_LINK_TIMEOUT_S:
                link.start_closing(1000, "no stream is shared")

    def list_stream_problems(self) -> list[str]:
        """Return "name: reason" for each reason why a stream does not get the events of the other relays."""
        problems = []
        now = asyncio.get_running_loop().time()
        for name, membership in self._memberships_by_stream.items():
            if now - membership.source_id_shared_at < _SHARED_SOURCE_ID_REPORT_S:
                problems.append(
                    f"{name}: events are dropped because another relay has or had the same streams.{name}.source_id"
                )
            if membership.is_joined and not membership.is_connected:
                cause = membership.describe_missing_links(self.link_url)
                problems.append(f"{name}: cut off from the other relays: {cause}")
        return problems

    def list_tracker_problems(self) -> list[str]:
        """Return the last error of each tracker that the node uses and that fails."""
        return self._tracker_sessions.list_problems()

    def health(self) -> dict[str, Any]:
        """Return the node's ID, its tracker's state and its counters, for `/health`."""
        return {
            "node": self.node_id,
            **self._tracker_sessions.health(),
            "links": len(self._link_manager),
            "members": sum(membership.is_joined for membership in self._memberships_by_stream.values()),
            **asdict(self.counters),
        }

    async def close(self) -> None:
        """Send the pending events, deregister from the trackers, and close all links."""
        if self._is_closed:
            return
        self._is_closed = True
        for membership in self._memberships_by_stream.values():
            if membership.local_publisher_chain is not None and membership.local_publisher_chain.certificate_token:
                membership.local_publisher_chain.flush()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(
            *self._tasks,
            self._publisher_resend_requester.close(),
            self._unverified_messages.close(),
            return_exceptions=True,
        )
        await self._tracker_sessions.close()
        await self._link_manager.close()
        await asyncio.gather(
            *(membership.event_forwarder.close() for membership in self._memberships_by_stream.values())
        )
