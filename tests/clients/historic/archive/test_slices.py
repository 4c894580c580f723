"""Tests that Spark's archive queries match a plain Python loop over the history."""

from __future__ import annotations

from datetime import UTC, date, datetime, timedelta

import pytest
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st

from triplewire.clients.historic.archive.slices import ArchiveQueryFilter, downsample, select_archived_values

from .. import plain_slices
from ..plain_slices import PROPERTY, SENSOR, TIME, VALUE, Change, Value

XSD = "http://www.w3.org/2001/XMLSchema#"
DAY = datetime(2026, 5, 4, tzinfo=UTC)
SCHEMA = (
    "sequence bigint, time timestamp, client string, added boolean, graph string, subject string, predicate string, "
    "object string, day date"
)
TIMES = [
    f'"2026-05-0{day}T{clock}"^^<{XSD}dateTime>'
    for day in (3, 4, 5)
    for clock in ("00:00:00Z", "10:00:00.25+02:00", "23:59:59.9999999Z", "08:00:30", "25:00:00Z")
] + ['"today"', "<http://example.org/instant>", f'"2026-05-04T08:00:00Z"^^<{XSD}dateTimeStamp>']
# Sums of quarters are exact in any order.
NUMBERS = [f'"{number / 4}"^^<{XSD}double>' for number in range(-8, 9)]
VALUES = [
    *NUMBERS,
    '"7"',
    '"off"',
    f'"NaN"^^<{XSD}double>',
    f'"1e400"^^<{XSD}double>',
    '"3"@en',
    "<http://x>",
]
PARTS = st.one_of(
    st.tuples(st.just(TIME), st.sampled_from(TIMES)),
    st.tuples(st.just(VALUE), st.sampled_from(VALUES)),
    st.tuples(st.just(PROPERTY), st.sampled_from(["<http://heat>", "<http://rain>"])),
    st.tuples(st.just(SENSOR), st.sampled_from(["a", "b"])),
)
STEPS = st.lists(
    st.tuples(
        st.integers(0, 30 * 3600),  # seconds since the last change
        st.lists(st.tuples(st.sampled_from([None, "<http://g>"]), st.integers(1, 2), PARTS), min_size=1, max_size=8),
    ),
    min_size=1,
    max_size=6,
)


def build_history(number, steps):
    """Return changes that toggle quads. `number` makes the subjects and sensors unique to this history."""
    present, changes, time = set(), [], DAY - timedelta(days=1)
    for sequence, (delay_s, toggled) in enumerate(steps, start=1):
        time += timedelta(seconds=delay_s)
        for graph, observation, (predicate, object_) in dict.fromkeys(toggled):
            term = f"<http://example.org/{number}/{object_}>" if predicate == SENSOR else object_
            quad = graph, f"<http://example.org/{number}/{observation}>", predicate, term
            changes.append(Change(sequence, time, quad not in present, quad))
            present ^= {quad}
    return changes


def history_to_frame(spark, history):
    rows = [
        (change.sequence_number, change.time, "", change.is_addition, *change.quad, change.time.date())
        for change in history
    ]
    return spark.createDataFrame(rows, SCHEMA).localCheckpoint()


def collect_values(frame):
    return {
        Value(row.time.astimezone(UTC), row.sensor, row.property, row.observation, row.value, row.sequence)
        for row in frame.collect()
    }


def collect_samples(frame):
    return {(row.start.astimezone(UTC), *row[1:]) for row in frame.collect()}


# Shrinking a failure would run Spark jobs for minutes.
@settings(
    max_examples=1,
    phases=(Phase.generate,),
    deadline=None,
    suppress_health_check=list(HealthCheck),
    database=None,
)
@given(
    # The filter skips Hypothesis's first example, in which all histories are equal.
    st.lists(STEPS, min_size=60, max_size=60).filter(lambda histories: len(set(map(repr, histories))) > 30),
    st.timedeltas(timedelta(days=1), timedelta(days=4)),
    st.sampled_from(["minute", "hour", "day"]),
)
def test_values_and_samples_match_reference_for_random_histories(spark, histories, as_of, every):
    """The sixty histories include ties, late observations and removals."""
    history = [change for number, steps in enumerate(histories) for change in build_history(number, steps)]
    frame = history_to_frame(spark, history)
    start, end, then = DAY - timedelta(hours=3), DAY + timedelta(days=1), DAY - timedelta(days=1) + as_of
    for moment in (None, then):
        wanted = ArchiveQueryFilter(start=start, end=end, as_of=moment)
        result = select_archived_values(frame, wanted, date(2026, 5, 1))
        plain = plain_slices.observed(history, start, end, moment)
        assert collect_values(result) == plain
        if moment is None:
            assert plain
            assert collect_samples(downsample(result, every)) == plain_slices.downsampled(plain, every)
        replaced = select_archived_values(
            frame,
            ArchiveQueryFilter(start=start, end=end, as_of=moment, predicate=VALUE[1:-1]),
            DAY.date(),
        )
        only = [change for change in history if change.quad[2] == VALUE]
        assert collect_values(replaced) == plain_slices.replaced(only, start, end, moment)


def observation_changes(number, time, result_time, sensor="s", heat="heat"):
    subject = f"<http://example.org/o{number}>"
    parts = (
        (SENSOR, f"<http://example.org/{sensor}>"),
        (PROPERTY, f"<http://example.org/{heat}>"),
        (TIME, f'"{result_time}"^^<{XSD}dateTime>'),
        (VALUE, f'"{number}"^^<{XSD}decimal>'),
    )
    return [Change(number, time, True, (None, subject, *part)) for part in parts]


def test_archive_query_filters_by_sensor_property_graph_and_arrival_delay(spark):
    history = [
        *observation_changes(1, DAY, "2026-05-04T00:00:00Z"),
        *observation_changes(2, DAY + timedelta(days=9), "2026-05-04T01:00:00Z"),
        *observation_changes(3, DAY, "2026-05-04T01:00:00Z", sensor="other"),
        *observation_changes(4, DAY, "2026-05-04T01:00:00Z", heat="rain"),
    ]
    frame = history_to_frame(spark, history)
    sensor, end = "http://example.org/s", DAY + timedelta(hours=2)

    def numbers(since=DAY, **asked):
        result = select_archived_values(frame, ArchiveQueryFilter(start=DAY, end=end, **asked), since.date())
        return sorted(row.value[1] for row in result.collect())

    assert numbers(sensor=sensor, property="http://example.org/heat") == ["1", "2"]
    assert numbers(sensor=sensor, within=timedelta(days=1)) == ["1", "4"]
    assert numbers(since=DAY + timedelta(days=9), sensor=sensor, within=timedelta(days=1)) == [
        "1",
        "2",
        "4",
    ]
    assert numbers(graph="http://example.org/g") == []
    assert numbers(subject="http://example.org/o3", predicate=VALUE[1:-1]) == ["3"]
    with pytest.raises(ValueError, match="absolute IRI"):
        numbers(sensor="a b")
