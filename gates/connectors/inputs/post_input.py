"""An input that receives posts. Each post is applied while its sender waits, independently of the other posts.

The sender learns the outcome, so the input never retries an update itself. A refused message is set aside nevertheless,
because most senders do not repeat it. It is stored with its idempotency key, so it is applied once even if the sender
repeats it and the operator retries it too. The store gets a hash of the key. Keys therefore have no order, because a
set-aside message is applied late and would break that order.

The operator's retry has the rights to all graphs. So a message is not set aside if its sender lacks some of them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from time import monotonic
from typing import Any

from triplewire.broker.config.connectors import INPUTS_URL_PATH, InputConfig
from triplewire.broker.errors import IdempotencyKeyReused, MalformedRequest, RequestError
from triplewire.broker.model import Update
from triplewire.gates.connectors.conversion.combined_update import combine_updates
from triplewire.gates.connectors.message import Backlog, InputMessage
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.connectors.state.set_aside import Refusal
from triplewire.gates.sparql.idempotency import compute_request_fingerprint

from .input import InputConnector
from .post import Post, PostOutcome, read_secret_hash
from .refusals import describe_refusal, is_broker_trouble, is_message_fault
from .retry import attach_stored_key, encode_sender_key


class IdleSource:
    """A `MessageSource` that never delivers a message, since posts bypass the input's loop."""

    acknowledges_without_round_trip = True
    last_error = ""
    dropped_message_count = 0
    backlog = Backlog()

    async def receive(self) -> list[InputMessage]:
        """Wait until cancelled."""
        return await asyncio.Future()

    async def acknowledge(self, messages: Sequence[InputMessage]) -> None:
        """Do nothing."""

    async def close(self) -> None:
        """Do nothing."""


class PostInput(InputConnector):
    """An input that applies the messages that are passed to `apply`."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._posts_in_progress: set[asyncio.Future[None]] = set()

    async def apply(self, post: Post) -> PostOutcome:
        """Convert a message, and apply its update with the sender's rights.

        Raises:
            BrokerError: The message is refused, or the broker cannot apply updates at the moment.
        """
        self._last_message_at = monotonic()
        completion: asyncio.Future[None] = asyncio.Future()
        self._posts_in_progress.add(completion)
        try:
            return await self._apply_or_refuse(post)
        finally:
            self._posts_in_progress.remove(completion)
            completion.set_result(None)

    async def close(self) -> None:
        """Finish the posts that are in progress, and close the state file."""
        if self._posts_in_progress:
            await asyncio.wait(self._posts_in_progress)
        await super().close()

    async def _apply_or_refuse(self, post: Post) -> PostOutcome:
        message = InputMessage(f"{INPUTS_URL_PATH}/{post.input_name}", post.body, datetime.now(UTC))
        key, stored_key = await self._state_file.call(self._derive_keys, post) if post.idempotency_key else ("", "")
        try:
            update, outcome = await self._state_file.call(self._convert, message)
            result = None
            if update is not None:
                result = await self._update_executor.submit(
                    attach_stored_key(replace(update, rights=post.rights), stored_key)
                )
        except RequestError as error:
            if error.code == IdempotencyKeyReused.code:  # the store's description has the hashed key
                raise IdempotencyKeyReused(
                    f"the Idempotency-Key {post.idempotency_key!r} was already used for a different message, so this "
                    "message was not applied; send it with a new key"
                ) from error
            if is_message_fault(error) and not is_broker_trouble(error):
                await self._refuse(post, Refusal(message, describe_refusal(error), key, stored_key))
            raise
        if key and self._state_file.set_aside.summary.message_count:
            await self._state_file.call(self._state_file.set_aside.remove_delivery, key)
        if result is not None and result.was_already_applied:
            return outcome._replace(replayed=True)
        self._statistics.taken += 1
        self._statistics.skipped += outcome.skipped
        self._refusals.record_outcome(is_refused=False)
        if update is None or (result is not None and result.delta is not None and not result.delta):
            self._count_message_without_effect(message)
        return outcome

    def _derive_keys(self, post: Post) -> tuple[str, str]:
        """Return the hash of a post's idempotency key, and a key that combines this hash, the sender and the body."""
        state_name = self._config.state_name or post.input_name
        key = compute_request_fingerprint(("post", state_name, post.sender, post.idempotency_key))
        return key, encode_sender_key(post.sender, key, compute_request_fingerprint((post.body,)))

    def _convert(self, message: InputMessage) -> tuple[Update | None, PostOutcome]:
        """Return a message's one update, if it has elements. Raise `RequestError` if the message is invalid."""
        try:
            updates, skipped_count = self._message_converter.convert(message)
            return combine_updates(updates) if updates else None, PostOutcome(len(updates), skipped_count)
        except RequestError:
            raise
        except Exception as error:
            raise MalformedRequest(describe_refusal(error)) from error

    async def _refuse(self, post: Post, refusal: Refusal) -> None:
        """Count a refusal, and store the message in place of an earlier one with the same key."""
        set_aside, max_bytes = self._state_file.set_aside, self._config.set_aside_bytes
        is_stored = max_bytes and post.rights.readable_graphs is None and post.rights.writable_graphs is None
        if is_stored:
            await self._state_file.call(set_aside.add, [refusal], max_bytes)
            await self._state_file.wait_until_shared()
        self._statistics.taken += 1
        self._refusals.record_refusal(refusal)
        self._refusals.record_outcome(is_refused=True)
        if is_stored and self._refusals.is_refusing_most:
            await self._state_file.call(set_aside.mark_urgent)


INPUT_CLASS = PostInput


def create_source(path: str, config: InputConfig, _state_file: InputConnectorStateFile) -> IdleSource:
    """Create the source of an input that receives posts. Raise `ConfigError` if its secret is unusable."""
    if config.secret:
        read_secret_hash(path, config)
    return IdleSource()
