"""The vocabulary of a building with sensors, and random data in it."""

from __future__ import annotations

from dataclasses import dataclass
from random import Random

PROLOGUE = """PREFIX : <http://example.org/>
PREFIX afn: <http://jena.apache.org/ARQ/function#>
PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#>
PREFIX xsd: <http://www.w3.org/2001/XMLSchema#>
"""
RESOURCES = {
    "room": [f":room{n}" for n in range(4)],
    "floor": [":floor0", ":floor1"],
    "sensor": [f":sensor{n}" for n in range(5)],
    "observation": [f":obs{n}" for n in range(9)],
    "class": [":Point", ":Sensor", ":Meter", ":Thermometer"],
    "graph": [":north", ":south", ":archive"],
}

# A store may or may not remember empty graphs (SPARQL 1.1 Update, 3.2), so no graph is ever left empty.
GRAPH_MARKERS = " ".join(f"GRAPH {graph} {{ :dataset :note true }}" for graph in RESOURCES["graph"])


@dataclass(frozen=True)
class Property:
    """Predicate, with the kinds of its subjects and objects."""

    subject: str
    name: str
    object: str


PROPERTIES = [
    Property("floor", ":level", "integer"),
    Property("room", ":partOf", "floor"),
    Property("room", ":adjacentTo", "room"),
    Property("room", "rdfs:label", "label"),
    Property("room", ":area", "decimal"),
    Property("room", ":capacity", "integer"),
    Property("room", ":opensAt", "time"),
    Property("room", ":occupied", "boolean"),
    Property("sensor", "a", "class"),
    Property("sensor", ":in", "room"),
    Property("sensor", ":feeds", "sensor"),
    Property("sensor", ":serial", "string"),
    Property("sensor", ":installed", "date"),
    Property("sensor", ":interval", "dayTimeDuration"),
    Property("sensor", ":warranty", "yearMonthDuration"),
    Property("sensor", ":gain", "float"),
    Property("sensor", ":calibration", "calibration"),
    Property("calibration", ":offset", "decimal"),
    Property("observation", ":by", "sensor"),
    Property("observation", ":time", "dateTime"),
    Property("observation", ":celsius", "decimal"),
    Property("observation", ":power", "double"),
    Property("observation", ":flow", "quarters"),
    Property("observation", ":pulses", "integer"),
    Property("observation", ":value", "reading"),
    Property("observation", ":payload", "payload"),
    Property("class", "rdfs:subClassOf", "class"),
]
INTEGER_TYPES = ["int", "long", "short", "unsignedByte", "nonNegativeInteger"]
STRINGS = [
    "AHU-01",
    "ahu-02",
    "VAV_2.13",
    "T 101",
    "Küche",
    "Straße 5",
    "",
    " lab ",
    "a/b?c=d&e",
    "21 °C",
    "温度",
    "x\\ny",
]
LABELS = ['"Kitchen"@en', '"Küche"@de', '"Lab 2"@en-GB', '"lab"@en', '"Office 🏢"', '"Lab"', '"Salle à manger"@fr']
PAYLOADS = [
    *["21.5", "-3", "007", "1e3", "2.50", "+4", ".5", "0", "1", "true", "false", "NaN", "n/a", "", "21,5", " 12 "],
    *["2026-03-29T01:30:00Z", "2026-03-29T03:30:00.250+02:00", "2026-03-29 01:30:00", "2026-02-28", "2026-02-30"],
    *["08:30:00", "PT15M", "P1Y"],
]
DAYS = ["2024-02-29", "2025-12-31", "2026-01-01", "2026-01-31", "2026-03-29", "2026-03-29", "2026-03-30"]
CLOCK_TIMES = ["00:00:00", "01:30:00", "08:15:30", "12:00:00", "12:00:00.5", "17:45:10.250", "23:59:59"]
ZONES = ["Z", "Z", "Z", "Z", "+00:00", "+01:00", "+02:00", "-05:00", "+05:30"]
DAY_TIME_DURATIONS = [
    "PT30S",
    "PT0.5S",
    "PT5M",
    "PT15M",
    "PT90M",
    "PT1H",
    "PT60M",
    "PT36H",
    "P1D",
    "P7D",
    "-PT10M",
    "PT0S",
]
YEAR_MONTH_DURATIONS = ["P1M", "P6M", "P1Y", "P18M", "P2Y", "-P1M"]


def draw_term(random: Random, kind: str) -> str:
    """Draw a constant of a kind, in SPARQL syntax."""
    if kind in RESOURCES:
        return random.choice(RESOURCES[kind])
    if kind == "reading":
        return '"n/a"' if random.random() < 0.05 else draw_term(random, random.choice(_READING_KINDS))
    return _LITERALS[kind](random)


def draw_triples(random: Random, kind: str, subject: str) -> list[str]:
    """Describe a resource. Some of its properties are missing, and some have two values."""
    triples = []
    for property_ in PROPERTIES:
        if property_.subject == kind:
            for _ in range(random.choices([0, 1, 2], [2, 12, 1])[0]):
                if property_.object == "calibration":
                    value = f"[ :offset {draw_term(random, 'decimal')} ]"
                else:
                    value = draw_term(random, property_.object)
                triples.append(f"{subject} {property_.name} {value} .")
    return triples


def draw_dataset(random: Random) -> str:
    """Draw the quads of a building. Each named graph has a part of the default graph, and some triples of its own."""
    resources = [(kind, name) for kind, names in RESOURCES.items() for name in names]
    descriptions = [draw_triples(random, *resource) for resource in resources]
    blocks = [" ".join(triples) for triples in descriptions]
    for graph in RESOURCES["graph"]:
        copies = [triple for triples in random.sample(descriptions, 11) for triple in triples if random.random() < 0.8]
        own = draw_triples(random, *random.choice(resources))
        blocks.append(f"GRAPH {graph} {{ {' '.join(copies + own)} }}")
    return "\n".join([*blocks, GRAPH_MARKERS])


def _draw_integer(random: Random) -> str:
    if random.random() < 0.3:
        return f'"{random.choice([random.randint(0, 5), random.randint(0, 120)])}"^^xsd:{random.choice(INTEGER_TYPES)}'
    return str(
        random.choice([random.randint(0, 5), random.randint(-10, 100), random.choice([0, 9, 32, 60, 1000, 3600])])
    )


def _draw_decimal(random: Random) -> str:
    if random.random() < 0.25:
        return random.choice(
            ["0.0", "1.8", "0.5", "2.5", "-2.5", "-0.4", "22.0", "273.15", "0.001", "0.277777777777778"]
        )
    return f"{random.uniform(-5, 40):.{random.choice([1, 1, 2])}f}"


def _draw_double(random: Random) -> str:
    if random.random() < 0.2:
        return random.choice(["0e0", "1e3", "1.5E-7", "2.5e0", "-2.5e0", "3.6e6", '"22"^^xsd:double'])
    return f"{random.uniform(-5, 90):.1f}e0"


def _draw_zone(random: Random, local_share: float) -> str:
    return "" if random.random() < local_share else random.choice(ZONES)


def _draw_date_time(random: Random) -> str:
    zone = _draw_zone(random, 0.06)
    datatype = "dateTimeStamp" if zone and random.random() < 0.3 else "dateTime"
    return f'"{random.choice(DAYS)}T{random.choice(CLOCK_TIMES)}{zone}"^^xsd:{datatype}'


def _draw_day_time_duration(random: Random) -> str:
    return f'"{random.choice(DAY_TIME_DURATIONS)}"^^xsd:{random.choice(["dayTimeDuration"] * 3 + ["duration"])}'


_READING_KINDS = ["integer", "decimal", "decimal", "double", "float"]
_LITERALS = {
    "integer": _draw_integer,
    "decimal": _draw_decimal,
    "double": _draw_double,
    "float": lambda random: f'"{random.uniform(-2, 30):.1f}"^^xsd:float',
    # Sums of these doubles are exact, and so do not depend on the order of the terms.
    "quarters": lambda random: f"{random.randint(-8, 120) / 4}e0",
    "boolean": lambda random: random.choice(["true", "false", "true", "false", '"1"^^xsd:boolean']),
    "string": lambda random: f'"{random.choice(STRINGS)}"',
    "label": lambda random: random.choice(LABELS),
    "payload": lambda random: f'"{random.choice(PAYLOADS)}"',
    "dateTime": _draw_date_time,
    "date": lambda random: f'"{random.choice(DAYS)}{_draw_zone(random, 0.85)}"^^xsd:date',
    "time": lambda random: f'"{random.choice(CLOCK_TIMES)}{_draw_zone(random, 0.85)}"^^xsd:time',
    "dayTimeDuration": _draw_day_time_duration,
    "yearMonthDuration": lambda random: f'"{random.choice(YEAR_MONTH_DURATIONS)}"^^xsd:yearMonthDuration',
}
