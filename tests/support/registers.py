"""A small register, and helpers that list the facts that a mapping gives."""

from __future__ import annotations

from triplewire.clients.historic.plain.preview import map_all_rows
from triplewire.clients.historic.register import Register

STATIONS_MAPPING = """
base = "http://example.org/"
register = "register/stations"

[source]
path = "stations.csv"

[[description]]
sensor = { column = "id" }
type = "Station"
label = "name"
latitude = "lat"
longitude = "lon"

[description.properties]
id = { column = "id", datatype = "string" }
capacity = { column = "capacity", datatype = "integer" }
area = { thing = { template = "area/{area}" } }
"""
STATIONS_HEADER = "id,name,lat,lon,capacity,area\n"


def list_facts(mapping):
    """Return the short texts of each thing's values by the local names of their properties, and the rejections."""
    result = map_all_rows(mapping)
    register = Register.from_quads(mapping, result.quads)
    facts = {
        register.shorten(thing): {
            predicate[1:-1].replace("#", "/").rpartition("/")[2]: " ".join(map(_abbreviate, values))
            for predicate, values in properties.items()
            if not predicate.startswith("<urn:triplewire:")
        }
        for thing, properties in register.facts_by_thing.items()
    }
    return facts, result.rejections


def _abbreviate(term):
    """Write `"7"^^<...#integer>` as `7^integer`, a string without its quotes, and an IRI without the base."""
    text, typed, datatype = term.rpartition('"^^<')
    if typed:
        return f"{text[1:]}^{datatype[:-1].rpartition('#')[2]}"
    return term[1:-1] if term.startswith('"') else term.replace("http://example.org/", "")
