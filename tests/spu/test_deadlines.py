"""The deadlines at which comparisons of stored timestamps with NOW() flip, and the queue that orders them."""

from __future__ import annotations

import itertools
import random
from random import Random

import pytest
from pyoxigraph import Literal, NamedNode, Store

from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.expressions.times import parse_exact_timestamp
from triplewire.broker.sparql.now import format_now_literal
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.spu.deadlines import (
    NS_PER_SECOND,
    TimestampDeadlineQueue,
    now_comparison_deadlines,
)

XSD = "http://www.w3.org/2001/XMLSchema#"
START = 1_800_000_000 * NS_PER_SECOND  # 2027-01-15T08:00:00Z


def timestamp(text, kind="dateTime"):
    return Literal(text, datatype=NamedNode(XSD + kind))


@pytest.mark.parametrize(
    "text",
    [
        "2027-01-15T08:00:00Z",
        "2027-01-15T08:00:00.5Z",
        "2027-01-15T08:00:00.1234567891Z",
        "2027-01-15T10:00:00+02:00",
        "2027-01-15T03:30:00-04:30",
        "2027-01-15T08:00:00",
    ],
)
@pytest.mark.parametrize("operator", ["<", "<=", ">", ">=", "=", "!="])
def test_comparison_of_a_timestamp_with_now_changes_only_at_the_computed_deadlines(text, operator):
    deadlines = sorted(
        {
            START - 10 * NS_PER_SECOND,
            *now_comparison_deadlines(timestamp(text), [0]),
            START + 10 * NS_PER_SECOND,
        }
    )

    def compared(deadline):
        query = f'SELECT ("{text}"^^<{XSD}dateTime> {operator} NOW() AS ?found) {{}}'
        translated = translate_query_for_oxigraph(query, Prologue.get_cached())
        return next(run_translated_query(OxigraphStore(), translated.build_text(deadline)))[0]

    for first, last in itertools.pairwise(deadlines):
        assert compared(first) == compared((first + last) // 2) == compared(last - 1)


@pytest.mark.parametrize(
    "term",
    [
        Literal("yesterday"),
        Literal(5),
        NamedNode("urn:x"),
        timestamp("0000-01-01T00:00:00Z"),
        timestamp("2027-02-30T00:00:00Z"),
        timestamp("2027-13-01", "date"),
    ],
)
def test_term_that_is_not_a_timestamp_has_no_deadline(term):
    assert not list(now_comparison_deadlines(term, [0]))
    assert parse_exact_timestamp(term) is None


@pytest.mark.parametrize(
    "text",
    [
        "2027-01-15T08:00:00Z",
        "2027-01-15T08:00:00.000000001Z",
        "2027-01-15T10:30:00+02:30",
        "2027-01-14T18:00:01-14:00",
        "2027-01-15T08:00:00",
        "2027-01-15T24:00:00Z",
        "2027-01-15T07:60:00Z",
        "2027-01-15T08:00:00.1234567891Z",
        "2027-01-15T08:00:00+14:30",
    ],
)
def test_timestamp_parsed_to_nanoseconds_equals_the_original_datetime_in_oxigraph(text):
    timestamp_ns = parse_exact_timestamp(timestamp(text))
    if timestamp_ns is None:
        return
    (same,) = next(
        iter(Store().query(f'SELECT ("{text}"^^<{XSD}dateTime> = {format_now_literal(timestamp_ns)} AS ?same) {{}}'))
    )
    assert same == Literal(True)


def test_typical_sensor_timestamps_are_parsed_exactly():
    known = ["2027-01-15T08:00:00Z", "2027-01-15T08:00:00.25+00:00", "2027-01-15T10:00:00.123456+02:00"]
    assert [parse_exact_timestamp(timestamp(text)) for text in known] == [
        START,
        START + NS_PER_SECOND // 4,
        START + 123456000,
    ]
    assert parse_exact_timestamp(timestamp("2027-01-15T08:00:00")) is None


def test_queue_pops_deadlines_in_order_despite_random_removals():
    rng, deadlines, model, now = Random(1), TimestampDeadlineQueue([0]), {}, START
    for _ in range(3000):
        term = timestamp(format_now_literal(START + rng.randrange(600) * NS_PER_SECOND // 4)[1:31])
        if rng.random() < 0.6:
            deadlines.add(term, now)
            model[term] = [deadline for deadline in now_comparison_deadlines(term, [0]) if deadline > now]
        else:
            deadlines.remove(term, now)
            model.pop(term, None)
        model = {term: left for term, left in model.items() if left}
        assert deadlines.earliest_deadline_ns == min((left[0] for left in model.values()), default=None)
        if rng.random() < 0.05:
            now += rng.randrange(4 * NS_PER_SECOND)
            due = {term for term, left in model.items() if left[0] <= now}
            assert set(deadlines.pop_due(now)) == due
            for term in due:
                deadlines.add(term, now)
                model[term] = [deadline for deadline in model[term] if deadline > now]


@pytest.mark.slow
def test_constantly_replaced_timestamp_does_not_grow_the_queue():
    deadlines = TimestampDeadlineQueue([10**6 * NS_PER_SECOND])
    for second in range(20_000):
        if second:
            deadlines.remove(timestamp(format_now_literal(START + (second - 1) * NS_PER_SECOND)[1:31]), START)
        deadlines.add(timestamp(format_now_literal(START + second * NS_PER_SECOND)[1:31]), START)
    assert len(deadlines._deadlines_by_second) == 1
    assert len(deadlines._deadline_seconds_heap) < 2000


def test_remaining_timestamps_of_a_crowded_second_are_due_on_time():
    rng = random.Random(1)
    queue = TimestampDeadlineQueue([NS_PER_SECOND])
    deadlines = {}
    for ms in rng.sample(range(9000), 600):
        timestamp = Literal(f"1970-01-01T00:00:0{ms / 1000:.3f}Z", datatype=NamedNode(f"{XSD}dateTime"))
        deadlines[timestamp] = NS_PER_SECOND + ms * 10**6
        queue.add(timestamp, 0)
    now_ns = 0
    while deadlines:
        first = min(deadlines, key=deadlines.get)
        assert now_ns < queue.earliest_deadline_ns <= deadlines[first]
        if rng.random() < 0.9:
            queue.remove(first, now_ns)
        else:
            now_ns = deadlines[first]
            assert queue.pop_due(now_ns) == [first]
        del deadlines[first]
    assert queue.earliest_deadline_ns is None
