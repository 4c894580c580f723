"""The `Change` for histories, which runs each step of `broker/history/reload/preparation.py` on the proper thread."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Mapping
from functools import partial
from typing import Any

from triplewire.broker.automation.confirmed_ages import AgesInFile
from triplewire.broker.errors import BrokerError
from triplewire.broker.history.definition import HistoryDefinition
from triplewire.broker.history.peers import describe_hold
from triplewire.broker.history.points import Position
from triplewire.broker.history.record.change import Change as FileChange
from triplewire.broker.history.record.file import HistoryFile
from triplewire.broker.history.reload.catch_up import RecordSource
from triplewire.broker.history.reload.inspection import Findings, check_file, check_key_names, check_query, inspect_rows
from triplewire.broker.history.reload.past_switches import Stage, find_end_of_run, find_switches, plan_stages
from triplewire.broker.history.reload.preparation import Preparation
from triplewire.broker.history.reload.row_scan import limit_duration
from triplewire.broker.history.switch import HistorySwitch
from triplewire.broker.model.derived_graphs import DerivedKind
from triplewire.broker.model.lifecycle import Change, Reason, Transaction
from triplewire.broker.model.writer_definitions import WriterDefinitions
from triplewire.broker.runtime.tasks import run_in_worker
from triplewire.broker.values.units import is_same_unit

from .history_preparation import run_preparation
from .history_service import HistoryService
from .part import PartContext, Transition
from .record_sources import create_record_source


class HistoryChange(Change):
    """A change that replaces the open histories with those of `definitions`. Call `inspect` first.

    Unless this broker `is_writer`, `writer` has the definitions of the writer or leader, if those are known.
    """

    def __init__(
        self,
        context: PartContext,
        service: HistoryService,
        definitions: Mapping[str, HistoryDefinition],
        transition: Transition,
        *,
        is_writer: bool,
        writer: WriterDefinitions | None,
    ) -> None:
        super().__init__()
        self._context = context
        self._store = context.engine.require_embedded_store()
        self._recorder = service.recorder
        self._worker = service.worker
        self._peers = service.peers
        self._exchange = service.exchange
        self._is_writer = is_writer
        self._writer = writer
        self._committed_at_sequence: int | None = None
        self._definitions = dict(definitions)
        self._transition = transition
        self._is_start = transition.reason is Reason.START
        self._ages = AgesInFile(context.config.store.history_directory or context.config.store.data)
        self._names_with_held_age: set[str] = set()
        self._units_by_history: dict[str, dict[str, str]] = {}  # also of the quantities that no input has any more
        self._warnings_of_no_rows: dict[str, str] = {}  # by history
        self._loop = asyncio.get_running_loop()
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
            self._units_by_history[name] = self._read_units(name) | definition.units
            danger, warning = self._inspect_query(definition)
            if warning:
                self.warnings.append(warning)
                self._warnings_of_no_rows[name] = warning
            if dangers := [*filter(None, [danger]), *self._describe_changed_units(definition)]:
                self.confirmations += dangers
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

    def _describe_changed_units(self, definition: HistoryDefinition) -> list[str]:
        """Describe each quantity that the inputs would record in another unit than its stored points have."""
        name = definition.name
        earlier_units = self._read_units(name)
        return [
            f"history.{name} would record <{quantity}> in {unit}, while its earlier points stay in {earlier}, so "
            "totals would mix the two (to avoid that, convert with the input's `factor`, or rename the quantity)"
            for quantity, unit in definition.units.items()
            if not is_same_unit(earlier := earlier_units.get(quantity, unit), unit)
        ]

    def _read_units(self, name: str) -> dict[str, str]:
        """Return the unit in which a history has last recorded each quantity, by the IRI of its property."""
        if not self._recorder.locate_file(name).exists():
            return {}
        units: dict[str, str] = {}
        for entry in self._ages.get(f"units.{name}") or ():
            if isinstance(entry, dict):
                units |= entry
        history = self._recorder.histories.get(name)
        return units if history is None else units | history.definition.units

    def _inspect_query(self, definition: HistoryDefinition) -> Findings:
        history = self._recorder.histories.get(definition.name)
        if history is not None:
            if definition.has_same_meaning(history.definition.fingerprint):
                return Findings()
            history.writer.flush(self._context.config.limits.query_s)
        file = check_file(definition, self._recorder.locate_file(definition.name))
        if definition.has_same_meaning(file.fingerprint):
            return Findings()
        if any(input_.history == definition.name for input_ in self._transition.config.inputs.values()):
            check_key_names(definition, file)  # a section of the user's own may just rename its variables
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
            if (sequence := self._committed_at_sequence) is not None:  # even a refusal may have left records
                self._exchange.publish(WriterDefinitions(sequence, self._recorder.list_fingerprints()))
            await asyncio.to_thread(self._switch.close)
        self.warnings += await self._ages.save(self._list_confirmed_ages())
        with contextlib.suppress(BrokerError):  # after a cancellation, the writers continue on their own
            await asyncio.to_thread(self._switch.wait_for_files, self._transition.check_canceled)
        if self._peers is not None:
            await self._peers.compare_with(self._writer)

    def _list_confirmed_ages(self) -> dict[str, list[Any]]:
        ages: dict[str, list[Any]] = {}
        for name, definition in self._definitions.items():
            units = self._units_by_history.get(name)
            if units or self._ages.get(f"units.{name}"):
                ages[f"units.{name}"] = [units or {}]
            key = f"history.{name}"
            if name in self._names_with_held_age:
                ages[key] = self._ages.get(key) or []
            else:
                ages[key] = [] if definition.max_age_us is None else [definition.max_age_us]
        return ages

    async def _prepare(self, name: str) -> None:
        engine, own = self._context.engine, self._definitions[name]
        history = self._recorder.histories.get(name)
        is_open = history is not None
        if history is not None and self._choose_definition(own, history.definition.fingerprint) is not own:
            return
        await engine.compute_on_core(self._recorder.attach)  # so that no redefinition passes unnoticed
        file = await asyncio.to_thread(self._switch.open_file, name)
        definition = own
        if not is_open and file.position is not None:
            await self._catch_up_with_earlier_definitions(own, file, file.position)
            definition = self._choose_definition(own, await asyncio.to_thread(file.read_last_fingerprint))
        preparation = await engine.compute_on_core(
            lambda: self._switch.start_preparation(definition, self._create_source())
        )
        needs_rows = await self._run(preparation)
        if self._is_writer and name in await engine.compute_on_core(self._list_redefined_names):
            return  # the file changes at the record of the redefinition
        if (needs_rows or preparation.backlog.spans.may_grow) and await engine.compute_on_core(self._may_infer):
            if file.position is None:
                await engine.compute_on_core(self._recorder.wait_for_commits)
                await asyncio.to_thread(preparation.start_new_file)
            return  # the rows are known only when the commit has written the inferred triples
        # A refused reload must not leave the points of its query in an existing file.
        if self._is_start or file.position is None or not (is_open or needs_rows):
            await engine.compute_on_core(self._recorder.wait_for_commits)
            await asyncio.to_thread(preparation.write_early, self._transition.check_canceled)

    def _may_infer(self) -> bool:
        """Return whether the commit of these settings may change the inferred triples."""
        if not self._is_writer or not self._is_start:
            return self._is_writer and self._transition.changes.affect("inference")
        with self._store.store_lock:
            return bool(
                self._transition.config.inference.rules or DerivedKind.INFERRED.list_graphs(self._store.dataset.store)
            )

    def _list_redefined_names(self) -> list[str]:
        return [redefinition.history for redefinition in self._switch.list_redefinitions()]

    def _choose_definition(self, own: HistoryDefinition, fingerprint: str) -> HistoryDefinition:
        if self._is_writer or self._peers is None:
            return own
        definition = self._peers.histories.choose_definition(own, fingerprint, self._writer)
        if definition is not own:
            if warning := self._warnings_of_no_rows.pop(own.name, ""):  # the rows come with the writer's change
                self.warnings.remove(warning)
            self.warnings.append(f"{describe_hold(own.name)}, until that broker has the same section")
        return definition

    async def _catch_up_with_earlier_definitions(
        self, own: HistoryDefinition, file: HistoryFile, start: Position
    ) -> None:
        """Give a closed file the records that belong to other definitions. They do not depend on this change."""
        source, end = await self._context.engine.compute_on_core(self._describe_journal)
        find = partial(find_switches, own.name, start, end.sequence, source, self._transition.check_canceled)
        switches = await run_in_worker(self._worker, find)
        for stage in await run_in_worker(self._worker, partial(plan_stages, own, file, switches)):
            await self._run_stage(stage, file)
        if switches:
            note = partial(self._recorder.note_redefinition, own.name, switches[-1].position.sequence)
            await self._context.engine.compute_on_core(note)
        # The journal of a killed broker ends with records whose points were only in memory. Its followers have those.
        if file.was_interrupted and self._is_start and not source.is_shared:
            earlier = await run_in_worker(self._worker, partial(own.with_meaning, file.fingerprint))
            if earlier is not None and earlier is not own:
                find_end = partial(
                    find_end_of_run, file.position or start, end, source, self._transition.check_canceled
                )
                await self._run_stage(Stage(earlier, await run_in_worker(self._worker, find_end)), file)

    async def _run_stage(self, stage: Stage, file: HistoryFile) -> None:
        engine = self._context.engine
        assert file.position is not None
        if stage.end.sequence <= file.position.sequence:
            return
        if stage.since is not None:
            note = FileChange(stage.end.time_ms, differs_since_ms=stage.since.time_ms)
            await asyncio.to_thread(file.append, [note], file.position)
        preparation = await engine.compute_on_core(
            lambda: self._switch.start_preparation(stage.definition, self._create_source())
        )
        preparation.limit_replay(stage.end.sequence)
        await self._run(preparation)
        await engine.compute_on_core(preparation.stop_following)
        await asyncio.to_thread(preparation.finish_at, stage.end)
        await asyncio.to_thread(preparation.write_early, self._transition.check_canceled)

    async def _run(self, preparation: Preparation) -> bool:
        create_scan_check = None if self._is_start else partial(self._create_abort_check, preparation.definition.name)
        return await run_preparation(
            preparation,
            self._context.engine,
            self._worker,
            self._transition.check_canceled,
            create_scan_check=create_scan_check,
        )

    def _create_source(self) -> RecordSource:
        """Describe the journal, on the core thread."""
        self._recorder.wait_for_commits()
        return create_record_source(self._context, self._loop, self._transition.check_canceled, is_start=self._is_start)

    def _describe_journal(self) -> tuple[RecordSource, Position]:
        source = self._create_source()
        return source, Position(self._store.dataset.last_sequence_number, source.last_record_time_ms)

    def commit(self, transaction: Transaction) -> None:
        """Pass all further records to the new histories. A writer first tells the other brokers to do the same."""
        transaction.undo.callback(self._switch.undo)
        if not self._is_writer:
            self._switch.announce()
            self._switch.commit()
            return
        transaction.rehearse()  # the records cannot be taken back
        try:
            self._switch.announce(self._switch.list_redefinitions(), awaits_inference=transaction.will_infer)
        finally:
            self._committed_at_sequence = self._store.dataset.last_sequence_number
        if transaction.will_infer:
            transaction.after_inference.append(self._commit_after_inference)
        else:
            self._switch.commit()

    def _commit_after_inference(self) -> None:
        self._switch.commit_after_inference()
        self._committed_at_sequence = self._store.dataset.last_sequence_number

    def adopt(self) -> None:
        """Allow the histories' writers to apply the new definitions to their files."""
        self._switch.adopt(self._names_with_held_age)
        self._recorder.postponed_sequence = None
        for name in self._warnings_of_no_rows:
            self._recorder.histories[name].tracker.skipped_rows.has_lost_rows = True
        if self._peers is not None:
            self._peers.start()
