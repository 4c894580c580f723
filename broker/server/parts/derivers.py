"""The part for the *derivers*: inference and validation, which derive graphs from the asserted data."""

from __future__ import annotations

import contextlib
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from triplewire.broker.config import Config
from triplewire.broker.config.derived import select_source_graphs
from triplewire.broker.config.graph_settings import expand_selection
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.errors import BrokerError, ConfigError, InvalidSetting, NotTheJournalWriter
from triplewire.broker.journal.record_kinds import RecordKind
from triplewire.broker.model import QuadDelta
from triplewire.broker.model.derived_graphs import DerivedKind
from triplewire.broker.model.lifecycle import Change, Reason, Status, Transaction
from triplewire.broker.telemetry.section_totals import SectionTotals

from .deriver_swap import DeriverSections, DeriverSwap
from .part import Part, PartContext, Transition
from .section_digests import SectionDigests, digest_file

if TYPE_CHECKING:
    from triplewire.broker.inference.rules import RuleSet

_METRICS = (
    ("inference.rules", "inference_rules", "Rules that infer triples"),
    ("inference.graphs", "inference_graphs", "Named graphs in which triples are inferred"),
    ("inference.triples", "inferred_triples", "Triples that are inferred and not asserted"),
    ("inference.busy_s", "inference_seconds_total", "Time spent on computing inferred triples"),
    ("inference.background", "inference_background_total", "Inferences computed in a separate process"),
    ("inference.refused", "inference_refused_total", "Updates refused because inference exceeded a limit"),
    ("validation.results", "validation_results", "Results in the validation reports, of any severity"),
    ("validation.violations", "validation_violations", "Results with the severity sh:Violation"),
    ("validation.warnings", "validation_warnings", "Results with the severity sh:Warning"),
    ("validation.skipped", "validation_skipped", "Unsupported parts of the shapes that validation leaves out"),
    ("validation.refused", "validation_refused_total", "Updates refused because they would add a violation"),
    ("validation.over_limit", "validation_over_limit_total", "Updates refused because validation exceeded a limit"),
    ("validation.busy_s", "validation_seconds_total", "Time spent on validation"),
    ("validation.background", "validation_background_total", "Validations computed in a separate process"),
)


class DeriversPart(Part[DeriverSections]):
    """The store's reasoner and validator. They compute during the commit, because no update may come between."""

    config_fields = components = ("inference", "validation")
    metrics = _METRICS

    def __init__(self, context: PartContext) -> None:
        super().__init__(context)
        self._totals = {
            "inference": SectionTotals(counters=("busy_s", "background", "refused")),
            "validation": SectionTotals(counters=("busy_s", "background", "refused", "over_limit")),
        }

    @staticmethod
    def check(config: Config, problems: ProblemCollector, digests: SectionDigests) -> DeriverSections:
        """Read the rules and the shapes."""
        sections = DeriverSections()
        if config.inference.rules:
            with problems.collect():
                sections.rules = _load_rules(config, digests)
        if config.validation.shapes:
            from triplewire.broker.validation.reader import load_shapes

            # The digest comes first, so that the next reload notices an edit that falls between the two readings.
            contents = sorted(set(map(digest_file, config.validation.shapes)))
            graphs = expand_selection(config.validation.graphs, config.sparql.prefixes)
            digests.add("validation", replace(config.validation, graphs=graphs), contents)
            with problems.collect():
                sections.shapes = load_shapes(config.validation, config.limits)
        return sections

    async def plan(self, sections: DeriverSections, transition: Transition) -> Change | None:
        """Plan the change. A start always has one, because the stored graphs may come from other settings."""
        if transition.reason is Reason.TAKEOVER:
            return _Takeover(self.context)
        is_needed = transition.reason is Reason.START or transition.changes.affect(*self.config_fields)
        if not is_needed or self.context.engine.embedded_store is None:
            return None
        return _DeriversChange(self.context, self._totals, sections, transition)

    def status(self) -> Status:
        """Return the counters of the derivers that are on, and the problem of the validator."""
        status = Status()
        for name, totals in self._totals.items():
            report = totals.report()
            if state := report.pop("of").get(name):
                status.report[name] = state | report | {"busy_s": round(report["busy_s"], 3)}
        if (store := self.context.engine.embedded_store) is not None and (
            validator := store.derivers.validator
        ) is not None:
            status.problems["validation"] = validator.describe_problem()
        return status


class _DeriversChange(Change):
    def __init__(
        self, context: PartContext, totals: dict[str, SectionTotals], sections: DeriverSections, transition: Transition
    ) -> None:
        super().__init__()
        self._context = context
        self._store = context.engine.require_embedded_store()
        self._totals = totals
        self._sections = sections
        self._transition = transition
        self._swap: DeriverSwap | None = None

    def rehearse(self, transaction: Transaction) -> None:
        self._compute(transaction)

    def _compute(self, transaction: Transaction) -> DeriverSwap:
        """Compute the derived graphs, once for the rehearsal and the commit. No quad changes between the two."""
        if self._swap is None:
            is_start = self._transition.reason is Reason.START
            unchanged = () if is_start else self._transition.changes.unchanged
            self._swap = DeriverSwap(self._store, self._transition.config, self._sections, unchanged)
            transaction.undo.callback(self._swap.discard)
            with self._store.derivers.watch.canceled_by(self._transition.check_canceled):
                self._swap.compute(is_start=is_start)
            transaction.will_infer = self._swap.record_kind.is_recomputation
        return self._swap

    def commit(self, transaction: Transaction) -> None:
        swap = self._compute(transaction)
        if self._transition.reason is Reason.START:  # what a start writes does not count as an update
            swap.write_at_start()
        elif not self._transition.config.follow.url:
            with contextlib.suppress(NotTheJournalWriter):  # this broker recomputes when it takes over
                transaction.outcome = self._context.engine.core.execute_write(swap.write)
        swap.install()
        # The derived graphs are written, so the commits of the later `PARTS` must not fail.
        transaction.finish_inference()

    def adopt(self) -> None:
        for name, deriver in (
            ("inference", self._store.derivers.reasoner),
            ("validation", self._store.derivers.validator),
        ):
            if deriver is None:
                self._totals[name].remove(name)
            elif name not in self._transition.changes.unchanged:
                self._totals[name].add(name, deriver.health)
        self._context.access_control.set_source_graphs(select_source_graphs(self._transition.config))


class _Takeover(Change):
    """The recomputation of the inferred triples by a new writer on Kafka, if another change rehearses to learn of it.

    Otherwise, and after a failure, that is left to the automation, which reports errors and retries.
    """

    def __init__(self, context: PartContext) -> None:
        super().__init__()
        self._core = context.engine.core
        self._store = context.engine.require_embedded_store()
        self._delta = QuadDelta(frozenset(), frozenset())

    def rehearse(self, transaction: Transaction) -> None:
        with contextlib.suppress(BrokerError), self._store.store_lock:
            self._delta = self._store.compute_derived_delta(DerivedKind.INFERRED)
        transaction.will_infer = bool(self._delta)

    def commit(self, transaction: Transaction) -> None:
        if self._delta:
            write = partial(self._store.write_derived_graphs, self._delta, kind=RecordKind.INFERENCE)
            transaction.outcome = self._core.execute_write(write)
            transaction.finish_inference()


def _load_rules(config: Config, digests: SectionDigests) -> RuleSet:
    from triplewire.broker.inference.rules import load_rules

    try:
        rules = load_rules(config.inference.rules, config.sparql, config.limits)
    except InvalidSetting:
        raise
    except ConfigError as error:  # it names only the rule's own file and line
        raise InvalidSetting("inference.rules", str(error)) from error
    graphs = expand_selection(config.inference.graphs, config.sparql.prefixes)
    digests.add("inference", replace(config.inference, graphs=graphs), rules.signatures)
    return rules
