"""Generated readings for the stations in a CSV register, as a GBFS document or as a file of past readings.

A reading depends only on the station and the time, so the feed and the files agree, also across restarts.
"""

from __future__ import annotations

import csv
import math
import zlib
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

DAY_S = 86_400
PAST_S = 3 * DAY_S
PAST_INTERVAL_S = 900
NOTICE = "Generated data. These stations do not exist."


@dataclass(frozen=True, slots=True)
class Station:
    """Row of the register."""

    station_id: str
    capacity: int
    longitude: float

    def count_bikes(self, epoch_s: int) -> int:
        """Return the number of bikes: a daily wave that moves from east to west, plus a few rentals each minute."""
        offset = zlib.crc32(self.station_id.encode()) / 2**32
        daily = math.sin(math.tau * epoch_s / DAY_S + 100 * self.longitude + offset)
        rentals = 1.5 * math.sin(epoch_s / 20 + 100 * offset)
        return max(0, min(self.capacity, round(self.capacity * (0.4 + 0.55 * daily) + rentals)))


def read_stations(register: Path) -> list[Station]:
    """Read the stations of a CSV register.

    Raises:
        ValueError: A row lacks a valid `station_id`, `capacity` or `lon`.
    """
    with register.open(encoding="utf-8-sig", newline="") as file:
        rows = csv.DictReader(file)
        try:
            return [Station(row["station_id"], int(row["capacity"]), float(row["lon"])) for row in rows]
        except (KeyError, TypeError, ValueError) as error:
            raise ValueError(f"{register}, line {rows.line_num}: needs station_id, capacity and lon: {error}") from None


def build_station_status(stations: list[Station], epoch_s: int) -> dict[str, object]:
    """Build a `station_status.json` of GBFS 2.3."""
    statuses = [
        {
            "station_id": station.station_id,
            "num_bikes_available": station.count_bikes(epoch_s),
            "num_docks_available": station.capacity - station.count_bikes(epoch_s),
            "is_installed": True,
            "is_renting": True,
            "is_returning": True,
            "last_reported": epoch_s,
        }
        for station in stations
    ]
    return {"_notice": NOTICE, "last_updated": epoch_s, "ttl": 0, "version": "2.3", "data": {"stations": statuses}}


def write_past_readings(stations: list[Station], folder: Path, now_s: int) -> None:
    """Write a CSV file with the readings of the last `PAST_S` seconds that are newer than the files in `folder`."""
    folder.mkdir(exist_ok=True)
    earlier_ends = [int(path.stem.removeprefix("generated-")) for path in folder.glob(f"generated-{'[0-9]' * 10}.csv")]
    end_s = now_s - now_s % PAST_INTERVAL_S
    start_s = max([end_s - PAST_S, *earlier_ends]) + PAST_INTERVAL_S
    if start_s > end_s:
        return
    with (folder / f"generated-{end_s}.csv").open("w", encoding="utf-8", newline="") as file:
        writer = csv.writer(file)
        writer.writerow(["station_id", "time", "bikes"])
        for epoch_s in range(start_s, end_s + 1, PAST_INTERVAL_S):
            time = datetime.fromtimestamp(epoch_s, UTC).isoformat()
            writer.writerows([station.station_id, time, station.count_bikes(epoch_s)] for station in stations)
