"""Reads an RML mapping in Turtle or YARRRML into nodes, which know their role in the document for error messages."""

from __future__ import annotations

from pathlib import Path

from pyoxigraph import BlankNode, Literal, NamedNode, RdfFormat, parse

from triplewire.broker.wire.marked_text import decoded
from triplewire.clients.historic.errors import MappingError, Problem, near
from triplewire.clients.historic.lexical import RDF

from .vocabulary import IGNORED, OF_TRIPLES_MAPS, PROPERTIES, UNSUPPORTED, Term, word
from .yarrrml import SUFFIXES, triples_of


class Document:
    """The triples of a mapping, indexed by subject and by the local name of the property."""

    def __init__(self, path: Path, base_iri: str) -> None:
        """Read a Turtle or YARRRML file. Relative IRIs resolve against `base_iri` and not against the file's location.

        Raises:
            MappingError: The file cannot be read or parsed.
        """
        self.base_iri = base_iri
        self._said: dict[Term, dict[str, list[Term]]] = {}
        self._typed_triples_maps: set[Term] = set()
        for subject, predicate, value in _triples(path, base_iri):
            name = word(predicate.value)
            is_type = predicate.value == f"{RDF}type"
            if is_type and isinstance(value, NamedNode) and word(value.value) == "TriplesMap":
                self._said.setdefault(subject, {})
                self._typed_triples_maps.add(subject)
            if name is not None:
                self._said.setdefault(subject, {}).setdefault(name, []).append(value)

    def triples_maps(self) -> list[Node]:
        """Return the nodes that have the type TriplesMap or a property of triples maps, in document order."""
        return [
            Node(self, term, "triples map")
            for term, properties in self._said.items()
            if OF_TRIPLES_MAPS & properties.keys() or term in self._typed_triples_maps
        ]

    def said_of(self, term: Term) -> dict[str, list[Term]]:
        """Return the values of a subject's properties, by local name."""
        return self._said.get(term, {})


class Node:
    """One resource of an RML document in a specific role, such as `triples map` or `object map`."""

    def __init__(self, document: Document, term: Term, role: str) -> None:
        self.term = term
        self.part = role
        self._document = document
        self._said = document.said_of(term)

    def __str__(self) -> str:
        if not isinstance(self.term, NamedNode):
            name = str(self.term)
        else:
            name = f"<{self.term.value.removeprefix(self._document.base_iri)}>"
        return name if self.part == "triples map" else f"{self.part} {name}"

    def check(self) -> None:
        """Check that the node has only the properties that its role allows.

        Raises:
            MappingProblem: A property is unknown or unsupported.
        """
        allowed = PROPERTIES[self.part]
        for name in self._said:
            if name in UNSUPPORTED:
                raise Problem(f"{self.part}: {name} is not supported: {UNSUPPORTED[name]}")
            if name not in allowed | IGNORED:
                raise Problem(f"{self.part}: {name} is not allowed here{near(name, allowed)}")

    def terms(self, *names: str) -> list[Term]:
        """Return the values of the named properties, in document order."""
        return [term for name in names for term in self._said.get(name, ())]

    def term_of(self, name: str) -> Term | None:
        """Return the value of a property that may occur at most once, or None.

        Raises:
            MappingProblem: The property has several values.
        """
        terms = self._said.get(name, [])
        if len(terms) > 1:
            raise Problem(f"{self.part}: {name} occurs {len(terms)} times, but may occur only once")
        return terms[0] if terms else None

    def text(self, name: str) -> str | None:
        """Return the lexical form or the IRI of a property's single value, or None.

        Raises:
            MappingProblem: The value is a blank node, or there are several values.
        """
        term = self.term_of(name)
        if isinstance(term, BlankNode):
            raise Problem(f"{self.part}: {name} must be a text")
        return None if term is None else term.value

    def nodes(self, name: str, role: str) -> list[Node]:
        """Return the values of a property as nodes in the given role.

        Raises:
            MappingProblem: A value is a literal, or has a property that the role does not allow.
        """
        return [self.at(term, name, role) for term in self.terms(name)]

    def node(self, name: str, role: str) -> Node | None:
        """Return the single value of a property as a node in the given role, or None.

        Raises:
            MappingProblem: There are several values, or the value is not valid in the role.
        """
        term = self.term_of(name)
        return None if term is None else self.at(term, name, role)

    def at(self, term: Term, name: str, role: str) -> Node:
        """Wrap `term`, a value of the property `name`, as a validated node in the given role.

        Raises:
            MappingProblem: The term is a literal, or has a property that the role does not allow.
        """
        if isinstance(term, Literal):
            raise Problem(f"{self.part}: {name} is a text, and must be a resource")
        node = Node(self._document, term, role)
        node.check()
        return node


def _triples(path: Path, base_iri: str) -> list[tuple[Term, NamedNode, Term]]:
    try:
        text = decoded(path.read_bytes())
    except OSError as error:
        raise MappingError(f"{path}: can't be read: {error.strerror}") from error
    except UnicodeDecodeError as error:
        raise MappingError(f"{path}: {error}") from error
    if path.suffix.lower() in SUFFIXES:
        return triples_of(text, str(path), base_iri)
    try:
        quads = list(parse(input=text, format=RdfFormat.TURTLE, base_iri=base_iri))
    except (SyntaxError, ValueError) as error:
        raise MappingError(f"{path}: invalid Turtle: {str(error)[:300]}") from error
    triples: list[tuple[Term, NamedNode, Term]] = []
    for quad in quads:
        if not isinstance(quad.subject, Term) or not isinstance(quad.object, Term):
            raise MappingError(f"{path}: triple terms are not supported in a mapping")
        triples.append((quad.subject, quad.predicate, quad.object))
    return triples
