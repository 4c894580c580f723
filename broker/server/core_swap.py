"""The part of a reload that runs on the core thread, so that each request sees either the old settings or the new.

The order lets a failure leave everything as it was. The change of the derived graphs is computed first, and written
last, as one update. In between, the histories are opened, which can be undone. Triggers and policies cannot fail.
"""

from __future__ import annotations

import contextlib
import logging

from triplewire.broker.config import Config
from triplewire.broker.errors import BrokerError, ConfigError, NotTheJournalWriter
from triplewire.broker.model import CoreRequestOutcome
from triplewire.broker.store.embedded import EmbeddedStore

from .checked_settings import CheckedSettings
from .derivers import DeriverChange
from .settings_changes import SectionChanges
from .wiring import Broker

log = logging.getLogger("triplewire.broker.settings")


async def swap_core_parts(broker: Broker, settings: CheckedSettings, changes: SectionChanges) -> None:
    """Replace the rules, shapes, histories, triggers and retention policies that have changed.

    Raises:
        BrokerError, ConfigError: Nothing has changed.
    """
    # A history is also missing if a refused reload could not open it again.
    open_histories = {} if broker.histories is None else broker.histories.recorder.histories
    are_histories_open = open_histories.keys() == settings.history_definitions.keys()
    if are_histories_open and not changes.affect("inference", "validation", "history", "triggers", "retention"):
        return
    assert isinstance(broker.store, EmbeddedStore), "the settings exclude a remote store"
    swap = _CoreSwap(broker, broker.store, settings, changes)
    try:
        await broker.scheduler.call_on_core(swap.run)
    except BrokerError as error:
        if not swap.is_committed:
            raise
        # The store reports a failed disk itself, and on Kafka the next writer recomputes the derived graphs.
        log.warning("the new settings are in force, but their effect on the dataset is not confirmed: %s", error)
    if swap.config_error is not None:
        raise swap.config_error


class _CoreSwap:
    def __init__(
        self, broker: Broker, store: EmbeddedStore, settings: CheckedSettings, changes: SectionChanges
    ) -> None:
        self.is_committed = False
        self.config_error: ConfigError | None = None  # the core thread passes on only a `BrokerError`
        self._broker = broker
        self._store = store
        self._settings = settings
        self._changes = changes
        self._histories = broker.get_or_create_histories() if settings.history_definitions else broker.histories

    def run(self) -> CoreRequestOutcome:
        try:
            outcome, are_graphs_stale = self._swap_histories_and_derivers()
        except ConfigError as error:
            self.config_error = error
            return CoreRequestOutcome()
        self.is_committed = True
        return self._swap_automation(outcome, are_graphs_stale=are_graphs_stale)

    def _swap_histories_and_derivers(self) -> tuple[CoreRequestOutcome, bool]:
        """Return the outcome of the write, and whether this broker must make up for it when it becomes the writer."""
        changes, settings = self._changes, self._settings
        outcome, are_graphs_stale = CoreRequestOutcome(), False
        with contextlib.ExitStack() as undo:
            derivers = None
            if changes.affect("inference", "validation"):
                derivers = DeriverChange(self._store, settings, changes.unchanged)
                undo.callback(derivers.discard)
                derivers.prepare()
            if self._histories is not None:
                earlier = self._histories.get_definitions()
                undo.callback(self._histories.switch_to, earlier)
                kept = {name: each for name, each in earlier.items() if f"history.{name}" in changes.unchanged}
                self._histories.switch_to(settings.history_definitions | kept)
            if derivers is not None:
                if not settings.config.follow.url:  # a leader's records include the derived graphs
                    try:
                        outcome = self._broker.core.execute_write(derivers.write)
                    except NotTheJournalWriter:
                        are_graphs_stale = True
                derivers.commit()
            undo.pop_all()
        return outcome, are_graphs_stale

    def _swap_automation(self, outcome: CoreRequestOutcome, *, are_graphs_stale: bool) -> CoreRequestOutcome:
        broker, settings = self._broker, self._settings
        if broker.automation is None:
            if not (settings.trigger_updates or settings.expiry_rules):
                return outcome
            from triplewire.broker.automation.automation import Automation

            # A broker on Kafka always has an automation, so the role of this broker cannot change.
            broker.automation = Automation(broker.core, self._store, Config())
            broker.scheduler.replace_executor(broker.automation)
            if broker.writer_role.is_writer:
                broker.automation.start_term()
        if are_graphs_stale:
            broker.automation.mark_derived_graphs_stale()
        return broker.automation.reconfigure(
            settings.config, settings.trigger_updates, self._changes.unchanged, outcome
        )
