"""The loop that reads a topic or a feed, and acknowledges each message after it was applied or set aside."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Sequence
from contextlib import suppress

from triplewire.broker.errors import StoreError
from triplewire.gates.connectors.message import BatchingSource, InputMessage, MessageSource, SourceUnavailable

from .attempts import Attempts
from .backlog_merge import MergeMember
from .delivery import Delivery, DeliveryApplier, DeliveryState
from .input import IntakeState
from .ledger import InputLedger
from .settings import SettingsSwitch

_MAX_BATCH_DELAY_S = 0.1
_MIN_LOOKAHEAD = 128  # messages


class SourceIntake:
    """An `Intake` that passes the messages of `source` to `applier`, in order."""

    def __init__(
        self,
        source: MessageSource,
        applier: DeliveryApplier,
        settings: SettingsSwitch,
        ledger: InputLedger,
        attempts: Attempts,
        *,
        merge_member: MergeMember | None = None,
    ) -> None:
        self._merge_member = merge_member
        self._has_reported_disorder = False
        self._source = source
        self._batching_source = source if isinstance(source, BatchingSource) else None
        self._applier = applier
        self._settings = settings
        self._ledger = ledger
        self._attempts = attempts
        self._deliveries: deque[Delivery] = deque()  # from the oldest pending one on
        # Stands in for the age of the source's next message, so that the lag does not drop between two receives.
        self._next_message_waiting_since: float | None = None

    @property
    def has_caught_up(self) -> bool:
        """Whether the messages that were waiting at the server at the start have been processed."""
        return self._source.has_caught_up

    def describe_state(self) -> IntakeState:
        """Return the intake's state. Its backlog includes the messages that were received but are still pending."""
        at_source = self._source.backlog
        times = [each.message.waiting_since for each in self._deliveries if each.state is DeliveryState.PENDING]
        count = len(times) + at_source.message_count
        times += [since for since in (at_source.waiting_since, self._next_message_waiting_since) if since is not None]
        return IntakeState(
            at_source._replace(message_count=count, waiting_since=min(times, default=None)),
            self._source.dropped_message_count,
            self._attempts.last_error or self._source.last_error,
        )

    async def run(self) -> None:
        """Receive, apply and acknowledge messages, until cancelled."""
        while True:
            try:
                messages = await self._receive()
                self._deliveries = deque(map(Delivery, messages))
                self._next_message_waiting_since = None
                if messages:
                    next_batch_at = time.monotonic() + _MAX_BATCH_DELAY_S
                    await self._process()
                    await self._ledger.store_seen_values()
                    await self._let_batch_fill(next_batch_at - time.monotonic())
                await self._ledger.keep_up_losses()
            except (SourceUnavailable, StoreError) as error:
                await self._attempts.back_off(error)
            else:
                self._attempts.reset()

    async def close(self) -> None:
        """Disconnect from the server."""
        if self._merge_member is not None:
            self._merge_member.leave()
        await self._source.close()

    async def _receive(self) -> Sequence[InputMessage]:
        messages: Sequence[InputMessage] = ()
        try:
            messages = await self._source.receive()
            return messages
        finally:
            if self._merge_member is not None:
                self._merge_member.record_receive(has_messages=bool(messages))

    async def _let_batch_fill(self, timeout_s: float) -> None:
        """Let messages gather after a batch, so that `batch` also pays at a steady rate."""
        size = self._settings.current.config.batch
        if size > 1 and timeout_s > 0 and self._batching_source is not None:
            await self._batching_source.let_batch_fill(size, timeout_s)

    async def _process(self) -> None:
        finished: list[InputMessage] = []
        may_get_more = True
        while self._deliveries:
            if self._needs_lookahead():
                may_get_more = await self._look_ahead(waits=may_get_more)
            await self._applier.apply_next(self._deliveries, await self._settings.wait_until_resumed())
            await self._report_disorder()
            finished += await self._remove_finished_deliveries()
            if self._deliveries and self._source.acknowledges_without_round_trip:
                await self._source.acknowledge(finished)
                finished = []
        if self._source.backlog.message_count:
            self._next_message_waiting_since = finished[-1].waiting_since
        await self._source.acknowledge(finished)

    def _needs_lookahead(self) -> bool:
        """Check whether too few messages follow the next one to show a wrong clock. Kafka has its own timestamps."""
        member = self._merge_member
        if member is None or not self._source.acknowledges_without_round_trip:
            return False
        if member.is_at_live_messages:  # only `run` notices that an outage's backlog has ended
            return False
        return len(self._deliveries) < _MIN_LOOKAHEAD and member.is_behind and member.merge.is_active

    async def _look_ahead(self, *, waits: bool) -> bool:
        """Add further messages to the deliveries, and return whether there were any. They may still be on their way."""
        count = len(self._deliveries)
        if waits and self._batching_source is not None:
            await self._batching_source.let_batch_fill(_MIN_LOOKAHEAD - count, _MAX_BATCH_DELAY_S)
        with suppress(SourceUnavailable, StoreError):  # the pending deliveries must stay, and `run` reports the error
            while len(self._deliveries) < _MIN_LOOKAHEAD and self._source.backlog.message_count:
                self._deliveries.extend(map(Delivery, await self._source.receive()))
        return len(self._deliveries) > count

    async def _report_disorder(self) -> None:
        if (member := self._merge_member) is not None:
            if member.is_out_of_order and not self._has_reported_disorder:
                with suppress(StoreError):  # the loss is still reported until a restart
                    await self._ledger.record_loss(member.describe_disorder())
            self._has_reported_disorder = member.is_out_of_order

    async def _remove_finished_deliveries(self) -> list[InputMessage]:
        """Remove and return the messages before the first pending one, and flag a problem if too much was dropped."""
        messages = []
        is_urgent = False
        while self._deliveries and self._deliveries[0].state is not DeliveryState.PENDING:
            delivery = self._deliveries.popleft()
            messages.append(delivery.message)
            is_refused = delivery.state is DeliveryState.REFUSED
            is_urgent |= self._ledger.record_outcome(delivery.converted, is_refused=is_refused)
        if is_urgent:
            await self._attempts.repeat(self._ledger.mark_urgent)
        return messages
