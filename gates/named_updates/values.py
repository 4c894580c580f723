"""The values of a call, which must have exactly the declared types.

Inputs and JSAP profiles are more lenient: a value may override its declared type, be a list, or be UNDEF, which leaves
the variable unbound. In a named update, that would let a caller turn a constant into a variable that matches anything.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from pyoxigraph import Literal, NamedNode

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import INTEGER_DATATYPES
from triplewire.broker.wire.depth import parse_untrusted_json
from triplewire.gates.connectors.conversion.documents import parse_decimal
from triplewire.jsap.lexical import validate_lexical_form
from triplewire.jsap.terms import ForcedBinding, expand_iri

_MAX_IRI_CHARS = 8192  # checked IRIs are cached
_NUMERIC_DATATYPES = {*INTEGER_DATATYPES, XSD + "decimal", XSD + "double", XSD + "float"}
_JSON_DECODER = json.JSONDecoder(parse_float=parse_decimal)


def parse_values(text: str) -> dict[str, Any]:
    """Parse the JSON object with the values of a call. Raise `RequestError` if the text is anything else."""
    try:
        values = parse_untrusted_json(text, _JSON_DECODER.decode)
    except ValueError as error:
        raise MalformedRequest(f"the values are not JSON: {error}") from error
    if not isinstance(values, dict):
        raise MalformedRequest("the values must be a JSON object, with a member for each variable")
    return values


class ValueType:
    """The declared type of one variable."""

    def __init__(self, binding: ForcedBinding, namespaces: Mapping[str, str]) -> None:
        self._term_type = "literal" if binding.type == "typed-literal" else binding.type
        self._datatype = expand_iri(binding.datatype, namespaces) if binding.datatype else None
        self._language = (binding.language or "").lower()
        self._is_any_literal = self._term_type == "literal" and not (self._datatype or self._language)
        self._needs_string = not (self._is_any_literal or self._datatype in {*_NUMERIC_DATATYPES, XSD + "boolean"})

    def narrow(self, value: object) -> object:
        """Convert a JSON value so that the binder either turns it into one term of this type or refuses it.

        Raises:
            ValueError: The value does not fit the declared type.
        """
        if isinstance(value, str):
            if self._term_type == "uri":
                _check_iri_text(value)
            return value
        if isinstance(value, dict):
            return self._narrow_json_term(value)
        if isinstance(value, list):
            raise ValueError("expected one value, not an array")  # noqa: TRY004 - the type comes from the caller's data
        if self._needs_string:
            raise ValueError(f"expected a string, not {str(value).lower():.100}")
        return value

    def _narrow_json_term(self, term: dict[str, Any]) -> object:
        """Convert a term of SPARQL's JSON results. A declared datatype replaces that of the term."""
        text = term.get("value")
        term_type = "literal" if term.get("type") == "typed-literal" else term.get("type")
        language = term.get("xml:lang", "")
        datatype = term.get("datatype", XSD + "string")
        if term_type != self._term_type or not all(isinstance(member, str) for member in (text, language, datatype)):
            raise ValueError(f'an object must be an RDF term with the type "{self._term_type}"')
        assert isinstance(text, str)
        if term_type == "uri":
            _check_iri_text(text)
            return NamedNode(text)
        if self._is_any_literal:
            if language:
                return Literal(text, language=language)
            return Literal(validate_lexical_form(text, datatype), datatype=NamedNode(datatype))
        if language and language.lower() != self._language:
            raise ValueError(f"the language {language!r:.40} is not the declared one")
        if datatype in _NUMERIC_DATATYPES and self._datatype in _NUMERIC_DATATYPES:
            return parse_decimal(validate_lexical_form(text, datatype))  # 1e-7 is a decimal too
        return text


def _check_iri_text(text: str) -> None:
    if text == "UNDEF":
        raise ValueError("expected an IRI, not UNDEF")
    if len(text) > _MAX_IRI_CHARS:
        raise ValueError(f"an IRI can have at most {_MAX_IRI_CHARS} characters")
