"""Routing of control messages to the stream that their chain belongs to, and fetching of missing certificates.

Messages name a chain only by its ID, and its certificate says which stream it belongs to. So claims about a
chain without a valid certificate are set aside until the certificate has been fetched from a neighbor that mentioned
the chain.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping, MutableMapping
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from triplewire.broker.errors import Unauthorized
from triplewire.gates.relay.chains.counts import RelayNodeCounters
from triplewire.gates.relay.chains.neighbors import PeerLink
from triplewire.gates.relay.protocol.messages import (
    MAX_CERTIFICATES_PER_REQUEST,
    AnnouncedEventRange,
    CachedEventRangesMessage,
    CertificateMessage,
    CertificateRequest,
    EventsUnavailableReply,
    ResendRequest,
    encode_message,
)
from triplewire.gates.relay.protocol.tickets import TrustedTrackerKeys

from .membership import StreamMembership

_CERTIFICATE_REPLY_TIMEOUT_S: Final = 1.0
_MAX_CERTIFICATE_REQUEST_ATTEMPTS: Final = 3  # The announced chain may not exist.
_MAX_LINKS_PER_MISSING_CERTIFICATE: Final = 8
# With more links than this, each link's quota of unknown chains shrinks.
_MAX_LINKS_WITH_FULL_REQUEST_QUOTA: Final = 8
# A batch of an unknown chain triggers at most one request per link in this time.
_UNKNOWN_BATCH_REQUEST_INTERVAL_S: Final = 1.0


class ControlMessageRouter:
    """A router that passes each control message from a peer to the stream that the message concerns.

    A message names only a publisher's chain of events, and the chain's certificate names the stream.

    `memberships_by_stream` is keyed by stream name, and `memberships_by_chain` by the IDs of the certified chains.
    Certificates of at most `max_chains` other chains are requested from each link.
    """

    def __init__(
        self,
        memberships_by_stream: Mapping[str, StreamMembership],
        memberships_by_chain: MutableMapping[bytes, StreamMembership],
        tracker_keys: TrustedTrackerKeys,
        counters: RelayNodeCounters,
        max_chains: int,
    ) -> None:
        self._memberships_by_stream = memberships_by_stream
        self._memberships_by_chain = memberships_by_chain
        self._tracker_keys = tracker_keys
        self._counters = counters
        self._certificate_fetcher = CertificateFetcher(max_chains)
        self._loop = asyncio.get_running_loop()

    def __len__(self) -> int:
        """Return the number of publisher certificates that the router is still fetching from neighbors."""
        return len(self._certificate_fetcher)

    def handle_certificate(self, message: CertificateMessage, link: PeerLink) -> None:
        """Verify a publisher's certificate, and pass it to its stream with the event ranges announced before it came.

        Raises:
            ForgedToken: The certificate's signature is wrong.
            Unauthorized: The certificate is invalid, or the stream has too many chains.
        """
        certificate = self._tracker_keys.verify_certificate(message.certificate_jwt, time.time())
        chain = certificate.chain_id
        earlier_claims = self._certificate_fetcher.mark_certificate_received(chain, self._loop.time())
        membership = self._memberships_by_stream.get(certificate.stream_name)
        if membership is None or not membership.is_joined:
            return
        heads = {announcer: head for announcer, head in earlier_claims.items() if head is not None}
        if not membership.event_forwarder.add_publisher_certificate(
            certificate,
            message.certificate_jwt,
            link.peer_id,
            has_events=message.has_published_events,
            earlier_claims=heads,
        ):
            raise Unauthorized("this node has reached its limit of publisher chains")
        self._memberships_by_chain[chain] = membership

    def handle_cached_ranges(self, message: CachedEventRangesMessage, link: PeerLink) -> None:
        """Pass the event ranges that a neighbor announces to their streams, and request missing certificates."""
        ranges_by_stream: dict[str, dict[bytes, tuple[int, int]]] = {}
        shares_stream = self._shares_any_stream_with(link)
        for chain, head in message.ranges_by_chain_id.items():
            membership = self._memberships_by_chain.get(chain)
            if shares_stream and (membership is None or membership.event_forwarder.is_certificate_expiring(chain)):
                self._certificate_fetcher.queue_certificate_request(
                    chain,
                    link,
                    AnnouncedEventRange(*head, message.backfill_start_numbers_by_chain.get(chain, head[0])),
                )
            if membership is not None and membership.is_joined:
                ranges_by_stream.setdefault(membership.stream_name, {})[chain] = head
        for stream, ranges in ranges_by_stream.items():
            self._memberships_by_stream[stream].event_forwarder.handle_cached_ranges(
                CachedEventRangesMessage(ranges, message.backfill_start_numbers_by_chain), link
            )
        self._certificate_fetcher.send_requests(self._loop.time())

    def handle_batch_without_certificate(self, chain: bytes, link: PeerLink) -> None:
        """Request a publisher's certificate from the peer that sent a batch which cannot be verified without it."""
        if self._shares_any_stream_with(link):
            self._certificate_fetcher.request_certificate_for_batch(chain, link, self._loop.time())

    def route_peer_request(self, message: ResendRequest | CertificateRequest, link: PeerLink) -> None:
        """Pass a peer's request for events or certificates to its stream, if the peer has shown a ticket for it."""
        for chain in (message.chain_id,) if isinstance(message, ResendRequest) else message.chain_ids:
            membership = self._memberships_by_chain.get(chain)
            if membership is None or not membership.is_peer_authorized(link):
                self._counters.misfit += 1
            elif isinstance(message, ResendRequest):
                membership.event_forwarder.handle_resend_request(message, link)
            else:
                membership.event_forwarder.handle_certificate_request(chain, link)

    def handle_events_unavailable(self, message: EventsUnavailableReply, link: PeerLink) -> None:
        """Pass a neighbor's reply that it lacks requested events to the stream that requested them."""
        membership = self._memberships_by_chain.get(message.chain_id)
        if membership is not None:
            membership.event_forwarder.handle_events_unavailable(message, link)

    def retry_certificate_requests(self) -> None:
        """Retry the certificate requests that have timed out. This is called periodically."""
        self._certificate_fetcher.send_requests(self._loop.time())

    def remove_link(self, link: PeerLink) -> None:
        """Stop fetching certificates over a closed link, and drop its announcements that were waiting for them."""
        self._certificate_fetcher.remove_link(link)

    def _shares_any_stream_with(self, link: PeerLink) -> bool:
        return any(
            membership.is_joined and membership.is_peer_authorized(link)
            for membership in self._memberships_by_stream.values()
        )


@dataclass(slots=True)
class _MissingCertificate:
    """A publisher certificate to fetch, with the links that may have it and the event range that each announced."""

    announced_ranges_by_link: dict[PeerLink, AnnouncedEventRange | None] = field(default_factory=dict)
    is_requested: bool = False


@dataclass(slots=True)
class _LinkCertificateRequests:
    """The publisher certificates to fetch over one link, queued or requested, each with its failed attempts.

    Both dictionaries are keyed by chain ID.
    """

    attempts_by_queued_chain_id: dict[bytes, int] = field(default_factory=dict)
    attempts_by_requested_chain_id: dict[bytes, int] = field(default_factory=dict)
    last_request_or_reply_at: float = 0.0
    last_unknown_batch_request_at: float = float("-inf")

    def __len__(self) -> int:
        return len(self.attempts_by_queued_chain_id) + len(self.attempts_by_requested_chain_id)


class CertificateFetcher:
    """A fetcher of missing publisher certificates, which asks the neighbors that mentioned the publishers' events.

    Each certificate is requested from one link at a time, and each link gets a limited number of requests at
    a time. A neighbor's claims about a chain are stored until the certificate arrives. Every link has its own quota
    of `max_requests_per_link` chains and its own turn, so a neighbor that invents chains or never replies cannot block
    the others.

    Times are seconds on a monotonic clock.
    """

    def __init__(self, max_requests_per_link: int) -> None:
        self._max_requests_per_link = max_requests_per_link
        self._missing_certificates: dict[bytes, _MissingCertificate] = {}
        self._requests_by_link: dict[PeerLink, _LinkCertificateRequests] = {}

    def __len__(self) -> int:
        return len(self._missing_certificates)

    def queue_certificate_request(self, chain: bytes, link: PeerLink, head: AnnouncedEventRange | None = None) -> None:
        """Queue a request to `link` for a publisher's missing certificate. A later `send_requests` sends it."""
        missing = self._missing_certificates.get(chain)
        if missing is not None and link in missing.announced_ranges_by_link:
            missing.announced_ranges_by_link[link] = head or missing.announced_ranges_by_link[link]
            return
        requests = self._get_link_requests(link)
        quota = min(
            self._max_requests_per_link,
            self._max_requests_per_link * _MAX_LINKS_WITH_FULL_REQUEST_QUOTA // len(self._requests_by_link),
        )
        if len(requests) < quota and (
            missing is None or len(missing.announced_ranges_by_link) < _MAX_LINKS_PER_MISSING_CERTIFICATE
        ):
            self._missing_certificates.setdefault(chain, _MissingCertificate()).announced_ranges_by_link[link] = head
            requests.attempts_by_queued_chain_id[chain] = 0

    def request_certificate_for_batch(self, chain: bytes, link: PeerLink, now: float) -> None:
        """Request the certificate that is needed to verify a received batch, at most once a second for each link.

        The limit is needed because a peer can invent chain IDs.
        """
        requests = self._get_link_requests(link)
        if now - requests.last_unknown_batch_request_at >= _UNKNOWN_BATCH_REQUEST_INTERVAL_S:
            requests.last_unknown_batch_request_at = now
            self.queue_certificate_request(chain, link)
            self.send_requests(now)

    def mark_certificate_received(self, chain: bytes, now: float) -> dict[PeerLink, AnnouncedEventRange | None]:
        """Stop fetching a certificate that has arrived, and return the event range that each link announced."""
        missing = self._missing_certificates.pop(chain, None)
        if missing is None:
            return {}
        for link in missing.announced_ranges_by_link:
            requests = self._requests_by_link[link]
            requests.attempts_by_queued_chain_id.pop(chain, None)
            if requests.attempts_by_requested_chain_id.pop(chain, None) is not None:
                requests.last_request_or_reply_at = now
        self.send_requests(now)
        return missing.announced_ranges_by_link

    def send_requests(self, now: float) -> None:
        """Send queued certificate requests to each link that has none outstanding.

        A link that timed out is asked last.
        """
        for link, requests in tuple(self._requests_by_link.items()):
            if (
                requests.attempts_by_requested_chain_id
                and now - requests.last_request_or_reply_at >= _CERTIFICATE_REPLY_TIMEOUT_S
            ):
                self._requests_by_link[link] = self._requests_by_link.pop(link)
                self._requeue_unanswered_requests(link, requests)
        for link, requests in self._requests_by_link.items():
            if requests.attempts_by_queued_chain_id and not requests.attempts_by_requested_chain_id:
                unrequested = (
                    chain
                    for chain in requests.attempts_by_queued_chain_id
                    if not self._missing_certificates[chain].is_requested
                )
                chains = tuple(islice(unrequested, MAX_CERTIFICATES_PER_REQUEST))
                if chains:
                    requests.attempts_by_requested_chain_id = {
                        chain: requests.attempts_by_queued_chain_id.pop(chain) for chain in chains
                    }
                    requests.last_request_or_reply_at = now
                    for chain in chains:
                        self._missing_certificates[chain].is_requested = True
                    link.send_control_message(encode_message(CertificateRequest(chains)))

    def remove_link(self, link: PeerLink) -> None:
        """Drop a closed link's certificate requests, and the event ranges that it announced."""
        requests = self._requests_by_link.pop(link, None)
        if requests is not None:
            for chain in requests.attempts_by_requested_chain_id:
                self._missing_certificates[chain].is_requested = False
            for chain in (*requests.attempts_by_requested_chain_id, *requests.attempts_by_queued_chain_id):
                self._stop_requesting_from_link(chain, link)

    def _requeue_unanswered_requests(self, link: PeerLink, requests: _LinkCertificateRequests) -> None:
        unanswered = requests.attempts_by_requested_chain_id
        requests.attempts_by_requested_chain_id = {}
        for chain, attempts in unanswered.items():
            self._missing_certificates[chain].is_requested = False
            if attempts + 1 < _MAX_CERTIFICATE_REQUEST_ATTEMPTS:
                requests.attempts_by_queued_chain_id[chain] = attempts + 1
            else:
                self._stop_requesting_from_link(chain, link)

    def _stop_requesting_from_link(self, chain: bytes, link: PeerLink) -> None:
        claims = self._missing_certificates[chain].announced_ranges_by_link
        del claims[link]
        if not claims:
            del self._missing_certificates[chain]

    def _get_link_requests(self, link: PeerLink) -> _LinkCertificateRequests:
        return self._requests_by_link.setdefault(link, _LinkCertificateRequests())
