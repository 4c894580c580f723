"""The hour that clocks show twice: which rows are in the second one."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.execution.repeated_hours import Row, may_repeat, second_hours, spans
from triplewire.clients.historic.plan import Moment


def night(*clocks, file="a", series="", first=0):
    """Rows at these times (h.mm); from 2 to 3 o'clock clocks showed everything twice."""
    return [
        Row(
            file,
            0,
            first + place,
            (int(clock) * 60 + round(clock % 1 * 100)) * 60_000_000,
            2 <= clock < 3,
            series,
        )
        for place, clock in enumerate(clocks)
    ]


@pytest.mark.parametrize(
    ("clocks", "second", "unclear"),
    [
        ((1.30, 2.00, 2.30, 2.00, 2.30, 3.00), {3, 4}, 0),
        ((1, 2, 2, 3), {2}, 0),
        ((3.00, 2.30, 2.00, 2.30, 2.00, 1.30), {1, 2}, 0),
        ((2.13, 2.41, 2.05, 2.33), {2, 3}, 0),
        ((1.30, 2.00, 2.30, 3.00), set(), 2),
        ((1.30, 3.00), set(), 0),
        ((1.30, 2.00, 2.00, 2.30, 2.30, 3.00), {2, 4}, 0),
        ((3.00, 2.30, 2.30, 2.00, 2.00, 1.30), {1, 3}, 0),
        ((2.00, 2.00, 2.15, 2.30, 2.30), {1, 4}, 1),
    ],
)
def test_a_time_that_is_not_later_than_the_one_before_is_in_the_second_hour(clocks, second, unclear):
    """Whatever the distance of rows, oldest or newest first, or sorted by the clock; one pass alone does not tell."""
    found, left = second_hours(night(*clocks))
    assert {row.place for row in found} == second
    assert len(left) == unclear


def test_series_are_told_apart():
    """Rows of several sensors may take turns, or stand one behind the other; so may files."""
    one, other = night(1, 2, 2, 3, series="one"), night(1, 2, 2, 3, series="other", first=4)
    found, _ = second_hours([*one, *other, *night(1, 2, 2, 3, file="b")])
    assert {(row.file, row.place) for row in found} == {("a", 2), ("a", 6), ("b", 2)}
    turns = [
        Row("a", 0, 2 * row.place + (row.series == "other"), row.shown, row.is_repeated, row.series)
        for row in one
    ]
    turns += [Row("a", 0, 2 * (row.place - 4) + 1, row.shown, row.is_repeated, row.series) for row in other]
    found, _ = second_hours(turns)
    assert spans(turns, found) == {"a": [(0, 4, 5)]}


@pytest.mark.parametrize(
    ("formats", "zone", "expected"),
    [
        ((), "Europe/Berlin", True),
        (("dd.MM.yyyy HH:mm",), "Europe/Berlin", True),
        (("dd.MM.yyyy",), "Europe/Berlin", False),
        (("dd.MM.yyyy",), "America/Havana", True),
        (("epoch_s",), "Europe/Berlin", False),
        ((), "UTC", False),
        ((), "", False),
    ],
)
def test_only_clocks_show_a_time_twice(formats, zone, expected):
    """A day is a midnight, which comes twice in few places; the rows need no look then."""
    assert may_repeat(Moment(formats, zone)) is expected
