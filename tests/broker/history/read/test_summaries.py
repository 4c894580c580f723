"""A seeded comparison of all aggregates, intervals and combinations with pandas.

All times are multiples of a quarter of an hour. So pandas can expand each series to a row for each quarter, in which a
mean by time is a plain mean. `test_meter_spans.py` covers the aggregates that judge falls, and are summed like
`difference`. `tests/gates/history/test_range_ends.py` covers `rate`.
"""

from __future__ import annotations

import io
from contextlib import closing
from functools import cache
from random import Random

import numpy as np
import pandas as pd
import pytest
from pyoxigraph import Literal
from support.examples import examples
from support.running import RunningBroker
from support.value_histories import EX, HTTP, OBSERVATIONS, observe, update

from triplewire.broker.history.points import Period, Position, encode_value
from triplewire.broker.history.record.change import Change
from triplewire.broker.history.record.file import HistoryFile
from triplewire.broker.wire.aggregates import AGGREGATES, COMBINATIONS

pytestmark = pytest.mark.slow

# Each zone's clocks change twelve days after its first day. Sao Paulo skipped midnight.
FIRST_DAYS = {"Europe/Rome": "2024-03-19", "America/Sao_Paulo": "2018-10-23", "Australia/Lord_Howe": "2022-03-22"}
QUARTER_COUNT = 24 * 96
GAPS = [(300, 330), (320, 340), (1400, 1700)]  # the missing periods, in quarters
INTERVALS = [None, "45m", "PT1H", "7h", "1d", "P2D", "P1W", "P14D", "P1M", "P3M", "1y"]
FLOORS = {"meter": [1], "reading": [1, 2], "switch": [2], "mixed": [2, 3], "sparse": [3]}
KEYS_QUERY = f"SELECT ?s ?floor {{ ?s <{EX}in> ?zone ; <{EX}floor> ?floor ; <{EX}tag> ?tag VALUES ?zone {{ '%s' }} }}"
REMOVED = None
NAMES = [name for name in AGGREGATES if name not in {"increase", "rate", "resets", "ignored"}]


@cache
def list_quarters(zone):
    return pd.date_range(FIRST_DAYS[zone], periods=QUARTER_COUNT, freq="15min", tz="UTC", unit="us")


def name_sensor(zone, kind):
    return f"{zone.partition('/')[0]}-{kind}"


@cache
def draw_points(zone, kind):
    """Return the value of a sensor by quarter."""
    rng, points, meter = Random(zone + kind), {}, 100.0
    for quarter in sorted(rng.sample(range(QUARTER_COUNT), 8 if kind == "sparse" else 150)):
        meter = rng.choices([meter + rng.randint(0, 40), meter * 15 // 16, rng.randint(0, 5)], [20, 1, 1])[0]
        number = rng.randint(-80, 80) / 4
        choices = {"meter": [float(meter)], "switch": [True, False], "mixed": [number, number, True, "off", "2.5"]}
        points[quarter] = REMOVED if rng.random() < 0.1 else rng.choice(choices.get(kind, [number]))
    return points


def write_oldest_points(path):
    """Write all points up to each sensor's last removal into a file, and return the others as observations."""
    changes, observations = [], []
    for zone in FIRST_DAYS:
        quarters = list_quarters(zone)
        times = quarters.asi8.tolist()
        changes += [Change(0, missing_period=Period(times[start], times[end])) for start, end in GAPS]
        for kind in FLOORS:
            sensor, points = name_sensor(zone, kind), draw_points(zone, kind)
            last_removal = max((quarter for quarter, value in points.items() if value is REMOVED), default=-1)
            for quarter, value in points.items():
                term = None if value is REMOVED else Literal(value)
                if quarter <= last_removal:
                    changes.append(Change(0, [(f"<{EX}{sensor}>", times[quarter], encode_value(term))]))
                else:
                    observations.append((sensor, quarters[quarter].isoformat(), term))
    path.parent.mkdir()
    with closing(HistoryFile(path)) as file:
        file.append(changes, Position(0, 0))
    return observations


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    directory = tmp_path_factory.mktemp("data")
    observations = write_oldest_points(directory / "history/observations.sqlite")
    broker = RunningBroker.start("--data", str(directory), *OBSERVATIONS, memory=False)
    observe(broker, *observations)
    model = [  # the two tags repeat each row of the query
        f":{name_sensor(zone, kind)} :in '{zone}' ; :floor {floor} ; :tag 1, 2 ."
        for zone in FIRST_DAYS
        for kind, floors in FLOORS.items()
        for floor in floors
    ]
    update(broker, f"INSERT DATA {{ {' '.join(model)} }}")
    yield broker
    broker.stop()


@cache
def expand(zone, hold_quarters):
    """Return a row for each sensor and quarter, with the point at its start and the value that holds during it."""
    frames = []
    for kind in FLOORS:
        points = pd.Series(draw_points(zone, kind), dtype=object)
        points[points == "2.5"] = 2.5
        numbers = points.map(lambda value: value if isinstance(value, float) else np.nan).astype(float)
        levels = points.map(lambda value: float(value) if isinstance(value, float | bool) else np.nan)
        columns = {"is_point": 1.0, "is_value": points.notna().astype(float), "number": numbers}
        frame = pd.DataFrame(columns).reindex(range(QUARTER_COUNT))
        frame["step"] = numbers.dropna().diff().reindex(frame.index).shift(-1)
        frame["shared_step"] = frame["number"].interpolate(limit_area="inside").diff().shift(-1)
        carried = pd.DataFrame({"holds": frame["is_value"].dropna(), "held_number": numbers, "level": levels})
        carried = carried.reindex(range(QUARTER_COUNT), method="ffill", tolerance=(hold_quarters or QUARTER_COUNT) - 1)
        for start, end in GAPS:
            carried.iloc[start:end] = np.nan
        frames.append(frame.join(carried).assign(key=EX + name_sensor(zone, kind), kind=kind))
    return pd.concat(frames).rename_axis("quarter").reset_index()


def find_starts(zone, every, is_aligned):
    """Return the start of each quarter's interval, in microseconds."""
    quarters = list_quarters(zone)
    local = quarters.tz_convert(zone).tz_localize(None)

    def localize(midnights):
        return midnights.tz_localize(zone, nonexistent="shift_forward").tz_convert("UTC").as_unit("us")

    if every == "7h" and is_aligned:
        return localize(local.floor("1D") + (local - local.floor("1D")).floor("7h")).asi8
    if length := {"45m": "45min", "PT1H": "1h", "7h": "7h"}.get(every):
        midnights = localize(local.floor("1D"))
        return (
            (midnights + (quarters - midnights).floor(length) if is_aligned else quarters.floor(length))
            .as_unit("us")
            .asi8
        )
    if day_count := {"1d": 1, "P2D": 2, "P1W": 7, "P14D": 14}.get(every):
        shift = pd.Timestamp("1970-01-05") - pd.Timestamp(0) if is_aligned and day_count >= 7 else pd.Timedelta(0)
        return localize((local - shift).floor(f"{day_count}D") + shift).asi8
    return localize(local.to_period({"P1M": "M", "P3M": "Q", "1y": "Y"}[every]).start_time).asi8


def aggregate(rows, fill, hold_quarters):
    """Return all aggregates of each sensor and interval."""
    rows = rows.assign(seen=rows["number"].fillna(rows["held_number"]) if fill else rows["number"])
    result = rows.groupby(["key", "kind", "time"]).agg(
        **{name: ("seen", name) for name in ("min", "max", "first", "last")},
        count=("is_value", "sum"),
        mean=("number", "mean"),
        sum=("number", "sum"),
        difference=("shared_step" if fill else "step", "sum"),
        steps=("shared_step" if fill else "step", "count"),
        weighted_mean=("level", "mean"),
        points=("is_point", "sum"),
        holds=("holds", "sum"),
    )
    result.loc[result["min"].isna(), "sum"] = np.nan
    result.loc[(result["steps"] == 0) & (result["min"].isna() | bool(fill and hold_quarters)), "difference"] = np.nan
    result["has_value"] = (result["points"] > 0) | (fill & (result["holds"] > 0))
    result.loc[~result["has_value"], "weighted_mean"] = np.nan
    return result.reset_index()


def draw_request(rng, number):
    """Return parameters, and the rows that pandas computes for them."""
    zone, every = list(FIRST_DAYS)[number % len(FIRST_DAYS)], INTERVALS[number % len(INTERVALS)]
    quarters = list_quarters(zone)
    names = rng.choice([NAMES, NAMES, ["sum", "count", "min", "max", "mean"], ["difference"]])
    hold_quarters = rng.choice([None, None, 3, 40])
    fill, is_aligned, combination = (
        rng.random() < 0.5,
        rng.random() < 0.5,
        rng.choice([*COMBINATIONS, None, None, None]),
    )
    start, end = rng.choice([0, rng.randrange(1000)]), rng.randrange(1200, QUARTER_COUNT)
    rows = expand(zone, hold_quarters).query(f"{start} <= quarter < {end}")
    if every is None:
        times = quarters.asi8[start or rows.dropna(subset="is_point")["quarter"].min()]
    else:
        times = find_starts(zone, every, is_aligned)[rows["quarter"]]
    expected = aggregate(rows.assign(time=times), fill, hold_quarters)
    expected = expected[expected["has_value"] | (("difference" in names) & (expected["steps"] > 0))]
    expected = expected.assign(floor=expected["kind"].map(FLOORS)).explode("floor")
    if combination is None:
        expected = expected.sort_values(["key", "time", "floor"])[["key", "floor", "time", *names]]
    else:
        groups = expected.groupby(["floor", "time"])
        combined = groups[names].agg(combination).where(groups[names].count() > 0)
        expected = groups.size().rename("series").to_frame().join(combined).reset_index()
    order = rng.choice([None, "time"])
    parameters = {
        "keys": KEYS_QUERY % zone,
        "from": quarters[start].isoformat() if start else None,
        "to": quarters[end].isoformat(),
        "every": every,
        "timezone": zone,
        "align": "calendar" if is_aligned else None,
        "aggregates": ",".join(names),
        "fill": "previous" if fill else None,
        "max_hold": hold_quarters and f"{15 * hold_quarters}m",
        "combine": combination,
        "order": order,
        "limit": None if order or combination else max(2, len(expected) // 3),
    }
    parameters = {name: value for name, value in parameters.items() if value is not None}
    return parameters, expected.sort_values("time", kind="stable") if order else expected


def read_all_pages(broker, parameters):
    response = HTTP.post(f"{broker.http}/history/observations/query?format=csv", data=parameters)
    assert response.status_code == 200, response.text
    frame = pd.read_csv(io.StringIO(response.text))
    frame["time"] = pd.DatetimeIndex(pd.to_datetime(frame["time"], format="ISO8601")).as_unit("us").asi8
    assert len(frame) <= parameters.get("limit", len(frame))
    if page := response.headers.get("Triplewire-Next-Page"):
        return pd.concat([frame, read_all_pages(broker, parameters | {"page": page})])
    return frame


def compare_with_pandas(broker, seed):
    parameters, expected = draw_request(Random(seed), seed)
    frame = read_all_pages(broker, parameters)
    assert list(frame.columns) == list(expected.columns)
    for name in frame.columns:
        cells = expected[name].tolist()
        is_exact = name in {"key", "floor", "time"}
        assert frame[name].tolist() == (cells if is_exact else pytest.approx(cells, nan_ok=True, abs=1e-9)), parameters


@pytest.mark.parametrize("seed", range(2 * len(INTERVALS)))
def test_aggregates_equal_those_of_pandas(broker, seed):
    compare_with_pandas(broker, seed)


def test_range_from_the_newest_point_reports_only_the_missing_periods_after_its_start(broker):
    zone = "Europe/Rome"  # its points are the latest, so the other zones' missing periods are earlier
    parameters = {"key": EX + name_sensor(zone, "reading"), "aggregates": "rate"}
    for start, is_missing in [("newest-1h", False), ("newest-20d", True)]:
        response = HTTP.get(f"{broker.http}/history/observations", params=parameters | {"from": start})
        assert ("Triplewire-Missing" in response.raise_for_status().headers) == is_missing


@pytest.mark.hypothesis
def test_aggregates_equal_those_of_pandas_for_many_requests(broker):
    for seed in range(100, 100 + 3 * examples(100)):
        compare_with_pandas(broker, seed)
