"""The manual's rule for a rate of change, compared with a plain model while readings arrive late and irregularly."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from fractions import Fraction
from itertools import zip_longest
from random import Random

import pytest
from support.guide import read_blocks
from support.value_histories import HTTP
from support.waiting import wait_until

from triplewire.clients import connect

pytestmark = pytest.mark.slow

INPUT = """
[inputs.gauges]
receive = true
sensor = "id"
time = "at"
values = ["level", "rain"]
history = "readings"
"""
HOUR_S = 3600
READING_COUNT = 28
RATES_QUERY = "SELECT * { GRAPH <urn:triplewire:summary:rise> { ?sensor ex:rise ?rate } }"
ALARMS_QUERY = """SELECT ?sensor (COUNT(*) AS ?raised) (COUNT(?time) AS ?cleared) {
    ?alarm a tw:Alarm ; tw:about ?sensor OPTIONAL { ?alarm tw:clearedAt ?time } } GROUP BY ?sensor"""


@dataclass
class Gauge:
    """The model of one sensor. Times are in seconds since the start of the test."""

    levels: dict = field(default_factory=dict)
    rate: Fraction | None = None
    raised: int = 0
    cleared: int = 0

    def receive(self, time_s, level):
        self.levels[time_s] = level
        newest_s = max(self.levels)
        start_s = newest_s - HOUR_S
        before = sorted(other_s for other_s in self.levels if other_s <= start_s)
        times = [*before[-3:], *sorted(self.levels.keys() - before)[:3]]
        for other_s in times[1:-1]:
            position = times.index(other_s)
            previous, middle, following = (self.levels[each] for each in times[position - 1 : position + 2])
            if min(abs(middle - previous), abs(middle - following)) > 2 * abs(following - previous):
                times.remove(other_s)
        earlier = [other_s for other_s in times if newest_s - other_s >= HOUR_S / 2]
        self.rate = None
        if not earlier or newest_s < -24 * HOUR_S:
            return
        first_s = min(earlier, key=lambda other_s: (abs(other_s - start_s), -other_s))
        first = self.levels[first_s]
        if first_s < start_s:
            next_s = times[times.index(first_s) + 1]
            first += (self.levels[next_s] - first) * Fraction(start_s - first_s, next_s - first_s)
        self.rate = (self.levels[newest_s] - first) * HOUR_S / (newest_s - max(first_s, start_s))
        if self.raised == self.cleared:
            self.raised += self.rate >= 30
        else:
            self.cleared += self.rate < 10


def draw_readings(rng):
    """Return the times and levels of a river that rises and falls. The last time is 0."""
    readings, time_s, level, slope = [], 0, Fraction(200), 0
    for _ in range(READING_COUNT):
        step_s = rng.choices([900, rng.randint(60, 1800), HOUR_S + 1, 3 * HOUR_S, 72 * HOUR_S], [9, 9, 2, 1, 0.3])[0]
        if rng.random() < 0.3:
            slope = rng.choice([-40, 0, 5, 28, 36, 80])
        time_s += step_s
        level += Fraction(round(10 * slope * min(step_s, HOUR_S) / HOUR_S), 10)
        readings.append((time_s, level))
    return [(other_s - time_s, level) for other_s, level in readings]


def deliver(rng, readings, delay_s):
    """Return the messages in the order of their arrival, with duplicates, and some that others overtake."""
    messages = readings + rng.sample(readings, 3)
    return sorted(
        ((time_s - delay_s, level) for time_s, level in messages),
        key=lambda message: message[0] + rng.choices([0, 1000], [4, 1])[0],
    )


@pytest.mark.parametrize("seed", range(3))
def test_rule_of_the_manual_raises_and_clears_the_alarms_of_a_plain_model(start, tmp_path, seed):
    (rule,) = (block.text for block in read_blocks("use/alarms.md") if "[alarms.fast_rise]" in block.text)
    (tmp_path / "broker.toml").write_text(INPUT + rule, encoding="utf-8")
    arguments = (f"--config={tmp_path}/broker.toml", f"--data={tmp_path}/data", "--set=summaries.rise.every_s=0.1")
    rng = Random(seed)
    rise = [(900 * step, Fraction(200 + 9 * step)) for step in range(-8, 1)]
    messages = {
        "stopped": rise,
        "retired": [(time_s - 48 * HOUR_S, level) for time_s, level in rise],
        "gap": [(-72 * HOUR_S, Fraction(200)), (0, Fraction(240))],
        "dropout": [(900 * step, Fraction(0 if step == -5 else 200)) for step in range(-8, 1)],
        "changes": [(-10 * HOUR_S, Fraction(100)), *((300 * step, Fraction(145 + 15 * step)) for step in (-2, -1, 0))],
        "new": [(-60, Fraction(200)), (0, Fraction(205))],
    }
    for river in range(4):
        readings = draw_readings(rng)
        for delay_s in (0, 20 * 60, rng.randrange(3 * HOUR_S), 3 * HOUR_S):
            # A time close to the age of a day would make the model depend on how long the test takes.
            shifted = deliver(rng, readings, delay_s)
            messages[f"river{river}-{delay_s}"] = [each for each in shifted if abs(each[0] + 24 * HOUR_S) > 900]
    gauges = {name: Gauge() for name in messages}
    started_at = datetime.now(UTC).replace(microsecond=0)
    broker = start(*arguments)

    def equals_model():
        with connect(broker.http) as client:
            rates = {row.sensor.rpartition("/")[2]: row.rate for row in client.query(RATES_QUERY)}
            alarms = {row.sensor.rpartition("/")[2]: (row.raised, row.cleared) for row in client.query(ALARMS_QUERY)}
        expected_rates = {name: float(gauge.rate) for name, gauge in gauges.items() if gauge.rate is not None}
        expected_alarms = {name: (gauge.raised, gauge.cleared) for name, gauge in gauges.items() if gauge.raised}
        return rates == pytest.approx(expected_rates) and alarms == expected_alarms

    for step, arrivals in enumerate(zip_longest(*messages.values())):
        for name, arrival in zip(messages, arrivals, strict=True):
            if arrival is not None:
                gauges[name].receive(*arrival)
                at = (started_at + timedelta(seconds=arrival[0])).isoformat()
                message = {"id": name, "at": at, "level": float(arrival[1]), "rain": 100 * step}
                HTTP.post(f"{broker.http}/inputs/gauges", json=message).raise_for_status()
        if step == READING_COUNT // 2:
            broker.kill()
            broker = start(*arguments)
        wait_until(equals_model)
    assert [gauges[name].raised for name in ("stopped", "changes")] == [1, 1]
    assert not any(gauges[name].raised for name in ("retired", "gap", "dropout", "new"))
    assert sum(gauge.cleared for gauge in gauges.values()) >= 4
