"""An analysis of the predicates and classes that can follow from the results of negations and totals.

Theory of operation. A *possible result* is a lookup, such as `(None, rdf:type, :Dark)`. This module builds a graph
whose nodes are possible results and *sources*, which are the clauses with a negation or a total. A source leads to
the possible results of its head. A possible result leads to what each clause can make of it, and to each source whose
negation or total it can match.

A *schema clause* leaves a predicate or a class to a variable, as those of `rdfs-plus` do. Without the data, it could
turn any result into any other. So its other patterns are looked up: `(None, rdf:type, :Dark)` leads to
`(None, rdf:type, :Problem)` only if the graph has `:Dark rdfs:subClassOf :Problem`. The subject of the open pattern is
an *instance*. Lookups ignore the instances, so that the nodes stay as few as the terms of the schema. A FILTER
ends the way of a result if the result has values for all its variables, and fails it.

A pattern that a possible result can match is not looked up, and counts as matching anything. So the search reads only
triples that depend on no negation or total, and its outcome depends only on the asserted triples.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import NamedTuple, TypeAlias

from triplewire.broker.sparql.tree import RDF_TYPE

from .clauses import Asserted, Atom, Clause, Compute, Exists, Item, Same, is_variable, select_atoms, select_connected
from .expressions import TRUE
from .facts import Fact, Lookup, is_auxiliary

Finder: TypeAlias = Callable[[Lookup], Iterable[Fact]]
Node: TypeAlias = Lookup | Clause
_Values: TypeAlias = dict[str, str]

_INSTANCE = "?"  # a variable that never gets a value
_ANY = "*"


class Reading(NamedTuple):
    """A pattern through which a clause can see inferred facts.

    Attributes:
        items: What holds together with the pattern: the clause's items, and those of the branches around the pattern.
        test: The outermost `Exists` around the pattern, if there is any.
    """

    clause: Clause
    atom: Atom
    items: tuple[Item, ...]
    test: Exists | None


class Edge(NamedTuple):
    """A way to a node: through the `reading` of a result, through a pattern in the `head` of a clause, or both."""

    reading: Reading | None
    head: Atom | None
    target: Node


ResultGraph: TypeAlias = dict[Node, list[Edge]]


class _Passage(NamedTuple):
    """The way through a clause to one pattern of its head, or else to the clause itself, with what is looked up."""

    head: Atom | None
    schema_atoms: list[Atom]
    constants: _Values
    conditions: list[Compute]


class LookupSet:
    """Some lookups, indexed to tell whether any of them shares a fact with another lookup."""

    def __init__(self, lookups: Iterable[Lookup] = ()) -> None:
        self.lookups: set[Lookup] = set()
        self._subjects: dict[tuple[str | None, str | None], set[str | None]] = defaultdict(set)
        for lookup in lookups:
            self.add(lookup)

    def add(self, lookup: Lookup) -> None:
        """Add a lookup."""
        self.lookups.add(lookup)
        for key in _list_own_keys(lookup):
            self._subjects[key].add(lookup[0])

    def overlaps(self, lookup: Lookup) -> bool:
        """Return whether a fact can match both `lookup` and one of the set."""
        for key in _list_matching_keys(lookup):
            subjects = self._subjects.get(key)
            if subjects and (lookup[0] is None or None in subjects or lookup[0] in subjects):
                return True
        return False


def _list_own_keys(lookup: Lookup) -> list[tuple[str | None, str | None]]:
    """Return the keys under which an index has a lookup."""
    _, predicate, object_ = lookup
    predicates = [predicate] if predicate and is_auxiliary(predicate) else [predicate, _ANY]
    return [(each, key) for each in predicates for key in (object_, _ANY)]


def _list_matching_keys(lookup: Lookup) -> list[tuple[str | None, str | None]]:
    """Return the keys under which an index has the lookups that agree with one in the predicate and the object."""
    _, predicate, object_ = lookup
    predicates = [_ANY] if predicate is None else [predicate] if is_auxiliary(predicate) else [predicate, None]
    return [(each, key) for each in predicates for key in ([_ANY] if object_ is None else [object_, None])]


class ResultSearch:
    """The search through some clauses, whose VALUES blocks have the predicates in `columns`.

    The clauses in `unchecked` count as applying with any schema. Only their VALUES blocks are looked up, and their
    patterns with a predicate in `known_predicates`.

    Attributes:
        sources: The clauses with a total, or with a negation that can see inferred facts.
        open_sources: Those that can be on a cycle. The negations and totals of the others see only auxiliary facts
            that follow directly from asserted triples.
        schema_atoms: The patterns that a search can look up. `?` stands for an instance.
    """

    def __init__(
        self,
        clauses: Sequence[Clause],
        columns: Collection[str],
        unchecked: Collection[Clause] = (),
        known_predicates: Collection[str] = (),
    ) -> None:
        self.sources: list[Clause] = []
        self.schema_atoms: set[Atom] = set()
        self._columns = columns
        self._unchecked = unchecked
        self._known_predicates = {*columns, *known_predicates}
        self._readings: dict[tuple[str | None, str | None], list[tuple[Reading, list[_Passage]]]] = defaultdict(list)
        readings_by_clause = {clause: list(_iter_readings(clause, clause.items, (), None)) for clause in clauses}
        for clause, readings in readings_by_clause.items():
            if clause.membership or any(reading.test for reading in readings):
                self.sources.append(clause)
            for reading in readings:
                heads = [None] if clause.membership or reading.test else clause.head
                passages = [self._prepare_passage(clause, reading.items, head) for head in heads]
                for key in _list_own_keys(reading.atom.to_lookup()):
                    self._readings[key].append((reading, passages))
        self._exits = {source: self._prepare_exits(source) for source in self.sources}
        self.open_sources = _select_open_sources(self.sources, readings_by_clause)

    def _prepare_exits(self, clause: Clause) -> list[_Passage]:
        return [self._prepare_passage(clause, clause.items, head) for head in clause.head]

    def _prepare_passage(self, clause: Clause, items: Sequence[Item], head: Atom | None) -> _Passage:
        atoms = _list_schema_atoms(select_atoms(items), head)
        if clause in self._unchecked:
            atoms = [atom for atom in atoms if atom.predicate in self._known_predicates]
        self.schema_atoms.update(atoms)
        constants = {}
        for item in items:
            if isinstance(item, Same) and is_variable(item.terms[0]) != is_variable(item.terms[1]):
                constant, variable = sorted(item.terms, key=is_variable)
                constants[variable] = constant
        conditions = [item for item in items if isinstance(item, Compute) and item.target == TRUE]
        return _Passage(head, atoms, constants, conditions)

    def build_graph(
        self, find: Finder, sources: Sequence[Clause] | None = None, *, may_scan: bool = True
    ) -> ResultGraph:
        """Return the edges of each node that `sources` lead to, which are by default all sources.

        `find` returns the facts that match a lookup. It must have all that depend on no negation or total.
        Without `may_scan`, a predicate or a class stays open if only all matches of a pattern could tell its values.
        """
        schema = _Schema(find, self._columns, may_scan=may_scan)
        while True:
            uncertain_count = len(schema.uncertain.lookups)
            graph: ResultGraph = {}
            nodes: list[Node] = list(self.sources if sources is None else sources)
            for node in nodes:  # it grows meanwhile
                if node not in graph:
                    edges = self._follow_clause(node, schema) if isinstance(node, Clause) else self._read(node, schema)
                    graph[node] = list(edges)
                    nodes += [edge.target for edge in graph[node]]
            # Otherwise a pattern may have been looked up before a result was found that matches it.
            if len(schema.uncertain.lookups) == uncertain_count:
                return graph

    def _follow_clause(self, clause: Clause, schema: _Schema) -> Iterator[Edge]:
        for passage in self._exits.get(clause) or self._prepare_exits(clause):
            for result in schema.list_results(passage, passage.constants):
                yield Edge(None, passage.head, result)

    def _read(self, result: Lookup, schema: _Schema) -> Iterator[Edge]:
        schema.uncertain.add(result)
        for reading, passages in chain.from_iterable(
            self._readings.get(key, ()) for key in _list_matching_keys(result)
        ):
            known = [(term, value) for term, value in zip(reading.atom, result, strict=True) if value is not None]
            for passage in passages:
                if any(
                    passage.constants.get(term, value if is_variable(term) else term) != value for term, value in known
                ):
                    continue
                values = passage.constants | {term: value for term, value in known if is_variable(term)}
                if any(_rejects(condition, values) for condition in passage.conditions):
                    continue
                if passage.head is not None:
                    for new_result in schema.list_results(passage, values):
                        yield Edge(reading, passage.head, new_result)
                elif next(schema.extend(values, passage.schema_atoms, None), None) is not None:
                    yield Edge(reading, None, reading.clause)


class _Schema:
    """The facts that `find` returns, for the patterns that no result in `uncertain` can match."""

    def __init__(self, find: Finder, columns: Collection[str], *, may_scan: bool) -> None:
        self.uncertain = LookupSet()
        self._may_scan = may_scan
        self._find = find
        self._columns = columns

    def list_results(self, passage: _Passage, values: _Values) -> Iterable[Lookup]:
        """Return the possible results of a passage, some of whose variables have values."""
        head = passage.head
        assert head is not None
        results: dict[Lookup, None] = {}
        for solution in self.extend(values, passage.schema_atoms, head):
            subject, predicate, object_ = head.to_lookup(solution)
            if predicate is None:  # values would make it no more harmless, and would wander through all positions
                subject, _, object_ = head.to_lookup()
            elif is_variable(head.predicate):  # the objects may be as many as the data has
                subject, _, known_object = head.to_lookup(values)
                object_ = object_ if predicate == RDF_TYPE else known_object
            results[subject, predicate, object_] = None
        return results

    def extend(self, values: _Values, atoms: Sequence[Atom], head: Atom | None) -> Iterator[_Values]:
        """Extend `values` by the matches of the patterns that can rule a result out, or tell its kind."""
        atom = self._choose_atom(values, atoms, head) if atoms else None
        if atom is None:
            yield values
            return
        others = [other for other in atoms if other is not atom]
        variables = _list_unknown_variables(atom, values)
        seen = set()
        for fact in self._find(atom.to_lookup(values)):
            new_values = tuple(fact[atom.index(variable)] for variable in variables)
            if new_values not in seen:
                seen.add(new_values)
                yield from self.extend(values | dict(zip(variables, new_values, strict=True)), others, head)
            if not variables:
                return

    def _choose_atom(self, values: _Values, atoms: Sequence[Atom], head: Atom | None) -> Atom | None:
        atoms = [atom for atom in atoms if not self.uncertain.overlaps(atom.to_lookup(values))]
        for atom in atoms:
            if not _list_unknown_variables(atom, values):
                return atom
        kind = None if head is None else _find_unknown_kind(head, values)
        if kind is None and head is not None and head.has_open_kind:
            return None
        linked = (atom for atom in atoms if atom.predicate in self._columns or not values.keys().isdisjoint(atom))
        scanned = (atom for atom in atoms if self._may_scan and kind in atom)
        return next(chain(linked, scanned), None)


def omit_instances(atom: Atom, fact: Fact) -> Lookup:
    """Return what a search can see of a fact through one of its `schema_atoms`."""
    subject, predicate, object_ = fact
    return None if atom.subject == _INSTANCE else subject, predicate, None if atom.object_ == _INSTANCE else object_


def _iter_readings(
    clause: Clause, items: tuple[Item, ...], outer_items: tuple[Item, ...], test: Exists | None
) -> Iterator[Reading]:
    for item in items:
        if isinstance(item, Atom) and Asserted(item) not in items:
            yield Reading(clause, item, outer_items + items, test)
        elif isinstance(item, Exists):
            for branch in item.branches:
                yield from _iter_readings(clause, branch, outer_items + items, test or item)


def _rejects(condition: Compute, values: _Values) -> bool:
    """Return whether a FILTER has values for all its variables, and fails for them."""
    if not all(argument in values for argument in condition.arguments):
        return False
    arguments = tuple(values[argument] for argument in condition.arguments)
    return condition.expression.evaluate([arguments])[arguments] != TRUE


def _select_open_sources(sources: Sequence[Clause], readings: Mapping[Clause, Sequence[Reading]]) -> list[Clause]:
    """Return the sources whose negations or totals can depend on an inferred triple, directly or not."""
    open_predicates: set[str] = set()

    def is_open(reading: Reading) -> bool:
        return not is_auxiliary(reading.atom.predicate) or reading.atom.predicate in open_predicates

    while True:
        heads = [clause.head for clause in readings if any(map(is_open, readings[clause]))]
        predicates = {atom.predicate for head in heads for atom in head}
        if predicates == open_predicates:
            break
        open_predicates = predicates
    return [
        source
        for source in sources
        if any(is_open(reading) for reading in readings[source] if reading.test or source.membership)
    ]


def _find_unknown_kind(head: Atom, values: _Values) -> str | None:
    """Return the variable for the predicate or the class of a result, if that has no value yet."""
    _, predicate, object_ = head.to_lookup(values)
    if predicate is None:
        return head.predicate
    return head.object_ if predicate == RDF_TYPE and object_ is None else None


def _list_unknown_variables(atom: Atom, values: _Values) -> list[str]:
    return [term for term in atom if is_variable(term) and term != _INSTANCE and term not in values]


def _list_schema_atoms(atoms: Sequence[Atom], head: Atom | None) -> list[Atom]:
    """Return the patterns that say for which predicates and classes a clause applies, without their instances."""
    open_atoms = [atom for atom in (*atoms, *filter(None, [head])) if atom.has_open_kind]
    if not open_atoms:
        return []
    kinds = {atom.predicate if is_variable(atom.predicate) else atom.object_ for atom in open_atoms}
    instances = {atom.subject for atom in open_atoms if is_variable(atom.subject)}
    if head is None or not head.has_open_kind:  # an object matters only if it can become the class of a result
        instances.update(atom.object_ for atom in open_atoms if is_variable(atom.object_))
    instances -= kinds
    closed_atoms = [
        Atom(*(_INSTANCE if term in instances else term for term in atom)) for atom in atoms if atom not in open_atoms
    ]
    variables = {term for atom in open_atoms for term in atom if is_variable(term)} - instances
    connected = select_connected(closed_atoms, variables, barrier=_INSTANCE)
    return [atom for atom in closed_atoms if atom in connected or not any(map(is_variable, atom))]
