"""Putting settings in force: the one path of a start, a reload and a takeover. `model/lifecycle.py` has its phases."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Any

from triplewire.broker.errors import BrokerError, ConfigError, Conflict, Overloaded, ShuttingDown
from triplewire.broker.model import CoreRequestOutcome
from triplewire.broker.model.lifecycle import Change, Reason, Status, Transaction
from triplewire.broker.runtime.disk_space import is_out_of_space
from triplewire.broker.server.parts.derivers import DeriversPart
from triplewire.broker.server.parts.part import Part, PartContext, Transition
from triplewire.broker.server.parts.section_digests import SectionChanges
from triplewire.broker.server.parts.table import PARTS

from .checking import CheckedSettings
from .report import ReloadReport

log = logging.getLogger("triplewire.broker.settings")

_HOW_TO_CONFIRM = "if that is intended, run `triplewire reload --yes`"
_RESUME_INTERVAL_S = 2.0


class SettingsApplier:
    """The owner of a broker's parts and of the settings that they have in force.

    Only a reload can confirm a change. So if `can_reload` is false, every change counts as confirmed.

    Attributes:
        settings: The settings in force. Until the start has been applied, they have no sections.
    """

    def __init__(self, context: PartContext, *, can_reload: bool) -> None:
        self.parts = tuple(part(context) for part in PARTS)
        self.settings = CheckedSettings(context.config, {}, {}, {})
        self._context = context
        self._can_reload = can_reload
        self._lock = asyncio.Lock()
        self._attempt: _Attempt | None = None
        self._is_stopping = False
        self._unconfirmed_by_part: dict[Part[Any], list[str]] = {}
        self._errors_by_postponed_part: dict[Part[Any], str] = {}
        self._listeners: list[Callable[[SectionChanges], None]] = []

    def add_listener(self, on_applied: Callable[[SectionChanges], None]) -> None:
        """Call a function after each commit."""
        self._listeners.append(on_applied)

    async def start(self, settings: CheckedSettings) -> None:
        """Apply the first settings. On a full disk, leave out the parts that can wait. Errors are as for `apply`."""
        try:
            await self.apply(Reason.START, settings)
        except (BrokerError, OSError) as error:
            if not is_out_of_space(error):
                raise
            for part in self.parts:
                if await part.postpone(settings.sections[type(part)]):
                    self._errors_by_postponed_part[part] = str(error)
            if not self._errors_by_postponed_part:
                raise
            others = [part for part in self.parts if part not in self._errors_by_postponed_part]
            await self.apply(Reason.START, settings, parts=others)

    def resuming_postponed_parts(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Return the context in which the parts that `start` has left out are started as soon as possible."""
        if not self._errors_by_postponed_part:
            return contextlib.nullcontext()
        return self._context.supervisor.repeating("resuming the start", _RESUME_INTERVAL_S, self._resume_start)

    async def _resume_start(self) -> None:
        errors = self._errors_by_postponed_part
        for part in list(errors):
            try:
                await self.apply(Reason.START, parts=[part])
            except (BrokerError, ConfigError, OSError) as error:
                if part in errors:  # a reload may have started the part meanwhile
                    errors[part] = str(error)

    async def apply(
        self,
        reason: Reason,
        settings: CheckedSettings | None = None,
        report: ReloadReport | None = None,
        *,
        is_confirmed: bool = False,
        parts: Sequence[Part[Any]] | None = None,
    ) -> None:
        """Take all parts through the phases. A cancellation ends the slow work, but never interrupts a commit.

        Args:
            reason: Whether this is a start, a reload or a takeover.
            settings: The new settings, by default those in force.
            report: Receives what has changed. It says whether this is a dry run, and may have deletions already.
            is_confirmed: Whether the operator agrees to all confirmations.
            parts: The parts to change, by default all.

        Raises:
            BrokerError, ConfigError, OSError: The earlier settings are still in force.
        """
        async with self._lock:
            if self._is_stopping:
                raise ShuttingDown("the broker is stopping")
            settings = settings or self.settings
            attempt = self._attempt = _Attempt(reason, settings)
            is_confirmed |= not self._can_reload
            changes = SectionChanges.between(self.settings.digests, settings.digests)
            must_hold = reason is not Reason.RELOAD and not is_confirmed
            transition = Transition(reason, settings.config, changes, must_hold, attempt.check_canceled)
            report = report or ReloadReport()
            phases = self._run_phases(parts or self.parts, settings, transition, report, is_confirmed=is_confirmed)
            task = asyncio.create_task(phases)
            try:
                await asyncio.shield(task)
            except asyncio.CancelledError:
                attempt.cancellation = ShuttingDown("the broker is stopping")
                await asyncio.gather(task, return_exceptions=True)
                raise

    async def _run_phases(
        self,
        parts: Sequence[Part[Any]],
        settings: CheckedSettings,
        transition: Transition,
        report: ReloadReport,
        *,
        is_confirmed: bool,
    ) -> None:
        changes = {
            part: change
            for part in parts
            if (change := await part.plan(settings.sections[type(part)], transition)) is not None
        }
        report.warnings += settings.warnings
        report.add_plan(transition.changes, changes.values())
        if report.is_dry_run:
            return
        if report.deletions and not (is_confirmed or transition.must_hold):
            raise ConfigError(f"{'; '.join(report.deletions)}; {_HOW_TO_CONFIRM}")
        async with contextlib.AsyncExitStack() as stack:
            for change in changes.values():
                transition.check_canceled()
                await stack.enter_async_context(change.prepared())
            await self._commit(changes.values())
            self.settings = settings
            for part, change in changes.items():
                self._unconfirmed_by_part[part] = change.confirmations if transition.must_hold else []
                change.adopt()
                if transition.reason is not Reason.TAKEOVER:
                    self._errors_by_postponed_part.pop(part, None)
            for listener in self._listeners:
                listener(transition.changes)
        report.warnings = [*settings.warnings, *(warning for change in changes.values() for warning in change.warnings)]
        for warning in report.warnings:
            log.warning("%s", warning)

    async def _commit(self, changes: Collection[Change]) -> None:
        def rehearse_all() -> None:
            for change in changes:
                change.rehearse(transaction)

        transaction = Transaction(rehearse=rehearse_all)
        config_errors: list[ConfigError] = []  # the core thread passes on only a `BrokerError`

        def commit_all() -> CoreRequestOutcome:
            try:
                with transaction.undo:
                    for change in changes:
                        change.commit(transaction)
                    transaction.make_final()
            except ConfigError as error:
                config_errors.append(error)
            return transaction.outcome

        try:
            await self._context.engine.scheduler.call_on_core(commit_all)
            if config_errors:
                raise config_errors[0]
        except (BrokerError, ConfigError) as error:
            if not transaction.is_final:
                raise
            # The store reports a failed disk itself, and on Kafka the next writer recomputes the derived graphs.
            log.warning("the new settings are in force, but their effect on the dataset is not confirmed: %s", error)

    async def take_over(self) -> None:
        """End a reload in progress, and apply the settings in force as the new writer. Errors are as for `apply`."""
        self._cancel_attempt(Overloaded("this broker is taking over as the writer; reload again"))
        await self.apply(Reason.TAKEOVER)

    def stop_applying(self) -> None:
        """End the slow work of a reload in progress, and refuse further ones."""
        self._is_stopping = True
        self._cancel_attempt(ShuttingDown("the broker is stopping"))
        if (store := self._context.engine.embedded_store) is not None:  # a new writer on Kafka may be recomputing
            store.derivers.watch.stop()

    def supersede(self, newer: CheckedSettings) -> None:
        """End a reload in progress if its rules or shapes are not those of `newer`, which are to follow."""
        attempt = self._attempt
        if attempt is None or attempt.reason is not Reason.RELOAD:
            return
        if SectionChanges.between(attempt.settings.digests, newer.digests).affect(*DeriversPart.config_fields):
            attempt.cancellation = Conflict("a newer reload with other rules or shapes has canceled this one")

    def _cancel_attempt(self, error: BrokerError) -> None:
        if self._attempt is not None:
            self._attempt.cancellation = error

    def status(self) -> Status:
        """Report the changes that wait for a confirmation, and the parts that wait for disk space."""
        held = "; ".join(text for texts in self._unconfirmed_by_part.values() for text in texts)
        problem = f"not in force until confirmed: {held}; {_HOW_TO_CONFIRM}, or else correct the settings and reload"
        problems = {"settings": problem if held else ""}
        for part, error in self._errors_by_postponed_part.items():
            problems |= dict.fromkeys(part.components, f"waiting for disk space to start: {error}")
        return Status(problems=problems)

    def close(self) -> None:
        """Close all parts, after the broker's last write."""
        with contextlib.ExitStack() as stack:
            for part in self.parts:
                stack.callback(part.close)


@dataclass(slots=True)
class _Attempt:
    """The signal that ends the slow work of one call of `apply`."""

    reason: Reason
    settings: CheckedSettings
    cancellation: BrokerError | None = None

    def check_canceled(self) -> None:
        if self.cancellation is not None:
            raise self.cancellation
