"""The negations of a rule's own results that have a meaning.

Theory of operation. A negation that reads only asserted triples depends on no rule, so it closes no cycle. This module
adds that restriction to patterns, as an `Asserted` item, in two cases:

- A *default* negates a triple of the rule's template with its subject or its object left open, as in "a tap that has no
  fluid gets that of its pipe".
- In a clause that `breaks_cycles`, any negation or total that lies on a cycle reads only asserted triples.

A *guard* negates the whole template, and so only avoids inferring what is there already. It is dropped.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace

from .clauses import Asserted, Atom, Clause, Exists, Item, is_variable
from .components import list_components
from .expressions import FALSE
from .facts import FactSet, is_auxiliary
from .possible_results import ResultSearch

_ASSERTED_COMMENT = "# among the asserted triples"  # for the pattern in a proof


def resolve_own_negations(head: Sequence[Atom], items: Sequence[Item]) -> tuple[Item, ...]:
    """Return the items of a clause without its guards, and with its defaults restricted to asserted triples."""
    resolved: list[Item] = []
    for item in items:
        if not isinstance(item, Exists) or item.target != FALSE:
            resolved.append(item)
            continue
        branches = [branch for branch in item.branches if not all(atom in branch for atom in head)]
        defaults = [branch for branch in branches if _is_default(branch, item.arguments, head)]
        if branches:
            restricted = tuple(_restrict(branch, set()) if branch in defaults else branch for branch in branches)
            resolved.append(
                replace(item, branches=restricted, tokens=item.tokens + (_ASSERTED_COMMENT,) * bool(defaults))
            )
    return tuple(resolved)


def _is_default(branch: Sequence[Item], arguments: Sequence[str], head: Sequence[Atom]) -> bool:
    def is_open(term: str) -> bool:
        return is_variable(term) and term not in arguments

    if len(branch) != 1 or not isinstance(atom := branch[0], Atom):
        return False
    for result in head:
        if atom[:2] == result[:2] and (atom.object_ == result.object_ or is_open(atom.object_)):
            return True
        # With a constant object, as in "no leader yet", the negation is about other resources.
        if atom[1:] == result[1:] and is_open(atom.subject) and is_variable(atom.object_):
            return True
    return False


def restrict_cyclic_readings(clauses: Sequence[Clause], cells: FactSet, schema: FactSet) -> list[Clause]:
    """Return the clauses, of which those that break cycles read only asserted triples where they would close one.

    `schema` has the facts that their files lead the broker to expect in the data.
    """
    breaking_clauses = {clause for clause in clauses if clause.breaks_cycles}
    if not breaking_clauses:
        return list(clauses)
    # Their meaning must not change with the data. So what `schema` does not describe counts as allowing anything.
    search = ResultSearch(clauses, cells.relations, breaking_clauses, schema.relations)
    graph = search.build_graph(lambda lookup: [*cells.find(lookup), *schema.find(lookup)])
    tests: dict[Clause, list[Exists]] = defaultdict(list)
    predicates: set[str] = set()  # the auxiliary ones whose clauses must read only asserted triples
    for component in list_components(graph, lambda node: [edge.target for edge in graph[node]]):
        sources = breaking_clauses.intersection(component)
        for reading, _, source in (edge for node in component for edge in graph[node]):
            if reading is not None and source in sources:
                if reading.clause.membership:
                    predicates.add(reading.clause.head[0].predicate)
                elif reading.test is not None:
                    tests[reading.clause].append(reading.test)
    new_items = {
        clause: tuple(_restrict_test(item, predicates) if item in tests[clause] else item for item in clause.items)
        for clause in tests
    }
    while pending := [each for each in breaking_clauses - new_items.keys() if each.head[0].predicate in predicates]:
        new_items.update({clause: _restrict(clause.items, predicates) for clause in pending})
    return [replace(clause, items=new_items[clause]) if clause in new_items else clause for clause in clauses]


def _restrict(items: Sequence[Item], predicates: set[str]) -> tuple[Item, ...]:
    """Return items that read only asserted triples, and add the auxiliary predicates that they read to `predicates`."""
    restricted = [_restrict_test(item, predicates) for item in items]
    for atom in items:
        if isinstance(atom, Atom) and is_auxiliary(atom.predicate):
            predicates.add(atom.predicate)
        elif isinstance(atom, Atom) and Asserted(atom) not in items:
            restricted.append(Asserted(atom))
    return tuple(restricted)


def _restrict_test(item: Item, predicates: set[str]) -> Item:
    if not isinstance(item, Exists):
        return item
    branches = tuple(_restrict(branch, predicates) for branch in item.branches)
    has_comment = not item.tokens or item.tokens[-1] == _ASSERTED_COMMENT
    return replace(item, branches=branches, tokens=item.tokens if has_comment else (*item.tokens, _ASSERTED_COMMENT))
