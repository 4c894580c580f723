"""`triplewire why` and its route, through whole brokers: the output, mistakes, rights and followers."""

from __future__ import annotations

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from support.following import dataset, update, wait_until_caught_up
from support.running import RunningBroker
from support.secured import SecuredBroker
from support.waiting import TIMEOUT_S

pytestmark = pytest.mark.slow

RULES = """PREFIX : <http://example.org/>
CONSTRUCT { ?node :fedBy ?node } WHERE { ?node a :Source }
CONSTRUCT { ?next :fedBy ?source } WHERE { ?node :fedBy ?source . ?line :ends ?node, ?next MINUS { ?line :open true } }
"""
PREFIX = 'sparql.prefixes={ex = "http://example.org/"}'
DATA = "INSERT DATA { :s a :Source . :l1 :ends :s, :a . GRAPH :g { :l2 :ends :a, [ :name 'b' ] } }"
PERMISSIONS = """
[clients.all]
scopes = ["query", "update"]
read = ["*"]
write = ["*"]
[clients.tenant]
scopes = ["query"]
read = ["urn:g", "urn:triplewire:inferred"]
[clients.plain]
scopes = ["query"]
read = ["default"]
[clients.shared]
scopes = ["query"]
read = ["default", "urn:triplewire:inferred"]
"""


@pytest.fixture(scope="module")
def brokers(tmp_path_factory):
    folder = tmp_path_factory.mktemp("why")
    (folder / "grid.rq").write_text(RULES)
    settings = [f"--set=inference.rules={folder / 'grid.rq'}", "--set=inference.graphs=ex:g", f"--set={PREFIX}"]
    leader = RunningBroker.start(f"--data={folder / 'data'}", *settings, memory=False)
    follower = RunningBroker.start(f"--set=follow.url={leader.http}", f"--set={PREFIX}")
    update(leader, DATA)
    yield leader, follower
    follower.stop()
    leader.stop()


def run_why(broker, *arguments):
    command = [sys.executable, "-P", "-m", "triplewire.clients", "why", "--url", broker.http, *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)


def ask_why(broker, **parameters):
    return httpx.get(f"{broker.http}/explain/why", params=parameters)


def test_command_prints_the_same_proof_for_a_leader_and_for_a_follower_without_rules(brokers):
    wait_until_caught_up(*brokers)
    assert dataset(brokers[0]) == dataset(brokers[1])
    for broker in brokers:
        assert run_why(broker, "ex:a ex:fedBy ex:s").stdout.splitlines() == [
            "1. ex:a ex:fedBy ex:s  (grid.rq, line 3)",
            "     ex:s ex:fedBy ex:s  (step 2)",
            "     ex:l1 ex:ends ex:s  (asserted)",
            "     ex:l1 ex:ends ex:a  (asserted)",
            "     no match for { ex:l1 ex:open true }",
            "2. ex:s ex:fedBy ex:s  (grid.rq, line 2)",
            "     ex:s rdf:type ex:Source  (asserted)",
        ]


def test_proof_in_a_named_graph_names_the_graphs_of_its_triples(brokers):
    query = {"query": "SELECT ?b { GRAPH ?g { ?b ex:name 'b' } }"}
    (row,) = httpx.get(f"{brokers[0].http}/query", params=query).json()["results"]["bindings"]
    lines = run_why(brokers[1], f"_:{row['b']['value']}", "ex:fedBy", "ex:s", "--graph", "ex:g").stdout.splitlines()
    assert lines[1:3] == ["     ex:a ex:fedBy ex:s  (step 2)", "     ex:l2 ex:ends ex:a in ex:g  (asserted)"]


def test_long_proof_is_cut_and_arrives_beside_updates(tmp_path):
    (tmp_path / "grid.rq").write_text("CONSTRUCT { ?b a ex:Fed } WHERE { ?a a ex:Fed ; ex:feeds ?b }")
    broker = RunningBroker.start(f"--set=inference.rules={tmp_path / 'grid.rq'}", f"--set={PREFIX}")
    try:
        links = " . ".join(f":n{number} :feeds :n{number + 1}" for number in range(8000))
        update(broker, f"INSERT DATA {{ :n0 a :Fed . :other a :Fed . {links} }}")
        with ThreadPoolExecutor(1) as pool:
            command = pool.submit(run_why, broker, "ex:n8000 a ex:Fed")
            while not command.done():
                for verb in ("INSERT", "DELETE"):
                    update(broker, f"{verb} DATA {{ :other :feeds :lamp }}")
        lines = command.result().stdout.splitlines()
        assert lines[-3] == "     ex:n4666 rdf:type ex:Fed  (inferred)"
        assert "cut" in lines[-1]
        proof = ask_why(broker, triple="ex:n8000 a ex:Fed").json()
        assert proof["cut"] is True
        assert [premise["step"] for premise in proof["steps"][-1]["from"]] == [len(proof["steps"]) + 1, None]
    finally:
        broker.stop()


def test_triple_that_is_not_inferred_has_no_steps(brokers):
    leader, _ = brokers
    assert ask_why(leader, triple="ex:s a ex:Source .").json() == {"status": "asserted", "steps": []}
    assert ask_why(leader, triple="ex:s ex:fedBy 1.").json() == {"status": "missing", "steps": []}
    assert ask_why(leader, triple="ex:a ex:fedBy ex:s", graph="urn:other").json()["status"] == "missing"
    assert run_why(leader, "ex:s ex:fedBy ex:a").returncode == 1


@pytest.mark.parametrize(
    "parameters",
    [
        {},
        {"triple": "ex:a ex:fedBy"},
        {"triple": "ex:a ex:fedBy ?source"},
        {"triple": "other:a ex:fedBy ex:s"},
        {"triple": "ex:a ex:fedBy ex:s, ex:t"},
        {"triple": "ex:a ex:fedBy ex:s", "graph": "no IRI"},
        {"triple": "ex:a ex:fedBy ex:s", "graph": "urn:triplewire:inferred"},
        {"triple": "ex:a ex:fedBy ex:s", "grahp": "urn:g"},
    ],
)
def test_mistaken_request_gets_400(brokers, parameters):
    assert ask_why(brokers[0], **parameters).status_code == 400


def test_proof_needs_the_right_to_read_everything_that_rules_can_have_used(tmp_path):
    settings = ("inference.rules=rdfs-plus", "inference.graphs=urn:g", "inference.reveals=default", PREFIX)
    with SecuredBroker(tmp_path, *settings, permissions=PERMISSIONS) as broker:
        broker.update("INSERT DATA { ex:C rdfs:subClassOf ex:D . ex:a a ex:C GRAPH <urn:g> { ex:b a ex:C } }")

        def list_statuses(client):
            questions = [
                {"triple": "ex:a a ex:D"},
                *({"triple": f"ex:{name} a ex:D", "graph": "urn:g"} for name in "bc"),
            ]
            headers = broker.headers(client)
            return [broker.http.get("/explain/why", params=each, headers=headers).status_code for each in questions]

        assert list_statuses("all") == [200, 200, 200]
        assert list_statuses("shared") == [200, 403, 403]
        assert list_statuses("tenant") == list_statuses("plain") == [403, 403, 403]
