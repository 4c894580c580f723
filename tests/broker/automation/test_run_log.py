"""The record of a trigger's latest runs and errors."""

from __future__ import annotations

from datetime import datetime

import pytest
from support.automation import AutomatedBroker, triggers
from support.clocked import SECOND, time_literal
from support.secured import PERMISSIONS, SecuredBroker
from support.stores import EX

from triplewire.broker.automation.run_log import MAX_ENTRIES, MAX_EXAMPLE_QUADS
from triplewire.broker.rights import ALL_RIGHTS

MOVE = "DELETE { ?s :new ?v ; :absent 1 } INSERT { ?s :seen ?v ; :limit 020.50 } WHERE { ?s :new ?v }"


def list_runs(broker):
    [trigger] = broker.core.describe_triggers(ALL_RIGHTS)
    return trigger["runs"]


def list_objects(changes):
    return sorted(quad["object"]["value"].removeprefix(EX) for quad in changes["quads"])


def test_run_has_only_the_quads_that_the_trigger_itself_changed():
    with AutomatedBroker(triggers=triggers(move=MOVE), inference={"rules": ["rdfs-plus"]}) as broker:
        broker.update("INSERT DATA { :seen rdfs:domain :Sensor . :a :new 1 }")
        broker.advance(5)
        broker.update("INSERT DATA { :a :new 2 }")
        second, first = list_runs(broker)
        assert broker.select("SELECT ?s { ?s a :Sensor }") == ["a"]
        assert (list_objects(first["added"]), list_objects(first["removed"])) == (["1", "20.5"], ["1"])
        assert (second["added"]["count"], second["removed"]["count"], second["solutions"]) == (1, 1, 1)
        assert datetime.fromisoformat(second["time"]).timestamp() == pytest.approx(broker.now / SECOND, abs=0.001)


def test_record_is_bounded_in_runs_quads_and_characters():
    with AutomatedBroker(triggers=triggers(copy="INSERT { ?s :seen ?v } WHERE { ?s :new ?v }")) as broker:
        for value in range(2 * MAX_ENTRIES):
            broker.update(f"INSERT DATA {{ :a :new {value} }}")
        broker.update(f"INSERT DATA {{ {' '.join(f':s{number} :new 1 .' for number in range(30))} }}")
        broker.update(f'INSERT DATA {{ :c :new "{"x" * 5000}" }}')
        long, many, single, *_ = runs = list_runs(broker)
        assert len(runs) == MAX_ENTRIES
        assert long["added"] == {"count": 1, "quads": []}
        assert (many["solutions"], many["added"]["count"], len(many["added"]["quads"])) == (30, 30, MAX_EXAMPLE_QUADS)
        assert list_objects(single["added"]) == [str(2 * MAX_ENTRIES - 1)]


def test_repeated_failures_share_an_entry_that_stays_after_the_recovery():
    late = 'INSERT { ?s :late true } WHERE { ?s :since ?t FILTER(?t <= NOW() - "PT10S"^^xsd:duration) }'
    with AutomatedBroker(triggers=triggers(late=late)) as broker:
        broker.update(f"INSERT DATA {{ :a :since {time_literal(0)} }}")
        with broker.failing_writes():
            for _ in range(3):
                broker.advance(20)
        broker.advance(600)
        run, failure = list_runs(broker)
        assert (run["error"], run["added"]["count"]) == ("", 1)
        assert "the disk is full" in failure["error"]
        assert failure["attempts"] == broker.core.status().report["triggers"]["failures"] > 1


def test_stop_of_a_loop_is_recorded():
    count = "DELETE { ?s :n ?n } INSERT { ?s :n ?next } WHERE { ?s :n ?n BIND(?n + 1 AS ?next) }"
    with AutomatedBroker(triggers=triggers(count=count)) as broker:
        broker.update("INSERT DATA { :a :n 0 }")
        broker.advance(1)
        assert list_runs(broker)[0]["error"].startswith("stopped")


@pytest.mark.slow
def test_route_needs_the_scope_admin_and_runs_need_the_right_to_read_all_graphs(tmp_path):
    update = "INSERT { GRAPH <urn:open> { ?s a <urn:Seen> } } WHERE { GRAPH <urn:hidden> { ?s ?p ?o } }"
    permissions = PERMISSIONS + '[clients.operator]\nscopes = ["admin"]\nread = ["urn:open"]\n'
    with SecuredBroker(tmp_path, f"triggers.note.update={update}", permissions=permissions) as secured:
        secured.update("INSERT DATA { GRAPH <urn:hidden> { <urn:a> <urn:p> 1 } }").raise_for_status()

        def get(identity):
            return secured.http.get("/triggers", headers=secured.headers(identity))

        assert (secured.http.get("/triggers").status_code, get("all").status_code) == (401, 403)
        assert get("operator").json() == {"triggers": [{"name": "note", "update": update, "runs": None}]}
        [run] = get("admin").json()["triggers"][0]["runs"]
        assert [quad["graph"]["value"] for quad in run["added"]["quads"]] == ["urn:open"]
        assert "/triggers" in secured.http.get("/openapi.json", headers=secured.headers("admin")).json()["paths"]
