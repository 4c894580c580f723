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
from .algebra import Found, Pattern, Reader
from .occurrence import NotUnderstood
from .outwards import Context, Way, way
from .rewriting import Aggregate, Comparison, Text

# A variable that only one pattern uses is a poor key: it may be a value that many rows share.
_LEAF_VARIABLE_COST = 10


@dataclass(frozen=True, slots=True)
class ParameterizedShape:
    """A shape rewritten as a query template: constants are parameters, and FILTERs with numeric comparisons are removed."""

    text: Text
    variables: tuple[str, ...]
    constants: tuple[Constant, ...]
    comparisons: tuple[Comparison, ...]
    columns: tuple[str | Constant, ...]  # the source of each original column: a template column or a constant


@dataclass(frozen=True, slots=True)
class Template:
    """The syntax tree, patterns and keys of a query shape, with placeholders for its constants."""

    text: str
    holes: tuple[tuple[int, int, int], ...]
    base_iri: str | None
    features: frozenset[Feature]
    variable_names: tuple[str, ...]  # all variables in the text
    template_names: tuple[str, ...] | None  # the variables of an explicit CONSTRUCT template
    select: Select
    found: Found
    columns: tuple[str, ...]
    visible: tuple[str, ...]
    allowed: frozenset[str]  # the variables that may be keys
    certain: frozenset[str]
    ways: tuple[Way | None, ...]  # for each pattern, the path to a key that the pattern lacks
    contexts: tuple[Context, ...]  # the active graphs of the patterns and of the join paths
    liftable: tuple[Constant, ...]

    @property
    def aggregates(self) -> tuple[Aggregate, ...] | None:
        """The aggregate columns, if the shape selects only those and group keys, which include any parameters."""
        return rewriting.aggregates(self.select)

    @property
    def triples(self) -> list[tuple[Node, Path, Node]] | None:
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

    def asking(self, names: tuple[str, ...]) -> Text:
        """Rewrite the shape as a SELECT that also has the columns `names`."""
        implicit_columns = self.visible if self.template_names is None else self.template_names
        existing_columns = {"SELECT": self.columns, "CONSTRUCT": implicit_columns}.get(self.select.form, ())
        new_columns = tuple(name for name in names if name not in existing_columns)
        return rewriting.cut(
            self.text, self.holes, rewriting.asking(self.select, new_columns, implicit_columns)
        )

    def regrouped(self, columns: str, modifiers: str) -> Text:
        """Rewrite the shape with the same WHERE clause, but other columns and solution modifiers."""
        select = self.select
        end = select.star[1] if select.star is not None else select.items[-1].end
        edits = [
            (select.head[1], end, f" {columns} "),
            (select.where_end, len(self.text), f" {modifiers} "),
        ]
        return rewriting.cut(self.text, self.holes, edits)


@lru_cache(maxsize=1024)
def template(shape: Shape, defaults: Prologue) -> Template | str:
    """Return the cached analysis of a shape, or a message that says why the shape is not understood."""
    try:
        return _template(shape, defaults)
    except SparqlSyntaxError as error:
        return error.reason
    except NotUnderstood as reason:
        return str(reason)
    except (RecursionError, QueryTooComplex):
        return "the query is nested too deeply"


def _template(shape: Shape, defaults: Prologue) -> Template:
    parsed = parse_query(shape.example(), defaults, shape.slots())
    if parsed.features & {Feature.LATERAL, Feature.REIFIER}:
        raise NotUnderstood("LATERAL" if Feature.LATERAL in parsed.features else "a reifier or an annotation")
    select = parsed.root
    root = Reader().query(select)
    visible = tuple(name for name in parsed.variable_names(select.head[1]) if name in root.visible)
    has_template = select.template is not None and not select.is_construct_where
    columns = rewriting.columns(select, visible)
    key_candidates = _allowed(select, root, columns)
    if root.varying:
        key_candidates = _find_central_key(root.patterns, key_candidates)
    certain = {name for name in root.certain if not name.startswith("_:")}
    if select.form == "SELECT":
        certain &= set(columns)
    parameterizable = (
        () if root.reasons or root.volatile or root.varying else tuple(rewriting.liftable(select))
    )
    join_paths = tuple(_find_join_paths(root.patterns, key_candidates))
    for pattern in root.patterns:
        pattern.around.clear()  # saves memory, as very many shapes can be cached
    contexts = dict.fromkeys(pattern.context for pattern in root.patterns)
    contexts.update(
        dict.fromkeys(edge.context for path in join_paths if path is not None for edge in path.ties)
    )
    return Template(
        parsed.text,
        tuple(shape.holes()),
        parsed.prologue.base_iri,
        frozenset(parsed.features),
        tuple(parsed.variable_names()),
        tuple(parsed.variable_names(*select.head)) if has_template else None,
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
def lifting(
    shape: Shape, defaults: Prologue, first_equal_indexes: tuple[int, ...]
) -> ParameterizedShape | None:
    """Rewrite a shape as a query template, or return None if that is impossible.

    `first_equal_indexes` gives, for each parameterizable constant, the index of the first constant equal to
    it. Equal constants
    become one parameter, because two would form a Cartesian product.
    """
    shape_analysis = template(shape, defaults)
    assert isinstance(shape_analysis, Template), "the caller has analyzed the shape"
    select, root = shape_analysis.select, shape_analysis.found
    if select.form not in {"SELECT", "ASK"} or root.reasons or root.volatile:
        return None
    constants = shape_analysis.liftable
    filters = rewriting.liftable_filters(select, shape_analysis.certain if select.distinct else root.certain)
    if not (constants or filters) or any(pattern.closure for pattern in root.patterns):
        return None
    distinct_indexes = list(dict.fromkeys(first_equal_indexes))
    parameters = tuple(islice(unused_names("param", shape_analysis.variable_names), len(distinct_indexes)))
    parameters_by_offset = {
        constants[index].start: parameters[distinct_indexes.index(first)]
        for index, first in enumerate(first_equal_indexes)
    }
    if not rewriting.is_connected(select.where, parameters_by_offset):
        return None
    constant_columns = rewriting.constant_items(select) if select.form == "SELECT" else []
    edits = [
        (constant.start, constant.end, f" ?{parameters_by_offset[constant.start]} ") for constant in constants
    ]
    comparisons = [
        comparison for filter_ in filters for comparison in rewriting.comparisons_of(filter_.expression)
    ]
    compared_variables = tuple(dict.fromkeys(comparison.variable for comparison in comparisons))
    edits += [(filter_.start, filter_.end, " . " if filter_.after_triples else " ") for filter_ in filters]
    original_columns = shape_analysis.columns if select.form == "SELECT" else ()
    extra_columns = tuple(name for name in compared_variables if name not in original_columns)
    edits += rewriting.asking(select, (*parameters, *extra_columns), shape_analysis.visible, constant_columns)
    if select.grouped:
        parameter_text = "".join(f" ?{name}" for name in parameters)
        edits.append((select.group_end, select.group_end, f"{parameter_text} "))
    constants_by_column = {
        item.variable: item.expression.constant
        for item in constant_columns
        if isinstance(item.expression, Term)
    }
    columns = tuple(constants_by_column.get(name) or name for name in original_columns)
    return ParameterizedShape(
        rewriting.cut(shape_analysis.text, shape_analysis.holes, edits),
        parameters,
        tuple(constants[first] for first in distinct_indexes),
        tuple(comparisons),
        columns,
    )


def _find_central_key(patterns: Sequence[Pattern], key_candidates: set[str]) -> set[str]:
    """Return a set with the key that all patterns reach most cheaply, or an empty set if no key is reachable from all."""
    costs = {}
    for name in sorted(key_candidates):
        paths = [way(filter(None, pattern.ends), pattern.around, {name: 0}) for pattern in patterns]
        existing_paths = [path for path in paths if path is not None]
        if len(existing_paths) == len(patterns):
            costs[name] = sum(edge.cost for path in existing_paths for edge in path.ties)
    return {min(costs, key=costs.__getitem__)} if costs else set()


def _find_join_paths(patterns: Sequence[Pattern], key_candidates: set[str]) -> Iterator[Way | None]:
    """Yield for each pattern a join path to a key, or None if the pattern has a key that other patterns use too.

    A key that no other pattern uses is not enough, because many rows may share its value.
    """
    use_counts = Counter(end for pattern in patterns for end in pattern.ends)
    for pattern in patterns:
        own_keys = pattern.keys & key_candidates
        other_variables = {end for end in pattern.ends if end is not None} - own_keys
        if own_keys and (not other_variables or any(use_counts[name] > 1 for name in own_keys)):
            yield None
        else:
            key_costs = {
                name: 0 if use_counts[name] > 1 else _LEAF_VARIABLE_COST for name in key_candidates - own_keys
            }
            yield way(sorted(other_variables), pattern.around, key_costs)


def _without_filters(group: Group) -> list[Element]:
    return [element for element in group.elements if not isinstance(element, Filter)]


def _allowed(select: Select, root: Found, columns: tuple[str, ...]) -> set[str]:
    """Return the variables that can be substituted in the store to select the rows that can change."""
    if select.form == "DESCRIBE":
        return set()
    candidates = {name for name in root.certain - root.unsafe if not name.startswith("_:")}
    if select.form == "SELECT" and select.distinct:
        return candidates & set(columns)
    if select.grouped:
        return candidates & set(select.group_keys)
    return candidates
