"""The part for triggers, alarms and retention, which also runs the SPARQL constraints of the shapes."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Container
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from triplewire.broker.automation.confirmed_ages import AgesInFile, AgesInKafka, ConfirmedAges
from triplewire.broker.config import Config
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.model import ClockTick, Query
from triplewire.broker.model.alarm_terms import list_stored_rules
from triplewire.broker.model.derived_graphs import SourceGraph
from triplewire.broker.model.lifecycle import Change, Reason, Status, Transaction
from triplewire.broker.rights import Rights
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.store.embedded import EmbeddedStore

from .part import Part, PartContext, Transition
from .section_digests import SectionDigests
from .trigger_warmup import warm_up

if TYPE_CHECKING:
    from fastapi import APIRouter

    from triplewire.broker.automation.alarms.late_job import LateAlarmJobs
    from triplewire.broker.automation.alarms.rule import AlarmRule
    from triplewire.broker.automation.automation import Automation
    from triplewire.broker.automation.expiry_rule import ExpiryRule
    from triplewire.broker.automation.trigger_update import TriggerUpdate

    from .alarm_counts import AlarmCounts

_AGES_KEY = "retention"
_METRICS = (
    ("triggers.runs", "trigger_runs_total", "Updates applied by triggers"),
    ("triggers.solutions", "trigger_solutions_total", "Solutions for which triggers have run"),
    ("triggers.waiting", "trigger_solutions_waiting", "Solutions for which triggers have yet to run"),
    ("triggers.remaining", "trigger_solutions_remaining", "Solutions that still hold after their run"),
    ("triggers.failures", "trigger_failures_total", "Failed updates and subscriptions of triggers"),
    ("triggers.stopped", "triggers_stopped", "Triggers that were stopped because they did not settle"),
    ("alarms.runs", "alarm_runs_total", "Updates applied by alarm rules"),
    ("alarms.failures", "alarm_failures_total", "Failed updates and subscriptions of alarm rules"),
    ("alarms.invalid", "alarm_invalid_rows", "Rows that alarm rules cannot judge"),
    ("retention.watched", "retention_times", "Stored times that retention watches"),
    ("retention.invalid", "retention_invalid_times", "Values of time properties that are not times"),
    ("retention.expired", "retention_subjects_total", "Subjects deleted by retention"),
    ("retention.quads", "retention_quads_total", "Quads deleted by retention"),
    ("retention.failures", "retention_failures_total", "Failed batches of retention"),
    ("retention.lag_s", "retention_lag_seconds", "Time by which the oldest subject is overdue"),
)


@dataclass(frozen=True, slots=True)
class AutomationSections:
    """The parsed settings of the enabled triggers, alarm rules and retention policies.

    Attributes:
        trigger_updates: The update of each trigger, by name.
        expiry_rules: The expiry rule of each policy and alarm rule, by the full name of its section.
        alarm_rules: The alarm rules, by name.
        has_removed_alarms: Whether the dataset has alarms of removed rules. `AutomationPart.plan` sets this.
        held_alarm_names: The rules whose removal the operator has not confirmed. `AutomationPart.plan` sets this.
    """

    trigger_updates: dict[str, TriggerUpdate] = field(default_factory=dict)
    expiry_rules: dict[str, ExpiryRule] = field(default_factory=dict)
    alarm_rules: dict[str, AlarmRule] = field(default_factory=dict)
    has_removed_alarms: bool = False
    held_alarm_names: tuple[str, ...] = ()


class AutomationPart(Part[AutomationSections]):
    """The owner of a broker's `Automation`, which is created and wrapped around the core when first needed."""

    config_fields = components = ("triggers", "alarms", "retention")
    metrics = _METRICS

    def __init__(self, context: PartContext) -> None:
        super().__init__(context)
        self._automation: Automation | None = None
        self._alarm_counts: AlarmCounts | None = None
        self._late_jobs: LateAlarmJobs | None = None
        self._is_running = False
        self._rules_in_force: dict[str, ExpiryRule] = {}
        self._ages: ConfirmedAges = AgesInFile(context.config.store.data)

    @staticmethod
    def check(config: Config, problems: ProblemCollector, digests: SectionDigests) -> AutomationSections:
        """Build the updates of the triggers, the alarm rules, and the rules of the policies."""
        sections = AutomationSections()
        for name, trigger in config.triggers.items():
            if trigger.is_enabled:
                from triplewire.broker.automation.trigger_update import load_trigger_update

                with problems.collect():
                    update = sections.trigger_updates[name] = load_trigger_update(name, trigger, config)
                    if update.has_free_choice:
                        problems.warnings.append(_describe_free_choice(name))
                    contents = [update.text, update.query.default_graphs, update.query.named_graphs]
                    digests.add(f"triggers.{name}", trigger, contents, sparql=[update.text])
        for name, alarm in config.alarms.items():
            if alarm.is_enabled:
                from triplewire.broker.automation.alarms.rule import load_alarm_rule

                with problems.collect():
                    rule = sections.alarm_rules[name] = load_alarm_rule(name, config)
                    sections.expiry_rules[rule.path] = rule.expiry_rule
                    problems.warnings += rule.list_warnings()
                    digests.add(rule.path, alarm, sparql=[alarm.query, alarm.when, alarm.until, alarm.graph])
        for name, policy in config.retention.items():
            if policy.is_enabled:
                from triplewire.broker.automation.expiry_rule import ExpiryRule

                prologue = Prologue.get_cached(config.sparql.base_iri, config.sparql.prefixes)
                with problems.collect():
                    sections.expiry_rules[f"retention.{name}"] = ExpiryRule(f"retention.{name}", policy, prologue)
                    digests.add(f"retention.{name}", policy, sparql=[policy.time_property, *policy.graphs])
        return sections

    async def plan(self, sections: AutomationSections, transition: Transition) -> Change | None:
        """Plan the change. Clearing open alarms, or deleting more than has been agreed to, needs a confirmation."""
        store = self.context.engine.embedded_store
        if store is None:
            return None
        if transition.reason is Reason.START and (cluster := self.context.replication.cluster) is not None:
            self._ages = AgesInKafka(cluster.shared_state)
        stored_rules = await asyncio.to_thread(_read_stored_rules, store)
        removed_rules = [(name, graph) for name, graph in stored_rules if name not in sections.alarm_rules]
        removals = await self._describe_removals(removed_rules, transition.config)
        confirmed = self._ages.get(_AGES_KEY)
        # A rule that has never stored an alarm has nothing to delete.
        harmless = {rule.path for name, rule in sections.alarm_rules.items() if name not in dict(stored_rules)}
        unconfirmed = self._list_unconfirmed(sections.expiry_rules, confirmed, transition.reason)
        unconfirmed = [section for section in unconfirmed if section not in harmless]
        held_sections = unconfirmed if transition.must_hold else []
        rules = {section: rule for section, rule in sections.expiry_rules.items() if section not in held_sections}
        ages = [rule.describe_reach() for rule in rules.values()]
        if held_sections:  # the operator can go back to the earlier settings without a confirmation
            ages += [age for age in confirmed or () if age not in ages]
        planned = replace(
            sections,
            expiry_rules=rules,
            has_removed_alarms=bool(removed_rules),
            held_alarm_names=tuple(removals) if transition.must_hold else (),
        )
        new_queries = self._list_new_queries(sections, transition)
        change = _AutomationChange(
            partial(warm_up, new_queries, self.context.engine, transition.check_canceled),
            partial(self._commit, planned, transition),
            partial(self._adopt, planned.alarm_rules, transition.changes.unchanged),
            partial(self._finish, ages, transition.reason),
        )
        change.confirmations += removals.values()
        change.confirmations += [_describe_deletion(section, transition.config) for section in unconfirmed]
        return change

    def _list_new_queries(self, sections: AutomationSections, transition: Transition) -> list[Query]:
        """List the queries to which the commit of a reload will subscribe. At a start, no update waits for those."""
        if transition.reason is not Reason.RELOAD or not self.context.replication.writer_role.is_writer:
            return []
        unchanged = transition.changes.unchanged
        updates = [update for name, update in sections.trigger_updates.items() if f"triggers.{name}" not in unchanged]
        for rule in sections.alarm_rules.values():
            if rule.path not in unchanged:
                updates += (*rule.transitions.values(), rule.row_check)
        return [update.query for update in updates]

    async def _describe_removals(self, removed_rules: list[tuple[str, SourceGraph]], config: Config) -> dict[str, str]:
        if not removed_rules or not self.context.replication.writer_role.is_writer:
            return {}
        from .removed_alarms import describe_removals

        store = self.context.engine.require_embedded_store()
        return await asyncio.to_thread(describe_removals, removed_rules, store, config)

    def _list_unconfirmed(self, rules: dict[str, ExpiryRule], confirmed: list[Any] | None, reason: Reason) -> list[str]:
        if self.context.config.follow.url:  # a follower ignores retention
            return []
        is_empty = not self.context.engine.require_embedded_store().dataset.deleted_quad_tracker.current_quad_count
        if reason is not Reason.RELOAD and (confirmed is None or is_empty):
            return []
        reaches = [*(confirmed or ()), *(rule.describe_reach() for rule in self._rules_in_force.values())]
        return [section for section, rule in rules.items() if not any(map(rule.is_within, reaches))]

    def _commit(self, sections: AutomationSections, transition: Transition, transaction: Transaction) -> None:
        changes, is_on_kafka = transition.changes, self.context.replication.cluster is not None
        # Triggers and retention may write from here on, so the commits of the later `PARTS` must not fail.
        transaction.make_final()
        if self._automation is None:
            validator = self.context.engine.require_embedded_store().derivers.validator
            has_queries = validator is not None and validator.has_queries
            has_alarms = sections.alarm_rules or sections.has_removed_alarms
            # On Kafka, each new writer checks the derived graphs.
            if not (sections.trigger_updates or sections.expiry_rules or has_alarms or has_queries or is_on_kafka):
                return
            self._automation = self._create_automation()
        if is_on_kafka and changes.affect("inference", "validation") and transaction.outcome.update_result is None:
            self._automation.mark_derived_graphs_stale()  # this broker is not the writer, so it has not written them
        self._rules_in_force = sections.expiry_rules
        self._alarm_counts = self._create_alarm_counts(sections.alarm_rules)
        transaction.outcome = self._automation.reconfigure(
            transition.config,
            changes.unchanged,
            transaction.outcome,
            trigger_updates=sections.trigger_updates,
            alarm_rules=sections.alarm_rules,
            expiry_rules=sections.expiry_rules,
            held_alarm_names=sections.held_alarm_names,
        )

    def _adopt(self, rules: dict[str, AlarmRule], unchanged_sections: Container[str]) -> None:
        if self._automation is None or self.context.config.follow.url:
            return
        if self._late_jobs is None and any(rule.late for rule in rules.values()):
            from triplewire.broker.automation.alarms.late_job import LateAlarmJobs

            engine = self.context.engine
            store = engine.require_embedded_store()
            self._late_jobs = LateAlarmJobs(engine.scheduler, store, self.context.supervisor, self._warn_of_late_key)
        if self._late_jobs is not None:
            self._late_jobs.replace_rules(rules, unchanged_sections)
            if self._is_running:
                self._late_jobs.start()

    def _warn_of_late_key(self, rule_name: str, key: str, advice: str) -> None:
        if self._automation is not None and self._automation.late_readings is not None:
            self._automation.late_readings.warn(rule_name, key, advice)

    def _create_automation(self) -> Automation:
        from triplewire.broker.automation.automation import Automation

        engine, replication = self.context.engine, self.context.replication
        automation = Automation(engine.core, engine.require_embedded_store())
        engine.replace_executor(automation)
        if replication.follower is None:  # a broker on its own has one term, which never ends
            automation.start_term()
        return automation

    def _create_alarm_counts(self, rules: dict[str, AlarmRule]) -> AlarmCounts | None:
        if not rules:
            return None
        from .alarm_counts import AlarmCounts

        return AlarmCounts(rules, self.context.engine)

    async def _finish(self, ages: list[Any], reason: Reason) -> list[str]:
        if not self.context.replication.writer_role.is_writer:
            return []
        if reason is Reason.START and self._automation is not None:  # retention's first batch precedes any client
            await self.context.engine.scheduler.submit(ClockTick())
        return await self._ages.save({_AGES_KEY: ages})

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Judge late readings. On Kafka, also run the triggers and retention for one term."""
        async with contextlib.AsyncExitStack() as stack:
            if self.context.replication.cluster is not None:
                assert self._automation is not None
                self._automation.start_term()
                stack.callback(self._automation.end_term)
                await self.context.engine.scheduler.submit(ClockTick())
            stack.push_async_callback(self.end_updates)
            self._is_running = True
            if self._late_jobs is not None:
                self._late_jobs.start()
            yield

    async def end_updates(self) -> None:
        """Stop judging late readings. Their notes stay for the next start."""
        self._is_running = False
        if self._late_jobs is not None:
            await self._late_jobs.stop()

    def is_current(self) -> bool:
        """Check whether the triggers have run for all updates so far."""
        return self._automation is None or not self._automation.holds_updates

    def status(self) -> Status:
        """Return the counters and problems of the triggers, the alarms, the policies and the SPARQL constraints."""
        if self._automation is None:
            return Status()
        return self._automation.status({} if self._late_jobs is None else self._late_jobs.list_problems())

    async def count_alarms(self, rights: Rights) -> dict[str, dict[str, Any]]:
        """Return each rule's watched, pending and open keys, as far as a client with these rights may read them."""
        counts = self._alarm_counts
        report = {} if counts is None else await counts.report(rights)
        if self._automation is not None and (late_readings := self._automation.late_readings) is not None:
            for name, fields in report.items():
                if warning := late_readings.describe_warning(name):
                    report[name] = fields | {"warning": "; ".join(filter(None, [fields.get("warning"), warning]))}
        return report

    def create_admin_routes(self) -> list[APIRouter]:
        """Create /triggers."""
        from triplewire.gates.web.app import create_trigger_routes

        return [
            create_trigger_routes(lambda rights: self._automation.describe_triggers(rights) if self._automation else [])
        ]


def _read_stored_rules(store: EmbeddedStore) -> list[tuple[str, SourceGraph]]:
    with store.store_lock:
        return list_stored_rules(store.match_quads)


def _describe_free_choice(name: str) -> str:
    return (
        f"triggers.{name}: SAMPLE, or LIMIT without ORDER BY, can choose other solutions after a restart, and the "
        "trigger then runs for those; use MIN, or an ORDER BY without ties"
    )


def _describe_deletion(section: str, config: Config) -> str:
    kind, _, name = section.partition(".")
    if kind == "alarms":
        return f"{section} deletes the alarms that cleared more than {config.alarms[name].max_age} ago"
    policy = config.retention[name]
    return f"{section} deletes each subject whose {policy.time_property} is older than {policy.max_age}"


class _AutomationChange(Change):
    """A change that commits within the context of `prepare`. `finish` runs after the commit, and returns warnings."""

    def __init__(
        self,
        prepare: Callable[[], contextlib.AbstractAsyncContextManager[None]],
        commit: Callable[[Transaction], None],
        adopt: Callable[[], None],
        finish: Callable[[], Awaitable[list[str]]],
    ) -> None:
        super().__init__()
        self._prepare = prepare
        self._adopt = adopt
        self._commit = commit
        self._finish = finish

    @contextlib.asynccontextmanager
    async def prepared(self) -> AsyncIterator[None]:
        async with self._prepare():
            yield
        self.warnings += await self._finish()

    def commit(self, transaction: Transaction) -> None:
        self._commit(transaction)

    def adopt(self) -> None:
        self._adopt()
