"""Rewrites that fix the order in which Oxigraph joins patterns.

Oxigraph plans no joins inside EXISTS: for each row it joins `{ ?o :by ?s ; :at ?t }` from the left, whatever the row
has bound. Its planner also ignores substitutions. But its LATERAL evaluates a pattern for each solution before it, with
that solution's terms filled in, and is never reordered. So patterns are chained by LATERAL, the most selective first:

    FILTER NOT EXISTS { ?o :by ?s ; :at ?t FILTER(?t > ?now) }
    FILTER NOT EXISTS { LATERAL { ?o :by ?s } LATERAL { ?o :at ?t } FILTER(?t > ?now) }

This is exact, because the solutions of a triple pattern that agree with a row are those found with the row's terms
filled in. Two kinds of path are exceptions, and keep their place: a path of length zero whose ends may not be nodes of
the graph, and a path whose number of matches depends on whether its ends are bound
(`tree.match_count_depends_on_bindings`).

`OPTIONAL { P } FILTER(!BOUND(?x))`, the negation of SPARQL 1.0, becomes `FILTER NOT EXISTS { P }` where that means the
same. Oxigraph would otherwise compute all solutions of P for each row, only to drop the row.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from .join_order import TermBinding, binding_of_node, path_selectivity, pattern_selectivity
from .parser import ParsedSparql, SparqlTextRewriter, unused_variable_names
from .tree import (
    Bind,
    Constant,
    Exists,
    Expression,
    Filter,
    FunctionCall,
    GroupElement,
    GroupGraphPattern,
    Minus,
    NamedGraphPattern,
    OptionalPattern,
    PredicatePath,
    PropertyPath,
    Select,
    SubjectOrObject,
    SubSelect,
    SyntaxExtension,
    TriplesBlock,
    TripleTerm,
    UnaryOperation,
    UnionPattern,
    Values,
    Variable,
    is_predicate_chain,
    match_count_depends_on_bindings,
    path_always_matches_quad,
    variables_of_triple,
)
from .workarounds.paths import may_match_absent_constant

# Oxigraph's time to plan a chain of LATERAL grows with the square of its length.
_MAX_PATTERNS_IN_LATERAL_CHAIN = 24


class JoinOrderedQuery(NamedTuple):
    """A query rewritten so that its joins start from the variables whose values the caller will supply.

    `accepts_values_block` says that their values can be given by a VALUES block at the start of the WHERE clause.
    Otherwise the query has VALUES of its own for one of them, and they must be given as substitutions.
    """

    sparql: str
    accepts_values_block: bool


def order_exists_patterns(parsed: ParsedSparql[Select], rewriter: SparqlTextRewriter) -> None:
    """Reorder the triple patterns inside each EXISTS with LATERAL, so that joins start from bound variables."""
    _reorder_joins(parsed, rewriter, None)


def rewrite_for_given_variables(parsed: ParsedSparql[Select], given: Collection[str]) -> JoinOrderedQuery | None:
    """Reorder a query's joins to start from the `given` variables, whose values the caller will supply.

    Return None if the query must stay as it is.
    """
    select = parsed.syntax_tree
    rewriter = SparqlTextRewriter(parsed)
    assigned = _reorder_joins(parsed, rewriter, frozenset(given)) if select.where_end_offset else None
    if assigned is None or select.is_construct_where:
        return None
    rewriter.insert_after(select.where_body_start_offset - 1, "LATERAL {")
    rewriter.insert_before(select.where_end_offset - 1, "}")
    return JoinOrderedQuery(rewriter.text(), assigned.isdisjoint(given))


def _reorder_joins(
    parsed: ParsedSparql[Select], rewriter: SparqlTextRewriter, given: frozenset[str] | None
) -> set[str] | None:
    """Edit a query in `rewriter` to fix its join order, and return the variables of its VALUES blocks.

    Return None if nothing may be reordered.
    """
    if parsed.syntax_extensions & {SyntaxExtension.LATERAL, SyntaxExtension.REIFIER}:
        return None
    planner = _JoinPlanner(parsed)
    try:
        planner.plan_select(parsed.syntax_tree, given)
    except (_ReusedBlankNodeError, RecursionError):
        return None
    for change in planner.text_edits:
        rewriter.replace(*change)
    return planner.values_block_variables


class _ReusedBlankNodeError(Exception):
    """A blank node label occurs in two basic graph patterns. Oxigraph must see that, and refuse the query."""


class _ReorderablePattern(NamedTuple):
    """A triple pattern or a path, its text, and its variables."""

    subject: SubjectOrObject
    property_path: PropertyPath
    object: SubjectOrObject
    text: str
    variable_names: frozenset[str]

    def estimate_selectivity(self, bound: set[str], nodes: set[SubjectOrObject]) -> float:
        """Estimate how selective the pattern is when `bound` have values. Other patterns require quads with `nodes`."""
        if not path_always_matches_quad(self.property_path) and nodes.isdisjoint((self.subject, self.object)):
            return -1  # last, when its ends are known to be nodes of the graph
        subject = binding_of_node(self.subject, bound)
        object_ = binding_of_node(self.object, bound)
        if not is_predicate_chain(self.property_path):
            return path_selectivity(subject, object_)
        predicate = (
            binding_of_node(self.property_path.predicate, bound)
            if isinstance(self.property_path, PredicatePath)
            else TermBinding.CONSTANT
        )
        return pattern_selectivity(subject, predicate, object_)


class _JoinPlanner:
    """A visitor of a query's syntax tree that collects the text edits which fix the order of its joins.

    In its methods, `given` are the variables that are bound from outside the group. None leaves the order to Oxigraph.
    """

    def __init__(self, parsed_query: ParsedSparql[Select]) -> None:
        self.text_edits: list[tuple[int, int, str]] = []
        self.values_block_variables: set[str] = set()  # by VALUES
        self._parsed_query = parsed_query
        self._unused_variable_names = unused_variable_names("blank", parsed_query.variable_names())
        self._variable_by_blank_node: dict[str, str] = {}
        self._triple_blocks_by_blank_node: dict[str, list[TriplesBlock]] = {}
        self._is_inside_graph_with_variable = False  # inside `GRAPH ?g`
        self._in_select_star = False  # where each new variable would become a column

    def plan_select(self, select: Select, given: frozenset[str] | None) -> set[str]:
        """Collect the edits that fix the join order of a query or subquery, and return the variables that it binds."""
        outer = self._in_select_star
        self._in_select_star = select.star_text_span is not None
        bound = self._plan_group_pattern(select.where, given)
        self._in_select_star = outer
        for expression in select.expressions_outside_where:
            self._plan_exists_in_expression(expression, bound)
        return {item.variable for item in select.columns} or bound

    def _plan_group_pattern(
        self, group: GroupGraphPattern, given: frozenset[str] | None, *, exists: bool = False
    ) -> set[str]:
        bound = set(given or ())
        elements = group.elements
        if not (self._in_select_star or self._is_inside_graph_with_variable):
            elements = self._rewrite_negations_as_not_exists(elements)
        run: list[TriplesBlock] = []
        for element in elements:
            if isinstance(element, TriplesBlock):
                run.append(element)
            elif not isinstance(element, Filter):
                bound |= self._plan_consecutive_triples(run, given, bound, exists=exists)
                run = []
                bound |= self._plan_group_element(element, given, bound, exists=exists)
        bound |= self._plan_consecutive_triples(run, given, bound, exists=exists)
        for element in elements:
            if isinstance(element, Filter):
                self._plan_exists_in_expression(element.expression, bound)
        return bound

    def _rewrite_negations_as_not_exists(self, elements: list[GroupElement]) -> list[GroupElement]:
        for optional, condition in list(_find_optional_not_bound_pairs(elements, self._parsed_query)):
            self.text_edits += [
                (optional.keyword_offset, optional.keyword_offset + 1, "FILTER NOT EXISTS"),
                (
                    condition.start_offset,
                    condition.end_offset,
                    "." if condition.follows_triples_without_dot else "",
                ),
            ]
            elements = [
                Filter(Exists(optional.group_pattern, is_negated=True)) if element is optional else element
                for element in elements
                if element is not condition
            ]
        return elements

    def _plan_exists_in_expression(self, expression: Expression, bound: set[str]) -> None:
        for group in expression.exists_patterns:
            self._plan_group_pattern(group, frozenset(bound), exists=True)

    def _plan_group_element(
        self, element: GroupElement, given: frozenset[str] | None, bound: set[str], *, exists: bool
    ) -> set[str]:
        match element:
            case OptionalPattern(group):
                # Outside EXISTS, Oxigraph evaluates it for each solution before it, where that is exact.
                self._plan_group_pattern(group, given if exists or given is None else frozenset(bound), exists=exists)
            case Minus(group):
                self._plan_group_pattern(group, given, exists=exists)
            case UnionPattern(groups):
                return set.intersection(*[self._plan_group_pattern(group, given, exists=exists) for group in groups])
            case NamedGraphPattern(name, group):
                # With a variable, Oxigraph would go through all graphs for each LATERAL inside.
                outer = self._is_inside_graph_with_variable
                self._is_inside_graph_with_variable = isinstance(name, str)
                bound_inside = self._plan_group_pattern(
                    group, None if self._is_inside_graph_with_variable else given, exists=exists
                )
                self._is_inside_graph_with_variable = outer
                return bound_inside
            case SubSelect(select):
                plain_columns = {item.variable for item in select.columns if item.expression is None}
                return self.plan_select(
                    select, given if given is None or select.star_text_span else given & plain_columns
                )
            case Bind(expression, variable):
                self._plan_exists_in_expression(expression, bound)
                return {variable}
            case Values(names, certain):
                self.values_block_variables |= names
                return set(certain)
        return set()

    def _plan_consecutive_triples(
        self, run: list[TriplesBlock], given: frozenset[str] | None, bound: set[str], *, exists: bool
    ) -> set[str]:
        """Collect the edits that reorder triple patterns separated only by FILTERs, and return their variables."""
        patterns = [
            _ReorderablePattern(
                *triple,
                f"{self._format_subject_or_object(triple[0])} {verb} {self._format_subject_or_object(triple[2])}",
                frozenset(variables_of_triple(triple)),
            )
            for block in run
            for triple, verb in zip(block.triple_patterns, block.predicate_texts, strict=True)
        ]
        names = set[str]().union(*(pattern.variable_names for pattern in patterns))
        blanks = [name for name in names if name.startswith("_:")]
        if any(self._triple_blocks_by_blank_node.setdefault(blank, run) is not run for blank in blanks):
            raise _ReusedBlankNodeError
        nodes = _find_graph_nodes(patterns)
        if paths := [pattern for pattern in patterns if may_match_absent_constant(pattern[:3], nodes)]:
            # The translation will put VALUES for their variables into the place of these patterns.
            if not exists:
                self.values_block_variables.update(*(path.variable_names for path in paths))
            return names
        if (
            given is None
            or not 1 < len(patterns) <= _MAX_PATTERNS_IN_LATERAL_CHAIN
            or (self._in_select_star and not exists and blanks)
            or not _can_reorder_patterns(patterns, bound - given, exists=exists)
        ):
            return names
        components = _connected_components(patterns, given) if exists else [patterns]
        if len(components) < len(patterns):
            chains = [_format_lateral_chain(component, set(bound)) for component in components]
            text = chains[0] if len(chains) == 1 else " ".join(f"{{ {chain} }}" for chain in chains)
            self.text_edits += [
                (block.start_offset, block.end_offset, text if block is run[0] else "") for block in run
            ]
        return names

    def _format_subject_or_object(self, node: SubjectOrObject) -> str:
        if isinstance(node, Constant):
            return node.text
        if isinstance(node, TripleTerm):
            return ""  # such a pattern is never moved
        if node.startswith("_:"):  # a blank node cannot occur in two groups, but a variable can
            if node not in self._variable_by_blank_node:
                self._variable_by_blank_node[node] = next(self._unused_variable_names)
            node = self._variable_by_blank_node[node]
        return f"?{node}"


def _can_reorder_patterns(patterns: Sequence[_ReorderablePattern], bound_elsewhere: set[str], *, exists: bool) -> bool:
    """Check that reordering these patterns as a chain of LATERAL joins leaves the results unchanged.

    `bound_elsewhere` are the variables that other elements of the group bind.
    """
    nodes = set[str]().union(
        *(pattern.variable_names for pattern in patterns if path_always_matches_quad(pattern.property_path))
    )
    return not any(
        isinstance(pattern.subject, TripleTerm)
        or isinstance(pattern.object, TripleTerm)
        or (not path_always_matches_quad(pattern.property_path) and pattern.variable_names & bound_elsewhere - nodes)
        or (not exists and match_count_depends_on_bindings(pattern.property_path))
        for pattern in patterns
    )


def _connected_components(
    patterns: Sequence[_ReorderablePattern], given: frozenset[str]
) -> list[list[_ReorderablePattern]]:
    """Group the patterns that are connected by unbound variables. EXISTS can test each group separately."""
    components: list[list[_ReorderablePattern]] = []
    for pattern in patterns:
        names = pattern.variable_names - given
        connected = [component for component in components if any(names & other.variable_names for other in component)]
        components = [component for component in components if component not in connected]
        components.append([*(other for component in connected for other in component), pattern])
    return components


def _find_graph_nodes(patterns: Sequence[_ReorderablePattern]) -> set[SubjectOrObject]:
    """Return the variables and constants that each solution of the patterns has as the subject or object of a quad."""
    return {
        end
        for pattern in patterns
        if path_always_matches_quad(pattern.property_path)
        for end in (pattern.subject, pattern.object)
    }


def _format_lateral_chain(patterns: list[_ReorderablePattern], bound: set[str]) -> str:
    """Write patterns as a chain of LATERAL, taking the most selective one at each step."""
    parts = []
    nodes = _find_graph_nodes(patterns)
    while patterns:
        best = max(patterns, key=lambda pattern: pattern.estimate_selectivity(bound, nodes))
        patterns = [pattern for pattern in patterns if pattern is not best]
        parts.append(f"LATERAL {{ {best.text} }}")
        bound |= best.variable_names
    return " ".join(parts)


def _find_optional_not_bound_pairs(
    elements: Sequence[GroupElement], parsed: ParsedSparql[Select]
) -> Iterator[tuple[OptionalPattern, Filter]]:
    """Find the pairs `OPTIONAL { P } FILTER(!BOUND(?x))` of a group that mean `FILTER NOT EXISTS { P }`."""
    for condition in elements:
        match condition:
            case Filter(UnaryOperation("!", FunctionCall("BOUND", [Variable(name)]))):
                bound_before: set[str] = set()
                for element in elements:
                    if isinstance(element, TriplesBlock):
                        bound_before.update(*map(variables_of_triple, element.triple_patterns))
                    elif isinstance(element, OptionalPattern) and _is_equivalent_to_not_exists(
                        element, condition, name, bound_before, parsed
                    ):
                        yield element, condition
                        break


def _is_equivalent_to_not_exists(
    optional: OptionalPattern,
    condition: Filter,
    name: str,
    bound_before: set[str],
    parsed: ParsedSparql[Select],
) -> bool:
    """Check that `OPTIONAL { P } FILTER(!BOUND(?name))` equals `FILTER NOT EXISTS { P }` at the group's end.

    Each variable of P, those of its filters included, must be bound by triples before P, or occur nowhere else.
    """
    bound_inside: set[str] = set()
    mentioned: set[str] = set()
    for element in optional.group_pattern.elements:
        if isinstance(element, TriplesBlock) and all(
            path_always_matches_quad(path) for _, path, _ in element.triple_patterns
        ):
            bound_inside.update(*map(variables_of_triple, element.triple_patterns))
        elif isinstance(element, Filter) and not element.expression.exists_patterns:
            mentioned |= element.expression.variables
        else:
            return False
    private = (bound_inside | mentioned) - bound_before
    spans = (
        (optional.keyword_offset, optional.group_pattern.end_offset),
        (condition.start_offset, condition.end_offset),
    )
    return name in bound_inside - bound_before and all(
        any(start <= token.start_offset < end for start, end in spans)
        for token in parsed.variable_tokens
        if token.text[1:] in private
    )
