"""Tests of reading histories with each of the Python clients."""

import asyncio
import pickle
from datetime import UTC, date, datetime, timedelta
from zoneinfo import ZoneInfo

import httpx
import pytest
from support.recorded_readings import GROUPS_QUERY, HOURLY, ODD_CODE, START
from support.running import free_port
from support.value_histories import EX

from triplewire.clients import (
    AsyncSparqlClient,
    BrokerMisbehaved,
    BrokerRefused,
    HistoryIncomplete,
    Iri,
    SparqlClient,
    connect,
)

pytestmark = pytest.mark.usefixtures("small_pages")

A, B = f"{EX}a", f"{EX}b"
HOUR = timedelta(hours=1)


@pytest.fixture(params=[SparqlClient, connect])
def open_client(request):
    return request.param


@pytest.fixture
def client(recording):
    with SparqlClient(recording.leader) as client:
        yield client


def to_tuples(rows):
    return [tuple(row.values()) for row in rows]


@pytest.mark.slow
def test_histories_are_listed_with_their_keys_and_times(recording, open_client):
    with open_client(recording.leader) as client:
        histories = {history.name: history for history in client.histories()}

    assert histories.keys() == {"observations", "values", "pairs"}
    assert (histories["observations"].first, histories["observations"].missing) == (START, ())
    assert (histories["pairs"].key, histories["pairs"].key_columns) == (("s", "code"), ("key_s", "key_code"))


def test_points_of_several_pages_arrive_in_order_and_once(recording, open_client):
    with open_client(recording.leader) as client:
        assert to_tuples(client.points("observations", key=[A, Iri(B)])) == HOURLY


async def test_asyncio_clients_read_the_same_points(recording):
    async with AsyncSparqlClient(recording.leader) as client, connect(recording.leader) as connection:
        for reader in (client, connection):
            assert to_tuples(await reader.points("observations", key={A, B})) == HOURLY
            assert len(await reader.histories()) == 3
        pages = [page async for page in client.download_points("observations", "text/csv", key=A)]
    assert [page.count(b"\n") for page in pages] == [1 + 50, 1 + 22]


@pytest.mark.parametrize(
    ("options", "hours"),
    [
        ({"start": START + HOUR, "end": START + 3 * HOUR}, [1, 2]),
        ({"end": (START + HOUR).astimezone(ZoneInfo("Asia/Kolkata"))}, [0]),
        ({"end": datetime.fromisoformat("2020-03-28T03:00"), "timezone": "Europe/Rome"}, [0, 1]),
        ({"start": date(2020, 3, 30), "end": "2020-03-30T01:00:00Z"}, [48]),
        ({"last": 2, "start": None}, [70, 71]),
        ({"at": START + 1.5 * HOUR}, [1]),
    ],
)
def test_options_select_points(client, options, hours):
    assert to_tuples(client.points("observations", key=A, **options)) == [HOURLY[hour] for hour in hours]


@pytest.mark.parametrize(("every", "timezone"), [(timedelta(days=1), ZoneInfo("Europe/Rome")), ("P1D", "Europe/Rome")])
def test_days_start_at_local_midnight(client, every, timezone):
    rows = client.points("observations", key=A, every=every, timezone=timezone)

    assert [row["count"] for row in rows] == [23, 23, 24, 2]
    assert to_tuples(rows)[0] == (A, datetime(2020, 3, 27, 23, tzinfo=UTC), 23, 0.5, 22.5, 11.5)


@pytest.mark.parametrize(
    ("key", "values"),
    [
        ({"s": A}, {10, 20}),
        ({"code": 1}, {10, 30}),
        ({"s": [A, B], "code": "1"}, {10, 30}),
        ({"code": ODD_CODE}, {20}),
        ({"code": Iri("urn:1")}, set()),
        ({"s": []}, set()),
        ([], set()),
        ("", set()),
        (B, {30}),
    ],
)
def test_key_selects_by_any_of_its_variables(client, key, values):
    assert {row.value for row in client.points("pairs", key=key)} == values


def test_key_and_time_of_a_row_select_that_row(client):
    for row in client.points("observations", key=f"{EX}mixed"):
        assert client.points("observations", key={"s": row.key}, at=row.time) == [row]


def test_removed_value_is_none(client):
    assert [row.value for row in client.points("values", key=f"{EX}removed")] == [1, None]


def test_missing_period_raises_unless_the_caller_handles_it(recording, open_client):
    calls = []
    with open_client(recording.follower) as client:
        with pytest.raises(HistoryIncomplete, match=r"observations.* \.\./20") as caught:
            client.points("observations")
        # The function may use the client, and is called once although each page has the header.
        rows = client.points("observations", key=[A, B], on_missing=lambda p: calls.append((p, client.histories())))

    ((periods, histories),) = calls
    assert periods == caught.value.periods == pickle.loads(pickle.dumps(caught.value)).periods
    assert tuple(periods) in {history.missing for history in histories}
    assert periods[0].start is None
    assert to_tuples(rows) == HOURLY


@pytest.mark.parametrize(
    ("name", "options", "error", "hint"),
    [
        ("nothing", {}, BrokerRefused, "observations"),
        ("../query", {}, ValueError, "name"),
        ("pairs", {"key": {"sensor": A}}, BrokerRefused, "key_code"),
        ("pairs", {"evry": "PT1H"}, TypeError, "every"),
        ("pairs", {"on_missing": asyncio.sleep}, TypeError, "on_missing"),
        ("pairs", {"every": "P1M2D"}, BrokerRefused, "every"),
        ("pairs", {"last": 0}, BrokerRefused, "last"),
        ("pairs", {"last": 1, "at": START}, BrokerRefused, "exclude"),
    ],
)
def test_invalid_request_is_refused(client, name, options, error, hint):
    with pytest.raises(error, match=hint):
        client.points(name, **options)


def test_connection_reads_from_the_next_broker_if_the_first_is_down(recording):
    with connect(f"http://127.0.0.1:{free_port()},{recording.leader}") as connection:
        assert to_tuples(connection.points("observations", key=[A, B])) == HOURLY


@pytest.mark.parametrize("url", ["http://broker/rdf/", "http://broker/rdf/sparql"])
def test_request_goes_below_the_brokers_path_with_a_token_and_a_proxys_page_is_an_error(url):
    requests = []

    def respond(request):
        requests.append((request.url.path, request.headers["authorization"]))
        return httpx.Response(200, html="<p>Please log in")

    with SparqlClient(url, authorization=lambda: "token", transport=httpx.MockTransport(respond)) as client:
        with pytest.raises(BrokerMisbehaved):
            client.histories()
        with pytest.raises(BrokerMisbehaved):
            next(client.download_points("values", "text/csv"))
    assert requests == [("/rdf/history", "Bearer token"), ("/rdf/history/values", "Bearer token")]


def test_keys_query_labels_the_points_of_all_pages(client):
    rows = client.points("observations", keys=GROUPS_QUERY, key=A)

    assert to_tuples(rows) == [(key, group, time, value) for key, time, value in HOURLY[:72] for group in (1, 2)]


def test_groups_are_combined_in_calendar_weeks(recording, open_client):
    options = {"every": timedelta(weeks=1), "align": "calendar", "aggregates": ["increase", "count"], "order": "time"}
    with open_client(recording.leader) as client:
        rows = client.points("observations", keys=GROUPS_QUERY, combine="sum", **options)

    first, second = (datetime(2020, 3, day, tzinfo=UTC) for day in (23, 30))
    assert to_tuples(rows) == [
        (1, first, 1, 48, 48),
        (2, first, 2, 96, 96),
        (1, second, 1, 23, 24),
        (2, second, 2, 46, 48),
    ]
