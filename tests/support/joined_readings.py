"""A file of readings, and a mapping that joins it with itself on the sensor, in both directions."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

SENSOR_COUNT = 10
_MAPPING = """
prefixes: {ex: "http://example.org/"}
mappings:
  sensor:
    sources: readings.csv~csv
    s: ex:sensor/$(sensor)
    po:
      - [a, sosa:Sensor]
      - p: sosa:madeObservation
        o: {mapping: reading, condition: {function: equal, parameters: [[str1, $(sensor)], [str2, $(sensor)]]}}
  reading:
    sources: readings.csv~csv
    s: ex:reading/$(number)
    po:
      - [sosa:hasSimpleResult, $(value), xsd:double]
      - p: sosa:madeBySensor
        o: {mapping: sensor, condition: {function: equal, parameters: [[str1, $(sensor)], [str2, $(sensor)]]}}
"""


def write_joined_readings(folder: Path, row_count: int, sensor_count: int) -> Path:
    """Write the readings and their mapping, and return the mapping's path.

    The mapping gives three quads for each row, and one for each sensor.
    """
    rows = "".join(f"s{number % sensor_count},{number},{number / 8}\n" for number in range(row_count))
    (folder / "readings.csv").write_text(f"sensor,number,value\n{rows}")
    mapping = folder / "mapping.yml"
    mapping.write_text(_MAPPING)
    return mapping
