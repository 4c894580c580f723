"""A cache of plans by the shape of the query's text, which spares parsing and planning for a further instance.

A shape is a text without its constants (`broker/sparql/shapes.py`). Planning one query of a shape shows which of its
constants are parameters. Another query has the same plan if it has the same other constants, and the same dataset.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from dataclasses import replace
from itertools import accumulate
from typing import Generic, NamedTuple, TypeVar

from triplewire.broker.model import Query, QueryForm, Term
from triplewire.broker.sparql.shapes import SparqlTextShape
from triplewire.broker.sparql.tree import Constant
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.occurrence import UnsupportedQuery, parse_canonical_term
from triplewire.spu.dataflow.rules import Plan
from triplewire.spu.instances import ParameterValue, QueryTemplateInstance

from .lists import ListConstant
from .queries import plan_query

_T = TypeVar("_T")
_MAX_CACHED_PLANS = 1024


class _Roles(NamedTuple):
    """The division of a shape's constants into parameters and fixed constants.

    Attributes:
        parameters: The plan's parameters, with the index of each constant that a query supplies for them.
        fixed_indexes: The indexes of the other constants, in which two queries must agree to share the plan.
        base_iri: The IRI against which the constants are resolved.
    """

    parameters: tuple[Constant | ListConstant, ...]
    fixed_indexes: tuple[int, ...]
    base_iri: str | None

    def resolve(self, texts: Sequence[str]) -> tuple[ParameterValue, ...]:
        """Return the parameter values of the query with these constants. Raises UnsupportedQuery or ValueError."""

        def parse(constant: Constant) -> Term:
            return parse_canonical_term(constant.fill_in(texts), self.base_iri)

        return tuple([parse(item) if isinstance(item, Constant) else item.resolve(parse) for item in self.parameters])

    def build_key(self, query: Query, shape: SparqlTextShape, texts: Sequence[str]) -> Hashable:
        """Return a key that is equal for the queries which share a plan."""
        dataset = query.default_graphs, query.named_graphs, query.readable_graphs
        return shape, dataset, self.fixed_indexes, *map(texts.__getitem__, self.fixed_indexes)


class ShapeCache(Generic[_T]):
    """A cache with one entry for all queries that share a plan. Not thread-safe.

    The keys leave out the analyzer's settings, so all analyses must come from the same `QueryAnalyzer`.
    """

    def __init__(self, max_size: int) -> None:
        self._max_size = max_size
        self._roles_by_shape: dict[SparqlTextShape, _Roles] = {}
        self._entries: dict[Hashable, _T] = {}

    def get(
        self, query: Query, shape: SparqlTextShape, texts: Sequence[str]
    ) -> tuple[_T, tuple[ParameterValue, ...]] | None:
        """Return a query's entry and parameter values, or None. Raise UnsupportedQuery for an invalid constant."""
        roles = self._roles_by_shape.get(shape)
        if roles is None or (entry := self._entries.get(roles.build_key(query, shape, texts))) is None:
            return None
        try:
            return entry, roles.resolve(texts)
        except ValueError as error:
            raise UnsupportedQuery(f"an invalid constant: {error}") from error

    def add(
        self, analysis: QueryAnalysis, create_entry: Callable[[Plan, QueryTemplateInstance], _T]
    ) -> tuple[_T, tuple[ParameterValue, ...]]:
        """Plan a query that has a shape, and return its new entry and its parameter values. Raise like `plan_query`."""
        shape, texts = analysis.shape, analysis.constant_texts
        assert shape is not None
        # Unlike the client's text, this one has no prefixed names, so the offset of each constant is known.
        planned = plan_query(analysis, replace(analysis.query, sparql=shape.fill_in_constants(texts)))
        indexes = {offset: index for index, offset in enumerate(_list_offsets(shape, texts))}
        free_indexes: set[int | None] = set()

        def to_placeholder(constant: Constant) -> Constant:
            free_indexes.add(index := indexes.get(constant.start_offset))
            return replace(constant, placeholder_index=index)

        parameters = tuple(
            to_placeholder(parameter) if isinstance(parameter, Constant) else parameter.convert(to_placeholder)
            for parameter in planned.parameters
        )
        fixed_indexes = tuple(index for index in range(len(texts)) if index not in free_indexes)
        roles = _Roles(parameters, fixed_indexes, analysis.create_resolver().shape_analysis.base_iri)
        entry = create_entry(planned.plan, planned.instance)
        if len(self._entries) >= self._max_size:
            self._roles_by_shape, self._entries = {}, {}
        # In `?a -2`, the shape's constant is -2, but the parser may see a subtraction.
        if roles.resolve(texts) == planned.instance.parameter_values:
            self._roles_by_shape[shape] = roles
            self._entries[roles.build_key(analysis.query, shape, texts)] = entry
        return entry, planned.instance.parameter_values


class PlanCache:
    """The plans of recently subscribed queries, in a `ShapeCache`."""

    def __init__(self) -> None:
        self._plans = ShapeCache[tuple[Plan, tuple[str, ...]]](_MAX_CACHED_PLANS)

    def find(self, analysis: QueryAnalysis) -> tuple[Plan, QueryTemplateInstance]:
        """Return the plan and the instance that `plan_query` would return, or raise its error."""
        shape = analysis.shape
        # The parameters of CONSTRUCT WHERE are also part of its template.
        if shape is None or not shape.constant_kinds or analysis.form is QueryForm.CONSTRUCT:
            return plan_query(analysis)[:2]
        cached = self._plans.get(analysis.query, shape, analysis.constant_texts)
        (plan, columns), values = cached or self._plans.add(analysis, lambda new, first: (new, first.column_names))
        return plan, QueryTemplateInstance(values, columns)


def _list_offsets(shape: SparqlTextShape, constants: Sequence[str]) -> list[int]:
    """List the offset of each constant in the text that the shape gives for these constants."""
    fragments = shape.text_without_constants.split("\0")
    lengths = [len(part) for pair in zip(fragments, constants, strict=False) for part in pair]
    return list(accumulate(lengths, initial=len(shape.prologue_text)))[1::2]
