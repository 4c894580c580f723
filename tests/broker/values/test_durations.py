"""The spellings of durations."""

from __future__ import annotations

from datetime import timedelta

import pytest

from triplewire.broker.values.durations import Duration, parse_duration, parse_duration_ns, parse_xsd_duration_ns
from triplewire.clients.commands.common import DurationParam

SECONDS_BY_TEXT = {
    **dict.fromkeys(["500ms", "0.5s", "PT0.5S", "PT0.500000000000S"], 0.5),
    **dict.fromkeys(["5400s", "90m", "1.5h", " 1.5 h ", "PT90M", "PT1H30M", "P0DT5400S"], 5400),
    **dict.fromkeys(["14d", "2w", "P2W", "P14D", "P13DT24H"], 14 * 86_400),
}


@pytest.mark.parametrize(("text", "seconds"), SECONDS_BY_TEXT.items())
def test_spelling_has_its_length(text, seconds):
    assert parse_duration_ns(text) == seconds * 10**9
    assert DurationParam().convert(text, None, None) == timedelta(seconds=seconds)


@pytest.mark.parametrize(("text", "months"), [("P1M", 1), ("P1Y", 12), ("2y", 24), ("P1Y6M", 18)])
def test_months_and_years_have_no_length(text, months):
    assert (parse_duration(text), parse_duration_ns(text)) == (Duration(months), None)


@pytest.mark.parametrize(
    "text",
    ["", "10", "d", "-1s", "-P1D", "P", "PT", "P1DT", "1M", "1.5y", "٣s", "9" * 5000 + "s"],
    ids=lambda text: text[:9],
)
def test_other_text_is_no_duration(text):
    assert parse_duration(text) is None


@pytest.mark.parametrize(
    ("text", "length"),
    [
        ("PT5M", 300 * 10**9),
        ("-P1DT1H0.5S", -(90000 * 10**9 + 5 * 10**8)),
        ("PT1.123456789S", 1_123_456_789),
        ("P1M", None),
        ("P1Y", None),
        ("PT0.0000000001S", None),
        ("P", None),
        ("P1DT", None),
        ("P1W", None),
        ("5m", None),
    ],
)
def test_literal_in_a_query_has_only_the_spelling_of_xsd(text, length):
    assert parse_xsd_duration_ns(text) == length
