"""Fast path for small SELECT queries that clients repeat with other constants.

Theory of operation. A query qualifies if it selects from a few plain triple patterns of one graph, and has no modifier
except one ORDER BY key. Its shape is compiled to slots once (`query_slots.py`), with the patterns in an order
in which each has a known subject or object. Each text of that shape is then evaluated as nested index lookups, without
Oxigraph's parser and without a reader process.

The dataflow's rules could answer these queries too (`engine/small_queries.py`), but a whole request then costs about
1.4 times as much, because their tables and budget are made for larger work.

This runs on the event loop, so the work is bounded. A query that exceeds the bound takes the general path, and so do
the next queries of its shape for a while.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from operator import itemgetter
from typing import Any

from pyoxigraph import NamedNode

from triplewire.broker.config import SparqlConfig
from triplewire.broker.errors import RequestError
from triplewire.broker.model import Bindings, QuadMatcher, Row
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.budget import SlowQueryCooldowns
from triplewire.broker.sparql.guard import JENA_EXTENSION_IRI_SUBSTRINGS
from triplewire.broker.sparql.parser import parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.shapes import SparqlTextShape, split_into_shape_and_constants
from triplewire.broker.sparql.workarounds.columns import select_star_columns
from triplewire.broker.update.overlay import NeedsGeneralPlannerError
from triplewire.broker.update.templates import QuadTemplate, TemplateVariable
from triplewire.broker.update.where_stages import order_patterns_for_lookup

from .query_slots import (
    CompiledQuadPattern,
    PreparedTermTable,
    TermIndexAllocator,
    UnsupportedPatternError,
)

_MAX_QUADS_PER_QUERY = 1000
# In a join, every match leads to another lookup.
_MAX_QUADS_PER_JOIN_STAGE = 50


class PreparedQueryCache:
    """A cache of small SELECT queries, compiled without their constants and answered by index lookups."""

    def __init__(self, config: SparqlConfig) -> None:
        self._default_prologue = Prologue.get_cached(config.base_iri, config.prefixes)
        self._base_iri = config.base_iri
        self._compile_query_shape_cached = lru_cache(maxsize=512)(self._compile_query_shape)
        self._expensive_query_cooldowns = SlowQueryCooldowns()
        self._is_enabled = not config.union_default_graph

    def try_answer_query(self, sparql: str, match_quads: QuadMatcher) -> Bindings | None:
        """Answer a small SELECT query by index lookups, or return None if it needs Oxigraph's query engine."""
        shaped = split_into_shape_and_constants(sparql, self._default_prologue) if self._is_enabled else None
        query = None if shaped is None else self._compile_query_shape_cached(shaped[0])
        if shaped is None or query is None or self._expensive_query_cooldowns.should_skip_attempt(query):
            return None
        try:
            results = query.evaluate(match_quads, shaped[1])
        except ValueError:
            return None  # a constant needs Oxigraph's parser
        if results is None:
            self._expensive_query_cooldowns.start(query)
        return results

    def _compile_query_shape(self, query_shape: SparqlTextShape) -> PreparedQuery | None:
        syntax = query_shape.text_without_constants
        if syntax.count("{") > 2 or any(bracket in syntax for bracket in ("(", "[", "<<")):
            return None  # no such query qualifies, and the guard has not checked that it is safe to parse
        try:
            parsed = parse_query(
                query_shape.build_example_text(),
                self._default_prologue,
                query_shape.constant_indexes_by_offset(),
            )
        except RequestError:
            return None
        select = parsed.syntax_tree
        if (
            not _is_plain_select(select)
            or (template := QuadTemplate.from_pattern_group(select.where, self._base_iri)) is None
        ):
            return None
        if any(marker in "".join(parsed.normalized_token_texts) for marker in JENA_EXTENSION_IRI_SUBSTRINGS):
            return None  # the guard may reject it
        columns = select_star_columns(parsed) if select.star_text_span else [item.variable for item in select.columns]
        sort_keys = [key.expression.name for key in select.order_by if isinstance(key.expression, tree.Variable)]
        if not columns or len(set(columns)) < len(columns):
            return None
        return PreparedQuery.compile(template, columns, sort_keys[0] if sort_keys else None)


def _is_plain_select(select: tree.Select) -> bool:
    """Return whether a query without parentheses is a SELECT that has no modifier except one sort key."""
    return (
        select.form == "SELECT"
        and len(select.order_by) <= 1
        and not (select.distinct or select.reduced or select.has_limit_or_offset or select.is_aggregate)
        and not (select.default_graphs or select.named_graphs)
    )


class _NeedsFullQueryEngineError(Exception):
    """Raised when a prepared query matches too many quads, or would have to sort terms that are not IRIs."""


@dataclass(frozen=True, slots=True, eq=False)
class PreparedQuery:
    """A SELECT over a few triple patterns of one graph, compiled to a sequence of index lookups."""

    term_table: PreparedTermTable
    triple_patterns: tuple[CompiledQuadPattern, ...]
    column_names: tuple[str, ...]
    column_term_indexes: tuple[int, ...]
    sort_key_term_index: int | None

    @classmethod
    def compile(cls, where: QuadTemplate, columns: Sequence[str], sort_key: str | None) -> PreparedQuery | None:
        """Compile a query's triple patterns, whose constants are placeholders, into a sequence of index lookups.

        Return None if a pattern is unsupported, or would have to be looked up without a subject and an object.
        """
        allocator = TermIndexAllocator()
        try:
            patterns = [
                CompiledQuadPattern.compile(quad, allocator, bound_variables)
                for quad, bound_variables in order_patterns_for_lookup(where.quads)
            ]
        except (UnsupportedPatternError, NeedsGeneralPlannerError):
            return None
        if not {*columns, *([sort_key] if sort_key else ())} <= set(where.variables):
            return None
        column_slots = [allocator.assign_term_index(TemplateVariable(name)) for name in columns]
        sort_slot = allocator.assign_term_index(TemplateVariable(sort_key)) if sort_key else None
        return cls(allocator.build_term_table(), tuple(patterns), tuple(columns), tuple(column_slots), sort_slot)

    def evaluate(self, match_quads: QuadMatcher, constants: Sequence[str]) -> Bindings | None:
        """Run the query with `constants` filled in. Return its rows, or None if it needs Oxigraph's query engine.

        Raises:
            ValueError: A constant needs Oxigraph's parser.
        """
        slots = self.term_table.bind_constants(constants)
        keyed_rows: list[tuple[str, Row]] = []
        try:
            self._join_patterns(match_quads, slots, 0, keyed_rows, _MAX_QUADS_PER_QUERY)
        except _NeedsFullQueryEngineError:
            return None
        if self.sort_key_term_index is not None:
            keyed_rows.sort(key=itemgetter(0))
        return Bindings(self.column_names, tuple([row for _, row in keyed_rows]))

    def _join_patterns(
        self,
        match_quads: QuadMatcher,
        slots: list[Any],
        depth: int,
        keyed_rows: list[tuple[str, Row]],
        quad_budget: int,
    ) -> int:
        """Join the triple patterns from index `depth` on, and append each row with its sort key to `keyed_rows`.

        Return how many more quads the query may read.
        """
        if depth == len(self.triple_patterns):
            sort_key = ""
            if self.sort_key_term_index is not None:
                term = slots[self.sort_key_term_index]
                if not isinstance(term, NamedNode):  # only Oxigraph can compare numbers and times
                    raise _NeedsFullQueryEngineError
                sort_key = term.value
            keyed_rows.append((sort_key, tuple([slots[slot] for slot in self.column_term_indexes])))
            return quad_budget
        pattern = self.triple_patterns[depth]
        max_quads = _MAX_QUADS_PER_QUERY if len(self.triple_patterns) == 1 else _MAX_QUADS_PER_JOIN_STAGE
        quads = pattern.find_quads(match_quads, slots, max_quads)
        if quads is None or len(quads) > quad_budget:
            raise _NeedsFullQueryEngineError
        quad_budget -= len(quads)
        for quad in quads:
            for position, slot in pattern.unbound_variable_positions:
                slots[slot] = quad[position]
            quad_budget = self._join_patterns(match_quads, slots, depth + 1, keyed_rows, quad_budget)
        for _, slot in pattern.unbound_variable_positions:
            slots[slot] = None
        return quad_budget
