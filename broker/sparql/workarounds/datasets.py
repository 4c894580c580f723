"""The workaround for a default graph that is merged from several graphs, and the rewriter of basic graph patterns.

A triple that is in two of those graphs is in the merge once (SPARQL 1.1 Query, 13.2.1), but Oxigraph matches it twice.
DISTINCT removes the repeated solutions. It must see all that tells two true solutions apart, so blank nodes and the
inner nodes of sequence paths become *hidden* variables, and a hidden variable records the branch of each UNION.

One DISTINCT around the whole WHERE clause leaves Oxigraph's plan as it is. That is exact unless the clause has another
source of equal solutions, such as VALUES or a sub-SELECT, or calls a function such as UUID(). Then each basic graph
pattern gets its own DISTINCT, inside a LATERAL so that the solutions before it still narrow its search.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence

from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, unused_variable_names
from triplewire.broker.sparql.tree import (
    Bind,
    Filter,
    GroupGraphPattern,
    Lateral,
    NamedGraphPattern,
    OptionalPattern,
    Select,
    Service,
    SubSelect,
    TreeNode,
    Triple,
    UnionPattern,
    Values,
    calls_volatile_function,
    unused_blank_nodes,
    variables_in_scope,
    walk,
)

from .paths import PathWriter, may_match_absent_constant, needs_path_workaround, needs_union_or_filter
from .patterns import GroupContext, list_basic_graph_patterns, replace_basic_graph_pattern, reuses_blank_node_label

# Oxigraph moves filters into a DISTINCT, where a random one would give each copy a chance. It does not pass a LIMIT.
FILTER_BARRIER = f"LIMIT {2**63 - 1}"


class BasicGraphPatternRewriter:
    """A rewriter of a query's triple patterns, for merged default graphs and for the workarounds in `paths`.

    Call `rewrite_group` for each group, inner ones first. `contexts` comes from `find_group_contexts`.
    """

    def __init__(
        self, parsed: ParsedSparql[Select], rewriter: SparqlTextRewriter, contexts: dict[int, GroupContext]
    ) -> None:
        self._query = parsed.syntax_tree
        self._rewriter = rewriter
        self._contexts = contexts
        self._new_names = unused_variable_names("triplewire_hidden", parsed.variable_names())
        self._hidden_names: dict[str, str] = defaultdict(self._new_names.__next__)  # by blank node
        self._inner_path_nodes = unused_blank_nodes()
        # The offsets of the groups that need a DISTINCT, by its place.
        self._distinct_as_whole: set[int] = set()
        self._inside_distinct: set[int] = set()
        self._distinct_by_pattern: set[int] = set()
        self._distinct_modifier = ""
        self._reuses_blank_node_label = reuses_blank_node_label(self._query)

    def plan_merged_default_graph(self) -> None:
        """Choose the places for DISTINCT, so that a triple which is in several default graphs matches once."""
        if self._query.is_construct_where:
            return  # its pattern is also its template, and may contain only triples
        for node in walk(self._query, services=False):
            if isinstance(node, Filter) and calls_volatile_function(node):
                self._distinct_modifier = FILTER_BARRIER
            elif isinstance(node, Select) and node.where_end_offset:
                groups = list(_find_joined_groups(node.written_where))
                merged = {
                    group.start_offset
                    for group in groups
                    if self._contexts[group.start_offset].graph_name is None and list_basic_graph_patterns(group)
                }
                if merged and all(map(_has_distinct_solutions, groups)):
                    self._distinct_as_whole.add(node.written_where.start_offset)
                    self._inside_distinct.update(group.start_offset for group in groups)
                else:
                    self._distinct_by_pattern |= merged

    def rewrite_group(self, group: GroupGraphPattern) -> None:
        """Rewrite the basic graph patterns of a group that need it."""
        if self._reuses_blank_node_label:
            return  # Oxigraph must see that, and refuse the query
        offset = group.start_offset
        context = self._contexts[offset]
        for blocks in list_basic_graph_patterns(group):
            triples = [triple for block in blocks for triple in block.triple_patterns]
            if offset in self._distinct_by_pattern:
                opening, closing = self._format_distinct(blocks)
                # The workaround for an absent constant adds VALUES, which Oxigraph may refuse inside a LATERAL.
                needs_values = any(may_match_absent_constant(triple, context.graph_nodes) for triple in triples)
                join = "" if needs_values else "LATERAL"
                text = f"{join} {{ {opening} {self._format_with_hidden_variables(triples, offset)} {closing} }}"
            elif offset in self._inside_distinct or any(needs_union_or_filter(path) for _, path, _ in triples):
                text = self._format_with_hidden_variables(triples, offset)
            elif any(needs_path_workaround(triple, context) for triple in triples):
                text = self._create_writer(offset, self._format_blank_node).format_triples(triples)
            else:
                continue
            replace_basic_graph_pattern(blocks, text, self._rewriter)
        if offset in self._inside_distinct:
            self._record_union_branches(group)
        if offset in self._distinct_as_whole:
            opening, closing = self._format_distinct([group])
            # Other rewrites append to the group, and nothing may follow a sub-SELECT that lacks its own braces.
            self._rewriter.enclose_content(group, f"{{ {opening}", f"{closing} }}")

    def format_single_pattern(
        self, triple: Triple, group: GroupGraphPattern, format_blank_node: Callable[[str], str]
    ) -> str:
        """Write one pattern of a group with these workarounds, for a caller that joins the patterns itself.

        The pattern must not be a sequence path, and `format_blank_node` must return a variable.
        """
        text = self._create_writer(group.start_offset, format_blank_node).format_triples([triple])
        return f"{{ SELECT DISTINCT * {{ {text} }} }}" if group.start_offset in self._distinct_by_pattern else text

    def _format_blank_node(self, name: str) -> str:
        return f"_:{self._hidden_names[name]}"

    def _format_with_hidden_variables(self, triples: Sequence[Triple], offset: int) -> str:
        return self._create_writer(offset, lambda name: f"?{self._hidden_names[name]}").format_triples(triples)

    def _create_writer(self, offset: int, format_blank_node: Callable[[str], str]) -> PathWriter:
        """Return a writer for the group at an offset."""
        has_distinct = offset in self._inside_distinct or offset in self._distinct_by_pattern
        context = self._contexts[offset]
        return PathWriter(context, format_blank_node, self._new_names, self._inner_path_nodes, has_distinct)

    def _record_union_branches(self, group: GroupGraphPattern) -> None:
        for element in group.elements:
            if isinstance(element, UnionPattern) and len(element.branches) > 1:
                name = next(self._new_names)
                for number, branch in enumerate(element.branches):
                    self._rewriter.enclose_content(branch, "{", f"}} BIND ( {number} AS ?{name} )")

    def _format_distinct(self, patterns: Sequence[TreeNode]) -> tuple[str, str]:
        """Return the texts before and after patterns that remove repeated solutions, and then the hidden variables."""
        names = sorted({name for pattern in patterns for name in variables_in_scope(pattern)})
        columns = " ".join(f"?{name}" for name in names if not name.startswith("_:"))
        closing = f"}} {self._distinct_modifier} }}"
        return f"SELECT {columns or f'?{next(self._new_names)}'} {{ SELECT DISTINCT * {{", closing


def _find_joined_groups(group: GroupGraphPattern) -> Iterator[GroupGraphPattern]:
    """Yield a group, and the groups in it whose solutions become part of its own, except those of sub-SELECTs."""
    yield group
    for element in group.elements:
        if isinstance(element, UnionPattern):
            for branch in element.branches:
                yield from _find_joined_groups(branch)
        elif isinstance(element, OptionalPattern | Lateral | NamedGraphPattern):
            yield from _find_joined_groups(element.group_pattern)


def _has_distinct_solutions(group: GroupGraphPattern) -> bool:
    """Check that a group's own elements neither repeat a solution, nor make the copies of a solution differ."""
    return not any(
        isinstance(element, Values | SubSelect | Service)
        or (isinstance(element, Bind | Filter) and calls_volatile_function(element))
        for element in group.elements
    )
