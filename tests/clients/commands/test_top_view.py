"""The screen of `triplewire top`."""

from __future__ import annotations

import pytest

from triplewire.clients.commands.top import format_duration, format_number, format_screen, format_size
from triplewire.clients.commands.top_metrics import MetricsInterval, MetricsSnapshot

pytestmark = pytest.mark.slow

BEFORE = """
triplewire_healthy 1
triplewire_updates_total 100
triplewire_update_seconds_bucket{le="0.001"} 90
triplewire_update_seconds_bucket{le="0.01"} 100
triplewire_update_seconds_bucket{le="+Inf"} 100
triplewire_errors_total{gate="http",status="401"} 1
"""
NOW = """
triplewire_healthy 0
triplewire_build_info{version="1.2.3\x1b[31m"} 1
triplewire_uptime_seconds 7500
triplewire_updates_total 300
triplewire_update_seconds_bucket{le="0.001"} 190
triplewire_update_seconds_bucket{le="0.01"} 300
triplewire_update_seconds_bucket{le="+Inf"} 300
triplewire_errors_total{gate="http",status="401"} 5
triplewire_requests_waiting 7
triplewire_requests_waiting_limit 1000
triplewire_subscriptions 12345
triplewire_units 3
triplewire_subscriptions_by_kind{followed="joined",form="select"} 12340
triplewire_subscriptions_by_kind{followed="whole",form="ask"} 5
triplewire_subscriptions_by_kind{followed="keyed",form="ask"} 0
triplewire_journal_bytes 1048576
triplewire_journal_unsynced_bytes 0
triplewire_following_connected 0
triplewire_following_lag_seconds 12.5
"""


def shown(before=BEFORE, now=NOW):
    return list(
        format_screen(MetricsInterval(MetricsSnapshot.parse(before, 0), MetricsSnapshot.parse(now, 2)), "http://there")
    )


def test_title_shows_version_health_and_uptime():
    assert shown()[0].startswith("triplewire 1.2.3")
    assert shown()[0].endswith("at http://there: STUCK, up for 2 h 5 min")
    assert "\x1b" not in shown()[0]
    well = NOW.replace("healthy 0", "healthy 1")
    assert ": healthy, up" in shown(now=well)[0]
    parts = 'triplewire_problem{part="updates"} 1\ntriplewire_problem{part="clock"} 0\n'
    assert ": UNHEALTHY (updates), up" in shown(now=well + parts)[0]


def test_rates_and_quantiles_are_shown_in_columns():
    told = {line[:20].strip(): line[20:].split() for line in shown() if line[:1].isalpha()}
    assert told["updates"] == ["100", "1", "ms", "8.2", "ms", "9.82", "ms"]
    assert told["errors"] == ["2", "401:", "2"]
    assert told["queries"] == ["-"]


def test_queue_subscriptions_and_journal_are_shown_if_present():
    text = "\n".join(shown())
    assert "queue          7 of 1,000" in text
    assert "subscriptions  12,345 to 3 queries" in text
    assert "joined select" in text
    assert "keyed ask" not in text
    assert "journal        1.0 MB, 0 bytes not synced;" in text
    assert "leader         NOT CONNECTED, 12.5 s behind" in text
    assert "journal  " not in "\n".join(shown(now=BEFORE))


@pytest.mark.parametrize(
    ("value", "text"),
    [(None, "-"), (0, "0"), (0.123, "0.12"), (12.0, "12"), (12.34, "12"), (1234567.8, "1,234,568")],
)
def test_number_is_rounded_and_formatted_with_thousands_separators(value, text):
    assert format_number(value) == text


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (0, "0 us"),
        (0.00042, "420 us"),
        (0.0123, "12.3 ms"),
        (1.5, "1.5 s"),
        (600, "10 min"),
        (7260, "2 h 1 min"),
    ],
)
def test_duration_is_formatted_in_a_suitable_unit(seconds, text):
    assert format_duration(seconds) == text


@pytest.mark.parametrize(
    ("value", "text"),
    [(None, "-"), (0, "0 bytes"), (1536.4, "1.5 kB"), (5e9, "5.0 GB")],
)
def test_size_is_formatted_in_a_suitable_unit(value, text):
    assert format_size(value) == text
