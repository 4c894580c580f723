"""The evaluation of a SELECT by its dataflow rules, once and without a subscription.

The same query goes to Oxigraph whenever the rules decline it, and a client must get the same rows from both.
Two pages of a list could otherwise repeat or skip rows. So the rules decline whatever SPARQL leaves to the
implementation: SAMPLE, GROUP_CONCAT, and a LIMIT or OFFSET that selects among unordered or tied rows.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NoReturn

from triplewire.broker.errors import CannotRunOnCore
from triplewire.broker.model import Bindings, QuadMatcher, Query, Row, VariableValues
from triplewire.broker.runtime.write_budget import WriteBudget
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.expressions.string_sums import find_concatenated_operands
from triplewire.broker.sparql.expressions.table import get_function
from triplewire.broker.sparql.sort_keys import encode_conditions
from triplewire.spu.analysis.analysis import QueryAnalysis, QueryAnalyzer
from triplewire.spu.analysis.occurrence import UnsupportedQuery
from triplewire.spu.instances import ParameterValue, QueryTemplateInstance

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
_NONDETERMINISTIC_AGGREGATES = frozenset({"SAMPLE", "GROUP_CONCAT"})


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
        self._ends_with_ranking = (
            has_operator_as_output(plan) and isinstance(plan.stages[-1], RankingStage) and select.has_limit_or_offset
        )
        self._sort_keys = [] if self._ends_with_ranking else select.order_by
        self._dataset = _LookupOnlyView(_decline)
        self._network = Network(DataflowLimits(_MAX_STEPS, _MAX_STEPS, _MAX_STEPS, _MAX_STEPS), WriteBudget(_MAX_CPU_S))
        self._network.connect(self._dataset)
        parameters = ParameterTable(instance.parameter_values)
        parameters.common_values.clear()  # so that no value is compiled into the rules
        self._program = Program(plan, parameters, self._network.acquire_tables(plan), analyze, _MAX_STEPS)
        if not self._program.is_selective:
            raise UnsupportedQuery("the query reads a whole class or predicate")

    def evaluate(self, query: Query, values: tuple[ParameterValue, ...], match_quads: QuadMatcher) -> Bindings:
        """Return the query's results for these parameter values. Raise BrokerError to fall back to Oxigraph."""
        budget = self._network.budget
        budget.restart(_MAX_STEPS)
        self._dataset.match_quads = match_quads
        try:
            rows = self._find_rows(query, ParameterRow(values), Run.start(self._dataset, budget))
        finally:
            self._network.clear_caches()
            self._dataset.match_quads = _decline  # it would keep a replaced store in memory
        results = Bindings(self._columns, tuple(rows))
        return (sort_by_columns(results, self._sort_keys) or _decline()) if self._sort_keys else results

    def _find_rows(self, query: Query, instance: ParameterRow, run: Run) -> Iterable[Row]:
        if not self._plan.stages:
            return [row for row, count in self._program.evaluate(-1, instance, run) for _ in range(count)]
        state = self._program.create_state(query, instance, run, use_store=False)
        for rule_index, stage in enumerate(self._plan.stages):
            if isinstance(stage, RankingStage | SliceStage) and not self._is_deterministic(
                rule_index, stage.window, instance, run
            ):
                _decline()
        if self._ends_with_ranking and isinstance(ranking := state.operators[-1], RankingOperator):
            return ranking.ordered_rows
        return state.results.find((), ())

    def _is_deterministic(self, rule_index: int, window: WindowSpec, instance: ParameterRow, run: Run) -> bool:
        """Check that SPARQL determines which of a rule's rows the LIMIT and OFFSET of `window` select."""
        key_count = len(window.descending)
        limit = None if key_count else RowLimit(window.end + 1, window.is_distinct)
        rows = self._program.evaluate(rule_index, instance, run, limit=limit)
        if not window.start and sum(1 if window.is_distinct else count for _, count in rows) <= window.end:
            return True
        if not key_count:
            return False
        sort_keys = {encode_conditions(row[-key_count:], window.descending) for row, _ in rows}
        return len(sort_keys) == len(rows)


def _is_supported(node: tree.TreeNode, query: tree.Select) -> bool:
    if isinstance(node, tree.FunctionCall):
        return get_function(node.name).is_cheap and node.name not in _NONDETERMINISTIC_AGGREGATES
    if isinstance(node, tree.Expression):
        return not find_concatenated_operands(node)  # like CONCAT, it is not cheap
    # In Oxigraph the order of a sub-SELECT survives, and applications rely on it.
    return not isinstance(node, tree.Select) or not node.order_by or bool(query.order_by)


def _decline(*_: object) -> NoReturn:
    raise CannotRunOnCore("only the store can evaluate the query")


@dataclass(slots=True)
class _LookupOnlyView:
    """A `DatasetView` that matches quads, and declines to evaluate queries."""

    match_quads: QuadMatcher
    now_ns: int = 0

    def try_check_query(self, query: Query) -> bool:
        return False

    def evaluate(self, query: Query, given: Sequence[VariableValues] | None = None) -> Bindings:
        _decline()
