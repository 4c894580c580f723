"""Reads an RML mapping in Turtle or YARRRML into nodes, which know their role in the document for error messages."""

from __future__ import annotations

from pathlib import Path

from pyoxigraph import BlankNode, Literal, NamedNode, RdfFormat, parse

from triplewire.broker.runtime.text_files import decode_text
from triplewire.broker.values.namespaces import RDF
from triplewire.clients.historic.errors import MappingError, MappingProblem, format_did_you_mean

from .vocabulary import (
    ALLOWED_PROPERTIES_BY_NODE_KIND,
    IGNORED_PROPERTIES,
    TRIPLES_MAP_PROPERTIES,
    UNSUPPORTED_PROPERTIES,
    RmlTerm,
    rml_local_name,
)
from .yarrrml import YARRRML_SUFFIXES, yarrrml_to_triples


class RmlDocument:
    """The triples of a mapping, indexed by subject and by the local name of the property."""

    def __init__(self, path: Path, base_iri: str) -> None:
        """Read a Turtle or YARRRML file. Relative IRIs resolve against `base_iri` and not against the file's location.

        Raises:
            MappingError: The file cannot be read or parsed.
        """
        self.base_iri = base_iri
        self._properties_by_subject: dict[RmlTerm, dict[str, list[RmlTerm]]] = {}
        self._declared_triples_maps: set[RmlTerm] = set()
        self._function_calls: set[RmlTerm] = set()
        for subject, predicate, value in _read_triples(path, base_iri):
            name = rml_local_name(predicate.value)
            is_type = predicate.value == f"{RDF}type"
            if is_type and isinstance(value, NamedNode) and rml_local_name(value.value) == "TriplesMap":
                self._properties_by_subject.setdefault(subject, {})
                self._declared_triples_maps.add(subject)
            if name == "functionValue":
                self._function_calls.add(value)
            if name is not None:
                self._properties_by_subject.setdefault(subject, {}).setdefault(name, []).append(value)

    def list_triples_maps(self) -> list[RmlNode]:
        """Return the nodes that have the type TriplesMap or a property of triples maps, in document order.

        A function call has such properties too, and is left out.
        """
        return [
            RmlNode(self, term, "triples map")
            for term, properties in self._properties_by_subject.items()
            if (TRIPLES_MAP_PROPERTIES & properties.keys() or term in self._declared_triples_maps)
            and term not in self._function_calls
        ]

    def get_properties(self, term: RmlTerm) -> dict[str, list[RmlTerm]]:
        """Return the values of a subject's properties, by local name."""
        return self._properties_by_subject.get(term, {})


class RmlNode:
    """One resource of an RML document in a specific role, such as `triples map` or `object map`."""

    def __init__(self, document: RmlDocument, term: RmlTerm, role_in_mapping: str) -> None:
        self.term = term
        self.role_in_mapping = role_in_mapping
        self._document = document
        self._values_by_property = document.get_properties(term)

    def __str__(self) -> str:
        if not isinstance(self.term, NamedNode):
            name = str(self.term)
        else:
            name = f"<{self.term.value.removeprefix(self._document.base_iri)}>"
        return name if self.role_in_mapping == "triples map" else f"{self.role_in_mapping} {name}"

    def validate_properties(self) -> None:
        """Raise an error if the RML node has a property that its role, such as `object map`, does not allow.

        Raises:
            MappingProblem: A property is unknown or unsupported.
        """
        allowed = ALLOWED_PROPERTIES_BY_NODE_KIND[self.role_in_mapping]
        for name in self._values_by_property:
            if name in UNSUPPORTED_PROPERTIES and name not in allowed:
                raise MappingProblem(f"{self.role_in_mapping}: {name} is not supported: {UNSUPPORTED_PROPERTIES[name]}")
            if name not in allowed | IGNORED_PROPERTIES:
                raise MappingProblem(
                    f"{self.role_in_mapping}: {name} is not allowed here{format_did_you_mean(name, allowed)}"
                )

    def get_property_values(self, *names: str) -> list[RmlTerm]:
        """Return the values of the named properties, in document order."""
        return [term for name in names for term in self._values_by_property.get(name, ())]

    def get_single_property_value(self, name: str) -> RmlTerm | None:
        """Return the value of a property that may occur at most once, or None.

        Raises:
            MappingProblem: The property has several values.
        """
        terms = self._values_by_property.get(name, [])
        if len(terms) > 1:
            raise MappingProblem(f"{self.role_in_mapping}: {name} occurs {len(terms)} times, but may occur only once")
        return terms[0] if terms else None

    def get_property_text(self, name: str) -> str | None:
        """Return the lexical form or the IRI of a property's single value, or None.

        Raises:
            MappingProblem: The value is a blank node, or there are several values.
        """
        term = self.get_single_property_value(name)
        if isinstance(term, BlankNode):
            raise MappingProblem(f"{self.role_in_mapping}: {name} must be a string")
        return None if term is None else term.value

    def get_children(self, name: str, role: str) -> list[RmlNode]:
        """Return the values of the property `name` as RML nodes, validated for a `role` such as `object map`.

        Raises:
            MappingProblem: A value is a literal, or has a property that the role does not allow.
        """
        return [self.create_child_node(term, name, role) for term in self.get_property_values(name)]

    def get_child(self, name: str, role: str) -> RmlNode | None:
        """Return the only value of the property `name` as an RML node, validated for `role`, or None if absent.

        Raises:
            MappingProblem: There are several values, or the value is not valid in the role.
        """
        term = self.get_single_property_value(name)
        return None if term is None else self.create_child_node(term, name, role)

    def has_function(self, term: RmlTerm) -> bool:
        """Return whether `term`, a value of one of the node's properties, calls a function."""
        return "functionValue" in self._document.get_properties(term)

    def create_child_node(self, term: RmlTerm, name: str, role: str) -> RmlNode:
        """Wrap `term`, a value of the property `name`, as an RML node, validated for a `role` such as `object map`.

        Raises:
            MappingProblem: The term is a literal, or has a property that the role does not allow.
        """
        if isinstance(term, Literal):
            raise MappingProblem(f"{self.role_in_mapping}: {name} must be a resource, not a literal")
        node = RmlNode(self._document, term, role)
        node.validate_properties()
        return node


def _read_triples(path: Path, base_iri: str) -> list[tuple[RmlTerm, NamedNode, RmlTerm]]:
    try:
        text = decode_text(path.read_bytes())
    except OSError as error:
        raise MappingError(f"{path}: can't be read: {error.strerror}") from error
    except UnicodeDecodeError as error:
        raise MappingError(f"{path}: {error}") from error
    if path.suffix.lower() in YARRRML_SUFFIXES:
        return yarrrml_to_triples(text, str(path), base_iri)
    try:
        quads = list(parse(input=text, format=RdfFormat.TURTLE, base_iri=base_iri))
    except (SyntaxError, ValueError) as error:
        raise MappingError(f"{path}: invalid Turtle: {str(error)[:300]}") from error
    triples: list[tuple[RmlTerm, NamedNode, RmlTerm]] = []
    for quad in quads:
        if not isinstance(quad.subject, RmlTerm) or not isinstance(quad.object, RmlTerm):
            raise MappingError(f"{path}: triple terms are not supported in a mapping")
        triples.append((quad.subject, quad.predicate, quad.object))
    return triples
