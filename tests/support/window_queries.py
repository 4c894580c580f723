"""Queries over the hot readings of the last minute. Each has the column ?s, and ?n is positive only during a peak."""

from __future__ import annotations

WINDOW_FORMS = {
    "not exists": "SELECT ?s (IF(NOT EXISTS { HOT }, 0, 1) AS ?n) { SENSOR }",
    "mean": "SELECT ?s (AVG(?v) AS ?n) { SENSOR READING RECENT } GROUP BY ?s",
    "optional": "SELECT ?s (COALESCE(?v, 0) AS ?n) { SENSOR OPTIONAL { HOT } }",
    "sum": "SELECT ?s (SUM(?v) AS ?n) { SENSOR READING RECENT } GROUP BY ?s",
    "maximum": "SELECT ?s (MAX(?v) AS ?n) { SENSOR READING RECENT } GROUP BY ?s",
    "rows": "SELECT ?s (?v AS ?n) { SENSOR READING RECENT }",
    "distinct": "SELECT DISTINCT ?s (1 AS ?n) { SENSOR HOT }",
    "nested distinct": "SELECT ?s (1 AS ?n) { { SELECT DISTINCT ?s { SENSOR HOT } } }",
    "exists": "SELECT ?s (1 AS ?n) { SENSOR FILTER EXISTS { HOT } }",
    "own limit": "SELECT ?s (1 AS ?n) { SENSOR ?s :limit ?max FILTER EXISTS { READING RECENT FILTER(?v > ?max) } }",
    "optional count": "SELECT ?s (COUNT(?o) AS ?n) { SENSOR OPTIONAL { HOT } } GROUP BY ?s",
    "optional sum": "SELECT ?s (SUM(COALESCE(?v, 0e0)) AS ?n) { SENSOR OPTIONAL { HOT } } GROUP BY ?s",
    "minus": "SELECT ?s (1 AS ?n) { ?s :in :room1 MINUS { SENSOR FILTER NOT EXISTS { HOT } } }",
}
_READING = "?o :by ?s ; :at ?t ; :v ?v ."
_CUTOFF = "NOW() - 'PT1M'^^xsd:duration"
_PLAIN = {"SENSOR": "?s :in :room1 .", "READING": _READING, "RECENT": f"FILTER(?t > {_CUTOFF})"}
WINDOW_SPELLINGS = {
    "plain": {},
    "graph": {"READING": f"GRAPH :g1 {{ {_READING} }}"},
    "any graph": {"READING": f"GRAPH ?g {{ {_READING} }}"},
    "all in a graph": {"WHERE": "GRAPH :g1"},
    "all in any graph": {"WHERE": "GRAPH ?g"},
    "merged graphs": {"FROM": "FROM :g1 FROM :g2"},
    "outer bind": {"SENSOR": f"BIND({_CUTOFF} AS ?since) ?s :in :room1 .", "RECENT": "FILTER(?t >= ?since)"},
    "inner bind": {"RECENT": f"BIND({_CUTOFF} AS ?since) FILTER(?since < xsd:dateTime(?t))"},
    "age": {"RECENT": "BIND(NOW() - ?t AS ?age) FILTER(?age <= 'PT1M'^^xsd:duration && ?t <= NOW())"},
    "constant sensor": {"READING": _READING.replace("?s", ":s1")},
    "constant property": {"READING": f"?o :of :heat . {_READING}"},
    "watch list": {"SENSOR": "VALUES ?s { :s1 :s3 }"},
    "inverse link": {"READING": "?s :made ?o . ?o a :Reading ; :at ?t ; :v ?v ."},
}


def write_window_query(form, spelling):
    """Return the text of a query, given keys of `WINDOW_FORMS` and `WINDOW_SPELLINGS`."""
    parts = _PLAIN | WINDOW_SPELLINGS[spelling]
    text = WINDOW_FORMS[form].replace("HOT", "READING RECENT FILTER(?v > 0)")
    start, end = text.index("?n) {") + len("?n) "), text.rindex("}") + 1
    where = f"{{ {parts['WHERE']} {text[start:end]} }}" if "WHERE" in parts else text[start:end]
    text = f"{text[:start]} {parts.get('FROM', '')} {where} {text[end:]}"
    for name in _PLAIN:
        text = text.replace(name, parts[name])
    return text


def list_reading_triples(name, sensor, time, value):
    """Return the triples of a reading, for all spellings."""
    properties = [f":by {sensor}", f":at {time}", f":v {value}", ":of :heat", "a :Reading"]
    return [f"{sensor} :made {name}", *(f"{name} {pair}" for pair in properties)]
