"""Inference, triggers and retention in real brokers: across kills, with followers, and after a takeover."""

from __future__ import annotations

import contextlib
import subprocess
import sys
import threading
from datetime import UTC, datetime, timedelta
from random import Random

import httpx
import pytest
from paho.mqtt import publish
from pyoxigraph import RdfFormat, Store, parse
from support.automation import PREFIXES, SENSOR_PREFIXES, compute_naive_closure, random_update
from support.building import SODA, copy_soda_hall_files, read_tutorial_file
from support.following import PREFIX, rows, update, wait_until_caught_up
from support.running import RunningBroker, free_port
from support.sharing import SharedDatasetCluster
from support.subscriber import AccumulatedResults, Subscriber, bag
from support.waiting import wait_until
from support.webhooks import WebhookServer

from triplewire.broker.values.namespaces import XSD
from triplewire.clients import cli

SETTINGS = (
    "inference.rules=rdfs-plus",
    (
        f"triggers.alarm.update={PREFIX} INSERT {{ [] :of ?s }} "
        "WHERE { ?s a :Sensor ; :due ?t FILTER(?t <= NOW()) FILTER NOT EXISTS { ?a :of ?s } }"
    ),
    "retention.old.time_property=http://example.org/at",
    "retention.old.max_age=PT0.1S",
)
ADD_SENSOR = """INSERT { :Probe rdfs:subClassOf :Sensor . :%s a :Probe ; :due ?t . [] :at ?t }
    WHERE { BIND(NOW() + "%s"^^xsd:duration AS ?t) }"""
ALARMS = "SELECT (STRAFTER(STR(?s), 'org/') AS ?name) { ?a :of ?s }"


@pytest.fixture
def start():
    """A function that starts a broker, which is killed after the test."""
    brokers = []

    def start_broker(*arguments):
        brokers.append(RunningBroker.start(*arguments, memory=False))
        return brokers[-1]

    yield start_broker
    for broker in brokers:
        if broker.alive:
            broker.kill()


def health(broker):
    return httpx.get(f"{broker.http}/health").json()


def read_quads(broker):
    response = httpx.get(f"{broker.http}/rdf-graph-store", headers={"Accept": "application/n-quads"})
    return set(parse(response.raise_for_status().content, RdfFormat.N_QUADS))


@pytest.mark.slow
def test_only_the_leader_runs_triggers_and_retention_and_reports_them(start, tmp_path):
    settings = [f"--set={setting}" for setting in SETTINGS]
    loop = f"--set=triggers.loop.update={PREFIX} INSERT {{ [] a :Loop }} WHERE {{ ?s a :Loop }}"
    leader = start("--data", str(tmp_path), loop, *settings)
    follower = start("--follow", leader.http, *settings)
    update(follower, ADD_SENSOR % ("a", "-PT5S"))
    wait_until(lambda: rows(follower, ALARMS) == ["a"] and not rows(follower, "SELECT * { ?o :at ?t }"))
    assert health(follower)["triggers"]["runs"] == 0
    for name in ("inferred_triples", "trigger_runs_total", "retention_subjects_total"):
        wait_until(lambda name=name: f"triplewire_{name} 1.0" in httpx.get(f"{leader.http}/metrics").text)
    update(leader, "INSERT DATA { :a a :Loop }")
    wait_until(lambda: health(leader)["status"] == "degraded")
    assert health(leader)["problems"]["triggers"]["reason"].startswith("loop:")


def test_retention_deletes_what_an_inline_update_has_inserted(start):
    broker = start(*(f"--set={setting}" for setting in SETTINGS if setting.startswith("retention")))
    with Subscriber(broker.ws) as subscriber:
        subscriber.subscribe("SELECT * { ?s ?p ?o }")
        update(broker, 'INSERT DATA { :o :at "2020-01-01T00:00:00Z"^^xsd:dateTime }')
        assert subscriber.notification()["addedResults"] == subscriber.notification()["removedResults"]


def test_follower_reports_the_times_that_the_leader_will_expire(start, tmp_path, capsys):
    settings = [f"--set={setting}" for setting in SETTINGS if setting.startswith("retention")]
    leader = start("--data", str(tmp_path / "data"), *settings)
    follower = start("--follow", leader.http)

    def build_triples(name, year=2020):
        time = f'"{year}-01-01T00:00:00Z"^^<{XSD}dateTime>'
        return "".join(f"<urn:{name}:{number}> <http://example.org/at> {time} .\n" for number in range(2))

    def read_expired_header(method, path, content, headers):
        response = httpx.request(
            method, follower.http + path, content=content, headers={"Priority": "u=6"} | headers, timeout=30
        )
        return response.raise_for_status().headers.get("Triplewire-Expired")

    sparql = {"Content-Type": "application/sparql-update"}
    assert read_expired_header("POST", "/update", f"INSERT DATA {{ {build_triples('old')} }}", sparql) == "2"
    assert read_expired_header("POST", "/update", f"INSERT DATA {{ {build_triples('new', 2200)} }}", sparql) is None
    # A conditional write reaches the leader on the route for clients with restricted rights.
    conditional = {"Content-Type": "application/n-triples", "If-None-Match": "*"}
    assert read_expired_header("PUT", "/rdf-graph-store?graph=urn:g", build_triples("put"), conditional) == "2"
    (tmp_path / "old.nt").write_text(build_triples("loaded"))
    assert cli.run(["load", "--url", follower.http, str(tmp_path / "old.nt")]) == 0
    assert "warning: 2 " in capsys.readouterr().err


@pytest.mark.slow
def test_load_that_is_sorted_by_predicate_warns_and_expires_whole(start, tmp_path, capsys):
    broker = start(*(f"--set={setting}" for setting in SETTINGS if setting.startswith("retention")))
    lines = (
        ':o{0} :at "2020-01-01T00:00:00Z"^^xsd:dateTime .',
        ":o{0} sosa:hasResult :r{0} .",
        ":r{0} qudt:numericValue {0} .",
        ":r{0} a qudt:QuantityValue .",
    )
    triples = "\n".join(line.format(number) for line in lines for number in range(1000))
    (tmp_path / "old.ttl").write_text(f"{PREFIX} {SENSOR_PREFIXES} PREFIX xsd: <{XSD}> {triples} :kept :at 1 .")
    assert cli.run(["load", "--url", broker.http, "--batch-bytes=10000", str(tmp_path / "old.ttl")]) == 0
    assert "warning: 1,000 " in capsys.readouterr().err
    wait_until(lambda: not health(broker)["retention"]["watched"])
    assert len(read_quads(broker)) == 1


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("text", "line"),
    [
        ('[triggers.t]\nupdate = """\nINSERT { ?s a 1 }\nWHERE { ?s ex:p ?o\n}"""\n', 4),
        ('[retention.r]\ntime_property = "urn:at"\n\nmax_age = "30 days"\n', 4),
        ('\n[retention.r]\nmax_age = "P1D"\n', 2),
        ('[inference]\nrules = [\n"missing.rq",\n]\n', 2),
    ],
)
def test_invalid_setting_stops_the_start_with_file_and_line(start, tmp_path, text, line):
    (tmp_path / "broker.toml").write_text(text)
    with pytest.raises(RuntimeError, match=rf"broker\.toml, line {line}: "):
        start("--config", str(tmp_path / "broker.toml"))


@pytest.mark.slow
def test_broker_without_these_features_does_not_import_them():
    program = """if True:
        import asyncio, sys
        from triplewire.broker.config import load
        from triplewire.broker.server.app import serve_broker
        async def main():
            async with serve_broker(load(overrides=["http.port=0", "websocket.port=0", "stream.port=0"])):
                print(*sys.modules)
        asyncio.run(main())"""
    modules = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert "triplewire.broker.engine" in modules
    assert not {"triplewire.broker.inference", "triplewire.broker.validation"} & set(modules)
    imported = {name.rpartition(".")[2] for name in modules if name.startswith("triplewire.broker.automation.")}
    assert imported <= {"confirmed_ages", "summaries"}


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "engine"), [(1, "memory"), (2, "disk")])
def test_leader_and_follower_equal_the_naive_fixpoint_across_kills(start, tmp_path, seed, engine):
    rng, asserted, query = Random(seed), Store(), "SELECT * { ?x a ?c ; ?p ?y }"
    arguments = ["--data", str(tmp_path), f"--set=store.engine={engine}", f"--set=http.port={free_port()}"]
    arguments.append("--set=inference.rules=rdfs-plus")
    leader = start(*arguments)
    follower, results = start("--follow", leader.http), AccumulatedResults()
    with Subscriber(follower.ws, max_queue=None) as subscriber, httpx.Client() as client:
        results.hear(subscriber.subscribe(query))
        for _ in range(3):
            killer, kill_at = threading.Thread(target=leader.kill), rng.randrange(10, 30)
            with contextlib.suppress(httpx.TransportError):
                for number in range(50):
                    acknowledged, text = set(asserted), random_update(rng, asserted)
                    asserted.update(text, prefixes=PREFIXES)
                    if number == kill_at:
                        killer.start()
                    client.post(f"{leader.http}/update", data={"update": PREFIX + text}).raise_for_status()
            killer.join()
            leader = start(*arguments)
            assert read_quads(leader) in (
                compute_naive_closure(acknowledged),
                compute_naive_closure(asserted),
            )
            update(leader, text)
            wait_until_caught_up(leader, follower)
            assert read_quads(leader) == read_quads(follower) == compute_naive_closure(asserted)
            for message in subscriber.all_so_far():
                results.hear(message["notification"])
            assert results.rows == bag(client.get(f"{follower.http}/query", params={"query": query}).json())


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_next_writer_continues_after_a_takeover_with_its_own_rules(kafka, tmp_path):
    (tmp_path / "new.rq").write_text(PREFIX + "CONSTRUCT { ?s a :Device } WHERE { ?s a :Sensor }")
    cluster = SharedDatasetCluster(kafka, *SETTINGS)
    try:
        first = cluster.start()
        update(cluster.writer(), ADD_SENSOR % ("a", "PT0S"))
        cluster.settings.append(f"--set=inference.rules=rdfs-plus,{tmp_path / 'new.rq'}")
        second = cluster.start()
        update(second, ADD_SENSOR % ("b", "PT2S"))
        cluster.kill(first)
        cluster.writer()
        update(second, ADD_SENSOR % ("c", "PT0S"))
        wait_until(lambda: len(rows(second, ALARMS)) >= 3 and not rows(second, "SELECT * { ?o :at ?t }"))
        assert rows(second, ALARMS) == ["a", "b", "c"]
        assert len(rows(second, "SELECT * { ?s a :Device }")) == 3
    finally:
        cluster.stop()


@pytest.mark.interop
@pytest.mark.timeout(600)
def test_tutorial_settings_monitor_soda_hall_across_kills(start, mosquitto, tmp_path, request):
    paths, pager = copy_soda_hall_files(tmp_path), WebhookServer().start()
    request.addfinalizer(pager.stop)
    for name in ("broker.toml", "shapes.ttl"):
        (tmp_path / name).write_text(read_tutorial_file(name))
    arguments = [
        *("--config", str(tmp_path / "broker.toml"), "--data", str(tmp_path / "data")),
        f"--set=inputs.sensors.url=mqtt://127.0.0.1:{mosquitto.port}/building/+",
        f"--set=outputs.pager.url={pager.url}",
        f"--set=validation.shapes={tmp_path / 'shapes.ttl'}",
    ]
    broker = start(*arguments)
    for path in paths:
        url, headers = f"{broker.http}/rdf-graph-store?default", {"Content-Type": "text/turtle"}
        httpx.post(url, content=path.read_bytes(), headers=headers, timeout=300).raise_for_status()
    sensors = """SELECT DISTINCT ?sensor { ?vav brick:isFedBy soda_hall:ahu_A1 ; brick:feeds/a brick:Zone .
        ?sensor a brick:Temperature_Sensor ; brick:isPointOf ?vav . [] a brick:Temperature_Setpoint ;
          brick:isPointOf ?vav }"""
    assert len(rows(broker, sensors)) == 91
    update(broker, "INSERT { ?s ex:value 22 } WHERE { ?s a brick:Zone_Air_Temperature_Setpoint }")

    def report(*readings):
        messages = [(f"building/{room}", value, 1, False) for room, value in readings]
        publish.multiple(messages, "127.0.0.1", mosquitto.port)

    def wait_for_messages(count):
        pager.wait_for(lambda: len({message.id for message in pager.came}) >= count, 90)

    reported_at = datetime.now(UTC)
    report(("C180", 24.5), ("C300", 24.5), ("C300", 21), ("C180", 25))
    wait_for_messages(1)
    print("first alarm after", delay := datetime.now(UTC) - reported_at)
    assert delay >= timedelta(seconds=10)
    report(("C300B", 26))
    pending = "SELECT * { ?alarm <urn:triplewire:alarms:too_warm#pendingFor> soda_hall:temp_sensor_hvac_zone_C300B }"
    wait_until(lambda: rows(broker, pending))
    broker.kill()
    broker = start(*arguments)
    wait_for_messages(2)
    report(("C180", 21))
    wait_for_messages(3)
    bodies = {message.id: message.body.decode() for message in pager.came}.values()
    texts = [body.replace("room_", "") for body in bodies]
    assert texts == ["too warm: C180", "too warm: C300B", "back to normal: C180"]
    assert len(rows(broker, "SELECT * { ?a a tw:Alarm }")) == 2
    parameters = {"key": f"{SODA}temp_sensor_hvac_zone_C180", "last": 2}
    points = httpx.get(f"{broker.http}/history/readings", params=parameters, timeout=30).json()
    assert [float(row["value"]["value"]) for row in points["results"]["bindings"]] == [25, 21]
