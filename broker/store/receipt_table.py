"""The receipts of applied requests in memory, by sender and idempotency key.

There are two kinds of keys:

- An opaque key, such as a UUID, has one receipt, which expires after `idempotency.keep_s`.
- A numbered key, `NAME:NUMBER`, comes from a sender that counts up. A name needs only its latest receipts, because no
  request with a lower number may be applied any more. So a fast sender takes constant space, and its receipts never
  expire. The most recent senders keep enough receipts for the retry of a whole bundle.

The users of an identity provider are separate senders (`broker/model/key_owners.py`), but version 0.6 names only their
client. A receipt that such a broker has stored, and a request that it has forwarded, can therefore be from any user of
that client. Either counts as the same request if the key and the fingerprint agree, so that no retry is applied twice.
"""

from __future__ import annotations

import hashlib
import time
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import chain
from typing import Generic, NamedTuple, TypeVar

from triplewire.broker.config import IdempotencyConfig
from triplewire.broker.errors import IdempotencyKeyOutOfOrder, IdempotencyKeyReused
from triplewire.broker.journal.receipts import NUMBERED_IDEMPOTENCY_KEY_REGEX
from triplewire.broker.model import IdempotencyReceipt
from triplewire.broker.model.key_owners import split_key_owner
from triplewire.broker.readings.portion_keys import FINISHED, PORTION_SENDER, derive_portion_name
from triplewire.broker.wire.bundles import MAX_BUNDLE_UPDATES

MAX_NUMBERED_KEY_PREFIXES = 10_000
MAX_RECEIPTS_PER_KEY_PREFIX = 10
MAX_BUSY_KEY_PREFIXES = 1000
# If Kafka rolls a whole bundle back, the receipt of the update before it must still be there.
MAX_RECEIPTS_PER_BUSY_KEY_PREFIX = MAX_BUNDLE_UPDATES + 1
_MAX_FINISHED_PORTION_NAMES = 200
_EXPIRED_RECEIPT_PURGE_INTERVAL_MS = 60_000

_Value = TypeVar("_Value")


class PerSenderFairCache(Generic[_Value]):
    """A bounded cache that request senders share. When full, it evicts the oldest entry of the largest sender."""

    def __init__(self, capacity: int) -> None:
        self._capacity = capacity
        self._total_entry_count = 0
        self._entries_by_sender: dict[str, OrderedDict[str, _Value]] = {}
        # Finds the largest sender in constant time. The inner dictionaries are ordered sets.
        self._senders_by_entry_count: dict[int, OrderedDict[str, None]] = {}
        self._largest_sender_entry_count = 0

    def has_sender(self, sender: str) -> bool:
        """Return whether a sender has any entry."""
        return sender in self._entries_by_sender

    def get(self, sender: str, key: str) -> _Value | None:
        """Return the value of a sender's key, or None."""
        entries = self._entries_by_sender.get(sender)
        return None if entries is None else entries.get(key)

    def put(self, sender: str, key: str, value: _Value) -> None:
        """Store a value as the sender's newest entry."""
        entries = self._entries_by_sender.get(sender)
        if entries is None:
            entries = self._entries_by_sender[sender] = OrderedDict()
        old_size = len(entries)
        entries.pop(key, None)  # not `move_to_end`, which `values` would not see
        entries[key] = value
        if len(entries) > old_size:
            self._update_sender_entry_count(sender, old_size, len(entries))
        if self._total_entry_count > self._capacity:
            largest = next(iter(self._senders_by_entry_count[self._largest_sender_entry_count]))
            self.remove(largest, next(iter(self._entries_by_sender[largest])))

    def remove(self, sender: str, key: str) -> None:
        """Remove a sender's key, if it is present."""
        entries = self._entries_by_sender.get(sender)
        if entries is not None and key in entries:
            del entries[key]
            self._update_sender_entry_count(sender, len(entries) + 1, len(entries))
            if not entries:
                del self._entries_by_sender[sender]

    def remove_oldest_while(self, condition: Callable[[_Value], bool]) -> None:
        """Remove the entries of each sender, oldest first, until one does not meet the condition."""
        for sender, entries in list(self._entries_by_sender.items()):
            while entries and condition(entries[key := next(iter(entries))]):
                self.remove(sender, key)

    def values(self) -> Iterator[_Value]:
        """Iterate over all values, those of each sender from the oldest to the newest."""
        # The core waits for this, and an OrderedDict's own iterator looks each key up again
        return chain.from_iterable(map(dict.values, self._entries_by_sender.values()))

    def _update_sender_entry_count(self, sender: str, old_size: int, new_size: int) -> None:
        """Record that a sender has gained or lost one entry."""
        self._total_entry_count += new_size - old_size
        if old_size:
            del self._senders_by_entry_count[old_size][sender]
            if not self._senders_by_entry_count[old_size]:
                del self._senders_by_entry_count[old_size]
        if new_size:
            self._senders_by_entry_count.setdefault(new_size, OrderedDict())[sender] = None
        if (
            new_size > self._largest_sender_entry_count
            or self._largest_sender_entry_count not in self._senders_by_entry_count
        ):
            self._largest_sender_entry_count = new_size


class _NumberedKey(NamedTuple):
    name: str
    number: int


def _parse_numbered_key(key: str) -> _NumberedKey | None:
    """Split a key `NAME:NUMBER`, or return None. Padded numbers count separately, so `a:01` is not `a:1`."""
    match = NUMBERED_IDEMPOTENCY_KEY_REGEX.fullmatch(key)
    if match is None:
        return None
    name, digits = match.groups()
    is_padded = len(digits) > 1 and digits.startswith("0")
    return _NumberedKey(f"{name}({len(digits)} digits)" if is_padded else name, int(digits))


class IdempotencyReceiptTable:
    """The outcomes of applied requests, by sender and idempotency key. The table is not thread-safe."""

    def __init__(self, config: IdempotencyConfig, clock: Callable[[], float] = time.time) -> None:
        self._retention_ms = config.keep_s * 1000
        self._clock = clock
        self._receipts_by_opaque_key: PerSenderFairCache[IdempotencyReceipt] = PerSenderFairCache(config.keys)
        self._receipts_by_key_prefix: PerSenderFairCache[dict[int, IdempotencyReceipt]] = PerSenderFairCache(
            MAX_NUMBERED_KEY_PREFIXES
        )
        self._busy_key_prefixes: OrderedDict[tuple[str, str], None] = OrderedDict()  # each with its sender
        self._users_by_client: dict[str, set[str]] = {}  # the senders that have a user tag
        self._next_purge_at_ms = 0
        self._finished_portion_names: dict[str, None] = {}  # an ordered set

    def find(self, sender: str, key: str, fingerprint: str) -> IdempotencyReceipt | None:
        """Return the stored outcome of the request with this sender and idempotency key, or None if it is new.

        An empty fingerprint marks a key that the broker has made itself, as for a message of an input. Inputs repeat
        whole runs of such keys in order, so any number below the highest counts as applied.

        Raises:
            IdempotencyKeyReused: The sender used the key for a different request.
            IdempotencyKeyOutOfOrder: The key is numbered, has no receipt, and a higher number was applied.
        """
        client_id, user_tag = split_key_owner(sender)
        if not user_tag:
            users = self._users_by_client.get(client_id)
            receipt = self._find_retry(users, key, fingerprint) if users else None
            return receipt or self._find_of_sender(sender, key, fingerprint)
        receipt = self._find_retry([client_id], key, fingerprint) or self._find_of_sender(sender, key, fingerprint)
        if receipt is None:
            with suppress(IdempotencyKeyReused):  # another user's request
                # This lookup refuses a numbered key that is so low that its receipt is no longer kept.
                return self._find_of_sender(client_id, key, fingerprint)
        return receipt

    @property
    def has_portions(self) -> bool:
        """Whether any portion of a message has a receipt."""
        return self._receipts_by_key_prefix.has_sender(PORTION_SENDER)

    def find_last_portion(self, name: str) -> IdempotencyReceipt | None:
        """Return the receipt of the last applied portion whose key has this name, or None."""
        receipts = self._receipts_by_key_prefix.get(PORTION_SENDER, name)
        return receipts[max(receipts)] if receipts else None

    def _find_retry(self, senders: Iterable[str], key: str, fingerprint: str) -> IdempotencyReceipt | None:
        """Return the receipt of the same request from any of `senders`. Ignore conflicts with their other requests."""
        for sender in senders:
            with suppress(IdempotencyKeyReused, IdempotencyKeyOutOfOrder):
                if receipt := self._find_of_sender(sender, key, fingerprint):
                    return receipt
        return None

    def _find_of_sender(self, sender: str, key: str, fingerprint: str) -> IdempotencyReceipt | None:
        if numbered := _parse_numbered_key(key):
            try:
                receipt = self._find_by_numbered_key(sender, numbered.name, numbered.number)
            except IdempotencyKeyOutOfOrder:
                if fingerprint:
                    raise
                return IdempotencyReceipt(sender, key, has_changed_dataset=False)
        else:
            receipt = self._receipts_by_opaque_key.get(sender, key)
            if receipt is not None and self._is_expired(receipt):
                return None
        if receipt is not None and receipt.request_digest and receipt.request_digest != fingerprint:
            raise IdempotencyKeyReused(
                f"the Idempotency-Key {key!r} was already used for a different request, so this request was not "
                "applied; send it with a new key"
            )
        return receipt

    def add(self, receipt: IdempotencyReceipt) -> None:
        """Store the outcome of an applied request under its sender and idempotency key."""
        if (receipt.sender_client_id, receipt.request_digest) == (PORTION_SENDER, FINISHED):
            self._remove_portions(receipt.key.rpartition(":")[0])
            return
        if receipt.applied_at_ms >= self._next_purge_at_ms:
            self._purge()
            self._next_purge_at_ms = receipt.applied_at_ms + _EXPIRED_RECEIPT_PURGE_INTERVAL_MS
        client_id, user_tag = split_key_owner(receipt.sender_client_id)
        if user_tag:
            self._users_by_client.setdefault(client_id, set()).add(receipt.sender_client_id)
        if numbered := _parse_numbered_key(receipt.key):
            receipts = self._receipts_by_key_prefix.get(receipt.sender_client_id, numbered.name) or {}
            receipts[numbered.number] = receipt
            if len(receipts) > MAX_RECEIPTS_PER_BUSY_KEY_PREFIX:
                del receipts[min(receipts)]
            self._receipts_by_key_prefix.put(receipt.sender_client_id, numbered.name, receipts)
            if len(receipts) > MAX_RECEIPTS_PER_KEY_PREFIX:
                self._mark_busy(receipt.sender_client_id, numbered.name)
        elif not self._is_expired(receipt):
            self._receipts_by_opaque_key.put(receipt.sender_client_id, receipt.key, receipt)
        if self.has_portions:
            name = derive_portion_name(receipt.sender_client_id, receipt.key, receipt.request_digest)
            if self.find_last_portion(name):
                self._retire_portions(name)

    def _retire_portions(self, name: str) -> None:
        """Forget the portions of a finished message, but not at once, because Kafka can roll its last portion back."""
        self._finished_portion_names[name] = None
        if len(self._finished_portion_names) > _MAX_FINISHED_PORTION_NAMES:
            oldest = next(iter(self._finished_portion_names))
            del self._finished_portion_names[oldest]
            self._remove_portions(oldest)

    def _remove_portions(self, name: str) -> None:
        self._receipts_by_key_prefix.remove(PORTION_SENDER, name)
        self._busy_key_prefixes.pop((PORTION_SENDER, name), None)

    def remove(self, receipt: IdempotencyReceipt) -> None:
        """Forget the idempotency key and outcome of a request whose change was rolled back."""
        name = derive_portion_name(receipt.sender_client_id, receipt.key, receipt.request_digest)
        self._finished_portion_names.pop(name, None)
        if numbered := _parse_numbered_key(receipt.key):
            receipts = self._receipts_by_key_prefix.get(receipt.sender_client_id, numbered.name) or {}
            receipts.pop(numbered.number, None)
            if not receipts:
                self._receipts_by_key_prefix.remove(receipt.sender_client_id, numbered.name)
        else:
            self._receipts_by_opaque_key.remove(receipt.sender_client_id, receipt.key)

    def list_receipts(self) -> list[IdempotencyReceipt]:
        """Return the outcomes of all remembered requests, ordered so that passing each to `add` rebuilds the table."""
        numbered = (receipt for receipts in self._receipts_by_key_prefix.values() for receipt in receipts.values())
        if finished := self._finished_portion_names:
            numbered = (
                receipt
                for receipt in numbered
                if receipt.sender_client_id != PORTION_SENDER or receipt.key.rpartition(":")[0] not in finished
            )
        return [*numbered, *self._receipts_by_opaque_key.values()]

    def _purge(self) -> None:
        """Forget the expired receipts, and the users who have none left."""
        self._receipts_by_opaque_key.remove_oldest_while(self._is_expired)
        for client_id, users in list(self._users_by_client.items()):
            users.difference_update([user for user in users if not self._has_receipts(user)])
            if not users:
                del self._users_by_client[client_id]

    def _has_receipts(self, sender: str) -> bool:
        return self._receipts_by_opaque_key.has_sender(sender) or self._receipts_by_key_prefix.has_sender(sender)

    def _mark_busy(self, sender: str, name: str) -> None:
        """Let a name keep its further receipts, if necessary at the cost of the name that was idle the longest."""
        self._busy_key_prefixes[sender, name] = None
        self._busy_key_prefixes.move_to_end((sender, name))
        if len(self._busy_key_prefixes) > MAX_BUSY_KEY_PREFIXES:
            idle_prefix, _ = self._busy_key_prefixes.popitem(last=False)
            receipts = self._receipts_by_key_prefix.get(*idle_prefix) or {}
            for number in sorted(receipts)[:-MAX_RECEIPTS_PER_KEY_PREFIX]:
                del receipts[number]

    def _find_by_numbered_key(self, sender: str, name: str, number: int) -> IdempotencyReceipt | None:
        receipts = self._receipts_by_key_prefix.get(sender, name)
        if receipts is None and sender:
            # In Kafka topics, earlier versions stored a digest of the sender and the name
            digest = hashlib.blake2b(f"{sender} {name}".encode(errors="replace"), digest_size=16)
            receipts = self._receipts_by_key_prefix.get("", digest.hexdigest())
        if receipts is None:
            return None
        if number not in receipts and number < max(receipts):
            raise IdempotencyKeyOutOfOrder(
                f"the Idempotency-Key '{name}:{number}' has a lower number than '{name}:{max(receipts)}', so this "
                "request was not applied; keys of the form NAME:NUMBER must count up, other keys may come in any order"
            )
        return receipts.get(number)

    def _is_expired(self, receipt: IdempotencyReceipt) -> bool:
        return self._clock() * 1000 - receipt.applied_at_ms > self._retention_ms
