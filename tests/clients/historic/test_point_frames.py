"""Tests of writing pandas and Spark DataFrames into a history."""

from datetime import UTC, datetime, timedelta
from decimal import Decimal
from random import Random
from uuid import uuid4

import pandas as pd
import pytest
from support.edited_histories import list_values, run_editable_broker
from support.value_histories import EX, observe, update

from triplewire.clients import ClientError, Iri, SparqlClient
from triplewire.clients.historic import read_points, write_points
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.notebook import points

START = datetime(2020, 1, 1, tzinfo=UTC)


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with run_editable_broker(tmp_path_factory.mktemp("data")) as broker:
        observe(broker, ("live", START.isoformat(), 1))
        yield broker


@pytest.fixture
def client(broker):
    with SparqlClient(broker.http) as client:
        yield client


@pytest.fixture
def key():
    return f"urn:{uuid4().hex}"


def build_frame(key, values):
    return pd.DataFrame({"key": key, "time": pd.date_range(START, periods=len(values), freq="h"), "value": values})


@pytest.mark.slow
def test_points_of_all_chunks_equal_the_frame(broker, key, monkeypatch):
    monkeypatch.setattr("triplewire.clients.historic.loading.backfill.POINTS_PER_CHUNK", 70)
    monkeypatch.setattr("triplewire.clients.historic.point_frames._ROWS_PER_SLICE", 30)
    rng = Random(1)
    times = [START + timedelta(microseconds=offset) for offset in rng.sample(range(-(10**16), 10**14), 200)]
    values = [rng.choice([None, rng.uniform(-9, 9) * 10.0 ** rng.randint(-30, 30), 21.0]) for _ in times]
    frame = pd.DataFrame({"key": key, "time": pd.to_datetime(times).tz_convert("Asia/Tokyo"), "value": values})
    expected = frame.dropna().sort_values("time")
    progress = []

    backfill = write_points(frame, "observations", broker.http, on_progress=lambda *counts: progress.append(counts))

    stored = points(broker.http, "observations", key=key)
    assert stored[["time", "value"]].to_numpy().tolist() == expected[["time", "value"]].to_numpy().tolist()
    assert backfill.stored == len(expected)
    assert progress == [(70, len(expected)), (len(expected), len(expected))]


def test_on_invalid_gets_each_row_that_is_left_out_and_the_others_are_stored(client, key):
    frame = build_frame(key, [0.5, 1.5, 2.5, 3.5, None, 5.5])
    frame.loc[1, "time"] = pd.NaT
    frame.loc[2, "key"] = None
    frame.loc[3, "key"] = "no IRI"
    rows = []

    write_points(frame, "observations", client, on_invalid=rows.append)

    assert list_values(client, key) == [0.5, 5.5]
    assert [(row["key"], row["time"], row["value"]) for row in rows] == [
        (key, None, 1.5),
        (None, "2020-01-01T02:00:00+00:00", 2.5),
        ("no IRI", "2020-01-01T03:00:00+00:00", 3.5),
        (key, "2020-01-01T04:00:00+00:00", None),
    ]
    assert len({row["reason"] for row in rows}) == 4


def test_times_that_the_broker_would_refuse_are_invalid_rows(client, key):
    times = ["0001-12-31T23:59:59", "0002-01-01T00:00:00", "9998-12-31T23:59:59", "9999-01-01T00:00:00"]
    frame = pd.DataFrame({"key": key, "time": pd.Series(times, dtype="datetime64[s]").dt.tz_localize(UTC), "value": 1})
    rows = []

    backfill = write_points(frame, "observations", client, on_invalid=rows.append)

    assert backfill.stored == 2
    assert [row["time"][:19] for row in rows] == [times[0], times[3]]


def test_values_keep_their_types(client, key):
    values = [1, 2.5, Decimal("0.1"), True, 'a\t"b"\n', Iri("urn:open"), float("inf")]

    write_points(build_frame(key, values), "observations", client)

    assert [(type(value), value) for value in list_values(client, key)] == [(type(value), value) for value in values]


def test_frame_that_was_read_can_be_written(broker, client, key):
    write_points(build_frame(key, [2.5, True, "sun", 12345678901234567891]), "observations", client)

    write_points(points(broker.http, "observations", key=key).assign(key=f"{key}-copy"), "observations", client)

    assert list_values(client, f"{key}-copy") == [2.5, True, "sun", 12345678901234567891]


def test_keys_are_the_terms_of_the_live_readings(broker, client):
    time = '"2021-01-01T00:00:00Z"^^<http://www.w3.org/2001/XMLSchema#dateTime>'
    update(broker, f'INSERT DATA {{ [] :by "aa:bb" ; :code 7 ; :level 1 ; :on {time} }}')
    frame = pd.DataFrame({"key_s": ["aa:bb", "cc:dd", "<urn:c>"], "key_code": ["7", "8", 9], "time": START, "value": 0})

    write_points(frame, "pairs", client)

    keys = sorted((point.key_s, isinstance(point.key_s, Iri), point.key_code) for point in client.points("pairs"))
    assert keys == [("aa:bb", False, 7), ("aa:bb", False, 7), ("cc:dd", False, 8), ("urn:c", True, 9)]


@pytest.mark.parametrize(
    "spoil",
    [
        lambda frame: frame.drop(columns="value"),
        lambda frame: frame.assign(time=frame["time"].dt.tz_localize(None)),
        lambda frame: frame.assign(time=frame["time"].where(frame.index == 0)),
        lambda frame: frame.assign(key=[frame["key"][0], None]),
        lambda frame: frame.assign(key=[frame["key"][0], "kitchen"]),
        lambda frame: frame.assign(key=[frame["key"][0], "<urn:a"]),
        lambda frame: frame.assign(value=[1, [2]]),
    ],
)
def test_invalid_frame_stores_nothing(client, key, spoil):
    with pytest.raises(SourceError):
        write_points(spoil(build_frame(key, [1, 2])), "observations", client)
    assert list_values(client, key) == []


def test_unknown_history_is_an_error(client, key):
    with pytest.raises(ClientError, match="observations"):
        write_points(build_frame(key, [1]), "observation", client)


def test_points_that_are_too_old_cause_a_warning(client, key):
    with pytest.warns(UserWarning, match="max_age"):
        assert write_points(build_frame(key, [1, 2]), "recent", client).expired == 2


def test_spark_frame_gives_the_same_points_as_pandas(spark, broker, client, key):
    write_points(build_frame(key, [2.5, "sun", -1e-9]), "observations", client)
    frame = read_points(spark, "observations", client, key=key).replace(key, f"{EX}spark")

    assert write_points(frame, "observations", broker.http).stored == 3

    original, copy = (points(broker.http, "observations", key=k).drop(columns="key") for k in (key, f"{EX}spark"))
    pd.testing.assert_frame_equal(copy, original)
    with pytest.raises(SourceError):
        write_points(frame.withColumn("time", frame["time"].cast("string")), "observations", client)


@pytest.mark.parametrize("dtype", ["float32", "Float32", "float32[pyarrow]"])
def test_narrow_floats_keep_their_digits_and_the_last_row_wins(client, key, dtype):
    frame = pd.concat([build_frame(key, [8, 12, 0.1]), build_frame(key, [99.9, 8, None])]).astype({"value": dtype})

    write_points(frame, "observations", client)

    assert list_values(client, key) == [99.9, 8, 0.1]


@pytest.mark.parametrize("partitions", [1, 7])
def test_spark_floats_keep_their_digits_and_the_last_row_wins(spark, client, key, partitions):
    columns = f"'{key}' key", "timestamp_seconds(id % 2) time", "float((1099 - id) / 10) value"

    write_points(spark.range(0, 102, 1, partitions).selectExpr(*columns), "observations", client)

    assert list_values(client, key) == [99.9, 99.8]
