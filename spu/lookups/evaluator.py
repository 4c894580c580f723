"""The fast path of evaluation by key: index lookups in Python instead of a SPARQL query.

Oxigraph takes about 0.2 ms to parse and plan a query, although the rows around one changed quad take only a few
lookups to find. `LookupEvaluator` plans those lookups once (`planner.py`), and runs them against a cache that all
queries share (`neighbors.py`). It gives the same rows as the store, or declines: if it does not support the query, or
if it needs so many steps that the store would be faster. The caller then sends the query to the store.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from pyoxigraph import Variable

from triplewire.broker.errors import RequestError
from triplewire.broker.model import Bindings, QuadMatcher, Query, VariableValues
from triplewire.broker.sparql.budget import SlowQueryCooldowns
from triplewire.broker.sparql.shapes import MAX_CACHEABLE_TEXT_CHARS
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.occurrence import UnsupportedQuery
from triplewire.spu.term_order import StoreEvaluationRequired

from .neighbors import NeighborCache
from .operators import Execution, Operator
from .planner import LookupPlanner

# The steps that an evaluation may take. They last about as long as the store would need.
_BASE_STEPS, _STEPS_PER_KEY = 250, 25
_MAX_KEYS = 250


class _Plan(NamedTuple):
    find_solutions: Operator
    columns: tuple[str, ...]


class LookupEvaluator:
    """Evaluator of a SELECT for given values of its key variables, which needs no SPARQL engine.

    Args:
        analysis: The analysis of the subscribed query.
        query: That query as a SELECT with the keys among its columns.
        neighbors: The cache through which the dataset is read.
    """

    def __init__(self, analysis: QueryAnalysis, query: Query, neighbors: NeighborCache) -> None:
        self._analysis = analysis
        self._query = query
        self._neighbors = neighbors
        self._plans: dict[tuple[Variable, ...], _Plan | None] = {}
        self._cooldowns = SlowQueryCooldowns()

    def try_evaluate(self, given: Sequence[VariableValues], match: QuadMatcher) -> Bindings | None:
        """Return the rows that agree with one of the mappings in `given`, or None if the store must evaluate them.

        The mappings are distinct, and all bind the same variables in the same order.
        """
        variables = tuple(given[0])
        if variables not in self._plans:
            self._plans[variables] = self._create_plan(variables)
        plan = self._plans[variables]
        # Large batches can run out of steps although single keys do not.
        attempt = variables, len(given).bit_length()
        if plan is None or len(given) > _MAX_KEYS or self._cooldowns.should_skip_attempt(attempt):
            return None
        names = [variable.value for variable in variables]
        execution = Execution(self._neighbors, match, _BASE_STEPS + _STEPS_PER_KEY * len(given))
        try:
            solutions = plan.find_solutions([dict(zip(names, keys.values(), strict=True)) for keys in given], execution)
        except StoreEvaluationRequired:
            self._cooldowns.start(attempt, certain=False)
            return None
        self._cooldowns.clear(attempt)
        rows = [tuple(map(solution.get, plan.columns)) for solution in solutions]
        return Bindings(plan.columns, tuple(dict.fromkeys(rows) if self._analysis.is_distinct else rows))

    def _create_plan(self, variables: tuple[Variable, ...]) -> _Plan | None:
        if len(self._query.sparql) > MAX_CACHEABLE_TEXT_CHARS:  # planning takes quadratic time
            return None
        try:
            parsed = self._analysis.parse(self._query)
            planner = LookupPlanner(parsed, self._analysis.create_resolver())
            find_solutions = planner.plan_select({variable.value for variable in variables})
        except (UnsupportedQuery, RequestError, RecursionError):
            return None
        return _Plan(find_solutions, tuple(column.variable for column in parsed.syntax_tree.columns))
