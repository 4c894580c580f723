"""The tickets and certificates of one stream. They are signed on demand, and renewed after half of their lifetime.

A chain ID is derived from the stream, the node and its key, so two nodes never ask for the same chain.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import NamedTuple

from triplewire.gates.relay.protocol.signed_batches import derive_chain_id, verify_key_proof
from triplewire.gates.relay.protocol.tickets import MAX_CLOCK_SKEW_S, TrackerKey, decode_base64url

from .counts import TrackerCounts

_MAX_CHAINS_PER_NODE = 64  # with unexpired certificates; a node that keeps restarting has many
_MAX_CHAINS_PER_STREAM = 100_000  # A live node whose chain is evicted gets it back with its next status.

_MAX_FAILED_PROOFS = 1_000  # at most one for each node


class _IssuedTicket(NamedTuple):
    token: str
    expires: float


class _IssuedCertificate(NamedTuple):
    """A chain's newest certificate, with the claims that it contains."""

    node: str
    publisher: str
    links_at: str
    token: str
    expires: float


class StreamTokenIssuer:
    """Signs and caches the link tickets and chain certificates of one stream.

    Tokens expire after `lifetime_s` seconds. `wall_clock` returns the Unix time.
    """

    def __init__(  # noqa: PLR0913, PLR0917 - the key, the claims and the clock
        self,
        key: TrackerKey,
        stream: str,
        epoch: str,
        lifetime_s: float,
        wall_clock: Callable[[], float],
        counts: TrackerCounts,
    ) -> None:
        self._counts = counts
        self._key = key
        self._stream = stream
        self._epoch = epoch
        self._lifetime_s = lifetime_s
        self._wall_clock = wall_clock
        self._tickets: dict[tuple[str, str], _IssuedTicket] = {}
        self._certificates: dict[str, _IssuedCertificate] = {}  # by chain ID, in order of expiry
        self._chain_counts: Counter[str] = Counter()
        self._failed_proofs: dict[str, tuple[str, str]] = {}  # each node's last rejected key and proof

    def get_ticket(self, a: str, b: str) -> str:
        """Return a cached ticket for two neighbors, which is valid for at least half of its lifetime."""
        pair = (a, b) if a < b else (b, a)
        now = self._wall_clock()
        issued = self._tickets.get(pair)
        if issued is None or self._needs_renewal(issued.expires, now):
            issued = self._tickets[pair] = _IssuedTicket(
                self.sign_uncached_ticket(a, b), now + self._lifetime_s
            )
        return issued.token

    def sign_uncached_ticket(self, a: str, b: str) -> str:
        """Sign a new ticket for two nodes that need not be neighbors."""
        self._counts.signed += 1
        return self._key.sign_ticket(self._stream, a, b, self._epoch, self._wall_clock() + self._lifetime_s)

    def discard_ticket(self, a: str, b: str) -> None:
        """Drop the cached ticket of two nodes that are no longer neighbors."""
        self._tickets.pop((a, b) if a < b else (b, a), None)

    def get_certificate(self, key: str, proof: str, publisher: str, node: str, links_at: str) -> str:
        """Return the certificate of a node's chain, or "" if the proof is wrong or the node has too many chains.

        `key` and `proof` are in base64url.
        """
        chain = derive_chain_id(self._stream, node, decode_base64url(key)).hex()
        now = self._wall_clock()
        self._evict_expired(now)
        issued = self._certificates.get(chain)
        if issued is not None:
            has_same_claims = (issued.publisher, issued.links_at) == (publisher, links_at)
            if has_same_claims and not self._needs_renewal(issued.expires, now):
                return issued.token
        if not self._check_proof(key, proof, node):
            self._counts.unproven += 1
            return ""
        if issued is not None:
            del self._certificates[chain]
        elif self._chain_counts[node] >= _MAX_CHAINS_PER_NODE:
            return ""
        else:
            if len(self._certificates) >= _MAX_CHAINS_PER_STREAM:
                self._remove_certificate(next(iter(self._certificates)))
            self._chain_counts[node] += 1
        expires = now + self._lifetime_s
        self._counts.signed += 1
        token = self._key.sign_certificate(
            self._stream, decode_base64url(key), publisher, node, links_at, expires
        )
        self._certificates[chain] = _IssuedCertificate(node, publisher, links_at, token, expires)
        return token

    def find_origin(self, chain: str) -> str | None:
        """Return the node that publishes a chain, or None if the chain is unknown."""
        issued = self._certificates.get(chain)
        return issued.node if issued is not None else None

    def _check_proof(self, key: str, proof: str, node: str) -> bool:
        """Verify a key proof. A rejected proof is remembered, because the node repeats it with every status."""
        if self._failed_proofs.get(node) == (key, proof):
            return False
        self._counts.proofs += 1
        if verify_key_proof(self._stream, node, decode_base64url(key), decode_base64url(proof)):
            return True
        self._failed_proofs.pop(node, None)
        while len(self._failed_proofs) >= _MAX_FAILED_PROOFS:
            self._failed_proofs.pop(next(iter(self._failed_proofs)))
        self._failed_proofs[node] = (key, proof)
        return False

    def _needs_renewal(self, expires: float, now: float) -> bool:
        # Also renew a token that is valid for too long, because the clock has been set back.
        return not now + self._lifetime_s / 2 <= expires <= now + self._lifetime_s

    def _evict_expired(self, now: float) -> None:
        latest_plausible_expiry = now + self._lifetime_s + MAX_CLOCK_SKEW_S
        while self._certificates:
            chain, issued = next(iter(self._certificates.items()))
            # A certificate that expires implausibly late was signed while the clock was ahead, and would block all
            # behind it.
            if now < issued.expires + MAX_CLOCK_SKEW_S and issued.expires <= latest_plausible_expiry:
                return
            self._remove_certificate(chain)

    def _remove_certificate(self, chain: str) -> None:
        node = self._certificates.pop(chain).node
        self._chain_counts[node] -= 1
        if not self._chain_counts[node]:
            del self._chain_counts[node]
