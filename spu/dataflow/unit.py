"""The SPU that serves all queries with one plan."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from pyoxigraph import Quad

from triplewire.broker.errors import BrokerError, CannotRunOnCore, DeadlineExceeded, RequestError
from triplewire.broker.model import Bindings, BindingsDelta, DatasetView, QuadDelta, Query, Row, Term, new_row_counter
from triplewire.broker.sparql.long_texts import contains_any
from triplewire.spu.analysis.analysis import QueryAnalyzer, ResultOrder
from triplewire.spu.instances import QueryTemplateInstance
from triplewire.spu.pattern_index import WildcardQuadPattern, list_graph_masks
from triplewire.spu.units.unit import Spu, StateUnavailable, order_stored_rows

from .deltas import DUE_TIMESTAMPS
from .description import choose_label, describe_plan
from .network import Network
from .operators.operator import QueryState
from .operators.ranking import RankingOperator
from .parameters import ParameterRow, ParameterTable
from .paths import PathTable
from .program import Outcome, Program, has_operator_as_output
from .rules import GraphMode, PathSource, Plan, QuadSource, RankingStage, Source, list_links
from .run import Budget, Run
from .tables import QuadTable

_MAX_INITIAL_STEPS = 5000  # for the rules of a new instance; after that the store is faster
_MAX_MISSED_QUADS = 50_000  # applying these stops the core for about half a second
# Join orders depend on the number of instances, so the rules are compiled again when that has changed by this factor.
_RECOMPILATION_FACTOR = 4


@dataclass(slots=True)
class _MissedWrites:
    """The sum of the writes since the snapshot from which an instance's state is being loaded."""

    inserted: set[Quad] = field(default_factory=set)
    deleted: set[Quad] = field(default_factory=set)
    is_complete: bool = True

    def add(self, inserted: Iterable[Quad], deleted: Iterable[Quad]) -> None:
        for quads, added, undone in ((inserted, self.inserted, self.deleted), (deleted, self.deleted, self.inserted)):
            for quad in quads if self.is_complete else ():
                if quad in undone:
                    undone.remove(quad)
                elif len(self.inserted) + len(self.deleted) < _MAX_MISSED_QUADS:
                    added.add(quad)
                else:
                    self.is_complete = False
                    break


class _LoadedQuery(NamedTuple):
    query: Query
    evaluated: Bindings | None  # the store's results, if they were needed
    state: QueryState | None


class DataflowSpu(Spu):
    """The evaluator of all queries that have one plan. It uses the network's tables only while it has instances."""

    can_load_results_in_background = True

    def __init__(self, plan: Plan, network: Network, analyze: QueryAnalyzer) -> None:
        self.plan = plan
        self.evaluation_strategy = choose_label(plan)
        self._network = network
        self._analyze = analyze
        self._is_ranking = has_operator_as_output(plan) and isinstance(plan.stages[-1], RankingStage)
        self._is_validated = False  # by the store, which has evaluated one of the queries
        self._parameters = ParameterTable(())
        self._tables: dict[Source, QuadTable | PathTable] = {}
        self._program: Program | None = None
        self._compiled_instance_count = 0
        self._missed_writes: dict[QueryTemplateInstance, _MissedWrites] = {}
        self._errors: dict[QueryTemplateInstance, BrokerError] = {}

    # --- instances ----------------------------------------------------------------------------------------------

    def add_template_instance(self, instance: QueryTemplateInstance) -> None:
        """Start computing changes for a query, or collecting the writes that its state will have missed."""
        self._admit(instance)
        row = self._parameters.rows.get(instance.parameter_values)
        if row is None and self.plan.stages:
            self._missed_writes[instance] = _MissedWrites()
            return
        if row is None:
            self._parameters.add(row := ParameterRow(instance.parameter_values))
        row.instances += (instance,)

    def remove_template_instance(self, instance: QueryTemplateInstance) -> None:
        """Stop computing changes for a query. Its state is freed with the last query that shares it."""
        if self._missed_writes.pop(instance, None) is None:
            row = self._parameters.rows[instance.parameter_values]
            row.instances = tuple(other for other in row.instances if other != instance)
            if not row.instances:
                self._parameters.remove(row)
                self._network.state_row_count -= 0 if row.state is None else row.state.counted_size
        self._stop_if_unused()

    def _admit(self, instance: QueryTemplateInstance) -> Program:
        """Return a program that can serve a query's parameters too."""
        count = len(self._parameters.rows) + 1
        if self._program is None:
            self._parameters = ParameterTable(instance.parameter_values)
            sources = [lookup.source for lookup in self.plan.list_lookups()]
            shared = {source: None for source in sources if isinstance(source, QuadSource | PathSource)}
            self._tables = {source: self._network.acquire(source) for source in shared}
        elif self._parameters.admit(instance.parameter_values):
            self._program.close()
        elif 1 / _RECOMPILATION_FACTOR < count / self._compiled_instance_count < _RECOMPILATION_FACTOR:
            return self._program
        else:
            self._program.close()
        self._program = Program(
            self.plan, self._parameters, self._tables, self._analyze, self._network.limits.result_rows
        )
        self._compiled_instance_count = count
        self.watched_patterns = frozenset(self._list_watched_patterns())
        return self._program

    def _stop_if_unused(self) -> None:
        if self._program is not None and not self._parameters.rows and not self._missed_writes:
            self._program.close()
            for source in self._tables:
                assert isinstance(source, QuadSource | PathSource)
                self._network.release(source)
            self._program, self._tables = None, {}

    def _list_watched_patterns(self) -> Iterator[WildcardQuadPattern]:
        common = {self.plan.parameters[position]: term for position, term in self._parameters.common_values.items()}
        for lookup in self.plan.list_lookups():
            source, terms = lookup.source, list(map(common.get, lookup.slots))
            if isinstance(source, QuadSource):
                graph = terms[-1] if source.mode is GraphMode.EACH else None
                for mask in list_graph_masks(source.graphs, graph):
                    yield WildcardQuadPattern(terms[0], source.predicate, terms[1], mask)
            elif isinstance(source, PathSource):
                for link in list_links(source.path):
                    for mask in list_graph_masks(link.source.graphs):
                        yield WildcardQuadPattern(None, link.source.predicate, None, mask)

    # --- initial results ----------------------------------------------------------------------------------------

    def initial_results(self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView) -> Bindings:
        """Return a query's results: the stored ones, those that the rules find quickly, or else the store's."""
        needs_order = self._needs_order_from_store(query)
        if self.plan.stages and instance.parameter_values in self._parameters.rows:
            return self._get_results(
                _LoadedQuery(query, dataset.evaluate(query) if needs_order else None, None), instance
            )
        if self._is_validated and self._program is not None and self._program.is_selective and not needs_order:
            with suppress(BrokerError):
                return self._evaluate_by_rules(query, instance, dataset)
        return super().initial_results(query, instance, dataset)

    def _needs_order_from_store(self, query: Query) -> bool:
        is_ordered = contains_any(query.sparql, "ORDER") and self._analyze(query).result_order != ResultOrder.UNORDERED
        return bool(is_ordered) and not self._is_ranking

    def _evaluate_by_rules(self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView) -> Bindings:
        self._network.connect(dataset)
        program, row, run = (
            self._admit(instance),
            ParameterRow(instance.parameter_values),
            _create_run(dataset, self._network.budget),
        )
        if self.plan.stages:
            state = program.create_state(query, row, run, _MAX_INITIAL_STEPS)
            return self.install_initial_state(instance, _LoadedQuery(query, None, state), dataset)
        run.budget.steps = _MAX_INITIAL_STEPS
        rows = Counter(dict(program.evaluate(-1, row, run)))
        if rows.total() > self._network.limits.result_rows:
            raise CannotRunOnCore("the store reports the limit")
        return Bindings(instance.column_names, tuple(rows.elements()))

    def load_initial_state(self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView) -> _LoadedQuery:
        """Let the store compute a query's results, and the state of its operators unless they have it already.

        Raises:
            StateUnavailable: The query is valid, but its state exceeds a limit.
        """
        reads_dataset = self.plan.output.reads(QuadSource, PathSource) or not self.plan.stages
        needs_results = reads_dataset or not self._is_validated or self._needs_order_from_store(query)
        evaluated = dataset.evaluate(query) if needs_results else None
        row = self._parameters.rows.get(instance.parameter_values)
        if not self.plan.stages or (row is not None and instance in row.instances):
            return _LoadedQuery(query, evaluated, None)
        program = Program(
            self.plan, ParameterTable(instance.parameter_values), {}, self._analyze, self._network.limits.result_rows
        )
        try:
            state = program.create_state(
                query, ParameterRow(instance.parameter_values), _create_run(dataset, Budget(0)), None
            )
        except (RequestError, DeadlineExceeded) as error:
            raise StateUnavailable(error.description) from error
        finally:
            program.close()
        if reads_dataset and evaluated is not None:
            state.results.update(evaluated.bag().items())
        return _LoadedQuery(query, evaluated, state)

    def get_loaded_results(self, state: _LoadedQuery) -> Bindings | None:
        """Return the store's results, unless the plan has operators, which keep the results current."""
        return None if self.plan.stages else state.evaluated

    def install_initial_state(
        self, instance: QueryTemplateInstance, state: _LoadedQuery, dataset: DatasetView
    ) -> Bindings:
        """Store a query's state, apply the writes that it has missed, and return the query's results."""
        self._is_validated = True
        if not self.plan.stages:
            assert state.evaluated is not None
            return state.evaluated
        missed = self._missed_writes.get(instance)
        row = self._parameters.rows.get(instance.parameter_values)
        if row is None:
            assert state.state is not None, "the row existed when the state was loaded, and has had this instance since"
            row = ParameterRow(instance.parameter_values, state.state)
            if missed is not None:
                self._catch_up(row, missed, self._admit(instance), dataset)
            self._count_state(state.state)
            self._admit(instance)
            self._parameters.add(row)
        if self._missed_writes.pop(instance, None) is not None:
            row.instances += (instance,)
        return self._get_results(state, instance)

    def _catch_up(self, row: ParameterRow, missed: _MissedWrites, program: Program, dataset: DatasetView) -> None:
        if not missed.is_complete:
            raise CannotRunOnCore("too much has changed since the snapshot")
        steps = self._network.limits.count_steps(len(missed.inserted) + len(missed.deleted), 1)
        with self._network.replay(QuadDelta(missed.inserted, missed.deleted), dataset):
            errors = program.propagate(
                _create_run(dataset, self._network.budget), self._network.changed_tables, steps, row
            ).errors
        if errors:
            raise CannotRunOnCore(errors[row].description)

    def _count_state(self, state: QueryState) -> None:
        """Count a query's state toward the limits, or raise StateUnavailable if it has grown beyond one."""
        network, size = self._network, state.size
        total = network.state_row_count + size - state.counted_size
        if size > network.limits.state_rows_per_query:
            raise StateUnavailable("the query's state is too large (limits.state_rows_per_query)")
        if size > state.counted_size and total > network.limits.state_rows:
            raise StateUnavailable("the state of all queries is too large (limits.state_rows)")
        network.state_row_count, state.counted_size = total, size

    def _get_results(self, loaded: _LoadedQuery, instance: QueryTemplateInstance) -> Bindings:
        state = self._parameters.rows[instance.parameter_values].state
        assert state is not None, "the plan has operators"
        if self._is_ranking and isinstance(ranking := state.operators[-1], RankingOperator):
            return Bindings(instance.column_names, tuple(ranking.ordered_rows))
        if loaded.evaluated is None or not self._needs_order_from_store(loaded.query):
            return Bindings(instance.column_names, tuple(state.results.find((), ())))
        select = self._analyze(loaded.query).parse().syntax_tree
        return order_stored_rows(loaded.evaluated, Counter(state.results.counts), select.group_by_variables)

    def delivered_results(self, instance: QueryTemplateInstance) -> Bindings | None:
        """Return the rows that the subscribers of a query have, if the plan stores them."""
        row = self._parameters.rows.get(instance.parameter_values)
        if row is None or row.state is None or instance not in row.instances:
            return None
        return Bindings(instance.column_names, tuple(row.state.results.find((), ())))

    # --- changes ------------------------------------------------------------------------------------------------

    def after_write(
        self, delta: QuadDelta | None, dataset: DatasetView
    ) -> Mapping[QueryTemplateInstance, BindingsDelta]:
        """Return the result change of each affected query. The network must have begun the write."""
        assert delta is not None, "the dataflow is only used with a store that reports exact deltas"
        for missed in self._missed_writes.values():
            missed.add(self._select_relevant(delta.inserted), self._select_relevant(delta.deleted))
        return self._propagate(
            _create_run(dataset, self._network.budget),
            self._network.changed_tables,
            len(delta.inserted) + len(delta.deleted),
        )

    def _select_relevant(self, quads: Iterable[Quad]) -> Iterable[Quad]:
        predicates = {pattern.predicate for pattern in self.watched_patterns or ()}
        return quads if None in predicates else (quad for quad in quads if quad.predicate in predicates)

    def after_time_passed(
        self, due_timestamps: Iterable[Term], previous_ns: int, dataset: DatasetView
    ) -> Mapping[QueryTemplateInstance, BindingsDelta]:
        """Return the result change of each query for which a due timestamp compares differently with NOW()."""
        for missed in self._missed_writes.values():
            missed.is_complete = False  # the clock is paused during a load, unless the system's clock was set back
        self._network.connect(dataset)
        run = _create_run(dataset, self._network.budget)
        run.times_ns = previous_ns, dataset.now_ns
        timestamps = run.changes[DUE_TIMESTAMPS] = [((term,), 1) for term in set(due_timestamps)]
        return self._propagate(run, (DUE_TIMESTAMPS,), len(timestamps))

    def _propagate(
        self, run: Run, changed_keys: tuple[Hashable, ...], quad_count: int
    ) -> dict[QueryTemplateInstance, BindingsDelta]:
        assert self._program is not None, "the SPU has instances"
        steps = self._network.limits.count_steps(quad_count, len(self._parameters.rows))
        outcome = self._program.propagate(run, changed_keys, steps)
        self._network.trim_caches()
        for row in outcome.changed_states:
            assert row.state is not None
            try:
                self._count_state(row.state)
            except StateUnavailable as error:
                outcome.errors.setdefault(row, error.with_traceback(None))
        if outcome.errors:
            self._errors = {instance: error for row, error in outcome.errors.items() for instance in row.instances}
        return _build_deltas(outcome) if outcome.changes else {}

    def take_abandoned_instances(self) -> Mapping[QueryTemplateInstance, BrokerError]:
        """Return the queries that have exceeded a limit, and forget them."""
        errors, self._errors = self._errors, {}
        return errors

    def describe_evaluation(self) -> str:
        """Describe the plan in one line, and say if the store has to sort a ranking."""
        states = [row.state for row in list(self._parameters.rows.values()) if row.state] if self._is_ranking else []
        sorted_by_store = [
            isinstance(ranking := state.operators[-1], RankingOperator) and ranking.is_sorted_by_store
            for state in states
        ]
        if not any(sorted_by_store):
            return describe_plan(self.plan)
        reason = "ORDER BY has values of a type, or of a mix of types, that only the store can sort"
        return f"full: {reason}" if all(sorted_by_store) else f"{describe_plan(self.plan)}; for some queries, {reason}"


def _create_run(dataset: DatasetView, budget: Budget) -> Run:
    return Run(dataset, budget, (dataset.now_ns, dataset.now_ns), {}, {}, {})


def _build_deltas(outcome: Outcome) -> dict[QueryTemplateInstance, BindingsDelta]:
    """Return each instance's change. Consecutive equal ones are one object, so that it is encoded only once."""
    deltas = {}
    previous_rows: list[tuple[Row, int]] = []
    change = None
    for parameter_row, rows in outcome.changes.items():
        if change is None or rows != previous_rows:
            added, removed = new_row_counter(), new_row_counter()
            for row, weight in rows:
                if weight > 0:
                    added[row] = weight
                else:
                    removed[row] = -weight
            change, previous_rows = BindingsDelta(parameter_row.instances[0].column_names, added, removed), rows
        for instance in parameter_row.instances:
            if change.vars != instance.column_names:
                change = BindingsDelta(instance.column_names, change.added, change.removed)
            deltas[instance] = change
    return deltas
