"""The geometries for which Oxigraph's spatial functions can give a wrong value.

A geometry is *irregular* if it is a collection, or has a longitude beyond 180 degrees or a latitude beyond 90. Lines
are the second kind. Both are recognized by their text. A false alarm only costs time, because `sparql.geometry` then
computes the value.
"""

from __future__ import annotations

import re

from pyoxigraph import Literal, NamedNode

GEOSPARQL = "http://www.opengis.net/ont/geosparql#"
WKT_LITERAL = NamedNode(f"{GEOSPARQL}wktLiteral")
GEOJSON_LITERAL = NamedNode(f"{GEOSPARQL}geoJSONLiteral")
IRREGULARITY_FUNCTION = NamedNode("urn:x-triplewire:is-irregular-geometry")
GEOMETRY_DATATYPES = frozenset({WKT_LITERAL.value, GEOJSON_LITERAL.value})

_SPACE, _DIGITS = r"[ \t\r\n]", "[-+.0-9eE]"
_OVER_180 = r"[-+]?0*(?:180\.0*[1-9]|18[1-9]|19[0-9]|[2-9][0-9][0-9]|[1-9][0-9][0-9][0-9])"
_OVER_90 = r"[-+]?0*(?:90\.0*[1-9]|9[1-9]|[1-9][0-9][0-9])"
# Python and Oxigraph read these expressions alike. Each follows the characters of which any match has one.
_IRREGULAR_REGEXES = {
    "(,": rf"[(,]{_SPACE}*(?:{_OVER_180}{_DIGITS}*{_SPACE}+{_DIGITS}|{_DIGITS}+{_SPACE}+{_OVER_90})",  # WKT
    "[": rf"\[{_SPACE}*(?:{_OVER_180}|{_DIGITS}+{_SPACE}*,{_SPACE}*{_OVER_90})",  # GeoJSON
    "eE": r"[.0-9][eE]\+?[0-9]",
    "cC": "[cC][oO][lL][lL]",
    "\\": r"\\",  # an escape in JSON, or in the document that has the literal
}
_IRREGULAR_REGEX = "|".join(_IRREGULAR_REGEXES.values())
# Python would try all alternatives at each character of a long geometry.
_IRREGULAR_PATTERNS = [(characters, re.compile(regex)) for characters, regex in _IRREGULAR_REGEXES.items()]
# A quick way to recognize the most frequent geometry. It does not match all regular points.
_REGULAR_POINT_PATTERN = re.compile(r"POINT ?\(-?(?:1[0-7][0-9]|[0-9]{1,2})(?:\.[0-9]*)? -?[0-8]?[0-9](?:\.[0-9]*)?\)")
_DATATYPE_PATTERN = re.compile(re.escape(f"^^<{GEOSPARQL}").encode())


def is_irregular(text: str) -> bool:
    """Check whether the text of a geometry may be irregular."""
    if _REGULAR_POINT_PATTERN.fullmatch(text):
        return False
    for characters, pattern in _IRREGULAR_PATTERNS:
        if any(character in text for character in characters) and pattern.search(text):
            return True
    return False


def has_line(text: str) -> bool:
    """Check whether the text of a geometry may have a line."""
    return "LINE" in text.upper()


def may_have_unusual_geometry(data: bytes) -> bool:
    """Check whether SPARQL or an RDF document may have an irregular geometry or a line, before `^^` and a full IRI."""
    for match in _DATATYPE_PATTERN.finditer(data):
        end = match.start() - 1
        start = data.rfind(b'"', 0, max(end, 0))
        if start < 1 or data[end] != ord('"') or data[start - 1] in b'"\\':
            return True  # the string has another spelling, or may have begun before `data`
        text = data[start + 1 : end].decode(errors="replace")
        if is_irregular(text) or has_line(text):
            return True
    return False


def format_irregularity_test(*operands: str) -> str:
    """Return SPARQL that checks whether any operand `is_irregular`. It has one REGEX, which is slow to compile."""
    texts = ", ".join(f"STR({operand})" for operand in operands)
    return f"REGEX(CONCAT({texts}), {Literal(_IRREGULAR_REGEX)})"


def format_test_of_new_geometry(operand: str) -> str:
    """Return the same test for a geometry that the query creates, which is usually a point.

    A subscription evaluates few rows at a time, and would spend most of that time on compiling the full expression.
    The evaluation must have `IRREGULARITY_FUNCTION`.
    """
    is_regular_point = f"REGEX(STR({operand}), {Literal(f'^{_REGULAR_POINT_PATTERN.pattern}$')})"
    return f"IF({is_regular_point}, false, {IRREGULARITY_FUNCTION}({operand}))"


def check_irregularity(term: object) -> Literal:
    """Compute `IRREGULARITY_FUNCTION`."""
    return Literal(isinstance(term, Literal) and is_irregular(term.value))


def format_line_test(operand: str) -> str:
    """Return SPARQL that does the same as `has_line`."""
    return f'CONTAINS(UCASE(STR({operand})), "LINE")'
