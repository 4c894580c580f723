"""The part of a reload that runs on the core thread, so that each request sees either the old settings or the new.

The steps are ordered so that a failure leaves everything as it was:

1. Compute the change of the derived graphs, without writing it.
2. Open and close the histories, which can be undone.
3. Write the change of the derived graphs, as one update. After this step, the swap is *committed*.
4. Replace the triggers and retention policies, which cannot fail.
"""

from __future__ import annotations

import contextlib
import logging
from typing import TYPE_CHECKING

from triplewire.broker.config import Config
from triplewire.broker.errors import BrokerError, ConfigError, NotTheJournalWriter
from triplewire.broker.model import CoreRequestOutcome
from triplewire.broker.server.parts.derivers import DeriverChange
from triplewire.broker.store.embedded import EmbeddedStore

from .changes import SectionChanges
from .checking import CheckedSettings

if TYPE_CHECKING:
    from triplewire.broker.server.wiring import Broker

log = logging.getLogger("triplewire.broker.settings")


async def swap_core_parts(broker: Broker, settings: CheckedSettings, changes: SectionChanges) -> None:
    """Replace the rules, shapes, histories, triggers and retention policies that have changed.

    Raises:
        BrokerError, ConfigError: The swap has failed, and the old settings are still in force.
    """
    # Even unchanged settings need a swap if an earlier, refused reload has closed a history and failed to reopen it.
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
    """One swap. `run` executes on the core thread, and the caller reads the public attributes afterwards."""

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
        """Replace the histories, rules and shapes, or undo everything and raise.

        Returns:
            The outcome of writing the derived graphs, and whether those graphs are stale. They are stale if this broker
                is not the writer on Kafka, and so must recompute them when it takes over.
        """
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
            has_queries = settings.shapes is not None and settings.shapes.queries
            if not (settings.trigger_updates or settings.expiry_rules or has_queries):
                return outcome
            from triplewire.broker.automation.automation import Automation

            # A broker on Kafka always has an automation, so this broker is not on Kafka, and its role is fixed.
            broker.automation = Automation(broker.core, self._store, Config())
            broker.scheduler.replace_executor(broker.automation)
            if broker.writer_role.is_writer:
                broker.automation.start_term()
        if are_graphs_stale:
            broker.automation.mark_derived_graphs_stale()
        return broker.automation.reconfigure(
            settings.config, settings.trigger_updates, self._changes.unchanged, outcome
        )
