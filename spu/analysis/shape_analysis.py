"""The part of the analysis that all queries of one shape have in common. It is computed once per shape and cached."""

from __future__ import annotations

from dataclasses import dataclass
from functools import lru_cache

from triplewire.broker.errors import QueryTooComplex, SparqlSyntaxError
from triplewire.broker.sparql.parser import ParsedSparql, parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.shapes import SparqlTextShape
from triplewire.broker.sparql.tree import Select, SyntaxExtension
from triplewire.broker.sparql.workarounds.columns import select_star_columns

from .algebra import GroupPatternAnalysis, TriplePatternCollector
from .join_paths import JoinPath, find_anchor_path
from .occurrence import UnsupportedQuery

# The search for anchors takes cubic time in the number of patterns.
_MAX_PATTERNS_WITH_ANCHORS = 32


@dataclass(frozen=True, slots=True)
class QueryShapeAnalysis:
    """The syntax tree, triple patterns and variables shared by all queries that differ only in constants."""

    base_iri: str | None
    syntax_extensions: frozenset[SyntaxExtension]
    syntax_tree: Select
    where_clause_analysis: GroupPatternAnalysis
    result_columns: tuple[str, ...]
    substitutable_variables: frozenset[str]  # the variables that may be keys
    anchor_paths: tuple[JoinPath | None, ...]  # for each pattern, the path to a constant of the query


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
    columns = _list_result_columns(parsed)
    anchor_paths = tuple(
        find_anchor_path(filter(None, pattern.variable_names), pattern.enclosing_join_scopes)
        if len(root.triple_patterns) <= _MAX_PATTERNS_WITH_ANCHORS and not pattern.names_resource
        else None
        for pattern in root.triple_patterns
    )
    for pattern in root.triple_patterns:
        pattern.enclosing_join_scopes.clear()  # saves memory, as very many shapes can be cached
    return QueryShapeAnalysis(
        parsed.prologue.base_iri,
        frozenset(parsed.syntax_extensions),
        select,
        root,
        columns,
        frozenset(_find_substitutable_variables(select, root, columns)),
        anchor_paths,
    )


def _list_result_columns(parsed: ParsedSparql[Select]) -> tuple[str, ...]:
    select = parsed.syntax_tree
    if select.form != "SELECT":
        # SEPA leaves the notifications of ASK undefined, and existing clients can display a row.
        return ("boolean",) if select.form == "ASK" else ("subject", "predicate", "object")
    return tuple(select_star_columns(parsed) if select.star_text_span else (item.variable for item in select.columns))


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
