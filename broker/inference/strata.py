"""The order of negations, and the cycles through a negation that leave rules without a meaning.

Theory of operation. A negation can be decided once everything that can match its patterns is known. So this module
follows the *possible results* of each clause with a negation through all other clauses. A possible result is a lookup,
such as `(None, rdf:type, :Dark)`. If it can match a negated pattern, that negation must come later. If those
requirements form a cycle, the rules are refused.

A *schema clause* takes the predicate or the class of its results from the data, as those of `rdfs-plus` do. Without the
data, it could turn any result into any other. So its other patterns are looked up: `(None, rdf:type, :Dark)` leads to
`(None, rdf:type, :Problem)` only if the graph has `:Dark rdfs:subClassOf :Problem`. The rules are therefore checked
once without any data, and again whenever a graph gains a triple that such a lookup can match.

A pattern that a possible result can match is not looked up, and counts as matching anything. So the check reads only
triples that depend on no negation, and its outcome depends only on the asserted triples.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from graphlib import CycleError, TopologicalSorter
from itertools import chain, pairwise
from typing import TypeAlias

from triplewire.broker.sparql.tree import RDF_TYPE

from .clauses import Atom, Clause, Same, can_unify, is_variable
from .facts import Fact, FactSet, Lookup

Finder: TypeAlias = Callable[[Lookup], Iterable[Fact]]
_Values: TypeAlias = dict[str, str]
# For each possible result, the locations of the rules that lead to it.
_Results: TypeAlias = dict[Lookup, tuple[str, ...]]


class NegativeCycleError(Exception):
    """A cycle through a negation. The text names its rules."""


class Dependencies:
    """The ways in which some clauses can use each other's results. `cells` are the facts of their VALUES blocks.

    Attributes:
        negating_clauses: The clauses with a negation.
        schema_patterns: The lookups that a new fact must match to add a dependency between those clauses.
    """

    def __init__(self, clauses: Sequence[Clause], cells: FactSet) -> None:
        self._cells = cells
        self._column_predicates = cells.relations.keys()
        self.negating_clauses = [clause for clause in clauses if clause.negated_atoms]
        self._readers: dict[str | None, list[tuple[Clause, Atom]]] = defaultdict(list)
        for clause in clauses:
            for atom in clause.atoms:
                self._readers[atom.to_lookup()[1]].append((clause, atom))
        self._schema_atoms = {clause: _list_schema_atoms(clause) for clause in clauses}
        schema_atoms = chain.from_iterable(self._schema_atoms.values()) if self.negating_clauses else ()
        self.schema_patterns = {atom.to_lookup() for atom in schema_atoms}

    def is_recursive(self, clause: Clause) -> bool:
        """Return whether a clause can use its own results, even without a schema."""
        results = self._follow_results(clause, self._cells.find, set())
        return any(can_unify(atom.to_lookup(), result) for atom in clause.atoms for result in results)

    def assign_strata(self, find: Finder) -> dict[Clause, int]:
        """Number the clauses with a negation from 1, each above those whose results its negation can match.

        `find` returns the facts that match a lookup. It must have all that depend on no negation.

        Raises:
            NegativeCycleError: There is no such numbering.
        """
        uncertain: set[Lookup] = set()
        while True:
            results = {clause: self._follow_results(clause, find, uncertain) for clause in self.negating_clauses}
            if uncertain.issuperset(chain(*results.values())):
                break
            uncertain.update(*results.values())
        # For each clause, those that must precede it, with the rules through which their results arrive.
        routes: dict[Clause, dict[Clause, tuple[str, ...]]] = {clause: {} for clause in results}
        for clause, own_routes in routes.items():
            negated = [atom.to_lookup() for atom in clause.negated_atoms]
            for other, other_results in results.items():
                for result, route in other_results.items():
                    if any(can_unify(result, pattern) for pattern in negated):
                        own_routes.setdefault(other, route)
        strata: dict[Clause, int] = {}
        try:
            for clause in TopologicalSorter(routes).static_order():
                strata[clause] = 1 + max(map(strata.__getitem__, routes[clause]), default=0)
        except CycleError as error:
            cycle_routes = [routes[later][earlier] for earlier, later in pairwise(error.args[1])]
            raise NegativeCycleError(_describe_cycle(list(dict.fromkeys(chain(*cycle_routes))))) from None
        return strata

    def _follow_results(self, source: Clause, find: Finder, uncertain: set[Lookup]) -> _Results:
        """Return the possible results of a clause, and everything that other clauses can make of them."""
        results: _Results = dict.fromkeys(self._list_results(source, None, {}, find, uncertain), (source.location,))
        unprocessed = list(results)
        for result in unprocessed:  # it grows meanwhile
            for clause, atom in self._list_readers(result):
                values = {term: value for term, value in zip(atom, result, strict=True) if value is not None}
                for new_result in self._list_results(clause, atom, values, find, uncertain):
                    if new_result not in results:
                        results[new_result] = (*results[result], clause.location)
                        unprocessed.append(new_result)
        return results

    def _list_readers(self, result: Lookup) -> list[tuple[Clause, Atom]]:
        predicates = list(self._readers) if result[1] is None else [result[1], None]
        readers = chain.from_iterable(self._readers.get(predicate, ()) for predicate in predicates)
        return [(clause, atom) for clause, atom in readers if can_unify(atom.to_lookup(), result)]

    def _list_results(
        self, clause: Clause, matched: Atom | None, values: _Values, find: Finder, uncertain: set[Lookup]
    ) -> Iterator[Lookup]:
        """Yield the possible results of a clause whose pattern `matched` has given some variables their values."""
        for item in clause.items:
            if isinstance(item, Same) and not is_variable(item.terms[1]):
                values.setdefault(*item.terms)
        atoms = [atom for atom in self._schema_atoms[clause] if atom is not matched]
        for head in clause.head:
            subject, _, object_ = head.to_lookup(values)
            for solution in self._look_up_schema(head, atoms, values, find, uncertain):
                # The data only supplies predicates and classes, so that the possible results stay few.
                _, predicate, class_ = head.to_lookup(solution)
                yield subject, predicate, class_ if predicate == RDF_TYPE else object_

    def _look_up_schema(
        self, head: Atom, atoms: Sequence[Atom], values: _Values, find: Finder, uncertain: set[Lookup]
    ) -> Iterator[_Values]:
        """Extend `values` by the matches of the patterns that can rule a result out, or tell its kind."""
        _, predicate, class_ = head.to_lookup(values)
        is_known = predicate is not None and (predicate != RDF_TYPE or class_ is not None)
        for atom in atoms:
            lookup = atom.to_lookup(values)
            is_linked = atom.predicate in self._column_predicates or any(
                term in values for term in filter(is_variable, atom)
            )
            is_useful = None not in lookup or (is_linked and not is_known)
            if is_useful and not any(can_unify(lookup, result) for result in uncertain):
                others = [other for other in atoms if other is not atom]
                for fact in find(lookup):
                    solution = values | dict(zip(atom, fact, strict=True))
                    yield from self._look_up_schema(head, others, solution, find, uncertain)
                return
        yield values


def _has_open_kind(atom: Atom) -> bool:
    """Return whether a pattern leaves its predicate or its class to a variable."""
    return is_variable(atom.predicate) or (atom.predicate == RDF_TYPE and is_variable(atom.object_))


def _list_schema_atoms(clause: Clause) -> list[Atom]:
    if not any(map(_has_open_kind, clause.head)):
        return []
    return [atom for atom in clause.atoms if not _has_open_kind(atom)]


def _describe_cycle(locations: Sequence[str]) -> str:
    first, *others = locations
    route = f", through the rule{'s' * (len(others) > 1)} at {'; '.join(others)}" if others else ""
    return f"{first}: the results of this rule can match its own negation{route}"
