"""The part of the analysis that all queries of one shape have in common. It is computed once per shape and cached."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import islice

from triplewire.broker.errors import QueryTooComplex, SparqlSyntaxError
from triplewire.broker.sparql.parser import parse_query, unused_variable_names
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.shapes import SparqlTextShape
from triplewire.broker.sparql.tree import (
    Constant,
    Filter,
    GroupElement,
    GroupGraphPattern,
    NamedGraphPattern,
    PropertyPath,
    Select,
    SubjectOrObject,
    SyntaxExtension,
    Term,
    TriplesBlock,
    is_plain_triple_pattern,
)

from . import rewriting
from .algebra import GroupPatternAnalysis, PlaceholderTriplePattern, TriplePatternCollector
from .join_paths import JoinPath, find_anchor_path, find_join_path
from .occurrence import UnsupportedQuery
from .reasons import FullEvaluationReason
from .rewriting import AggregateColumn, NumericComparison, QueryTextTemplate

# A variable that only one pattern uses is a poor key: it may be a value that many rows share.
_SINGLE_USE_VARIABLE_COST = 10
# The search for anchors takes cubic time in the number of patterns.
_MAX_PATTERNS_WITH_ANCHORS = 32


@dataclass(frozen=True, slots=True)
class ParameterizedQueryShape:
    """A query text in which constants are replaced by variables, and numeric FILTERs are removed."""

    text_template: QueryTextTemplate
    parameters: tuple[str, ...]
    replaced_constants: tuple[Constant, ...]
    numeric_comparisons: tuple[NumericComparison, ...]
    # The source of each original column: a template column or a constant.
    column_sources: tuple[str | Constant, ...]


@dataclass(frozen=True, slots=True)
class QueryShapeAnalysis:
    """The syntax tree, triple patterns and variables shared by all queries that differ only in constants."""

    query_text: str
    constant_spans: tuple[tuple[int, int, int], ...]
    base_iri: str | None
    syntax_extensions: frozenset[SyntaxExtension]
    variable_names: tuple[str, ...]  # all variables in the text
    construct_variables: tuple[str, ...] | None  # the variables of an explicit CONSTRUCT template
    syntax_tree: Select
    where_clause_analysis: GroupPatternAnalysis
    result_columns: tuple[str, ...]
    in_scope_variables: tuple[str, ...]
    substitutable_variables: frozenset[str]  # the variables that may be keys
    always_bound_variables: frozenset[str]
    join_paths: tuple[JoinPath | None, ...]  # for each pattern, the path to a key that the pattern lacks
    anchor_paths: tuple[JoinPath | None, ...]  # for each pattern, the path to a constant of the query
    parameterizable_constants: tuple[Constant, ...]

    @property
    def simple_aggregates(self) -> tuple[AggregateColumn, ...] | None:
        """The aggregate columns, if the query selects only GROUP BY variables and COUNT, SUM, AVG, MIN or MAX."""
        return rewriting.find_simple_aggregates(self.syntax_tree)

    @property
    def basic_graph_pattern_triples(
        self,
    ) -> list[tuple[SubjectOrObject, PropertyPath, SubjectOrObject]] | None:
        """The triples of the WHERE clause in order, if it has only plain triples and FILTERs, all in one graph."""
        elements = _without_filters(self.syntax_tree.where)
        if len(elements) == 1 and isinstance(elements[0], NamedGraphPattern):
            elements = _without_filters(elements[0].group_pattern)
        triple_patterns = []
        for element in elements:
            if not isinstance(element, TriplesBlock):
                return None
            triple_patterns += element.triple_patterns
        return triple_patterns if triple_patterns and all(map(is_plain_triple_pattern, triple_patterns)) else None

    def select_with_columns(self, names: tuple[str, ...]) -> QueryTextTemplate:
        """Return the query's text, with gaps for its constants, as a SELECT that also has the columns `names`."""
        implicit_columns = self.in_scope_variables if self.construct_variables is None else self.construct_variables
        existing_columns = {"SELECT": self.result_columns, "CONSTRUCT": implicit_columns}.get(self.syntax_tree.form, ())
        new_columns = tuple(name for name in names if name not in existing_columns)
        return rewriting.apply_text_edits(
            self.query_text,
            self.constant_spans,
            rewriting.edits_to_add_columns(self.syntax_tree, new_columns, implicit_columns),
        )

    def with_projection(self, columns: str, modifiers: str) -> QueryTextTemplate:
        """Return the query's text, with gaps for its constants, with other columns and solution modifiers."""
        select = self.syntax_tree
        end = select.star_text_span[1] if select.star_text_span is not None else select.columns[-1].end_offset
        edits = [
            (select.form_keyword_and_template_span[1], end, f" {columns} "),
            (select.where_end_offset, len(self.query_text), f" {modifiers} "),
        ]
        return rewriting.apply_text_edits(self.query_text, self.constant_spans, edits)


@lru_cache(maxsize=1024)
def analyze_query_shape(shape: SparqlTextShape, defaults: Prologue) -> QueryShapeAnalysis | str:
    """Analyze a query without its constants, and cache the result. If it is not understood, return the reason."""
    try:
        return _build_shape_analysis(shape, defaults)
    except SparqlSyntaxError as error:
        return error.reason
    except UnsupportedQuery as reason:
        return str(reason)
    except (RecursionError, QueryTooComplex):
        return "the query is nested too deeply"


def _build_shape_analysis(shape: SparqlTextShape, defaults: Prologue) -> QueryShapeAnalysis:
    parsed = parse_query(shape.build_example_text(), defaults, shape.constant_indexes_by_offset())
    if parsed.syntax_extensions & {SyntaxExtension.LATERAL, SyntaxExtension.REIFIER}:
        raise UnsupportedQuery(
            "LATERAL" if SyntaxExtension.LATERAL in parsed.syntax_extensions else "a reifier or an annotation"
        )
    select = parsed.syntax_tree
    root = TriplePatternCollector().analyze_query(select)
    visible = tuple(
        name
        for name in parsed.variable_names(select.form_keyword_and_template_span[1])
        if name in root.in_scope_variables
    )
    has_template = select.construct_template is not None and not select.is_construct_where
    columns = rewriting.result_columns(select, visible)
    key_candidates = _find_substitutable_variables(select, root, columns)
    if root.has_order_sensitive_sub_select:
        key_candidates = _find_cheapest_common_key_variable(root.triple_patterns, key_candidates)
    certain = {name for name in root.always_bound_variables if not name.startswith("_:")}
    if select.form == "SELECT":
        certain &= set(columns)
    parameterizable = (
        ()
        if not _can_have_parameters(select, root) or root.has_order_sensitive_sub_select
        else tuple(rewriting.find_parameterizable_constants(select))
    )
    join_paths = tuple(_find_join_paths(root.triple_patterns, key_candidates))
    anchor_paths = tuple(
        find_anchor_path(filter(None, pattern.variable_names), pattern.enclosing_join_scopes)
        if len(root.triple_patterns) <= _MAX_PATTERNS_WITH_ANCHORS and not pattern.names_resource
        else None
        for pattern in root.triple_patterns
    )
    for pattern in root.triple_patterns:
        pattern.enclosing_join_scopes.clear()  # saves memory, as very many shapes can be cached
    return QueryShapeAnalysis(
        parsed.text,
        tuple(shape.constant_spans()),
        parsed.prologue.base_iri,
        frozenset(parsed.syntax_extensions),
        tuple(parsed.variable_names()),
        tuple(parsed.variable_names(*select.form_keyword_and_template_span)) if has_template else None,
        select,
        root,
        columns,
        visible,
        frozenset(key_candidates),
        frozenset(certain),
        join_paths,
        anchor_paths,
        parameterizable,
    )


@lru_cache(maxsize=1024)
def parameterize_query_shape(
    shape: SparqlTextShape, defaults: Prologue, first_equal_indexes: tuple[int, ...]
) -> ParameterizedQueryShape | None:
    """Replace a query's constants by variables, so that similar queries can share it. Return None if impossible.

    `first_equal_indexes` gives, for each parameterizable constant, the index of the first constant equal to
    it. Equal constants become one parameter, because two would form a Cartesian product.
    """
    shape_analysis = analyze_query_shape(shape, defaults)
    assert isinstance(shape_analysis, QueryShapeAnalysis), "the caller has analyzed the shape"
    select, root = shape_analysis.syntax_tree, shape_analysis.where_clause_analysis
    if not _can_have_parameters(select, root):
        return None
    constants = shape_analysis.parameterizable_constants
    filters = rewriting.find_parameterizable_filters(
        select, shape_analysis.always_bound_variables if select.distinct else root.always_bound_variables
    )
    if not (constants or filters):
        return None
    distinct_indexes = list(dict.fromkeys(first_equal_indexes))
    parameters = tuple(islice(unused_variable_names("param", shape_analysis.variable_names), len(distinct_indexes)))
    parameters_by_offset = {
        constants[index].start_offset: parameters[distinct_indexes.index(first)]
        for index, first in enumerate(first_equal_indexes)
    }
    if not rewriting.are_required_triples_connected(select.where, parameters_by_offset):
        return None
    constant_columns = rewriting.find_constant_columns(select) if select.form == "SELECT" else []
    edits = [
        (constant.start_offset, constant.end_offset, f" ?{parameters_by_offset[constant.start_offset]} ")
        for constant in constants
    ]
    comparisons = [
        comparison for filter_ in filters for comparison in rewriting.find_numeric_comparisons(filter_.expression)
    ]
    compared_variables = tuple(dict.fromkeys(comparison.variable for comparison in comparisons))
    edits += [
        (filter_.start_offset, filter_.end_offset, " . " if filter_.follows_triples_without_dot else " ")
        for filter_ in filters
    ]
    original_columns = shape_analysis.result_columns if select.form == "SELECT" else ()
    extra_columns = tuple(name for name in compared_variables if name not in original_columns)
    edits += rewriting.edits_to_add_columns(
        select, (*parameters, *extra_columns), shape_analysis.in_scope_variables, constant_columns
    )
    parameter_text = "".join(f" ?{name}" for name in parameters)
    if select.has_group_by:
        edits.append((select.group_by_end_offset, select.group_by_end_offset, f"{parameter_text} "))
    elif select.is_aggregate:
        edits.append((select.where_end_offset, select.where_end_offset, f" GROUP BY{parameter_text} "))
    constants_by_column = {
        item.variable: item.expression.constant for item in constant_columns if isinstance(item.expression, Term)
    }
    columns = tuple(constants_by_column.get(name) or name for name in original_columns)
    return ParameterizedQueryShape(
        rewriting.apply_text_edits(shape_analysis.query_text, shape_analysis.constant_spans, edits),
        parameters,
        tuple(constants[first] for first in distinct_indexes),
        tuple(comparisons),
        columns,
    )


def _can_have_parameters(select: Select, root: GroupPatternAnalysis) -> bool:
    """Check whether a query's rows can be picked from those of a template that has variables for its constants."""
    reasons = {*root.full_evaluation_reasons, *root.nondeterminism_reasons}
    if rewriting.find_simple_aggregates(select) is not None:
        reasons.discard(FullEvaluationReason.UNGROUPED_AGGREGATE)  # the template groups by the parameters
    return select.form in {"SELECT", "ASK"} and not reasons


def _find_cheapest_common_key_variable(
    patterns: Sequence[PlaceholderTriplePattern], key_candidates: set[str]
) -> set[str]:
    """Find the variable in `key_candidates` that all triple patterns can reach through the cheapest joins.

    Return a set with that variable, or an empty set if no key is reachable from all patterns.
    """
    costs = {}
    for name in sorted(key_candidates):
        paths = [
            find_join_path(filter(None, pattern.variable_names), pattern.enclosing_join_scopes, {name: 0})
            for pattern in patterns
        ]
        existing_paths = [path for path in paths if path is not None]
        if len(existing_paths) == len(patterns):
            costs[name] = sum(edge.traversal_cost for path in existing_paths for edge in path.edges)
    return {min(costs, key=costs.__getitem__)} if costs else set()


def _find_join_paths(
    patterns: Sequence[PlaceholderTriplePattern], key_candidates: set[str]
) -> Iterator[JoinPath | None]:
    """Yield for each triple pattern a route of joins to a variable that identifies result rows (a key).

    Yield None if there is no route, or if the pattern itself has a key that other patterns use too.

    A key that no other pattern uses is not enough, because many rows may share its value.
    """
    use_counts = Counter(end for pattern in patterns for end in pattern.variable_names)
    for pattern in patterns:
        own_keys = pattern.key_variables & key_candidates
        other_variables = {end for end in pattern.variable_names if end is not None} - own_keys
        if own_keys and (not other_variables or any(use_counts[name] > 1 for name in own_keys)):
            yield None
        else:
            key_costs = {
                name: 0 if use_counts[name] > 1 else _SINGLE_USE_VARIABLE_COST for name in key_candidates - own_keys
            }
            yield find_join_path(sorted(other_variables), pattern.enclosing_join_scopes, key_costs)


def _without_filters(group: GroupGraphPattern) -> list[GroupElement]:
    return [element for element in group.elements if not isinstance(element, Filter)]


def _find_substitutable_variables(select: Select, root: GroupPatternAnalysis, columns: tuple[str, ...]) -> set[str]:
    """Return the variables for which evaluating the query with a fixed value gives exactly the rows with it."""
    if select.form == "DESCRIBE":
        return set()
    candidates = {
        name for name in root.always_bound_variables - root.unsubstitutable_variables if not name.startswith("_:")
    }
    if select.form == "SELECT" and select.distinct:
        return candidates & set(columns)
    if select.has_group_by:
        return candidates & set(select.group_by_variables)
    return candidates
