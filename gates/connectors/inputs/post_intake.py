"""The intake of posts. Each post is applied while its sender waits, independently of the other posts.

The sender learns the outcome, so the input never retries an update itself. A refused message is set aside nevertheless,
because most senders do not repeat it. It is stored with its idempotency key, so it is applied once even if the sender
repeats it and the operator retries it too. The store gets a hash of the key. Keys therefore have no order, because a
set-aside message is applied late and would break that order.

A message whose update times out is set aside too. Its status 504 invites the sender to repeat it. If the sender has
given no key, a repetition is therefore recognized by its body, and takes the place of the stored message.

The operator's retry has the rights to all graphs. So a message is not set aside if its sender has fewer rights.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from typing import NamedTuple

from triplewire.broker.config.connectors import INPUTS_URL_PATH
from triplewire.broker.errors import IdempotencyKeyReused, MalformedRequest, RequestError, StoreError, UpdateTimedOut
from triplewire.broker.model import Update
from triplewire.broker.update.combined import combine_updates
from triplewire.gates.connectors.message import InputMessage
from triplewire.gates.connectors.post import OWNER_OF_GENERATED_KEYS, Post, PostOutcome
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.connectors.state.set_aside import Refusal
from triplewire.gates.sparql.idempotency import compute_request_fingerprint
from triplewire.gates.sparql.update import WriteExecutor

from .input import IntakeState
from .ledger import InputLedger, has_changed_nothing
from .refusals import build_refusal, describe_refusal, is_broker_trouble, is_message_fault
from .retry import attach_stored_key, encode_sender_key
from .settings import InputSettings, SettingsSwitch


class _PostKeys(NamedTuple):
    """The keys of a post. Both are empty if the post has no idempotency key."""

    delivery_key: str = ""  # the hash of the idempotency key
    retry_key: str = ""  # combines that hash, the sender and the body


class PostIntake:
    """An `Intake` for the messages that are passed to `apply`."""

    def __init__(
        self,
        state_file: InputConnectorStateFile,
        settings: SettingsSwitch,
        ledger: InputLedger,
        update_executor: WriteExecutor,
    ) -> None:
        self._state_file = state_file
        self._settings = settings
        self._ledger = ledger
        self._update_executor = update_executor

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
        self._ledger.record_arrival()
        message = InputMessage(f"{INPUTS_URL_PATH}/{post.input_name}", post.body, datetime.now(UTC))
        async with self._settings.hold() as settings:
            keys = await self._state_file.call(_derive_keys, post, settings) if post.idempotency_key else _PostKeys()
            try:
                return await self._apply_message(post, message, keys, settings)
            except UpdateTimedOut as error:
                key = await self._state_file.call(_derive_deduplication_key, post, keys)
                await self._refuse(post, build_refusal(message, error, key, keys.retry_key))
                self._ledger.record_timeout()
                raise
            except RequestError as error:
                if error.code == IdempotencyKeyReused.code:  # the store's description has the hashed key
                    raise IdempotencyKeyReused(
                        f"the Idempotency-Key {post.idempotency_key!r} was already used for a different message, so "
                        "this message was not applied; send it with a new key"
                    ) from error
                if is_message_fault(error) and not is_broker_trouble(error):
                    await self._refuse(post, build_refusal(message, error, *keys))
                raise

    def count_unread(self, input_name: str, error: RequestError) -> None:
        """Count a post that was refused before its body was read."""
        self._ledger.count_refused(build_refusal(InputMessage(f"{INPUTS_URL_PATH}/{input_name}", b"", None), error))
        self._ledger.record_outcome(is_refused=True)

    async def _apply_message(
        self, post: Post, message: InputMessage, keys: _PostKeys, settings: InputSettings
    ) -> PostOutcome:
        update, outcome = await self._state_file.call(_convert, message, settings)
        result = None
        if update is not None:
            update = attach_stored_key(replace(update, rights=post.rights), keys.retry_key)
            result = await self._update_executor.submit(update)
        if self._state_file.set_aside.summary.message_count:
            await self._remove_stored_copy(post, keys)
        if result is not None and result.was_already_applied:
            return outcome._replace(replayed=True)
        has_effect = update is not None and not has_changed_nothing(result)
        self._ledger.count_applied(message, outcome.skipped, has_effect=has_effect)
        self._ledger.record_outcome(is_refused=False)
        return outcome

    async def _remove_stored_copy(self, post: Post, keys: _PostKeys) -> None:
        set_aside = self._state_file.set_aside
        with suppress(StoreError):  # the update was applied, so the sender must not be told to repeat it
            await self._state_file.call(lambda: set_aside.remove_delivery(_derive_deduplication_key(post, keys)))

    async def _refuse(self, post: Post, refusal: Refusal) -> None:
        """Count a refusal, and store the message in place of an earlier one with the same key."""
        is_stored = post.rights.readable_graphs is None and post.rights.writable_graphs is None
        if is_stored:
            await self._ledger.set_aside([refusal])
            await self._state_file.wait_until_shared()
        self._ledger.count_refused(refusal)
        if self._ledger.record_outcome(is_refused=True) and is_stored:
            await self._ledger.mark_urgent()


def _derive_keys(post: Post, settings: InputSettings) -> _PostKeys:
    state_name = settings.config.state_name or post.input_name
    key = compute_request_fingerprint(("post", state_name, post.sender, post.idempotency_key))
    return _PostKeys(key, encode_sender_key(post.sender, key, compute_request_fingerprint((post.body,))))


def _derive_deduplication_key(post: Post, keys: _PostKeys) -> str:
    """Return a delivery key that a post shares with its sender's repetitions of it."""
    if keys.delivery_key and post.sender != OWNER_OF_GENERATED_KEYS:
        return keys.delivery_key
    return compute_request_fingerprint(("body", post.sender, post.body))


def _convert(message: InputMessage, settings: InputSettings) -> tuple[Update | None, PostOutcome]:
    """Return a message's one update, if it has elements. Raise `RequestError` if the message is invalid."""
    try:
        updates, skipped_count, _ = settings.converter.convert(message)
        return combine_updates(updates) if updates else None, PostOutcome(len(updates), skipped_count)
    except RequestError:
        raise
    except Exception as error:
        raise MalformedRequest(describe_refusal(error)) from error
