"""The tokens that a tracker signs and a node verifies: link tickets and chain certificates.

A ticket permits two nodes to link for one stream. A certificate names a chain's publisher and public key.
Both are JSON Web Tokens signed with Ed25519 (RFC 8037). They differ in `typ` and `aud`, so neither can be used as the
other.

::

    ticket       {"typ":"tw-link+jwt"}   {"stream","nodes":[a,b],"epoch","iss","aud","iat","exp"}
    certificate  {"typ":"tw-chain+jwt"}  {"stream","key","publisher","node","links_at","iss","aud","iat","exp"}

A node trusts the trackers that it is configured with, and fetches their public keys from `GET /keys`. Verified tokens
are cached by their hash, because a node receives the same certificate over each of its links.
"""

from __future__ import annotations

import base64
import hashlib
import itertools
import json
import logging
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated, Any, Generic, TypeVar

import jwt
from cachetools import LRUCache
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)
from pydantic import Field

from triplewire.broker.config.stream_checks import is_stream_name
from triplewire.broker.errors import ConfigError, ProtocolError, Unauthorized
from triplewire.broker.rights import hash_token
from triplewire.broker.runtime.files import write_atomically
from triplewire.broker.security.claims import require_string_claim, validate_time_claims
from triplewire.broker.security.jws import Jws, invalid_token_error

from .documents import ShortIdentifierStr, is_node_id, parse_json_into_dataclass
from .signed_batches import derive_chain_id

log = logging.getLogger("triplewire.gates.relay")

SIGNING_ALGORITHM = "EdDSA"
JWT_ISSUER = "triplewire-tracker"
TICKET_JWT_TYPE_AND_AUDIENCE = ("tw-link+jwt", "triplewire-links")  # typ and aud
CERTIFICATE_JWT_TYPE_AND_AUDIENCE = ("tw-chain+jwt", "triplewire-chains")
_KEY_FILE_NAME = "tracker-key.pem"

MAX_CLOCK_SKEW_S = 30.0  # between a tracker and a node
_MAX_KEYS_PER_TRACKER = 16

T = TypeVar("T", "LinkTicket", "PublisherChainCertificate")


class TrackerSigningKey:
    """A tracker's signing key. Its key ID `kid` is its thumbprint (RFC 7638)."""

    def __init__(self, private_key: Ed25519PrivateKey, clock: Callable[[], float] = time.time) -> None:
        self._private_key = jwt.Key.load(private_key, SIGNING_ALGORITHM)
        self._clock = clock
        self._encoded_public_key = encode_base64url(private_key.public_key().public_bytes_raw())
        self.kid = compute_jwk_thumbprint(self._encoded_public_key)

    @classmethod
    def load_or_create(cls, directory: Path | None, now: Callable[[], float] = time.time) -> TrackerSigningKey:
        """Load the key from `directory`, creating it if necessary. Without a directory, generate a temporary key.

        Raises:
            ConfigError: The file cannot be read or written, or is not an Ed25519 key.
        """
        if directory is None:
            return cls(Ed25519PrivateKey.generate(), now)
        path = directory / _KEY_FILE_NAME
        try:
            if path.exists():
                return cls(_load_private_key(path), now)
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            private_key = Ed25519PrivateKey.generate()
            pem = private_key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
            write_atomically(path, pem, private=True)
        except OSError as error:
            raise ConfigError(f"tracker.data: cannot store the signing key: {error}") from error
        return cls(private_key, now)

    def sign_link_ticket(self, stream: str, node: str, peer: str, epoch: str, expires: float) -> str:
        """Sign a ticket for a link between two nodes. `expires` is a Unix time."""
        return self._sign_token(
            TICKET_JWT_TYPE_AND_AUDIENCE,
            expires,
            {"stream": stream, "nodes": sorted((node, peer)), "epoch": epoch},
        )

    def sign_publisher_certificate(  # noqa: PLR0917 - one argument for each claim
        self, stream: str, key: bytes, publisher: str, node: str, links_at: str, expires: float
    ) -> str:
        """Sign a JWT certifying that `node` publishes in `stream` with the 32-byte Ed25519 public `key`."""
        claims = {
            "stream": stream,
            "key": encode_base64url(key),
            "publisher": publisher,
            "node": node,
            "links_at": links_at,
        }
        return self._sign_token(CERTIFICATE_JWT_TYPE_AND_AUDIENCE, expires, claims)

    def export_jwks(self) -> dict[str, list[dict[str, str]]]:
        """Return the public key as a JWK Set (RFC 7517, section 5; RFC 8037, section 2)."""
        key = {
            "kty": "OKP",
            "crv": "Ed25519",
            "x": self._encoded_public_key,
            "use": "sig",
            "alg": SIGNING_ALGORITHM,
            "kid": self.kid,
        }
        return {"keys": [key]}

    def _sign_token(self, kind: tuple[str, str], expires: float, claims: dict[str, Any]) -> str:
        typ, audience = kind
        # Fractions of a second matter, because the expiry time decides which of two certificates is newer.
        times = {"iat": round(self._clock(), 3), "exp": round(expires, 3)}
        return jwt.encode(
            {"iss": JWT_ISSUER, "aud": audience, **times, **claims},
            self._private_key,
            headers={"kid": self.kid, "typ": typ},
        )


def encode_base64url(data: bytes) -> str:
    """Encode bytes as base64url without padding (RFC 7515, section 2)."""
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode("ascii")


def decode_base64url(encoded_text: str) -> bytes:
    """Decode base64url without padding. Raise ValueError if the text is invalid."""
    return base64.b64decode(encoded_text + "=" * (-len(encoded_text) % 4), altchars=b"-_", validate=True)


def compute_jwk_thumbprint(encoded_key: str) -> str:
    """Compute the key ID of an Ed25519 public key, which is given in base64url."""
    # RFC 7638, section 3.2, and RFC 8037, section 2, require exactly these fields in this order.
    canonical = json.dumps({"crv": "Ed25519", "kty": "OKP", "x": encoded_key}, separators=(",", ":"))
    return encode_base64url(hashlib.sha256(canonical.encode("ascii")).digest())


def _load_private_key(path: Path) -> Ed25519PrivateKey:
    if path.stat().st_mode & 0o077:
        path.chmod(0o600)
        log.warning("%s was accessible to other users; changed its mode to 600", path)
    try:
        key = load_pem_private_key(path.read_bytes(), password=None)
    except (TypeError, ValueError) as error:
        raise ConfigError(f"{path} is not a private key in PEM form, or is encrypted") from error
    if not isinstance(key, Ed25519PrivateKey):
        raise ConfigError(f"{path} is not an Ed25519 key")
    return key


class ForgedToken(Unauthorized):
    """Error for a token with a wrong signature. Honest nodes verify tokens first, so they never forward one."""


@dataclass(frozen=True, slots=True)
class LinkTicket:
    """A verified permission for two nodes to link for a stream. `expires_at` is a Unix time."""

    stream_name: str
    node_id_pair: frozenset[str]
    expires_at: float


@dataclass(frozen=True, slots=True)
class PublisherChainCertificate:
    """A tracker's verified statement of which client and node publish the events signed with `public_key`.

    `publisher_client_id` is a client ID, or empty if the tracker does not authenticate clients. `link_url` is the
    node's link URL.
    """

    stream_name: str
    chain_id: bytes
    public_key: Ed25519PublicKey = field(repr=False)
    publisher_client_id: str
    node_id: str
    link_url: str
    expires_at: float


class TrustedTrackerKeys:
    """The public keys of the trackers that a node trusts, with a cache of `cache_size` verified tokens of each kind.

    Trackers are identified by URL. A tracker with several URLs has the same keys under each.
    """

    def __init__(self, cache_size: int = 10_000) -> None:
        self._public_keys: dict[str, Ed25519PublicKey] = {}  # by key ID
        # For each tracker, its current key IDs and its previous ones.
        self._key_ids_by_tracker_url: dict[str, tuple[frozenset[str], frozenset[str]]] = {}
        self._ticket_cache: _VerifiedTokenCache[LinkTicket] = _VerifiedTokenCache(cache_size)
        self._certificate_cache: _VerifiedTokenCache[PublisherChainCertificate] = _VerifiedTokenCache(cache_size)

    def add_tracker_keys(self, jwks: Mapping[str, Any] | bytes | str, tracker: str) -> None:
        """Store a tracker's current keys.

        Its previous keys stay trusted, because tokens signed with them are in use until they expire. Older
        keys are dropped.

        Raises:
            ProtocolError: `jwks` is not a JWK Set, or has no Ed25519 key.
        """
        new_keys = _parse_public_keys(jwks if isinstance(jwks, bytes | str) else json.dumps(jwks))
        if not new_keys:
            raise ProtocolError("keys: there is no Ed25519 key")
        current_ids, _ = self._key_ids_by_tracker_url.get(tracker, (frozenset(), frozenset()))
        if current_ids != new_keys.keys():
            self._key_ids_by_tracker_url[tracker] = frozenset(new_keys), current_ids
        trusted_ids = frozenset().union(*itertools.chain.from_iterable(self._key_ids_by_tracker_url.values()))
        self._public_keys = {kid: key for kid, key in {**self._public_keys, **new_keys}.items() if kid in trusted_ids}

    def find_other_tracker_urls(self, tracker: str) -> list[str]:
        """Return the other URLs of a tracker, which are those that share a current key with it."""
        current_ids, _ = self._key_ids_by_tracker_url.get(tracker, (frozenset(), frozenset()))
        return [
            other
            for other, (other_ids, _) in self._key_ids_by_tracker_url.items()
            if other != tracker and other_ids & current_ids
        ]

    def has_key_for_token(self, token: str) -> bool:
        """Return whether the token's signing key is known. If not, the caller should fetch the trackers' keys again.

        Raises:
            Unauthorized: The token is malformed.
        """
        return Jws.parse(token).kid in self._public_keys

    def verify_link_ticket(self, token: str, now: float) -> LinkTicket:
        """Verify a link ticket at the Unix time `now`, and return its content.

        Raises:
            ForgedToken: The signature is wrong.
            Unauthorized: The token is not a ticket, is signed by an unknown key, or has expired.
        """
        return self._ticket_cache.get(token, now) or self._ticket_cache.put(token, self._parse_ticket(token, now))

    def verify_certificate(self, token: str, now: float) -> PublisherChainCertificate:
        """Verify a publisher's certificate at the Unix time `now`, and return its content.

        Raises:
            ForgedToken: The signature is wrong.
            Unauthorized: The token is not a certificate, is signed by an unknown key, or has expired.
        """
        return self._certificate_cache.get(token, now) or self._certificate_cache.put(
            token, self._parse_certificate(token, now)
        )

    def _parse_ticket(self, token: str, now: float) -> LinkTicket:
        claims, expires = self._verify_claims(token, TICKET_JWT_TYPE_AND_AUDIENCE, now)
        nodes = claims.get("nodes")
        if not isinstance(nodes, list) or not all(isinstance(node, str) and is_node_id(node) for node in nodes):
            raise invalid_token_error("the token's claim nodes must be two node IDs")
        distinct_nodes = frozenset(nodes)
        if len(nodes) != 2 or len(distinct_nodes) != 2:
            raise invalid_token_error("the token's claim nodes must be two node IDs")
        return LinkTicket(_read_stream_name_claim(claims), distinct_nodes, expires)

    def _parse_certificate(self, token: str, now: float) -> PublisherChainCertificate:
        claims, expires = self._verify_claims(token, CERTIFICATE_JWT_TYPE_AND_AUDIENCE, now)
        publisher = claims.get("publisher")
        if not isinstance(publisher, str):
            raise invalid_token_error("the token's claim publisher must be a string")
        try:
            key = Ed25519PublicKey.from_public_bytes(decode_base64url(require_string_claim(claims, "key")))
        except ValueError as error:
            raise invalid_token_error("the token's claim key must be an Ed25519 public key, base64url") from error
        if not is_node_id(node := require_string_claim(claims, "node")):
            raise invalid_token_error("the token's claim node must be a node ID")
        links_at = require_string_claim(claims, "links_at")
        stream = _read_stream_name_claim(claims)
        chain = derive_chain_id(stream, node, key.public_bytes_raw())
        return PublisherChainCertificate(
            stream_name=stream,
            chain_id=chain,
            public_key=key,
            publisher_client_id=publisher,
            node_id=node,
            link_url=links_at,
            expires_at=expires,
        )

    def _verify_claims(self, token: str, kind: tuple[str, str], now: float) -> tuple[dict[str, Any], float]:
        """Return a token's verified claims and expiry time. The signature is checked last, because that is slowest."""
        typ, audience = kind
        jws = Jws.parse(token)
        if jws.header.get("typ") != typ:
            raise invalid_token_error(f"the token is not a {typ}")
        key = self._public_keys.get(jws.kid or "")
        if key is None:
            raise invalid_token_error("the token is not signed by a tracker that this node knows")
        if require_string_claim(jws.claims, "iss") != JWT_ISSUER or require_string_claim(jws.claims, "aud") != audience:
            raise invalid_token_error("the token has the wrong issuer or audience")
        expires = validate_time_claims(jws.claims, now, MAX_CLOCK_SKEW_S)
        try:
            jws.verify(key, SIGNING_ALGORITHM)
        except Unauthorized as error:
            raise ForgedToken(error.description, www_authenticate_challenge=error.www_authenticate_challenge) from error
        return jws.claims, expires - MAX_CLOCK_SKEW_S


class _VerifiedTokenCache(Generic[T]):
    """Least-recently-used cache of the content of verified tokens, keyed by the token's hash."""

    def __init__(self, max_size: int) -> None:
        self._content_by_token_hash: LRUCache[bytes, T] = LRUCache(max_size)

    def get(self, token: str, now: float) -> T | None:
        """Return the token's cached content, or None if the token is not cached or has expired."""
        token_hash = hash_token(token)
        content = self._content_by_token_hash.get(token_hash)
        if content is None:
            return None
        if content.expires_at + MAX_CLOCK_SKEW_S <= now:
            del self._content_by_token_hash[token_hash]
            return None
        return content

    def put(self, token: str, content: T) -> T:
        """Cache and return the content of a verified token."""
        self._content_by_token_hash[hash_token(token)] = content
        return content


def _read_stream_name_claim(claims: Mapping[str, Any]) -> str:
    if not is_stream_name(stream := require_string_claim(claims, "stream")):
        raise invalid_token_error("the token's claim stream must be the name of a stream")
    return stream


@dataclass(frozen=True, slots=True)
class _Jwk:
    """The fields of a JSON Web Key that an Ed25519 key uses. Keys of other types may lack them."""

    kty: ShortIdentifierStr
    crv: ShortIdentifierStr = ""
    x: Any = None
    kid: Any = None


@dataclass(frozen=True, slots=True)
class _JwkSet:
    """The response to a tracker's `GET /keys`."""

    keys: Annotated[list[_Jwk], Field(max_length=_MAX_KEYS_PER_TRACKER)]


def _parse_public_keys(jwks: bytes | str) -> dict[str, Ed25519PublicKey]:
    """Return the Ed25519 keys of a JWK Set by key ID. Keys of other types are ignored (RFC 7517, section 5)."""
    keys = {}
    for index, jwk in enumerate(parse_json_into_dataclass(_JwkSet, jwks).keys):
        if (jwk.kty, jwk.crv) != ("OKP", "Ed25519"):
            continue
        try:
            key = Ed25519PublicKey.from_public_bytes(decode_base64url(jwk.x))
        except (TypeError, ValueError) as error:
            raise ProtocolError(f"keys[{index}].x: expected 32 bytes in base64url") from error
        # Otherwise one tracker could take the key ID of another.
        if jwk.kid != compute_jwk_thumbprint(encode_base64url(key.public_bytes_raw())):
            raise ProtocolError(f"keys[{index}].kid: expected the key's thumbprint")
        keys[jwk.kid] = key
    return keys
