"""The intake of posts. Each post is applied while its sender waits, independently of the other posts.

The sender learns the outcome, so the input never retries an update itself. A refused message is set aside nevertheless,
because most senders do not repeat it. It is stored with its idempotency key, so it is applied once even if the sender
repeats it and the operator retries it too. The store gets a hash of the key. Keys therefore have no order, because a
set-aside message is applied late and would break that order.

An error status can make the sender repeat the message. If the sender has given no key, a repetition is therefore
recognized by its body, and takes the place of the stored message. A device can also send the same body for a new
reading, so that holds only for a short time, and not with `accept_refused`, which gives no reason to repeat.

Without a key, the dropped elements of a post are stored after its update. If the broker fails in between, the sender
gets no confirmation, and a repetition could not find elements that had been stored before.

The operator's retry has the rights to all graphs. So a message is not set aside if its sender has fewer rights.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import NamedTuple
from weakref import WeakValueDictionary

from triplewire.broker.config.connectors import INPUTS_URL_PATH
from triplewire.broker.errors import (
    BrokerError,
    IdempotencyKeyReused,
    MalformedRequest,
    RequestError,
    StoreError,
    UpdateTimedOut,
)
from triplewire.broker.model import ElementOutcome, Elements, UpdateResult
from triplewire.broker.model.key_owners import split_key_owner
from triplewire.gates.connectors.conversion.elements import ConvertedMessage
from triplewire.gates.connectors.message import InputMessage
from triplewire.gates.connectors.post import OWNER_OF_GENERATED_KEYS, Post, PostOutcome
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.connectors.state.set_aside import Refusal
from triplewire.gates.sparql.idempotency import compute_request_fingerprint

from .application import apply_elements
from .input import IntakeState
from .keyed_writes import KeyedWrites, encode_sender_key
from .ledger import InputLedger, describe_dropped
from .refusals import build_refusal, describe_refusal, is_broker_trouble, is_message_fault
from .settings import InputSettings, SettingsSwitch

_MAX_REPETITION_DELAY = timedelta(minutes=15)


class _PostKeys(NamedTuple):
    """The keys of a post. Both are empty if the post has no idempotency key."""

    delivery_key: str = ""  # the hash of the idempotency key
    retry_key: str = ""  # combines such a hash, the sender and the body


class PostIntake:
    """An `Intake` for the messages that are passed to `apply`."""

    has_caught_up = True  # posts do not wait anywhere

    def __init__(
        self,
        state_file: InputConnectorStateFile,
        settings: SettingsSwitch,
        ledger: InputLedger,
        writes: KeyedWrites,
    ) -> None:
        self._state_file = state_file
        self._settings = settings
        self._ledger = ledger
        self._writes = writes
        self._locks_by_key: WeakValueDictionary[tuple[str, str], asyncio.Lock] = WeakValueDictionary()

    def describe_state(self) -> IntakeState:
        """Report that nothing waits, since posts have no queue."""
        return IntakeState()

    async def run(self) -> None:
        """Return at once, since each post is applied by the task of its request."""

    async def close(self) -> None:
        """Do nothing, since the HTTP server owns the connections."""

    async def apply(self, post: Post) -> PostOutcome:
        """Convert a message, and apply its update with the sender's rights.

        Raises:
            InputClosed: The input has stopped before it looked at the message.
            BrokerError: The message is refused, or the broker cannot apply updates at the moment.
        """
        message = InputMessage(f"{INPUTS_URL_PATH}/{post.input_name}", post.body, datetime.now(UTC))
        lock = asyncio.Lock()
        if post.idempotency_key:  # a repetition must find the elements that the first attempt has set aside
            lock = self._locks_by_key.setdefault((post.sender, post.idempotency_key), lock)
        async with self._settings.hold() as settings, lock:
            keys = await self._state_file.call(_derive_keys, post, settings) if post.idempotency_key else _PostKeys()
            converted = None
            try:
                converted = await self._state_file.call(self._convert, post, message, keys, settings)
                return await self._apply_message(post, converted, keys)
            except BrokerError as error:
                if error.code == IdempotencyKeyReused.code:  # the store's description has the hashed key
                    raise IdempotencyKeyReused(
                        f"the Idempotency-Key {post.idempotency_key!r} was already used for a different message, so "
                        "this message was not applied; send it with a new key"
                    ) from error
                if is_broker_trouble(error) or not (is_message_fault(error) or isinstance(error, UpdateTimedOut)):
                    raise
                refusal = build_refusal(message, error, *keys)
                is_accepted = settings.config.accept_refused and _has_all_rights(post) and not refusal.is_too_large
                await self._refuse(post, refusal, converted, may_be_repeated=not is_accepted)
                if isinstance(error, UpdateTimedOut):
                    self._ledger.record_timeout()
                if not is_accepted:
                    raise
                counts = dict.fromkeys(map(str, ElementOutcome), 0)
                counts[ElementOutcome.REFUSED] = 1 if converted is None else len(converted.elements)
                return PostOutcome(0, 0, elements=counts, reason=refusal.reason)

    def count_unread(self, input_name: str, error: RequestError) -> None:
        """Count a post that was refused before its body was read."""
        self._ledger.count_refused(build_refusal(InputMessage(f"{INPUTS_URL_PATH}/{input_name}", b"", None), error))
        self._ledger.record_outcome(None, is_refused=True)

    def _convert(self, post: Post, message: InputMessage, keys: _PostKeys, settings: InputSettings) -> ConvertedMessage:
        """Convert a message on the state file's thread. Raise `RequestError` if it has no elements."""
        try:
            converted = settings.converter.convert(message)
        except RequestError:
            raise
        except Exception as error:
            raise MalformedRequest(describe_refusal(error)) from error
        converted.is_atomic |= not _has_all_rights(post)
        converted.mark_set_aside(self._state_file.set_aside.find_elements(keys.delivery_key))
        return converted

    async def _apply_message(self, post: Post, converted: ConvertedMessage, keys: _PostKeys) -> PostOutcome:
        converted.raise_if_refused()
        can_store = _has_all_rights(post)
        set_aside = partial(self._set_aside_elements, keys) if can_store and keys.delivery_key else None
        is_new = not (set_aside and converted.unstored and await self._writes.was_applied(keys.retry_key))
        submit = partial(self._submit, post, keys.retry_key)
        is_new = is_new and await apply_elements([converted], submit, set_aside)
        if can_store and set_aside is None and converted.unstored:
            await self._set_aside_elements(keys, converted)
        has_replaced_copy = is_new and _has_own_key(post) and converted.is_all_unstored
        if self._state_file.set_aside.summary.message_count and not has_replaced_copy:
            await self._remove_stored_copy(post, keys)
        if not is_new:
            return _build_outcome(converted, has_details=False)._replace(replayed=True)
        self._ledger.count_applied(converted)
        await self._ledger.store_seen_values()
        if self._ledger.record_outcome(converted, is_refused=False) and can_store:
            with suppress(StoreError):  # the update was applied, so the sender must not be told to repeat it
                await self._ledger.mark_urgent()
        # An outcome reveals whether a graph has the element's data.
        return _build_outcome(converted, has_details=post.rights.readable_graphs is None)

    async def _submit(self, post: Post, key: str, elements: Elements) -> UpdateResult | None:
        if len(elements.times) > 1 and not _has_own_key(post):
            elements = elements._replace(content_digest=compute_request_fingerprint((post.input_name, post.body)))
        return await self._writes.submit(key, elements, post.rights)

    async def _set_aside_elements(self, keys: _PostKeys, converted: ConvertedMessage) -> None:
        if converted.is_all_unstored:
            refusal = describe_dropped(converted.message, converted.elements)
            await self._ledger.set_aside([refusal._replace(delivery_key=keys.delivery_key, retry_key=keys.retry_key)])
        else:
            await self._ledger.set_aside_parts(converted, keys.delivery_key)
        await self._state_file.wait_until_shared()

    async def _remove_stored_copy(self, post: Post, keys: _PostKeys) -> None:
        set_aside = self._state_file.set_aside
        with suppress(StoreError):  # the update was applied, so the sender must not be told to repeat it
            await self._state_file.call(lambda: set_aside.remove_delivery(self._identify(post, keys.delivery_key)))

    async def _refuse(
        self, post: Post, refusal: Refusal, converted: ConvertedMessage | None, *, may_be_repeated: bool
    ) -> None:
        """Count a refusal, and store the message in place of an earlier copy."""
        can_store = _has_all_rights(post)
        if can_store:
            # A retry finds the parts that are stored already by the delivery key, and leaves them out.
            if may_be_repeated and not (converted is not None and converted.has_set_aside_elements):
                key = await self._state_file.call(self._identify, post, refusal.delivery_key)
                refusal = refusal._replace(delivery_key=key)
            await self._ledger.set_aside([refusal])
            await self._state_file.wait_until_shared()
        self._ledger.count_refused(refusal, converted)
        if self._ledger.record_outcome(converted, is_refused=True) and can_store:
            await self._ledger.mark_urgent()

    def _identify(self, post: Post, delivery_key: str) -> str:
        """Return a delivery key that a post shares only with its repetitions. This runs on the state file's thread."""
        if _has_own_key(post):
            return delivery_key
        key = compute_request_fingerprint(("body", post.sender, post.body))
        self._state_file.set_aside.expire_delivery(key, datetime.now(UTC) - _MAX_REPETITION_DELAY)
        return key


def _derive_keys(post: Post, settings: InputSettings) -> _PostKeys:
    state_name = settings.config.state_name or post.input_name
    delivery_key = compute_request_fingerprint(("post", state_name, post.sender, post.idempotency_key))
    # This key omits the user tag, so that it matches the receipt of a post that version 0.6 has applied. The store
    # tells a client's users apart by the sender.
    client_id, _ = split_key_owner(post.sender)
    key = compute_request_fingerprint(("post", state_name, client_id, post.idempotency_key))
    return _PostKeys(delivery_key, encode_sender_key(post.sender, key, compute_request_fingerprint((post.body,))))


def _has_own_key(post: Post) -> bool:
    return bool(post.idempotency_key) and post.sender != OWNER_OF_GENERATED_KEYS


def _has_all_rights(post: Post) -> bool:
    return post.rights.readable_graphs is None and post.rights.writable_graphs is None


def _build_outcome(converted: ConvertedMessage, *, has_details: bool) -> PostOutcome:
    counts = Counter(element.outcome for element in converted.elements)
    counts[ElementOutcome.SKIPPED] += converted.gap_count
    skipped_count = counts[ElementOutcome.SKIPPED]
    applied_count = counts.total() - skipped_count - counts[ElementOutcome.REFUSED]
    if not has_details:
        return PostOutcome(applied_count, skipped_count)
    reason = describe_dropped(converted.message, dropped).reason if (dropped := converted.dropped) else ""
    elements = {outcome.value: counts[outcome] for outcome in ElementOutcome}
    return PostOutcome(applied_count, skipped_count, elements=elements, reason=reason)
