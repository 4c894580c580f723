"""Serialization of Python values as SPARQL terms. Every value becomes exactly one term, which prevents injection.

Literals are quoted, with quotes, backslashes and control characters escaped, and with the datatype as a full
IRI. IRIs are written in angle brackets, and rejected if they contain forbidden characters.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import Enum
from functools import lru_cache
from typing import Any, Final

from pyoxigraph import BlankNode, Literal, NamedNode, Store, Triple

from triplewire.broker.errors import ProfileError
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.values.namespaces import RDF, XSD

from .exact_values import ValueWithOriginalLiteral
from .lexical import to_lexical_form, validate_lexical_form
from .values import Iri, Text, convert_rdflib_or_numpy_value

FORCED_BINDING_TYPE_NAMES = ("literal", "typed-literal", "uri", "bnode")


class _Undef(Enum):
    """The type of the `UNDEF` sentinel, for type checkers."""

    UNDEF = "UNDEF"


UNDEF: Final = _Undef.UNDEF
"""Sentinel for "no value". In a VALUES block it is written as UNDEF; elsewhere the variable stays unbound."""


@dataclass(frozen=True, slots=True)
class ForcedBinding:
    """The declaration of a variable that callers replace with a value.

    Attributes:
        type: "literal", "uri" or "bnode".
        value: The default. None, or an empty string for a "uri" or "bnode", means that callers must give a value.
        datatype: The datatype of a literal.
        language: The language tag of a literal.
    """

    type: str = "literal"
    value: object = None
    datatype: str | None = None
    language: str | None = None

    @property
    def is_required(self) -> bool:
        """Whether callers must give a value because the binding has no default."""
        return self.value is None or (self.value == "" and self.type in {"uri", "bnode"})


def format_term(value: object, binding: ForcedBinding, namespaces: Mapping[str, str], path: str = "") -> str:
    """Serialize a value as one SPARQL term, or as UNDEF.

    A string gets the type that `binding` declares. Other Python values, NumPy scalars, pyoxigraph and rdflib
    terms, and terms of SPARQL Results JSON (`{"type": ..., "value": ...}`) have a type of their own.

    Raises:
        ProfileError: The value is not a valid term, or does not fit the declared datatype. The error has the
            given `path`.
    """
    try:
        return _format_term_by_python_type(convert_rdflib_or_numpy_value(value), binding, namespaces)
    except (ValueError, OverflowError) as error:
        raise ProfileError(path, str(error)) from error


def expand_iri(iri_text: str, namespaces: Mapping[str, str]) -> str:
    """Convert `<iri>`, a prefixed name, or a bare absolute or relative IRI to an IRI without brackets.

    Raises:
        ValueError: The result is not a valid IRI.
    """
    if iri_text.startswith("<") and iri_text.endswith(">") and len(iri_text) > 1:
        return validate_iri(iri_text[1:-1])
    prefix, colon, local_name = iri_text.partition(":")
    # Real prefixed names do not continue with two slashes, so http://... stays an IRI even if a prefix is called
    # http.
    if colon and prefix in namespaces and not local_name.startswith("//"):
        return validate_iri(namespaces[prefix] + _LOCAL_NAME_ESCAPE_PATTERN.sub(r"\1", local_name))
    return validate_iri(iri_text)


def _format_term_by_python_type(value: object, binding: ForcedBinding, namespaces: Mapping[str, str]) -> str:
    match value:
        case _Undef():
            return "UNDEF"
        case NamedNode():
            return f"<{validate_iri(value.value)}>"
        case BlankNode():
            return _format_blank_node(value.value)
        case Literal():
            return _format_oxigraph_literal(value)
        case Iri():
            return f"<{validate_iri(str(value))}>"
        case Text():
            return _quote_literal(str(value), None, Literal("", language=value.language).language)
        case Mapping():
            return _format_json_term(value, binding, namespaces)
        case str():
            return _format_string_as_term(value, binding, namespaces)
        case None | Triple() | list() | tuple():
            raise ValueError(f"a {type(value).__name__} cannot be bound to a variable")
    return _format_python_value(value, binding, namespaces)


def _format_string_as_term(value: str, binding: ForcedBinding, namespaces: Mapping[str, str]) -> str:
    match binding.type:
        case "literal" | "typed-literal":
            return _format_literal_of_declared_type(value, value, binding, namespaces)
        case "uri" if value == "UNDEF":  # the convention of SEPA's Python client
            return "UNDEF"
        case "uri" if value:
            return f"<{expand_iri(value, namespaces)}>"
        case "uri":
            raise ValueError("expected an IRI, not an empty string")
        case "bnode":
            return _format_blank_node(value)
    raise ValueError(f"{binding.type!r} is not a type; expected one of {', '.join(FORCED_BINDING_TYPE_NAMES)}")


def _is_binding_default_value(value: object, binding: ForcedBinding) -> bool:
    return value in (binding.value if isinstance(binding.value, list | tuple) else (binding.value,))


def _format_python_value(value: object, binding: ForcedBinding, namespaces: Mapping[str, str]) -> str:
    """Format a number, boolean, time or duration as a SPARQL literal of the datatype that `binding` declares.

    If it declares none, the datatype follows from the value's Python type.
    """
    if binding.type not in {"literal", "typed-literal"}:
        raise ValueError(f"expected a string for the type {binding.type}, not {value!r}")
    datatype = _expand_datatype_iri(binding, namespaces)
    text, datatype = (
        value.lexical(datatype) if isinstance(value, ValueWithOriginalLiteral) else to_lexical_form(value, datatype)
    )
    typed_binding = ForcedBinding(binding.type, binding.value, datatype, binding.language)
    return _format_literal_of_declared_type(value, text, typed_binding, {})


def _format_oxigraph_literal(value: Literal) -> str:
    language = value.language
    if language is not None and value.direction is not None:
        language = f"{language}--{value.direction}"
    return _quote_literal(value.value, None if language else value.datatype.value, language)


def _format_json_term(json_term: Mapping[Any, Any], binding: ForcedBinding, namespaces: Mapping[str, str]) -> str:
    value = json_term.get("value")
    if value is None or isinstance(value, Mapping):
        raise ValueError('expected a member "value" with a string, number or boolean')
    return _format_term_by_python_type(
        convert_rdflib_or_numpy_value(value), _override_binding_from_json_term(binding, json_term), namespaces
    )


def _override_binding_from_json_term(binding: ForcedBinding, json_term: Mapping[Any, Any]) -> ForcedBinding:
    """Return a copy of a variable's declaration with the type, datatype and language of a SPARQL Results JSON term.

    If the term has a datatype or a language, neither the declared datatype nor the declared language is kept.
    """
    term_type = json_term.get("type") or binding.type
    datatype = json_term.get("datatype")
    language = json_term.get("language") or json_term.get("xml:lang")
    for name, member in (("type", term_type), ("datatype", datatype), ("language", language)):
        if member is not None and not isinstance(member, str):
            raise ValueError(f"expected a string as {name}, not {member!r}")
    if term_type != binding.type or datatype or language:
        # Making the value the default skips validation, so that an ill-typed term from query results can be sent
        # back.
        return ForcedBinding(term_type, json_term["value"], datatype, language)
    return replace(binding, type=term_type)


def _expand_datatype_iri(binding: ForcedBinding, namespaces: Mapping[str, str]) -> str | None:
    return expand_iri(binding.datatype, namespaces) if binding.datatype else None


def _format_literal_of_declared_type(
    value: object, text: str, binding: ForcedBinding, namespaces: Mapping[str, str]
) -> str:
    datatype = _expand_datatype_iri(binding, namespaces)
    language = binding.language
    if language:
        if datatype not in {None, RDF + "langString"}:
            raise ValueError("a literal has a datatype or a language, not both")
        return _quote_literal(text, None, Literal("", language=language).language)
    if datatype == RDF + "langString":
        raise ValueError("rdf:langString needs a language")
    # Only callers' values are validated. A default is used as written, and `check` warns if it is invalid.
    return _quote_literal(
        text if _is_binding_default_value(value, binding) else validate_lexical_form(text, datatype),
        datatype,
        None,
    )


def _quote_literal(text: str, datatype: str | None, language: str | None) -> str:
    text.encode()  # a lone surrogate raises UnicodeEncodeError, a ValueError
    quoted = '"' + _CHARACTER_TO_ESCAPE.sub(_escape_character, text) + '"'
    if language:
        return f"{quoted}@{language}"
    return quoted if datatype in {None, XSD + "string"} else f"{quoted}^^<{datatype}>"


def _format_blank_node(label: str) -> str:
    node = label if label.startswith("_:") else f"_:{label}"
    if [(token.kind, token.text) for token in tokens(node)] != [("bnode", node)]:
        raise ValueError(f"{label!r} is not the label of a blank node")
    if max(node) > "\uffff":  # valid in SPARQL, but Oxigraph's parser rejects such characters
        raise ValueError(f"{label!r} has a character that Oxigraph does not accept in a label")
    return node


def validate_iri(reference: str) -> str:
    """Return an absolute or relative IRI unchanged, after checking that Oxigraph accepts it in angle brackets.

    Raises:
        ValueError: The IRI is invalid.
    """
    forbidden = _FORBIDDEN_IRI_CHARACTER.search(reference)
    if forbidden:
        raise ValueError(f"{reference!r} is not an IRI: it has {forbidden.group()!r}; write it percent-encoded")
    reference.encode()
    try:
        return NamedNode(reference).value
    except ValueError:
        return _validate_relative_iri(reference)


@lru_cache(maxsize=1024)
def _validate_relative_iri(reference: str) -> str:
    try:
        # A dummy query, because the reference may be relative and only the parser resolves relative IRIs.
        _EMPTY_STORE.query(f"ASK {{ FILTER(<{reference}> = 1) }}", base_iri=_DUMMY_BASE_IRI)
    except SyntaxError as error:
        raise ValueError(f"{reference!r} is not an IRI") from error
    return reference


def _escape_character(match: re.Match[str]) -> str:
    character = match.group()
    return _ESCAPE_SEQUENCE_BY_CHARACTER.get(character) or f"\\u{ord(character):04X}"


_EMPTY_STORE = Store()
_DUMMY_BASE_IRI = "http://localhost/"
_FORBIDDEN_IRI_CHARACTER = re.compile(r'[<>"{}|^`\\\x00-\x20]')
_LOCAL_NAME_ESCAPE_PATTERN = re.compile(r"\\([_~.\-!$&'()*+,;=/?#@%])")
_CHARACTER_TO_ESCAPE = re.compile(r'["\\\x00-\x1f\x7f-\x9f]')
_ESCAPE_SEQUENCE_BY_CHARACTER = {
    '"': '\\"',
    "\\": "\\\\",
    "\n": "\\n",
    "\r": "\\r",
    "\t": "\\t",
    "\b": "\\b",
    "\f": "\\f",
}
