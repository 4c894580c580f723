"""The order of negations and totals, and the cycles that leave rules without a meaning.

Theory of operation. A negation or a total can be decided once everything that can match its patterns is known. The
graph of possible results (`possible_results.py`) shows what must come first, and gives each such clause its *stratum*.
The rules are refused if that graph has a cycle through a negation. A cycle that passes through a total is allowed,
because the data orders it (`recursions.py`).

The graph depends on the schema. The rules are therefore checked once without any data, and again whenever a graph
gains a triple of the schema. The strata come from the first check. They only save work, so a schema may differ.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import pairwise

from .clauses import Atom, Clause, can_unify
from .components import find_cycle, list_components
from .defaults import restrict_cyclic_readings
from .facts import FactSet
from .possible_results import Finder, Node, ResultGraph, ResultSearch
from .recursions import CycleError, link_recursions, list_recursive_steps

_MAX_NAMED_RULES = 8
_NEGATION_ADVICE = (
    "so the rules have no meaning; give the results another predicate or class than the negated pattern has. "
    'If the negation is about other resources, as in "all parts are available", compare two counts in its place: '
    "{ SELECT ?whole (COUNT(*) AS ?all) { ?whole ex:part ?part } GROUP BY ?whole } "
    "{ SELECT ?whole (COUNT(*) AS ?good) { ?whole ex:part ?part . ?part a ex:Available } GROUP BY ?whole } "
    "FILTER(?good = ?all)"
)


class Dependencies:
    """The ways in which some clauses can use each other's results. `cells` are the facts of their VALUES blocks.

    `schema` decides which cycles the clauses of SHACL rules break (`defaults.py`).

    Attributes:
        clauses: The clauses as they are evaluated, with those that infer the links of `recursions`.
        strata: For each clause with a negation or a total, its place in their order. That is 0 if the clause negates
            only asserted triples.
        recursions: The cycles through totals.
        schema_atoms: By predicate, the patterns that a new fact must match to add a dependency.

    Raises:
        CycleError: The clauses have no meaning, whatever the schema.
    """

    def __init__(self, clauses: Sequence[Clause], cells: FactSet, schema: FactSet) -> None:
        self._cells = cells
        self.clauses = restrict_cyclic_readings(clauses, cells, schema)
        self._search = ResultSearch(self.clauses, cells.relations)
        graph = self._search.build_graph(cells.find, self._search.open_sources)
        if cycle := _describe_negative_cycle(graph):
            raise CycleError(f"{cycle}, {_NEGATION_ADVICE}")
        self._recursive_steps = set(list_recursive_steps(graph))
        self.recursions, self.clauses = link_recursions(graph, self.clauses)
        if self.recursions:
            graph = ResultSearch(self.clauses, cells.relations).build_graph(cells.find)
        elif self._search.open_sources != self._search.sources:
            graph = self._search.build_graph(cells.find)
        self.strata = {clause: 0 for clause in self.clauses if clause.negated_atoms} | _assign_strata(graph)
        self.schema_atoms: dict[str, list[Atom]] = defaultdict(list)
        for atom in self._search.schema_atoms if self._search.open_sources else ():
            self.schema_atoms[atom.predicate].append(atom)

    def is_recursive(self, clause: Clause) -> bool:
        """Return whether a clause can use its own results, even without a schema."""
        results = [node for node in self._search.build_graph(self._cells.find, [clause]) if isinstance(node, tuple)]
        return any(can_unify(atom.to_lookup(), result) for atom in clause.atoms for result in results)

    def check_schema(self, find: Finder) -> None:
        """Raise `CycleError` if a graph's schema closes a cycle. `find` is as for `ResultSearch.build_graph`."""
        if not self.recursions:
            # A pattern such as `?x :wants ?class` can have as many matches as the data. Most rules have no cycle
            # whatever those are.
            graph = self._search.build_graph(find, self._search.open_sources, may_scan=False)
            if not _describe_negative_cycle(graph) and not list_recursive_steps(graph):
                return
        graph = self._search.build_graph(find, self._search.open_sources)
        if cycle := _describe_negative_cycle(graph):
            raise CycleError(cycle)
        new_steps = [step for step in list_recursive_steps(graph) if step not in self._recursive_steps]
        if new_steps:
            clauses = sorted((step.reading.clause for step in new_steps), key=lambda clause: not clause.membership)
            raise CycleError(f"a total could depend on itself{_describe_route(each.location for each in clauses)}")


def _assign_strata(graph: ResultGraph) -> dict[Clause, int]:
    """Number the sources from 1, each above those that lead to it. Those of one recursion share their number."""
    strata = {}
    lower_strata: dict[Node, int] = defaultdict(int)  # the highest that leads to each node
    for component in list_components(graph, lambda node: [edge.target for edge in graph[node]]):
        sources = [node for node in component if isinstance(node, Clause)]
        stratum = max(lower_strata[node] for node in component) + bool(sources)
        strata.update(dict.fromkeys(sources, stratum))
        for node in component:
            for edge in graph[node]:
                lower_strata[edge.target] = max(lower_strata[edge.target], stratum)
    return strata


def _describe_negative_cycle(graph: ResultGraph) -> str:
    """Name the rules of a cycle through a negation and through no total. Return an empty text if there is none."""

    def list_successors(node: Node) -> list[Node]:
        return [] if isinstance(node, Clause) and node.membership else [edge.target for edge in graph[node]]

    components = {node: component for component in list_components(graph, list_successors) for node in component}
    for source in graph:
        if isinstance(source, Clause) and (cycle := find_cycle(source, components[source], list_successors)):
            edges = [next(edge for edge in graph[one] if edge.target == other) for one, other in pairwise(cycle)]
            locations = [edge.reading.clause.location for edge in edges if edge.reading]
            route = _describe_route(location for location in locations if location != source.location)
            return f"{source.location}: the results of this rule can match its own negation{route}"
    return ""


def _describe_route(locations: Iterable[str]) -> str:
    distinct = list(dict.fromkeys(locations))
    if len(distinct) > _MAX_NAMED_RULES:
        distinct[_MAX_NAMED_RULES:] = ["and others"]
    return f", through the rule{'s' * (len(distinct) > 1)} at {'; '.join(distinct)}" if distinct else ""
