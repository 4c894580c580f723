"""A comparison with the time of day changes a subscription's results at the moment, on every day and in any zone."""

from __future__ import annotations

from datetime import datetime, time, timedelta
from random import Random
from zoneinfo import ZoneInfo

import pytest
from support.clocked import SECOND, START, ManualClockCore
from support.examples import examples, slow_after

MINUTE = 60 * SECOND
NEVER_POLLED_S = 10**9
SHOPS = """INSERT DATA {
    :bakery :opens "06:30:00"^^xsd:time ; :closes "13:00:00"^^xsd:time ; :zone "Europe/Rome" .
    :bar :opens "18:00:00"^^xsd:time ; :closes "02:30:00"^^xsd:time ; :zone "America/New_York"
}"""
OPEN = "IF(?o < ?c, ?o <= ?now && ?now < ?c, ?o <= ?now || ?now < ?c)"


def list_open_shops(subscription):
    return sorted(term.value.rpartition("/")[2] for (term,) in subscription.bag.elements())


@pytest.mark.parametrize("first_day", ["2027-01-16", "2027-03-27", "2027-10-30"])  # Rome changes its clocks
@pytest.mark.parametrize(
    ("now", "bakery_zone", "bar_zone"),
    [
        ("NOW()", "UTC", "UTC"),
        ('ADJUST(NOW(), "Asia/Kolkata")', "Asia/Kolkata", "Asia/Kolkata"),
        ("ADJUST(NOW(), ?zone)", "Europe/Rome", "America/New_York"),
    ],
)
def test_shops_open_and_close_at_the_moment(now, bakery_zone, bar_zone, first_day):
    core = ManualClockCore(every_s=NEVER_POLLED_S)
    where = f"?s :opens ?o ; :closes ?c ; :zone ?zone BIND(xsd:time({now}) AS ?now) FILTER({OPEN})"
    subscription = core.subscribe(f"SELECT ?s {{ {where} }}")
    core.update(SHOPS)
    events = [
        (datetime.combine(day, time.fromisoformat(text), ZoneInfo(zone)).timestamp(), shop, opens)
        for day in (datetime.fromisoformat(first_day) + timedelta(days=days) for days in range(2))
        for shop, zone, texts in [("bakery", bakery_zone, ("06:30", "13:00")), ("bar", bar_zone, ("18:00", "02:30"))]
        for text, opens in zip(texts, (True, False), strict=True)
    ]
    for second, shop, opens in sorted(events):
        for delay_ns, is_open in ((-1, not opens), (0, opens)):
            if int(second) * SECOND + delay_ns > core.now:
                core.pass_to(int(second) * SECOND + delay_ns)
                assert (shop in list_open_shops(subscription)) == is_open
                assert subscription.bag == core.fresh(subscription.query)


def test_a_day_needs_only_a_few_evaluations():
    core = ManualClockCore()
    subscription = core.subscribe("SELECT ?s { ?s :opens ?o FILTER(?o <= xsd:time(NOW())) }")
    core.update(SHOPS)
    assert sum(core.pass_to(START + minutes * MINUTE + SECOND) for minutes in range(24 * 60)) == 3
    assert len(subscription.notifications) == 4


NOWS = ["NOW()", "ADJUST(NOW(), 'Europe/Rome')", "ADJUST(NOW(), ?zone)", "ADJUST(NOW(), '-PT5H'^^xsd:dayTimeDuration)"]
NOWS += ["ADJUST(NOW() + 'PT90M'^^xsd:duration, 'Europe/Rome')", "ADJUST(NOW(), ?zone) - ?d", "NOW() + ?d"]
SIDES = [
    ("NOW", "?t"),
    ("?t", "NOW"),
    ("NOW", "'02:30:00'^^xsd:time"),
    ("NOW + ?d", "?t"),
    ("?t - ?d", "NOW"),
    ("?t - NOW", "?d"),
    ("NOW - ?t", "'PT2H'^^xsd:dayTimeDuration"),
    ("COALESCE(?none, ?t)", "?d + NOW"),
    ("?t + (NOW - ?u)", "?u"),
]
ZONES = ["'Europe/Rome'", "'Australia/Lord_Howe'", "'-09:30'", "'PT2H'^^xsd:dayTimeDuration", "'Nowhere'", "1"]


def draw_time(rng):
    zone = rng.choice(["", "", "", "Z", "+01:00", "-11:30"])
    text = f"'{rng.choice([0, 1, 2, 2, 3, 12, 23]):02}:{rng.choice(['00', '30'])}:00{zone}'^^xsd:time"
    return text if rng.random() < 0.9 else rng.choice(["'2027-03-28'^^xsd:date", "'02:00:00'", "'25:00:00'^^xsd:time"])


def draw_row(rng, subject):
    duration = rng.choice(["PT0S", "PT30M", "-PT3H", "P1DT1H", "P1M"])
    times = f":t {draw_time(rng)} ; :u {draw_time(rng)}"
    return f"{subject} {times} ; :d '{duration}'^^xsd:duration ; :zone {rng.choice(ZONES)} ."


@pytest.mark.parametrize("seed", slow_after(1, range(examples(40))))
@pytest.mark.hypothesis
def test_results_equal_those_of_a_query_around_a_change_of_the_clocks(seed):
    rng = Random(seed)
    core = ManualClockCore(every_s=NEVER_POLLED_S)
    evening = datetime.fromisoformat(rng.choice(["2027-03-27T20:00Z", "2027-10-30T20:00Z"]))
    core.now = start = int(evening.timestamp()) * SECOND
    core.update(f"INSERT DATA {{ {' '.join(draw_row(rng, f':s{number}') for number in range(4))} }}")
    left, right = rng.choice(SIDES)
    condition = f"{left} {rng.choice(['<', '<=', '>', '>=', '=', '!='])} {right}"
    condition = condition.replace("NOW", f"xsd:time({rng.choice(NOWS)})")
    subscription = core.subscribe(f"SELECT ?s ?v {{ ?s :t ?t ; :u ?u ; :d ?d ; :zone ?zone BIND({condition} AS ?v) }}")
    for step in range(1, 60):
        for delay_ns in (-1, 0, 1):
            core.pass_to(start + step * 30 * MINUTE + delay_ns)
            assert subscription.bag == core.fresh(subscription.query), condition
        if rng.random() < 0.1:
            subject = f":s{rng.randrange(5)}"
            core.update(f"DELETE WHERE {{ {subject} ?p ?o }} ; INSERT DATA {{ {draw_row(rng, subject)} }}")
