"""Routing of control messages to the stream that their chain belongs to, and fetching of missing certificates.

Messages name a chain only by its ID, and its certificate says which stream it belongs to. So claims about a
chain without a valid
certificate are set aside until the certificate has been fetched from a neighbor that mentioned the chain.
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
from triplewire.gates.relay.chains.neighbours import PeerLink
from triplewire.gates.relay.protocol.messages import (
    MOST_NEEDED,
    Absent,
    Certified,
    Head,
    Heads,
    Need,
    Wanted,
    encode,
)
from triplewire.gates.relay.protocol.tickets import TrackerKeys

from .membership import Membership

_REPLY_TIMEOUT_S: Final = 1.0
_MAX_ATTEMPTS: Final = 3  # The announced chain may not exist.
_MAX_ANNOUNCERS_PER_CHAIN: Final = 8
_FULL_QUOTA_LINKS: Final = 8  # With more links than this, each link's quota of unknown chains shrinks.
_BATCH_TRIGGER_INTERVAL_S: Final = (
    1.0  # A batch of an unknown chain triggers at most one request per link in this time.
)


class AnnouncedChains:
    """Routes each control message about a chain to the membership of the chain's stream.

    `memberships` is keyed by stream name, and `memberships_by_chain` by the IDs of the certified chains.
    Certificates of at most
    `max_chains` other chains are requested from each link.
    """

    def __init__(
        self,
        memberships: Mapping[str, Membership],
        memberships_by_chain: MutableMapping[bytes, Membership],
        keys: TrackerKeys,
        counters: NodeCounts,
        max_chains: int,
    ) -> None:
        self._members = memberships
        self._chains = memberships_by_chain
        self._keys = keys
        self._counters = counters
        self._certificate_fetcher = CertificateRequests(max_chains)
        self._loop = asyncio.get_running_loop()

    def __len__(self) -> int:
        """Return the number of chains whose certificates are being fetched."""
        return len(self._certificate_fetcher)

    def certified(self, message: Certified, link: PeerLink) -> None:
        """Verify and add a chain's certificate, and apply the claims that were waiting for it.

        Raises:
            ForgedToken: The certificate's signature is wrong.
            Unauthorized: The certificate is invalid, or the stream has too many chains.
        """
        certificate = self._keys.certificate(message.token, time.time())
        chain = certificate.chain
        earlier_claims = self._certificate_fetcher.came(chain, self._loop.time())
        membership = self._members.get(certificate.stream)
        if membership is None or not membership.joined:
            return
        heads = {announcer: head for announcer, head in earlier_claims.items() if head is not None}
        if not membership.forwarding.certified(
            certificate, message.token, link.peer, begun=message.begun, told=heads
        ):
            raise Unauthorized("there are too many chains")
        self._chains[chain] = membership

    def heads(self, message: Heads, link: PeerLink) -> None:
        """Pass a neighbor's claims to their streams, and request the certificates of unknown chains."""
        ranges_by_stream: dict[str, dict[bytes, tuple[int, int]]] = {}
        shares_stream = self._shares_any_stream(link)
        for chain, head in message.heads.items():
            membership = self._chains.get(chain)
            if shares_stream and (membership is None or membership.forwarding.lacks(chain)):
                self._certificate_fetcher.told(chain, link, Head(*head, message.recent.get(chain, head[0])))
            if membership is not None and membership.joined:
                ranges_by_stream.setdefault(membership.stream, {})[chain] = head
        for stream, ranges in ranges_by_stream.items():
            self._members[stream].forwarding.heads(Heads(ranges, message.recent), link)
        self._certificate_fetcher.ask(self._loop.time())

    def lacks(self, chain: bytes, link: PeerLink) -> None:
        """Request the certificate of a chain whose batch could not be verified."""
        if self._shares_any_stream(link):
            self._certificate_fetcher.parcel(chain, link, self._loop.time())

    def asked(self, message: Wanted | Need, link: PeerLink) -> None:
        """Pass on a request for batches or certificates, if the peer has shown a ticket for the chain's stream."""
        for chain in (message.chain,) if isinstance(message, Wanted) else message.chains:
            membership = self._chains.get(chain)
            if membership is None or not membership.may_ask(link):
                self._counters.misfit += 1
            elif isinstance(message, Wanted):
                membership.forwarding.wanted(message, link)
            else:
                membership.forwarding.needed(chain, link)

    def absent(self, message: Absent, link: PeerLink) -> None:
        """Pass on a neighbor's reply that it lacks requested events."""
        membership = self._chains.get(message.chain)
        if membership is not None:
            membership.forwarding.absent(message, link)

    def tick(self) -> None:
        """Retry the certificate requests that have timed out. This is called periodically."""
        self._certificate_fetcher.ask(self._loop.time())

    def closed(self, link: PeerLink) -> None:
        """Drop a closed link's claims about chains that are not certified yet."""
        self._certificate_fetcher.closed(link)

    def _shares_any_stream(self, link: PeerLink) -> bool:
        return any(membership.joined and membership.may_ask(link) for membership in self._members.values())


@dataclass(slots=True)
class _MissingCertificate:
    """An uncertified chain, with the links that mentioned it and the range that each claimed, if any."""

    told: dict[PeerLink, Head | None] = field(default_factory=dict)
    is_asked: bool = False


@dataclass(slots=True)
class _LinkRequests:
    """The certificates to fetch from one link. Both dictionaries map a chain to its number of failed attempts."""

    waiting: dict[bytes, int] = field(default_factory=dict)
    asked: dict[bytes, int] = field(default_factory=dict)
    at: float = 0.0
    parcel_at: float = float("-inf")

    def __len__(self) -> int:
        return len(self.waiting) + len(self.asked)


class CertificateRequests:
    """Fetches missing chain certificates from the neighbors that mentioned the chains.

    Each certificate is requested from one link at a time, and each link gets a limited number of requests at
    a time. A neighbor's
    claims about a chain are stored until the certificate arrives. Every link has its own quota of
    `max_chains` chains and its own
    turn, so a neighbor that invents chains or never replies cannot block the others.

    Times are seconds on a monotonic clock.
    """

    def __init__(self, max_chains: int) -> None:
        self._max_chains = max_chains
        self._chains: dict[bytes, _MissingCertificate] = {}
        self._links: dict[PeerLink, _LinkRequests] = {}

    def __len__(self) -> int:
        return len(self._chains)

    def told(self, chain: bytes, link: PeerLink, head: Head | None = None) -> None:
        """Record that a link mentioned an uncertified chain. The next `send_requests` asks for its certificate."""
        missing = self._chains.get(chain)
        if missing is not None and link in missing.told:
            missing.told[link] = head or missing.told[link]
            return
        requests = self._asking(link)
        quota = min(self._max_chains, self._max_chains * _FULL_QUOTA_LINKS // len(self._links))
        if len(requests) < quota and (missing is None or len(missing.told) < _MAX_ANNOUNCERS_PER_CHAIN):
            self._chains.setdefault(chain, _MissingCertificate()).told[link] = head
            requests.waiting[chain] = 0

    def parcel(self, chain: bytes, link: PeerLink, now: float) -> None:
        """Request the certificate for an unverifiable batch, at most once a second per link, since chains can be invented."""
        requests = self._asking(link)
        if now - requests.parcel_at >= _BATCH_TRIGGER_INTERVAL_S:
            requests.parcel_at = now
            self.told(chain, link)
            self.ask(now)

    def came(self, chain: bytes, now: float) -> dict[PeerLink, Head | None]:
        """Stop fetching a certificate that has arrived, and return the claims that were waiting for it, by link."""
        missing = self._chains.pop(chain, None)
        if missing is None:
            return {}
        for link in missing.told:
            requests = self._links[link]
            requests.waiting.pop(chain, None)
            if requests.asked.pop(chain, None) is not None:
                requests.at = now
        self.ask(now)
        return missing.told

    def ask(self, now: float) -> None:
        """Send the next request to each link that has none outstanding. A link that timed out moves to the end."""
        for link, requests in tuple(self._links.items()):
            if requests.asked and now - requests.at >= _REPLY_TIMEOUT_S:
                self._links[link] = self._links.pop(link)
                self._requeue_unanswered(link, requests)
        for link, requests in self._links.items():
            if requests.waiting and not requests.asked:
                unrequested = (chain for chain in requests.waiting if not self._chains[chain].is_asked)
                chains = tuple(islice(unrequested, MOST_NEEDED))
                if chains:
                    requests.asked = {chain: requests.waiting.pop(chain) for chain in chains}
                    requests.at = now
                    for chain in chains:
                        self._chains[chain].is_asked = True
                    link.send(encode(Need(chains)))

    def closed(self, link: PeerLink) -> None:
        """Drop a closed link with its claims and requests."""
        requests = self._links.pop(link, None)
        if requests is not None:
            for chain in requests.asked:
                self._chains[chain].is_asked = False
            for chain in (*requests.asked, *requests.waiting):
                self._drop_claim(chain, link)

    def _requeue_unanswered(self, link: PeerLink, requests: _LinkRequests) -> None:
        unanswered, requests.asked = requests.asked, {}
        for chain, attempts in unanswered.items():
            self._chains[chain].is_asked = False
            if attempts + 1 < _MAX_ATTEMPTS:
                requests.waiting[chain] = attempts + 1
            else:
                self._drop_claim(chain, link)

    def _drop_claim(self, chain: bytes, link: PeerLink) -> None:
        claims = self._chains[chain].told
        del claims[link]
        if not claims:
            del self._chains[chain]

    def _asking(self, link: PeerLink) -> _LinkRequests:
        return self._links.setdefault(link, _LinkRequests())
