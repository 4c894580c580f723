"""The aggregates of meters: examples, and seeded meters whose true use is known."""

from __future__ import annotations

import secrets
from datetime import UTC, datetime, timedelta
from itertools import accumulate, pairwise
from random import Random

import pytest
from support.examples import examples
from support.running import RunningBroker
from support.value_histories import EX, HTTP, OBSERVATIONS, read_points

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    broker = RunningBroker.start("--data", str(tmp_path_factory.mktemp("data")), *OBSERVATIONS, memory=False)
    yield broker
    broker.stop()


def hour(number):
    return (datetime(2021, 1, 1, tzinfo=UTC) + timedelta(hours=number)).isoformat()


class Meter:
    """A new series with readings, which are pairs of an hour and a value."""

    def __init__(self, broker, readings):
        self._broker = broker
        self._key = EX + secrets.token_hex(8)
        body = "?key\t?time\t?value\n" + "".join(f"<{self._key}>\t{hour(at)}\t{value}\n" for at, value in readings)
        headers = {"Content-Type": "text/tab-separated-values"}
        HTTP.post(f"{broker.http}/history/observations", content=body, headers=headers).raise_for_status()

    def read(self, aggregate="increase", **parameters):
        rows = read_points(self._broker, "observations", key=self._key, aggregates=aggregate, **parameters)
        return [float(row[2]) if row[2] else None for row in rows]


EXAMPLES = {
    "dropout": ([15000, 15001, 0, 15002], 2, 0),
    "dropout of a young meter": ([10, 20, 0, 30], 20, 0),
    "partial dropout": ([15000, 15001, 4000, 0, 7000, 15002], 2, 0),
    "dropouts of an idle meter": ([15000, 0] * 5 + [15000], 0, 0),
    "wavering dropout": ([1499, 1500, 900, 0, 200, 500, 800, 700, 900, 600, 800, 1100, 1000, 1300, 1502], 3, 0),
    "error code": ([15000, -1, -1, 15002], 2, 0),
    "long dropout": ([15000, 15001, *[0] * 6000, 15900], 900, 0),
    "one of two added meters is absent": ([9000, 9010, 4020, 4025, 4030, 9050], 50, 0),
    "dropout that has not ended": ([15000, 15001, 7000], 1, 1),
    "jitter": ([0.5, 0.6, 0.5, 0.7], 0.2, 0),
    "correction": ([100, 110, 105, 106], 6, 0),
    "net meter that falls below zero": ([5, 6, -2, -1], -6, 0),
    "new meter": ([1000, 1300, 1450, 120], 570, 1),
    "used meter": ([9000, 9010, 4000, 4010], 20, 1),
    "reset with a reading halfway down": ([300, 400, 320, 0, 50], 150, 1),
    "daily counter": ([*range(1, 25)] * 3, 71, 2),
    "daily counter with three readings": ([8, 16, 24] * 3, 64, 2),
    "rain of each day": ([0, 1, 2, 2, 0, 0, 1, 1, 0, 1, 2, 3], 6, 2),
    "spike": ([41.0, 41.1, 41_100, 41.2, 41.3], 0.3, 0),
    "spike of an idle meter": ([41, 65535, 41, 65535, 41], 0, 0),
    "spike with a reading halfway down": ([41, 42, 65535, 30000, 43], 2, 0),
    "used meter that stands idle": ([900, 901, 902, *[412] * 90, 413, 414], 4, 1),
    "shower, dry day and downpour": ([0, 0.3, 0.6, 0.9, *[0] * 33, 2.4, 5.1, 8.7], 9.6, 1),
    "strings": (['"100"', '"unavailable"', '"0"', '"102.5"'], 2.5, 0),
}


@pytest.mark.parametrize(("values", "increase", "resets"), EXAMPLES.values(), ids=EXAMPLES)
def test_fall_is_judged_by_what_follows(broker, values, increase, resets):
    meter = Meter(broker, enumerate(values))
    assert meter.read() == [pytest.approx(increase)]
    assert meter.read("resets") == [resets]
    cut = hour(len(values) - 1.5)
    assert sum(meter.read(to=cut) + meter.read(from_=cut)) == pytest.approx(increase)


@pytest.mark.parametrize(
    ("values", "restarts", "increase", "resets", "ignored"),
    [
        ([0, 400, 400, 400] * 3, "auto", 400, 0, 2),
        ([0, 400, 400, 400] * 3, "true", 1200, 2, 0),
        ([*range(1, 25), 0, 25], "true", 24, 0, 1),
        ([*range(1, 25)] * 2, "auto", 47, 1, 0),
        ([*range(1, 25)] * 2, "false", 23, 0, 23),
        ([1000, 1300, 1450, 120], "false", 570, 1, 0),
        ([41, 42, 65535, 65535, 43], "true", 2, 0, 2),
    ],
)
def test_restarts_declares_the_kind_of_meter(broker, values, restarts, increase, resets, ignored):  # noqa: PLR0917
    meter = Meter(broker, enumerate(values))
    for aggregate, expected in (("increase", increase), ("resets", resets), ("ignored", ignored)):
        assert meter.read(aggregate, restarts=restarts) == [expected]
        assert sum(meter.read(aggregate, restarts=restarts, every="2h")) == expected


@pytest.mark.parametrize("restarts", ["auto", "false"])
@pytest.mark.parametrize(
    ("values", "increase"),
    [([9000, 9010, 4020, 4025, 4030, 9050], 50), ([40, 50, *range(10, 70, 10)], 70)],
    ids=["dropout", "new meter that passes the old one"],
)
def test_monthly_readings_return_from_a_dropout_only_with_a_jump(broker, values, increase, restarts):
    meter = Meter(broker, [(730 * month, value) for month, value in enumerate(values)])
    assert meter.read(restarts=restarts) == [increase]


@pytest.mark.parametrize("newest", [1050, 1500])
def test_reading_that_a_wrong_clock_dates_in_the_future_does_not_change_the_total(broker, newest):
    meter = Meter(broker, [(0, 1000), (10**6, 1010), (2, 1020), (3, newest)])
    assert meter.read() == meter.read("difference") == [newest - 1000]
    assert meter.read("resets") == [0]


@pytest.mark.parametrize("first_reading", [0, 50_000, 2_000_000_000])
@pytest.mark.parametrize("aggregate", ["increase", "difference"])
def test_use_has_no_more_decimals_than_the_readings(broker, first_reading, aggregate):
    totals = list(accumulate(Random(1).choices(range(2000), k=240), initial=1000 * first_reading))
    meter = Meter(broker, enumerate(total / 1000 for total in totals))
    days = [(later - earlier) / 1000 for earlier, later in pairwise(totals[::24])]
    assert meter.read(aggregate, every="1d", to=hour(240), fill="previous") == days


def test_sum_of_meters_has_no_more_decimals_than_their_readings(broker):
    for use in (0.1, 0.2):
        Meter(broker, [(-9, 0), (-8, use)])
    parameters = {"aggregates": "increase", "combine": "sum", "from_": hour(-9), "to": hour(-8)}
    assert [float(row[-1]) for row in read_points(broker, "observations", **parameters)] == [0.3]


def test_difference_follows_a_meter_that_runs_backward(broker):
    assert Meter(broker, enumerate([10, 8, 6, 4])).read("difference") == [-6]


def test_reading_at_midnight_completes_the_month_before(broker):
    meter = Meter(broker, [(0, 1000), (31 * 24, 1900), (59 * 24, 2500), (90 * 24, 2800)])
    assert meter.read(every="P1M") == [900, 600, 300, 0]
    assert meter.read(from_="2021-02-01", to="2021-03-01") == [600]


def test_fill_shares_use_by_time_also_beyond_max_hold(broker):
    meter = Meter(broker, [(0, 0), (6, 1800), (12, 3600)])
    assert meter.read(fill="previous", from_=hour(1), to=hour(3)) == [600]
    assert meter.read(fill="previous", every="1h", to=hour(15)) == [300] * 12 + [0] * 3
    assert meter.read(fill="previous", every="1h", max_hold="2h") == [300] * 12 + [None] * 2


def test_span_into_the_future_is_not_shared(broker):
    assert Meter(broker, [(0, 1), (10**7, 5)]).read(fill="previous", every="1d", to=hour(48)) == [0, 0]


def simulate(rng, day_count):
    """Return the true use of each hour, faulty readings of it, and the number of resets.

    Each day has one fault, which ends before midnight. A new meter has no fault on its first day.
    """
    uses = [rng.randint(5, 40) for _ in range(24 * day_count)]
    readings, offset, reset_count, fault = {}, rng.choice([1000, 10**6]), 0, None
    totals = [0, *accumulate(uses)]
    for day in range(day_count):
        fault = None if fault == "reset" else rng.choice(["zeros", "partial", "jitter", "gap", "reset"])
        start = 24 * day + rng.randint(1, 12)
        faulty_hours = range(start, start + rng.randint(1, 10))
        for at in range(24 * day, 24 * day + 25):
            if fault == "reset" and at == start:
                offset = -totals[at - 1]
                reset_count += 1
            readings[at] = totals[at] + offset
        for at in faulty_hours:
            match fault:
                case "zeros":
                    readings[at] = 0
                case "partial":
                    readings[at] = readings[start - 1] * rng.randrange(3) // 3
                case "jitter":
                    readings[at] -= rng.randint(0, 30)
                case "gap":
                    del readings[at]
    return uses, readings, reset_count


def check_true_use(broker, seed):
    uses, readings, reset_count = simulate(Random(seed), 31 + 28)
    meter = Meter(broker, readings.items())
    days = [sum(uses[start : start + 24]) for start in range(0, len(uses), 24)]
    for parameters in ({"to": "2021-03-01"}, {"to": "2021-03-01", "fill": "previous"}):
        assert meter.read(every="1d", **parameters) == pytest.approx(days), seed
        assert meter.read(every="P1M", **parameters) == pytest.approx([sum(days[:31]), sum(days[31:])]), seed
    assert meter.read("resets") == [reset_count], seed


def check_parts_add_up(broker, seed):
    """Cut arbitrary readings at arbitrary times. Every tenth series ends in the future."""
    rng, values = Random(seed), [1000]
    while len(values) < 900:
        level, length = values[-1], rng.choice([1, 2, 5, 30, 199, 200, 201])
        dip = [rng.choice([0, level // 2, level - 1])] * length + [level + 1]
        rise = accumulate(rng.choices(range(9), k=length), initial=rng.choice([level, level, level // 2, 0]))
        values += rng.choice([dip, rise, rng.choices(range(level + 1), k=3)])
    meter = Meter(broker, [*enumerate(values), *([(10**6, 500)] if seed % 10 == 9 else [])])
    cuts = [0, *sorted(rng.sample(range(1, len(values) - 1), 6)), len(values) - 1]
    parameters = rng.choice([{}, {"fill": "previous"}]) | rng.choice([{}, {"restarts": "true"}, {"restarts": "false"}])
    parameters["aggregate"] = rng.choice(["increase", "increase", "resets", "ignored"])
    hours = meter.read(every="1h", to=hour(cuts[-1]), **parameters)
    for start, end in pairwise(cuts):
        part = meter.read(from_=hour(start), to=hour(end), **parameters)
        assert part == [pytest.approx(sum(hours[start:end]), abs=1e-6)], seed


@pytest.mark.parametrize("seed", range(6, 10))
@pytest.mark.parametrize("check", [check_true_use, check_parts_add_up])
def test_seeded_meter(broker, check, seed):
    check(broker, seed)


@pytest.mark.hypothesis
@pytest.mark.parametrize("check", [check_true_use, check_parts_add_up])
def test_many_seeded_meters(broker, check):
    for seed in range(100, 100 + examples(100)):
        check(broker, seed)
