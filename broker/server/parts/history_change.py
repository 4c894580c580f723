"""The `Change` for histories, which runs each step of `broker/history/preparation.py` on the proper thread."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Mapping
from functools import partial

from triplewire.broker.errors import BrokerError
from triplewire.broker.history.definition import HistoryDefinition
from triplewire.broker.history.inspection import Findings, check_file, check_query, inspect_rows
from triplewire.broker.history.preparation import Preparation
from triplewire.broker.history.row_scan import limit_duration
from triplewire.broker.history.switch import HistorySwitch
from triplewire.broker.lifecycle import Change, Reason, Transaction
from triplewire.broker.runtime.tasks import run_in_worker

from .confirmed_ages import AgesInFile
from .history_service import HistoryService
from .part import PartContext, Transition
from .record_sources import create_record_source


class HistoryChange(Change):
    """A change that replaces the open histories with those of `definitions`. Call `inspect` first."""

    def __init__(
        self,
        context: PartContext,
        service: HistoryService,
        definitions: Mapping[str, HistoryDefinition],
        transition: Transition,
    ) -> None:
        super().__init__()
        self._context = context
        self._store = context.engine.require_embedded_store()
        self._recorder = service.recorder
        self._worker = service.worker
        self._definitions = dict(definitions)
        self._transition = transition
        self._is_start = transition.reason is Reason.START
        self._ages = AgesInFile(context.config.store.data or context.config.store.history_directory)
        self._names_with_held_age: set[str] = set()
        self._names_without_rows: set[str] = set()
        self._switch: HistorySwitch

    # --- planning, in a thread ----------------------------------------------------------------------------------

    def inspect(self) -> None:
        """Collect the confirmations and warnings. With `must_hold`, leave out whatever needs a confirmation.

        Raises:
            InvalidSetting, BrokerError: A query fails, or a file cannot be used for it.
        """
        for name, definition in list(self._definitions.items()):
            if self._has_unconfirmed_age(definition):
                max_age = definition.settings.max_age
                self.confirmations.append(f"history.{name} deletes the points that are older than {max_age}")
                if self._transition.must_hold:
                    self._names_with_held_age.add(name)
            danger, warning = self._inspect_query(definition)
            if warning:
                self.warnings.append(warning)
                self._names_without_rows.add(name)
            if danger:
                self.confirmations.append(danger)
                if self._transition.must_hold:  # the history catches up from the journal later
                    del self._definitions[name]

    def _has_unconfirmed_age(self, definition: HistoryDefinition) -> bool:
        name, max_age_us = definition.name, definition.max_age_us
        if max_age_us is None or not self._recorder.locate_file(name).exists():
            return False
        ages_us = self._ages.get(f"history.{name}")
        if ages_us is None and self._is_start:
            return False
        history = self._recorder.histories.get(name)
        ages_us = [*(ages_us or ()), None if history is None else history.writer.max_age_us]
        return not any(isinstance(age_us, int) and age_us <= max_age_us for age_us in ages_us)

    def _inspect_query(self, definition: HistoryDefinition) -> Findings:
        history = self._recorder.histories.get(definition.name)
        if history is not None:
            if definition.has_same_meaning(history.definition.fingerprint):
                return Findings()
            history.writer.flush(self._context.config.limits.query_s)
        file = check_file(definition, self._recorder.locate_file(definition.name))
        if definition.has_same_meaning(file.fingerprint):
            return Findings()
        check_query(definition, self._store)
        if self._is_start and not file.fingerprint:  # no earlier query is known, so this one may have been in force
            return Findings()
        return inspect_rows(definition, file, self._store, self._create_abort_check(definition.name))

    def _create_abort_check(self, name: str) -> Callable[[], None]:
        check = self._transition.check_canceled
        return check if self._is_start else limit_duration(name, self._context.config.limits.query_s, check)

    # --- preparing and committing -------------------------------------------------------------------------------

    @contextlib.asynccontextmanager
    async def prepared(self) -> AsyncIterator[None]:
        """Prepare the new and changed histories while updates continue, and afterwards close the removed ones."""
        self._switch = HistorySwitch(self._recorder, self._store, self._definitions)
        try:
            for name in self._switch.list_unprepared():
                await self._prepare(name)
            yield
        finally:
            await asyncio.to_thread(self._switch.close)
        self.warnings += await self._ages.save(self._list_confirmed_ages())
        with contextlib.suppress(BrokerError):  # after a cancellation, the writers continue on their own
            await asyncio.to_thread(self._switch.wait_for_files, self._transition.check_canceled)

    def _list_confirmed_ages(self) -> dict[str, list[int]]:
        ages = {}
        for name, definition in self._definitions.items():
            key = f"history.{name}"
            if name in self._names_with_held_age:
                ages[key] = self._ages.get(key) or []
            else:
                ages[key] = [] if definition.max_age_us is None else [definition.max_age_us]
        return ages

    async def _prepare(self, name: str) -> None:
        engine, check_canceled = self._context.engine, self._transition.check_canceled
        is_open = name in self._recorder.histories
        await asyncio.to_thread(self._switch.open_file, name)
        preparation = await engine.compute_on_core(partial(self._start_preparation, name, asyncio.get_running_loop()))
        needs_rows = await run_in_worker(
            self._worker, partial(preparation.replay_records, check_canceled, is_open=is_open)
        )
        if needs_rows:
            if not self._is_start and self._store.query_evaluator is not None:
                await engine.compute_on_core(partial(preparation.take_snapshot, self._create_abort_check(name)))
            await run_in_worker(self._worker, partial(preparation.scan_rows, check_canceled))
        # A refused reload must not leave the points of its query in an existing file.
        if self._is_start or preparation.file.position is None or not (is_open or needs_rows):
            await engine.compute_on_core(self._recorder.wait_for_commits)
            await asyncio.to_thread(preparation.write_early, check_canceled)

    def _start_preparation(self, name: str, loop: asyncio.AbstractEventLoop) -> Preparation:
        self._recorder.wait_for_commits()
        return self._switch.start_preparation(name, create_record_source(self._context, self._transition, loop))

    def commit(self, transaction: Transaction) -> None:
        """Pass all further records to the new histories."""
        transaction.undo.callback(self._switch.undo)
        self._switch.commit()

    def adopt(self) -> None:
        """Allow the histories' writers to apply the new definitions to their files."""
        self._switch.adopt(self._names_with_held_age)
        for name in self._names_without_rows:
            self._recorder.histories[name].tracker.skipped_rows.has_lost_rows = True
