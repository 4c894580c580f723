"""Spelling never changes a result: respelled queries and updates give the same rows, stored quads and notifications.

Each scenario runs once as it is written and then respelled, against a real broker. Requests go over a new connection
and over a kept-alive one, and are repeated, because the broker has fast paths for connections and shapes that it has
seen before.
"""

from __future__ import annotations

import json
import re
from contextlib import closing
from http.client import HTTPConnection
from random import Random
from typing import NamedTuple
from urllib.parse import urlsplit

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pyoxigraph import (
    DefaultGraph,
    NamedNode,
    Quad,
    QueryBoolean,
    QueryResultsFormat,
    RdfFormat,
    parse,
    parse_query_results,
)
from support import sparql_strategies, timed_queries
from support.clocked import PROLOGUE, SECOND, ManualClockCore
from support.examples import examples, slow_after
from support.respelling import Respelled, respell
from support.running import RunningBroker
from support.subscriber import Subscriber
from support.waiting import TIMEOUT_S
from w3c.isomorphism import isomorphic
from w3c.manifests import cases, path_of

RESPELLINGS = 2  # of each generated scenario
ALL_QUADS = "SELECT * { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } }"
# The standard leaves the results of these open, or they need the network.
UNSPECIFIED = re.compile(
    r"\b(RAND|UUID|STRUUID|NOW|LIMIT|OFFSET|SAMPLE|GROUP_CONCAT|REDUCED|SERVICE|LOAD)\b", re.IGNORECASE
)
W3C_CASES = cases("QueryEvaluationTest", "UpdateEvaluationTest")
W3C_SHARES = 8
SOAK_SHARES = [pytest.param(share, marks=pytest.mark.soak) for share in range(1, W3C_SHARES)]


class Scenario(NamedTuple):
    data: str  # an update that is not respelled
    query: str
    updates: tuple[str, ...]


class ScenarioRunner:
    """Runs scenarios, and records all that the broker answers."""

    def __init__(self, broker):
        self._address = urlsplit(broker.http).netloc
        self._kept_alive = HTTPConnection(self._address, timeout=TIMEOUT_S)
        self._subscriber = Subscriber(broker.ws)

    def close(self):
        self._kept_alive.close()
        self._subscriber.close()

    def observe(self, scenario, spell, *, keep_alive):
        """List (label, rows) for each answer and notification."""
        assert self._post("update", f"{PROLOGUE} DROP ALL ; {scenario.data}", keep_alive=True)[0] == 200
        query = spell(scenario.query)
        observations = [(f"query {again}", self._query(query, keep_alive=again)) for again in (False, True, True)]
        first = self._subscriber.exchange({"subscribe": {"sparql": query.text}})
        observations.append(("subscription", _notified_rows([first], query)))
        for number, update in enumerate(scenario.updates):
            text = spell(update).text
            statuses, messages = [], []
            for _ in range(2):
                statuses.append((self._post("update", text, keep_alive=keep_alive)[0],))
                messages += self._subscriber.all_so_far()
            observations.append((f"update {number}: {text!r}", statuses))
            observations.append((f"notifications of update {number}: {text!r}", _notified_rows(messages, query)))
        if "notification" in first:
            reply = self._subscriber.exchange({"unsubscribe": {"spuid": first["notification"]["spuid"]}})
            assert "unsubscribed" in reply
        if scenario.updates:
            observations.append(("stored quads", self._query(Respelled(ALL_QUADS, {}), keep_alive=True)))
        return query.text, observations

    def _query(self, query, *, keep_alive):
        status, media_type, body = self._post("query", query.text, keep_alive=keep_alive)
        if status != 200:
            return [(status, json.loads(body)["error"])]
        if "n-triples" in media_type:
            return [tuple(quad.triple) for quad in parse(body, RdfFormat.N_TRIPLES)]
        return _rows(body, query)

    def _post(self, kind, text, *, keep_alive):
        connection = self._kept_alive if keep_alive else HTTPConnection(self._address, timeout=TIMEOUT_S)
        headers = {
            "Content-Type": f"application/sparql-{kind}",
            "Accept": "application/sparql-results+json, application/n-triples, application/json;q=0.1",
        }
        if not keep_alive:
            headers["Connection"] = "close"
        connection.request("POST", f"/{kind}", text.encode(), headers)
        response = connection.getresponse()
        return response.status, response.getheader("Content-Type", ""), response.read()


def _rows(results, query):
    """Read SPARQL results as rows, after one row with the original names of the columns."""
    solutions = parse_query_results(results, QueryResultsFormat.JSON)
    if isinstance(solutions, QueryBoolean):
        return [(bool(solutions),)]
    header = tuple(query.original_names.get(variable.value, variable.value) for variable in solutions.variables)
    return [header, *map(tuple, solutions)]


def _notified_rows(messages, query):
    rows = []
    for message in messages:
        if "error" in message:
            rows.append((message["error"],))
            continue
        for change in ("addedResults", "removedResults"):
            if results := message["notification"][change]:
                rows += [(change, *row) for row in _rows(json.dumps(results), query)]
    return rows


@pytest.fixture(scope="module")
def client():
    # On a busy machine, the default would move evaluations to the background, and their notifications would come later.
    broker = RunningBroker.start("--set", "scheduler.evaluation_s=30")
    with closing(ScenarioRunner(broker)) as opened:
        yield opened
    assert broker.stop() == 0


def check_respellings(client, scenario, rng, count):
    """Return what the scenario gives as it is written, after checking that each respelling gives the same."""
    _, expected = client.observe(scenario, lambda text: Respelled(text, {}), keep_alive=False)
    for number in range(count):
        query, actual = client.observe(scenario, lambda text: respell(text, rng), keep_alive=number % 2 == 0)
        for (_, expected_rows), (label, actual_rows) in zip(expected, actual, strict=True):
            assert isomorphic(expected_rows, actual_rows), (
                f"{label}\n{query!r}\n{scenario}\n{expected_rows}\n{actual_rows}"
            )
    return expected


def build_insert_data(data):
    """Build the update that loads the dataset of a W3C test."""
    files = [
        *((file, DefaultGraph()) for file in data.default),
        *((file, NamedNode(name)) for name, file in data.named),
    ]
    quads = [
        Quad(*quad.triple, graph)
        for file, graph in files
        for quad in parse(path=path_of(file), base_iri=file, rename_blank_nodes=True)
    ]
    blocks = [
        f"{quad.triple} ."
        if isinstance(quad.graph_name, DefaultGraph)
        else f"GRAPH {quad.graph_name} {{ {quad.triple} }}"
        for quad in quads
    ]
    return f"INSERT DATA {{ {' '.join(blocks)} }}"


@pytest.mark.needs_data("w3c")
@pytest.mark.parametrize("share", [pytest.param(0, marks=pytest.mark.slow), *SOAK_SHARES])
def test_w3c_queries_and_updates_give_the_same_results_when_rewritten_in_equivalent_syntax(client, share):
    checked = [case for case in W3C_CASES[share::W3C_SHARES] if not UNSPECIFIED.search(case.text)]
    assert len(checked) > 50
    for case in checked:
        text, data = f"BASE <{case.sparql}> {case.text}", build_insert_data(case.data)
        scenario = Scenario(data, ALL_QUADS, (text,)) if case.is_update else Scenario(data, text, ("DROP ALL",))
        check_respellings(client, scenario, Random(case.name), 2)


# --- generated scenarios ----------------------------------------------------------------------------------------------

# All times are centuries from now, so that no result changes while a test runs.
TIMED_DATA = """
    :a :at "1820-01-31T00:00:00Z"^^xsd:dateTime ; :ttl "P1D"^^xsd:duration ; :p 1 .
    :b :at "1820-01-01T00:00:00Z"^^xsd:dateTime ; :ttl "P900Y"^^xsd:yearMonthDuration ; :p -2 .
    :c :at "2820-01-01T00:00:00.5+02:00"^^xsd:dateTime ; :ttl "-PT1H"^^xsd:dayTimeDuration ; :p +3 .
"""
durations = st.sampled_from(["?ttl", "'P30D'^^xsd:duration", '"PT5M"^^xsd:dayTimeDuration', "(?ttl + ?ttl)", "-?ttl"])
sums = st.builds(str.format, st.sampled_from(["?at + {}", "{} + ?at", "?at - {}", "?at + {0} + {0}"]), durations)
conditions = st.one_of(
    st.builds("{} {} NOW()".format, sums, st.sampled_from(["<", "<=", ">"])),
    st.builds("?at < NOW() + {} && ?n > 0".format, durations),
    st.builds("?at - NOW() < {} || ?n <= -2".format, durations),
    st.just("?n < 2 && COALESCE(?n, 0) > -5 && CONCAT(STR(?n), '') != '1'"),
)
timed_patterns = st.builds("?s :at ?at ; :ttl ?ttl ; :p ?n . FILTER({})".format, conditions)
queries_with_times = st.one_of(
    st.builds("SELECT * {{ {} }}".format, timed_patterns),
    st.builds("SELECT ?s ({} AS ?due) {{ {} }}".format, sums, timed_patterns),
    st.builds("SELECT (COUNT(*) AS ?c) (?c + 1 AS ?d) {{ {} }}".format, timed_patterns),
    st.sampled_from(["SELECT ?s { ?s :p '1'^^xsd:integer }", "SELECT ?s { ?s :p +3 }", "SELECT ?n { :b :p ?n }"]),
)
updates_with_times = st.one_of(
    st.builds("DELETE {{ ?s :at ?at }} WHERE {{ {} }}".format, timed_patterns),
    st.builds(
        "DELETE {{ ?s :at ?at }} INSERT {{ ?s :at ?due }} WHERE {{ {} BIND({} AS ?due) }}".format,
        timed_patterns,
        sums,
    ),
    st.builds(
        "INSERT {{ ?s :late ?late }} WHERE {{ ?s :ttl ?ttl BIND(YEAR(NOW() + {}) > 2500 AS ?late) }}".format,
        durations,
    ),
    st.builds(
        "DELETE {{ :a :p ?n }} INSERT {{ :a :p {} }} WHERE {{ OPTIONAL {{ :a :p ?n }} }}".format,
        st.sampled_from(["'5'^^xsd:integer", "-1.5", "true", "'x'@en"]),
    ),
    st.just("DELETE WHERE { ?s :p '1'^^xsd:integer }"),
)
timed_scenarios = st.builds(
    Scenario,
    st.just(f"INSERT DATA {{ {TIMED_DATA} }}"),
    queries_with_times.map(PROLOGUE.__add__),
    st.lists(
        st.lists(updates_with_times, min_size=1, max_size=2).map(" ; ".join).map(PROLOGUE.__add__),
        min_size=1,
        max_size=2,
    ),
)
grammar_scenarios = st.builds(
    Scenario,
    st.lists(sparql_strategies.data_blocks(), min_size=2, max_size=5).map(
        lambda blocks: f"INSERT DATA {{ {' . '.join(blocks)} }}"
    ),
    sparql_strategies.queries,
    st.lists(sparql_strategies.updates, min_size=1, max_size=1),
)
GENERATED = settings(max_examples=examples(150), suppress_health_check=list(HealthCheck))


@pytest.mark.slow
@GENERATED
@given(timed_scenarios, st.integers(0, 2**32))
def test_texts_with_times_give_the_same_when_respelled(client, scenario, seed):
    observations = check_respellings(client, scenario, Random(seed), RESPELLINGS)
    assert all(rows == [(200,), (200,)] for label, rows in observations if label.startswith("update"))


@pytest.mark.slow
@GENERATED
@given(grammar_scenarios, st.integers(0, 2**32))
def test_texts_of_the_whole_grammar_give_the_same_when_respelled(client, scenario, seed):
    check_respellings(client, scenario, Random(seed), RESPELLINGS)


@pytest.mark.parametrize("seed", slow_after(2, range(examples(50))))
@pytest.mark.hypothesis
def test_now_subscriptions_rewritten_in_equivalent_syntax_change_at_the_same_moments(seed):
    rng, clocked = Random(seed), ManualClockCore()
    for _ in range(12):
        clocked.update(timed_queries.random_timed_update(rng, clocked.now))
    texts = [timed_queries.random_timed_query(rng) for _ in range(4)]
    pairs = [
        (clocked.subscribe(text), clocked.subscribe(respell(PROLOGUE + text, rng).text))
        for text in texts
        if "[]" not in text  # the labels of constructed blank nodes depend on the names of variables
    ]
    for _ in range(15):
        clocked.update(respell(PROLOGUE + timed_queries.random_timed_update(rng, clocked.now), rng).text)
        clocked.pass_to(clocked.now + rng.randrange(60 * SECOND))
        for original, respelled in pairs:
            assert respelled.bag == original.bag == clocked.fresh(original.query), respelled.query.sparql
            assert len(respelled.notifications) == len(original.notifications)
