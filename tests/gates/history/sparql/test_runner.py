"""Queries that read histories with SERVICE, at real brokers."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from itertools import cycle

import pytest
from support.following import PREFIX
from support.running import RunningBroker
from support.secured import PERMISSIONS, SecuredBroker
from support.subscriber import Subscriber
from support.value_histories import (
    EX,
    HTTP,
    OBSERVATIONS,
    OBSERVATIONS_QUERY,
    VALUES,
    backfill,
    get_history,
    history_arguments,
    observe,
    parse_rows,
    read_points,
    set_value,
    update,
)

from triplewire.clients import SparqlClient, cli

HISTORY_PREFIX = "--set=sparql.prefixes.h=urn:triplewire:history:"
PAIRS = history_arguments("pairs", "SELECT * { ?s :has [ :code ?code ; :level ?v ] }", key="s,code")
RECENT = history_arguments("recent", OBSERVATIONS_QUERY, time="t", max_age="7d")
CLAUSE = "SERVICE h:values { [] h:key ?s ; h:value ?v }"


@contextmanager
def run_broker(*arguments):
    broker = RunningBroker.start(HISTORY_PREFIX, *VALUES, *arguments, memory=False)
    try:
        yield broker
    finally:
        broker.stop()


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with run_broker("--data", str(tmp_path_factory.mktemp("data")), *OBSERVATIONS, *PAIRS, *RECENT) as broker:
        backfill(broker, "observations", [("old", "2001-01-01T00:00:00Z", 1), ("new", "2001-01-09T23:59:58Z", 2)])
        update(broker, "INSERT DATA { :new :in :lab . :old :in :hall . :lab :floor 1 . GRAPH :g { :new a :Meter } }")
        yield broker


def send(broker, text, accept="text/csv"):
    return HTTP.post(f"{broker.http}/query", data={"query": f"{PREFIX}\n{text}"}, headers={"Accept": accept})


def select(broker, text):
    return sorted(parse_rows(send(broker, text)))


def get_error(response):
    return response.status_code, response.json()["error"]


def test_number_in_a_key_matches_with_any_datatype(broker):
    xsd = "http://www.w3.org/2001/XMLSchema#"
    codes = {"int": f'"71"^^<{xsd}int>', "text": '"71"', "plain": "72"}
    for name, code in codes.items():
        update(broker, f'INSERT DATA {{ :typed :has [ :code {code} ; :level "{name}" ] }}')

    def read(properties, context=""):
        clause = f"SERVICE h:pairs {{ [] {properties} ; h:value ?v }}"
        return [row[0] for row in select(broker, f"SELECT ?v {{ {context} {clause} }}")]

    assert read("h:key_code 71") == read(f"h:key_s :typed ; h:key_code {codes['int']}") == ["int"]
    assert read(f'h:key_s :typed ; h:key_code 71, "72"^^<{xsd}long>') == ["int", "plain"]
    assert read("h:key_code ?code", '[] :code ?code ; :level "int"') == ["int"]
    assert len(read_points(broker, "pairs", key_code=f'"71"^^<{xsd}integer>')) == 1


def test_clause_has_the_rows_of_the_same_read(broker):
    observe(broker, *[("same", f"2020-01-01T{hour:02}:00:00Z", hour) for hour in range(24)])
    properties = 'h:key :same, ?s ; h:every "1d" ; h:timezone "Asia/Tokyo" ; h:time ?t ; h:mean ?m ; h:last ?l'
    assert select(broker, f"SELECT * {{ SERVICE h:observations {{ [ {properties} ] }} }}") == read_points(
        broker, "observations", key=f"{EX}same", every="1d", timezone="Asia/Tokyo", aggregates="mean,last"
    )


@pytest.mark.parametrize(
    ("properties", "times"),
    [
        ("", ["2025-10-26T02:30:00+01:00", "2025-10-26T02:30:00+02:00", "2025-11-01T00:00:00.5+01:00"]),
        ("h:every 'P1M' ; h:combine 'sum'", ["2025-10-01T00:00:00+02:00", "2025-11-01T00:00:00+01:00"]),
        ("h:every '1w' ; h:align 'calendar'", ["2025-10-20T00:00:00+02:00", "2025-10-27T00:00:00+01:00"]),
        ("h:last 1", ["2025-11-01T00:00:00.5+01:00"]),
        ("h:from '1880-01-01' ; h:count ?n", ["1880-01-01T00:00:32+00:54"]),
        ("h:to '2020-01-01' ; h:count ?n", []),
    ],
)
def test_local_time_is_the_same_moment_in_the_zone(broker, properties, times):
    readings = ["2025-10-26T00:30:00Z", "2025-10-26T01:30:00Z", "2025-10-31T23:00:00.5Z"]
    backfill(broker, "observations", [("local", time, 1) for time in readings])
    clause = f"[] h:key :local ; h:timezone 'Europe/Berlin' ; h:time ?t ; h:local_time ?l ; {properties}"
    rows = select(broker, f"SELECT ?l (?l = ?t AS ?same) {{ SERVICE h:observations {{ {clause} }} }}")
    assert rows == [(time, "true") for time in times]


@pytest.mark.parametrize("peak", ["21", "21.3", "21.3e0", '"21.3"^^xsd:float'])
def test_filter_finds_the_reading_with_the_maximum(broker, peak):
    key = f"peak{len(peak)}"
    for value in (1, peak, 2):
        set_value(broker, key, value)
    maximum = f"SERVICE h:values {{ [] h:key :{key}, ?s ; h:max ?max }}"
    text = f"SELECT ?s {{ {maximum} {CLAUSE} FILTER(xsd:double(STR(?v)) = ?max) }}"
    assert select(broker, text) == [(key,)]


def test_repeated_query_sees_each_returned_update_and_its_exact_term(broker):
    text = "SELECT ?v { :term :value ?v SERVICE h:values { [] h:key :term ; h:last 1 ; h:value ?v } }"
    texts = [r'"\") } NOW() \\u0022 \\1 \t\n\r\u2028"', '"_:b"', '"SERVICE h:values { }"', '""', '"on"@en']
    for value in ["-7", "21.50", "1e300", '"x"^^xsd:integer', "true", ":x", "[]", *texts]:
        set_value(broker, "term", value)
        assert len(send(broker, text, "application/json").json()["results"]["bindings"]) == 1, value


def test_blank_nodes_and_literals_are_keys(broker):
    update(broker, 'INSERT DATA { [] a :Pump ; :has [ :code 1 ; :level 5 ], [ :code "1" ; :level 6 ] }')
    clause = "SERVICE h:pairs { [] h:key_s ?s ; h:key_code ?code ; h:value ?v }"
    assert select(broker, f"SELECT ?v {{ ?s a :Pump {clause} }}") == [("5",), ("6",)]
    assert select(broker, f"SELECT ?v {{ VALUES ?code {{ 01 }} {clause} }}") == [("5",)]
    assert select(broker, f"SELECT ?c {{ ?s ?p ?c FILTER(ISIRI(?c) && EXISTS {{ {clause} }}) }}") == [("Pump",)]


@pytest.mark.parametrize(("sensors", "codes"), [("a", "x"), ("a", "xyz"), ("abc", "y"), ("ab", "yz"), ("ab", "w")])
def test_read_has_the_keys_that_match_in_all_columns(broker, sensors, codes):
    keys = [("a", "x"), ("a", "y"), ("b", "y"), ("c", "y"), ("c", "z")]
    for sensor, code in keys:
        update(broker, f"INSERT DATA {{ :{sensor} :has :{code} . :{code} :code '{code}' ; :level 1 }}")
    points = read_points(broker, "pairs", key_s=[f"<{EX}{name}>" for name in sensors], key_code=list(codes))
    assert [point[:2] for point in points] == [key for key in keys if key[0] in sensors and key[1] in codes]


def test_figure_since_a_relative_time_leaves_out_the_future_but_lists_keep_it(broker):
    now = datetime.now(UTC)
    observe(
        broker,
        *[("roof", (now + timedelta(minutes=minutes)).isoformat(), v) for minutes, v in [(-9, 10), (2, 30), (60, 80)]],
    )

    def read(properties):
        return select(broker, f"SELECT ?v {{ SERVICE h:observations {{ [] h:key :roof ; {properties} ?v }} }}")

    assert read('h:from "now-15m" ; h:max') == [("30",)]
    assert read('h:from "now-15m" ; h:to "now+1d" ; h:max') == read('h:from "now+1m" ; h:max') == [("80",)]
    assert len(read('h:from "now-15m" ; h:value')) == len(read('h:from "now-15m" ; h:every "1m" ; h:max')) == 3


def test_clauses_and_now_function_have_one_now(broker):
    set_value(broker, "clock", 1)
    clause = 'SERVICE h:values { [] h:key :clock ; h:from "now-1h" ; h:time ?t ; h:count ?n }'
    assert select(broker, f"SELECT (NOW() - ?t AS ?age) {{ {clause} {clause} }}") == [("PT1H",)]


@pytest.mark.parametrize(
    "pattern",
    [
        "?s :in :lab CLAUSE",
        "CLAUSE ?s :in/:floor 1",
        "CLAUSE FILTER(?s IN (:new, :other))",
        "?s :in ?room CLAUSE FILTER(STRENDS(STR(?room), 'lab'))",
        "?room :floor 1 OPTIONAL { ?s :in ?room CLAUSE }",
        "GRAPH :g { ?s a :Meter } CLAUSE",
        "GRAPH ?g { ?s a :Meter CLAUSE }",
        "{ ?s :in :lab } UNION { ?s :in :attic } CLAUSE",
        "?s :in :lab FILTER EXISTS { CLAUSE }",
        "?s :in :lab { SELECT ?s (SUM(?v) AS ?sum) { CLAUSE } GROUP BY ?s }",
    ],
)
def test_other_patterns_narrow_the_keys(broker, pattern):
    clause = 'SERVICE h:observations { [] h:key ?s ; h:to "2001-01-10" ; h:every "1s" ; h:fill "previous" ; h:max ?v }'
    assert get_error(send(broker, f"SELECT * {{ {clause} }}")) == (413, "too_large")  # because of the key :old
    assert select(broker, f"SELECT DISTINCT ?s {{ {pattern.replace('CLAUSE', clause)} }}") == [("new",)]


@pytest.mark.parametrize("column", ["time", "local_time"])
def test_narrowing_does_not_move_the_start_of_a_whole_history(broker, column):
    text = f"SELECT ?t {{ ?s :in :lab SERVICE h:observations {{ [] h:key ?s ; h:{column} ?t ; h:count ?n }} }}"
    assert select(broker, text) == [("2001-01-01T00:00:00Z",)]


@pytest.mark.slow
def test_query_has_its_answer_while_updates_change_its_keys(broker):
    sensors = [f":turn{number}" for number in range(50)]
    update(broker, f"INSERT DATA {{ :turn0 a :Chosen . {' '.join(f'{sensor} :value 1 .' for sensor in sensors)} }}")
    with ThreadPoolExecutor(1) as thread:
        results = thread.submit(lambda: [select(broker, f"SELECT ?v {{ ?s a :Chosen {CLAUSE} }}") for _ in range(15)])
        turns = cycle(sensors)
        while not results.done():
            update(broker, f"DELETE WHERE {{ ?s a :Chosen }} ; INSERT DATA {{ {next(turns)} a :Chosen }}")
    assert results.result() == [[("1",)]] * 15


@pytest.mark.slow
def test_clauses_share_one_budget_of_rows(broker):
    clause = 'SERVICE h:observations { [] h:key :old ; h:to "2001-01-08" ; h:every "12s" ; h:fill "previous" }'
    assert select(broker, f"SELECT (COUNT(*) AS ?n) {{ {clause} }}") == [("50400",)]
    assert get_error(send(broker, f"ASK {{ {{ {clause} }} UNION {{ {clause} }} }}")) == (413, "too_large")


@pytest.mark.parametrize(("bound", "status"), [('from "now-7d"', 200), ('from "now-8d"', 409), ('at "now-8d"', 409)])
def test_range_beyond_max_age_is_an_error(broker, bound, status):
    assert send(broker, f"ASK {{ SERVICE SILENT h:recent {{ [] h:{bound} }} }}").status_code == status


@pytest.mark.slow
def test_new_follower_refuses_the_range_that_it_lacks_and_sees_its_own_updates(broker, tmp_path):
    directory = f"--set=store.history_directory={tmp_path}"
    with run_broker(directory, "--follow", broker.http, "--set=scheduler.reader_isolation=thread") as follower:
        for value in (1, 2):
            set_value(follower, "followed", value)
        assert get_error(send(follower, f"ASK {{ {CLAUSE} }}")) == (409, "history_incomplete")
        text = "SELECT ?v { VALUES ?s { :followed } SERVICE h:values { [] h:key ?s ; h:last 1 ; h:value ?v } }"
        assert select(follower, text) == [("2",)]


@pytest.mark.parametrize(
    ("pattern", "hint"),
    [
        ("§SERVICE SILENT h:valves { [] h:key ?s }", "observations, pairs, recent, values"),
        ("SERVICE h:values { [] §h:average ?v }", "weighted_mean"),
        ("SERVICE h:values { [] §h:limit 5 }", "timezone"),
        ("SERVICE h:values { [] §h:from ?start }", "from"),
        ("SERVICE h:values { [] §:key ?s }", "urn:triplewire:history:"),
        ("SERVICE h:values { [] h:mean ?m ; §h:value ?v }", "value"),
        ("SERVICE h:values { [] h:min ?v ; §h:max ?v }", "variable"),
        ("SERVICE h:pairs { [] §h:key ?s }", "key_code"),
        ("§SERVICE h:values { [] h:from 'yesterday' }", "now-15m"),
        ("§SERVICE h:values { ?s h:value ?v }", "blank node"),
        ("§SERVICE h:values { [] h:value ?v FILTER(?v) }", "blank node"),
        (f"{CLAUSE} BIND(§1 AS ?v)", "?v"),
        (f"{CLAUSE} ?s :in §<urn:%zz>", "IRI"),
    ],
)
def test_error_has_its_position_in_the_clients_text(broker, pattern, hint):
    text = f"SELECT * {{ {pattern} }}"
    response = send(broker, text.replace("§", ""))
    assert get_error(response) == (400, "parsing failed")
    assert f"column {text.index('§') + 1}," in response.text
    assert hint in response.text


def test_subscriptions_and_updates_are_refused(broker):
    query = {"query": f"SELECT * {{ {CLAUSE} }}"}
    later_operation = "INSERT DATA {} ; PREFIX x: <urn:triplewire:history:> INSERT {} WHERE { SERVICE x:values {} }"
    with Subscriber(broker.ws) as subscriber:
        errors = [subscriber.exchange({"subscribe": {"sparql": query["query"]}})]
    errors.append(HTTP.get(f"{broker.http}/explain", params=query).json())
    for text in (f"INSERT {{ ?s a ?v }} WHERE {{ {CLAUSE} }}", later_operation):
        response = HTTP.post(f"{broker.http}/update", data={"update": text})
        errors.append(response.json())
    for error in errors:
        assert error["error"] == "history_not_live"
        assert "summaries" in error["error_description"]


def test_refused_subscription_is_not_counted_as_a_failed_request(broker):
    def read_error_counts():
        lines = HTTP.get(f"{broker.http}/metrics").text.splitlines()
        return [line for line in lines if '"websocket"' in line and '"400"' in line]

    with Subscriber(broker.ws) as subscriber:
        subscriber.exchange({"subscribe": {"sparql": "SELECT"}})
        before = read_error_counts()
        assert before
        subscriber.exchange({"subscribe": {"sparql": f"SELECT * {{ {CLAUSE} }}"}})
        assert read_error_counts() == before


@pytest.mark.parametrize("section", ["triggers", "updates"])
def test_update_in_the_settings_is_refused(section, tmp_path, capsys):
    text = f"PREFIX h: <urn:triplewire:history:> INSERT {{ ?s a ?v }} WHERE {{ {CLAUSE} }}"
    (tmp_path / "broker.toml").write_text(f'{section}.copy.update = "{text}"')
    assert cli.run(["check", str(tmp_path / "broker.toml")]) != 0
    assert "summaries" in "".join(capsys.readouterr())


@pytest.mark.slow
def test_anonymous_caller_and_password_read_only_their_histories(tmp_path):
    public = history_arguments("public", "SELECT * { GRAPH <g> { ?s :value ?v } }")
    settings = [argument.removeprefix("--set=") for argument in (HISTORY_PREFIX, *VALUES, *public)]
    settings += f"store.data={tmp_path / 'data'}", "sparql.service_hosts=127.0.0.1"
    permissions = PERMISSIONS + '[anonymous]\nscopes = ["query", "subscribe"]\nread = ["http://localhost/g"]'
    with SecuredBroker(tmp_path, *settings, permissions=permissions) as secured:

        def ask(name, rest="", path="/query", **options):
            query = f"ASK {{ SERVICE h:{name} {{ [] h:key ?s }} {rest} }}"
            return secured.http.get(path, params={"query": query}, **options)

        for auth in (None, ("some", secured.secret("some"))):
            assert ask("public", auth=auth).status_code == 200
            assert ask("values", auth=auth).text.replace("values", "absent") == ask("absent", auth=auth).text
        assert ask("public", f"SERVICE <{secured.running.http}/query> {{ }}").status_code == 401
        subscription = ask("public", path="/subscribe", headers={"Accept": "text/event-stream"})
        assert get_error(subscription) == (400, "history_not_live")


def test_pages_of_a_read_have_one_now(broker):
    for sensor in ("page1", "page2"):
        set_value(broker, sensor, 1)
    parameters = {"key": [f"{EX}page1", f"{EX}page2"], "from_": "now-1h", "aggregates": "count", "limit": 1}
    first = get_history(broker, "values", **parameters)
    second = get_history(broker, "values", **parameters, page=first.headers["Triplewire-Next-Page"])
    assert parse_rows(first)[0][1:] == parse_rows(second)[0][1:]


def test_client_and_command_take_relative_times(broker, capsys):
    observe(broker, *[("ago", (datetime.now(UTC) - timedelta(days=days)).isoformat(), days) for days in (1, 3, 4)])
    command = ["points", "observations", f"--url={broker.http}", f"--key={EX}ago"]
    assert cli.run([*command, "--from=now-2d"]) == 0
    assert capsys.readouterr().out.count(f"{EX}ago") == 1
    assert cli.run([*command, "--from=now-2d", "--delete", "--yes"]) == 0
    with SparqlClient(broker.http) as client:
        assert len(client.points("observations", key=f"{EX}ago", start="now-1w/d")) == 2


@pytest.mark.slow
def test_runaway_query_with_a_clause_ends_at_the_time_limit(tmp_path):
    numbers = " ".join(map(str, range(200)))
    product = " ".join(f"?s :number ?n{index} ." for index in range(6))
    with run_broker("--data", str(tmp_path), "--set=limits.query_s=0.5") as broker:
        set_value(broker, "a", 1)
        update(broker, f"INSERT {{ :a :number ?n }} WHERE {{ VALUES ?n {{ {numbers} }} }}")
        response = send(broker, f"SELECT (COUNT(*) AS ?count) {{ {CLAUSE} {product} }}")
    assert response.status_code == 504
    assert " 0.5 s (limits.query_s)" in response.json()["error_description"]
