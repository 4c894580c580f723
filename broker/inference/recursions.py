"""Totals that rest on totals: the links between resources that put them into an order.

Theory of operation. A *recursion* is a set of cycles through totals, in the graph of possible results. It has a meaning
if no group can depend on itself. That must be judged without the values of the totals. Otherwise "a position is won if
no move leads to a won one" would hold for either of two positions that lead to each other, whichever came first.

So each fact of a recursion is taken to be about its subject, and each total about its group. A *step* leads from a
pattern of a clause to its head. It stays with one resource, or else the clause's other patterns *link* two, as
`?whole :line/:part ?part` leads from the cost of `?part` to that of `?whole`. Only patterns that do not depend on the
recursion count. Each step gets a clause that infers its links as auxiliary facts, so they are maintained like any
others. When a graph gains a link, `pending_groups.py` searches from there for a cycle.

A link repeats a part of its clause's join. If that is all but the recursive pattern of a total, the link also packs the
values of that part, and the members are found through the links. A changed total then reaches the next one without any
lookup in the store.

The triples about a new blank node come and go with the triple that has the node as its object. A clause that reads both
needs a step only for that triple.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from hashlib import sha256
from typing import NamedTuple, TypeAlias

from .clauses import (
    Atom,
    Clause,
    Compute,
    Exists,
    Item,
    Pack,
    Same,
    Total,
    is_variable,
    iter_negated_atoms,
    list_variables,
    select_atoms,
    select_connected,
    select_evaluable,
)
from .components import find_cycle, list_components
from .facts import AUXILIARY_PREFIX, Lookup
from .new_nodes import list_new_nodes
from .possible_results import LookupSet, Node, Reading, ResultGraph

# What a resource can have in a recursion: the facts that match a possible result, or a total.
Kind: TypeAlias = Lookup | Total


_LINKED_VALUES = "?/link"


class CycleError(Exception):
    """A cycle of rules that has no meaning. The text names its rules."""


class Step(NamedTuple):
    """The way from a possible result, through a pattern of a clause and a pattern of its head, to another."""

    source: Lookup
    reading: Reading
    head: Atom
    target: Lookup


class Recursion:
    """The steps of one recursion.

    Attributes:
        totals: Its totals, with the location of each one's rule.
        steps: For each kind, the kinds that it leads to. Each has the predicate of the links, or None if the step stays
            with its resource. The object of a link begins with the resource that it leads to.
        link_targets: For the predicate of some links, the kind that they lead to.
    """

    def __init__(self, totals: dict[Total, str]) -> None:
        self.totals = totals
        self.steps: dict[Kind, set[tuple[str | None, Kind]]] = defaultdict(set)
        self.link_targets: dict[str, Kind] = {}


def list_recursive_steps(graph: ResultGraph) -> list[Step]:
    """Return the steps of all recursions."""
    return [step for component in _list_recursive_components(graph) for step in _iter_steps(graph, component)]


def link_recursions(graph: ResultGraph, clauses: Sequence[Clause]) -> tuple[list[Recursion], list[Clause]]:
    """Return the recursions of a graph, and its clauses together with those that infer and read their links.

    Raises:
        CycleError: A total rests on itself with any data, or a step has no link.
    """
    totals = [node.membership.total for node in graph if isinstance(node, Clause) and node.membership]
    linkers = [_Linker(graph, component, totals) for component in _list_recursive_components(graph)]
    replacements = {old: new for linker in linkers for old, new in linker.replacements.items()}
    link_clauses = [clause for linker in linkers for clause in linker.clauses.values()]
    # The order must be the same in each process, although the cells of VALUES are found in any order.
    link_clauses.sort(key=lambda clause: (clause.location, clause.head, clause.atoms, clause.negated_atoms))
    return [linker.recursion for linker in linkers], [*map(replacements.get, clauses, clauses), *link_clauses]


def _list_recursive_components(graph: ResultGraph) -> list[list[Node]]:
    components = list_components(graph, lambda node: [edge.target for edge in graph[node]])
    return [each for each in components if len(each) > 1 and any(isinstance(node, Clause) for node in each)]


def _iter_steps(graph: ResultGraph, component: Sequence[Node]) -> Iterator[Step]:
    members = set(component)
    for source in component:
        for edge in graph[source] if isinstance(source, tuple) else ():
            if edge.target in members:
                for _, head, target in graph[edge.target] if isinstance(edge.target, Clause) else [edge]:
                    if target in members:
                        yield Step(source, edge.reading, head, target)  # type: ignore[arg-type]  # it has passed no source


class _Linker:
    """The construction of the `recursion` for one component, and of the `clauses` for its links.

    `replacements` has the clauses that find their members through the links.
    """

    def __init__(self, graph: ResultGraph, component: Sequence[Node], totals: Sequence[Total]) -> None:
        self.clauses: dict[tuple[Atom, tuple[Item, ...]], Clause] = {}
        self.replacements: dict[Clause, Clause] = {}
        sources = [node for node in component if isinstance(node, Clause)]
        self.recursion = Recursion({each.membership.total: each.location for each in sources if each.membership})
        self._totals = {predicate: total for total in totals for predicate in total.predicates}
        self._anchor_predicates = {total.key_predicates[0] for total in totals if total.key_predicates}
        reached = list_components(component, lambda node: [edge.target for edge in graph[node]])
        self._dependent = LookupSet(node for each in reached for node in each if isinstance(node, tuple))
        steps = list(_iter_steps(graph, component))
        self._node_results = {step.target for step in steps} - {step.target for step in steps if not _is_owned(step)}
        for step in sorted(steps, key=lambda step: repr(step.source)):  # the last step of a clause replaces it
            if step.target not in self._node_results and not self._reads_owner(step):
                self._add_step(step)
        self._check_for_loops()

    def _reads_owner(self, step: Step) -> bool:
        """Check whether a step starts at a new blank node, of which the clause also reads the owner."""
        if step.source not in self._node_results:
            return False
        for atom in select_atoms(step.reading.items):
            if atom.object_ == step.reading.atom.subject and self._depends_on_recursion(atom):
                return True
        raise _refuse_step(step)

    def _add_step(self, step: Step) -> None:
        atoms = [*select_atoms(step.reading.items), *step.reading.clause.head]
        anchors = {atom.subject: atom.object_ for atom in atoms if atom.predicate in self._anchor_predicates}
        start, end = (anchors.get(atom.subject, atom.subject) for atom in (step.reading.atom, step.head))
        source, target = (self._totals.get(result[1], result) for result in (step.source, step.target))
        if start == end:
            self.recursion.steps[source].add((None, target))
            return
        ends = set(filter(is_variable, (start, end)))
        independent = select_evaluable([item for item in step.reading.items if not self._depends_on_recursion(item)])
        items = tuple(select_connected(independent, ends))
        if not ends <= list_variables(items):
            raise _refuse_step(step)
        clause = step.reading.clause
        link = Atom(start, _name_links(source, target), end)
        others = [item for item in clause.items if not (isinstance(item, Atom) and item in items)]
        # Any other pattern could start a join that knows neither end of a link.
        if clause.membership and [item for item in others if not isinstance(item, Compute | Same)] == [
            step.reading.atom
        ]:
            pack = Pack((end, *sorted(list_variables(items) - ends)), _LINKED_VALUES)
            link = Atom(start, _name_links(source, target, *select_atoms(items), pack.arguments), pack.target)
            items += (pack,)
            self.replacements[clause] = replace(clause, items=(link, pack, *others))
        self.recursion.steps[source].add((link.predicate, target))
        self.recursion.link_targets[link.predicate] = target
        self.clauses[link, items] = Clause(clause.location, (link,), items)

    def _depends_on_recursion(self, item: Item) -> bool:
        atoms = [atom for atom, _ in iter_negated_atoms([item])] if isinstance(item, Exists) else select_atoms([item])
        return any(self._dependent.overlaps(atom.to_lookup()) for atom in atoms)

    def _check_for_loops(self) -> None:
        """Raise `CycleError` if a total leads to itself without any link."""

        def list_successors(kind: Kind) -> list[Kind]:
            return [target for predicate, target in self.recursion.steps.get(kind, ()) if predicate is None]

        for total, location in self.recursion.totals.items():
            if find_cycle(total, self.recursion.steps, list_successors):
                raise CycleError(
                    f"{location}: a total of this rule can count its own result, so the rules have no meaning; give "
                    "the result another predicate or class than the members have, or total over other resources"
                )


def _name_links(*parts: object) -> str:
    """Return an auxiliary predicate that depends only on some kinds and patterns, and not on the order of the steps."""
    names = [part.predicates if isinstance(part, Total) else part for part in parts]
    return f"{AUXILIARY_PREFIX}link-{sha256(repr(names).encode()).hexdigest()[:16]}"


def _is_owned(step: Step) -> bool:
    """Check whether a step leads to a triple about a new blank node, which another resource has as its object."""
    clause, node = step.reading.clause, step.head.subject
    nodes = list_new_nodes(clause)
    return node in nodes and any(atom.object_ == node and atom.subject not in nodes for atom in clause.head)


def _spell_term(term: str) -> str:
    if term.startswith(("?/", "?_:")):
        return "[]"
    return term.partition("/")[0] if is_variable(term) else term


def _refuse_step(step: Step) -> CycleError:
    pattern = " ".join(map(_spell_term, step.reading.atom))
    return CycleError(
        f"{step.reading.clause.location}: the pattern {pattern} can match what follows from this rule's own results "
        "through a total, and the broker cannot tell which resources then depend on which; link its subject to that of "
        "the result, or to the group, with patterns that do not depend on that total"
    )
