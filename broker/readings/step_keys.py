"""The idempotency keys of a message's steps, by which a redelivery continues where a kill has interrupted it.

Only the last step has the message's own key. Each earlier one has a key `NAME:NUMBER` of the sender `STEP_SENDER`. The
name is a digest of the message's key, and the numbers rise. The request's fingerprint is `COUNT@TIME`: the number of
elements that are applied so far, in the order of their times, and the last of those times. Earlier versions store
these as ordinary receipts.

A post without a key of its sender names its steps after its content. A later post with the same content must apply in
full, so such steps are followed by an empty update with the fingerprint `FINISHED`, which deletes their receipts.
"""

from __future__ import annotations

import hashlib
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from typing import NamedTuple

from triplewire.broker.model import Elements, IdempotencyReceipt, Update

from .steps import sort_by_time

STEP_SENDER = "steps\N{NO-BREAK SPACE}"  # no client can register a name with a no-break space
FINISHED = "finished"


class Progress(NamedTuple):
    """The number in the key of a message's last applied step, and the indexes of the elements that remain."""

    last_number: int
    remaining_indexes: Sequence[int]


def derive_step_name(sender: str, key: str, fingerprint: str) -> str:
    """Return the name in the keys of a message's steps."""
    return hashlib.blake2b(f"{sender} {key} {fingerprint}".encode(errors="replace"), digest_size=16).hexdigest()


def find_step_name(message: Update) -> str:
    """Return the name in the keys of a message's steps, or an empty string if a repetition cannot be recognized."""
    if message.elements is not None and message.elements.content_digest:
        return derive_step_name(STEP_SENDER, "", message.elements.content_digest)
    if not message.idempotency_key:
        return ""
    return derive_step_name(message.sender_client_id, message.idempotency_key, message.request_digest)


def replace_with_step_key(step: Update, number: int, applied_count: int, last_time: datetime) -> Update:
    """Replace the message's key in a step that is not the last. `applied_count` includes that step's elements."""
    if not (name := find_step_name(step)):
        return step
    fingerprint = f"{applied_count}@{last_time.isoformat()}"
    return replace(step, sender_client_id=STEP_SENDER, idempotency_key=f"{name}:{number}", request_digest=fingerprint)


def build_finish(message: Update, number: int) -> Update:
    """Return the update that follows the steps of a message with a `content_digest`. `number` exceeds theirs."""
    key = f"{find_step_name(message)}:{number}"
    return Update(
        "INSERT DATA {}",
        idempotency_key=key,
        sender_client_id=STEP_SENDER,
        request_digest=FINISHED,
        author=message.author,
    )


def read_progress(last_step: IdempotencyReceipt, elements: Elements) -> Progress:
    """Return how far a redelivered message had got, from the receipt of its last applied step."""
    count_text, _, time_text = last_step.request_digest.partition("@")
    count = int(count_text)
    last_time = datetime.fromisoformat(time_text)
    # New settings can select other elements, so the time decides, and the count only among equal times. The time is
    # not found if it depends on the message's arrival.
    if last_time in elements.times:
        times = sorted(elements.times)
        count = min(max(count, bisect_left(times, last_time) + 1), bisect_right(times, last_time))
    return Progress(int(last_step.key.rpartition(":")[2]), sort_by_time(elements)[count:])
