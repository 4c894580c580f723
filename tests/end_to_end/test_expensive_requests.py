"""What takes long for one client takes no time of the others: subscriptions, patterns of updates, large changes."""

from __future__ import annotations

import threading
import time

import httpx
import pytest
from support.running import RunningBroker
from support.sparql import Sparql
from support.subscriber import Subscriber, values

pytestmark = pytest.mark.slow

QUADS = 3_000
PRODUCT = "?a ?b ?c . ?d ?e ?f . ?g ?h ?i"  # more solutions than anybody can wait for
COUNTED = f"SELECT (COUNT(*) AS ?n) {{ {PRODUCT} }}"


@pytest.fixture(scope="module", params=["memory", "disk"])
def broker(request, tmp_path_factory):
    store = ["--data", str(tmp_path_factory.mktemp("data")), f"--set=store.engine={request.param}"]
    running = RunningBroker.start(*store, "--set=limits.query_s=3", "--set=limits.update_s=5", memory=False)
    rows = " ".join(f"<urn:s{number}> <urn:p> {number} ." for number in range(QUADS))
    with Sparql(running.http) as sparql:
        sparql.update(f"INSERT DATA {{ {rows} }}")
    yield running
    assert running.stop() == 0


@pytest.fixture
def sparql(broker):
    with Sparql(broker.http) as client:
        yield client


class Others:
    """Another client, who writes and asks all the time."""

    def __init__(self, url):
        self._url = url
        self._ending = threading.Event()
        self._thread = threading.Thread(target=self._go_on)
        self.slowest = {"update": 0.0, "query": 0.0}
        self.rounds = 0

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._ending.set()
        self._thread.join()

    def _go_on(self):
        with Sparql(self._url) as client:
            while not self._ending.wait(0.01):
                self.rounds += 1
                for kind, work in (
                    (
                        "update",
                        lambda: client.update(f"INSERT DATA {{ <urn:others> <urn:n> {self.rounds} }}"),
                    ),
                    ("query", lambda: client.ask("ASK { <urn:others> ?p ?o }")),
                ):
                    began = time.monotonic()
                    work()
                    self.slowest[kind] = max(self.slowest[kind], time.monotonic() - began)


@pytest.mark.parametrize("query", [COUNTED, f"SELECT * {{ {PRODUCT} }}"])
def test_an_endless_subscription_holds_up_nobody(broker, query):
    """Its client hears which limit it has passed, and what to change."""
    with Others(broker.http) as others, Subscriber(broker.ws) as client:
        client.say({"subscribe": {"sparql": query, "alias": "long"}})
        heard = client.hear(20)
    assert heard["alias"] == "long"
    assert "(limits." in heard["error_description"]
    assert others.rounds > 20
    assert max(others.slowest.values()) < 1


@pytest.mark.parametrize("before", ["", "INSERT DATA { <urn:x> <urn:y> 0 } ;"])
def test_an_update_without_end_fails_and_queries_go_on(broker, sparql, before):
    """Nothing has changed; only updates have waited."""
    with Others(broker.http) as others:
        response = sparql.try_update(f"{before} INSERT {{ <urn:x> <urn:y> ?n }} WHERE {{ {{ {COUNTED} }} }}")
    assert response.status_code == 504
    assert "(limits.update_s)" in response.json()["error_description"]
    assert not sparql.ask("ASK { <urn:x> <urn:y> ?n }")
    assert others.slowest["query"] < 1


def test_an_update_can_bring_its_own_endless_product():
    """That the dataset is empty says nothing of a pattern behind data."""
    running = RunningBroker.start("--set=limits.update_s=1")
    data = f"INSERT DATA {{ <urn:s> <urn:p> {','.join(map(str, range(QUADS)))} }}"
    with Sparql(running.http) as sparql:
        response = sparql.try_update(f"{data} ; INSERT {{ <urn:x> <urn:y> ?n }} WHERE {{ {{ {COUNTED} }} }}")
    assert (response.status_code, running.stop()) == (504, 0)


def test_one_long_subscription_does_not_hold_up_the_next_on_its_socket(broker):
    """Answers bear their alias, so that they need not come in order."""
    with Subscriber(broker.ws) as client:
        client.say({"subscribe": {"sparql": COUNTED, "alias": "long"}})
        client.say({"subscribe": {"sparql": "ASK {}", "alias": "short"}})
        assert client.hear(2.5)["notification"]["alias"] == "short"


def test_who_hangs_up_is_worked_for_no_longer(broker, sparql):
    """Whether on a WebSocket or an event stream."""
    client = Subscriber(broker.ws)
    client.say({"subscribe": {"sparql": COUNTED, "alias": "long"}})
    with pytest.raises(httpx.ReadTimeout):
        sparql.http.get(
            "/subscribe",
            params={"query": f"{COUNTED} #"},
            headers={"Accept": "text/event-stream"},
            timeout=0.5,
        )
    client.close()
    until = time.monotonic() + 2
    while sparql.http.get("/health").json()["waiting"]:
        assert time.monotonic() < until
        time.sleep(0.05)


def test_all_of_a_large_dataset_goes_while_others_ask(broker, sparql):
    """In one change, of which a subscriber hears."""
    rows = " ".join(f"<urn:many{number}> <urn:q> {number} ." for number in range(50_000))
    sparql.update(f"INSERT DATA {{ GRAPH <urn:g> {{ {rows} }} }}")
    with Subscriber(broker.ws) as client, Others(broker.http) as others:
        assert (
            client.subscribe("SELECT (COUNT(*) AS ?n) { GRAPH <urn:g> { ?s <urn:q> ?o } }")["sequence"] == 0
        )
        sparql.update("DROP GRAPH <urn:g>")
        change = client.notification()
    assert values(change["addedResults"]) == [{"n": "0"}]
    assert others.slowest["query"] < 1


def test_a_broker_ends_though_a_subscription_would_not():
    """SIGTERM waits for no answer that nobody can have."""
    running = RunningBroker.start()
    rows = " ".join(f"<urn:s{number}> <urn:p> {number} ." for number in range(QUADS))
    with Sparql(running.http) as sparql, Subscriber(running.ws) as client:
        sparql.update(f"INSERT DATA {{ {rows} }}")
        client.say({"subscribe": {"sparql": COUNTED}})
        time.sleep(0.3)
        began = time.monotonic()
        assert running.stop() == 0
        assert time.monotonic() - began < 5


def test_blank_nodes_of_a_rehearsal_are_new_ones(broker, sparql):
    """Also where it is done in copies of the broker, which all have the same past."""
    text = "INSERT DATA { _:b <urn:r> 1 } ; INSERT { ?s <urn:made> _:n } WHERE { ?s <urn:p>|<urn:r> ?o }"
    for _ in range(3):
        sparql.update(text)
    sparql.update("INSERT DATA { _:b <urn:made> _:c }")
    counted = "SELECT (COUNT(*) AS ?all) (COUNT(DISTINCT ?n) AS ?nodes) { ?s <urn:made> ?n }"
    total = str(3 * QUADS + 1 + 2 + 3 + 1)
    assert sparql.rows(counted) == [{"all": total, "nodes": total}]
    sparql.update("DELETE WHERE { ?s <urn:made> ?n } ; DELETE WHERE { ?s <urn:r> ?o }")
