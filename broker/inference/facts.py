"""Triples as the reasoner holds them: tuples of terms in the syntax of N-Triples.

Python hashes a text once, but one of pyoxigraph's terms on each use. Texts also pass cheaply from a fork to its parent,
and into the lines of a large delta.

Two kinds of facts are no RDF triples. They are *unstored*: they stay in memory, where only rules see them.

- A *generalized* triple has a blank node as its predicate, such as `[ owl:inverseOf :partOf ]` (RDF 1.1 Semantics,
  appendix A).
- An *auxiliary* fact has a predicate that the translation of a rule has made up, for the pairs that a path connects or
  for the cells of a VALUES block. Its subject can be any term, and no variable matches its predicate.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import chain
from typing import Any, TypeAlias

from pyoxigraph import Literal, NamedNode, Quad, Triple

from triplewire.broker.journal.quad_lines import parse_quads
from triplewire.broker.model import Term

Fact: TypeAlias = tuple[str, str, str]
Lookup: TypeAlias = tuple[Any, Any, Any]  # a fact in which None matches any term

AUXILIARY_PREFIX = "#"
UNBOUND = ""  # the value of an expression that fails

_LINE_PATTERN = re.compile(r"(<[^>]*>|_:\S+) (<[^>]*>) (.*)")
_NUMERAL_PATTERN = re.compile(r'"([-0-9.]+)"\^\^(<http://www\.w3\.org/2001/XMLSchema#[a-z]+>)')
_MAX_CACHED_TERM_CHARS = 300


def format_term(term: object) -> str:
    """Return the text of one of pyoxigraph's terms."""
    return f"<<( {term} )>>" if type(term) is Triple else str(term)


def parse_term(text: str) -> Term:
    """Return the term that `format_term` has written."""
    return _parse_term(text) if len(text) <= _MAX_CACHED_TERM_CHARS else _parse_term.__wrapped__(text)


@lru_cache(maxsize=8192)
def _parse_term(text: str) -> Term:
    try:
        if text[0] == "<":
            return NamedNode(text[1:-1])
        if match := _NUMERAL_PATTERN.fullmatch(text):  # the parser takes ten times as long
            return Literal(match[1], datatype=_parse_term(match[2]))  # type: ignore[arg-type]
        return _parse_any_term(text)
    except ValueError:  # a triple term, or an IRI that only a lenient load has admitted
        return _parse_any_term(text)


def _parse_any_term(text: str) -> Term:
    (quad,) = parse_quads(f"<urn:s> <urn:p> {text} .".encode())
    return quad.object


def parse_lines(lines: Iterable[bytes]) -> list[Fact]:
    """Return the facts for triples that Oxigraph has written, without their final dots."""
    facts: list[Fact] = _LINE_PATTERN.findall(b"\n".join(lines).decode())
    return facts


def to_fact(quad: Quad) -> Fact:
    """Return the subject, predicate and object of a quad."""
    return str(quad.subject), str(quad.predicate), format_term(quad.object)


def is_resource(term: str) -> bool:
    """Return whether a term is an IRI or a blank node."""
    return term.startswith(("<", "_")) and term[1] != "<"


def is_auxiliary(predicate: str) -> bool:
    """Return whether the translation of a rule has made up a predicate."""
    return predicate[0] == AUXILIARY_PREFIX


def is_storable(predicate: str) -> bool:
    """Return whether the facts with a predicate belong into the store."""
    return predicate[0] == "<"


def is_legal(fact: Fact) -> bool:
    """Return whether a rule may infer a fact. Like a CONSTRUCT query, it leaves out the others."""
    subject, predicate, object_ = fact
    if is_resource(predicate):
        return object_ != UNBOUND and is_resource(subject)
    return predicate.startswith(AUXILIARY_PREFIX)


def group_by_predicate(facts: Iterable[Fact]) -> dict[str, list[Fact]]:
    """Return facts by their predicate."""
    groups = defaultdict(list)
    for fact in facts:
        groups[fact[1]].append(fact)
    return groups


class Relation:
    """The facts of one predicate. No lookup may be in progress while they change.

    Attributes:
        facts: The facts. Use `add` and `discard` to change them.
    """

    __slots__ = ("_indexes", "facts")

    def __init__(self, facts: Iterable[Fact] = ()) -> None:
        self.facts = set(facts)
        # For a position, the facts by their term there. A list takes less memory, and becomes a set to lose a fact.
        self._indexes: dict[int, dict[str, list[Fact] | set[Fact]]] = {}

    def add(self, facts: Collection[Fact]) -> None:
        """Add facts that the relation does not have."""
        self.facts.update(facts)
        for position, index in self._indexes.items():
            _add_to_index(index, position, facts)

    def discard(self, facts: Collection[Fact]) -> None:
        """Remove facts that the relation has."""
        self.facts.difference_update(facts)
        for position, index in self._indexes.items():
            for fact in facts:
                group = index[fact[position]]
                if len(group) == 1:
                    del index[fact[position]]
                    continue
                if type(group) is list:
                    group = index[fact[position]] = set(group)
                group.remove(fact)

    def get_index(self, position: int) -> Mapping[str, Collection[Fact]]:
        """Return the facts by their subject, at position 0, or by their object. The first call builds the index."""
        index = self._indexes.get(position)
        if index is None:
            index = {}
            _add_to_index(index, position, self.facts)
            self._indexes[position] = index
        return index

    def find(self, lookup: Lookup) -> Collection[Fact]:
        """Return the facts that match a lookup of this predicate."""
        subject, _, object_ = lookup
        if object_ is None:
            return self.facts if subject is None else self.get_index(0).get(subject, ())
        if subject is None:
            return self.get_index(2).get(object_, ())
        return (lookup,) if lookup in self.facts else ()

    def find_each(self, lookups: Sequence[Lookup]) -> list[Collection[Fact]]:
        """Return the result of `find` for each of some lookups, which leave the same positions open."""
        subject, _, object_ = lookups[0]
        if (subject is None) == (object_ is None):
            return list(map(self.find, lookups))
        position = 0 if object_ is None else 2
        get_facts = self.get_index(position).get
        return [get_facts(lookup[position], ()) for lookup in lookups]


def _add_to_index(index: dict[str, list[Fact] | set[Fact]], position: int, facts: Iterable[Fact]) -> None:
    for fact in facts:
        group = index.get(fact[position])
        if group is None:
            index[fact[position]] = [fact]
        elif isinstance(group, list):
            group.append(fact)
        else:
            group.add(fact)


class FactSet:
    """A set of facts in memory. No lookup may be in progress while the set changes.

    Attributes:
        relations: The facts of each predicate that has any.
    """

    def __init__(self, facts: Iterable[Fact] = ()) -> None:
        self.relations = {predicate: Relation(group) for predicate, group in group_by_predicate(facts).items()}

    def __contains__(self, fact: Fact) -> bool:
        relation = self.relations.get(fact[1])
        return relation is not None and fact in relation.facts

    def __iter__(self) -> Iterator[Fact]:
        return chain.from_iterable(relation.facts for relation in self.relations.values())

    def add(self, predicate: str, facts: Collection[Fact]) -> None:
        """Add facts of one predicate that the set does not have."""
        if predicate in self.relations:
            self.relations[predicate].add(facts)
        elif facts:
            self.relations[predicate] = Relation(facts)

    def discard(self, predicate: str, facts: Collection[Fact]) -> None:
        """Remove facts of one predicate that the set has."""
        if facts:
            self.relations[predicate].discard(facts)
            if not self.relations[predicate].facts:
                del self.relations[predicate]

    def find(self, lookup: Lookup) -> Collection[Fact]:
        """Return the facts that match a lookup."""
        subject, predicate, object_ = lookup
        if predicate is None:
            relations = [(each, relation) for each, relation in self.relations.items() if not is_auxiliary(each)]
            return [fact for each, relation in relations for fact in relation.find((subject, each, object_))]
        relation = self.relations.get(predicate)
        return () if relation is None else relation.find(lookup)
