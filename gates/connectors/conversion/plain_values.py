"""Fast path for the most common values of a prepared template: absolute IRIs, short numbers, and times in UTC.

The general path writes a value as SPARQL (`jsap/terms.py`), and parses that text again. These values are already in
their final form, so both the text and the term follow directly.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from decimal import Decimal
from functools import partial
from typing import TypeAlias

from pyoxigraph import Literal, NamedNode

from triplewire.broker.update.canonical import is_canonical_number
from triplewire.broker.update.templates import parse_constant
from triplewire.broker.values.namespaces import XSD
from triplewire.jsap.terms import ForcedBinding, expand_iri

_TextAndTerm: TypeAlias = tuple[str, NamedNode | Literal]

_DATE_TIME = NamedNode(XSD + "dateTime")
_UTC_TIME_PATTERN = re.compile(
    r"([0-9]{4}-[0-9]{2}-[0-9]{2}T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9])(\.[0-9]{1,9}|)(?:Z|\+00:00)"
)
_DECIMAL = NamedNode(XSD + "decimal")


def choose_plain_converter(
    binding: ForcedBinding, namespaces: Mapping[str, str]
) -> Callable[[object], _TextAndTerm | None]:
    """Return a converter for a variable. It returns a value's SPARQL text and term, or None for the general path."""
    if binding.type == "uri":
        return partial(_convert_iri, namespaces)
    if binding.type == "literal" and binding.datatype and not binding.language:
        datatype = expand_iri(binding.datatype, namespaces)
        if datatype == XSD + "integer":
            return partial(_convert_number, {int}, NamedNode(datatype), f'"^^<{datatype}>')
        if datatype == XSD + "decimal":
            return partial(_convert_number, {int, Decimal}, NamedNode(datatype), f'"^^<{datatype}>')
        if datatype == _DATE_TIME.value:
            return _convert_time
    if binding.type == "literal" and not binding.datatype and not binding.language:
        return _convert_untyped
    return lambda _: None


def _convert_untyped(value: object) -> _TextAndTerm | None:
    if type(value) is datetime:
        return _convert_time(value)
    return _convert_number({Decimal}, _DECIMAL, f'"^^<{XSD}decimal>', value)


def _convert_time(value: object) -> _TextAndTerm | None:
    if type(value) is datetime and value.tzinfo is UTC:
        value = value.isoformat().replace("+00:00", "Z")
    if type(value) is not str or (match := _UTC_TIME_PATTERN.fullmatch(value)) is None:
        return None
    seconds, fraction = match.groups()
    try:
        datetime.fromisoformat(seconds)
    except ValueError:  # there is no such day
        return None
    return f'"{value}"^^<{XSD}dateTime>', Literal(f"{seconds}{fraction.rstrip('0.')}Z", datatype=_DATE_TIME)


def _convert_iri(namespaces: Mapping[str, str], value: object) -> _TextAndTerm | None:
    if type(value) is str and value.partition(":")[0] not in namespaces:
        text = f"<{value}>"
        try:
            return text, parse_constant(text)
        except ValueError:
            return None
    return None


def _convert_number(types: set[type], datatype: NamedNode, suffix: str, value: object) -> _TextAndTerm | None:
    if type(value) in types and is_canonical_number(text := str(value)):
        return f'"{text}{suffix}', Literal(text, datatype=datatype)
    return None
