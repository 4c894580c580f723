"""A building in three equal parts: air handling in Brick, observations in SOSA, and devices in SAREF."""

from __future__ import annotations

from .building_queries import DASHBOARD_QUERIES, OVERVIEW_QUERIES
from .workload import PROLOGUE, Workload, delete, format_time, insert, replace

_PREFIXES = """PREFIX brick: <https://brickschema.org/schema/Brick#> PREFIX sosa: <http://www.w3.org/ns/sosa/>
PREFIX saref: <https://saref.etsi.org/core/> PREFIX unit: <http://qudt.org/vocab/unit/>
"""
_SUBCLASSES = {
    "Point": ["Sensor", "Setpoint"],
    "Sensor": ["Temperature_Sensor", "Humidity_Sensor", "CO2_Sensor"],
    "Temperature_Sensor": ["Air_Temperature_Sensor"],
    "Air_Temperature_Sensor": ["Zone_Air_Temperature_Sensor"],
    "Setpoint": ["Temperature_Setpoint"],
    "HVAC_Equipment": ["AHU", "Terminal_Unit"],
    "Terminal_Unit": ["VAV"],
}
_DASHBOARD_COUNT = 20
_ZONES_PER_AHU = 10
_SENSORS_PER_ROOM = 2
_DEVICES_PER_ROOM = 5


class Building(Workload):
    """Building with 40 overview queries, and 8 queries for each of 20 dashboards.

    Attributes:
        dashboard_query_names: The names of the dashboards' queries, which have several subscribers each.
        readings_per_update: The number of readings in each further update. The caller may change it.
    """

    update_kind_count = 3

    def __init__(self, triple_count: int, readings_per_update: int = 1) -> None:
        self.readings_per_update = readings_per_update
        self._zone_count = triple_count // 68
        self._sensor_count = triple_count // 163
        self._device_count = triple_count // 27
        self._offline_devices = set(range(1, self._device_count, 10))
        dashboards = {
            f"{name}.{number}": text.replace("$number", str(number))
            for number in range(_DASHBOARD_COUNT)
            for name, text in DASHBOARD_QUERIES.items()
        }
        self.dashboard_query_names = [f"building.{name}" for name in dashboards]
        super().__init__("building", OVERVIEW_QUERIES | dashboards, PROLOGUE + _PREFIXES)

    def generate_statements(self):
        for parent, children in _SUBCLASSES.items():
            yield from (f"brick:{child} rdfs:subClassOf brick:{parent}" for child in children)
        for zone in range(self._zone_count):
            yield from _generate_zone(zone)
        for sensor in range(self._sensor_count):
            room = sensor // _SENSORS_PER_ROOM
            yield f":s{sensor} a sosa:Sensor ; sosa:isHostedBy :room{room} ; sosa:observes :temperature"
            yield f':room{room} rdfs:label "Room {room}"'
            yield from (_format_observation(sensor, minute, 20 + minute / 10) for minute in range(10))
        for device in range(self._device_count):
            room = device // _DEVICES_PER_ROOM
            yield f':d{device} a saref:Device ; rdfs:label "Device {device}" ; :in :r{room} . :r{room} a :Room'
            yield f':d{device} saref:hasState :st{device} ; saref:hasManufacturer "M{device % 7}"'
            yield f':st{device} a saref:OnOffState ; saref:hasValue "{"on" if device % 2 else "off"}"'
            if device not in self._offline_devices:
                yield f":d{device} :online true"

    def generate_round(self, number):
        yield self._replace_temperatures()
        yield self._add_observations(minute=22 + 3 * number)
        yield self._toggle_devices()

    def _pick_sources(self, count_per_dashboard, total):
        """Choose the sources of an update's readings. About half of them are shown on a dashboard."""
        ranges = min(count_per_dashboard * _DASHBOARD_COUNT, total), total
        sources = set()
        while len(sources) < min(self.readings_per_update, total):
            sources.add(self.random.randrange(self.random.choice(ranges)))
        return sorted(sources)

    def _replace_temperatures(self):
        readings = [
            (f":t{zone}", f"{self.random.randrange(18, 28)}.{self.random.randrange(1, 10)}")
            for zone in self._pick_sources(_ZONES_PER_AHU, self._zone_count)
        ]
        if len(readings) == 1:
            ((point, value),) = readings
            return replace(point, "brick:value", value)
        rows = " ".join(f"({point} {value})" for point, value in readings)
        return (
            "DELETE { ?s brick:value ?o } INSERT { ?s brick:value ?v } "
            f"WHERE {{ VALUES (?s ?v) {{ {rows} }} ?s brick:value ?o }}"
        )

    def _add_observations(self, minute):
        sensors = self._pick_sources(_SENSORS_PER_ROOM, self._sensor_count)
        return insert(*(_format_observation(sensor, minute, self.random.randrange(18, 32) + 0.5) for sensor in sensors))

    def _toggle_devices(self):
        statements = {delete: [], insert: []}
        for device in self._pick_sources(_DEVICES_PER_ROOM, self._device_count):
            statements[insert if device in self._offline_devices else delete].append(f":d{device} :online true")
            self._offline_devices ^= {device}
        return " ; ".join(operation(*triples) for operation, triples in statements.items() if triples)


def _generate_zone(zone):
    yield f":ahu{zone // _ZONES_PER_AHU} a brick:AHU ; brick:feeds :vav{zone}"
    yield f":vav{zone} a brick:VAV ; brick:feeds :z{zone}"
    yield f":z{zone} a brick:HVAC_Zone ; brick:hasPart :r{zone}a, :r{zone}b"
    yield f":r{zone}a a brick:Room . :r{zone}b a brick:Room"
    for point, kind, value in (
        (f":t{zone}", "Zone_Air_Temperature_Sensor", 21.0),
        (f":h{zone}", "Humidity_Sensor", 40.0),
        (f":s{zone}", "Temperature_Setpoint", 21.5),
    ):
        yield f":z{zone} brick:hasPoint {point}"
        yield f"{point} a brick:{kind} ; brick:isPointOf :z{zone} ; brick:value {value} ; brick:hasUnit unit:DEG_C"


def _format_observation(sensor, minute, value):
    return (
        f":o{sensor}_{minute} a sosa:Observation ; sosa:madeBySensor :s{sensor} ; "
        f"sosa:resultTime {format_time(minute)} ; sosa:hasSimpleResult {value} ; sosa:observedProperty :temperature"
    )
