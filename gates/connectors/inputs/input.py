"""An input: each message of a topic becomes an update, and is acknowledged after that update was applied.

An update is retried for as long as the broker is overloaded or cannot write. A message that cannot become an update is
refused: the input sets it aside (`set_aside.py`) before it applies a later one, and then acknowledges it.

The messages that are waiting are prepared together, and one transaction persists their idempotency keys.
Their updates are submitted strictly one after the other, because the store takes a key's number as
proof that all lower numbers were applied. With the setting `batch`, several messages form one update under the key of
the last one.

The *lag* is the time for which the oldest unprocessed message has been waiting, in this process or at the server.
"""

from __future__ import annotations

import asyncio
import logging
import time
import uuid
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import Any, TypeVar

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import BrokerError, StoreError
from triplewire.broker.model import Update, UpdateResult
from triplewire.broker.runtime.backoff import Backoff
from triplewire.gates.connectors.conversion.combined_update import combine_updates
from triplewire.gates.connectors.conversion.template import MessageConversionResult, MessageToUpdateConverter
from triplewire.gates.connectors.message import InputMessage, MessageSource, SourceUnavailable
from triplewire.gates.connectors.state.input_state import IdempotencyKey, InputConnectorStateFile
from triplewire.gates.connectors.state.set_aside import Refusal
from triplewire.gates.sparql.update import WriteExecutor

from .refusals import RefusalMonitor, describe_refusal, is_broker_trouble, is_message_fault
from .retry import SetAsideRetrier

log = logging.getLogger("triplewire.gates.connectors")

_T = TypeVar("_T")
_MAX_ATTEMPTS_AFTER_INTERNAL_ERROR = 3


@dataclass(slots=True)
class _InputMessageStatistics:
    taken: int = 0  # messages that were processed, including the refused ones
    unchanged: int = 0
    last_unchanged: str = ""  # a topic
    skipped: int = 0  # elements that lack a value, and unwanted retained messages


@dataclass(frozen=True, slots=True)
class _MessageWithPendingUpdates:
    index_in_received_batch: int  # within the messages that were received together
    message: InputMessage
    idempotency_key: IdempotencyKey
    updates: Sequence[Update]


class InputConnector:
    """A connector that converts MQTT or Kafka messages to SPARQL updates and submits them.

    It converts them with `message_converter`, and submits the updates to `update_executor`, whose store may or may not
    be one that `recognizes_keys`. `retrier` gives access to the messages that were set aside.
    """

    def __init__(
        self,
        name: str,
        origin: tuple[MessageSource, InputConnectorStateFile],
        message_converter: MessageToUpdateConverter,
        update_executor: WriteExecutor,
        config: InputConfig,
        *,
        recognizes_keys: bool = True,
    ) -> None:
        self.name = f"the input {name}"
        self._statistics = _InputMessageStatistics()
        self._last_error = ""
        self._message_source, self._state_file = origin
        self._message_converter = message_converter
        self._update_executor = update_executor
        self._config = config
        self._recognizes_keys = recognizes_keys
        self._refusals = RefusalMonitor(name, config.set_aside_bytes, is_persistent=self._state_file.is_persistent)
        self._refused_indexes: set[int] = set()  # within the messages that were received together
        self._last_message_at = time.monotonic()
        self._unprocessed_messages: deque[InputMessage] = deque()
        # Stands in for the age of the source's next message, so that the lag does not drop between two receives.
        self._next_message_waiting_since: float | None = None
        self._backoff = Backoff()
        self.retrier = SetAsideRetrier(
            self._state_file, message_converter, update_executor, on_emptied=self._refusals.forget_outcomes
        )

    def reconfigure(self, config: InputConfig, message_converter: MessageToUpdateConverter) -> None:
        """Treat further messages by new settings. Those of the connection and the state file must be the same."""
        self._config = config
        self._message_converter = self.retrier.converter = message_converter
        self._refusals.max_set_aside_bytes = config.set_aside_bytes

    def health(self) -> dict[str, Any]:
        """Return the connector's message counters, its backlog and its current problem, for `/health`."""
        source = self._message_source
        backlog = source.backlog
        waiting_count = len(self._unprocessed_messages) + backlog.message_count
        times = [message.waiting_since for message in self._unprocessed_messages]
        times += [since for since in (backlog.waiting_since, self._next_message_waiting_since) if since is not None]
        lag_s = round(time.monotonic() - min(times), 3) if times else 0
        silence_s = 0 if waiting_count else round(time.monotonic() - self._last_message_at, 3)
        set_aside = self._state_file.set_aside.summary
        refusal_problem = self._refusals.describe_problem(set_aside)
        problem = self._last_error or source.last_error
        is_behind = not problem and lag_s > self._config.max_lag_s
        if is_behind:
            at_server = ", and more at the server" if backlog.has_uncounted_messages else ""
            problem = f"{lag_s:.0f} s behind; waiting messages: {waiting_count}{at_server}"
        elif not problem and 0 < self._config.max_silence_s < silence_s:
            problem = f"no message for {silence_s:.0f} s (max_silence_s)"
        return {
            **asdict(self._statistics),
            "refused": self._refusals.refused_count,
            "last_refusal": self._refusals.last_refusal,
            "set_aside": set_aside.message_count,
            "set_aside_bytes": set_aside.size_bytes,
            "set_aside_lost": set_aside.dropped_count,
            "lost": source.dropped_message_count,
            "waiting": waiting_count,
            "more_waiting": backlog.has_uncounted_messages,
            "lag_s": lag_s,
            "behind": is_behind and not refusal_problem,
            "silence_s": silence_s,
            "client_id": self._state_file.mqtt_or_kafka_client_name,
            "trouble": "; ".join(filter(None, (problem, refusal_problem))),
        }

    async def run(self) -> None:
        """Receive messages, apply them as SPARQL updates and acknowledge them, until cancelled."""
        while True:
            try:
                messages = await self._message_source.receive()
                self._unprocessed_messages = deque(messages)
                self._next_message_waiting_since = None
                if not all(message.is_mqtt_retained for message in messages):  # those may be of any age
                    self._last_message_at = time.monotonic()
                if messages:
                    await self._process_messages(messages)
            except (SourceUnavailable, StoreError) as error:
                await self._log_error_and_back_off(error)
            else:
                self._last_error = ""
                self._backoff.reset()

    async def close(self) -> None:
        """Disconnect from the MQTT or Kafka server, and close the connector's state file."""
        await self._message_source.close()
        await self.retrier.close()
        await self._state_file.call(self._state_file.close)

    async def _process_messages(self, messages: Sequence[InputMessage]) -> None:
        acknowledged_count = 0
        self._refused_indexes.clear()
        pending = await self._convert_messages_to_updates(messages)
        self._unprocessed_messages = deque(item.message for item in pending)
        for batch in _group_messages_into_batches(pending, self._config.batch):
            await self._apply_update_batch(batch)
            for _ in batch:
                self._unprocessed_messages.popleft()
            if self._message_source.acknowledges_without_round_trip:
                end = batch[-1].index_in_received_batch + 1
                await self._message_source.acknowledge(messages[acknowledged_count:end])
                acknowledged_count = end
        await self._record_outcomes(len(messages))
        if self._message_source.backlog.message_count:
            self._next_message_waiting_since = messages[-1].waiting_since
        await self._message_source.acknowledge(messages[acknowledged_count:])

    async def _convert_messages_to_updates(self, messages: Sequence[InputMessage]) -> list[_MessageWithPendingUpdates]:
        """Convert messages to SPARQL updates with idempotency keys, and set aside those for which that fails."""
        converted = await self._use_state_file(self._assign_keys_and_convert_messages, messages)
        pending = []
        refusals = {}
        for index, (conversion, key) in enumerate(converted):
            message = messages[index]
            if conversion is None:
                self._statistics.taken += 1
                self._refused_indexes.add(index)
            elif isinstance(conversion, Exception):
                if await self._was_applied(key):  # with the settings from before a restart or a reload
                    self._statistics.taken += 1
                else:
                    refusals[index] = Refusal(message, describe_refusal(conversion), key.text)
            else:
                self._statistics.skipped += conversion.skipped_element_count
                if conversion.updates:
                    pending.append(_MessageWithPendingUpdates(index, message, key, conversion.updates))
                    continue
                self._statistics.taken += 1
                if not conversion.skipped_element_count:
                    self._count_message_without_effect(message)
        if refusals:
            await self._set_aside(refusals)
        return pending

    def _assign_keys_and_convert_messages(
        self, messages: Sequence[InputMessage]
    ) -> list[tuple[MessageConversionResult | Exception | None, IdempotencyKey]]:
        """Persist an idempotency key for each message, and convert it to updates. Runs on the state file's thread.

        The result for a message is None if an earlier delivery of it was set aside.
        """
        keys = self._state_file.assign_idempotency_keys(messages)
        set_aside_keys = self._state_file.set_aside.find_deliveries(
            [key.text for key in keys if key.is_from_earlier_delivery]
        )
        converted: list[tuple[MessageConversionResult | Exception | None, IdempotencyKey]] = []
        for message, key in zip(messages, keys, strict=True):
            try:
                conversion = None if key.text in set_aside_keys else self._message_converter.convert(message)
                converted.append((conversion, key))
            except Exception as error:  # noqa: BLE001 - one bad message must not affect the others
                converted.append((error, key))
        return converted

    async def _was_applied(self, key: IdempotencyKey) -> bool:
        """Return whether an earlier delivery of a message was applied.

        The store looks a key up before it runs an update, and does not remember the key of an update that fails. So an
        update that must fail asks for the key without using it.
        """
        if not key.is_from_earlier_delivery or not self._recognizes_keys:
            return False
        probe = Update(f"DROP GRAPH <{uuid.uuid4().urn}>", idempotency_key=key.text)
        try:
            result = await self._outlast_broker_trouble(partial(self._update_executor.submit, probe))
        except BrokerError:
            return False
        return result is not None and result.was_already_applied

    async def _apply_update_batch(self, batch: Sequence[_MessageWithPendingUpdates]) -> None:
        try:
            result = await self._submit_with_retries(batch)
        except Exception as error:  # noqa: BLE001 - no message may stop the input
            if len(batch) == 1:
                (item,) = batch
                refusal = Refusal(item.message, describe_refusal(error), item.idempotency_key.text)
                await self._set_aside({item.index_in_received_batch: refusal})
            else:  # nothing was applied, and the culprit is unknown
                for pending in batch:
                    await self._apply_update_batch([pending])
            return
        self._statistics.taken += len(batch)
        # A remote store does not report the change.
        if result is not None and result.delta is not None and not result.delta:
            for pending in batch:
                if not pending.idempotency_key.is_from_earlier_delivery:
                    self._count_message_without_effect(pending.message)

    async def _submit_with_retries(self, batch: Sequence[_MessageWithPendingUpdates]) -> UpdateResult | None:
        """Submit the updates of several messages as one, and retry until it is applied or fails permanently."""
        key = next((pending.idempotency_key.text for pending in reversed(batch) if pending.idempotency_key.text), "")
        update = replace(
            combine_updates([update for pending in batch for update in pending.updates]), idempotency_key=key
        )
        await asyncio.sleep(0)  # an update in memory completes without yielding to other clients
        internal_errors = 0
        while True:
            try:
                return await self._outlast_broker_trouble(partial(self._update_executor.submit, update))
            except Exception as error:
                internal_errors += 1
                if is_message_fault(error) or internal_errors == _MAX_ATTEMPTS_AFTER_INTERNAL_ERROR:
                    raise
                await self._log_error_and_back_off(error)

    async def _set_aside(self, refusals_by_index: dict[int, Refusal]) -> None:
        """Store refused messages so that they survive a crash or a takeover, and count them."""
        refusals = list(refusals_by_index.values())
        if max_bytes := self._config.set_aside_bytes:
            await self._use_state_file(partial(self._state_file.set_aside.add, max_bytes=max_bytes), refusals)
            await self._outlast_broker_trouble(self._state_file.wait_until_shared)
        self._statistics.taken += len(refusals)
        self._refused_indexes.update(refusals_by_index)
        for refusal in refusals:
            self._refusals.record_refusal(refusal)

    async def _record_outcomes(self, message_count: int) -> None:
        """Count the messages that were received together as recent ones, and persist it if too many were refused."""
        is_urgent = False
        for index in range(message_count):
            is_refused = index in self._refused_indexes
            self._refusals.record_outcome(is_refused=is_refused)
            is_urgent = is_urgent or (is_refused and self._refusals.is_refusing_most)
        if is_urgent and self._config.set_aside_bytes:
            await self._use_state_file(self._state_file.set_aside.mark_urgent)

    async def _use_state_file(self, function: Callable[..., _T], *arguments: object) -> _T:
        """Run a function on the state file's thread until it succeeds, since the source has moved past the messages."""
        return await self._outlast_broker_trouble(partial(self._state_file.call, function, *arguments))

    async def _outlast_broker_trouble(self, attempt: Callable[[], Awaitable[_T]]) -> _T:
        """Repeat an attempt for as long as it fails for a reason that has nothing to do with the messages."""
        while True:
            try:
                result = await attempt()
            except Exception as error:
                if not is_broker_trouble(error):
                    raise
                await self._log_error_and_back_off(error)
            else:
                self._last_error = ""
                return result

    def _count_message_without_effect(self, message: InputMessage) -> None:
        statistics = self._statistics
        statistics.unchanged += 1
        statistics.last_unchanged = message.topic[:200]
        # A repeated reading is normal, so only the 1st, 10th, 100th, ... is logged.
        if str(statistics.unchanged).rstrip("0") == "1":
            log.warning(
                "%s: the message %r of %.200s changed nothing (%d so far)",
                self.name,
                message.body[:100],
                message.topic,
                statistics.unchanged,
            )

    async def _log_error_and_back_off(self, error: Exception) -> None:
        """Report a failure, and wait before the next attempt."""
        if str(error) != self._last_error:
            log.warning("%s: %.300s", self.name, error)
        self._last_error = str(error)
        await asyncio.sleep(self._backoff.next_delay_s())


def _group_messages_into_batches(
    pending: Iterable[_MessageWithPendingUpdates], size: int
) -> Iterator[list[_MessageWithPendingUpdates]]:
    """Group messages into batches of up to `size` updates from one partition.

    A redelivered message stays alone, since it may have been applied while its neighbors were not.
    """
    batch: list[_MessageWithPendingUpdates] = []
    count = 0
    for item in pending:
        if batch and (
            count + len(item.updates) > size
            or item.message.partition != batch[0].message.partition
            or item.idempotency_key.is_from_earlier_delivery
            or batch[0].idempotency_key.is_from_earlier_delivery
        ):
            yield batch
            batch = []
            count = 0
        batch.append(item)
        count += len(item.updates)
    if batch:
        yield batch
