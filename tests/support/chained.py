"""Parcels for tests: sealed ones, and ones whose items and signature are only as long as such."""

from __future__ import annotations

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from triplewire.broker.errors import ProtocolError
from triplewire.broker.wire.items import Item
from triplewire.gates.relay.protocol.parcels import LIMITS, Parcel, read_at, seal

CHAIN = bytes(range(8))
KEY = Ed25519PrivateKey.from_private_bytes(bytes(32))


def items(first: int, count: int, body: bytes = b"<a> <b> <c> .") -> list[Item]:
    """Those with the numbers from `first` on."""
    return [Item(f"e{number}", "src-1", "text/turtle", body) for number in range(first, first + count)]


def sealed(first: int = 1, count: int = 1, chain: bytes = CHAIN, body: bytes = b"<a> <b> <c> .") -> Parcel:
    """A parcel of the key KEY."""
    return seal(chain, first, items(first, count, body), KEY)


def unsigned(first: int, count: int = 1, chain: bytes = CHAIN, size: int = 100) -> Parcel:
    """Only its numbers and its size matter."""
    return Parcel(chain, first, count, bytes(size), 20)


def chain_of(number: int) -> bytes:
    """The name of one of several chains."""
    return number.to_bytes(8, "big")


def read(data, limits=LIMITS):
    """The parcel that these bytes are, and nothing behind it; its items are not looked at, nor its signature.

    Raises:
        ProtocolError: it is none, or over a limit; says what and at which byte.
    """
    parcel, end = read_at(data, 0, limits)
    if end != len(data):
        raise ProtocolError(
            f"a parcel: {len(data) - end} bytes behind its signature, which ends at byte {end}"
        )
    return parcel
