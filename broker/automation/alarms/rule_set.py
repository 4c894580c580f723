"""All alarm rules of a broker, and the writes that bring the stored alarms in line with them."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Mapping
from functools import partial
from typing import Any

from triplewire.broker.automation.retention import RetentionPolicy
from triplewire.broker.automation.retry import RetrySchedule, is_due
from triplewire.broker.automation.runner import TriggerRunner
from triplewire.broker.automation.trigger import Trigger
from triplewire.broker.engine.core_thread import call_core_catching_errors
from triplewire.broker.model import Update
from triplewire.broker.model.alarm_terms import list_stored_rules
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.protocol import BeforeWriteCallback
from triplewire.broker.telemetry.section_totals import SectionTotals

from .rule import AlarmRule
from .running import RunningRule
from .stored import StoredAlarms


class AlarmRuleSet:
    """The active alarm rules. Only the core thread changes them."""

    def __init__(self, store: EmbeddedStore, runner: TriggerRunner, clock: Callable[[], int]) -> None:
        self._store = store
        self._runner = runner
        self._clock = clock
        self._running: dict[str, RunningRule] = {}
        self._totals = SectionTotals(counters=("runs", "failures", "expired"), gauges=("waiting", "invalid"))
        self._held_names: Container[str] = ()
        self._must_adapt = False
        self._retry = RetrySchedule("adapting the stored alarms to the settings")

    def replace_rules(
        self,
        rules: Mapping[str, AlarmRule],
        held_names: Container[str],
        unchanged_sections: Container[str],
        policies: Iterable[RetentionPolicy],
    ) -> None:
        """Replace the active rules. `held_names` are the removed rules whose alarms must stay open."""
        policies_by_section = {policy.section: policy for policy in policies}
        kept = {name: running for name, running in self._running.items() if running.rule.path in unchanged_sections}
        for name in self._running.keys() - kept.keys():
            self._totals.remove(name)
        self._running = {name: kept.get(name) or RunningRule(rule, self._clock) for name, rule in rules.items()}
        for name, running in self._running.items():
            self._totals.continue_with(name, partial(running.health, policies_by_section.get(running.rule.path)))
        self._held_names = held_names
        self.reset()

    def list_triggers(self) -> list[Trigger]:
        """Return the triggers of all rules."""
        return [trigger for running in self._running.values() for trigger in running.triggers]

    def reset(self) -> None:
        """Schedule a new check of the stored alarms, which may have been written under different settings."""
        self._must_adapt = True
        self._retry.reset()

    @property
    def next_work_at_ns(self) -> int | None:
        """The time at which `adapt_stored_alarms` has something to do, or None."""
        return self._retry.retry_at_ns if self._must_adapt else None

    def adapt_stored_alarms(self, now_ns: int) -> None:
        """Move or clear the alarms of edited and removed rules, if that is due. Call this before triggers subscribe."""
        if not is_due(self.next_work_at_ns, now_ns):
            return
        error = call_core_catching_errors("adapting the stored alarms", partial(self._write_changes, now_ns))
        if error is None:
            self._must_adapt = False
            self._retry.reset()
            return
        self._retry.record_failure(error, now_ns)
        # A rule that started now would not find its alarms in its new graph, and would raise them again.
        for trigger in self.list_triggers():
            trigger.subscribe_retry.retry_at_ns = self._retry.retry_at_ns

    def _write_changes(self, now_ns: int) -> None:
        store = self._store
        with store.store_lock:
            stored_rules = list_stored_rules(store.match_quads)
        for name, graph in stored_rules:
            if name in self._held_names:
                continue
            running = self._running.get(name)
            with store.store_lock:
                alarms = StoredAlarms(name, graph, store.match_quads)
                changes = alarms.plan_removal(now_ns) if running is None else alarms.plan_edit(running.rule)
            if changes.deleted:
                self._runner.write(partial(store.write_quads, *changes, is_refusable=False, author=f"alarms.{name}"))
            if running is not None and running.rule.adoption:
                self._adopt_pending_alarms(name, running.rule)

    def _adopt_pending_alarms(self, name: str, rule: AlarmRule) -> None:
        store = self._store
        with store.store_lock:
            alarms = StoredAlarms(name, rule.graph, store.match_quads)
            if not alarms.has_pending_alarm_without_witness(rule.query.row_id_size):
                return

        def write(before_write: BeforeWriteCallback) -> None:
            store.apply_update(Update(rule.adoption, author=rule.path), before_write)

        self._runner.write(write)

    def report(self) -> dict[str, Any]:
        """Return the totals, and the state of each rule. Any thread may call this."""
        return self._totals.report()

    def describe_problem(self) -> str:
        """Say why the stored alarms do not fit the settings, or return an empty string. Any thread may call this."""
        error = self._retry.error
        return error and f"the stored alarms cannot be adapted to the settings: {error}"
