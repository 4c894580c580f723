"""The wrapper of the core that makes the broker's own updates between the requests of clients.

Theory of operation. The scheduler passes each request to `Automation`, which lets the core execute it, and then runs
the triggers that have new solutions (`runner.py`). So a trigger sees each state of the dataset, and its update comes
before the next client's. Each of the broker's own updates is an ordinary write with its own journal record. Its
notifications are delivered as the follow-up of the request.

The results of SPARQL constraints are written in the same way (`constraints.py`), before and after the triggers run.

Work that does not fit into a request waits for a `ClockTick`, as do retries and retention. The tick timer leaves at
least half of the core's time to clients. Only if retention cannot keep pace in that half does a request wait for it.
While triggers start or have runs left, the scheduler passes no update on, and retention waits too (`update_hold.py`).

All of this happens only during a *term*, while the broker is the writer.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from pyoxigraph import Quad

from triplewire.broker.config import Config
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.core_thread import call_core_catching_errors
from triplewire.broker.errors import BrokerError, NotTheJournalWriter, Overloaded, RequestTooLarge
from triplewire.broker.model import (
    ClockTick,
    CoreRequest,
    CoreRequestOutcome,
    Elements,
    GraphStoreWrite,
    JournalReplayRequest,
    QuadDelta,
    Update,
    UpdateResult,
)
from triplewire.broker.model.derived_graphs import DerivedKind
from triplewire.broker.model.lifecycle import Status
from triplewire.broker.rights import Rights, graph_name_for_rights
from triplewire.broker.runtime.problems import join_problems
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.protocol import BeforeWriteCallback
from triplewire.broker.telemetry.section_totals import SectionTotals, describe_troubles
from triplewire.broker.telemetry.tracing import Trace

from .alarms.late.watch import LateWatch
from .alarms.rule import AlarmRule
from .alarms.rule_set import AlarmRuleSet
from .expiry_rule import ExpiryRule
from .loops import CLOCK_CHAIN, NO_CHAIN, TriggerChain
from .policy_set import PolicySet
from .retention import RetentionPolicy
from .retry import RetrySchedule, find_earliest, is_due
from .rule_watch import RuleWatch
from .runner import TriggerRunner
from .trigger import Trigger
from .trigger_update import TriggerUpdate
from .update_hold import UpdateHold

if TYPE_CHECKING:
    from .constraints import ConstraintRunner

_DERIVING_COMPONENTS = {DerivedKind.INFERRED: "inference", DerivedKind.REPORT: "validation"}


class Automation:
    """A `RequestExecutor` that adds triggers, alarms, retention and SPARQL constraints to a core.

    It also checks the derived graphs when the broker takes over as the writer. It has no work until `reconfigure`.
    """

    def __init__(self, core: Core, store: EmbeddedStore) -> None:
        self.clock = core.clock
        self._deletion_clock = store.dataset.deletion_clock
        self._core = core
        self._store = store
        self._update_hold = UpdateHold(core.awaited_queries)
        self._runner = TriggerRunner(
            core, store, self._update_hold, self._record_trigger_write, self._take_constraint_messages
        )
        self._triggers: dict[str, Trigger] = {}  # without those of the alarm rules
        self._alarms = AlarmRuleSet(store, self._runner, self.clock)
        self._rule_watch: RuleWatch | None = None
        self._constraints: ConstraintRunner | None = None
        self._chain_of_results = NO_CHAIN  # the runs whose effect on the SPARQL constraints is not written yet
        self._chain_of_leftovers: TriggerChain | None = None  # of the results that did not fit into the last turn
        self._policies = PolicySet(store, core.clock_hold)
        self._trigger_totals = SectionTotals(
            counters=("runs", "solutions", "failures"), gauges=("waiting", "remaining", "stopped")
        )
        core.add_write_check(self._policies.check_write)
        # By policy, the runs that have written expired times which it has yet to delete.
        self._chains_of_expired_times: dict[str, TriggerChain] = {}
        # The derived graphs that come from another writer, which may have had other settings. None: not listed yet.
        self._stale_kinds: list[DerivedKind] | None = [] if store.dataset.shared_journal_queue is None else None
        self._recompute_retry = RetrySchedule("recomputing the derived graphs")
        # The event loop sets the first, and the core thread copies it to the second.
        self._announced_term: object | None = None
        self._term: object | None = None
        self._next_work_at_ns: int | None = None

    def start_term(self) -> None:
        """Start the triggers and retention with the next request. Any thread may call this."""
        self._announced_term = object()

    def end_term(self) -> None:
        """Stop the triggers and retention with the next request. Any thread may call this."""
        self._announced_term = None

    @property
    def next_clock_tick_at_ns(self) -> int | None:
        """The time at which a subscription, a trigger or retention needs the next `ClockTick`."""
        return find_earliest((self._core.next_clock_tick_at_ns, self._next_work_at_ns))

    @property
    def holds_updates(self) -> bool:
        """Whether updates must wait for the triggers. After its term, the broker must refuse them instead."""
        return self._update_hold.is_active and self._announced_term is not None

    def try_update_inline(self, update: Update) -> CoreRequestOutcome | None:
        """Apply a fast update on the calling thread, unless an update of the broker may have to follow it."""
        if self._runner.triggers or self._constraints or self._policies.list_outpaced():
            return None
        outcome = self._core.try_update_inline(update)
        self._schedule_next_work()
        return outcome

    def execute_request(self, request: CoreRequest, trace: Trace | None = None) -> CoreRequestOutcome:
        """Execute one request, and then the broker's own updates. A failure of those does not fail the request."""
        if isinstance(request, JournalReplayRequest):
            self._stale_kinds = None
            if self._constraints is not None:
                self._constraints.reset()
        elif (
            isinstance(request, Update | GraphStoreWrite)
            and self._list_stale_kinds()
            and not self._recompute_retry.error
        ):
            raise NotTheJournalWriter("this broker is not the writer at the moment; nothing has changed")
        try:
            outcome = self._core.execute_request(request, trace)
        except RequestTooLarge as error:
            if self._recompute_retry.error:  # the dataset exceeds the limit, not the request, so its sender must retry
                raise Overloaded(
                    "the derived graphs cannot be recomputed (see /health); nothing has changed"
                ) from error
            raise
        messages = self._runner.receive_request_outcome(outcome)
        if self._term is not self._announced_term:
            self._switch_term()
        result = outcome.update_result
        if result is not None and isinstance(request, Update | GraphStoreWrite) and request.is_bulk:
            result = self._record_load(result, request.rights)
        if self._term is not None:
            self._make_own_updates(request)
        self._schedule_next_work()
        if result is not None and result.notification_count != len(messages):
            result = replace(result, notification_count=len(messages))
        return CoreRequestOutcome(result, messages, self._runner.take_follow_up())

    def _make_own_updates(self, request: CoreRequest) -> None:
        if isinstance(request, ClockTick):
            self._do_scheduled_work()
        elif isinstance(request, Update) and request.elements is not None:
            self._postpone_silence(request.elements)
        if isinstance(request, Update | GraphStoreWrite):
            self._chain_of_leftovers = None  # The results of this update cannot be told from the older ones.
        self._run_constraints(may_subscribe=isinstance(request, ClockTick))
        self._runner.run_triggers(includes_backlog=isinstance(request, ClockTick))
        if isinstance(request, ClockTick):
            self._run_retention()
        outpaced_policies = self._policies.list_outpaced()
        if outpaced_policies and not self._are_triggers_behind():
            self._policies.mark_changed(outpaced_policies)
            for policy in outpaced_policies:
                while policy.is_outpaced:
                    self._expire_batch(policy)
            self._runner.run_triggers(includes_backlog=False)
        if self._runner.triggers or outpaced_policies or isinstance(request, ClockTick):
            self._run_constraints(may_subscribe=False)

    def _postpone_silence(self, elements: Elements) -> None:
        upload = elements.claim
        if self._rule_watch is not None and upload is not None and elements.message_delta is not None:
            transitions = self._rule_watch.find_transitions_for_silence(upload, elements.message_delta)
            self._runner.postpone_solutions(transitions, upload)

    # --- SPARQL constraints -------------------------------------------------------------------------------------

    def _replace_constraints(self) -> None:
        """Follow the store's validator, if it is not the one whose queries are running."""
        validator = self._store.derivers.validator
        if self._constraints is not None and self._constraints.validator is not validator:
            self._constraints.reset()
            self._constraints = None
        if self._constraints is None and validator is not None and validator.has_queries:
            from .constraints import ConstraintRunner

            self._constraints = ConstraintRunner(self._core, self._store, self._runner.execute, self._write_results)

    def _take_constraint_messages(self, outcome: CoreRequestOutcome) -> CoreRequestOutcome:
        return outcome if self._constraints is None else self._constraints.take_messages(outcome)

    def _run_constraints(self, *, may_subscribe: bool) -> None:
        if self._constraints is not None and not self._list_stale_kinds() and not self._runner.is_starting:
            # Updates wait for the effects of all results that an update has caused, although triggers run in between.
            # Runs that may never end are the exception, because they could add results forever.
            if self._chain_of_leftovers is not None and not self._chain_of_results.may_be_endless:
                self._chain_of_results = self._chain_of_results.await_like(self._chain_of_leftovers)
            self._constraints.run(may_subscribe=may_subscribe)
            self._chain_of_leftovers = self._chain_of_results if self._constraints.has_leftovers else None
            self._chain_of_results = NO_CHAIN
            self._runner.save_marks()

    def _write_results(self, write: Callable[[BeforeWriteCallback], None]) -> None:
        """Write results as part of the chain that has caused them, so that a loop through a report is stopped."""
        self._runner.write(write, self._chain_of_results)

    # --- changes of the settings, on the core thread ------------------------------------------------------------

    def reconfigure(
        self,
        config: Config,
        unchanged_sections: Container[str],
        outcome: CoreRequestOutcome,
        *,
        trigger_updates: Mapping[str, TriggerUpdate],
        alarm_rules: Mapping[str, AlarmRule],
        expiry_rules: Mapping[str, ExpiryRule],
        held_alarm_names: Container[str] = (),
    ) -> CoreRequestOutcome:
        """Continue with other triggers, rules and policies, and subscribe the new triggers before the next request.

        Args:
            config: The new settings.
            unchanged_sections: The sections that continue undisturbed, such as `triggers.alarm`.
            outcome: The outcome of the write that has adapted the derived graphs to the same settings.
            trigger_updates: The update of each enabled trigger, by name.
            alarm_rules: The enabled alarm rules, by name.
            expiry_rules: The rule of each policy that is to run, by the full name of its section.
            held_alarm_names: The removed alarm rules whose alarms must stay open.

        Returns:
            That outcome, without the triggers' messages, and followed by the notifications of their updates.
        """
        messages = self._runner.receive_request_outcome(outcome)
        self._replace_constraints()
        self._replace_triggers(config, trigger_updates, unchanged_sections)
        self._policies.replace_rules(expiry_rules, unchanged_sections)
        self._alarms.replace_rules(alarm_rules, held_alarm_names, unchanged_sections, self._policies)
        # The alarms come last, so that they see what the triggers have written in response to an update.
        self._runner.replace_triggers([*self._triggers.values(), *self._alarms.list_triggers()])
        self._watch_rules(alarm_rules)
        self._chains_of_expired_times = {
            section: chain for section, chain in self._chains_of_expired_times.items() if section in unchanged_sections
        }
        if self._stale_kinds:  # the new settings may have other kinds, and may correct the failure
            self.mark_derived_graphs_stale()
        if self._term is not self._announced_term:
            self._switch_term()
        if self._term is not None and not self._list_stale_kinds():
            self._retry_due_work(self.clock())
            self._runner.run_triggers(includes_backlog=True)
            self._run_constraints(may_subscribe=True)
        self._schedule_next_work()
        return CoreRequestOutcome(outcome.update_result, messages, self._runner.take_follow_up())

    def mark_derived_graphs_stale(self) -> None:
        """Recompute the derived graphs as soon as this broker is the writer."""
        self._stale_kinds = None
        self._recompute_retry.reset()

    def _replace_triggers(
        self, config: Config, updates: Mapping[str, TriggerUpdate], unchanged_sections: Container[str]
    ) -> None:
        for name in self._triggers.keys() - updates.keys():
            self._trigger_totals.remove(name)
        triggers = {}  # a new dictionary, because the event loop reads it
        for name, update in updates.items():
            if (section := f"triggers.{name}") in unchanged_sections:
                triggers[name] = self._triggers[name]
            else:
                triggers[name] = Trigger(section, update, config.triggers[name].max_depth)
                self._trigger_totals.add(name, partial(_read_state, triggers[name], self.clock))
        self._triggers = triggers

    def _watch_rules(self, rules: Mapping[str, AlarmRule]) -> None:
        watch = None
        if rules:
            transitions = self._alarms.list_triggers()
            watch = RuleWatch(rules, transitions, self._triggers.values(), self._store)
        self._rule_watch = self._store.input_order.rules = watch

    # --- scheduled work -----------------------------------------------------------------------------------------

    def _switch_term(self) -> None:
        self._term = self._announced_term
        self._runner.reset()
        self._alarms.reset()
        if self._constraints is not None:
            self._constraints.reset()
        for policy in self._policies:
            policy.reset()
        self._policies.mark_changed(self._policies)
        self._recompute_retry.reset()

    def _schedule_next_work(self) -> None:
        busy_triggers = self._runner.busy_triggers
        self._update_hold.refresh(() if self._term is None else busy_triggers, self.clock())
        is_starting = self._runner.is_starting  # then only subscribing is possible, and a tick for more would be idle
        times = [trigger.next_work_at_ns for trigger in busy_triggers if not (is_starting and trigger.spuid)]
        times.append(self._alarms.next_work_at_ns)
        if not is_starting:
            times.append(self._policies.find_next_work_ns())
        if self._term is not None and self._list_stale_kinds():
            times.append(self._recompute_retry.retry_at_ns)
        elif self._constraints is not None and not is_starting:
            times.append(self._constraints.next_work_at_ns)
        self._next_work_at_ns = None if self._term is None else find_earliest(times)

    def _are_triggers_behind(self) -> bool:
        return any(trigger.is_starting or trigger.holds_updates for trigger in self._runner.busy_triggers)

    def _do_scheduled_work(self) -> None:
        now_ns = self.clock()
        if self._list_stale_kinds() and self._recompute_retry.retry_at_ns <= now_ns:
            self._recompute_derived_graphs()
        self._retry_due_work(now_ns)

    def _run_retention(self) -> None:
        now_ns = self._deletion_clock.read_ns()
        for policy in self._policies:
            policy.advance_scan(now_ns)
            if is_due(policy.next_work_at_ns, now_ns) and not self._are_triggers_behind():
                self._expire_batch(policy)
                self._runner.run_triggers(includes_backlog=False)
        self._policies.mark_changed(self._policies)

    def _retry_due_work(self, now_ns: int) -> None:
        self._alarms.adapt_stored_alarms(now_ns)
        self._runner.retry_due_work(now_ns)

    def _list_stale_kinds(self) -> list[DerivedKind]:
        if self._stale_kinds is None:
            with self._store.store_lock:
                self._stale_kinds = self._store.list_derived_kinds()
        return self._stale_kinds

    def _recompute_derived_graphs(self) -> None:
        while kinds := self._list_stale_kinds():
            recompute = partial(self._runner.write, partial(self._store.recompute_derived_graphs, kinds[0]))
            if isinstance(error := call_core_catching_errors("recomputing the derived graphs", recompute), BrokerError):
                self._recompute_retry.record_failure(error, self.clock())
                return
            self._stale_kinds = kinds[1:]
            self._recompute_retry.reset()

    # --- retention ----------------------------------------------------------------------------------------------

    def _record_load(self, result: UpdateResult, rights: Rights) -> UpdateResult:
        """Pause retention after a request of a load, and tell the sender how many of its times have expired."""
        assert result.delta is not None, "the embedded store reports exact deltas"
        expired_times: set[Quad] = set()
        for policy in self._policies:
            policy.pause_for_load()
            expired_times.update(filter(policy.is_expired_time, result.delta.inserted))
        self._policies.mark_changed(self._policies)
        count = sum(rights.may_read(graph_name_for_rights(quad.graph_name)) for quad in expired_times)
        return replace(result, expired_time_count=count)

    def _expire_batch(self, policy: RetentionPolicy) -> None:
        def delete(quads: set[Quad]) -> None:
            chain = self._chains_of_expired_times.get(policy.section, CLOCK_CHAIN)
            write = partial(self._store.write_quads, quads, (), is_refusable=False, author=policy.section)
            self._runner.write(write, chain)

        now_ns = self._deletion_clock.read_ns()
        expire = partial(policy.expire_batch, now_ns, delete)
        if error := call_core_catching_errors(f"the deletion by {policy.section}", expire):
            policy.record_failure(error, now_ns)
        elif not is_due(policy.next_work_at_ns, now_ns):
            self._chains_of_expired_times.pop(policy.section, None)

    def _record_trigger_write(self, delta: QuadDelta, chain: TriggerChain) -> None:
        if self._constraints is not None:
            self._chain_of_results |= chain
        for policy in self._policies.list_with_expired_times(delta.inserted):
            earlier = self._chains_of_expired_times.get(policy.section, NO_CHAIN)
            self._chains_of_expired_times[policy.section] = earlier | chain.add_expiry(policy.section)

    # --- status, for any thread ---------------------------------------------------------------------------------

    def status(self, late_problems: Mapping[str, str] | None = None) -> Status:
        """Report on the triggers, alarms, policies and SPARQL constraints. Only a writer has problems.

        `late_problems` says, by the name of a rule, why its late readings cannot be judged at the moment.
        """
        report = {}
        if (triggers := self._trigger_totals.report())["of"]:
            report["triggers"] = triggers
        if (alarms := self._alarms.report())["of"]:
            report["alarms"] = alarms
        waits = self._update_hold.report(self._runner.triggers.values(), self.clock())
        for name, state in triggers["of"].items():
            state["trouble"] = "; ".join(filter(None, (state["trouble"], waits.get(f"triggers.{name}"))))
        for name, state in alarms["of"].items():
            troubles = state["trouble"], waits.get(f"alarms.{name}"), (late_problems or {}).get(name)
            state["trouble"] = "; ".join(filter(None, troubles))
        if (policies := self._policies.totals.report())["of"]:
            report["retention"] = {"lag_s": max(policy["lag_s"] for policy in policies["of"].values()), **policies}
        if self._announced_term is None:
            return Status(report)
        problems = dict.fromkeys(_DERIVING_COMPONENTS.values(), "")
        problems |= {component: describe_troubles(section) for component, section in report.items()}
        problems["alarms"] = "; ".join(filter(None, [self._alarms.describe_problem(), problems.get("alarms")]))
        if (constraints := self._constraints) is not None:
            report["validation"] = constraints.health()
            problems["validation"] = constraints.describe_problem()
        for kind in (self._stale_kinds or [])[:1]:
            component = _DERIVING_COMPONENTS[kind]  # the other stale kinds are recomputed after this one
            problems[component] = join_problems((self._recompute_retry.error, problems[component]))
        return Status(report, problems)

    @property
    def late_readings(self) -> LateWatch | None:
        """The record of the late readings that the alarm rules would compare, or None without rules."""
        watch = self._rule_watch
        return None if watch is None else watch.late_readings

    def describe_triggers(self, rights: Rights) -> list[dict[str, Any]]:
        """Return the text and the latest runs of each trigger.

        The runs are None unless `rights` cover all graphs, because even the time of a run depends on what it has read.
        """
        return [
            {
                "name": name,
                "update": trigger.update.text,
                "runs": trigger.run_log.describe() if rights.readable_graphs is None else None,
            }
            for name, trigger in self._triggers.items()
        ]


def _read_state(trigger: Trigger, clock: Callable[[], int]) -> dict[str, Any]:
    return trigger.health(clock())
