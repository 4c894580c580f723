"""Starting a join from many facts of one predicate, without repeating the lookups that they have in common.

Theory of operation. The *kind* of a fact is its class, or its predicate if that is not `rdf:type`. A pattern such as
`?x a ?c` or `?x ?p ?y` starts its join from facts of every kind. The clause then looks up the *schema* of that kind, as
with `?c rdfs:subClassOf ?d`. For most kinds that finds nothing, and for the others it finds the same each time. So the
schema is solved once for each frequent kind. The rest of the clause then starts from each solution together with each
fact.

That fixes a part of the join's order, which is only certain to be good if the schema has few solutions. The facts of
any other kind start the whole join, as single facts do.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from itertools import chain, islice
from typing import NamedTuple

from triplewire.broker.journal.line_sets import split_into_batches

from .clauses import Atom, Item, is_variable, list_variables, select_atoms, select_connected
from .facts import Fact
from .joins import Join, Row, Search

_MIN_BULK_FACTS = 32
_MAX_SCHEMA_SOLUTIONS = 8


class FactGroup:
    """Some facts of one predicate, from which several joins start. `is_bulk` says whether they are many."""

    def __init__(self, facts: list[Fact]) -> None:
        self.facts = facts
        self.is_bulk = len(facts) >= _MIN_BULK_FACTS

    @cached_property
    def by_object(self) -> dict[str, list[Fact]]:
        """The facts by their object."""
        groups = defaultdict(list)
        for fact in self.facts:
            groups[fact[2]].append(fact)
        return groups


class DividedStarts(NamedTuple):
    """The facts that start the whole join, and the values that start the rest of the clause."""

    whole: list[Fact]
    rest: Iterable[Row] | None


class SchemaSplit:
    """The items of a join from the pattern `start`, divided into the schema of that pattern's kind and the rest.

    Attributes:
        has_schema: Whether the division saves anything.
        rest_start: The terms from which the rest starts.
        rest_items: The items that are not in the schema.
    """

    def __init__(self, start: Atom, items: Sequence[Item]) -> None:
        self._is_by_class = not is_variable(start.predicate)
        kind = start.object_ if self._is_by_class else start.predicate
        schema: list[Item] = []
        if start.has_open_kind:
            other_variables = list_variables([start]) - {kind}
            atoms = [atom for atom in select_atoms(items) if other_variables.isdisjoint(atom)]
            schema = select_connected([atom for atom in atoms if not atom.has_open_kind], {kind})
        variables = sorted(list_variables(schema) - {kind})
        self._schema_join = Join([kind], schema, [variables])
        self.has_schema = bool(schema)
        self.rest_start = (*variables, *start)
        self.rest_items = [item for item in items if item not in schema]

    def divide(self, group: FactGroup, search: Search) -> DividedStarts:
        """Solve the schema for the frequent kinds of some facts. The graph may change before the result is used."""
        whole: list[Fact] = []
        solved: list[tuple[Row, list[Fact]]] = []
        facts_by_kind = group.by_object if self._is_by_class else {group.facts[0][1]: group.facts}
        for kind, facts in facts_by_kind.items():
            if len(facts) < _MIN_BULK_FACTS:
                whole += facts
                continue
            solutions = list(islice(self._iter_solutions(kind, search), _MAX_SCHEMA_SOLUTIONS + 1))
            if len(solutions) > _MAX_SCHEMA_SOLUTIONS:
                whole += facts
            else:
                solved += [(solution, facts) for solution in solutions]
        return DividedStarts(whole, chain.from_iterable(_iter_rest_batches(solved, search)) if solved else None)

    def _iter_solutions(self, kind: str, search: Search) -> Iterator[Row]:
        for result, rows in self._schema_join.solve([(kind,)], search):
            yield from map(result.output_getters[0], rows)


def _iter_rest_batches(solved: Iterable[tuple[Row, list[Fact]]], search: Search) -> Iterator[Iterable[Row]]:
    for solution, facts in solved:
        for batch in split_into_batches(facts):
            search.count_steps(len(batch))  # the rest may have no pattern left that would count them
            yield map(solution.__add__, batch)
