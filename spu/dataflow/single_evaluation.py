"""The evaluation of a SELECT by its rules, once and without a subscription.

The same query goes to Oxigraph whenever the rules decline it, and a client must not notice which of them has answered.
Two pages of a list could otherwise repeat or skip rows. So the rules decline whatever SPARQL leaves to choice: SAMPLE,
GROUP_CONCAT, and a LIMIT or OFFSET that cuts through rows without a definite order.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NoReturn

from triplewire.broker.errors import CannotRunOnCore
from triplewire.broker.model import Bindings, QuadMatcher, Query, Row, VariableValues
from triplewire.broker.sparql import tree
from triplewire.broker.write_budget import WriteBudget
from triplewire.spu.analysis.analysis import QueryAnalysis, QueryAnalyzer
from triplewire.spu.analysis.occurrence import UnsupportedQuery
from triplewire.spu.instances import ParameterValue, QueryTemplateInstance
from triplewire.spu.row_queries import is_cheap_function
from triplewire.spu.term_order import StoreEvaluationRequired, to_order_key

from .deltas import RowLimit
from .network import DataflowLimits, Network
from .operators.ranked_window import WindowSpec
from .operators.ranking import RankingOperator
from .operators.sorting import sort_by_columns
from .parameters import ParameterRow, ParameterTable
from .program import Program, has_operator_as_output
from .rules import Plan, RankingStage, SliceStage
from .run import Run

_MAX_STEPS = 3000
_MAX_CPU_S = 0.05  # steps can be slow, as with very long literals
_CHOOSING_AGGREGATES = frozenset({"SAMPLE", "GROUP_CONCAT"})


class CompiledSelect:
    """The compiled rules of all queries that share a plan. They cache nothing from one evaluation to the next.

    Raises:
        UnsupportedQuery: Oxigraph must evaluate these queries.
    """

    def __init__(
        self, analysis: QueryAnalysis, analyze: QueryAnalyzer, plan: Plan, instance: QueryTemplateInstance
    ) -> None:
        select = analysis.parse().syntax_tree
        if not all(_is_supported(node, select) for node in tree.walk(select)):
            raise UnsupportedQuery("the query needs the store")
        self._plan = plan
        self._columns = instance.column_names
        self._is_ranking = (
            has_operator_as_output(plan) and isinstance(plan.stages[-1], RankingStage) and select.has_limit_or_offset
        )
        self._sort_keys = [] if self._is_ranking else select.order_by
        self._lookups = _LookupsOnly(_refuse)
        self._network = Network(DataflowLimits(_MAX_STEPS, _MAX_STEPS, _MAX_STEPS, _MAX_STEPS), WriteBudget(_MAX_CPU_S))
        self._network.connect(self._lookups)
        parameters = ParameterTable(instance.parameter_values)
        parameters.common_values.clear()  # so that no value is compiled into the rules
        self._program = Program(plan, parameters, self._network.acquire_tables(plan), analyze, _MAX_STEPS)
        if not self._program.is_selective:
            raise UnsupportedQuery("the query reads a whole class or predicate")

    def evaluate(self, query: Query, values: tuple[ParameterValue, ...], match_quads: QuadMatcher) -> Bindings:
        """Return the results of the query with these parameter values. Raise BrokerError if Oxigraph must do it."""
        budget = self._network.budget
        budget.restart(_MAX_STEPS)
        self._lookups.match_quads = match_quads
        try:
            rows = self._find_rows(query, ParameterRow(values), Run.start(self._lookups, budget))
        finally:
            self._network.clear_caches()
            self._lookups.match_quads = _refuse  # it would keep a replaced store in memory
        results = Bindings(self._columns, tuple(rows))
        return (sort_by_columns(results, self._sort_keys) or _refuse()) if self._sort_keys else results

    def _find_rows(self, query: Query, instance: ParameterRow, run: Run) -> Iterable[Row]:
        if not self._plan.stages:
            return [row for row, count in self._program.evaluate(-1, instance, run) for _ in range(count)]
        state = self._program.create_state(query, instance, run, use_store=False)
        for number, stage in enumerate(self._plan.stages):
            if isinstance(stage, RankingStage | SliceStage) and not self._is_definite(
                number, stage.window, instance, run
            ):
                _refuse()
        if self._is_ranking and isinstance(ranking := state.operators[-1], RankingOperator):
            return ranking.ordered_rows
        return state.results.find((), ())

    def _is_definite(self, number: int, window: WindowSpec, instance: ParameterRow, run: Run) -> bool:
        """Check that SPARQL allows only one choice of the rows of rule `number` that are in a window."""
        key_count = len(window.descending)
        limit = None if key_count else RowLimit(window.end + 1, window.is_distinct)
        rows = self._program.evaluate(number, instance, run, limit=limit)
        if not window.start and sum(1 if window.is_distinct else count for _, count in rows) <= window.end:
            return True
        try:
            return key_count > 0 and len({tuple(map(to_order_key, row[-key_count:])) for row, _ in rows}) == len(rows)
        except StoreEvaluationRequired:
            return False


def _is_supported(node: tree.TreeNode, query: tree.Select) -> bool:
    if isinstance(node, tree.FunctionCall):
        return is_cheap_function(node.name) and node.name not in _CHOOSING_AGGREGATES
    # In Oxigraph the order of a sub-SELECT survives, and applications rely on it.
    return not isinstance(node, tree.Select) or not node.order_by or bool(query.order_by)


def _refuse(*_: object) -> NoReturn:
    raise CannotRunOnCore("only the store can evaluate the query")


@dataclass(slots=True)
class _LookupsOnly:
    """A `DatasetView` that evaluates no queries."""

    match_quads: QuadMatcher
    now_ns: int = 0

    def try_check_query(self, query: Query) -> bool:
        return False

    def evaluate(
        self, query: Query, given: Sequence[VariableValues] | None = None, as_values: bool = False
    ) -> Bindings:
        _refuse()
