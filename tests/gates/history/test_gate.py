"""Reading histories over HTTP, from one broker in which each test has sensors of its own."""

from __future__ import annotations

import re
from types import SimpleNamespace

import pytest
from pyoxigraph import QueryResultsFormat, parse_query_results
from support.following import PREFIX
from support.mounted import mounted_broker
from support.running import RunningBroker
from support.secured import PERMISSIONS, SecuredBroker
from support.value_histories import (
    EX,
    HTTP,
    OBSERVATIONS,
    VALUES,
    get_history,
    history_arguments,
    observe,
    parse_rows,
    read_health,
    read_points,
    read_values,
    set_value,
    update,
)

PAIRS = history_arguments("pairs", "SELECT * { ?s :has [ :code ?code ; :level ?v ] }", key="s,code")


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    directory = tmp_path_factory.mktemp("data")
    broker = RunningBroker.start("--data", str(directory), *VALUES, *OBSERVATIONS, *PAIRS, memory=False)
    yield broker
    broker.stop()


def hour(number):
    return f"2020-01-01T{number:02}:00:00Z"


def test_each_new_value_is_a_point_and_a_removal_is_a_point_without_a_value(broker):
    for value in (1, 2, 2, 1):
        set_value(broker, "plain", value)
    update(broker, "DELETE WHERE { :plain :value ?v }")
    points = read_points(broker, key=f"{EX}plain")
    assert [value for _, _, value in points] == ["1", "2", "1", ""]
    assert [read_points(broker, key=f"{EX}plain", at=point[1]) for point in points] == [[point] for point in points]


def test_removing_the_old_value_after_inserting_the_new_one_leaves_no_gap(broker):
    for text in ("INSERT DATA { :two :value 1 }", "INSERT DATA { :two :value 2 }", "DELETE DATA { :two :value 1 }"):
        update(broker, text)
    assert read_values(broker, key=f"{EX}two") == [("two", "1"), ("two", "2")]


@pytest.mark.slow
@pytest.mark.parametrize("format_", [QueryResultsFormat.JSON, QueryResultsFormat.XML, QueryResultsFormat.TSV])
def test_values_come_back_as_the_terms_that_a_query_returns(broker, format_):
    sensor = f"term-{format_.file_extension}"
    values = ["-7", "21.50", "1.0e-7", "1e300", '"21.3"^^xsd:float', '"-0"^^xsd:double', '"NaN"^^xsd:double', "true"]
    values += [
        "9007199254740993",
        "0.123456789012345678",
        '"x"^^xsd:integer',
        r'"a\tb\n\"c\" ü"',
        '""',
        '"on"@en',
        ":x",
    ]
    headers = {"Accept": format_.media_type}
    expected = []
    for value in [*values, "[]"]:
        set_value(broker, sensor, value)
        query = {"query": f"{PREFIX} SELECT ?v {{ :{sensor} :value ?v }}"}
        response = HTTP.get(f"{broker.http}/query", params=query, headers=headers)
        expected += [row["v"] for row in parse_query_results(response.content, format_)]
    response = HTTP.get(f"{broker.http}/history/values", params={"key": EX + sensor}, headers=headers)
    assert [row["value"] for row in parse_query_results(response.content, format_)] == expected


def test_range_includes_its_start_and_excludes_its_end(broker):
    observe(broker, *[("range", hour(number), number) for number in range(5)])

    def read(**parameters):
        return [value for _, value in read_values(broker, "observations", key=f"{EX}range", **parameters)]

    assert read(from_=hour(1), to=hour(3)) == ["1", "2"]
    assert (
        read(from_="2020-01-01T04:00:00 01:00") == read(from_="2020-01-01T04:00", timezone="Europe/Rome") == ["3", "4"]
    )
    assert read(last=2, to=hour(4)) == ["2", "3"]
    assert read(at="2020-01-01T02:59:59.999999Z") == ["2"]
    assert read(at="2019-12-31") == read(from_=hour(1), to=hour(1)) == []
    assert read(from_="0001-01-01", to="9999-12-31T23:59:59-14:00", last=99) == list("01234")


def test_aggregates_count_all_values_and_summarize_the_numbers(broker):
    observe(broker, ("mix", hour(0), 1), ("mix", hour(1), '"off"'), ("mix", hour(2), 4.5), ("mix", hour(7), "true"))
    assert read_points(broker, "observations", key=f"{EX}mix", every="PT3H") == [
        ("mix", hour(0), "3", "1", "4.5", "2.75"),
        ("mix", hour(6), "1", "", "", ""),
    ]
    for zone in ("UTC", "Pacific/Apia"):
        (row,) = read_points(broker, "observations", key=f"{EX}mix", every=f"P{10**20}W", timezone=zone)
        assert row[2] == "4"


def test_later_value_for_the_same_key_and_time_replaces_the_earlier(broker):
    observe(broker, ("again", hour(1), 9))
    observe(broker, ("again", "2020-01-01T02:00:00+01:00", 3))
    assert read_points(broker, "observations", key=f"{EX}again") == [("again", hour(1), "3")]


def test_rows_without_a_valid_time_are_skipped_and_counted(broker):
    skipped_count = read_health(broker)["history"]["skipped"]
    observe(broker, ("bad", "yesterday", 1), ("bad", "12020-01-01T00:00:00Z", 2), ("bad", "1900-01-01T00:00:00.25", 3))
    assert read_points(broker, "observations", key=f"{EX}bad") == [("bad", "1900-01-01T00:00:00.250Z", "3")]
    assert read_health(broker)["history"]["skipped"] == skipped_count + 2


def test_key_of_several_columns_is_selected_by_any_of_them(broker):
    update(
        broker, 'INSERT DATA { :p :has [ :code 7 ; :level 1 ], [ :code "7" ; :level 2 ], [ :code "a b" ; :level 3 ] }'
    )
    update(broker, 'INSERT DATA { :q :has [ :code "7" ; :level 4 ] }')

    def read(**parameters):
        return sorted(row[-1] for row in read_points(broker, "pairs", **parameters))

    assert get_history(broker, "pairs", key="none").text == "key_s,key_code,time,value\r\n"
    assert read(key=f"<{EX}p>") == read(key_s=f"{EX}p") == ["1", "2", "3"]
    assert read(key_code="7") == ["1", "2", "4"]
    assert read(key_code='"7"') == ["2", "4"]
    assert read(key=f"{EX}p", key_code=['"7"^^<http://www.w3.org/2001/XMLSchema#integer>', "a b"]) == ["1", "3"]
    (history,) = HTTP.get(f"{broker.http}/history", params={"key": "a b"}).json()["histories"]
    assert (history["name"], history["key_columns"]) == ("pairs", ["key_s", "key_code"])
    assert [[term["value"] for term in match["key"]] for match in history["matches"]] == [[f"{EX}p", "a b"]]


def test_blank_node_is_selected_by_the_label_in_its_rows(broker):
    update(broker, 'INSERT DATA { [] :has [ :code "anonymous" ; :level 5 ] }')
    (row,) = read_points(broker, "pairs", key_code="anonymous")
    assert read_points(broker, "pairs", key=row[0]) == [row]


def test_all_keys_are_read_in_order_also_if_one_starts_with_another(broker):
    codes = [f'"{number}"{suffix}' for number in range(700) for suffix in ("", "@en", "@en-us")]
    update(broker, f"INSERT DATA {{ :many :has [ :level 6 ; :code {', '.join(codes)} ] }}")
    rows = [row for row in read_points(broker, "pairs") if row[0] == "many"]
    assert [row[1] for row in rows] == sorted(str(number) for number in range(700) for _ in range(3))


def test_list_describes_every_history(broker):
    observe(broker, ("listed", "2999-01-01T00:00:00Z", 1))
    histories = {history["name"]: history for history in HTTP.get(f"{broker.http}/history").json()["histories"]}
    assert histories.keys() == {"values", "observations", "pairs"}
    expected = {"key": ["s"], "value": "v", "time": "t", "max_age": None, "missing": [], "last": "2999-01-01T00:00:00Z"}
    assert expected.items() <= histories["observations"].items()


@pytest.mark.quick_cases(5)
@pytest.mark.parametrize("selection", [{}, {"last": 4}, {"every": "PT2H"}, {"at": hour(3)}, {"from_": hour(2)}])
@pytest.mark.parametrize("limit", [1, 3, 5])
def test_pages_add_up_to_the_whole_response(broker, selection, limit):
    sensors = ["page-b", "page-a", "page-c"]
    observe(broker, *[(sensor, hour(number), number) for sensor in sensors for number in range(5)])
    parameters = {"key": [EX + sensor for sensor in sensors], **selection}
    rows, page = [], {}
    while True:
        response = get_history(broker, "observations", limit=limit, **parameters, **page)
        assert 0 < len(parse_rows(response)) <= limit
        rows += parse_rows(response)
        if "Triplewire-Next-Page" not in response.headers:
            break
        page = {"page": response.headers["Triplewire-Next-Page"]}
    assert rows == sorted(rows) == read_points(broker, "observations", **parameters)


@pytest.mark.parametrize("keys", [{"key": f"{EX}live"}, {}])
def test_cursor_continues_with_new_and_late_points_exactly_once(broker, keys):
    def read(**parameters):
        response = get_history(broker, "observations", from_=hour(1), **keys, **parameters)
        return parse_rows(response), response.headers["Triplewire-Cursor"]

    observe(broker, ("live", hour(3), 3), ("live", hour(5), 5))
    _, first_cursor = read()
    observe(broker, ("live", hour(6), 6), ("live", hour(0), 0))
    observe(broker, ("live", hour(2), 2))
    rows, cursor = read(after=first_cursor)
    assert rows == [("live", hour(2), "2"), ("live", hour(6), "6")]
    assert read(after=cursor) == ([], cursor)
    assert read(after=first_cursor, every="PT2H")[0] == [
        ("live", hour(2), "2", "2", "3", "2.5"),
        ("live", hour(6), "1", "6", "6", "6"),
    ]


@pytest.mark.parametrize(
    ("query_string", "parameter"),
    [
        ("from=yesterday", "from"),
        ("to=2020-02-30", "to"),
        ("from=2021-01-01&to=2020-01-01", "from"),
        ("at=2020-01-01&to=2020-01-01", "at"),
        ("every=P1M2D", "every"),
        ("every=PT0S", "every"),
        ("every=-PT1H", "every"),
        ("every=PT1H&last=1", "last"),
        ("last=0", "last"),
        ("last=1&last=2", "last"),
        ("limit=100001", "limit"),
        ("page=x", "page"),
        ("after=x&last=1", "after"),
        ("timezone=Mars/Olympus", "timezone"),
        ("timezone=../x", "timezone"),
        ("timezone=Europe", "timezone"),
        ("format=xls", "format"),
        ("key=<urn:a> . <urn:b> <urn:c> <urn:d>", "key"),
        ('key="open', "key"),
        ("key_sensor=x", "'key_sensor'"),
    ],
)
def test_invalid_parameter_is_named(broker, query_string, parameter):
    response = HTTP.get(f"{broker.http}/history/values?{query_string}")
    assert response.status_code == 400
    assert f" {parameter} " in response.json()["error_description"]


def test_other_errors_have_their_status(broker):
    url = f"{broker.http}/history"
    response = HTTP.get(f"{url}/nothing")
    assert response.status_code == 404
    assert "observations" in response.json()["error_description"]
    assert HTTP.put(f"{url}/values").status_code == 405
    assert HTTP.get(f"{url}/values", headers={"Accept": "text/turtle"}).status_code == 406
    assert HTTP.get(f"{url}/values?after=other.1").status_code == 410
    assert HTTP.get(f"{url}/values?page=1.1.1").status_code == 410


def test_web_page_of_another_origin_may_read_the_headers(broker):
    response = HTTP.get(f"{broker.http}/secure/history/values?format=csv", headers={"Origin": "http://localhost:3000"})
    assert response.headers["Content-Type"].startswith("text/csv")
    for name in ("Triplewire-Cursor", "Triplewire-Next-Page", "Triplewire-Missing"):
        assert name in response.headers["Access-Control-Expose-Headers"]


def test_broker_without_histories_lists_none():
    broker = RunningBroker.start()
    try:
        assert HTTP.get(f"{broker.http}/history").json() == {"histories": []}
        assert get_history(broker, "values").status_code == 404
    finally:
        broker.stop()


@pytest.mark.slow
def test_client_reads_only_the_histories_of_whose_graphs_it_may_read_all(tmp_path):
    patterns = {
        "permitted": "GRAPH <g> { ?s :value ?v }",
        "default": "?s :value ?v",
        "any": "GRAPH ?g { ?s :value ?v }",
        "filtered": "GRAPH <g> { ?s :value ?v } FILTER NOT EXISTS { GRAPH <hidden> { ?s :secret+ ?x } }",
    }
    settings = [
        argument.removeprefix("--set=")
        for name, pattern in patterns.items()
        for argument in history_arguments(name, f"SELECT ?s ?v {{ {pattern} }}")
    ]
    permissions = PERMISSIONS + '[clients.device]\nscopes = ["update"]\nread = ["*"]'
    with SecuredBroker(tmp_path, f"store.data={tmp_path / 'data'}", *settings, permissions=permissions) as secured:

        def get(path, identity):
            return secured.http.get(f"/history{path}", headers=secured.headers(identity))

        assert [history["name"] for history in get("", "reader").json()["histories"]] == list(patterns)
        assert [history["name"] for history in get("", "some").json()["histories"]] == ["permitted"]
        assert [get(f"/{name}", "some").status_code for name in patterns] == [200, 404, 404, 404]
        assert get("/default", "some").text.replace("default", "x") == get("/x", "some").text
        assert get("/permitted", "device").status_code == 403
        assert secured.http.get("/history").status_code == 401


def test_mounted_broker_serves_its_histories(tmp_path):
    source = f"""
from fastapi import FastAPI
from triplewire.broker.asgi import create_app

broker = create_app(
    store__data="data",
    history__values__query="SELECT * {{ ?s <{EX}value> ?v }}",
    history__values__key=["s"],
    history__values__value="v",
)
app = FastAPI(lifespan=broker.lifespan)
app.mount("/history/tw", broker)
app.mount("/tw", broker)
"""
    with mounted_broker(tmp_path, source=source) as url:
        set_value(SimpleNamespace(http=url), "a", 1)
        for http in (url, url.replace("/tw", "/history/tw")):
            assert read_values(SimpleNamespace(http=http)) == [("a", "1")]


@pytest.mark.slow
def test_read_that_takes_too_long_gets_504(tmp_path):
    broker = RunningBroker.start("--data", str(tmp_path), "--set=limits.query_s=1e-9", *VALUES, memory=False)
    try:
        assert get_history(broker, "values").status_code == 504
    finally:
        broker.stop()


@pytest.mark.slow
def test_too_many_rows_get_413_with_an_interval_that_fits_and_outdate_a_cursor(tmp_path):
    query = "SELECT * { ?s :at ?t ; :copy ?copy BIND(1 AS ?v) }"
    arguments = history_arguments("many", query, key="copy", time="t")
    broker = RunningBroker.start("--data", str(tmp_path), *arguments, memory=False)
    try:
        cursor = get_history(broker, "many").headers["Triplewire-Cursor"]
        times = [f'"2020-01-01T{minute // 60:02}:{minute % 60:02}:00Z"^^xsd:dateTime' for minute in range(1001)]
        update(broker, f"INSERT DATA {{ :a :at {', '.join(times)} ; :copy {', '.join(map(str, range(100)))} }}")
        response = get_history(broker, "many")
        assert response.status_code == 413
        every = re.search(r"every=(\w+)", response.text)[1]
        assert sum(int(row[2]) for row in read_points(broker, "many", every=every)) == 100_100
        assert get_history(broker, "many", after=cursor).status_code == 410
    finally:
        broker.stop()
