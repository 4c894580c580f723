"""Stores the receipts of requests that had an idempotency key: in journal records, and in a checkpoint file.

A receipt is part of the record of its change, so it is exactly as durable as the change. The checkpoint,
`DIR/repeats.json`, holds all receipts up to one record. A start reads the checkpoint and the records after it, and the
journal retains those records. A directory in which no request ever had a key has no checkpoint.

The checkpoint has one JSON value per line: `{"record": SEQUENCE}`, then arrays of receipts. In a checkpoint of an
earlier version, the first line also has `"last": {"SENDER NAME": NUMBER}`, and no lines follow.

The last stored field of a receipt is the graph that a Graph Store write created, or an update's counts of quads as
`ADDED-REMOVED`. If the key's owner has a user tag (`broker/model/key_owners.py`), the tag follows in that field after a
space, and the sender is only the client ID.

In a record, the flag for a created graph is `0;AUTHOR` if the author is not the key's owner, as for an input.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from urllib.parse import quote, unquote

from triplewire.broker.model import IdempotencyReceipt, QuadCounts
from triplewire.broker.model.key_owners import format_key_owner, split_key_owner
from triplewire.broker.runtime.files import write_atomically

from .record import RECEIPT_CLIENT_SEPARATOR, split_receipt_and_client

RECEIPT_CHECKPOINT_FILE_NAME = "repeats.json"
NUMBERED_IDEMPOTENCY_KEY_REGEX = re.compile(r"([A-Za-z0-9_.~-]{1,64}):([0-9]{1,18})")
_QUAD_COUNTS_REGEX = re.compile(r"([0-9]{1,18})-([0-9]{1,18})")
_RECEIPTS_PER_JSON_LINE = 1000  # one call of the JSON codec holds the GIL


def encode_receipt_for_record(receipt: IdempotencyReceipt, author: str = "") -> str:
    """Encode a request's sender, idempotency key and outcome as the string that its journal record stores.

    The sequence number and the time are left out, because the record has them.
    """
    client_id, last_field = _encode_sender_and_last_field(receipt)
    sender, key = client_id, receipt.key
    if not NUMBERED_IDEMPOTENCY_KEY_REGEX.fullmatch(key):  # a colon marks a numbered key
        sender, key = quote(sender, safe=""), quote(key, safe="")
    created = f"{receipt.was_graph_created:d}"
    if author and author != client_id and not receipt.was_graph_created:
        created += f";{quote(author, safe='')}"
    details = f"{receipt.request_digest},{receipt.has_changed_dataset:d},{created},{quote(last_field, safe='')}"
    return (
        f"{details}{RECEIPT_CLIENT_SEPARATOR}{sender} {key}" if sender else f"{details}{RECEIPT_CLIENT_SEPARATOR}{key}"
    )


def decode_receipt_from_record(origin: str, sequence: int, time_ms: int) -> IdempotencyReceipt | None:
    """Decode a request's idempotency key and outcome from its journal record's `origin`, or return None if absent."""
    details, client = split_receipt_and_client(origin)
    sender, _, key = client.rpartition(" ")
    is_numbered = NUMBERED_IDEMPOTENCY_KEY_REGEX.fullmatch(key) is not None
    if not details:  # earlier versions stored numbered keys without details
        return IdempotencyReceipt(sender, key, "", sequence, time_ms) if is_numbered else None
    if not is_numbered:
        sender, key = unquote(sender), unquote(key)
    fingerprint, changed, created, graph = details.split(",", 3)
    receipt = IdempotencyReceipt(
        sender_client_id=sender,
        key=key,
        request_digest=fingerprint,
        journal_sequence_number=sequence,
        applied_at_ms=time_ms,
        has_changed_dataset=changed == "1",
        was_graph_created=created == "1",
        created_graph_iri=unquote(graph),
    )
    return _decode_last_field(receipt)


def read_author_of_receipt(details: str) -> str:
    """Return the author in a record's idempotency details, or an empty string if they name none."""
    return unquote(details.split(",", 3)[2].partition(";")[2]) if details else ""


def _encode_sender_and_last_field(receipt: IdempotencyReceipt) -> tuple[str, str]:
    counts = receipt.quad_counts
    last_field = receipt.created_graph_iri if counts is None else f"{counts.added}-{counts.removed}"
    client_id, user_tag = split_key_owner(receipt.sender_client_id)
    return client_id, f"{last_field} {user_tag}" if user_tag else last_field


def _decode_last_field(receipt: IdempotencyReceipt) -> IdempotencyReceipt:
    last_field, _, user_tag = receipt.created_graph_iri.partition(" ")
    if user_tag:
        owner = format_key_owner(receipt.sender_client_id, user_tag)
        receipt = receipt._replace(sender_client_id=owner, created_graph_iri=last_field)
    counts = _QUAD_COUNTS_REGEX.fullmatch(last_field)
    if counts is None:
        return receipt
    return receipt._replace(created_graph_iri="", quad_counts=QuadCounts(int(counts[1]), int(counts[2])))


def convert_legacy_key_counters(counters: Mapping[str, int]) -> list[IdempotencyReceipt]:
    """Convert the old storage format of `NAME:NUMBER` idempotency keys, the last number per name, to receipts."""
    receipts = []
    for label, number in counters.items():
        sender, _, name = label.rpartition(" ")
        receipts.append(IdempotencyReceipt(sender, f"{name}:{number}", has_changed_dataset=False))
    return receipts


def encode_receipts(receipts: Sequence[IdempotencyReceipt]) -> Iterator[bytes]:
    """Encode the idempotency keys and outcomes of requests as lines of JSON, without line ends."""
    for start in range(0, len(receipts), _RECEIPTS_PER_JSON_LINE):
        rows = []
        for receipt in receipts[start : start + _RECEIPTS_PER_JSON_LINE]:
            client_id, last_field = _encode_sender_and_last_field(receipt)
            rows.append((client_id, *receipt[1:-2], last_field))
        yield json.dumps(rows, separators=(",", ":")).encode()


def decode_receipts(line: bytes) -> list[IdempotencyReceipt]:
    """Decode the idempotency keys and outcomes of requests from one line of JSON that `encode_receipts` wrote.

    Raises:
        ValueError: The line does not hold receipts.
    """
    try:
        return [_decode_last_field(IdempotencyReceipt(*fields)) for fields in json.loads(line)]
    except TypeError as error:
        raise ValueError(repr(error)) from error


def write_receipt_checkpoint(directory: Path, sequence: int, receipts: Sequence[IdempotencyReceipt]) -> None:
    """Atomically write the file with the idempotency keys and outcomes of the requests up to record `sequence`.

    Raises:
        OSError: The file can't be written.
    """
    lines = [json.dumps({"record": sequence}).encode(), *encode_receipts(receipts)]
    write_atomically(directory / RECEIPT_CHECKPOINT_FILE_NAME, b"\n".join(lines))


def read_receipt_checkpoint(directory: Path) -> tuple[int, list[IdempotencyReceipt]]:
    """Read the file of saved idempotency keys. Return the last sequence number that it covers, and its entries.

    Raises:
        OSError: The file can't be read, or does not exist.
        ValueError: The file is damaged.
    """
    with (directory / RECEIPT_CHECKPOINT_FILE_NAME).open("rb") as file:
        try:
            header = json.loads(file.readline())
            receipts = convert_legacy_key_counters(header.get("last", {}))
            for line in file:
                receipts += decode_receipts(line)
            return int(header["record"]), receipts
        except (KeyError, TypeError, AttributeError) as error:
            raise ValueError(repr(error)) from error


def read_checkpoint_sequence_number(directory: Path) -> int | None:
    """Return the last sequence number that the file of saved idempotency keys covers.

    Return 0 if the file is damaged, and None if there is no file.
    """
    try:
        with (directory / RECEIPT_CHECKPOINT_FILE_NAME).open("rb") as file:
            return int(json.loads(file.readline())["record"])
    except FileNotFoundError:
        return None
    except (OSError, ValueError, KeyError, TypeError):
        return 0
