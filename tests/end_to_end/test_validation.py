"""Validation in real brokers: with a follower, tokens and an input, after a takeover, and for a real building."""

from __future__ import annotations

import httpx
import pytest
from paho.mqtt import publish
from pyoxigraph import NamedNode, RdfFormat, parse, serialize
from support.building import find_soda_hall_files
from support.cluster_clients import PERMISSIONS, log_in, register
from support.following import PREFIX, rows, update
from support.running import RunningBroker
from support.sharing import SharedDatasetCluster, send_update
from support.validation import (
    SENSOR_SHAPE,
    summarize_results,
    to_rdflib,
    validate_with_pyshacl,
    write_core_shapes,
    write_shapes,
)
from support.waiting import wait_until

from triplewire.broker.errors import BrokerRefused
from triplewire.broker.model.derived_graphs import REPORT_GRAPH
from triplewire.broker.values.namespaces import RDFS, SHACL
from triplewire.clients import cli
from triplewire.clients.sparql import SparqlClient
from triplewire.clients.testing import embedded_broker

PERMISSIONS_WITH_DEFAULT_GRAPH = PERMISSIONS.replace('read = ["urn:own"]', 'read = ["default", "urn:own"]')
FOCUS_NODES = f"SELECT (STRAFTER(STR(?s), 'org/') AS ?name) {{ GRAPH ?g {{ ?result <{SHACL}focusNode> ?s }} }}"


@pytest.fixture
def start(request):
    def start_broker(*arguments):
        broker = RunningBroker.start(*arguments, memory=False)
        request.addfinalizer(broker.stop)
        return broker

    return start_broker


def health(broker):
    return httpx.get(f"{broker.http}/health").json()


@pytest.mark.slow
def test_offline_load_over_the_limit_starts_degraded_and_does_not_pass_as_valid(start, tmp_path, capsys):
    (tmp_path / "old.ttl").write_text(PREFIX + ":a a :Sensor . :b a :Sensor . :c a :Sensor .")
    assert cli.run(["load", "--data", str(tmp_path / "data"), str(tmp_path / "old.ttl")]) == 0
    shapes = write_shapes(tmp_path, SENSOR_SHAPE + ":Shape sh:js [] .")
    settings = f"shapes={shapes}", "max_results=2", "skip_unsupported=true"
    broker = start("--data", str(tmp_path / "data"), *(f"--set=validation.{setting}" for setting in settings))
    report = health(broker)
    assert (report["status"], list(report["problems"]), report["validation"]["omitted"]) == (
        "degraded",
        ["validation"],
        1,
    )
    command = ["validate", "--url", broker.http]
    update(broker, f"DELETE {{ ?s a :Sensor }} WHERE {{ GRAPH {REPORT_GRAPH} {{ ?result <{SHACL}focusNode> ?s }} }}")
    assert cli.run([*command, "--skip-unsupported"]) == 2
    update(broker, "DELETE WHERE { ?s a :Sensor }")
    assert health(broker)["status"] == "ok"
    assert (cli.run(command), cli.run([*command, "--skip-unsupported"])) == (2, 0)
    update(broker, "INSERT DATA { GRAPH :unlisted { :s a :Sensor } }")
    assert cli.run([*command, "--skip-unsupported"]) == 0
    assert "example.org/unlisted" in capsys.readouterr().err


@pytest.mark.slow
def test_follower_has_the_report_on_an_offline_load_and_passes_on_the_results_of_a_refusal(start, tmp_path, capsys):
    (tmp_path / "old.ttl").write_text(PREFIX + ":old a :Sensor .")
    assert cli.run(["load", "--data", str(tmp_path / "data"), str(tmp_path / "old.ttl")]) == 0
    shapes = f"--set=validation.shapes={write_shapes(tmp_path, SENSOR_SHAPE)}"
    leader = start("--data", str(tmp_path / "data"), shapes, "--set=validation.refuse=true")
    follower = start("--follow", leader.http, shapes)
    assert health(follower)["validation"]["violations"] == 1
    assert cli.run(["validate", "--url", follower.http]) == 1
    assert "<http://example.org/old>" in capsys.readouterr().out
    for broker in leader, follower:
        with SparqlClient(broker.http) as client, pytest.raises(BrokerRefused, match=r"example\.org/new") as refusal:
            client.update(PREFIX + "INSERT DATA { :new a :Sensor }")
        assert (refusal.value.status, refusal.value.code) == (422, "validation_failed")
        assert [result["focusNode"] for result in refusal.value.results] == [NamedNode("http://example.org/new")]
    turtle = {"Content-Type": "text/turtle"}
    for headers, status in (turtle, 422), (turtle | {"If-Match": '"other"'}, 412):
        url = f"{leader.http}/rdf-graph-store?default"
        assert httpx.put(url, content=PREFIX + ":new a :Sensor .", headers=headers).status_code == status
    update(follower, "INSERT DATA { :old :in [ a :Room ] }")
    assert cli.run(["validate", "--url", follower.http]) == health(follower)["validation"]["violations"] == 0


@pytest.mark.slow
def test_client_sees_only_the_results_of_graphs_that_it_may_read_also_through_a_follower(start, tmp_path):
    (tmp_path / "permissions.toml").write_text(PERMISSIONS_WITH_DEFAULT_GRAPH)
    common = "--secure", f"--set=security.permissions={tmp_path}/permissions.toml", "--set=validation.graphs=*"
    common += (f"--set=validation.shapes={write_shapes(tmp_path, SENSOR_SHAPE)}", "--set=validation.refuse=true")
    leader = start(*common, f"--data={tmp_path}/leader")
    follower = start(
        *common,
        *(f"--follow={leader.http}", f"--set=security.directory={tmp_path}/follower"),
        *("--set=follow.identity=peer", f"--set=follow.credentials={tmp_path}/credentials.json"),
    )
    both = "INSERT DATA { GRAPH <urn:own> { :mine a :%s } GRAPH <urn:unreadable> { :secret a :%s } }"
    for broker in leader, follower:
        with httpx.Client(base_url=broker.http, headers=log_in(broker, register(broker, "sensor"))) as http:
            response = http.post("/update", data={"update": PREFIX + both % ("Sensor", "Sensor")})
            assert (response.status_code, "mine" in response.text, "secret" in response.text) == (422, True, False)
            http.post("/update", data={"update": PREFIX + both % ("Room", "Room")}).raise_for_status()
            query = {"query": f"SELECT ?g {{ GRAPH ?g {{ ?g <{SHACL}conforms> true }} }}"}
            reports = http.post("/query", data=query, headers={"Accept": "text/csv"}).text.split()[1:]
            assert sorted(reports) == ["urn:triplewire:report", "urn:triplewire:report:urn:own"]


@pytest.mark.slow
def test_results_of_sparql_constraints_reveal_no_unreadable_graph(start, tmp_path):
    (tmp_path / "permissions.toml").write_text(PERMISSIONS_WITH_DEFAULT_GRAPH)
    select = f"{PREFIX} SELECT $this ?value {{ ?any :code ?value }}"
    shapes = write_shapes(tmp_path, f':Shape sh:targetClass :Sensor ; sh:sparql [ sh:select "{select}" ] .')
    broker = start(
        *("--secure", f"--data={tmp_path}/data", f"--set=security.permissions={tmp_path}/permissions.toml"),
        *(f"--set=validation.shapes={shapes}", "--set=validation.graphs=*"),
    )
    data = 'GRAPH <urn:own> { :a a :Sensor ; :code "mine" } GRAPH <urn:unreadable> { :a a :Sensor ; :code "secret" }'
    with httpx.Client(base_url=broker.http, headers=log_in(broker, register(broker, "sensor"))) as http:
        http.post("/update", data={"update": f"{PREFIX} INSERT DATA {{ {data} }}"}).raise_for_status()

        def read_values():
            query = {"query": f"SELECT ?value {{ GRAPH ?g {{ ?result <{SHACL}value> ?value }} }}"}
            return http.post("/query", data=query, headers={"Accept": "text/csv"}).text.split()[1:]

        wait_until(read_values)
        assert read_values() == ["mine"]


@pytest.mark.slow
def test_input_counts_an_invalid_message_as_refused_and_continues(start, mosquitto, tmp_path):
    shapes = write_shapes(tmp_path, ":Shape sh:targetObjectsOf :celsius ; sh:maxInclusive 100 .")
    (tmp_path / "broker.toml").write_text(f"""
        validation = {{shapes = ["{shapes}"], refuse = true}}
        [inputs.sensors]
        url = "mqtt://127.0.0.1:{mosquitto.port}/sensors"
        update = "{PREFIX} INSERT DATA {{ :s :celsius ?t }}"
        bindings = {{t = "celsius"}}""")
    broker = start("--config", str(tmp_path / "broker.toml"), "--data", str(tmp_path / "data"))

    def is_refused():
        for celsius in 999, 21:
            publish.single("sensors", f'{{"celsius": {celsius}}}', 1, hostname="127.0.0.1", port=mosquitto.port)
        return health(broker)["inputs"]["refused"]

    wait_until(is_refused)  # the input may not have subscribed yet
    wait_until(lambda: rows(broker, "SELECT ?t { :s :celsius ?t }") == ["21"])
    assert "999" in health(broker)["inputs"]["of"]["sensors"]["last_refusal"]


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_next_writer_continues_the_report_after_a_takeover(kafka, tmp_path):
    cluster = SharedDatasetCluster(kafka, f"validation.shapes={write_shapes(tmp_path, SENSOR_SHAPE)}")
    try:
        first = cluster.start()
        update(cluster.writer(), "INSERT DATA { :a a :Sensor ; :in :hall }")
        second = cluster.start()
        update(second, "INSERT DATA { :b a :Sensor }")
        assert health(second)["validation"]["violations"] == 2
        cluster.kill(first)
        cluster.writer()
        update(second, "INSERT DATA { :hall a :Room . :c a :Sensor }")
        assert rows(second, FOCUS_NODES) == ["b", "c"]
        assert health(second)["validation"]["violations"] == 2
    finally:
        cluster.stop()


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_results_over_the_limit_stop_neither_a_start_on_kafka_nor_a_takeover(kafka, tmp_path):
    cluster = SharedDatasetCluster(kafka)
    try:
        first = cluster.start()
        cluster.writer()
        cluster.configure(f"validation.shapes={write_shapes(tmp_path, SENSOR_SHAPE)}", "validation.max_results=10")
        second = cluster.start()
        update(first, "INSERT DATA { " + " ".join(f":s{number} a :Sensor ." for number in range(20)) + " }")
        cluster.kill(cluster.start())
        cluster.kill(first)
        wait_until(lambda: "validation" in health(second)["problems"], 120)
        assert 'triplewire_problem{part="validation"} 1.0' in httpx.get(f"{second.http}/metrics").text
        assert send_update(second, "INSERT DATA { :x :y 1 }").status_code == 200
        update(second, "DELETE WHERE { ?s a :Sensor }")
        wait_until(lambda: health(second)["status"] == "ok", 120)
    finally:
        cluster.stop()


@pytest.mark.interop
@pytest.mark.timeout(900)
def test_soda_hall_has_the_results_of_pyshacl(start, tmp_path):
    """The data is the building with Brick's class hierarchy. Both validators leave out what is not SHACL Core."""
    schema, building = find_soda_hall_files()
    brick = [quad.triple for quad in parse(path=schema)]
    data = [quad.triple for quad in parse(path=building)]
    data += [triple for triple in brick if triple.predicate.value == f"{RDFS}subClassOf"]
    settings = (f"validation.shapes={write_core_shapes(tmp_path, brick)}",)
    broker = start("--memory", *(f"--set={setting}" for setting in settings))
    url, body = f"{broker.http}/rdf-graph-store", serialize(data, format=RdfFormat.N_TRIPLES)
    httpx.put(f"{url}?default", content=body, headers={"Content-Type": "text/turtle"}, timeout=300).raise_for_status()
    report = httpx.get(url, params={"graph": REPORT_GRAPH.value}, headers={"Accept": "text/turtle"}, timeout=60)
    results = summarize_results(quad.triple for quad in parse(report.content, RdfFormat.TURTLE))
    core = [triple for triple in brick if triple.predicate.value not in {f"{SHACL}sparql", f"{SHACL}target"}]
    assert results == validate_with_pyshacl(data, to_rdflib(core))
    assert results.total() == 59


@pytest.mark.slow
@pytest.mark.parametrize("has_union", [False, True])
def test_validate_warns_of_an_unchecked_default_graph_only_if_it_has_triples(tmp_path, capsys, has_union):
    settings = {"validation__shapes": [write_shapes(tmp_path, SENSOR_SHAPE)], "validation__graphs": ["urn:checked"]}
    with embedded_broker(sparql__union_default_graph=has_union, **settings) as broker, broker.connect() as app:
        app.update(PREFIX + "INSERT DATA { GRAPH <urn:checked> { :r a :Room } }")
        assert cli.run(["validate", "--url", broker.url]) == 0
        assert "warning" not in capsys.readouterr().err
        if not has_union:
            app.update(PREFIX + "INSERT DATA { :s a :Sensor }")
            assert cli.run(["validate", "--url", broker.url]) == 0
            assert "the default graph" in capsys.readouterr().err
