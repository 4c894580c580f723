"""The parameter `closed`, ranges that count from each key's newest point, and the aggregate `rate`."""

from __future__ import annotations

from collections import defaultdict
from datetime import UTC, datetime, time, timedelta
from decimal import Decimal
from random import Random
from zoneinfo import ZoneInfo

import pytest
from support.running import RunningBroker
from support.value_histories import (
    EX,
    HTTP,
    OBSERVATIONS,
    backfill,
    get_history,
    observe,
    parse_rows,
    read_points,
    request_edit,
)

from triplewire.clients import SparqlClient, cli

HOUR = timedelta(hours=1)
MICROSECOND = timedelta(microseconds=1)
NOON = datetime(2020, 1, 1, 12, tzinfo=UTC)


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    broker = RunningBroker.start("--data", str(tmp_path_factory.mktemp("data")), *OBSERVATIONS, memory=False)
    yield broker
    broker.stop()


def store(broker, sensor, values_by_minute, origin=NOON):
    points = [(sensor, (origin + minute * HOUR / 60).isoformat(), value) for minute, value in values_by_minute.items()]
    backfill(broker, "observations", points)
    return EX + sensor


def read(broker, key, **parameters):
    """Return the rows without their keys, and with the minutes since noon as their times."""
    rows = read_points(broker, "observations", key=key, **parameters)
    return [((datetime.fromisoformat(row[1]) - NOON) / HOUR * 60, *row[2:]) for row in rows]


@pytest.mark.parametrize(("zone", "first_day"), [("Europe/Rome", "2024-10-20"), ("America/Sao_Paulo", "2018-10-25")])
def test_amounts_count_for_the_interval_that_they_end_across_a_change_of_clocks(broker, zone, first_day):
    rng = Random(zone)
    start = datetime.fromisoformat(f"{first_day}T00:00Z")
    amounts = {start + hour * HOUR: Decimal(rng.randrange(1, 50)) / 5 for hour in range(24 * 16) if rng.random() < 0.9}
    sensor = f"rain{first_day}"
    points = [(sensor, moment.isoformat(), amount) for moment, amount in amounts.items()]
    backfill(broker, "observations", points[:-30])
    observe(broker, *points[-30:])

    def find_midnight(day):
        return datetime.combine(day, time(), ZoneInfo(zone)).astimezone(UTC)

    find_starts = {
        "1h": lambda local: local.astimezone(UTC).replace(minute=0, second=0, microsecond=0),
        "1d": lambda local: find_midnight(local.date()),
        "1w": lambda local: find_midnight(local.date() - timedelta(days=local.weekday())),
        "P1M": lambda local: find_midnight(local.date().replace(day=1)),
    }
    for every, find_start in find_starts.items():
        for extra in ("", ",first,last", ",first,last,weighted_mean"):  # each takes another path
            first, last = rng.choice(list(amounts)[:40]), rng.choice(list(amounts)[-40:])
            groups = defaultdict(list)
            for moment, amount in amounts.items():
                if first < moment <= last:
                    groups[find_start((moment - MICROSECOND).astimezone(ZoneInfo(zone)))].append(amount)
            parameters = {"from_": first.isoformat(), "to": last.isoformat(), "every": every, "timezone": zone}
            parameters |= {"align": "calendar", "closed": "end", "aggregates": f"count,sum{extra}"}
            rows = read_points(broker, "observations", key=EX + sensor, **parameters)
            assert [(datetime.fromisoformat(row[1]), *map(Decimal, row[2:6])) for row in rows] == [
                (moment, len(group), sum(group), group[0], group[-1])[: 5 if extra else 3]
                for moment, group in groups.items()
            ]


def test_closed_end_leaves_meters_and_weights_alone_and_works_with_fill_pages_and_cursors(broker):
    key = store(broker, "ends", {0: 1, 30: 3, 60: 7, 180: 9})
    hours = {"every": "1h", "from_": NOON.isoformat(), "to": (NOON + 3 * HOUR).isoformat()}
    timed = hours | {"aggregates": "increase,weighted_mean", "fill": "previous"}
    assert read(broker, key, closed="end", **timed) == read(broker, key, **timed)
    for end in hours["to"].replace("T15", "T14"), "newest-1h":
        assert read(broker, key, closed="end", aggregates="increase", fill="previous", to=end) == [(0, "7")]
    sums = hours | {"closed": "end", "aggregates": "sum"}
    assert read(broker, key, **sums | {"closed": "start"}) == [(0, "4"), (60, "7")]
    assert read(broker, key, fill="previous", **sums) == [(0, "10"), (60, "0"), (120, "9")]
    assert read(broker, key, closed="end", aggregates="sum", to=hours["to"]) == [(0, "20")]
    headers = get_history(broker, "observations", key=key, limit=1, **sums).headers
    assert read(broker, key, page=headers["Triplewire-Next-Page"], **sums) == [(120, "9")]
    observe(broker, ("ends", (NOON + 2 * HOUR).isoformat(), 5))
    assert read(broker, key, after=headers["Triplewire-Cursor"], **sums) == [(60, "5")]


def test_each_key_has_its_own_range(broker):
    keys = [
        store(broker, sensor, {end - 15 * step: 100 - rise * step for step in range(9)})
        for sensor, end, rise in [("own1", 0, 9), ("own2", -200, 1)]
    ]
    window = {"from_": "newest-1h", "aggregates": "count,difference,rate"}
    assert read(broker, keys, **window) == [(-60, "4", "36", "36"), (-260, "4", "4", "4")]
    page = get_history(broker, "observations", key=keys, limit=1, **window).headers["Triplewire-Next-Page"]
    assert read(broker, keys, page=page, **window) == [(-260, "4", "4", "4")]
    assert read(broker, keys, from_="newest-15m") == [(-15, "91"), (0, "100"), (-215, "99"), (-200, "100")]
    assert read(broker, keys, from_="newest-5m", fill="previous") == read(broker, keys, from_="newest-15m")
    assert read(broker, keys, at="newest-30m") == [(-30, "82"), (-230, "98")]
    assert read(broker, keys, from_="newest-2h", to="newest-1h", aggregates="last") == [(-120, "64"), (-320, "96")]
    assert read(broker, keys[0], from_="newest-1h", every="1h", aggregates="count") == [(-60, "4"), (0, "1")]
    until = (NOON - HOUR / 3).isoformat()
    assert read(broker, keys[0], from_="newest-1h", to=until, aggregates="last") == [(-90, "82")]
    combined = parse_rows(get_history(broker, "observations", key=keys, combine="max", **window))
    assert [row[1:] for row in combined] == [("2", "4", "36", "36")]
    assert read(broker, keys, to=NOON.isoformat(), max_hold="3h", **window) == [(-60, "4", "36", "36")]


@pytest.mark.parametrize(
    ("name", "values", "rate"),
    [
        ("gap", {-3000: 200, 0: 240}, "0.8"),
        ("rise_after_gap", {-3000: 200, -45: 200, -30: 210, -15: 220, 0: 230}, "40"),
        ("hourly", {-128: 0, -64: 0, 0: 32}, "30"),
        ("early", {-75: 0, -59: 0, 0: 59}, "60"),
        ("decimals", {-60: 4.1, 0: 4.4}, "0.3"),
        ("dropout", {-90: 200, -75: 200, -60: 0, -45: 200, -30: 200, -15: 200, 0: 200}, "0"),
        ("dropout_in_rise", {-90: 190, -75: 195, -60: 0, -45: 205, -30: 210, -15: 215, 0: 220}, "20"),
        ("hourly_dropout", {-120: 200, -60: 0, 0: 200}, "0"),
        ("spike_after_start", {-80: 200, -65: 200, -50: 65535, -35: 200, 0: 200}, "0"),
        ("step", {-75: 100, -60: 100, -45: 200, -30: 200, 0: 200}, "100"),
        ("only_changes", {-625: 100, -25: 115, -20: 130, -15: 145, -10: 160, -5: 175, 0: 190}, "75.875"),
        ("close", {-1: 200, 0: 201}, ""),
        ("future", {-60: 0, 0: -7, 60 * 24 * 365 * 200: 1000}, "-7"),
    ],
)
def test_rate_of_a_window_divides_by_the_time_that_has_passed(broker, name, values, rate):
    assert read(broker, store(broker, name, values), from_="newest-1h", aggregates="rate") == [(-60, rate)]


def test_rate_of_an_interval_is_its_difference_per_hour(broker):
    key = store(broker, "intervals", {0: 0, 30: 5, 150: 45, 180: 40})
    hours = {"every": "1h", "to": (NOON + 3 * HOUR).isoformat(), "aggregates": "rate"}
    assert read(broker, key, **hours) == [(0, "10"), (120, "14")]
    assert read(broker, key, fill="previous", **hours) == [(0, "15"), (60, "20"), (120, "5")]
    assert read(broker, store(broker, "single", {0: 1}), aggregates="count,rate") == [(0, "1", "")]


@pytest.mark.parametrize(
    "parameters",
    [
        {"from_": "newest-1x"},
        {"from_": "newest", "to": "newest-1h"},
        {"closed": "left"},
        {"to": "newest", "after": "1"},
    ],
)
def test_invalid_ends_are_refused(broker, parameters):
    assert get_history(broker, "observations", **parameters).status_code == 400


def test_deletion_cannot_count_from_the_newest_point(broker):
    key = store(broker, "kept", {-120: 1, 0: 2})
    assert request_edit(broker, "delete", "observations", key=key, from_="newest-1h").status_code == 400
    assert len(read(broker, key)) == 2


def test_sparql_client_and_command_take_the_same_options(broker, capsys):
    key = store(broker, "clients", {-60: 1, -30: 2, 0: 4})
    query = f"""PREFIX h: <urn:triplewire:history:> SELECT ?sum ?rate {{ SERVICE h:observations {{
        [] h:key <{key}> ; h:from "newest-1h" ; h:closed "start" ; h:sum ?sum ; h:rate ?rate }} }}"""
    response = HTTP.post(f"{broker.http}/query", data={"query": query}, headers={"Accept": "text/csv"})
    assert parse_rows(response) == [("7", "3")]
    with SparqlClient(broker.http) as client:
        (row,) = client.points("observations", key=key, start="newest-1h", closed="start", aggregates="sum")
    assert row["sum"] == 7
    options = ["--key", key, "--from", "newest-1h", "--closed", "start", "--aggregates", "sum,rate", "--format", "csv"]
    assert cli.run(["points", "observations", "--url", broker.http, *options]) == 0
    assert capsys.readouterr().out.split()[-1].endswith(",7,3")
