"""Triple patterns as a chain of LATERAL, which fixes the order of their lookups.

A chain preserves the results: joining a row with a triple pattern equals matching the pattern with the row's terms
filled in. Two kinds of path are exceptions, and keep their place: a zero-length path whose *ends* (subject and object)
may not be nodes of the graph, and a path whose number of matches depends on whether its ends are bound.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from collections.abc import Set as AbstractSet

from triplewire.broker.sparql.join_order import TermBinding, binding_of_node, path_selectivity, pattern_selectivity
from triplewire.broker.sparql.tree import (
    Constant,
    PredicatePath,
    SubjectOrObject,
    Triple,
    TripleTerm,
    is_predicate_chain,
    match_count_depends_on_bindings,
    path_always_matches_quad,
    variables_of_triple,
)
from triplewire.broker.sparql.workarounds.patterns import find_graph_nodes, format_triple

# Oxigraph's time to plan a chain grows with the square of its length.
_MAX_CHAIN_LENGTH = 24


def list_variables(triples: Iterable[Triple]) -> set[str]:
    """Return the variables and blank nodes of triple patterns."""
    return set[str]().union(*map(variables_of_triple, triples))


def split_into_components(triples: Iterable[Triple], bound: AbstractSet[str] = frozenset()) -> list[list[Triple]]:
    """Group the patterns that are connected by variables other than the `bound` ones."""
    components: list[tuple[set[str], list[Triple]]] = []
    for triple in triples:
        names = variables_of_triple(triple) - bound
        connected = [component for component in components if names & component[0]]
        components = [component for component in components if not names & component[0]]
        members = [member for _, others in connected for member in others]
        components.append((names.union(*(other_names for other_names, _ in connected)), [*members, triple]))
    return [members for _, members in components]


def can_look_up(triples: Sequence[Triple], known: AbstractSet[str], supplied: AbstractSet[str]) -> bool:
    """Check that lookups from the `known` variables are likely to be the best way to evaluate the patterns.

    A known object can have very many subjects, as a site has sensors. So it must not compete with a constant, unless
    it is `supplied`: the query names its values, or computes them.
    """
    reached = set[SubjectOrObject](known)
    remaining = list(triples)
    while forward := [triple for triple in remaining if triple[0] in reached]:
        reached.update(list_variables(forward))
        remaining = [triple for triple in remaining if triple not in forward]
    for component in split_into_components(remaining, known):
        ends = {end for triple in component for end in triple[::2]}
        has_constant = any(isinstance(end, Constant) for end in ends)
        is_single_lookup = len(component) == 1 and isinstance(component[0][0], Constant)
        if ends.isdisjoint(supplied if has_constant else reached) and not is_single_lookup:
            return False
    return any(end in known for triple in triples for end in triple[::2])


def can_chain(triples: Sequence[Triple], bound_elsewhere: AbstractSet[str], *, is_in_exists: bool) -> bool:
    """Check that a chain of the patterns has the same results. Other elements of the group bind `bound_elsewhere`."""
    may_be_absent = bound_elsewhere - find_graph_nodes(triples)
    return len(triples) <= _MAX_CHAIN_LENGTH and not any(
        isinstance(subject, TripleTerm)
        or isinstance(object_, TripleTerm)
        or (not path_always_matches_quad(path) and not may_be_absent.isdisjoint((subject, object_)))
        or (not is_in_exists and match_count_depends_on_bindings(path))
        for subject, path, object_ in triples
    )


def format_chain(
    triples: Sequence[Triple], bound: AbstractSet[str], format_blank_node: Callable[[str], str], *, is_first: bool
) -> str:
    """Write patterns as a chain, taking the most selective one at each step.

    A chain that `is_first` in its group begins with a plain pattern. Inside `GRAPH ?g`, Oxigraph would go through all
    graphs for a leading LATERAL.
    """
    parts: list[str] = []
    remaining = list(triples)
    names = set(bound)
    nodes = find_graph_nodes(triples)
    while remaining:
        best = max(remaining, key=lambda triple: _estimate_selectivity(triple, names, nodes))
        remaining = [triple for triple in remaining if triple is not best]
        text = format_triple(best, format_blank_node)
        parts.append(f"{text} ." if is_first and not parts else f"LATERAL {{ {text} }}")
        names |= variables_of_triple(best)
    return " ".join(parts)


def _estimate_selectivity(triple: Triple, bound: set[str], nodes: set[SubjectOrObject]) -> float:
    """Estimate a pattern's selectivity, given the `bound` variables and the `nodes` from `find_graph_nodes`."""
    path = triple[1]
    if not path_always_matches_quad(path) and nodes.isdisjoint(triple[::2]):
        return -1  # last, when its ends are known to be nodes of the graph
    subject = binding_of_node(triple[0], bound)
    object_ = binding_of_node(triple[2], bound)
    if not is_predicate_chain(path):
        return path_selectivity(subject, object_)
    predicate = binding_of_node(path.predicate, bound) if isinstance(path, PredicatePath) else TermBinding.CONSTANT
    return pattern_selectivity(subject, predicate, object_)
