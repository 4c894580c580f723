"""The SPU that serves all queries with one plan.

Life cycle
----------

The SPU compiles its program and acquires the network's tables for its first instance, and frees both when the last
instance is removed. Its caller is the core thread. Only `load_initial_state` and `get_loaded_results` may also run in a
background task. (A history has an SPU and a network of its own, and calls `start_without_results`.)

**Starting an instance.** The caller uses one of two sequences. No write may happen between the calls of one line.

    on the core         initial_results, add_template_instance      the instance is *running*

    in the background   take a snapshot, add_template_instance      the instance is *loading*
                        load_initial_state, on the snapshot         writes continue meanwhile
                        install_initial_state, on the core          the instance is *running*

Instances with the same parameter values share their operators. If those exist already, `add_template_instance` makes
the new instance run at once, and the load builds no operators.

**Changes.** For each write, the caller calls `Network.begin_write`, then `after_write` and `take_abandoned_instances`
on each affected SPU, and then `Network.end_write`. When time alone can have changed the results, the caller calls
`after_time_passed` and `take_abandoned_instances`. What `after_write` does for an instance depends on the plan:

                without operators                     with operators
    loading     returns the changes, which the        collects the changed quads, which
                caller adds to the loaded results     `install_initial_state` applies as one delta
    running     returns the changes                   updates the operators and the stored results,
                                                      and returns the changes

An instance without operators also collects the changed quads while it loads its part of an index (`windows`,
`paths`). Its rules could be too slow without that part.

In place of `after_write`, the caller may evaluate the queries again (`broker/engine/reevaluation.py`). If the plan has
operators, it calls `try_reload_states` for that.

If a change removes a row that an instance's state lacks (`spu/mistakes.py`), the SPU loads that state again, and
returns the difference between the old and the new results.

**Ending an instance.** `remove_template_instance` ends an instance in any state. The SPU *abandons* an instance that
exceeds a limit, whose rules fail, or whose state cannot be loaded again. The caller learns of that from
`take_abandoned_instances`, and must remove the instance before the next write. Until then, `delivered_results` still
returns the rows that the subscribers have, if the plan has operators.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from typing import NamedTuple

from triplewire.broker.errors import BackgroundPreferred, BrokerError, CannotRunOnCore, TooManyRowsForCore
from triplewire.broker.model import Bindings, BindingsDelta, DatasetView, QuadDelta, Query, Row, Term, new_row_counter
from triplewire.broker.model.deltas import ChangedQuads
from triplewire.broker.sparql.long_texts import contains_any
from triplewire.spu.analysis.analysis import QueryAnalyzer, ResultOrder
from triplewire.spu.deadline_heap import DeadlineHeap
from triplewire.spu.instances import QueryTemplateInstance
from triplewire.spu.mistakes import InconsistentState, report_mistake
from triplewire.spu.pattern_index import AnchoredPattern
from triplewire.spu.units.unit import BackgroundLoad, Spu, StateUnavailable, order_stored_rows
from triplewire.spu.watch_list import WatchList

from . import start_costs
from .anchors import list_anchored_patterns
from .blind_spots import BlindSpots
from .description import choose_label, describe_plan
from .loading import StateLoader
from .missed_writes import MissedWrites
from .network import Network
from .operators.deadlines import DeadlineOperator
from .operators.operator import QueryState, RowBag
from .operators.ranking import RankingOperator
from .operators.sorting import sort_by_columns
from .parameters import ParameterRow, ParameterTable
from .paths.table import PathTable
from .plan_windows import LoadedWindows, PlanWindows
from .program import Outcome, Program, has_operator_as_output, is_selective
from .roots.lifecycle import LoadedPaths, PlanPaths
from .roots.state import PathState
from .rules import DeadlineStage, PathSource, Plan, QuadSource, RankingStage, Source
from .run import DUE_TIMESTAMPS, Allowance, Run
from .tables import QuadTable

_MAX_UNCOUNTED_QUADS = 20  # in a larger write, only the quads that the plan reads raise its limits
# Join orders depend on the number of instances, so the rules are compiled again when that has changed by this factor.
_RECOMPILATION_FACTOR = 4
# An instance that is given up is evaluated before and after the write, and is loaded again when it returns.
_LOADS_PER_ABANDONMENT = 3
_STEPS_PER_PATH_STEP = 50  # for the rules, if their steps are limited


class _LoadedQuery(NamedTuple):
    """The result of `load_initial_state`. `state` is None if the plan has no operators, or if they exist already."""

    query: Query
    evaluated: Bindings | None  # the results in order, unless the state gives those
    state: QueryState | None
    paths: LoadedPaths | None = None  # None if the instance had its paths already
    windows: LoadedWindows = ()
    needs_catch_up: bool = False  # whether the SPU collects the writes since the snapshot
    load_s: float = 0.0


class DataflowSpu(Spu):
    """The evaluator of all queries that have one plan. It uses the network's tables only while it has instances."""

    can_load_results_in_background = True

    def __init__(self, plan: Plan, network: Network, analyze: QueryAnalyzer) -> None:
        self.plan = plan
        self.evaluation_strategy = choose_label(plan)
        self._network = network
        self._analyze = analyze
        self._read_clock = network.budget.write_budget.load_clock
        self._is_ranking = has_operator_as_output(plan) and isinstance(plan.stages[-1], RankingStage)
        self._is_validated = False  # whether the store has accepted one of the queries; the planner does not validate
        self._parameters = ParameterTable(())
        self._tables: dict[Source, QuadTable | PathTable] = {}
        self._program: Program | None = None
        self._blind_spots: BlindSpots | None = None
        self._paths = PlanPaths(plan, network)
        self._windows = PlanWindows(plan, network, analyze)
        self._has_deadline_stages = any(isinstance(stage, DeadlineStage) for stage in plan.stages)
        self._deadlines = DeadlineHeap[ParameterRow]()
        self._compiled_instance_count = 0
        self._start_costs = start_costs.StartCosts()
        self._missed_writes: dict[QueryTemplateInstance, MissedWrites] = {}
        self._errors: dict[QueryTemplateInstance, BrokerError] = {}

    # --- instances ----------------------------------------------------------------------------------------------

    def add_template_instance(self, instance: QueryTemplateInstance) -> None:
        """Start computing changes for a query. If its state is not loaded yet, collect the writes for that state."""
        self._prepare_program(instance)
        self._windows.add(instance.parameter_values)
        values = instance.parameter_values
        if values in self._parameters.rows or (
            not self.plan.stages and not self._windows.list_missing(values) and self._paths.has(values)
        ):
            self._start_running(instance)
        else:
            self._missed_writes[instance] = MissedWrites()

    def start_without_results(self, instance: QueryTemplateInstance, dataset: DatasetView) -> None:
        """Complete the start of an added instance that has neither operators nor windows. Raises BrokerError."""
        if instance in self._missed_writes:
            self._paths.install(instance.parameter_values, self._paths.load(instance.parameter_values, dataset, None))
            del self._missed_writes[instance]
            self._start_running(instance)

    def _start_running(self, instance: QueryTemplateInstance) -> None:
        row = self._parameters.rows.get(instance.parameter_values)
        if row is None:
            self._parameters.add(row := ParameterRow(instance.parameter_values))
        row.instances += (instance,)

    def remove_template_instance(self, instance: QueryTemplateInstance) -> None:
        """Stop computing changes for a query. Its state is freed with the last query that shares it."""
        self._windows.remove(instance.parameter_values)
        if self._missed_writes.pop(instance, None) is None:
            row = self._parameters.rows[instance.parameter_values]
            row.instances = tuple(other for other in row.instances if other != instance)
            if not row.instances:
                self._parameters.remove(row)
                self._paths.remove(row.values)
                self._start_costs.remove(row.values)
                self._deadlines.set_deadline(row, None)
                self._network.state_row_count -= 0 if row.state is None else row.state.counted_size
        self._stop_if_unused()

    def _prepare_program(self, instance: QueryTemplateInstance) -> Program:
        """Return a program that can also serve an instance, and compile a new one if the current one is unsuitable.

        A new program is needed for the first instance, when a further parameter varies, and when the number of
        instances has changed greatly. This method does not add the instance to the parameter table.
        """
        count = len(self._parameters.rows) + 1
        if self._program is None:
            self._parameters = ParameterTable(instance.parameter_values)
            self._tables = self._network.acquire_tables(self.plan)
            self._paths.start(self._tables)
            self._blind_spots = BlindSpots(self.plan, self._tables)
        elif self._parameters.admit(instance.parameter_values):
            self._program.close()
        elif 1 / _RECOMPILATION_FACTOR < count / self._compiled_instance_count < _RECOMPILATION_FACTOR:
            return self._program
        else:
            self._program.close()
        self._program = self._create_program(self._paths.state)
        self._compiled_instance_count = count
        self._network.compile_queue.add(self, self._program.compile_ahead())
        self.watched_patterns = self._list_watched_patterns()
        return self._program

    def _create_program(self, paths: PathState) -> Program:
        return Program(
            self._paths.plan,
            self._parameters,
            self._tables,
            self._analyze,
            self._network.limits.result_rows,
            windows=self._windows.indexes,
            paths=paths.replacements,
        )

    def _stop_if_unused(self) -> None:
        if self._program is not None and not self._parameters.rows and not self._missed_writes:
            self._program.close()
            self._network.compile_queue.discard(self)
            self._paths.stop()
            self._network.release_tables(self._tables)
            self._program, self._tables = None, {}
            self._blind_spots = None

    def _list_watched_patterns(self) -> tuple[AnchoredPattern, ...]:
        """List patterns for all quads that the rules can read. A parameter that varies becomes a wildcard."""
        values = self._parameters.common_values.items()
        common = {self.plan.parameters[position]: term for position, term in values if not isinstance(term, WatchList)}
        plans = (self.plan, *self._paths.root_plans)
        return tuple(dict.fromkeys(pattern for plan in plans for pattern in list_anchored_patterns(plan, common)))

    @property
    def is_collecting_writes(self) -> bool:
        """Whether an instance is loading, and needs the changed quads that miss their anchors too."""
        return bool(self._missed_writes)

    # --- initial results ----------------------------------------------------------------------------------------

    def initial_results(self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView) -> Bindings:
        """Return a query's current results. The caller must call `add_template_instance` next.

        If operators exist for these parameter values, the results are the stored ones. Otherwise the rules compute them
        if that takes few steps, and the store does if not.

        Raises:
            StateUnavailable: The query is valid, but its state exceeds a limit.
            CannotRunOnCore: The results must be loaded in the background.
            BrokerError: The store cannot evaluate the query.
        """
        row = self._parameters.rows.get(instance.parameter_values)
        if row is not None and row.state is not None:
            ordered = self._find_order(query, _list_results(instance, row.state), dataset)
            return self._get_results(_LoadedQuery(query, ordered, None), instance)
        tries_rules_first = self._is_selective(instance)
        if tries_rules_first and (results := self._try_rules(query, instance, dataset)) is not None:
            return results
        try:
            return super().initial_results(query, instance, dataset)
        except BackgroundPreferred:
            # Even a whole class or predicate can be small, like the open alarms in a large dataset.
            if tries_rules_first or (results := self._try_rules(query, instance, dataset)) is None:
                raise
            return results

    def _is_selective(self, instance: QueryTemplateInstance) -> bool:
        if self._program is not None:
            return self._program.is_selective
        return is_selective(self.plan, ParameterTable(instance.parameter_values))

    def _try_validate(self, query: Query, dataset: DatasetView) -> bool:
        """Return whether the store is known to accept the plan's queries. Raise RequestError if it refuses this one."""
        return self._is_validated or dataset.try_check_query(query)

    def _needs_sorting(self, query: Query) -> bool:
        """Check whether a query has an ORDER BY that no final ranking operator applies."""
        is_ordered = contains_any(query.sparql, "ORDER") and self._analyze(query).result_order != ResultOrder.UNORDERED
        return bool(is_ordered) and not self._is_ranking

    def _find_order(self, query: Query, results: Bindings, dataset: DatasetView) -> Bindings | None:
        """Return a query's results in order if they need sorting. The store evaluates them if a key is no column."""
        if not self._needs_sorting(query):
            return None
        return self._try_sort(query, results) or dataset.evaluate(query)

    def _try_sort(self, query: Query, results: Bindings) -> Bindings | None:
        select = self._analyze(query).parse().syntax_tree
        return sort_by_columns(results, select.order_by) if select.form == "SELECT" else None

    def _try_rules(self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView) -> Bindings | None:
        """Compute a query's results with the plan's rules, or return None if that takes too many steps or rows."""
        self._is_validated = self._try_validate(query, dataset)
        if not self._is_validated:
            return None
        self._network.connect(dataset)
        program = self._prepare_program(instance)
        values, started_at = instance.parameter_values, self._read_clock()
        with suppress(BrokerError):
            if not self._paths.has(values):
                self._paths.install(values, self._paths.load(values, dataset, None, start_costs.MAX_INITIAL_STEPS))
            run = Run.start(dataset, self._network.budget)
            run.budget.restart(self._start_costs.choose_steps(is_selective=program.is_selective))
            if self._paths.state.is_stale:
                raise CannotRunOnCore("the next write loads the paths again")
            state = None
            try:
                state = program.create_state(query, ParameterRow(values), run, use_store=False)
            finally:
                self._start_costs.record_attempt(has_succeeded=state is not None)
            if sum(state.results.counts.values()) <= self._network.limits.result_rows:
                loaded = self._add_indexes(self._wrap_state(instance, state, dataset), instance, dataset, None)
                loaded = loaded._replace(load_s=self._read_clock() - started_at)
                return self.install_initial_state(instance, loaded, dataset)
        if values not in self._parameters.rows:
            self._paths.remove(values)
        self._stop_if_unused()
        return None

    def _wrap_state(self, instance: QueryTemplateInstance, state: QueryState, dataset: DatasetView) -> _LoadedQuery:
        """Complete a state that was computed without the store's results for the query."""
        results = _list_results(instance, state)
        ordered = self._find_order(state.query, results, dataset)
        if self.plan.stages:
            return _LoadedQuery(state.query, ordered, state)
        return _LoadedQuery(state.query, ordered or results, None)

    def load_initial_state(
        self,
        query: Query,
        instance: QueryTemplateInstance,
        dataset: DatasetView,
        background: BackgroundLoad | None = None,
    ) -> _LoadedQuery:
        """Compute a query's results and the state of its operators, without changing the SPU.

        The state is left out if the instance already shares the operators of another instance.

        Raises:
            StateUnavailable: The query is valid, but its state exceeds a limit.
            BrokerError: The store cannot evaluate the query.
        """
        started_at = self._read_clock()
        loaded = self._load_results_and_operators(query, instance, dataset, background)
        loaded = self._add_indexes(loaded, instance, dataset, background)
        return loaded._replace(load_s=self._read_clock() - started_at)

    def _add_indexes(
        self,
        loaded: _LoadedQuery,
        instance: QueryTemplateInstance,
        dataset: DatasetView,
        background: BackgroundLoad | None,
    ) -> _LoadedQuery:
        """Complete a loaded query with the indexes of its windows and paths."""
        row = self._parameters.rows.get(instance.parameter_values)
        is_running = row is not None and instance in row.instances
        has_paths = is_running or (background is None and self._paths.has(instance.parameter_values))
        return loaded._replace(
            paths=None if has_paths else self._paths.load(instance.parameter_values, dataset, background),
            windows=self._windows.load(loaded.query, instance.parameter_values, dataset),
            needs_catch_up=instance in self._missed_writes,
        )

    def _load_results_and_operators(
        self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView, background: BackgroundLoad | None
    ) -> _LoadedQuery:
        loader, values = self._create_loader(), instance.parameter_values
        row = self._parameters.rows.get(values)
        if self.plan.stages and row is not None and instance in row.instances:
            return _LoadedQuery(query, dataset.evaluate(query) if self._needs_sorting(query) else None, None)
        steps = 0 if background is None else start_costs.choose_background_steps(background)
        if background is not None and steps and self._try_validate(query, dataset):
            state = loader.try_rules(query, values, dataset, background, steps)
            if state is not None:
                return self._wrap_state(instance, state, dataset)
        if not self.plan.stages:
            return _LoadedQuery(query, dataset.evaluate(query), None)
        if self.plan.is_loaded_by_store(self.plan.output) or not self._try_validate(query, dataset):
            evaluated = dataset.evaluate(query)
            return _LoadedQuery(query, evaluated, loader.load(query, values, dataset, evaluated, background))
        return self._wrap_state(instance, loader.load(query, values, dataset, None, background), dataset)

    def _create_loader(self) -> StateLoader:
        return StateLoader(self.plan, self._analyze, self._network.limits, self._network.budget.write_budget)

    def get_loaded_results(self, state: _LoadedQuery) -> Bindings | None:
        """Return the store's results, unless `install_initial_state` brings them up to date."""
        return None if self.plan.stages or state.needs_catch_up else state.evaluated

    def install_initial_state(
        self, instance: QueryTemplateInstance, state: _LoadedQuery, dataset: DatasetView
    ) -> Bindings:
        """Store the state that `load_initial_state` has returned, and return the query's results.

        If the plan has operators or `state.needs_catch_up`, this method applies the writes since the snapshot, and
        returns the current results. Otherwise it returns the results at the snapshot.

        Raises:
            CannotRunOnCore: The state exceeds a limit (StateUnavailable), or the missed writes cannot be applied.
        """
        self._is_validated = True
        if not self.plan.stages:
            return self._install_without_operators(instance, state, dataset)
        missed = self._missed_writes.get(instance)
        row = self._parameters.rows.get(instance.parameter_values)
        if row is None:
            assert state.state is not None, "the row existed when the state was loaded, and has had this instance since"
            row = ParameterRow(instance.parameter_values, state.state)
            if missed is not None:
                self._catch_up(instance, row, state, dataset)
            self._install_state(instance, state)
            if missed is None:
                self._windows.install(row.values, state.windows)
            self._prepare_program(instance)
            self._parameters.add(row)
            self._update_deadline(row)
        if self._missed_writes.pop(instance, None) is not None:
            row.instances += (instance,)
        return self._get_results(state, instance)

    def _install_without_operators(
        self, instance: QueryTemplateInstance, loaded: _LoadedQuery, dataset: DatasetView
    ) -> Bindings:
        assert loaded.evaluated is not None
        results, values = loaded.evaluated, instance.parameter_values
        if loaded.needs_catch_up:
            results = _apply_change(results, self._catch_up(instance, ParameterRow(values), loaded, dataset))
            self._install_state(instance, loaded)
            del self._missed_writes[instance]
            self._start_running(instance)
        else:
            self._install_state(instance, loaded)
            self._windows.install(values, loaded.windows)
        return results

    def _install_state(self, instance: QueryTemplateInstance, loaded: _LoadedQuery) -> None:
        """Count the loaded operators, and add the loaded paths. After a StateUnavailable, neither has happened."""
        try:
            if loaded.paths is not None and self._paths:
                self._prepare_program(instance)
                self._paths.install(instance.parameter_values, loaded.paths)
            if loaded.state is not None:
                self._account_for_state(loaded.state)
        except StateUnavailable:
            if instance.parameter_values not in self._parameters.rows:
                self._paths.remove(instance.parameter_values)
            self._stop_if_unused()
            raise
        self._start_costs.add(instance.parameter_values, loaded.load_s)

    def _catch_up(
        self, instance: QueryTemplateInstance, row: ParameterRow, loaded: _LoadedQuery, dataset: DatasetView
    ) -> list[tuple[Row, int]]:
        """Apply the writes since the snapshot to a loaded state, and return the change of the query's results.

        Raises CannotRunOnCore.
        """
        missed = self._missed_writes[instance]
        if not missed.is_complete:
            raise TooManyRowsForCore("too much has changed since the snapshot")
        self._prepare_program(instance)
        self._windows.install(row.values, loaded.windows)
        allowance = self._network.limits.grant_allowance(len(missed.inserted) + len(missed.deleted), 1)
        if not missed.inserted and not missed.deleted:
            return []
        with self._network.replay(QuadDelta(missed.inserted, missed.deleted), dataset), ExitStack() as stack:
            program, paths = self._prepare_program(instance), self._paths.state
            if self._paths:
                assert loaded.paths is not None, "the instance was not running"
                paths = stack.enter_context(self._paths.isolate(row.values, loaded.paths))
                program = stack.enter_context(closing(self._create_program(paths)))
            run = Run.start(dataset, self._network.budget)
            run.changed_keys = self._network.changed_tables
            outcome = self._run_program(program, paths, run, allowance, only=row, load_s=loaded.load_s)
            if (error := outcome.errors.get(row)) is not None:
                raise error if isinstance(error, CannotRunOnCore) else StateUnavailable(error.description)
        return outcome.changes.get(row, [])

    def _account_for_state(self, state: QueryState) -> None:
        """Add a query's growth to the network's total of stored rows. Raise StateUnavailable if it exceeds a limit."""
        network, size = self._network, state.size
        others_size = network.state_row_count - state.counted_size
        max_size = min(network.limits.state_rows_per_query, network.limits.state_rows - others_size)
        if size > max_size:
            state.shrink(int(max_size) // 2)  # far enough that the next writes need not do so again
            size = state.size
        total = others_size + size
        if size > network.limits.state_rows_per_query:
            raise StateUnavailable("the query's state is too large (limits.state_rows_per_query)")
        if size > state.counted_size and total > network.limits.state_rows:
            raise StateUnavailable("the state of all queries is too large (limits.state_rows)")
        network.state_row_count, state.counted_size = total, size

    def _get_results(self, loaded: _LoadedQuery, instance: QueryTemplateInstance) -> Bindings:
        """Return an instance's stored results, in the query's order.

        If the order comes from the store's results, the rows are still the stored ones, because the store may have made
        other free choices than the operators.
        """
        state = self._parameters.rows[instance.parameter_values].state
        assert state is not None, "the plan has operators"
        if self._is_ranking and isinstance(ranking := state.operators[-1], RankingOperator):
            return Bindings(instance.column_names, tuple(ranking.ordered_rows))
        if loaded.evaluated is None or not self._needs_sorting(loaded.query):
            return _list_results(instance, state)
        select = self._analyze(loaded.query).parse().syntax_tree
        stored_rows = Counter(state.results.counts)
        results = order_stored_rows(loaded.evaluated, stored_rows, select.group_by_variables)
        return results if stored_rows == loaded.evaluated.bag() else self._try_sort(loaded.query, results) or results

    def delivered_results(self, instance: QueryTemplateInstance) -> Bindings | None:
        """Return the rows that the subscribers of a query have, if the plan stores them."""
        row = self._parameters.rows.get(instance.parameter_values)
        if row is None or row.state is None or instance not in row.instances:
            return None
        return _list_results(instance, row.state)

    # --- changes ------------------------------------------------------------------------------------------------

    def after_write(
        self, delta: QuadDelta | None, dataset: DatasetView
    ) -> Mapping[QueryTemplateInstance, BindingsDelta]:
        """Return the result change of each affected query. The network must have begun the write."""
        assert delta is not None, "the dataflow is only used with a store that reports exact deltas"
        for missed in self._missed_writes.values():
            missed.add(*self._select_relevant(delta))
        network, now_ns = self._network, dataset.now_ns
        self.first_new_deadline_ns = None
        is_hidden = self._blind_spots is not None and self._blind_spots.hide_write(network.changed_tables, now_ns)
        if is_hidden and not self._paths.is_affected(network.changed_tables):
            return {}
        run = Run(dataset, network.budget, (now_ns, now_ns), {}, {}, {}, network.changed_tables)
        quad_count = len(delta.inserted) + len(delta.deleted)
        if quad_count > _MAX_UNCOUNTED_QUADS and not any(isinstance(source, PathSource) for source in self._tables):
            quad_count = sum(len(table.read_changes()) for table in self._tables.values())
        changes = self._propagate(run, quad_count)
        self.first_new_deadline_ns = run.first_new_deadline_ns
        return changes

    def _select_relevant(self, delta: QuadDelta) -> ChangedQuads:
        """Return the changed quads whose predicates the plan reads."""
        predicates = {pattern.mask.predicate for pattern in self.watched_patterns or ()}
        if None in predicates:
            return ChangedQuads(delta.inserted, delta.deleted)
        part = delta.narrow(predicates.__contains__)
        return ChangedQuads(
            (quad for quad in part.inserted if quad.predicate in predicates),
            (quad for quad in part.deleted if quad.predicate in predicates),
        )

    def after_time_passed(
        self, due_timestamps: Iterable[Term], previous_ns: int, dataset: DatasetView
    ) -> Mapping[QueryTemplateInstance, BindingsDelta]:
        """Return the result change of each query for which a time now compares differently with NOW()."""
        for missed in self._missed_writes.values():
            missed.is_complete = False  # the clock is paused during a load, unless the system's clock was set back
        self._network.connect(dataset)
        run = Run.start(dataset, self._network.budget)
        run.times_ns = previous_ns, dataset.now_ns
        run.changed_keys = (DUE_TIMESTAMPS,)
        timestamps = run.changes[DUE_TIMESTAMPS] = [((term,), 1) for term in set(due_timestamps)]
        if dataset.now_ns < previous_ns and self._has_deadline_stages:
            run.due_instances = list(self._parameters.rows.values())
        else:
            run.due_instances = self._deadlines.pop_due(dataset.now_ns)
        return self._propagate(run, len(timestamps) + len(run.due_instances))

    def get_computed_deadline_ns(self) -> int | None:
        """Return the next time at which a comparison of a computed time with NOW() can flip, if there is one."""
        return self._deadlines.earliest_deadline_ns

    def _update_deadline(self, row: ParameterRow) -> None:
        if self._has_deadline_stages:
            assert row.state is not None, "the plan has operators"
            deadlines = (each.next_deadline_ns for each in row.state.operators if isinstance(each, DeadlineOperator))
            self._deadlines.set_deadline(row, min(filter(None, deadlines), default=None))

    def _run_program(
        self,
        program: Program,
        paths: PathState,
        run: Run,
        allowance: Allowance,
        *,
        only: ParameterRow | None,
        load_s: float,
    ) -> Outcome:
        """Update the indexes, and run the rules. Those may take as long as giving up would, given the time to load."""
        write_budget = run.budget.write_budget
        try:
            if paths.indexes and (only is not None or self._paths.is_affected(run.changed_keys)):
                write_budget.credit_s = math.inf  # the size of the indexes bounds this work
                run.budget.restart(math.inf, allowance[1])
                started_at, step_count = self._read_clock(), run.budget.step_count
                try:
                    self._paths.apply_write(run, paths)
                except BrokerError as error:
                    instances = program.list_instances() if only is None else [only]
                    return Outcome({}, {}, dict.fromkeys(instances, error.with_traceback(None)))
                # A plan that has started with little data has seen no load that shows its present price.
                load_s += self._read_clock() - started_at
                allowance = allowance[0] + _STEPS_PER_PATH_STEP * (run.budget.step_count - step_count), allowance[1]
            write_budget.credit_s = _LOADS_PER_ABANDONMENT * load_s
            if not self._windows.indexes:
                return program.propagate(run, allowance, only)
            with self._windows.apply_changes(run, self._tables):
                return program.propagate(run, allowance, only)
        finally:
            write_budget.credit_s = 0.0

    def _propagate(self, run: Run, quad_count: int) -> dict[QueryTemplateInstance, BindingsDelta]:
        """Run the program, and return the changes of the results."""
        allowance = self._network.limits.grant_allowance(quad_count, len(self._parameters.rows))
        assert self._program is not None, "the SPU has instances"
        load_s = self._start_costs.total_load_s
        outcome = self._run_program(self._program, self._paths.state, run, allowance, only=None, load_s=load_s)
        self._network.trim_caches()
        if outcome.errors:
            for row in [row for row, error in outcome.errors.items() if isinstance(error, InconsistentState)]:
                self._correct_mistake(row, outcome, run.dataset)
        return self._complete_outcome(outcome)

    def _complete_outcome(self, outcome: Outcome) -> dict[QueryTemplateInstance, BindingsDelta]:
        """Enforce the limits on state, record the instances that must be abandoned, and return the changes."""
        for row in outcome.changed_states:
            assert row.state is not None
            self._update_deadline(row)
            try:
                self._account_for_state(row.state)
            except StateUnavailable as error:
                outcome.errors.setdefault(row, error.with_traceback(None))
        if outcome.errors:
            self._errors = {instance: error for row, error in outcome.errors.items() for instance in row.instances}
        return _build_deltas(outcome) if outcome.changes else {}

    def _correct_mistake(self, row: ParameterRow, outcome: Outcome, dataset: DatasetView) -> None:
        """Reload an instance's state, and put the difference of its results into `outcome`, or else the error."""
        old_state = row.state
        assert old_state is not None, "only stored rows can show a mistake"
        report_mistake(old_state.query)
        self._network.clear_caches()  # the mistake may have come from a cache
        try:
            state = self._create_loader().load(old_state.query, row.values, dataset)
        except BrokerError as error:
            outcome.errors[row] = error.with_traceback(None)
            return
        del outcome.errors[row]
        _replace_state(row, state, outcome)

    def changes_path_index(self, delta: QuadDelta) -> bool:
        """Check whether a large delta has a predicate that a path index reads, so that `after_write` must see it."""
        predicates = {source.predicate for source in self._paths.watched_sources if isinstance(source, QuadSource)}
        return bool(predicates) and (None in predicates or not predicates.isdisjoint(delta.group_by_predicate()))

    @property
    def has_made_choice(self) -> bool:
        """Whether another evaluation of the same data could give a query other results."""
        return any(row.state is not None and row.state.has_made_choice for row in self._parameters.rows.values())

    def try_reload_states(self, dataset: DatasetView) -> Mapping[QueryTemplateInstance, BindingsDelta] | None:
        """Load all operators again after a write, and return the changes like `after_write`. None may be loading.

        Return None, and change nothing, if the new results depend on a free choice, because subscribers must keep
        the rows that they have. After a BrokerError, nothing has changed either.
        """
        states = {}
        for row in self._parameters.rows.values():
            assert row.state is not None, "the plan has operators"
            states[row] = self._create_loader().load(row.state.query, row.values, dataset)
            if states[row].has_made_choice:
                return None
        outcome = Outcome({}, {}, {})
        for row, state in states.items():
            _replace_state(row, state, outcome)
        return self._complete_outcome(outcome)

    def take_abandoned_instances(self) -> Mapping[QueryTemplateInstance, BrokerError]:
        """Return each abandoned instance with its error, once. The caller must remove those instances."""
        errors, self._errors = self._errors, {}
        return errors

    def describe_evaluation(self) -> str:
        """Describe the plan in one line."""
        return describe_plan(self.plan)


def _replace_state(row: ParameterRow, state: QueryState, outcome: Outcome) -> None:
    """Give an instance another state, and put the difference of its results into `outcome`."""
    assert row.state is not None, "the plan has operators"
    state.counted_size = row.state.counted_size
    difference = Counter(state.results.counts)
    difference.subtract(row.state.results.counts)
    row.state = state
    outcome.changed_states[row] = None
    if rows := [(result_row, weight) for result_row, weight in difference.items() if weight]:
        outcome.changes[row] = rows


def _list_results(instance: QueryTemplateInstance, state: QueryState) -> Bindings:
    return Bindings(instance.column_names, tuple(state.results.find((), ())))


def _apply_change(results: Bindings, change: Sequence[tuple[Row, int]]) -> Bindings:
    """Return results with a change applied. New rows come last. Raises InconsistentState."""
    if not change:
        return results
    rows = RowBag(results.bag().items())
    rows.apply_change(change)
    return Bindings(results.vars, tuple(rows.find((), ())))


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
