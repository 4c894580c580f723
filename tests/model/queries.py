"""Queries to subscribe to, each with a function of the visible quads and the time that returns its rows."""

from __future__ import annotations

from collections import Counter

from .rdf import DEFAULT, TYPE, parse_time
from .triggers import find_hot_sensors

UNBOUND = ""

QUERIES = {
    "SELECT ?s ?p ?o { ?s ?p ?o }": lambda view, _: [quad[:3] for quad in view.quads if quad[3] == DEFAULT],
    "SELECT ?g (COUNT(*) AS ?n) { GRAPH ?g { ?s ?p ?o } FILTER(?s != ?g) } GROUP BY ?g": lambda view, _: [
        (graph, str(n)) for graph, n in Counter(g for s, _, _, g in view.quads if g not in {DEFAULT, s}).items()
    ],
    "SELECT ?node ?shape { GRAPH tw:report { ?r sh:focusNode ?node ; sh:sourceShape ?shape } }": lambda view, _: [
        (node, shape)
        for result, node in view.pairs("sh:focusNode", "tw:report")
        for shape in view.objects(result, "sh:sourceShape", "tw:report")
    ],
    "SELECT ?s ?room ?t { ?s a :Sensor ; :in ?room ; :temperature ?t FILTER(?t > 30) }": lambda view, _: (
        find_hot_sensors(view)
    ),
    "SELECT ?room (COUNT(*) AS ?n) { ?alarm :alarmIn ?room } GROUP BY ?room": lambda view, _: [
        (room, str(n)) for room, n in Counter(room for _, room in view.pairs(":alarmIn")).items()
    ],
    "SELECT ?s ?room { ?s a :Sensor OPTIONAL { ?s :in ?room } FILTER NOT EXISTS { ?s a :Faulty } }": lambda view, _: [
        (sensor, room)
        for sensor in set(view.subjects(TYPE, ":Sensor")).difference(view.subjects(TYPE, ":Faulty"))
        for room in view.objects(sensor, ":in") or [UNBOUND]
    ],
    "SELECT ?o ?value { GRAPH :m { ?o sosa:hasResult/qudt:value ?value } }": lambda view, _: [
        (observation, value)
        for observation, result in view.pairs("sosa:hasResult", ":m")
        for value in view.objects(result, "qudt:value", ":m")
    ],
    "SELECT ?o { ?o sosa:resultTime ?t FILTER(?t > NOW() - 'PT15S'^^xsd:dayTimeDuration) }": lambda view, now_s: [
        (observation,) for observation, time in view.pairs("sosa:resultTime") if (parse_time(time) or 0) > now_s - 15
    ],
}
