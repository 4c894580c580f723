"""Warnings about the literals in RDF files that the store changes, or cannot compare.

Oxigraph's bulk loader shows no quads to Python, and the store forgets a derived datatype. So the files are read again.
A quick search of the bytes rules out most files, and the others are parsed only until an example is found.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple

from pyoxigraph import Literal, RdfFormat, parse

from triplewire.broker.rdf_files import RdfFile
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import INTEGER_DATATYPES

_SCAN_BYTES = 1 << 20
_OVERLAP_BYTES = 200  # for a match across two blocks
_STORED_TYPE_NAMES = dict.fromkeys(INTEGER_DATATYPES - {XSD + "integer"}, "integer") | {
    XSD + "dateTimeStamp": "dateTime"
}
_CHANGED_NAMES = "|".join(datatype.removeprefix(XSD) for datatype in _STORED_TYPE_NAMES)
_LONG_FRACTION = r"\.[0-9]{18}0*+[1-9]"


class _Check(NamedTuple):
    """A kind of literal: patterns that a file with one must match, and a function that returns its warning or ''."""

    turtle_pattern: str
    xml_or_json_pattern: str
    describe: Callable[[Literal], str]


def _describe_long_decimal(literal: Literal) -> str:
    if literal.datatype.value != XSD + "decimal" or not re.search(_LONG_FRACTION, literal.value):
        return ""
    return (
        f"decimals with more than 18 digits after the point, such as {literal.value!r:.60}, cannot be compared or "
        "added, so FILTER drops them and SUM has no value; round them, or use xsd:double"
    )


def _describe_changed_type(literal: Literal) -> str:
    datatype = literal.datatype.value
    if datatype not in _STORED_TYPE_NAMES:
        return ""
    return (
        f"derived datatypes are not kept: xsd:{datatype.removeprefix(XSD)}, for example, is stored and exported as "
        f"xsd:{_STORED_TYPE_NAMES[datatype]}"
    )


_CHECKS = (
    _Check(_LONG_FRACTION, _LONG_FRACTION, _describe_long_decimal),
    _Check(
        rf"\^\^\s*+(?:<{XSD}|[\w.-]*+:)(?:{_CHANGED_NAMES})\b",
        rf"[#:;](?:{_CHANGED_NAMES})[\"']",
        _describe_changed_type,
    ),
)


def find_literal_warnings(formats: Mapping[RdfFile, RdfFormat]) -> Iterator[str]:
    """Yield at most one warning for each kind of literal in some valid files, with the first file that has one."""
    remaining_checks = list(_CHECKS)
    for file, format_ in formats.items():
        if suspected_checks := _search_bytes(file, format_, remaining_checks):
            for check, warning in _find_examples(file, format_, suspected_checks):
                remaining_checks.remove(check)
                yield f"{file.name}: {warning}"


def _search_bytes(file: RdfFile, format_: RdfFormat, checks: list[_Check]) -> list[_Check]:
    """Return the checks whose patterns occur in a file."""
    is_turtle = format_ not in {RdfFormat.RDF_XML, RdfFormat.JSON_LD}
    unmatched = {check: (check.turtle_pattern if is_turtle else check.xml_or_json_pattern).encode() for check in checks}
    with file.open() as source:
        text = b""
        while unmatched and (block := source.read(_SCAN_BYTES)):
            text = text[-_OVERLAP_BYTES:] + block
            unmatched = {check: pattern for check, pattern in unmatched.items() if not re.search(pattern, text)}
    return [check for check in checks if check not in unmatched]


def _find_examples(file: RdfFile, format_: RdfFormat, checks: list[_Check]) -> Iterator[tuple[_Check, str]]:
    with file.open_for_parser(format_) as source:
        for quad in parse(source, format_, base_iri=file.base_iri):
            if isinstance(literal := quad.object, Literal):
                for check in checks:
                    if warning := check.describe(literal):
                        yield check, warning
                        checks = [other for other in checks if other is not check]
                if not checks:
                    return
