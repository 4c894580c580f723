"""Queries that would run for hours are killed at their limit and do not block other clients."""

from __future__ import annotations

from functools import partial
from urllib.parse import quote

import pytest
from support.raw import RawHttpConnection
from support.running import RunningBroker
from support.sparql import Sparql
from support.waiting import wait_until

pytestmark = pytest.mark.slow

QUADS = 2000
RUNAWAYS = {
    "a cross join that finds nothing": (
        "SELECT * { ?a ?b ?c . ?d ?e ?f . ?g ?h ?i FILTER(?c < ?f && ?f < ?i && ?i < ?c) }"
    ),
    "a count over a product": "SELECT (COUNT(*) AS ?n) { ?a ?b ?c . ?d ?e ?f . ?g ?h ?i }",
    "paths without end": (
        "PREFIX : <http://e/> SELECT (COUNT(*) AS ?n) { ?a (:next|^:next|:to)* ?b . ?b (:next|:to)* ?c }"
    ),
    "a path between all pairs": (
        "PREFIX : <http://e/> SELECT (COUNT(*) AS ?n) { ?a (:next|:to)+ ?b . ?b (:to/:next)+ ?c . ?c (^:to|:next)+ ?a }"
    ),
    "a huge ORDER BY": "SELECT * { ?a ?b ?c . ?d ?e ?f } ORDER BY ?f ?c ?a LIMIT 1",
    "a huge GROUP BY": (
        "SELECT ?c ?f (COUNT(*) AS ?n) { ?a ?b ?c . ?d ?e ?f . ?g ?h ?i } GROUP BY ?c ?f HAVING (COUNT(*) < 0)"
    ),
    "DISTINCT over a product": "SELECT DISTINCT ?x { ?a ?b ?c . ?d ?e ?f . ?g ?h ?i BIND(STRLEN(STR(?c)) AS ?x) }",
    "NOT EXISTS for each": (
        "ASK { ?a ?b ?c . ?d ?e ?f FILTER NOT EXISTS { ?g ?h ?i FILTER(?c != ?f || ?i = ?c) } "
        "FILTER(STR(?c) < STR(?f) && STR(?f) < STR(?c)) }"
    ),
    "values by values": "SELECT (COUNT(*) AS ?n) { "
    + " ".join(f"VALUES ?{name} {{ 0 1 2 3 4 5 6 7 8 9 }}" for name in "abcdefghij")
    + " }",
    "a regular expression on a product": (
        "SELECT * { ?a ?b ?c . ?d ?e ?f . ?g ?h ?i FILTER REGEX(CONCAT(STR(?c), STR(?f), STR(?i)), 'zz.*zz$') }"
    ),
    "a sum of everything by itself": (
        "CONSTRUCT { <urn:s> <urn:p> ?n } WHERE { SELECT (SUM(?c * ?f) AS ?n) { ?a <http://e/v> ?c . "
        "?d <http://e/v> ?f . ?g <http://e/v> ?i } }"
    ),
}


@pytest.fixture(params=["memory", "disk"])
def start(request, tmp_path):
    """Return a function that starts a filled broker with two readers and the given `limits.query_s`."""
    brokers = []

    def start_broker(query_s):
        settings = (f"store.engine={request.param}", f"limits.query_s={query_s}", "scheduler.readers=2")
        arguments = [f"--set={setting}" for setting in settings]
        brokers.append(RunningBroker.start("--data", str(tmp_path / "data"), *arguments, memory=False))
        triples = " ".join(f":{i} :next :{i + 1} ; :to :{i * 7 % QUADS} ; :v {i} ." for i in range(QUADS))
        with Sparql(brokers[-1].http) as sparql:
            sparql.update(f"PREFIX : <http://e/> INSERT DATA {{ {triples} }}")
        return brokers[-1]

    yield start_broker
    for broker in brokers:
        assert broker.stop() == 0


def test_runaway_queries_get_504_and_their_worker_processes_are_killed(start):
    """There are more queries than readers, so the later queries need the slots of killed readers."""
    with Sparql(start(query_s=0.5).http, timeout_s=90) as sparql:

        def times_out_and_kills_reader(name, expected_kills):
            response = sparql.query(RUNAWAYS[name])
            assert response.status_code == 504, (name, response.text[:300])
            assert response.json()["error"] == "timeout", name
            return sparql.health()["readers"]["killed"] >= expected_kills

        for count, name in enumerate(RUNAWAYS, 1):
            # A query that reaches its limit while its reader is still starting has not run, so it is sent again.
            wait_until(partial(times_out_and_kills_reader, name, count), message=f"no reader was killed for {name}")
        sparql.wait_for_health(reading=0)
        readers = sparql.health()["readers"]
        assert readers["killed"] == len(RUNAWAYS)
        assert readers["children"] <= 2
        # The short limit applies here too.
        wait_until(lambda: sparql.query("ASK { ?s ?p ?o }").status_code == 200)


def test_runaway_query_blocks_no_other_client_and_ends_with_its_connection(start):
    """The limit is never reached, so the query is still running when the other clients are served."""
    broker = start(query_s=600)

    def ends_and_kills_reader(sparql):
        with RawHttpConnection(broker.http) as raw:
            raw.send(f"GET /query?query={quote(RUNAWAYS['a count over a product'])} HTTP/1.1\r\nHost: x\r\n\r\n")
            sparql.wait_for_health(reading=1)
            for number in range(50):
                sparql.update(f"DELETE WHERE {{ <urn:x> <urn:y> ?o }} ; INSERT DATA {{ <urn:x> <urn:y> {number} }}")
                assert sparql.rows("SELECT ?o { <urn:x> <urn:y> ?o }") == [{"o": str(number)}]
            sparql.wait_for_health(reading=1)
        sparql.wait_for_health(reading=0)
        return sparql.health()["readers"]["killed"]

    with Sparql(broker.http) as sparql:
        # A query whose connection closes while its reader is still starting has not run, so it is sent again.
        wait_until(partial(ends_and_kills_reader, sparql))
        assert sparql.health()["readers"]["killed"] == 1
