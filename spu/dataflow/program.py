"""A plan at run time: its compiled rules, and the code that passes their rows through the operators.

Rule number `n` feeds operator number `n`. The last rule, also called rule -1, gives the query's results.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property, lru_cache, partial
from typing import TypeAlias

from triplewire.broker.errors import BrokerError, RequestTooLarge
from triplewire.broker.model import DatasetView, Query, Row
from triplewire.spu.analysis.analysis import QueryAnalysis, QueryAnalyzer
from triplewire.spu.mistakes import InconsistentState

from .codegen import Compiler
from .deltas import CompiledRule, RowChanges, RowLimit
from .isolation import compute_changes_separately
from .join_order import JoinOrder
from .operators.aggregate import AggregateOperator
from .operators.ask import AskOperator
from .operators.deadlines import DeadlineOperator
from .operators.distinct import ConstructOperator, DistinctOperator
from .operators.groups import AggregatePlan
from .operators.operator import Operator, QueryState, RowBag, RowWeights
from .operators.ranking import RankingOperator
from .operators.slicing import SliceOperator
from .operators.sources import SelectSource
from .parameters import ParameterRow, ParameterTable
from .paths.index import MergedTable, PathIndex
from .paths.table import PathTable
from .planner.queries import plan_query
from .rules import (
    INSTANCE,
    AggregateStage,
    AskStage,
    DeadlineStage,
    DistinctStage,
    Lookup,
    OperatorSource,
    Plan,
    RankingStage,
    SliceStage,
    Source,
    Stage,
)
from .run import DUE_TIMESTAMPS, Allowance, Run
from .tables import QuadTable
from .windows import WindowIndex

# Each instance's changed rows with their weights. Unlike in `RowChanges`, a row does not start with its instance.
ChangesByInstance: TypeAlias = dict[ParameterRow, list[tuple[Row, int]]]


def has_operator_as_output(plan: Plan) -> bool:
    """Check whether a plan's output rule only copies the rows of its last operator, and so need not run."""
    match plan.output.body:
        case [Lookup(OperatorSource(), slots)]:
            return slots == plan.output.head
    return False


def is_selective(plan: Plan, parameters: ParameterTable) -> bool:
    """Check whether a plan's rules are likely to find an instance's initial state with few lookups."""
    order, known = JoinOrder(plan, parameters), {INSTANCE, *dict(plan.constants), *plan.parameters}
    return all(order.is_selective(rule.body, known) for rule in plan.rules)


@dataclass(slots=True)
class Outcome:
    """The outcome of a run.

    Attributes:
        changes: The changes of the results.
        changed_states: The instances whose operators have taken rows.
        errors: The instances that can no longer be kept up to date, with the reasons.
    """

    changes: ChangesByInstance
    changed_states: dict[ParameterRow, None]
    errors: dict[ParameterRow, BrokerError]


class Program:
    """The compiled rules of a plan, for the instances in `parameters`.

    Args:
        plan: The plan.
        parameters: The instances. Create a new program when a further parameter varies.
        tables: The shared tables that the rules read.
        analyze: The function that analyzes queries.
        max_changed_rows: The limit on the rows of one change of results.
        windows: The indexes that replace the tables for some lookups. The caller must keep them up to date.
        paths: The same for the lookups of paths.
    """

    def __init__(
        self,
        plan: Plan,
        parameters: ParameterTable,
        tables: Mapping[Source, QuadTable | PathTable],
        analyze: QueryAnalyzer,
        max_changed_rows: int,
        *,
        windows: Mapping[Lookup, WindowIndex] | None = None,
        paths: Mapping[Lookup, PathIndex | MergedTable] | None = None,
    ) -> None:
        self._plan = plan
        self._parameters = parameters
        self.analyze = analyze
        self._max_changed_rows = max_changed_rows
        self._compiler = Compiler(plan, parameters, tables, windows or {}, paths or {})
        self._rules = [CompiledRule(self._compiler, rule) for rule in plan.rules]
        self._has_operator_as_output = has_operator_as_output(plan)
        self.depends_on_choice = [plan.depends_on_choice(stage.rule) for stage in plan.stages]

    def compile_ahead(self) -> Iterator[None]:
        """Compile the functions that writes can need, and yield after each. Raises JoinTooComplex."""
        for rule in self._rules[:-1] if self._has_operator_as_output else self._rules:
            yield from rule.compile_ahead()
        yield from self._compiler.compile_detours()

    def close(self) -> None:
        """Free the compiled functions."""
        self._compiler.close()
        self._rules = []

    # --- initial state ------------------------------------------------------------------------------------------

    @cached_property
    def is_selective(self) -> bool:
        """Whether the rules are likely to find an instance's initial state with few lookups."""
        return is_selective(self._plan, self._parameters)

    def evaluate(
        self, number: int, instance: ParameterRow, run: Run, key: Row = (), limit: RowLimit | None = None
    ) -> list[tuple[Row, int]]:
        """Return one instance's current rows of rule `number`, with their counts. Raises BrokerError.

        If `key` is given, only the rows whose first columns have those values are returned. With a `limit`, the
        rule stops as soon as it has found that many.
        """
        return _group_by_instance(self._rules[number].evaluate(run, instance, key, limit)).get(instance, [])

    def create_state(self, query: Query, instance: ParameterRow, run: Run, *, use_store: bool) -> QueryState:
        """Create and fill an instance's operators, and store them in `instance.state`. Raises BrokerError.

        With `use_store`, the store computes the rows of each rule for which `Plan.is_loaded_by_store` holds. If that
        includes the output rule, the caller must add the query's results to the state's `results`.
        """
        operators = [_create_operator(stage, query, instance) for stage in self._plan.stages]
        results = operators[-1].rows if self._has_operator_as_output else RowBag()
        state = instance.state = QueryState(query, operators, results)
        for number, rule in enumerate(self._plan.rules):
            is_loaded_by_store = use_store and self._plan.is_loaded_by_store(rule)
            if number < len(operators):
                inputs = _Inputs(self, number, instance, run)
                if is_loaded_by_store:
                    operators[number].load(inputs)
                else:
                    operators[number].fill(inputs)
                operators[number].commit()
            elif not is_loaded_by_store and not self._has_operator_as_output:
                results.update(self.evaluate(number, instance, run))
        return state

    # --- changes ------------------------------------------------------------------------------------------------

    def list_instances(self) -> list[ParameterRow]:
        """List the instances for which the rules run."""
        return list(self._parameters.rows.values())

    def propagate(self, run: Run, allowance: Allowance, only: ParameterRow | None = None) -> Outcome:
        """Run all rules and operators for the changes in `run.changed_keys`, for all instances or for `only` one.

        This method updates the operators and the stored results. Each run of a rule or an operator gets the whole
        `allowance`. A BrokerError is not raised, but recorded in the outcome for the instances that it concerns.
        """
        outcome = Outcome({}, {}, {})
        changed_operators: list[Operator] = []
        for number in range(len(self._plan.stages)):
            outcome.changes, inputs = {}, self._run_rule(number, run, allowance, only, outcome.errors)
            for instance, rows in inputs.items():
                assert instance.state is not None, "the plan has operators"
                outcome.changed_states[instance] = None
                changed_operators.append(operator := instance.state.operators[number])
                run.budget.restart(*allowance)
                try:
                    if change := operator.apply(rows, _Inputs(self, number, instance, run)):
                        outcome.changes[instance] = list(change.items())
                except BrokerError as error:
                    outcome.errors[instance] = error.with_traceback(None)
            if DUE_TIMESTAMPS in run.changes and isinstance(self._plan.stages[number], DeadlineStage):
                self._pop_due_rows(number, dict.fromkeys([*run.due_instances, *inputs]), run, allowance, outcome)
            if outcome.changes:
                run.changes[number] = [
                    ((instance, *row), weight) for instance, rows in outcome.changes.items() for row, weight in rows
                ]
                run.changed_keys += (number,)
        if not self._has_operator_as_output:
            outcome.changes = self._run_rule(-1, run, allowance, only, outcome.errors)
            if self._plan.stages:
                _update_stored_results(outcome)
        for operator in changed_operators:
            operator.commit()
        return outcome

    def _pop_due_rows(
        self, number: int, instances: Iterable[ParameterRow], run: Run, allowance: Allowance, outcome: Outcome
    ) -> None:
        """Put the due rows of a `DeadlineOperator` into the outcome, as if they were that operator's changes."""
        for instance in instances:
            assert instance.state is not None, "the plan has operators"
            operator = instance.state.operators[number]
            assert isinstance(operator, DeadlineOperator)
            outcome.changed_states[instance] = None
            run.budget.restart(*allowance)
            try:
                if rows := operator.pop_due_rows(_Inputs(self, number, instance, run)):
                    outcome.changes[instance] = [(row, 1) for row in rows]
            except BrokerError as error:
                outcome.errors[instance] = error.with_traceback(None)

    def _run_rule(
        self,
        number: int,
        run: Run,
        allowance: Allowance,
        only: ParameterRow | None,
        errors: dict[ParameterRow, BrokerError],
    ) -> ChangesByInstance:
        """Return the changed rows of a rule, and add the instances for which the rule fails to `errors`."""
        rule = self._rules[number]
        run.budget.restart(*allowance)
        try:
            all_rows = rule.compute_changes(run, only)
            if not all_rows:
                return {}
            changes = _group_by_instance(all_rows)
        except BrokerError as error:
            instances = [only] if only is not None else self.list_instances()
            if len(instances) == 1:
                errors.setdefault(instances[0], error.with_traceback(None))
                return {}
            changes, healthy = {}, [instance for instance in instances if instance not in errors]
            for instance, result in compute_changes_separately(rule, run, healthy, allowance):
                if isinstance(result, BrokerError):
                    errors[instance] = result
                else:
                    changes |= _group_by_instance(result)
        for instance, rows in changes.items():
            if len(rows) > self._max_changed_rows and instance.state is None:
                errors[instance] = RequestTooLarge(
                    f"more than {self._max_changed_rows} rows of the results changed (limits.result_rows)"
                )
        return {instance: rows for instance, rows in changes.items() if instance not in errors} if errors else changes


def _update_stored_results(outcome: Outcome) -> None:
    """Apply the changes to each instance's stored results. Replace a change that does not fit with an error."""
    for instance, rows in list(outcome.changes.items()):
        assert instance.state is not None, "the plan has operators"
        try:
            instance.state.results.apply_change(rows)
        except InconsistentState as error:
            outcome.errors[instance] = error.with_traceback(None)
            del outcome.changes[instance]


@dataclass(slots=True)
class _Inputs:
    """The `OperatorInputs` of one operator of one instance."""

    program: Program
    number: int
    instance: ParameterRow
    run: Run

    @property
    def dataset(self) -> DatasetView:
        return self.run.dataset

    @property
    def depends_on_choice(self) -> bool:
        return self.program.depends_on_choice[self.number]

    @property
    def needs_large_reserves(self) -> bool:
        return self.run.needs_large_reserves

    @property
    def times_ns(self) -> tuple[int, int]:
        return self.run.times_ns

    def report_deadline(self, deadline_ns: int) -> None:
        self.run.first_new_deadline_ns = min(deadline_ns, self.run.first_new_deadline_ns or deadline_ns)

    def spend(self, steps: int = 1) -> None:
        self.run.budget.spend(steps)

    def get_source(self) -> SelectSource:
        assert not self.depends_on_choice, "the store might choose other rows than the earlier operators have"
        assert self.instance.state is not None, "the plan has operators"
        return _find_sources(self.instance.state.query, self.program.analyze)[self.number]

    def analyze(self, query: Query) -> QueryAnalysis:
        return self.program.analyze(query)

    def read_rows(self, key: Row = ()) -> RowWeights:
        return self.program.evaluate(self.number, self.instance, self.run, key)

    def read_first_rows(self, count: int, *, is_distinct: bool) -> RowWeights:
        return self.program.evaluate(self.number, self.instance, self.run, (), RowLimit(count, is_distinct))

    def try_count_copies(self, row: Row, max_count: int, max_steps: int) -> int | None:
        evaluate = partial(self.program.evaluate, self.number, self.instance, self.run, row, RowLimit(max_count))
        rows = self.run.budget.attempt(max_steps, evaluate)
        return None if rows is None else sum(count for _, count in rows)


@lru_cache(maxsize=16)  # a source holds the query's syntax tree, which is too large to keep for each instance
def _find_sources(query: Query, analyze: Callable[[Query], QueryAnalysis]) -> tuple[SelectSource, ...]:
    return plan_query(analyze(query)).sources


def _create_operator(stage: Stage, query: Query, instance: ParameterRow) -> Operator:
    match stage:
        case AggregateStage(_, key_count, calls, separators):
            plan = _get_aggregate_plan(calls, separators)
            avoids_store = stage.selects_from_past or instance.has_long_list
            return AggregateOperator(
                key_count, plan, has_computed_key=stage.has_computed_key, avoids_store=avoids_store
            )
        case AskStage(rule):
            return AskOperator(reads_operators=rule.reads(OperatorSource))
        case DeadlineStage(_, comparisons):
            return DeadlineOperator(comparisons)
        case DistinctStage():
            return DistinctOperator()
        case RankingStage(rule, window):
            return RankingOperator(window, reads_operators=rule.reads(OperatorSource))
        case SliceStage(rule, window):
            return SliceOperator(window, reads_operators=rule.reads(OperatorSource))
    return ConstructOperator(query)


_get_aggregate_plan = lru_cache(maxsize=256)(AggregatePlan)


def _group_by_instance(changes: RowChanges) -> ChangesByInstance:
    rows_by_instance: ChangesByInstance = {}
    for row, weight in changes.items():
        if weight:
            rows_by_instance.setdefault(row[0], []).append((row[1:], weight))
    return rows_by_instance
