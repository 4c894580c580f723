"""The values of a call, which must have exactly the declared types.

Inputs and JSAP profiles are more lenient: a value may override its declared type, be a list, or be UNDEF, which leaves
the variable unbound. In a named update, that would let a caller turn a constant into a variable that matches anything.

A type that ends with `?` or `*` is *optional*. Its value becomes a list of terms, or else an empty list.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from enum import Enum
from typing import Any

from pyoxigraph import Literal, NamedNode

from triplewire.broker.errors import MalformedRequest, ProfileError
from triplewire.broker.sparql.prologue import has_scheme
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import INTEGER_DATATYPES, TIME_DATATYPES
from triplewire.broker.wire.depth import parse_untrusted_json
from triplewire.gates.connectors.conversion.documents import parse_decimal
from triplewire.jsap.lexical import validate_lexical_form
from triplewire.jsap.terms import ForcedBinding, expand_iri, format_term

_MAX_IRI_CHARS = 8192  # checked IRIs are cached
_MAX_LIST_VALUES = 1000  # they are converted on the event loop
_NUMERIC_DATATYPES = {*INTEGER_DATATYPES, XSD + "decimal", XSD + "double", XSD + "float"}
_JSON_DECODER = json.JSONDecoder(parse_float=parse_decimal)
_TYPED_LITERAL = re.compile(r'"([^"]*)"\^\^<([^>]*)>')
# Oxigraph counts time in seconds, as a decimal with 18 places. That is enough for 12 digits of years.
_TOO_MANY_DIGITS_FOR_TIME = re.compile(r"\.[0-9]{18}0*+[1-9]|(?<![.0-9])[0-9]{13}")


class Cardinality(Enum):
    """The number of values that a variable takes. Each member's value is the suffix of such a type."""

    ONE = ""
    OPTIONAL = "?"
    LIST = "*"


def split_type_name(type_name: str) -> tuple[str, Cardinality]:
    """Split an entry of `types`, such as "iri*", into the type of one value and the number of values."""
    if type_name.endswith(("?", "*")):
        return type_name[:-1], Cardinality(type_name[-1])
    return type_name, Cardinality.ONE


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
    """The declared type of one variable. A value that `is_compared` must be one that the store can compare."""

    def __init__(
        self, binding: ForcedBinding, namespaces: Mapping[str, str], cardinality: Cardinality, *, is_compared: bool
    ) -> None:
        self._binding = binding
        self._namespaces = namespaces
        self._cardinality = cardinality
        self._is_compared = is_compared
        self._term_type = "literal" if binding.type == "typed-literal" else binding.type
        self._datatype = expand_iri(binding.datatype, namespaces) if binding.datatype else None
        self._language = (binding.language or "").lower()
        self._is_any_literal = self._term_type == "literal" and not (self._datatype or self._language)
        self._needs_string = not (self._is_any_literal or self._datatype in {*_NUMERIC_DATATYPES, XSD + "boolean"})

    @property
    def may_compare_times_without_zone(self) -> bool:
        """Whether a time without a zone fits the type, and would reach a comparison."""
        return self._is_compared and self._datatype == XSD + "dateTime"

    @property
    def is_instant(self) -> bool:
        """Whether a value is a point in time, which has a different spelling in each zone."""
        return self._datatype in {XSD + "dateTime", XSD + "dateTimeStamp"}

    def narrow(self, value: object) -> object:
        """Convert a JSON value so that the binder either turns it into terms of this type or refuses it.

        Raises:
            ValueError: The value does not fit the declared type.
        """
        if self._cardinality is Cardinality.ONE:
            if value is None:
                return None  # the binder applies the default, or reports the missing value
            value = self._narrow_single_value(value)
            if self._is_compared:
                self._check_term(value)
            return value
        if value is None:
            return []
        items = value if isinstance(value, list) and self._cardinality is Cardinality.LIST else [value]
        if len(items) > _MAX_LIST_VALUES:
            raise ValueError(f"a list can have at most {_MAX_LIST_VALUES} values")
        if None in items:
            raise ValueError("a list cannot contain null")
        items = list(map(self._narrow_single_value, items))
        for item in items:
            self._check_term(item)
        return items

    def _check_term(self, value: object) -> None:
        try:
            text = format_term(value, self._binding, self._namespaces)
        except ProfileError as error:
            raise ValueError(error.description) from error
        # The binder checks only single values for this.
        if self._cardinality is not Cardinality.ONE and text.startswith("<") and not has_scheme(text):
            raise ValueError(f"{text:.200} is not an absolute IRI")
        if self._is_compared and (match := _TYPED_LITERAL.fullmatch(text)):
            _check_comparable(*match.groups())

    def _narrow_single_value(self, value: object) -> object:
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


def _check_comparable(text: str, datatype: str) -> None:
    """Refuse a literal that makes every comparison fail, because a rule that looks for a conflict would find none."""
    validate_lexical_form(text, datatype)  # the default in a JSAP file can be invalid
    if datatype in TIME_DATATYPES and _TOO_MANY_DIGITS_FOR_TIME.search(text):
        raise ValueError(f"{text:.100} has too many digits to be compared")
    if datatype in _NUMERIC_DATATYPES and text == "NaN":
        raise ValueError("NaN cannot be compared")


def _check_iri_text(text: str) -> None:
    if text == "UNDEF":
        raise ValueError("expected an IRI, not UNDEF")
    if len(text) > _MAX_IRI_CHARS:
        raise ValueError(f"an IRI can have at most {_MAX_IRI_CHARS} characters")
