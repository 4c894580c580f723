"""Stores the receipts of requests that had an idempotency key: in journal records, and in a checkpoint file.

A receipt is part of the record of its change, so it is exactly as durable as the change. The checkpoint,
`DIR/repeats.json`, holds all receipts up to one record. A start reads the checkpoint and the records after it, and the
journal retains those records. A directory in which no request ever had a key has no checkpoint.

The checkpoint has one JSON value per line: `{"record": SEQUENCE}`, then arrays of receipts. In a checkpoint of an earlier
version, the first line also has `"last": {"SENDER NAME": NUMBER}`, and no lines follow.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from urllib.parse import quote, unquote

from triplewire.broker.model import Receipt
from triplewire.broker.runtime.files import write_atomically

from .record import RECEIPT_SEPARATOR, split_origin

CHECKPOINT_NAME = "repeats.json"
NUMBERED_KEY = re.compile(r"([A-Za-z0-9_.~-]{1,64}):([0-9]{1,18})")
_RECEIPTS_PER_LINE = 1000  # one call of the JSON codec holds the GIL


def encode_origin(receipt: Receipt) -> str:
    """Encode a receipt as the origin of a record, which has the sequence number and the time itself."""
    sender, key = receipt.sender, receipt.key
    if not NUMBERED_KEY.fullmatch(key):  # a colon marks a numbered key
        sender, key = quote(sender, safe=""), quote(key, safe="")
    details = f"{receipt.fingerprint},{receipt.changed:d},{receipt.created:d},{quote(receipt.graph, safe='')}"
    return f"{details}{RECEIPT_SEPARATOR}{sender} {key}" if sender else f"{details}{RECEIPT_SEPARATOR}{key}"


def decode_origin(origin: str, sequence: int, time_ms: int) -> Receipt | None:
    """Return the receipt in the origin of a record, or None if the request had no key."""
    details, client = split_origin(origin)
    sender, _, key = client.rpartition(" ")
    is_numbered = NUMBERED_KEY.fullmatch(key) is not None
    if not details:  # earlier versions stored numbered keys without details
        return Receipt(sender, key, "", sequence, time_ms) if is_numbered else None
    if not is_numbered:
        sender, key = unquote(sender), unquote(key)
    fingerprint, changed, created, graph = details.split(",", 3)
    return Receipt(
        sender, key, fingerprint, sequence, time_ms, changed == "1", created == "1", unquote(graph)
    )


def receipts_from_counters(counters: Mapping[str, int]) -> list[Receipt]:
    """Convert the last number of each name, which is all that earlier versions stored, to receipts."""
    receipts = []
    for label, number in counters.items():
        sender, _, name = label.rpartition(" ")
        receipts.append(Receipt(sender, f"{name}:{number}", changed=False))
    return receipts


def encode_receipts(receipts: Sequence[Receipt]) -> Iterator[bytes]:
    """Encode receipts as lines of JSON, without line ends."""
    for start in range(0, len(receipts), _RECEIPTS_PER_LINE):
        yield json.dumps(receipts[start : start + _RECEIPTS_PER_LINE], separators=(",", ":")).encode()


def decode_receipts(line: bytes) -> list[Receipt]:
    """Decode one line of `encode_receipts`.

    Raises:
        ValueError, TypeError: The line does not hold receipts.
    """
    return [Receipt(*fields) for fields in json.loads(line)]


def write_checkpoint(directory: Path, sequence: int, receipts: Sequence[Receipt]) -> None:
    """Replace the checkpoint atomically with the receipts up to the record `sequence`.

    Raises:
        OSError: The file can't be written.
    """
    lines = [json.dumps({"record": sequence}).encode(), *encode_receipts(receipts)]
    write_atomically(directory / CHECKPOINT_NAME, b"\n".join(lines))


def read_checkpoint(directory: Path) -> tuple[int, list[Receipt]]:
    """Return the last record that the checkpoint covers, and the receipts.

    Raises:
        OSError: The file can't be read, or does not exist.
        ValueError: The file is damaged.
    """
    with (directory / CHECKPOINT_NAME).open("rb") as file:
        try:
            header = json.loads(file.readline())
            receipts = receipts_from_counters(header.get("last", {}))
            for line in file:
                receipts += decode_receipts(line)
            return int(header["record"]), receipts
        except (KeyError, TypeError, AttributeError) as error:
            raise ValueError(repr(error)) from error


def read_checkpoint_sequence(directory: Path) -> int | None:
    """Return the last record that the checkpoint covers: 0 if the file is damaged, and None if there is no file."""
    try:
        with (directory / CHECKPOINT_NAME).open("rb") as file:
            return int(json.loads(file.readline())["record"])
    except FileNotFoundError:
        return None
    except (OSError, ValueError, KeyError, TypeError):
        return 0
