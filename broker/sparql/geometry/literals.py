"""The conversion of geometry literals to CRS84, which is the only reference system that Oxigraph reads."""

from __future__ import annotations

import json
import re

from pyoxigraph import Literal, NamedNode

from triplewire.broker.sparql.oxigraph.geometries import GEOJSON_LITERAL, GEOSPARQL, WKT_LITERAL

from .errors import InvalidGeometryError, UnsupportedGeometryError

CRS84 = "http://www.opengis.net/def/crs/OGC/1.3/CRS84"
EPSG_4326 = "http://www.opengis.net/def/crs/EPSG/0/4326"  # CRS84 with the latitude first

_UNSUPPORTED_DATATYPES = frozenset(NamedNode(f"{GEOSPARQL}{name}Literal") for name in ("gml", "kml", "dggs"))

_SYSTEM_PATTERN = re.compile(r"\s*+<([^<>\s]*+)>")
# The OGC names a system by an authority, a version and a code, in a URL or in a URN.
_SYSTEM_NAME_PATTERN = re.compile(
    r"(?i)(?:https?://www\.opengis\.net/def/crs/|urn:ogc:def:crs:)([a-z]++)[/:][0-9.]*+[/:]([a-z0-9]++)"
)
_SYSTEMS_BY_CODE = {("OGC", "CRS84"): CRS84, ("EPSG", "4326"): EPSG_4326}
_POSITION_PATTERN = re.compile(r"(?<=[(,])\s*+([-+.0-9][^\s(),]*+)\s++([^\s(),]++)((?:\s++[-+.0-9][-+.0-9eE]*+){0,2})")
_DIMENSION_TAG_PATTERN = re.compile(r"(?i)(?:ZM|Z|M)(?=\s*+(?:\(|EMPTY))")
_GEOJSON_POSITION_PATTERN = re.compile(r'"coordinates"\s*+:[\s\[]++([^\]]*+)')
# The types of ISO 13249-3 that Oxigraph lacks, and an empty member, which has no type of its own.
_UNSUPPORTED_WKT_PATTERN = re.compile(r"(?i)\b(CIRCULARSTRING|[A-Z]{0,10}(?:CURVE|SURFACE)|TRIANGLE|TIN)|[(,]\s*+EMPTY")


def find_system_iri(term: object) -> str | None:
    """Return the IRI that a WKT literal starts with, or None if the term is no such literal."""
    if isinstance(term, Literal) and term.datatype == WKT_LITERAL and (match := _SYSTEM_PATTERN.match(term.value)):
        return match[1]
    return None


def find_reference_system(geometry: Literal) -> str:
    """Return `CRS84` or `EPSG_4326`, however a geometry spells it. Raise `UnsupportedGeometryError` for any other."""
    iri = find_system_iri(geometry)
    if iri is None:
        return CRS84
    match = _SYSTEM_NAME_PATTERN.fullmatch(iri)
    if match and (system := _SYSTEMS_BY_CODE.get((match[1].upper(), match[2].upper()))):
        return system
    raise UnsupportedGeometryError(
        f"the reference system <{iri:.100}> is not supported; convert the geometry to CRS84 or EPSG:4326"
    )


def convert_to_crs84(term: object) -> Literal | None:
    """Return a geometry in CRS84, or None if the term has no geometry's datatype. The result may be malformed.

    Raises:
        UnsupportedGeometryError: The geometry has an unsupported datatype or reference system.
    """
    if not isinstance(term, Literal):
        return None
    datatype = term.datatype
    if datatype in _UNSUPPORTED_DATATYPES:
        raise UnsupportedGeometryError(f"geometries of the datatype {datatype} are not supported; use WKT")
    if datatype not in {WKT_LITERAL, GEOJSON_LITERAL}:
        return None
    system = find_reference_system(term)
    text = _remove_reference_system(term)
    if not text:  # GeoSPARQL 1.1 defines an empty literal as an empty geometry
        return Literal("GEOMETRYCOLLECTION EMPTY", datatype=WKT_LITERAL)
    if datatype == GEOJSON_LITERAL:
        return term
    text = _POSITION_PATTERN.sub(r"\2 \1" if system == EPSG_4326 else r"\1 \2", text)
    return Literal(_DIMENSION_TAG_PATTERN.sub("", text), datatype=WKT_LITERAL)


def list_axes(geometry: Literal) -> str:
    """Return "XY", "XYZ", "XYM" or "XYZM" for a well-formed geometry."""
    text = _remove_reference_system(geometry)
    if geometry.datatype == GEOJSON_LITERAL:
        position = _GEOJSON_POSITION_PATTERN.search(text)
        return "XYZ" if position and len(json.loads(f"[{position[1]}]")) > 2 else "XY"
    if tag := _DIMENSION_TAG_PATTERN.search(text):
        return f"XY{tag[0].upper()}"
    position = _POSITION_PATTERN.search(text)
    return "XY" + "ZM"[: len(position[3].split()) if position else 0]


def explain_unreadable(geometry: Literal) -> InvalidGeometryError | UnsupportedGeometryError:
    """Return the error for a geometry in CRS84 that Oxigraph cannot read."""
    if geometry.datatype == WKT_LITERAL and (match := _UNSUPPORTED_WKT_PATTERN.search(geometry.value)):
        return UnsupportedGeometryError(f"WKT with {match[1] or 'an EMPTY member'} is not supported")
    return InvalidGeometryError("the geometry is malformed")


def _remove_reference_system(geometry: Literal) -> str:
    match = _SYSTEM_PATTERN.match(geometry.value)
    return geometry.value[match.end() if match else 0 :].strip()
