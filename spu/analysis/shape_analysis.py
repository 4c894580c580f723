"""The part of the analysis that all queries of one shape have in common. It is computed once per shape and cached."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import islice

from triplewire.broker.errors import QueryTooComplex, SparqlSyntaxError
from triplewire.broker.sparql.parser import parse_query, unused_names
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.shapes import Shape
from triplewire.broker.sparql.tree import (
    Constant,
    Element,
    Feature,
    Filter,
    Group,
    InGraph,
    Node,
    Path,
    Select,
    Term,
    Triples,
    is_plain_triple,
)

from . import rewriting
from .algebra import GroupAnalysis, PatternCollector, ShapePattern
from .join_paths import GraphContext, JoinPath, find_join_path
from .occurrence import UnsupportedQuery
from .rewriting import AggregateColumn, NumericComparison, SlottedText

# A variable that only one pattern uses is a poor key: it may be a value that many rows share.
_LEAF_VARIABLE_COST = 10


@dataclass(frozen=True, slots=True)
class ParameterizedShape:
    """A shape rewritten as a query template: constants are parameters, and FILTERs with numeric comparisons are removed."""

    text: SlottedText
    parameters: tuple[str, ...]
    constants: tuple[Constant, ...]
    comparisons: tuple[NumericComparison, ...]
    columns: tuple[str | Constant, ...]  # the source of each original column: a template column or a constant


@dataclass(frozen=True, slots=True)
class ShapeAnalysis:
    """The syntax tree, patterns and keys of a query shape, with placeholders for its constants."""

    text: str
    slots: tuple[tuple[int, int, int], ...]
    base_iri: str | None
    features: frozenset[Feature]
    variable_names: tuple[str, ...]  # all variables in the text
    construct_variables: tuple[str, ...] | None  # the variables of an explicit CONSTRUCT template
    select: Select
    root_group: GroupAnalysis
    columns: tuple[str, ...]
    visible_variables: tuple[str, ...]
    key_candidates: frozenset[str]  # the variables that may be keys
    certain_variables: frozenset[str]
    join_paths: tuple[JoinPath | None, ...]  # for each pattern, the path to a key that the pattern lacks
    graph_contexts: tuple[GraphContext, ...]  # the active graphs of the patterns and of the join paths
    parameterizable_constants: tuple[Constant, ...]

    @property
    def simple_aggregates(self) -> tuple[AggregateColumn, ...] | None:
        """The aggregate columns, if the shape selects only those and group keys, which include any parameters."""
        return rewriting.find_simple_aggregates(self.select)

    @property
    def basic_triples(self) -> list[tuple[Node, Path, Node]] | None:
        """The triples of the WHERE clause in order, if it has only plain triples and FILTERs in one graph or GRAPH clause."""
        elements = _without_filters(self.select.where)
        if len(elements) == 1 and isinstance(elements[0], InGraph):
            elements = _without_filters(elements[0].group)
        triple_patterns = []
        for element in elements:
            if not isinstance(element, Triples):
                return None
            triple_patterns += element.items
        return triple_patterns if triple_patterns and all(map(is_plain_triple, triple_patterns)) else None

    def select_with_columns(self, names: tuple[str, ...]) -> SlottedText:
        """Rewrite the shape as a SELECT that also has the columns `names`."""
        implicit_columns = (
            self.visible_variables if self.construct_variables is None else self.construct_variables
        )
        existing_columns = {"SELECT": self.columns, "CONSTRUCT": implicit_columns}.get(self.select.form, ())
        new_columns = tuple(name for name in names if name not in existing_columns)
        return rewriting.apply_edits(
            self.text, self.slots, rewriting.edits_to_add_columns(self.select, new_columns, implicit_columns)
        )

    def with_projection(self, columns: str, modifiers: str) -> SlottedText:
        """Rewrite the shape with the same WHERE clause, but other columns and solution modifiers."""
        select = self.select
        end = select.star_span[1] if select.star_span is not None else select.columns[-1].end
        edits = [
            (select.head_span[1], end, f" {columns} "),
            (select.where_end, len(self.text), f" {modifiers} "),
        ]
        return rewriting.apply_edits(self.text, self.slots, edits)


@lru_cache(maxsize=1024)
def analyze_shape(shape: Shape, defaults: Prologue) -> ShapeAnalysis | str:
    """Return the cached analysis of a shape, or a message that says why the shape is not understood."""
    try:
        return _build_shape_analysis(shape, defaults)
    except SparqlSyntaxError as error:
        return error.reason
    except UnsupportedQuery as reason:
        return str(reason)
    except (RecursionError, QueryTooComplex):
        return "the query is nested too deeply"


def _build_shape_analysis(shape: Shape, defaults: Prologue) -> ShapeAnalysis:
    parsed = parse_query(shape.example(), defaults, shape.slots())
    if parsed.features & {Feature.LATERAL, Feature.REIFIER}:
        raise UnsupportedQuery(
            "LATERAL" if Feature.LATERAL in parsed.features else "a reifier or an annotation"
        )
    select = parsed.root
    root = PatternCollector().analyze_query(select)
    visible = tuple(
        name for name in parsed.variable_names(select.head_span[1]) if name in root.visible_variables
    )
    has_template = select.template is not None and not select.is_construct_where
    columns = rewriting.result_columns(select, visible)
    key_candidates = _find_key_candidates(select, root, columns)
    if root.has_unstable_sub_select:
        key_candidates = _find_central_key(root.patterns, key_candidates)
    certain = {name for name in root.certain_variables if not name.startswith("_:")}
    if select.form == "SELECT":
        certain &= set(columns)
    parameterizable = (
        ()
        if root.full_evaluation_reasons or root.volatility_reasons or root.has_unstable_sub_select
        else tuple(rewriting.find_parameterizable_constants(select))
    )
    join_paths = tuple(_find_join_paths(root.patterns, key_candidates))
    for pattern in root.patterns:
        pattern.enclosing_scopes.clear()  # saves memory, as very many shapes can be cached
    contexts = dict.fromkeys(pattern.context for pattern in root.patterns)
    contexts.update(
        dict.fromkeys(edge.context for path in join_paths if path is not None for edge in path.edges)
    )
    return ShapeAnalysis(
        parsed.text,
        tuple(shape.constant_spans()),
        parsed.prologue.base_iri,
        frozenset(parsed.features),
        tuple(parsed.variable_names()),
        tuple(parsed.variable_names(*select.head_span)) if has_template else None,
        select,
        root,
        columns,
        visible,
        frozenset(key_candidates),
        frozenset(certain),
        join_paths,
        tuple(contexts),
        parameterizable,
    )


@lru_cache(maxsize=1024)
def parameterize_shape(
    shape: Shape, defaults: Prologue, first_equal_indexes: tuple[int, ...]
) -> ParameterizedShape | None:
    """Rewrite a shape as a query template, or return None if that is impossible.

    `first_equal_indexes` gives, for each parameterizable constant, the index of the first constant equal to
    it. Equal constants become one parameter, because two would form a Cartesian product.
    """
    shape_analysis = analyze_shape(shape, defaults)
    assert isinstance(shape_analysis, ShapeAnalysis), "the caller has analyzed the shape"
    select, root = shape_analysis.select, shape_analysis.root_group
    if select.form not in {"SELECT", "ASK"} or root.full_evaluation_reasons or root.volatility_reasons:
        return None
    constants = shape_analysis.parameterizable_constants
    filters = rewriting.find_parameterizable_filters(
        select, shape_analysis.certain_variables if select.distinct else root.certain_variables
    )
    if not (constants or filters) or any(pattern.is_in_closure for pattern in root.patterns):
        return None
    distinct_indexes = list(dict.fromkeys(first_equal_indexes))
    parameters = tuple(islice(unused_names("param", shape_analysis.variable_names), len(distinct_indexes)))
    parameters_by_offset = {
        constants[index].start: parameters[distinct_indexes.index(first)]
        for index, first in enumerate(first_equal_indexes)
    }
    if not rewriting.is_connected(select.where, parameters_by_offset):
        return None
    constant_columns = rewriting.find_constant_columns(select) if select.form == "SELECT" else []
    edits = [
        (constant.start, constant.end, f" ?{parameters_by_offset[constant.start]} ") for constant in constants
    ]
    comparisons = [
        comparison
        for filter_ in filters
        for comparison in rewriting.find_numeric_comparisons(filter_.expression)
    ]
    compared_variables = tuple(dict.fromkeys(comparison.variable for comparison in comparisons))
    edits += [(filter_.start, filter_.end, " . " if filter_.after_triples else " ") for filter_ in filters]
    original_columns = shape_analysis.columns if select.form == "SELECT" else ()
    extra_columns = tuple(name for name in compared_variables if name not in original_columns)
    edits += rewriting.edits_to_add_columns(
        select, (*parameters, *extra_columns), shape_analysis.visible_variables, constant_columns
    )
    if select.has_group_by:
        parameter_text = "".join(f" ?{name}" for name in parameters)
        edits.append((select.group_end, select.group_end, f"{parameter_text} "))
    constants_by_column = {
        item.variable: item.expression.constant
        for item in constant_columns
        if isinstance(item.expression, Term)
    }
    columns = tuple(constants_by_column.get(name) or name for name in original_columns)
    return ParameterizedShape(
        rewriting.apply_edits(shape_analysis.text, shape_analysis.slots, edits),
        parameters,
        tuple(constants[first] for first in distinct_indexes),
        tuple(comparisons),
        columns,
    )


def _find_central_key(patterns: Sequence[ShapePattern], key_candidates: set[str]) -> set[str]:
    """Return a set with the key that all patterns reach most cheaply, or an empty set if no key is reachable from all."""
    costs = {}
    for name in sorted(key_candidates):
        paths = [
            find_join_path(filter(None, pattern.variable_names), pattern.enclosing_scopes, {name: 0})
            for pattern in patterns
        ]
        existing_paths = [path for path in paths if path is not None]
        if len(existing_paths) == len(patterns):
            costs[name] = sum(edge.cost for path in existing_paths for edge in path.edges)
    return {min(costs, key=costs.__getitem__)} if costs else set()


def _find_join_paths(patterns: Sequence[ShapePattern], key_candidates: set[str]) -> Iterator[JoinPath | None]:
    """Yield for each pattern a join path to a key, or None if the pattern has a key that other patterns use too.

    A key that no other pattern uses is not enough, because many rows may share its value.
    """
    use_counts = Counter(end for pattern in patterns for end in pattern.variable_names)
    for pattern in patterns:
        own_keys = pattern.keys & key_candidates
        other_variables = {end for end in pattern.variable_names if end is not None} - own_keys
        if own_keys and (not other_variables or any(use_counts[name] > 1 for name in own_keys)):
            yield None
        else:
            key_costs = {
                name: 0 if use_counts[name] > 1 else _LEAF_VARIABLE_COST for name in key_candidates - own_keys
            }
            yield find_join_path(sorted(other_variables), pattern.enclosing_scopes, key_costs)


def _without_filters(group: Group) -> list[Element]:
    return [element for element in group.elements if not isinstance(element, Filter)]


def _find_key_candidates(select: Select, root: GroupAnalysis, columns: tuple[str, ...]) -> set[str]:
    """Return the variables that can be substituted in the store to select the rows that can change."""
    if select.form == "DESCRIBE":
        return set()
    candidates = {
        name for name in root.certain_variables - root.unsafe_variables if not name.startswith("_:")
    }
    if select.form == "SELECT" and select.distinct:
        return candidates & set(columns)
    if select.has_group_by:
        return candidates & set(select.group_keys)
    return candidates
