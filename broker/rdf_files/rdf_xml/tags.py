"""The tags that Oxigraph gets for an element of RDF/XML.

Most are unchanged, but these constructs are replaced:

- Oxigraph refuses an empty `xml:lang`. In its place, the literals get the datatype `xsd:string`, which overrides an
  inherited language. Property attributes cannot have a datatype, so they become elements.
- It refuses an empty XML literal, drops a property with an unknown `rdf:parseType`, and copies all namespaces into a
  literal. So it gets each XML literal as text with a datatype.
- It drops an `rdf:type` that is the only attribute of a property element. That element gets a node element.
- It refuses a relative `xml:base`, and the attributes of RDF without a prefix (RDF/XML, 6.1.4).

Other attributes that it would silently drop are errors.

A document repeats a few kinds of tags, so the result is a template, which the caller caches and fills with attributes.
"""

from __future__ import annotations

import enum
from collections import ChainMap
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from triplewire.broker.rdf_files.iri_resolution import resolve_iri
from triplewire.broker.values.namespaces import RDF, STANDARD_PREFIXES, XSD

# Markup is written with control characters, which XML cannot contain. So text needs no escaping until a whole chunk is
# complete, which is several times faster.
OPEN: Final = "\x01"
CLOSE: Final = "\x02"
QUOTE: Final = "\x03"
AMPERSAND: Final = "\x04"

_XML: Final = "http://www.w3.org/XML/1998/namespace"
_OWL: Final = STANDARD_PREFIXES["owl"]
_ITS: Final = "http://www.w3.org/2005/11/its"
_OWN_PREFIX: Final = "0"  # for the names of RDF; no document can use it, because it is not an XML name
_OWN_DECLARATION: Final = f" xmlns:{_OWN_PREFIX}={QUOTE}{RDF}{QUOTE}"
_UNPREFIXED_NAMES: Final = ("ID", "about", "resource", "parseType", "type")
_SYNTAX_NAMES: Final = frozenset(
    {"ID", "about", "resource", "nodeID", "parseType", "datatype", "version", "annotation", "annotationNodeID"}
)
_KNOWN_PARSE_TYPES: Final = ("Resource", "Collection", "Triple")
_LANGUAGE_DATATYPES: Final = (f"{RDF}langString", f"{RDF}dirLangString")
_OWL_XML_ATTRIBUTES: Final = frozenset({"ontologyIRI", "IRI", "abbreviatedIRI"})
_OWL_XML_REASON: Final = (
    "this is OWL/XML, not RDF/XML: save the ontology as RDF/XML or Turtle, for example in Protégé or with "
    "`robot convert`"
)


class Content(enum.Enum):
    """The meaning of an element's children."""

    ROOT = enum.auto()
    NODES = enum.auto()
    PROPERTIES = enum.auto()
    XML_LITERAL = enum.auto()


@dataclass(slots=True)
class Element:
    """The translation of an element, and the context of its children.

    Attributes:
        start_template: The start tag, as a format for the operator `%` with the original attributes.
        language: The `xml:lang` in force, or None if there has been none.
        children: A cache of the translations of child elements.
    """

    base_iri: str | None
    content: Content = Content.ROOT
    start_template: str = ""
    end_tag: str = ""
    language: str | None = None
    namespaces: ChainMap[str, str] = field(default_factory=lambda: ChainMap({"": "", "xml": _XML}))
    children: dict[object, Element] = field(default_factory=dict)


def affects_translation(attribute_name: str) -> bool:
    """Return whether `translate_element` may read the value of an attribute, rather than only copy it."""
    local_name = attribute_name.rpartition(":")[2]
    return is_namespace_declaration(attribute_name) or local_name in {"lang", "base", "parseType", "datatype"}


def is_namespace_declaration(attribute_name: str) -> bool:
    """Return whether an attribute declares a prefix or the default namespace."""
    return attribute_name.partition(":")[0] == "xmlns"


def declare_namespaces(namespaces: ChainMap[str, str], attributes: Mapping[str, str]) -> ChainMap[str, str]:
    """Return the namespaces by prefix that apply to an element with these attributes."""
    declared = {key.partition(":")[2]: value for key, value in attributes.items() if is_namespace_declaration(key)}
    return namespaces.new_child(declared) if declared else namespaces


def split_name(name: str, namespaces: Mapping[str, str]) -> tuple[str, str]:
    """Return the namespace and the local part of an element's name. Raise `ValueError` if its prefix is unknown."""
    prefix, local_name = name.split(":", 1) if ":" in name else ("", name)
    if prefix and not namespaces.get(prefix):
        raise ValueError(f"the prefix of {name:.100} is not declared")
    return namespaces[prefix], local_name


def translate_element(parent: Element, name: str, attributes: Mapping[str, str], *, is_lenient: bool) -> Element:
    """Translate a child of `parent`. If `is_lenient`, pass on a literal that lacks the language of its datatype.

    Raises:
        ValueError: The element is not valid RDF/XML.
    """
    element = replace(parent, children={}, end_tag=f"{OPEN}/{name}{CLOSE}")
    element.namespaces = declare_namespaces(parent.namespaces, attributes)
    element.language = attributes.get("xml:lang", parent.language)
    namespace, local_name = split_name(name, element.namespaces)
    if not namespace:
        raise ValueError(f"the element {name:.100} has no namespace, which RDF/XML requires")
    iri = namespace + local_name
    if namespace == _OWL and not _OWL_XML_ATTRIBUTES.isdisjoint(attributes):
        raise ValueError(_OWL_XML_REASON)
    tag = _Tag(name, attributes, element)
    if parent.content is Content.PROPERTIES:
        _translate_property(tag, element, is_lenient=is_lenient)
    elif parent.content is Content.ROOT and iri == f"{RDF}RDF":
        element.content = Content.NODES
    else:
        _translate_node(tag, element)
    element.start_template = tag.format_template()
    return element


class _Tag:
    """The attributes of a start tag by their role, as parts of a template."""

    def __init__(self, name: str, attributes: Mapping[str, str], element: Element) -> None:
        self.name = name
        self.values = attributes
        self.syntax: dict[str, str] = {}  # the original name of each attribute of RDF's syntax, by its local name
        self.properties: list[str] = []
        self.type: str | None = None  # the name of the attribute rdf:type
        self.datatype: str | None = None  # one to add
        self.children = ""
        self._others = ""
        for key in attributes:
            self._classify(key, element)

    def _classify(self, key: str, element: Element) -> None:
        if key == "xml:base":
            try:
                element.base_iri = resolve_iri(self.values[key], element.base_iri)
            except ValueError:  # Oxigraph reports it, unless it is lenient
                element.base_iri = self.values[key]
            self._others += f" {key}={QUOTE}{element.base_iri.replace('%', '%%')}{QUOTE}"
            return
        if key.lower().startswith("xml"):  # RDF/XML, 6.1.2
            if is_namespace_declaration(key) or (key == "xml:lang" and element.language):
                self._others += _copy_attribute(key, key)
            return
        if ":" not in key and key not in _UNPREFIXED_NAMES:
            raise ValueError(f"the attribute {key:.100} of {self.name:.100} has no namespace, which RDF/XML requires")
        iri = "".join(split_name(key, element.namespaces)) if ":" in key else RDF + key
        if iri.startswith(RDF) and (local_name := iri.removeprefix(RDF)) in _SYNTAX_NAMES:
            if self.syntax.setdefault(local_name, key) != key:
                raise ValueError(f"{self.name:.100} has rdf:{local_name} twice")
        elif iri == f"{RDF}type" and self.type is None:
            self.type = key
        elif iri in {f"{_ITS}dir", f"{_ITS}version"}:
            self._others += _copy_attribute(key, key)
        else:
            self.properties.append(key)

    def get_value(self, local_name: str) -> str | None:
        return self.values[self.syntax[local_name]] if local_name in self.syntax else None

    def take_properties_as_elements(self) -> str:
        """Remove the property attributes, and return them as elements whose literals have no language."""
        datatype = f"{_OWN_DECLARATION} {_OWN_PREFIX}:datatype={QUOTE}{XSD}string{QUOTE}"
        elements = [f"{OPEN}{key}{datatype}{CLOSE}%({key})s{OPEN}/{key}{CLOSE}" for key in self.properties]
        self.properties = []
        return "".join(elements)

    def move_object_into_node(self) -> None:
        """Replace the attributes that describe a property's object with a node element."""
        node = f"{OPEN}{_OWN_PREFIX}:Description{_OWN_DECLARATION}"
        for local_name, new_name in (("resource", "about"), ("nodeID", "nodeID")):
            if local_name in self.syntax:
                node += _copy_attribute(self.syntax.pop(local_name), f"{_OWN_PREFIX}:{new_name}")
        if self.type is not None:
            node += _copy_attribute(self.type, f"{_OWN_PREFIX}:type")
            self.type = None
        self.children = f"{node}{CLOSE}{self.take_properties_as_elements()}{OPEN}/{_OWN_PREFIX}:Description{CLOSE}"

    def format_template(self) -> str:
        keys = [*self.syntax.values(), *filter(None, [self.type]), *self.properties]
        parts = [_copy_attribute(key, key if ":" in key else f"{_OWN_PREFIX}:{key}") for key in keys]
        if self.datatype is not None:
            parts.append(f" {_OWN_PREFIX}:datatype={QUOTE}{self.datatype}{QUOTE}")
        if any(part.startswith(f" {_OWN_PREFIX}:") for part in parts):
            parts.append(_OWN_DECLARATION)
        return f"{OPEN}{self.name}{self._others}{''.join(parts)}{CLOSE}{self.children}"


def _copy_attribute(key: str, new_key: str) -> str:
    return f" {new_key}={QUOTE}%({key})s{QUOTE}"


def _translate_node(tag: _Tag, element: Element) -> None:
    element.content = Content.PROPERTIES
    if "resource" in tag.syntax:
        raise ValueError(f"{tag.name:.100} is a node here, so it needs rdf:about instead of rdf:resource")
    if element.language == "":
        tag.children = tag.take_properties_as_elements()


def _translate_property(tag: _Tag, element: Element, *, is_lenient: bool) -> None:
    element.content = Content.NODES
    if "about" in tag.syntax:
        raise ValueError(f"{tag.name:.100} is a property here, so it needs rdf:resource instead of rdf:about")
    has_object = "resource" in tag.syntax or "nodeID" in tag.syntax
    parse_type = tag.get_value("parseType")
    if parse_type is not None:
        if has_object or tag.properties or tag.type:
            raise ValueError(f"{tag.name:.100} has rdf:parseType, so other attributes cannot describe its object")
        if parse_type == "Resource":
            element.content = Content.PROPERTIES
        elif parse_type not in _KNOWN_PARSE_TYPES:  # RDF/XML, 7.2.20
            element.content = Content.XML_LITERAL
            del tag.syntax["parseType"]
            tag.syntax.pop("datatype", None)
            tag.datatype = f"{RDF}XMLLiteral"
    elif (tag.properties and element.language == "") or (tag.type and not tag.properties and not has_object):
        tag.move_object_into_node()
    elif tag.get_value("datatype") in _LANGUAGE_DATATYPES and not is_lenient:
        raise ValueError(f"{tag.name:.100} cannot have this rdf:datatype: remove it, and give the language in xml:lang")
    elif element.language == "" and "datatype" not in tag.syntax:
        tag.datatype = f"{XSD}string"
