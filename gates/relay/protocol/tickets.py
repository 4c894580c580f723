"""What a tracker signs and a node verifies: tickets, which let two nodes have a link for a stream, and chains' certificates.

Both are JSON Web Tokens signed by an Ed25519 key (RFC 8037), and neither can be taken for the other: they differ in
`typ` and in `aud`.

::

    ticket       {"typ":"tw-link+jwt"}   {"stream","nodes":[a,b],"epoch","iss","aud","iat","exp"}
    certificate  {"typ":"tw-chain+jwt"}  {"stream","key","publisher","node","links_at","iss","aud","iat","exp"}

A node trusts the trackers that it is told of, and has their public keys from `GET /keys`.  A token is verified once and
remembered by its hash, as one certificate comes to a node over each of its links.
"""

from __future__ import annotations

import base64
import hashlib
import itertools
import json
import logging
import time
from collections import OrderedDict
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated, Any, Generic, TypeVar

import jwt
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
from triplewire.broker.runtime.files import write_atomically
from triplewire.broker.security.claims import check_times, text
from triplewire.broker.security.jws import Jws, refused

from .documents import ShortName, is_node_id, parse_document
from .parcels import chain_name

log = logging.getLogger("triplewire.gates.relay")

ALGORITHM = "EdDSA"
ISSUER = "triplewire-tracker"
TICKET = ("tw-link+jwt", "triplewire-links")  # typ and aud
CERTIFICATE = ("tw-chain+jwt", "triplewire-chains")
_FILE = "tracker-key.pem"

LEEWAY_S = 30.0  # how far the clocks of a tracker and a node may differ
_MOST_KEYS = 16  # of one tracker

T = TypeVar("T", "Ticket", "Certificate")


class TrackerKey:
    """The key that a tracker signs with; `kid` is its thumbprint (RFC 7638)."""

    def __init__(self, private: Ed25519PrivateKey, now: Callable[[], float] = time.time) -> None:
        self._private = private
        self._now = now
        self._x = encoded(private.public_key().public_bytes_raw())
        self.kid = thumbprint(self._x)

    @classmethod
    def open(cls, directory: Path | None, now: Callable[[], float] = time.time) -> TrackerKey:
        """The key that is kept in a directory, made where there is none; without a directory one for this process only.

        Raises:
            ConfigError: the file is no such key, or can't be read or written.
        """
        if directory is None:
            return cls(Ed25519PrivateKey.generate(), now)
        path = directory / _FILE
        try:
            if path.exists():
                return cls(_load(path), now)
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            private = Ed25519PrivateKey.generate()
            pem = private.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
            write_atomically(path, pem, private=True)
        except OSError as error:
            raise ConfigError(f"tracker.data: the key can't be kept: {error}") from error
        return cls(private, now)

    def ticket(self, stream: str, a: str, b: str, epoch: str, expires: float) -> str:
        """For a link between two nodes; `expires` in seconds since the epoch."""
        return self._signed(TICKET, expires, {"stream": stream, "nodes": sorted((a, b)), "epoch": epoch})

    def certificate(  # noqa: PLR0913, PLR0917 - what a certificate says
        self, stream: str, key: bytes, publisher: str, node: str, links_at: str, expires: float
    ) -> str:
        """Of the chain whose parcels are signed by the Ed25519 `key` (32 bytes); see `chain_name`."""
        claims = {
            "stream": stream,
            "key": encoded(key),
            "publisher": publisher,
            "node": node,
            "links_at": links_at,
        }
        return self._signed(CERTIFICATE, expires, claims)

    def jwks(self) -> dict[str, list[dict[str, str]]]:
        """The public key as a JWK Set (RFC 7517, 5; RFC 8037, 2)."""
        key = {"kty": "OKP", "crv": "Ed25519", "x": self._x, "use": "sig", "alg": ALGORITHM, "kid": self.kid}
        return {"keys": [key]}

    def _signed(self, kind: tuple[str, str], expires: float, claims: dict[str, Any]) -> str:
        typ, audience = kind
        # With its parts of a second: which of two certificates is the newer one is told by its end
        times = {"iat": round(self._now(), 3), "exp": round(expires, 3)}
        return jwt.encode(
            {"iss": ISSUER, "aud": audience, **times, **claims},
            self._private,
            algorithm=ALGORITHM,
            headers={"kid": self.kid, "typ": typ},
        )


def encoded(data: bytes) -> str:
    """In base64url without padding (RFC 7515, 2)."""
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode("ascii")


def decoded(word: str) -> bytes:
    """From base64url without padding.  Raises ValueError."""
    return base64.b64decode(word + "=" * (-len(word) % 4), altchars=b"-_", validate=True)


def thumbprint(x: str) -> str:
    """The kid of an Ed25519 key: `x` is its 32 bytes, base64url."""
    # RFC 7638, 3.2 with RFC 8037, 2: these members in this order
    canonical = json.dumps({"crv": "Ed25519", "kty": "OKP", "x": x}, separators=(",", ":"))
    return encoded(hashlib.sha256(canonical.encode("ascii")).digest())


def _load(path: Path) -> Ed25519PrivateKey:
    if path.stat().st_mode & 0o077:
        path.chmod(0o600)
        log.warning("%s was open to others: now it is not", path)
    try:
        key = load_pem_private_key(path.read_bytes(), password=None)
    except (TypeError, ValueError) as error:
        raise ConfigError(f"{path} is no private key in PEM form, or is encrypted") from error
    if not isinstance(key, Ed25519PrivateKey):
        raise ConfigError(f"{path} is no Ed25519 key")
    return key


class Forged(Unauthorized):
    """A token that names a key which has not signed it: who believes none such passes none on."""


@dataclass(frozen=True, slots=True)
class Ticket:
    """That two nodes may have a link for a stream; `expires` in seconds since the epoch."""

    stream: str
    nodes: frozenset[str]
    expires: float


@dataclass(frozen=True, slots=True)
class Certificate:
    """Whose a chain is: what is signed by `key` and bears `chain` (see `chain_name`) was published by `publisher` at `node`.

    `publisher` is a client's id, "" where nobody had to say who they are; `links_at` is where the node takes links.
    """

    stream: str
    chain: bytes
    key: Ed25519PublicKey = field(repr=False)
    publisher: str
    node: str
    links_at: str
    expires: float


class TrackerKeys:
    """The public keys of the trackers that a node trusts, and what they have signed; `remembered` tokens of each kind.

    A tracker is named by its URL; one that has several has the same keys under each.
    """

    def __init__(self, remembered: int = 10_000) -> None:
        self._keys: dict[str, Ed25519PublicKey] = {}  # by kid
        # By tracker: the kids that it has, and those that it had before
        self._kids: dict[str, tuple[frozenset[str], frozenset[str]]] = {}
        self._tickets: _Remembered[Ticket] = _Remembered(remembered)
        self._certificates: _Remembered[Certificate] = _Remembered(remembered)

    def add(self, jwks: Mapping[str, Any] | bytes | str, tracker: str) -> None:
        """A tracker's keys, in the place of those that it had before the last.

        The last ones stay, as what they have signed is about until it expires.

        Raises:
            ProtocolError: it is no JWK Set, or none with a key of ours.
        """
        found = _parse_public_keys(jwks if isinstance(jwks, bytes | str) else json.dumps(jwks))
        if not found:
            raise ProtocolError("keys: there is no Ed25519 key")
        newest, _ = self._kids.get(tracker, (frozenset(), frozenset()))
        if newest != found.keys():
            self._kids[tracker] = frozenset(found), newest
        kids = frozenset().union(*itertools.chain.from_iterable(self._kids.values()))
        self._keys = {kid: key for kid, key in {**self._keys, **found}.items() if kid in kids}

    def same(self, tracker: str) -> list[str]:
        """The other names of a tracker: those that have a key of its own now."""
        newest, _ = self._kids.get(tracker, (frozenset(), frozenset()))
        return [other for other, (theirs, _) in self._kids.items() if other != tracker and theirs & newest]

    def knows(self, token: str) -> bool:
        """Whether the key that a token names is known; if not, its tracker's keys should be asked for anew.

        Raises:
            Unauthorized: it is no token.
        """
        return Jws.parse(token).kid in self._keys

    def ticket(self, token: str, now: float) -> Ticket:
        """What a ticket says; `now` in seconds since the epoch.

        Raises:
            Unauthorized: it is no ticket, is signed by nobody whom we trust, or has expired; Forged, see there.
        """
        return self._tickets.get(token, now) or self._tickets.put(token, self._ticket(token, now))

    def certificate(self, token: str, now: float) -> Certificate:
        """What a chain's certificate says; `now` in seconds since the epoch.

        Raises:
            Unauthorized: it is no certificate, is signed by nobody whom we trust, or has expired; Forged, see there.
        """
        return self._certificates.get(token, now) or self._certificates.put(
            token, self._certificate(token, now)
        )

    def _ticket(self, token: str, now: float) -> Ticket:
        claims, expires = self._verified(token, TICKET, now)
        nodes = claims.get("nodes")
        if not isinstance(nodes, list) or not all(
            isinstance(node, str) and is_node_id(node) for node in nodes
        ):
            raise refused("the token's claim nodes must be two nodes' ids")
        both = frozenset(nodes)
        if len(nodes) != 2 or len(both) != 2:
            raise refused("the token's claim nodes must be two nodes' ids")
        return Ticket(_stream(claims), both, expires)

    def _certificate(self, token: str, now: float) -> Certificate:
        claims, expires = self._verified(token, CERTIFICATE, now)
        publisher = claims.get("publisher")
        if not isinstance(publisher, str):
            raise refused("the token's claim publisher must be a text")
        try:
            key = Ed25519PublicKey.from_public_bytes(decoded(text(claims, "key")))
        except ValueError as error:
            raise refused("the token's claim key must be an Ed25519 public key, base64url") from error
        if not is_node_id(node := text(claims, "node")):
            raise refused("the token's claim node must be a node's id")
        links_at = text(claims, "links_at")
        stream = _stream(claims)
        chain = chain_name(stream, node, key.public_bytes_raw())
        return Certificate(stream, chain, key, publisher, node, links_at, expires)

    def _verified(self, token: str, kind: tuple[str, str], now: float) -> tuple[dict[str, Any], float]:
        """A token's claims, and when it ends; the signature is looked at last, as that takes the longest."""
        typ, audience = kind
        jws = Jws.parse(token)
        if jws.header.get("typ") != typ:
            raise refused(f"the token is no {typ}")
        key = self._keys.get(jws.kid or "")
        if key is None:
            raise refused("the token is signed by no tracker that this node knows")
        if text(jws.claims, "iss") != ISSUER or text(jws.claims, "aud") != audience:
            raise refused("the token is another issuer's, or for another audience")
        expires = check_times(jws.claims, now, LEEWAY_S)
        try:
            jws.verify(key, ALGORITHM)
        except Unauthorized as error:
            raise Forged(error.description, challenge=error.challenge) from error
        return jws.claims, expires - LEEWAY_S


class _Remembered(Generic[T]):
    """What tokens said that were verified, by their hashes; the one that was not asked for the longest goes first."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._by_hash: OrderedDict[bytes, T] = OrderedDict()

    def get(self, token: str, now: float) -> T | None:
        """None where it was not verified before, or has expired."""
        name = _hash(token)
        found = self._by_hash.get(name)
        if found is None:
            return None
        if found.expires + LEEWAY_S <= now:
            del self._by_hash[name]
            return None
        self._by_hash.move_to_end(name)
        return found

    def put(self, token: str, said: T) -> T:
        """Remember; returns the same."""
        self._by_hash[_hash(token)] = said
        if len(self._by_hash) > self._most:
            self._by_hash.popitem(last=False)
        return said


def _hash(token: str) -> bytes:
    return hashlib.sha256(token.encode("utf-8", "surrogatepass")).digest()


def _stream(claims: Mapping[str, Any]) -> str:
    if not is_stream_name(stream := text(claims, "stream")):
        raise refused("the token's claim stream must be the name of a stream")
    return stream


@dataclass(frozen=True, slots=True)
class _Jwk:
    """The fields of a JSON Web Key that an Ed25519 key uses. Keys of other types may lack them."""

    kty: ShortName
    crv: ShortName = ""
    x: Any = None
    kid: Any = None


@dataclass(frozen=True, slots=True)
class _JwkSet:
    """The response to a tracker's `GET /keys`."""

    keys: Annotated[list[_Jwk], Field(max_length=_MOST_KEYS)]


def _parse_public_keys(jwks: bytes | str) -> dict[str, Ed25519PublicKey]:
    """Return the Ed25519 keys of a JWK Set by key ID. Keys of other types are ignored (RFC 7517, section 5)."""
    keys = {}
    for index, jwk in enumerate(parse_document(_JwkSet, jwks).keys):
        if (jwk.kty, jwk.crv) != ("OKP", "Ed25519"):
            continue
        try:
            key = Ed25519PublicKey.from_public_bytes(decoded(jwk.x))
        except (TypeError, ValueError) as error:
            raise ProtocolError(f"keys[{index}].x: expected 32 bytes in base64url") from error
        # Otherwise one tracker could take the key ID of another.
        if jwk.kid != thumbprint(encoded(key.public_bytes_raw())):
            raise ProtocolError(f"keys[{index}].kid: expected the key's thumbprint")
        keys[jwk.kid] = key
    return keys
