"""A misspelled parameter gets 400 from the broker's own routes, and is tolerated by those of standard protocols."""

from __future__ import annotations

import httpx
import pytest
from support.running import RunningBroker

SETTINGS = """
[history.levels]
query = "SELECT * { ?tank <urn:level> ?level ; <urn:time> ?time }"
key = "tank"
value = "level"
time = "time"

[updates.empty]
update = "DELETE WHERE { ?tank <urn:level> ?level }"
"""
POINTS = "key,time,value\nurn:tank,2020-01-01T00:00:00Z,3\nurn:tank,2020-01-02T00:00:00Z,3\n"
QUERY = "query=ASK%7B%7D"
CSV = {"Content-Type": "text/csv", "Accept": "text/csv"}


@pytest.fixture(scope="module")
def http(tmp_path_factory):
    folder = tmp_path_factory.mktemp("site")
    (folder / "broker.toml").write_text(SETTINGS)
    broker = RunningBroker.start("--config", str(folder / "broker.toml"), "--data", str(folder / "data"), memory=False)
    with httpx.Client(base_url=broker.http, timeout=30) as client:
        client.post("/history/levels", content=POINTS, headers=CSV).raise_for_status()
        client.post("/update", data={"update": "INSERT DATA { <urn:a> <urn:level> 1 }"}).raise_for_status()
        yield client
    broker.stop()


def has_data(http):
    return http.get("/query", params={"query": "ASK { <urn:a> <urn:level> 1 }"}).json()["boolean"]


def test_sum_of_a_history_covers_its_range_or_is_refused(http):
    parameters = {"aggregates": "sum", "from": "2020-01-02"}
    assert float(http.get("/history/levels", params=parameters, headers=CSV).text.split(",")[-1]) == 3
    parameters["start"] = parameters.pop("from")
    for response in http.get("/history/levels", params=parameters), http.post("/history/levels/query", data=parameters):
        assert response.status_code == 400
        assert "'start'" in response.text
        assert "from" in response.text


@pytest.mark.parametrize(
    "request_line",
    [
        *(f"GET /{path}?" for path in ("history", "history/levels/edits", "whoami", "prefixes", "alarms", "streams")),
        *(f"GET /{path}?" for path in ("errors", "alerts", "connections", "subscriptions", "triggers")),
        f"GET /explain?{QUERY}&",
        f"GET /subscribe?{QUERY}&",
        "GET /rdf-graph-store?",
        "PUT /rdf-graph-store?",
        "POST /updates/empty?",
        "POST /journal/undo?",
        "DELETE /streams/events?",
        "DELETE /connectors/inputs/any/set-aside?",
    ],
)
def test_own_route_refuses_an_unknown_parameter(http, request_line):
    method, url = request_line.split()
    for _ in range(2):  # a repeated request can take the fast path
        response = http.request(method, f"{url}misspelled=1", json={} if method == "POST" else None)
        assert response.status_code == 400
        assert "misspelled" in response.json()["error_description"]
    assert has_data(http)


@pytest.mark.parametrize(
    "url", [f"/query?{QUERY}&", f"/sparql?{QUERY}&", "/rdf-graph-store?default&", "/health?", "/metrics?", "/?"]
)
def test_route_for_other_tools_tolerates_their_parameters(http, url):
    assert http.get(f"{url}timeout=5&_=1").status_code == 200


@pytest.mark.parametrize("path", ["/history/levels", "/prefixes", "/streams"])
def test_own_route_ignores_the_cache_buster(http, path):
    response = http.get(path, params={"_": "1799157600000"})
    assert (response.status_code, response.text) == (200, http.get(path).text)


def test_graphs_in_the_url_count_for_a_query_in_a_form(http):
    for path in ("/query", "/query", "/sparql"):
        response = http.post(path, params={"default-graph-uri": "urn:empty"}, data={"query": "ASK { ?s ?p ?o }"})
        assert response.json()["boolean"] is False


def test_update_with_a_condition_that_would_be_ignored_is_refused(http):
    for _ in range(2):
        response = http.post("/update", data={"update": "CLEAR ALL"}, headers={"If-Match": '"outdated"'})
        assert response.status_code == 400
    assert has_data(http)


@pytest.mark.parametrize("time", ["2020-01-03T10:00:00", "2020-01-03 10:00"])
def test_backfill_refuses_a_time_without_a_zone(http, time):
    response = http.post("/history/levels", content=f"key,time,value\nurn:tank,{time},1\n", headers=CSV)
    assert response.status_code == 400
