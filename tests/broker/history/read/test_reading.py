"""A seeded comparison of ranges, last values and aggregates with pandas, across kills and daylight saving time."""

from __future__ import annotations

import contextlib
import io
import threading
from random import Random

import httpx
import pandas as pd
import pytest
from support.examples import examples
from support.following import PREFIX
from support.value_histories import EX, HTTP, OBSERVATIONS, format_observations, get_history, history_arguments

SENSORS = ["a", "b", "c"]
# Each period has a change of its zone's clocks in the middle.
PERIODS = [("Europe/Rome", "2024-03-28"), ("America/Los_Angeles", "2010-11-04"), ("Australia/Lord_Howe", "2024-04-04")]
DURATIONS = {"PT7M": "7min", "PT1H": "1h", "PT6H": "6h", "P1D": "1D", "P2D": "2D"}
# The same readings without their times: each replaces the value of its sensor.
LATEST = history_arguments("latest", "SELECT * { ?s :latest ?v ; :number ?number }")
RETENTION = (f"--set=retention.old.time_property={EX}at", "--set=retention.old.max_age=PT1H")


def draw_time(rng, first_day):
    """Return a time within a week. Many are full hours, so that they repeat and lie on the bounds of intervals."""
    offset = pd.Timedelta(hours=rng.randrange(7 * 24), microseconds=rng.choice([0, 0, 1, rng.randrange(3600 * 10**6)]))
    return pd.Timestamp(first_day, tz="UTC") + offset


def send_reading(broker, number, reading):
    sensor, time, value = reading
    observation = format_observations((sensor, time.isoformat(), value))
    text = f"""DELETE WHERE {{ :{sensor} :latest ?v ; :number ?n }} ;
        INSERT DATA {{ :{sensor} :latest {value} ; :number {number} . {observation} }}"""
    headers = {"Content-Type": "application/sparql-update", "Idempotency-Key": f"reading-{number}"}
    HTTP.post(f"{broker.http}/update", content=PREFIX + text, headers=headers).raise_for_status()


def send_across_kills(rng, start_broker, readings):
    """Send each reading exactly once, kill the broker three times meanwhile, and return the last broker."""
    kill_numbers = set(rng.sample(range(len(readings)), 3))
    broker = start_broker()
    for number, reading in enumerate(readings):
        if number in kill_numbers:
            killer = threading.Timer(rng.uniform(0, 0.003), broker.kill)
            killer.start()
            with contextlib.suppress(httpx.TransportError):
                send_reading(broker, number, reading)
            killer.join()
            broker = start_broker()
        send_reading(broker, number, reading)
    return broker


def read_frame(broker, name, **parameters):
    response = get_history(broker, name, **parameters).raise_for_status()
    assert "Triplewire-Missing" not in response.headers
    frame = pd.read_csv(io.StringIO(response.text))
    return frame.assign(
        key=frame["key"].astype(str).str.removeprefix(EX),
        time=pd.to_datetime(frame["time"], format="ISO8601", utc=True),
    )


def aggregate(points, every, zone):
    if every.startswith("PT"):
        starts = points["time"].dt.floor(DURATIONS[every])
    else:
        local_days = points["time"].dt.tz_convert(zone).dt.tz_localize(None).dt.floor(DURATIONS[every])
        starts = local_days.dt.tz_localize(zone).dt.tz_convert("UTC")
    groups = points.assign(time=starts, number=pd.to_numeric(points["value"], errors="coerce")).groupby(["key", "time"])
    statistics = {name: ("number", name) for name in ("min", "max", "mean")}
    return groups.agg(count=("value", "size"), **statistics).reset_index()


def draw_request(rng, points, zone, first_day):
    """Return random parameters, and the rows that pandas selects for them."""
    keys = rng.sample(SENSORS, rng.randint(0, 2))
    parameters = {"key": [EX + key for key in keys]}
    points = points[points["key"].isin(keys or SENSORS)]
    start, end = sorted(draw_time(rng, first_day) for _ in range(2))
    kind = rng.choice(["range", "last", "at", "every", "every"])
    if kind == "at":
        return parameters | {"at": end.isoformat()}, points[points["time"] <= end].groupby("key").tail(1)
    if rng.random() < 0.6:
        parameters["from"] = start.tz_convert(zone).isoformat()
        points = points[points["time"] >= start]
    if rng.random() < 0.6:
        parameters["to"] = end.isoformat()
        points = points[points["time"] < end]
    if kind == "last":
        count = rng.choice([1, 5, 1000])
        return parameters | {"last": count}, points.groupby("key").tail(count)
    if kind == "every":
        every, zone = rng.choice(list(DURATIONS)), rng.choice([zone, zone, "UTC"])
        return parameters | {"every": every, "timezone": zone}, aggregate(points, every, zone)
    return parameters, points


def list_cells(frame):
    """Return the keys and times of a frame's rows, and all other cells as numbers."""
    numbers = frame.drop(columns=["key", "time"]).replace({'"off"': "-999", "off": "-999"}).astype(float)
    return list(zip(frame["key"], frame["time"], strict=True)), numbers.to_numpy().ravel().tolist()


@pytest.mark.parametrize("seed", range(max(len(PERIODS), examples(100) // 10)))
@pytest.mark.hypothesis
@pytest.mark.slow
def test_responses_equal_those_that_pandas_computes(start, tmp_path, seed):
    rng = Random(seed)
    zone, first_day = PERIODS[seed % len(PERIODS)]
    readings = [
        (
            rng.choice(SENSORS),
            draw_time(rng, first_day),
            '"off"' if rng.random() < 0.05 else str(rng.randint(-80, 80) / 4),
        )
        for _ in range(250)
    ]
    broker = send_across_kills(rng, lambda: start("--data", tmp_path, *OBSERVATIONS, *LATEST, *RETENTION), readings)
    sent = pd.DataFrame(readings, columns=["key", "time", "value"])
    latest, expected_latest = read_frame(broker, "latest"), sent.sort_values("key", kind="stable")
    assert list(latest["key"]) == list(expected_latest["key"])
    assert list_cells(latest)[1] == list_cells(expected_latest)[1]
    points = sent.drop_duplicates(["key", "time"], keep="last").sort_values(["key", "time"])
    for _ in range(80):
        parameters, expected = draw_request(rng, points, zone, first_day)
        frame = read_frame(broker, "observations", **parameters)
        assert list(frame.columns) == list(expected.columns)
        (rows, numbers), (expected_rows, expected_numbers) = list_cells(frame), list_cells(expected)
        assert rows == expected_rows, parameters
        assert numbers == pytest.approx(expected_numbers, nan_ok=True), parameters
