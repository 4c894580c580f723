"""The histories of a broker, with their gate. A broker that has never had any does not import this module."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Callable, Coroutine, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from triplewire.broker.config import Config
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import Overloaded
from triplewire.broker.history.catch_up import RecordSource
from triplewire.broker.history.definition import HistoryDefinition
from triplewire.broker.history.edits import Edit
from triplewire.broker.history.recorder import HistoryRecorder
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.replication.writer_role import WriterRole
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.gates.history.edit_gate import HistoryEditGate
from triplewire.gates.history.gate import HistoryGate
from triplewire.gates.sparql.update import WriteExecutor

if TYPE_CHECKING:
    from triplewire.broker.replication.follower import Follower
    from triplewire.broker.replication.replica import KafkaReplica

_T = TypeVar("_T")
_MAX_RECORD_WAIT_S = 5.0  # during a reload, for which all updates wait


class BrokerHistories:
    """The recorder and the gates of a broker's histories. Create it on the event loop, and call `close`."""

    def __init__(
        self,
        config: Config,
        store: EmbeddedStore,
        follower: Follower | KafkaReplica | None,
        writer_role: WriterRole,
        *,
        get_write_executor: Callable[[], WriteExecutor],
        get_scheduler: Callable[[], Scheduler],
    ) -> None:
        self.recorder = HistoryRecorder(config.store, store)
        self.gate = HistoryGate(lambda: self.recorder.histories, get_scheduler, config.scheduler, config.limits)
        self.edit_gate = HistoryEditGate(self.gate, lambda: self.recorder.histories, get_write_executor, config.limits)
        self._store = store
        self._follower = follower
        self._writer_role = writer_role
        self._loop = asyncio.get_running_loop()

    async def open(self, definitions: Mapping[str, HistoryDefinition]) -> None:
        """Catch up with the loaded dataset, before anything else writes, and record its changes from then on.

        Raises:
            InvalidSetting, StoreError: A file does not fit the settings, or cannot be used.
        """
        source = None
        if self._follower is not None:
            last_record_time_ms = self._follower.replication_state.last_applied_record_time_ms
            source = RecordSource(self._follower.read_past_records, last_record_time_ms, is_shared=True)
        for definition in definitions.values():
            await self.recorder.open_history(definition, source)

    def check_forwarded_edit(self, text: str) -> None:
        """Raise `Forbidden` or `Conflict` if this broker has the history of an edit, but would ignore the edit."""
        if (edit := Edit.decode(text)) is not None and (history := self.recorder.histories.get(edit.history)):
            history.file.check_edit(edit)

    def close(self) -> None:
        """End the reads, commit the waiting points, and close the files."""
        with contextlib.closing(self.recorder), contextlib.closing(self.edit_gate):
            self.gate.close()

    # --- on the core thread -------------------------------------------------------------------------------------

    def get_definitions(self) -> dict[str, HistoryDefinition]:
        """Return the definitions of the open histories."""
        return {name: history.definition for name, history in self.recorder.histories.items()}

    def switch_to(self, definitions: Mapping[str, HistoryDefinition]) -> None:
        """Close and open histories until those of `definitions` are open. One with the same object is left alone.

        All definitions are checked first. After a later error, call this again with the earlier definitions.

        Raises:
            InvalidSetting, BrokerError: A file does not fit the settings, or cannot be brought up to date.
        """
        current = self.get_definitions()
        new_definitions = [each for name, each in definitions.items() if current.get(name) is not each]
        if not new_definitions and current.keys() == definitions.keys():
            return
        if self._store.dataset.shared_journal_queue is not None:
            self._store.sync()  # a file must never get the points of a record that Kafka may yet refuse
        with self._store.store_lock, asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
            for definition in new_definitions:
                self.recorder.check_definition(definition)
            for definition in new_definitions:
                runner.run(self.recorder.open_history(definition, self._create_source()))
            for name in current.keys() - definitions.keys():
                self.recorder.close_history(name)

    def _create_source(self) -> RecordSource | None:
        if self._follower is None:
            return None
        dataset, state = self._store.dataset, self._follower.replication_state
        if dataset.shared_journal_queue is not None and self._writer_role.is_writer:
            time_ms = dataset.shared_journal_queue.last_record_time_ms
        else:  # the event loop may not have learned of the last record yet
            is_known = state.applied_sequence_number == dataset.last_sequence_number
            time_ms = state.last_applied_record_time_ms if is_known else 0
        return RecordSource(partial(self._read_through_event_loop, self._follower), time_ms, is_shared=True)

    async def _read_through_event_loop(
        self, follower: Follower | KafkaReplica, first: int, last: int, not_before_ms: int
    ) -> AsyncGenerator[JournalRecord, None]:
        """Yield another broker's records on the core thread. The connections belong to the broker's event loop."""
        records = follower.read_past_records(first, last, not_before_ms)

        async def read_next() -> JournalRecord | None:
            async with asyncio.timeout(_MAX_RECORD_WAIT_S):
                return await anext(records, None)

        async def close() -> None:
            await records.aclose()

        try:
            while (record := await self._run_on_event_loop(read_next())) is not None:
                yield record
        except TimeoutError:
            raise Overloaded("a history needs earlier records, but the leader or Kafka does not answer") from None
        finally:
            await self._run_on_event_loop(close())

    async def _run_on_event_loop(self, coroutine: Coroutine[Any, Any, _T]) -> _T:
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(coroutine, self._loop))
