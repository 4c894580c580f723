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
from triplewire.gates.relay.chains.counts import NodeCounts
from triplewire.gates.relay.chains.neighbors import PeerLink
from triplewire.gates.relay.protocol.messages import (
    MAX_CERTIFICATES_PER_REQUEST,
    AbsentMessage,
    CertificateMessage,
    CertificateRequest,
    ChainHead,
    HeadsMessage,
    ResendRequest,
    encode_message,
)
from triplewire.gates.relay.protocol.tickets import TrustedTrackerKeys

from .membership import StreamMembership

_REPLY_TIMEOUT_S: Final = 1.0
_MAX_ATTEMPTS: Final = 3  # The announced chain may not exist.
_MAX_ANNOUNCERS_PER_CHAIN: Final = 8
_FULL_QUOTA_LINKS: Final = 8  # With more links than this, each link's quota of unknown chains shrinks.
_BATCH_TRIGGER_INTERVAL_S: Final = (
    1.0  # A batch of an unknown chain triggers at most one request per link in this time.
)


class ChainRouter:
    """Routes each control message about a chain to the membership of the chain's stream.

    `memberships` is keyed by stream name, and `memberships_by_chain` by the IDs of the certified chains.
    Certificates of at most `max_chains` other chains are requested from each link.
    """

    def __init__(
        self,
        memberships: Mapping[str, StreamMembership],
        memberships_by_chain: MutableMapping[bytes, StreamMembership],
        keys: TrustedTrackerKeys,
        counters: NodeCounts,
        max_chains: int,
    ) -> None:
        self._memberships = memberships
        self._memberships_by_chain = memberships_by_chain
        self._keys = keys
        self._counters = counters
        self._certificate_fetcher = CertificateFetcher(max_chains)
        self._loop = asyncio.get_running_loop()

    def __len__(self) -> int:
        """Return the number of chains whose certificates are being fetched."""
        return len(self._certificate_fetcher)

    def handle_certificate(self, message: CertificateMessage, link: PeerLink) -> None:
        """Verify and add a chain's certificate, and apply the claims that were waiting for it.

        Raises:
            ForgedToken: The certificate's signature is wrong.
            Unauthorized: The certificate is invalid, or the stream has too many chains.
        """
        certificate = self._keys.verify_certificate(message.token, time.time())
        chain = certificate.chain
        earlier_claims = self._certificate_fetcher.resolve(chain, self._loop.time())
        membership = self._memberships.get(certificate.stream)
        if membership is None or not membership.is_joined:
            return
        heads = {announcer: head for announcer, head in earlier_claims.items() if head is not None}
        if not membership.forwarder.add_certificate(
            certificate, message.token, link.peer, has_events=message.has_events, earlier_claims=heads
        ):
            raise Unauthorized("there are too many chains")
        self._memberships_by_chain[chain] = membership

    def handle_heads(self, message: HeadsMessage, link: PeerLink) -> None:
        """Pass a neighbor's claims to their streams, and request the certificates of unknown chains."""
        ranges_by_stream: dict[str, dict[bytes, tuple[int, int]]] = {}
        shares_stream = self._shares_any_stream(link)
        for chain, head in message.cached_ranges.items():
            membership = self._memberships_by_chain.get(chain)
            if shares_stream and (membership is None or membership.forwarder.needs_new_certificate(chain)):
                self._certificate_fetcher.record_mention(
                    chain, link, ChainHead(*head, message.backfill_starts.get(chain, head[0]))
                )
            if membership is not None and membership.is_joined:
                ranges_by_stream.setdefault(membership.stream, {})[chain] = head
        for stream, ranges in ranges_by_stream.items():
            self._memberships[stream].forwarder.handle_heads(
                HeadsMessage(ranges, message.backfill_starts), link
            )
        self._certificate_fetcher.send_requests(self._loop.time())

    def handle_uncertified_batch(self, chain: bytes, link: PeerLink) -> None:
        """Request the certificate of a chain whose batch could not be verified."""
        if self._shares_any_stream(link):
            self._certificate_fetcher.record_batch(chain, link, self._loop.time())

    def handle_request(self, message: ResendRequest | CertificateRequest, link: PeerLink) -> None:
        """Pass on a request for batches or certificates, if the peer has shown a ticket for the chain's stream."""
        for chain in (message.chain,) if isinstance(message, ResendRequest) else message.chains:
            membership = self._memberships_by_chain.get(chain)
            if membership is None or not membership.has_ticket_from(link):
                self._counters.misfit += 1
            elif isinstance(message, ResendRequest):
                membership.forwarder.handle_resend_request(message, link)
            else:
                membership.forwarder.handle_certificate_request(chain, link)

    def handle_absent(self, message: AbsentMessage, link: PeerLink) -> None:
        """Pass on a neighbor's reply that it lacks requested events."""
        membership = self._memberships_by_chain.get(message.chain)
        if membership is not None:
            membership.forwarder.handle_absent(message, link)

    def tick(self) -> None:
        """Retry the certificate requests that have timed out. This is called periodically."""
        self._certificate_fetcher.send_requests(self._loop.time())

    def remove_link(self, link: PeerLink) -> None:
        """Drop a closed link's claims about chains that are not certified yet."""
        self._certificate_fetcher.remove_link(link)

    def _shares_any_stream(self, link: PeerLink) -> bool:
        return any(
            membership.is_joined and membership.has_ticket_from(link)
            for membership in self._memberships.values()
        )


@dataclass(slots=True)
class _MissingCertificate:
    """An uncertified chain, with the links that mentioned it and the range that each claimed, if any."""

    claims: dict[PeerLink, ChainHead | None] = field(default_factory=dict)
    is_requested: bool = False


@dataclass(slots=True)
class _LinkRequests:
    """The certificates to fetch from one link. Both dictionaries map a chain to its number of failed attempts."""

    queued_chains: dict[bytes, int] = field(default_factory=dict)
    requested_chains: dict[bytes, int] = field(default_factory=dict)
    last_progress_at: float = 0.0
    last_batch_trigger_at: float = float("-inf")

    def __len__(self) -> int:
        return len(self.queued_chains) + len(self.requested_chains)


class CertificateFetcher:
    """Fetches missing chain certificates from the neighbors that mentioned the chains.

    Each certificate is requested from one link at a time, and each link gets a limited number of requests at
    a time. A neighbor's claims about a chain are stored until the certificate arrives. Every link has its own quota
    of `max_chains` chains and its own turn, so a neighbor that invents chains or never replies cannot block the
    others.

    Times are seconds on a monotonic clock.
    """

    def __init__(self, max_chains: int) -> None:
        self._max_chains = max_chains
        self._missing_certificates: dict[bytes, _MissingCertificate] = {}
        self._requests_by_link: dict[PeerLink, _LinkRequests] = {}

    def __len__(self) -> int:
        return len(self._missing_certificates)

    def record_mention(self, chain: bytes, link: PeerLink, head: ChainHead | None = None) -> None:
        """Record that a link mentioned an uncertified chain. The next `send_requests` asks for its certificate."""
        missing = self._missing_certificates.get(chain)
        if missing is not None and link in missing.claims:
            missing.claims[link] = head or missing.claims[link]
            return
        requests = self._get_link_requests(link)
        quota = min(self._max_chains, self._max_chains * _FULL_QUOTA_LINKS // len(self._requests_by_link))
        if len(requests) < quota and (missing is None or len(missing.claims) < _MAX_ANNOUNCERS_PER_CHAIN):
            self._missing_certificates.setdefault(chain, _MissingCertificate()).claims[link] = head
            requests.queued_chains[chain] = 0

    def record_batch(self, chain: bytes, link: PeerLink, now: float) -> None:
        """Request the certificate for an unverifiable batch, at most once a second per link, since chains can be invented."""
        requests = self._get_link_requests(link)
        if now - requests.last_batch_trigger_at >= _BATCH_TRIGGER_INTERVAL_S:
            requests.last_batch_trigger_at = now
            self.record_mention(chain, link)
            self.send_requests(now)

    def resolve(self, chain: bytes, now: float) -> dict[PeerLink, ChainHead | None]:
        """Stop fetching a certificate that has arrived, and return the claims that were waiting for it, by link."""
        missing = self._missing_certificates.pop(chain, None)
        if missing is None:
            return {}
        for link in missing.claims:
            requests = self._requests_by_link[link]
            requests.queued_chains.pop(chain, None)
            if requests.requested_chains.pop(chain, None) is not None:
                requests.last_progress_at = now
        self.send_requests(now)
        return missing.claims

    def send_requests(self, now: float) -> None:
        """Send the next request to each link that has none outstanding. A link that timed out moves to the end."""
        for link, requests in tuple(self._requests_by_link.items()):
            if requests.requested_chains and now - requests.last_progress_at >= _REPLY_TIMEOUT_S:
                self._requests_by_link[link] = self._requests_by_link.pop(link)
                self._requeue_unanswered(link, requests)
        for link, requests in self._requests_by_link.items():
            if requests.queued_chains and not requests.requested_chains:
                unrequested = (
                    chain
                    for chain in requests.queued_chains
                    if not self._missing_certificates[chain].is_requested
                )
                chains = tuple(islice(unrequested, MAX_CERTIFICATES_PER_REQUEST))
                if chains:
                    requests.requested_chains = {chain: requests.queued_chains.pop(chain) for chain in chains}
                    requests.last_progress_at = now
                    for chain in chains:
                        self._missing_certificates[chain].is_requested = True
                    link.send(encode_message(CertificateRequest(chains)))

    def remove_link(self, link: PeerLink) -> None:
        """Drop a closed link with its claims and requests."""
        requests = self._requests_by_link.pop(link, None)
        if requests is not None:
            for chain in requests.requested_chains:
                self._missing_certificates[chain].is_requested = False
            for chain in (*requests.requested_chains, *requests.queued_chains):
                self._drop_claim(chain, link)

    def _requeue_unanswered(self, link: PeerLink, requests: _LinkRequests) -> None:
        unanswered, requests.requested_chains = requests.requested_chains, {}
        for chain, attempts in unanswered.items():
            self._missing_certificates[chain].is_requested = False
            if attempts + 1 < _MAX_ATTEMPTS:
                requests.queued_chains[chain] = attempts + 1
            else:
                self._drop_claim(chain, link)

    def _drop_claim(self, chain: bytes, link: PeerLink) -> None:
        claims = self._missing_certificates[chain].claims
        del claims[link]
        if not claims:
            del self._missing_certificates[chain]

    def _get_link_requests(self, link: PeerLink) -> _LinkRequests:
        return self._requests_by_link.setdefault(link, _LinkRequests())
