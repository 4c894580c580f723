"""The units of measures, by the names of the OGC and of QUDT."""

from __future__ import annotations

from collections.abc import Mapping

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.values.namespaces import XSD

from .errors import UnsupportedGeometryError

_OGC_NAMESPACE = "http://www.opengis.net/def/uom/OGC/1.0/"
METER, SQUARE_METER = NamedNode(f"{_OGC_NAMESPACE}metre"), NamedNode(f"{_OGC_NAMESPACE}square_metre")

_PREFIXES = {
    "ogc": (_OGC_NAMESPACE, "urn:ogc:def:uom:OGC:1.0:", "urn:ogc:def:uom:OGC::"),
    "epsg": ("http://www.opengis.net/def/uom/EPSG/0/", "urn:ogc:def:uom:EPSG::"),
    "qudt": ("http://qudt.org/vocab/unit/", "https://qudt.org/vocab/unit/"),
}


def _expand_names(sizes: Mapping[str, float]) -> dict[str, float]:
    sizes_by_iri: dict[str, float] = {}
    for names, size in sizes.items():
        for name in names.split():
            authority, _, code = name.partition(":")
            sizes_by_iri |= {prefix + code: size for prefix in _PREFIXES[authority]}
    return sizes_by_iri


METERS_BY_UNIT = _expand_names(
    {
        "qudt:MilliM": 0.001,
        "qudt:CentiM": 0.01,
        "ogc:metre ogc:meter epsg:9001 qudt:M": 1,
        "ogc:kilometre ogc:kilometer epsg:9036 qudt:KiloM": 1000,
        "qudt:FT": 0.3048,
        "qudt:YD": 0.9144,
        "qudt:MI": 1609.344,
        "qudt:MI_N": 1852,
    }
)
SQUARE_METERS_BY_UNIT = _expand_names(
    {
        "ogc:square_metre ogc:square_meter qudt:M2": 1,
        "ogc:hectare qudt:HA": 10_000,
        "ogc:square_kilometre ogc:square_kilometer qudt:KiloM2": 1_000_000,
        "qudt:FT2": 0.09290304,
        "qudt:AC": 4046.8564224,
        "qudt:MI2": 2_589_988.110336,
    }
)


def find_unit_size(unit: Term, sizes: Mapping[str, float]) -> float:
    """Look up a unit in one of the two tables. Raise `UnsupportedGeometryError` if it is missing."""
    is_iri = isinstance(unit, NamedNode) or (isinstance(unit, Literal) and unit.datatype.value == f"{XSD}anyURI")
    if is_iri and isinstance(unit, NamedNode | Literal) and unit.value in sizes:
        return sizes[unit.value]
    kind, example = ("length", METER) if sizes is METERS_BY_UNIT else ("area", SQUARE_METER)
    raise UnsupportedGeometryError(f"{unit!s:.100} is not a supported unit of {kind}, such as {example}")
