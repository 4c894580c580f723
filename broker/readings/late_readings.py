"""Finding the subjects for which an input's update had late readings, from the delta's displaced readings."""

from __future__ import annotations

import zlib
from datetime import datetime

from triplewire.broker.model import LateReading, QuadDelta

from .lateness import list_times


def list_late_readings(delta: QuadDelta) -> list[LateReading]:
    """Return the newest late reading for each subject and property whose stored time the update has not changed."""
    newest: dict[tuple[object, ...], tuple[datetime, datetime, QuadDelta]] = {}
    for reading in delta.displaced:
        stored_times = dict(list_times(quad for quad in reading.deleted if quad not in delta.deleted))
        for slot, time in list_times(reading.inserted) if stored_times else ():
            if time < stored_times.get(slot, time) and (slot not in newest or newest[slot][0] <= time):
                newest[slot] = time, stored_times[slot], reading
    return [
        LateReading(str(subject), str(predicate), time, stored_time, _compute_checksum(reading))
        for (subject, predicate, _), (time, stored_time, reading) in newest.items()
    ]


def _compute_checksum(reading: QuadDelta) -> int:
    """Return a checksum of a reading's literals. Blank nodes and generated IRIs would differ in each repetition."""
    literals = sorted(text for quad in reading.inserted if (text := str(quad.object)).startswith('"'))
    return zlib.crc32(" ".join(literals).encode())
