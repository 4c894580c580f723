"""SPARQL constraints in real brokers: reloads, followers, the command `validate`, and a takeover."""

from __future__ import annotations

import contextlib

import httpx
import pytest
from support.following import rows, update
from support.reloading import ReloadableBroker
from support.running import RunningBroker
from support.sharing import SharedDatasetCluster
from support.stores import EX
from support.validation import SENSOR_SHAPE, write_shapes
from support.waiting import wait_until

from triplewire.broker.values.namespaces import SHACL
from triplewire.clients import cli

pytestmark = pytest.mark.slow

FOCUS_NODES = f"SELECT (STRAFTER(STR(?s), 'org/') AS ?name) {{ GRAPH ?g {{ ?result <{SHACL}focusNode> ?s }} }}"


def build_shape(pattern):
    return f':Shape sh:targetClass :Heater ; sh:sparql [ sh:select "PREFIX : <{EX}> SELECT $this {{ {pattern} }}" ] .'


TOO_STRONG = build_shape("$this :watt ?watt FILTER(?watt > 100)")


def health(broker):
    return httpx.get(f"{broker.http}/health").json()


def validate(broker, *options):
    return cli.run(["validate", "--url", broker.http, *options])


def test_reloads_add_change_and_remove_constraints_also_for_a_follower(tmp_path):
    with contextlib.ExitStack() as stack:
        leader = ReloadableBroker(tmp_path / "broker.toml", "--data", tmp_path / "data")
        stack.callback(leader.running.stop)
        follower = RunningBroker.start("--follow", leader.http, memory=False)
        stack.callback(follower.stop)
        update(leader, "INSERT DATA { :a a :Heater ; :watt 500 . GRAPH :g { :b a :Heater ; :watt 5 } }")
        for shapes, expected in [
            (TOO_STRONG, ["a"]),
            (TOO_STRONG.replace("> 100", "< 100"), ["b"]),
            (SENSOR_SHAPE, []),
            (TOO_STRONG, ["a"]),
        ]:
            leader.reload(validation={"shapes": [write_shapes(tmp_path, shapes)], "graphs": ["*"]})
            assert (validate(leader), rows(leader, FOCUS_NODES)) == (int(bool(expected)), expected)
            assert health(leader)["subscriptions"] == 2 * len(expected)
            wait_until(lambda expected=expected: rows(follower, FOCUS_NODES) == expected)
        update(follower, "DELETE DATA { :a :watt 500 }")
        wait_until(lambda: validate(follower) == 0)
        leader.reload()
        assert (health(leader)["status"], health(leader)["subscriptions"]) == ("ok", 0)


def test_query_that_times_out_degrades_health_and_does_not_pass(tmp_path):
    product = build_shape("?a :n ?x . ?b :n ?y . ?c :n ?z . FILTER(?x * ?y * ?z * RAND() < 0 && BOUND($this))")
    shapes = f"--set=validation.shapes={write_shapes(tmp_path, product)}"
    broker = RunningBroker.start(shapes, "--set=limits.query_s=2")
    try:
        assert validate(broker) == 0
        update(broker, "INSERT DATA { :h a :Heater . " + " ".join(f":s{n} :n {n} ." for n in range(1000)) + " }")
        assert validate(broker, "--wait", "0") == validate(broker) == 2
        report = health(broker)
        assert (list(report["problems"]), len(report["validation"]["queries_failed"])) == (["validation"], 1)
        update(broker, "DELETE WHERE { ?s :n ?n }")
        wait_until(lambda: health(broker)["status"] == "ok")
        assert validate(broker) == 0
    finally:
        broker.stop()


@pytest.mark.timeout(300)
def test_next_writer_continues_the_results_after_a_takeover(kafka, tmp_path):
    cluster = SharedDatasetCluster(kafka, f"validation.shapes={write_shapes(tmp_path, TOO_STRONG)}")
    results = f"SELECT ?result {{ GRAPH ?g {{ ?result <{SHACL}focusNode> :a }} }}"
    try:
        first = cluster.start()
        update(cluster.writer(), "INSERT DATA { :a a :Heater ; :watt 500 . :b a :Heater ; :watt 500 }")
        second = cluster.start()
        wait_until(lambda: rows(second, FOCUS_NODES) == ["a", "b"])
        result = rows(second, results)
        cluster.kill(first)
        cluster.writer()
        update(second, "DELETE DATA { :b a :Heater } ; INSERT DATA { :c a :Heater ; :watt 500 }")
        assert (validate(second), rows(second, FOCUS_NODES), rows(second, results)) == (1, ["a", "c"], result)
        assert health(second)["status"] == "ok"
    finally:
        cluster.stop()
