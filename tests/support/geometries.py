"""Geometries in SPARQL, and the evaluation of spatial functions as in a client's query."""

from __future__ import annotations

from functools import cache

from triplewire.broker.model import Query

from .clocked import PROLOGUE, ManualClockCore

GEO = """PREFIX geof: <http://www.opengis.net/def/function/geosparql/> PREFIX gsp: <http://www.opengis.net/ont/geosparql#>
    PREFIX uom: <http://www.opengis.net/def/uom/OGC/1.0/> PREFIX unit: <http://qudt.org/vocab/unit/> """
EPSG = "http://www.opengis.net/def/crs/EPSG/0/"


def wkt(text, code=None):
    return f'"<{EPSG}{code}> {text}"^^gsp:wktLiteral' if code else f'"{text}"^^gsp:wktLiteral'


YARD = wkt("POLYGON((10 59, 11 59, 11 60, 10 60, 10 59))")
INSIDE, OUTSIDE = wkt("POINT(10.5 59.5)"), wkt("POINT(12 59.5)")
PROJECTED = wkt("POINT(597000 6643000)", 25832)


@cache
def _get_empty_core():
    return ManualClockCore()


def request(core, query):
    """Return the rows of a client's query, with their counts."""
    return core.fresh(Query(f"{PROLOGUE} {GEO} {query}", is_request=True))


def evaluate_all(*expressions, where=""):
    """Return the text of each expression's value, or None."""
    columns = " ".join(f"({expression} AS ?x{index})" for index, expression in enumerate(expressions))
    (row,) = request(_get_empty_core(), f"SELECT {columns} {{ {where} }}")
    return [None if value is None else value.value for value in row]


def evaluate(expression):
    return evaluate_all(expression)[0]
