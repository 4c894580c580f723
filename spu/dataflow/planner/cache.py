"""A cache of plans by the shape of the query's text, which spares parsing and planning for a further instance.

A shape is a text without its constants (`broker/sparql/shapes.py`). Planning one query of a shape shows which of its
constants are parameters. Another query has the same plan if it has the same other constants, and the same dataset.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from dataclasses import replace
from itertools import accumulate
from typing import NamedTuple

from triplewire.broker.model import QueryForm
from triplewire.broker.sparql.shapes import SparqlTextShape
from triplewire.broker.sparql.tree import Constant
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.occurrence import UnsupportedQuery
from triplewire.spu.dataflow.rules import Plan
from triplewire.spu.instances import ParameterValue, QueryTemplateInstance

from .lists import ListConstant
from .queries import plan_query

_MAX_CACHED_PLANS = 1024


class _Roles(NamedTuple):
    """The division of a shape's constants into parameters and fixed constants.

    Attributes:
        parameters: The plan's parameters, with the index of each constant that a query supplies for them.
        fixed_indexes: The indexes of the other constants, in which two queries must agree to share the plan.
    """

    parameters: tuple[Constant | ListConstant, ...]
    fixed_indexes: tuple[int, ...]


class PlanCache:
    """The plans of recently subscribed queries. Not thread-safe.

    The keys leave out the analyzer's settings, so all analyses must come from the same `QueryAnalyzer`.
    """

    def __init__(self) -> None:
        self._roles_by_shape: dict[SparqlTextShape, _Roles] = {}
        self._plans: dict[Hashable, tuple[Plan, tuple[str, ...]]] = {}

    def find(self, analysis: QueryAnalysis) -> tuple[Plan, QueryTemplateInstance]:
        """Return the plan and the instance that `plan_query` would return, or raise its error."""
        shape = analysis.shape
        # The parameters of CONSTRUCT WHERE are also part of its template.
        if shape is None or not shape.constant_kinds or analysis.form is QueryForm.CONSTRUCT:
            return plan_query(analysis)[:2]
        roles = self._roles_by_shape.get(shape)
        if roles is None or (entry := self._plans.get(_build_key(analysis, roles))) is None:
            return self._plan_and_store(analysis, shape)
        try:
            values = _resolve(roles.parameters, analysis)
        except ValueError as error:
            raise UnsupportedQuery(f"an invalid constant: {error}") from error
        return entry[0], QueryTemplateInstance(values, entry[1])

    def _plan_and_store(self, analysis: QueryAnalysis, shape: SparqlTextShape) -> tuple[Plan, QueryTemplateInstance]:
        # Unlike the client's text, this one has no prefixed names, so the offset of each constant is known.
        texts = analysis.constant_texts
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
        roles = _Roles(parameters, tuple(index for index in range(len(texts)) if index not in free_indexes))
        if len(self._plans) >= _MAX_CACHED_PLANS:
            self._roles_by_shape, self._plans = {}, {}
        # In `?a -2`, the shape's constant is -2, but the parser may see a subtraction.
        if _resolve(parameters, analysis) == planned.instance.parameter_values:
            self._roles_by_shape[shape] = roles
            self._plans[_build_key(analysis, roles)] = planned.plan, planned.instance.column_names
        return planned.plan, planned.instance


def _resolve(parameters: Sequence[Constant | ListConstant], analysis: QueryAnalysis) -> tuple[ParameterValue, ...]:
    resolve = analysis.create_resolver().resolve_constant
    return tuple(resolve(item) if isinstance(item, Constant) else item.resolve(resolve) for item in parameters)


def _build_key(analysis: QueryAnalysis, roles: _Roles) -> Hashable:
    query, fixed_texts = analysis.query, [analysis.constant_texts[index] for index in roles.fixed_indexes]
    return analysis.shape, query.default_graphs, query.named_graphs, query.readable_graphs, *fixed_texts


def _list_offsets(shape: SparqlTextShape, constants: Sequence[str]) -> list[int]:
    """List the offset of each constant in the text that the shape gives for these constants."""
    fragments = shape.text_without_constants.split("\0")
    lengths = [len(part) for pair in zip(fragments, constants, strict=False) for part in pair]
    return list(accumulate(lengths, initial=len(shape.prologue_text)))[1::2]
