"""Builders of batches for tests: properly signed ones, and placeholders that only have numbers and a size."""

from __future__ import annotations

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from triplewire.broker.errors import ProtocolError
from triplewire.broker.wire.items import Item
from triplewire.gates.relay.protocol.signed_batches import (
    DEFAULT_BATCH_LIMITS,
    SignedBatch,
    read_batch,
    sign_batch,
)

CHAIN = bytes(range(8))
KEY = Ed25519PrivateKey.from_private_bytes(bytes(32))


def numbered_events(first: int, count: int, body: bytes = b"<a> <b> <c> .") -> list[Item]:
    """Return `count` events whose IDs are numbered from `first`."""
    return [Item(f"e{number}", "src-1", "text/turtle", body) for number in range(first, first + count)]


def signed_batch(first: int = 1, count: int = 1, chain: bytes = CHAIN, body: bytes = b"<a> <b> <c> .") -> SignedBatch:
    """Return a batch signed with `KEY`."""
    return sign_batch(chain, first, numbered_events(first, count, body), KEY)


def placeholder_batch(first: int, count: int = 1, chain: bytes = CHAIN, size: int = 100) -> SignedBatch:
    """Return a batch without real content, for tests that need only its numbers and size."""
    return SignedBatch(chain, first, count, bytes(size), 20)


def make_chain_id(number: int) -> bytes:
    """Return a distinct chain ID for each number."""
    return number.to_bytes(8, "big")


def read_whole_batch(data, limits=DEFAULT_BATCH_LIMITS):
    """Read a batch that fills all of `data`, without checking its events or signature.

    Raises:
        ProtocolError: The batch is malformed, exceeds a limit, or is followed by more bytes.
    """
    batch, end = read_batch(data, 0, limits)
    if end != len(data):
        raise ProtocolError(f"{len(data) - end} bytes follow the signature, which ends at byte {end}")
    return batch
