"""Reference implementation of archive queries in plain Python, which Spark's results must equal."""

from __future__ import annotations

import math
import re
from collections import defaultdict
from datetime import UTC, datetime, timedelta
from itertools import product
from typing import NamedTuple

SOSA = "http://www.w3.org/ns/sosa/"
SENSOR, PROPERTY, TIME, VALUE = (
    f"<{SOSA}{name}>" for name in ("madeBySensor", "observedProperty", "resultTime", "hasSimpleResult")
)
_DATE_TIME = re.compile(
    r'"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(\.\d+)?(Z|[+-]\d\d:\d\d)?"\^\^<http://www\.w3\.org/2001/XMLSchema#dateTime(Stamp)?>'
)
_NUMBER = re.compile(r'"([+-]?(\d+(\.\d*)?|\.\d+)([eE][+-]?\d+)?)"(\^\^<[^>]*>)?')


class Change(NamedTuple):
    sequence_number: int
    time: datetime
    is_addition: bool
    quad: tuple[str | None, str, str, str]


class Value(NamedTuple):
    time: datetime
    sensor: str | None
    property: str | None
    observation: str
    value: str
    sequence: int


def parse_time(term):
    match = _DATE_TIME.fullmatch(term)
    if match is None:
        return None
    base, fraction, zone, _ = match.groups()
    try:
        parsed = datetime.fromisoformat(base + (zone or "Z").replace("Z", "+00:00"))
    except ValueError:
        return None
    return parsed.astimezone(UTC) + timedelta(microseconds=int(((fraction or ".") + "000000")[1:7]))


def parse_number(term):
    match = _NUMBER.fullmatch(term)
    parsed = float(match[1]) if match else math.inf
    return parsed if math.isfinite(parsed) else None


def present_quads(history, as_of):
    """Map each quad to the (sequence, time) of its first addition or, with `as_of`, of the one then in effect."""
    quads = {}
    for change in sorted(history, key=lambda change: change.sequence_number):
        if as_of is None:
            if change.is_addition:
                quads.setdefault(change.quad, (change.sequence_number, change.time))
        elif change.time <= as_of:
            quads.pop(change.quad, None)
            if change.is_addition:
                quads[change.quad] = (change.sequence_number, change.time)
    return quads


def observed(history, start, end, as_of=None):
    by_subject = defaultdict(lambda: defaultdict(list))
    for (graph, subject, predicate, object_), (sequence, _) in present_quads(history, as_of).items():
        by_subject[graph, subject][predicate].append((object_, sequence))
    sequence_by_row = {}
    for (_, subject), objects in by_subject.items():
        parts = objects[SENSOR], objects[TIME], objects[VALUE], objects[PROPERTY] or [(None, 0)]
        for (sensor, a), (time, b), (value, c), (property_, d) in product(*parts):
            at = parse_time(time)
            if at is None or not start <= at < end:
                continue
            row = at, sensor, property_, subject, value
            sequence_by_row[row] = min(max(a, b, c, d), sequence_by_row.get(row, math.inf))
    return {Value(*row, sequence) for row, sequence in sequence_by_row.items()}


def replaced(history, start, end, as_of=None):
    if as_of is None:
        additions = [(change.quad, change.sequence_number, change.time) for change in history if change.is_addition]
    else:
        additions = [(quad, *at) for quad, at in present_quads(history, as_of).items()]
    return {
        Value(time, None, predicate, subject, object_, sequence)
        for (_, subject, predicate, object_), sequence, time in additions
        if start <= time < end
    }


_TRUNCATED_FIELDS = {
    "minute": {"second": 0, "microsecond": 0},
    "hour": {"minute": 0, "second": 0, "microsecond": 0},
    "day": {"hour": 0, "minute": 0, "second": 0, "microsecond": 0},
}


def downsampled(values, every):
    buckets = defaultdict(list)
    for row in values:
        if (value := parse_number(row.value)) is not None:
            buckets[row.time.replace(**_TRUNCATED_FIELDS[every]), row.sensor, row.property].append((row, value))
    return {
        (
            *key,
            min(v for _, v in rows),
            max(v for _, v in rows),
            math.fsum(v for _, v in rows) / len(rows),
            len(rows),
            max(
                rows,
                key=lambda entry: (entry[0].time, entry[0].sequence, entry[0].observation, entry[0].value),
            )[1],
        )
        for key, rows in buckets.items()
    }
