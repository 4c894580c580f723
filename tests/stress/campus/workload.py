"""The data, updates and queries of the endurance run."""

from __future__ import annotations

import random
import time
from datetime import UTC, datetime

BUILDING_COUNT, FLOOR_COUNT, ZONE_COUNT, SENSOR_COUNT = 4, 20, 200, 2000
ALARM_THRESHOLD = 980  # as in broker.toml
# Observations follow the clock and not the requests, so the dataset has the same size on a fast and a slow machine.
OBSERVATIONS_PER_S = 30

_READINGS = "$zone ex:hasPoint ?s . ?s ex:value ?v"
_OBSERVATIONS = "?o sosa:madeBySensor ?s ; sosa:hasSimpleResult ?v ; sosa:resultTime ?t"
_FLOOR_READINGS = "?z ex:partOf $floor ; ex:hasPoint ?s . ?s ex:value ?v"
SUBSCRIPTIONS = {
    "value": "SELECT ?v { $sensor ex:value ?v }",
    "threshold": "SELECT ?s ?v { ?s ex:value ?v FILTER(?v > $limit) }",
    "join": f"SELECT ?s ?v {{ {_READINGS} }}",
    "join of observations": f"SELECT ?s ?t ?v {{ $zone ex:hasPoint ?s . {_OBSERVATIONS} }}",
    "inferred class": f"SELECT ?s ?v {{ {_READINGS} ; a ex:Sensor }}",
    "inferred alarms": "SELECT ?a ?s { ?a a ex:Event ; ex:sensor ?s . ?z ex:hasPoint ?s ; ex:partOf $floor }",
    "optional": f"SELECT ?s ?v ?a {{ {_READINGS} OPTIONAL {{ ?s ex:openAlarm ?a }} }}",
    "union": "SELECT ?s ?x { $zone ex:hasPoint ?s { ?s ex:openAlarm ?x } UNION { ?s ex:offline ?x } }",
    "distinct": "SELECT DISTINCT ?z { ?z ex:hasPoint ?s . ?s ex:value ?v FILTER(?v > $limit) }",
    "mean": f"SELECT (AVG(?v) AS ?mean) (COUNT(*) AS ?n) {{ {_READINGS} }}",
    "groups": f"SELECT ?z (MIN(?v) AS ?low) (MAX(?v) AS ?high) {{ {_FLOOR_READINGS} }} GROUP BY ?z",
    "having": f"SELECT ?z (SUM(?v) AS ?sum) {{ {_FLOOR_READINGS} }} GROUP BY ?z HAVING(SUM(?v) > 5 * $limit)",
    "subquery": f"SELECT ?s {{ {_READINGS} {{ SELECT (MAX(?w) AS ?v) {{ $zone ex:hasPoint/ex:value ?w }} }} }}",
    "ranking": f"SELECT ?s ?v {{ {_FLOOR_READINGS} }} ORDER BY DESC(?v) ?s LIMIT 3",
    "latest": f"SELECT ?o ?v {{ $zone ex:hasPoint ?s . {_OBSERVATIONS} }} ORDER BY DESC(?t) ?o LIMIT 1",
    "not exists": "SELECT ?s { $zone ex:hasPoint ?s FILTER NOT EXISTS { ?o sosa:madeBySensor ?s } }",
    "minus": "SELECT ?s { $zone ex:hasPoint ?s MINUS { ?s ex:offline true } }",
    "path": "SELECT ?z { ?z ex:partOf+ $building }",
    "path and join": "SELECT ?s { ?z ex:partOf* $building ; ex:hasPoint ?s . ?s ex:openAlarm ?a }",
    "window": f"""SELECT (COUNT(*) AS ?n) (SUM(?v) AS ?sum) {{
        $zone ex:hasPoint ?s . {_OBSERVATIONS} FILTER(?t > NOW() - "PT$secondsS"^^xsd:duration) }}""",
    "silence": """SELECT ?s { $zone ex:hasPoint ?s FILTER NOT EXISTS {
        ?o sosa:madeBySensor ?s ; sosa:resultTime ?t FILTER(?t > NOW() - "PT$secondsS"^^xsd:duration) } }""",
    "counter": "SELECT ?door ?n { ?door ex:entranceOf $building ; ex:count ?n }",
    "ask": f"ASK {{ {_READINGS} FILTER(?v > $limit) }}",
    "construct": f"CONSTRUCT {{ $zone ex:reads ?v }} WHERE {{ {_READINGS} }}",
}
_QUERIES = [SUBSCRIPTIONS[kind] for kind in ("value", "join", "mean", "latest")]


def format_initial_data() -> str:
    """Return the update that describes the campus."""
    statements = ["ex:Thermometer rdfs:subClassOf ex:Sensor", "ex:Alarm rdfs:subClassOf ex:Event"]
    for floor in range(FLOOR_COUNT):
        building = f"ex:b{floor % BUILDING_COUNT}"
        statements.append(f"ex:f{floor} ex:partOf {building} . ex:door{floor} ex:entranceOf {building}")
    statements += [f"ex:z{zone} ex:partOf ex:f{zone % FLOOR_COUNT}" for zone in range(ZONE_COUNT)]
    statements += [
        f"ex:z{sensor % ZONE_COUNT} ex:hasPoint ex:s{sensor} . ex:s{sensor} a ex:Thermometer ; ex:value 0"
        for sensor in range(SENSOR_COUNT)
    ]
    return f"INSERT DATA {{ {' . '.join(statements)} }}"


class CampusWorkload:
    """Source of random requests, which remembers what its updates must leave in the dataset.

    Attributes:
        values: The value of each sensor, by its number.
        opening_count: How often the doors have been opened.
        changed_sensors: The sensors that have a reading in the latest result of `make_updates`.
    """

    def __init__(self, rng: random.Random, values: dict[int, int], opening_count: int) -> None:
        self.values = values
        self.opening_count = opening_count
        self._random = rng
        self._next_observation_at = 0.0
        self.changed_sensors: set[int] = set()

    def make_subscription(self) -> str:
        """Return a query of any kind."""
        return self._fill_in(self._random.choice(list(SUBSCRIPTIONS.values())))

    def make_one_subscription_of_each_kind(self) -> list[str]:
        return [self._fill_in(template) for template in SUBSCRIPTIONS.values()]

    def make_query(self) -> str:
        """Return a small query, like those of a page that polls."""
        return self._fill_in(self._random.choice(_QUERIES))

    def make_updates(self, count: int) -> list[str]:
        """Return updates that may be applied in any order. Most are readings."""
        self.changed_sensors.clear()
        updates, now = [], time.time()
        if now >= self._next_observation_at:
            self._next_observation_at = max(self._next_observation_at, now - 1) + 1 / OBSERVATIONS_PER_S
            updates.append(self._make_observation(now))
        return updates + [self._make_update() for _ in range(count - len(updates))]

    def _make_update(self) -> str:
        draw = self._random.random()
        if draw < 0.97:
            return self._make_reading(with_where_clause=draw < 0.5)
        if draw < 0.98:
            self.opening_count += 1
            return f"INSERT DATA {{ [] ex:opened ex:door{self._random.randrange(FLOOR_COUNT)} }}"
        if draw < 0.998:
            verb = self._random.choice(["INSERT", "DELETE"])
            return f"{verb} DATA {{ ex:s{self._pick_sensor()} ex:offline true }}"
        return self._fill_in(
            "DELETE { $zone ex:partOf ?f } INSERT { $zone ex:partOf $floor } WHERE { $zone ex:partOf ?f }"
        )

    def _make_reading(self, *, with_where_clause: bool) -> str:
        sensor, value = self._pick_sensor(), self._random.randrange(1000)
        while sensor in self.changed_sensors:
            sensor = self._pick_sensor()
        self.changed_sensors.add(sensor)
        previous, self.values[sensor] = self.values[sensor], value
        start = f"ex:s{sensor} ex:value"
        if with_where_clause:
            return f"DELETE {{ {start} ?old }} INSERT {{ {start} {value} }} WHERE {{ {start} ?old }}"
        return f"DELETE DATA {{ {start} {previous} }} ; INSERT DATA {{ {start} {value} }}"

    def _make_observation(self, now: float) -> str:
        return (
            f"INSERT DATA {{ ex:o{self._random.getrandbits(64)} a sosa:Observation ; "
            f"sosa:madeBySensor ex:s{self._pick_sensor()} ; sosa:hasSimpleResult {self._random.randrange(1000)} ; "
            f'sosa:resultTime "{datetime.fromtimestamp(now, UTC).isoformat()}"^^xsd:dateTime }}'
        )

    def _pick_sensor(self) -> int:
        """Choose a sensor. Two fast ones send about a tenth of the readings."""
        return self._random.randrange(2 if self._random.random() < 0.1 else SENSOR_COUNT)

    def _fill_in(self, template: str) -> str:
        pick = self._random.randrange
        return (
            template.replace("$sensor", f"ex:s{self._pick_sensor()}")
            .replace("$zone", f"ex:z{pick(ZONE_COUNT)}")
            .replace("$floor", f"ex:f{pick(FLOOR_COUNT)}")
            .replace("$building", f"ex:b{pick(BUILDING_COUNT)}")
            .replace("$seconds", str(pick(2, 25)))
            # Hardly any limit occurs twice, so a cache that never forgets a query shows as growing memory.
            .replace("$limit", f"{pick(970, 1000)}.{pick(10**6)}")
        )
