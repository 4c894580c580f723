"""A simulated office building in Brick and SOSA: 24 rooms, each with three sensors and their recent observations."""

from __future__ import annotations

import math
from datetime import UTC, datetime, timedelta

from browser.actions import post_update

HQ = "https://buildings.example.org/sites/headquarters#"
PREFIXES = f"""PREFIX brick: <https://brickschema.org/schema/Brick#>
PREFIX hq: <{HQ}>
"""
ALL_PREFIXES = f"""{PREFIXES}PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#>
PREFIX sosa: <http://www.w3.org/ns/sosa/>
PREFIX unit: <http://qudt.org/vocab/unit/>
PREFIX wgs: <http://www.w3.org/2003/01/geo/wgs84_pos#>
PREFIX xsd: <http://www.w3.org/2001/XMLSchema#>
"""
ROOMS = [floor * 100 + number for floor in (1, 2, 3) for number in range(1, 9)]
OBSERVATIONS_PER_SENSOR = 12
# name: class, label, unit, mean, amplitude, decimal places
_SENSOR_KINDS = {
    "co2": ("CO2_Sensor", "CO2", "PPM", 700, 260, 0),
    "temperature": ("Zone_Air_Temperature_Sensor", "Temperature", "DEG_C", 22, 2, 1),
    "humidity": ("Relative_Humidity_Sensor", "Humidity", "PERCENT_RH", 45, 8, 0),
}
CO2_QUERY = f"""{PREFIXES}SELECT ?room ?co2 ?unit ?time WHERE {{
  ?sensor a brick:CO2_Sensor ; brick:isPointOf ?room ;
    hq:value ?co2 ; brick:hasUnit ?unit ; hq:time ?time .
}} ORDER BY ?room"""

MAP_QUERY = f"""{PREFIXES}SELECT ?room ?co2 ?unit ?lat ?long WHERE {{
  ?sensor a brick:CO2_Sensor ; brick:isPointOf ?room ; hq:value ?co2 ; brick:hasUnit ?unit .
  ?room wgs:lat ?lat ; wgs:long ?long .
}}"""


def simulate_reading(kind, room, age=0):
    """Return a sensor's value as a Turtle number, `age` observations before the present one."""
    *_, mean, amplitude, places = _SENSOR_KINDS[kind]
    return f"{mean + amplitude * math.sin(room * 1.7 + age / 3):.{places}f}"


def building_turtle():
    """Return the building as Turtle. A sensor's present value is `hq:value`, with its time in `hq:time`."""
    now = datetime.now(UTC)
    lines = [ALL_PREFIXES]
    for index, room in enumerate(ROOMS):
        lines.append(
            f'hq:R{room} a brick:Room ; rdfs:label "Room {room}" ; brick:isPartOf hq:floor-{room // 100} ;'
            f" wgs:lat {52.52 + index // 8 * 0.00008:.5f} ; wgs:long {13.405 + index % 8 * 0.0001:.5f} ."
            f' hq:floor-{room // 100} a brick:Floor ; rdfs:label "Floor {room // 100}" .'
        )
        for kind, (class_name, label, unit, *_) in _SENSOR_KINDS.items():
            sensor = f"hq:{kind}-{room}"
            lines.append(
                f'{sensor} a brick:{class_name} ; rdfs:label "{label} {room}" ; brick:isPointOf hq:R{room} ;'
                f" brick:hasUnit unit:{unit} ; hq:value {simulate_reading(kind, room)} ; hq:time {_time_literal(now)} ."
            )
            lines += [
                f"{sensor}-{age} a sosa:Observation ; sosa:madeBySensor {sensor} ;"
                f" sosa:hasSimpleResult {simulate_reading(kind, room, age)} ;"
                f" sosa:resultTime {_time_literal(now - timedelta(minutes=15 * age))} ."
                for age in range(OBSERVATIONS_PER_SENSOR)
            ]
    return "\n".join(lines)


def load_building(broker):
    """Replace the broker's dataset with the building."""
    post_update(broker, "DROP ALL")
    post_update(broker, f"{ALL_PREFIXES} INSERT DATA {{ {building_turtle().removeprefix(ALL_PREFIXES)} }}")


def set_reading(broker, sensor, value, time="NOW()"):
    """Replace the present value of a sensor such as "co2-101"."""
    post_update(
        broker,
        f"""{ALL_PREFIXES} DELETE {{ hq:{sensor} hq:value ?value ; hq:time ?time }}
        INSERT {{ hq:{sensor} hq:value {value} ; hq:time ?now }}
        WHERE {{ hq:{sensor} hq:value ?value ; hq:time ?time BIND({time} AS ?now) }}""",
    )


def _time_literal(time):
    return f'"{time:%Y-%m-%dT%H:%M:%SZ}"^^xsd:dateTime'
