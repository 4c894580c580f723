"""The parameters `aggregates`, `fill`, `keys` and `combine`: their edge cases, limits and rights."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta

import pytest
from support.following import PREFIX
from support.running import RunningBroker
from support.secured import SecuredBroker
from support.value_histories import (
    EX,
    HTTP,
    OBSERVATIONS,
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

PAIRS = history_arguments("pairs", "SELECT * { ?s :has [ :code ?code ; :level ?v ] }", key="s,code")
BRIEF = history_arguments("brief", "SELECT * { ?s :never ?v, ?t }", time="t", max_hold="2h")


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    directory = tmp_path_factory.mktemp("data")
    broker = RunningBroker.start("--data", str(directory), *VALUES, *OBSERVATIONS, *PAIRS, *BRIEF, memory=False)
    yield broker
    broker.stop()


def hour(number):
    return f"2020-01-01T{number:02}:00:00Z"


def read(broker, sensor, **parameters):
    """Return the rows of one sensor's observations, without the key."""
    return [row[1:] for row in read_points(broker, "observations", key=EX + sensor, **parameters)]


def test_weighted_mean_weighs_a_short_peak_by_its_duration(broker):
    observe(broker, ("heater", hour(0), 0), ("heater", hour(4), 2000), ("heater", hour(5), 0))
    assert read(broker, "heater", aggregates="max,weighted_mean", to=hour(10)) == [(hour(0), "2000", "200")]


def test_increase_continues_across_texts_corrections_and_resets(broker):
    values = [100, '"error"', 110, 108, 109, 3]
    observe(broker, *(("meter", hour(number), value) for number, value in enumerate(values)))
    rows = read(broker, "meter", aggregates="increase", every="1h", from_=hour(1))
    assert rows == [(hour(1), "10"), (hour(2), "-2"), (hour(3), "1"), (hour(4), "3"), (hour(5), "0")]


def test_value_holds_until_now_and_not_in_the_future(broker):
    now = datetime.now(UTC)
    observe(broker, ("ahead", (now - timedelta(days=2)).isoformat(), 21.3), ("ahead", "2999-01-01T00:00:00Z", 5))
    rows = read(broker, "ahead", aggregates="weighted_mean", every="1d", fill="previous")
    assert [row[1] for row in rows[:3]] == ["21.3"] * 3
    assert datetime.fromisoformat(rows[-2][0]) <= datetime.now(UTC)
    assert rows[-1] == ("2999-01-01T00:00:00Z", "")


def test_request_overrides_the_max_hold_of_the_history(broker):
    def count_rows(**parameters):
        return len(read_points(broker, "brief", fill="previous", **parameters))

    backfill(broker, "brief", [("silent", hour(0), 1)])
    assert count_rows(every="1m") == 120
    assert [count_rows(every="1h", to=hour(9), max_hold=text) for text in ("PT3H", "none")] == [3, 9]
    assert [count_rows(from_=hour(start)) for start in (1, 2)] == [1, 0]
    for text in ("", "0s", "-PT1H", "P1M", "soon"):
        assert get_history(broker, "brief", max_hold=text).status_code == 400


def test_label_can_be_named_difference_unless_that_aggregate_is_selected(broker):
    keys = "SELECT ?s (1 AS ?difference) {}"
    statuses = [get_history(broker, "brief", keys=keys, aggregates=name).status_code for name in ("sum", "difference")]
    assert statuses == [200, 400]


def test_value_that_was_just_set_has_a_weighted_mean(broker):
    for value in range(20):
        set_value(broker, f"fresh{value}", value)
        assert read_points(broker, key=f"{EX}fresh{value}", aggregates="weighted_mean")[0][2] == str(value)


def test_fill_adds_the_point_that_holds_at_the_start_once(broker):
    observe(broker, *(("held", hour(number), number) for number in (1, 3, 5, 7)))
    assert [row[1] for row in read(broker, "held", from_=hour(3), fill="previous")] == ["3", "5", "7"]
    values, page = [], {}
    while page is not None:
        response = get_history(broker, "observations", key=f"{EX}held", from_=hour(4), fill="previous", limit=1, **page)
        values += [row[2] for row in parse_rows(response)]
        page = {"page": token} if (token := response.headers.get("Triplewire-Next-Page")) else None
    assert values == ["3", "5", "7"]


@pytest.mark.slow
@pytest.mark.parametrize("parameters", [{}, {"limit": 10}, {"combine": "sum"}])
def test_too_many_filled_intervals_get_413_with_an_interval_that_fits(broker, parameters):
    observe(broker, ("old", hour(0), 1))
    parameters = {"key": f"{EX}old", "fill": "previous", "to": "2020-01-03", **parameters}
    response = get_history(broker, "observations", every="1ms", **parameters)
    assert response.status_code == 413
    assert read_points(broker, "observations", every=re.search(r"every=(\w+)", response.text)[1], **parameters)


def test_filled_rows_of_all_keys_count_toward_the_limit(broker):
    sensors = [f"many{number}" for number in range(3)]
    observe(broker, *((sensor, hour(0), 1) for sensor in sensors))
    parameters = {"key": [EX + sensor for sensor in sensors], "fill": "previous", "every": "1s", "to": hour(12)}
    assert get_history(broker, "observations", **parameters).status_code == 413
    assert len(read_points(broker, "observations", limit=5, **parameters)) == 5


def test_time_after_a_removal_has_no_filled_rows(broker):
    set_value(broker, "gone", 1)
    update(broker, "DELETE WHERE { :gone :value ?v }")
    removed_at = read_points(broker, key=f"{EX}gone")[-1][1]
    assert read_points(broker, key=f"{EX}gone", every="1ms", fill="previous")[-1][1][:19] == removed_at[:19]
    assert read_points(broker, key=f"{EX}gone", fill="previous", from_="2999-01-01") == []


def test_overflow_leaves_the_response_valid(broker):
    observe(broker, *((f"huge{sign}1", hour(number), f"{sign}1e308") for sign in ("", "-") for number in (0, 1)))
    keys = [f"{EX}huge1", f"{EX}huge-1"]
    assert [row[2] for row in read_points(broker, "observations", key=keys, aggregates="sum")] == ["-INF", "INF"]
    assert read_points(broker, "observations", key=keys, aggregates="sum", combine="sum") == [(hour(0), "2", "")]


def test_keys_choose_by_a_part_of_the_key_or_by_all_of_it(broker):
    update(
        broker,
        'INSERT DATA { :p :has [ :code 1 ; :level 10 ], [ :code "1" ; :level 20 ] . :q :has [ :code 1 ; :level 40 ] }',
    )

    def sum_by_label(variables, rows):
        keys = f"{PREFIX} SELECT * {{ VALUES ({variables} ?label) {{ {rows} }} }}"
        rows = read_points(broker, "pairs", keys=keys, aggregates="last", combine="sum")
        return {label: total for label, _, _, total in rows}

    assert sum_by_label("?code", '(1 "a\\tb\\nü") ("1" UNDEF) (UNDEF "c") (2 "d")') == {"a\tb\nü": "50", "": "20"}
    assert sum_by_label("?code ?s", '(1 :p "a") ("1" :q "a") (1 :q "b")') == {"a": "10", "b": "40"}
    assert sum_by_label("?s", "") == {}


def test_keys_follow_the_present_model_and_work_with_other_parameters(broker):
    observe(broker, ("x", hour(0), 1), ("x", hour(1), 2), ("y", hour(0), 4))
    update(broker, "INSERT DATA { :x :in :north . :y :in :north }")
    keys = f"{PREFIX} SELECT ?area ?s {{ ?s :in ?area }}"
    assert read_points(broker, "observations", keys=keys, last=1, key=f"{EX}x") == [("x", "north", hour(1), "2")]
    cursor = get_history(broker, "observations", keys=keys).headers["Triplewire-Cursor"]
    update(broker, "DELETE DATA { :y :in :north } ; INSERT DATA { :y :in :south }")
    observe(broker, ("y", hour(2), 8), ("elsewhere", hour(2), 8))
    assert read_points(broker, "observations", keys=keys, after=cursor) == [("y", "south", hour(2), "8")]
    assert read_points(broker, "observations", keys=keys, aggregates="sum", combine="sum") == [
        ("north", hour(0), "1", "3"),
        ("south", hour(0), "1", "12"),
    ]


@pytest.mark.parametrize(
    ("query_string", "remedy"),
    [
        ("aggregates=sum,median", "weighted_mean"),
        ("aggregates=", "weighted_mean"),
        ("aggregates=sum&last=1", "last"),
        ("fill=linear", "previous"),
        ("combine=sum", "every"),
        ("combine=count&every=1d", "mean"),
        ("combine=sum&every=1d&limit=5", "limit"),
        ("order=time&limit=5", "limit"),
        ("order=value", "time"),
        ("align=monday&every=1w", "calendar"),
        ("align=calendar&every=36h", "align"),
        ("every=P0M", "every"),
        ("after=x&every=1h&aggregates=increase", "from"),
        ("after=x&fill=previous", "from"),
        ("keys=SELECT ?sensor {}", "?s"),
        ("keys=SELECT ?s ?time {}", "?time"),
        ("keys=SELECT ?s ?key {}", "?key"),
        ("keys=ASK {}", "SELECT"),
        ("keys=SELECT ?s {", ""),
        ("keys=CLEAR ALL", ""),
    ],
)
def test_invalid_request_gets_400_with_the_remedy(broker, query_string, remedy):
    response = HTTP.get(f"{broker.http}/history/values?{query_string}")
    assert response.status_code == 400
    assert remedy in response.json()["error_description"]


def test_form_is_accepted_only_by_post_at_the_query_path(broker):
    url = f"{broker.http}/history"
    assert HTTP.post(f"{url}/values/query", data={"last": 1}).content == HTTP.get(f"{url}/values?last=1").content
    assert HTTP.post(f"{url}/values/query", json={"last": 1}).status_code == 415
    assert HTTP.post(f"{url}/nothing/query", data={"last": 1}).status_code == 404
    assert HTTP.get(f"{url}/values/query").status_code == 405


def test_keys_query_with_too_many_rows_gets_413(broker):
    numbers = " ".join(map(str, range(400)))
    keys = f"SELECT * {{ VALUES ?s {{ {numbers} }} VALUES ?label {{ {numbers} }} }}"
    assert HTTP.post(f"{broker.http}/history/values/query", data={"keys": keys}).status_code == 413


@pytest.mark.slow
def test_keys_query_sees_only_the_graphs_that_the_client_may_read(tmp_path):
    arguments = history_arguments("values", "SELECT ?s ?v { GRAPH <g> { ?s :value ?v } }")
    settings = [argument.removeprefix("--set=") for argument in arguments]
    with SecuredBroker(tmp_path, f"store.data={tmp_path / 'data'}", *settings) as secured:
        text = f"{PREFIX} INSERT DATA {{ GRAPH <g> {{ :a :value 1 ; :in :hall }} GRAPH <hidden> {{ :a :in :vault }} }}"
        secured.http.post("/update", data={"update": text}, headers=secured.headers("admin")).raise_for_status()

        def read_labels(identity):
            form = {"keys": f"{PREFIX} SELECT ?s ?room {{ GRAPH ?g {{ ?s :in ?room }} }}", "format": "csv"}
            response = secured.http.post("/history/values/query", data=form, headers=secured.headers(identity))
            return [row[1] for row in parse_rows(response)]

        assert read_labels("reader") == ["hall", "vault"]
        assert read_labels("some") == ["hall"]
