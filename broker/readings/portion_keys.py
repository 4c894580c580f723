"""The idempotency keys of a message's portions, by which a redelivery continues where a kill has interrupted it.

Only the last portion has the message's own key. Each earlier one has a key `NAME:NUMBER` of the sender
`PORTION_SENDER`. The name is a digest of the message's key, and the numbers rise. The request's fingerprint is
`COUNT@TIME`: the number of elements that are applied so far, in the order of their times, and the last of those times.

A post without a key of its sender names its portions after its content. A later post with the same content must apply
in full, so such portions are followed by an empty update with the fingerprint `FINISHED`, which deletes their receipts.
"""

from __future__ import annotations

import hashlib
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from typing import NamedTuple

from triplewire.broker.model import Elements, IdempotencyReceipt, Update

from .portions import sort_by_time

PORTION_SENDER = "steps\N{NO-BREAK SPACE}"  # no client can register a name with a no-break space
FINISHED = "finished"


class Progress(NamedTuple):
    """The number in the key of a message's last applied portion, and the indexes of the elements that remain."""

    last_number: int
    remaining_indexes: Sequence[int]


def derive_portion_name(sender: str, key: str, fingerprint: str) -> str:
    """Return the name in the keys of a message's portions."""
    return hashlib.blake2b(f"{sender} {key} {fingerprint}".encode(errors="replace"), digest_size=16).hexdigest()


def find_portion_name(message: Update) -> str:
    """Return the name in the keys of a message's portions, or an empty string if a repetition cannot be recognized."""
    if message.elements is not None and message.elements.content_digest:
        return derive_portion_name(PORTION_SENDER, "", message.elements.content_digest)
    if not message.idempotency_key:
        return ""
    return derive_portion_name(message.sender_client_id, message.idempotency_key, message.request_digest)


def replace_with_portion_key(portion: Update, number: int, applied_count: int, last_time: datetime) -> Update:
    """Replace the message's key in a portion that is not the last. `applied_count` includes that portion's elements."""
    if not (name := find_portion_name(portion)):
        return portion
    fingerprint = f"{applied_count}@{last_time.isoformat()}"
    return replace(
        portion, sender_client_id=PORTION_SENDER, idempotency_key=f"{name}:{number}", request_digest=fingerprint
    )


def build_finish(message: Update, number: int) -> Update:
    """Return the update that follows the portions of a message with a `content_digest`. `number` exceeds theirs."""
    key = f"{find_portion_name(message)}:{number}"
    return Update(
        "INSERT DATA {}",
        idempotency_key=key,
        sender_client_id=PORTION_SENDER,
        request_digest=FINISHED,
        author=message.author,
    )


def read_progress(last_portion: IdempotencyReceipt, elements: Elements) -> Progress:
    """Return how far a redelivered message had got, from the receipt of its last applied portion."""
    count_text, _, time_text = last_portion.request_digest.partition("@")
    count = int(count_text)
    last_time = datetime.fromisoformat(time_text)
    # New settings can select other elements, so the time decides, and the count only among equal times. The time is
    # not found if it depends on the message's arrival.
    if last_time in elements.times:
        times = sorted(elements.times)
        count = min(max(count, bisect_left(times, last_time) + 1), bisect_right(times, last_time))
    return Progress(int(last_portion.key.rpartition(":")[2]), sort_by_time(elements)[count:])
