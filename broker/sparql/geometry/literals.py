"""The conversion of geometry literals to CRS84, which is the only reference system that Oxigraph reads, and back."""

from __future__ import annotations

import re

from pyoxigraph import Literal, NamedNode

CRS84 = "http://www.opengis.net/def/crs/OGC/1.3/CRS84"
EPSG_4326 = "http://www.opengis.net/def/crs/EPSG/0/4326"  # CRS84 with the latitude first

_GEOSPARQL = "http://www.opengis.net/ont/geosparql#"
WKT_LITERAL = NamedNode(f"{_GEOSPARQL}wktLiteral")
_GEOJSON_LITERAL = NamedNode(f"{_GEOSPARQL}geoJSONLiteral")
_UNSUPPORTED_DATATYPES = frozenset(NamedNode(f"{_GEOSPARQL}{name}Literal") for name in ("gml", "kml", "dggs"))

_SYSTEM_PATTERN = re.compile(r"\s*+<([^<>\s]*+)>")
_POSITION_PATTERN = re.compile(r"(?<=[(,])\s*+([-+.0-9][^\s(),]*+)\s++([^\s(),]++)(?:\s++[-+.0-9][-+.0-9eE]*+){0,2}")
_DIMENSION_TAG_PATTERN = re.compile(r"(?i)(?:ZM|Z|M)(?=\s*+(?:\(|EMPTY))")
# The types of ISO 13249-3 that Oxigraph lacks, and an empty member, which has no type of its own.
_UNSUPPORTED_WKT_PATTERN = re.compile(r"(?i)\b(CIRCULARSTRING|[A-Z]{0,10}(?:CURVE|SURFACE)|TRIANGLE|TIN)|[(,]\s*+EMPTY")


class UnsupportedGeometryError(RuntimeError):
    """A function cannot be computed, although its geometries may be valid. Oxigraph's errors have the same base."""


def find_reference_system(term: object) -> str | None:
    """Return the IRI that a WKT literal starts with, or None if the term is no such literal."""
    if isinstance(term, Literal) and term.datatype == WKT_LITERAL and (match := _SYSTEM_PATTERN.match(term.value)):
        return match[1]
    return None


def convert_to_crs84(term: object) -> Literal | None:
    """Return a geometry in CRS84, or None if the term has no geometry's datatype. The result may be malformed.

    Raises:
        UnsupportedGeometryError: The geometry has an unsupported datatype or reference system.
    """
    if not isinstance(term, Literal):
        return None
    if term.datatype in _UNSUPPORTED_DATATYPES:
        raise UnsupportedGeometryError(f"geometries of the datatype {term.datatype} are not supported; use WKT")
    if term.datatype not in {WKT_LITERAL, _GEOJSON_LITERAL}:
        return None
    system = find_reference_system(term)
    if system not in {None, CRS84, EPSG_4326}:
        raise UnsupportedGeometryError(
            f"the reference system <{system:.100}> is not supported; convert the geometry to CRS84 or EPSG:4326"
        )
    text = _remove_reference_system(term)
    if not text:  # GeoSPARQL 1.1 defines an empty literal as an empty geometry
        return Literal("GEOMETRYCOLLECTION EMPTY", datatype=WKT_LITERAL)
    if term.datatype == _GEOJSON_LITERAL:
        return term
    text = _POSITION_PATTERN.sub(r"\2 \1" if system == EPSG_4326 else r"\1 \2", text)
    return Literal(_DIMENSION_TAG_PATTERN.sub("", text), datatype=WKT_LITERAL)


def convert_to_epsg_4326(geometry: Literal) -> Literal:
    """Convert a WKT literal from CRS84 to EPSG:4326."""
    text = _POSITION_PATTERN.sub(r"\2 \1", _remove_reference_system(geometry))
    return Literal(f"<{EPSG_4326}> {text}", datatype=WKT_LITERAL)


def reject_unsupported_type(geometry: Literal) -> None:
    """Raise `UnsupportedGeometryError` if a geometry that Oxigraph cannot read may still be valid."""
    if geometry.datatype == WKT_LITERAL and (match := _UNSUPPORTED_WKT_PATTERN.search(geometry.value)):
        raise UnsupportedGeometryError(f"WKT with {match[1] or 'an EMPTY member'} is not supported")


def _remove_reference_system(geometry: Literal) -> str:
    match = _SYSTEM_PATTERN.match(geometry.value)
    return geometry.value[match.end() if match else 0 :].strip()
