"""The /explain endpoint."""

from __future__ import annotations

import pytest
from support.secured import SecuredBroker

QUERY = "SELECT ?v { ?s <urn:p> ?v . ?s a <urn:T> }"
DIRECT = {"Content-Type": "application/sparql-query"}


@pytest.mark.parametrize(
    "send_request",
    [
        lambda client: client.get("/explain", params={"query": QUERY}),
        lambda client: client.post("/explain", data={"query": QUERY}),
        lambda client: client.post("/explain", content=QUERY, headers=DIRECT),
    ],
)
def test_explain_returns_evaluation_strategy_and_triple_patterns_for_get_form_and_post(sparql, send_request):
    response = send_request(sparql.http)
    assert response.status_code == 200
    assert response.headers["content-type"] == "application/json"
    explanation = response.json()
    assert explanation["followed"].startswith("joined from the changed quads")
    assert "  ?s <urn:p> ?v" in explanation["plan"]
    assert explanation["touched_by"][0] == "?s <urn:p> ?v in the default graph"
    assert explanation["warnings"] == []


def test_explain_warns_of_an_incremental_query_whose_cost_grows_with_the_data(sparql):
    response = sparql.http.get("/explain", params={"query": "SELECT * { ?s <urn:p> ?v . ?r <urn:q> ?w }"})
    (warning,) = response.json()["warnings"]
    assert warning["kind"] == "cross_product"
    assert "?r <urn:q> ?w" in warning["message"]


def test_explain_reports_the_same_evaluation_strategy_as_a_running_subscription_uses(sparql):
    text = "SELECT ?o { <urn:said:s> <urn:said:p> ?o }"
    followed = sparql.http.get("/explain", params={"query": text}).json()["followed"]
    with sparql.http.stream(
        "GET", "/subscribe", params={"query": text}, headers={"Accept": "text/event-stream"}
    ) as stream:
        assert next(stream.iter_lines())
        subscriptions = sparql.http.get("/subscriptions").json()["subscriptions"]
        (subscription,) = [entry for entry in subscriptions if "urn:said" in entry["query"]]
    assert followed.partition(";")[0] == subscription["evaluation"]


def test_explain_reports_the_earliest_time_at_which_now_may_change_the_results(sparql):

    def get_next_change(condition):
        text = f"SELECT ?s {{ ?s <urn:ends> ?t FILTER({condition}) }}"
        return sparql.http.get("/explain", params={"query": text}).json().get("next")

    assert get_next_change("?t < NOW()") is None
    times = " ".join(f"'{year}-05-06T07:08:09Z'^^xsd:dateTime," for year in (2001, 2099, 2098))
    sparql.update(f"INSERT DATA {{ <urn:a> <urn:ends> {times} 'never' }}")
    assert get_next_change("?t < NOW()") == "2098-05-06T07:08:09Z"
    assert get_next_change("?t < NOW() - 'PT1M'^^xsd:duration") == "2098-05-06T07:09:09Z"
    assert get_next_change("YEAR(?t) < YEAR(NOW())").endswith("-01-01T00:00:00Z")
    assert get_next_change("STR(?t) < STR(NOW())")
    assert get_next_change("?t < 5") is None


def test_explain_reports_that_queries_with_rand_or_limit_are_fully_reevaluated(sparql):
    explanation = sparql.http.get("/explain", params={"query": "SELECT (RAND() AS ?t) { ?s ?p ?o }"}).json()
    assert explanation["touched_by"] == ["every change"]
    limited = sparql.http.get(
        "/explain", params={"query": "SELECT * { ?s <urn:p> ?o } LIMIT 1 VALUES ?o { 1 2 }"}
    ).json()
    assert limited["followed"].startswith("full: LIMIT")


@pytest.mark.parametrize(
    ("send_request", "status"),
    [
        (lambda client: client.get("/explain"), 400),
        (lambda client: client.post("/explain", content="ASK {}" + " " * 2_000_000, headers=DIRECT), 413),
        (lambda client: client.post("/explain", content=f"ASK {'{' * 400} {'}' * 400}", headers=DIRECT), 400),
        (lambda client: client.put("/explain", content="x"), 405),
    ],
)
def test_invalid_explain_request_gets_400_405_or_413_with_a_description(sparql, send_request, status):
    response = send_request(sparql.http)
    assert response.status_code == status
    assert response.json()["error_description"]


@pytest.mark.slow
def test_each_explain_path_requires_its_scope(tmp_path):
    with SecuredBroker(tmp_path) as secured:
        options = {"params": {"query": QUERY}}
        assert secured.http.get("/explain", **options).status_code == 401
        reader = secured.headers("reader")
        assert secured.http.get("/explain", **options, headers=reader).status_code == 403
        assert secured.http.get("/explain", **options, headers=secured.headers("all")).status_code == 200
        assert secured.http.get("/explain/patterns", **options).status_code == 401
        assert secured.http.get("/explain/patterns", **options, headers=reader).status_code == 200
        form = {"update": "CLEAR DEFAULT"}
        assert secured.http.post("/explain/removals", data=form, headers=reader).status_code == 403
        assert secured.http.post("/explain/removals", data=form, headers=secured.headers("some")).json()["caveats"]
