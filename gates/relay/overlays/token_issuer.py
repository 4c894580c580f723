"""The tickets and certificates of one stream. They are signed on demand, and renewed after half of their lifetime.

A chain ID is derived from the stream, the node and its key, so two nodes never ask for the same chain.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import NamedTuple

from cachetools import FIFOCache

from triplewire.gates.relay.protocol.signed_batches import derive_chain_id, verify_key_possession_proof
from triplewire.gates.relay.protocol.tickets import MAX_CLOCK_SKEW_S, TrackerSigningKey, decode_base64url

from .counts import TrackerCounters

_MAX_CERTIFICATES_PER_NODE = 64  # with unexpired certificates; a node that keeps restarting has many
# A live node whose chain is evicted gets it back with its next status.
_MAX_CERTIFICATES_PER_STREAM = 100_000

_MAX_CACHED_REJECTED_KEY_PROOFS = 1_000  # at most one for each node


class _IssuedLinkTicket(NamedTuple):
    token: str
    expires_at: float


class _IssuedCertificate(NamedTuple):
    """The newest certificate issued to a publishing node, with the JWT claims that it contains."""

    node_id: str
    publisher_client_id: str
    link_url: str
    token: str
    expires_at: float


class StreamTokenIssuer:
    """The issuer of one stream's JWTs: tickets that let two nodes link, and certificates that let a node publish.

    Signed tokens are cached.

    Tokens expire after `token_lifetime_s` seconds. `wall_clock` returns the Unix time.
    """

    def __init__(  # noqa: PLR0917 - the key, the claims and the clock
        self,
        signing_key: TrackerSigningKey,
        stream_name: str,
        tracker_epoch: str,
        token_lifetime_s: float,
        wall_clock: Callable[[], float],
        counters: TrackerCounters,
    ) -> None:
        self._counters = counters
        self._signing_key = signing_key
        self._stream_name = stream_name
        self._tracker_epoch = tracker_epoch
        self._token_lifetime_s = token_lifetime_s
        self._wall_clock = wall_clock
        self._link_tickets_by_node_pair: dict[tuple[str, str], _IssuedLinkTicket] = {}
        self._certificates_by_chain_id: dict[str, _IssuedCertificate] = {}  # by chain ID, in order of expiry
        self._certificate_counts_by_node: Counter[str] = Counter()
        # Each node's last rejected key and proof.
        self._rejected_key_proofs_by_node: FIFOCache[str, tuple[str, str]] = FIFOCache(_MAX_CACHED_REJECTED_KEY_PROOFS)

    def get_link_ticket(self, a: str, b: str) -> str:
        """Return a cached token that lets two neighbors link, and that is valid for at least half of its lifetime."""
        pair = (a, b) if a < b else (b, a)
        now = self._wall_clock()
        issued = self._link_tickets_by_node_pair.get(pair)
        if issued is None or self._needs_renewal(issued.expires_at, now):
            issued = self._link_tickets_by_node_pair[pair] = _IssuedLinkTicket(
                self.sign_uncached_link_ticket(a, b), now + self._token_lifetime_s
            )
        return issued.token

    def sign_uncached_link_ticket(self, a: str, b: str) -> str:
        """Sign a new token that lets two nodes link, whether or not they are assigned neighbors."""
        self._counters.signed += 1
        return self._signing_key.sign_link_ticket(
            self._stream_name, a, b, self._tracker_epoch, self._wall_clock() + self._token_lifetime_s
        )

    def discard_link_ticket(self, a: str, b: str) -> None:
        """Drop the cached ticket of two nodes that are no longer neighbors."""
        self._link_tickets_by_node_pair.pop((a, b) if a < b else (b, a), None)

    def get_publisher_certificate(self, key: str, proof: str, publisher: str, node: str, links_at: str) -> str:
        """Return the certificate that lets a node publish events signed with `key`, or "" if it is refused.

        It is refused if `proof` does not show that the node holds the private key, or if the node has too many
        certificates.

        `key` and `proof` are in base64url.
        """
        chain = derive_chain_id(self._stream_name, node, decode_base64url(key)).hex()
        now = self._wall_clock()
        self._evict_expired_certificates(now)
        issued = self._certificates_by_chain_id.get(chain)
        if issued is not None:
            has_same_claims = (issued.publisher_client_id, issued.link_url) == (publisher, links_at)
            if has_same_claims and not self._needs_renewal(issued.expires_at, now):
                return issued.token
        if not self._verify_key_possession_proof(key, proof, node):
            self._counters.unproven += 1
            return ""
        if issued is not None:
            del self._certificates_by_chain_id[chain]
        elif self._certificate_counts_by_node[node] >= _MAX_CERTIFICATES_PER_NODE:
            return ""
        else:
            if len(self._certificates_by_chain_id) >= _MAX_CERTIFICATES_PER_STREAM:
                self._remove_certificate(next(iter(self._certificates_by_chain_id)))
            self._certificate_counts_by_node[node] += 1
        expires = now + self._token_lifetime_s
        self._counters.signed += 1
        token = self._signing_key.sign_publisher_certificate(
            stream=self._stream_name,
            key=decode_base64url(key),
            publisher=publisher,
            node=node,
            links_at=links_at,
            expires=expires,
        )
        self._certificates_by_chain_id[chain] = _IssuedCertificate(node, publisher, links_at, token, expires)
        return token

    def find_publishing_node_id(self, chain: str) -> str | None:
        """Return the ID of the node that publishes the event sequence `chain`, or None if that is unknown."""
        issued = self._certificates_by_chain_id.get(chain)
        return issued.node_id if issued is not None else None

    def _verify_key_possession_proof(self, key: str, proof: str, node: str) -> bool:
        """Return whether `proof` shows that a node holds the private key for the public `key`.

        A rejected proof is remembered, because the node repeats it with every status.
        """
        if self._rejected_key_proofs_by_node.get(node) == (key, proof):
            return False
        self._counters.proofs += 1
        if verify_key_possession_proof(self._stream_name, node, decode_base64url(key), decode_base64url(proof)):
            return True
        self._rejected_key_proofs_by_node[node] = (key, proof)
        return False

    def _needs_renewal(self, expires: float, now: float) -> bool:
        # Also renew a token that is valid for too long, because the clock has been set back.
        return not now + self._token_lifetime_s / 2 <= expires <= now + self._token_lifetime_s

    def _evict_expired_certificates(self, now: float) -> None:
        latest_plausible_expiry = now + self._token_lifetime_s + MAX_CLOCK_SKEW_S
        while self._certificates_by_chain_id:
            chain, issued = next(iter(self._certificates_by_chain_id.items()))
            # A certificate that expires implausibly late was signed while the clock was ahead, and would block all
            # behind it.
            if now < issued.expires_at + MAX_CLOCK_SKEW_S and issued.expires_at <= latest_plausible_expiry:
                return
            self._remove_certificate(chain)

    def _remove_certificate(self, chain: str) -> None:
        node = self._certificates_by_chain_id.pop(chain).node_id
        self._certificate_counts_by_node[node] -= 1
        if not self._certificate_counts_by_node[node]:
            del self._certificate_counts_by_node[node]
