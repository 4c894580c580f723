"""The scenarios in which a new release writes its stored folders.

Each function runs in a folder that has the files of `settings/SCENARIO`, and uses Triplewire as a user would. Those
settings make tokens and idempotency keys last for decades, so that the folder can be tested on any later day.
"""

from __future__ import annotations

import itertools
import json
import os
import random
import shutil
import sqlite3
import subprocess
import sys
import tomllib
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta
from importlib.resources import files
from pathlib import Path

from support import preloaded
from support.running import RunningBroker, free_port
from support.running_relay import RunningRelay
from support.running_tracker import RunningTracker
from support.waiting import wait_until
from support.webhooks import WebhookServer

from . import relocation
from .client import Client
from .package_surface import flatten_settings, read_default_settings
from .user import (
    TRIPLEWIRE,
    enter_home,
    format_settings,
    log_in,
    read_credentials,
    run,
    serve,
    serve_on_configured_ports,
    stopping,
)

KEYED_UPDATE = "INSERT DATA { [] <urn:keyed> 'once' }"
UUID_KEY = "3f2b8c1e-5d47-4a90-b6e3-7c1d9a0f2e58"
OPEN_ALARMS = "SELECT ?alarm { ?sensor tw:openAlarm ?alarm }"
FIRST_READING = '{"meter": "east", "at": "2026-05-01T00:00:00Z", "total": 900, "kwh": 900}'
UPLOAD_SIZE = 400
PAGED_SENSORS = ("attic", "cellar", "hall")
DERIVED_LINE = '<urn:bo> <urn:count> "5"^^<http://www.w3.org/2001/XMLSchema#int> .'
DISK_ARGUMENTS = ("--data", "data", "--set", "store.engine=disk")
_LEAP_DAY = '"--02-29"^^<http://www.w3.org/2001/XMLSchema#gMonthDay>'
LEAP_DAY_QUADS = f"<urn:ann> <urn:birthday> {_LEAP_DAY} . GRAPH <urn:g> {{ <urn:bo> <urn:birthday> {_LEAP_DAY} }}"
COPIED_TRIPLES = "GRAPH <urn:current> { ?room ?p ?t }"
STORED_EVENTS = "GRAPH <urn:events> { ?sensor <http://example.org/seen> ?node }"
LATE_ALARMS = "SELECT * { ?alarm tw:late true ; tw:about ?sensor ; tw:clearedAt [] }"
SEPA_ARGUMENTS = ["--engine-jpar=engine.jpar", "--endpoint-jpar=endpoint.jpar", "--data=data", "--stream-port=0"]

# Replaces the temporary folder in files that have absolute paths.
_NEUTRAL_FOLDER = Path("/srv/example")
_PREFIXES = """
PREFIX ex: <http://example.org/>
PREFIX rdf: <http://www.w3.org/1999/02/22-rdf-syntax-ns#>
PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#>
PREFIX tw: <urn:triplewire:>
PREFIX xsd: <http://www.w3.org/2001/XMLSchema#>
"""
_UNUSUAL_TERMS = r"""
ex:odd ex:value "", "\u0001\n\t\"\\ 😀", "x"@en-GB, "x"@de, "x", 01, 1.50, 1e3, -0.0, true, "NaN"^^xsd:double,
    "INF"^^xsd:float, "2020-02-30"^^xsd:date, "2020-02-29T24:00:00+14:00"^^xsd:dateTime, "P1Y"^^xsd:duration,
    123456789012345678901234567890, "<a>&amp;</a>"^^rdf:XMLLiteral, "a"^^ex:type, "\u202Eright" .
ex:odd ex:says <<( ex:odd ex:value 1 )>> .
<urn:é:ü> ex:value "x"@ar--rtl .
"""


def write_memory():
    """Write segments, snapshots, the replay buffers of two streams, and a consumer's checkpoint."""
    with serve("--config", "broker.toml") as broker:
        _send_updates(Client(broker.http), seed=1, count=2400)
        _publish_events(broker.streams, "events", 12)
        run("consume", f"{broker.streams}/events?past-events-limit=12", "--state", "events.seen", "--count", "4")
        wait_until(lambda: any(path.name.isdigit() for path in Path().glob("data/snapshots/*")))
    with serve("--config", "broker.toml") as broker:
        client = Client(broker.http)
        _send_updates(client, seed=2, count=700)
        _publish_events(broker.streams, "readings", 15)
        wait_until(lambda: client.select(_PREFIXES + "SELECT * { GRAPH ex:readings { ?s ex:value 14 } }"))
        dataset = client.read_dataset()
    with serve("--config", "broker.toml") as broker:
        assert Client(broker.http).read_dataset() == dataset


def write_disk():
    """Write the files of the disk engine."""
    with serve("--config", "broker.toml") as broker:
        _send_updates(Client(broker.http), seed=3, count=1200)


def write_leap_day():
    """Write a literal into the disk engine's files whose encoding depends on the version of pyoxigraph."""
    with serve(*DISK_ARGUMENTS) as broker:
        Client(broker.http).update(f"INSERT DATA {{ {LEAP_DAY_QUADS} <urn:bo> <urn:name> 'Bo' }}")


def write_numbered():
    """Write a directory with its format and its engine, a derived datatype, and a backup without secrets."""
    Path("count.nt").write_text(f"{DERIVED_LINE}\n", encoding="utf-8")
    run("load", "count.nt", "--data", "data", "--engine", "disk")
    run("backup", "backup", "--data", "data", "--without-secrets")


def write_torn():
    """Write a journal whose last record is incomplete, as after a power loss."""
    with _serve_and_kill("--data", "data") as client:
        _send_updates(client, seed=4, count=500)
        client.update(f"INSERT DATA {{ <urn:last> <urn:text> '{'x' * 3000}' }}")
    segment = max(Path("data/journal").glob("*.twj"))
    os.truncate(segment, segment.stat().st_size - 1000)


def write_secure():
    """Write certificates, keys, clients and credentials, and a file that sets every setting."""
    run("keys", "init", "tls")
    settings = {}
    for name, default in read_default_settings().items():
        if not name.startswith(("streams.", "sparql.prefixes")):
            settings[name] = _vary_number(name, default)
    path = Path("broker.toml")
    settings |= flatten_settings(tomllib.loads(path.read_text(encoding="utf-8")))
    path.write_text(format_settings(settings), encoding="utf-8")

    url = relocation.choose_secure_ports()
    with serve_on_configured_ports("--config", "broker.toml"):
        for identity in ("operator", "sensor", "display", "gone"):
            run("login", "--url", url, "--ca", "tls/ca.pem", "--identity", identity)
        client = Client(url, read_credentials("operator")["access_token"])
        _send_updates(client, seed=5, count=60)
        client.update(_PREFIXES + "INSERT DATA { GRAPH ex:public { ex:door ex:is 'open' } }")
        client.request("DELETE", f"/oauth/clients/{read_credentials('gone')['client_id']}")


def write_sepa():
    """Write the part files of an import, undo their load, and interrupt a second one. The settings are SEPA's."""
    examples = files("triplewire.conf") / "historic"
    rows = (examples / "seattle-weather.csv").read_bytes().splitlines(keepends=True)
    Path("weather.csv").write_bytes(b"".join(rows[:200]))
    run("import", "weather.csv", "--mapping", str(examples / "seattle-weather.toml"), "--out", "parts")
    relocation.replace_in_file("parts/manifest.json", r'[^"]*weather\.csv', f"{_NEUTRAL_FOLDER}/weather.csv")

    def has_progress():
        return any(json.loads(path.read_bytes())["lines"] for path in Path("parts").glob(".loading-*.json"))

    url = relocation.choose_sepa_ports()
    load = ["import", "parts", "parts", "--url", f"{url}/sparql/"]
    with serve_on_configured_ports(*SEPA_ARGUMENTS):
        run(*load)
        run("import", "undo", *list_import_ids(), "--url", f"{url}/sparql/")
        with preloaded.Popen([*TRIPLEWIRE, *load, "--chunk-min=2", "--chunk-max=2"]) as process:
            wait_until(has_progress)
            assert process.poll() is None, "the load ended before it could be interrupted"
            process.kill()


def write_overlay():
    """Write a tracker's key and registry, and a relay's replay buffer."""
    with serve("--memory") as registry:
        Client(registry.http).update(f"""{_PREFIXES} INSERT DATA {{ GRAPH tw:registry {{
            ex:news a tw:Stream ; <http://purl.org/dc/terms/identifier> "news" ; tw:mayPublish "*" ; tw:degree 3
        }} }}""")
        settings = ["--set", f"tracker.registry={registry.http}", "--set", "tracker.collect_s=0"]
        with (
            stopping(RunningTracker.start("--data", "tracker", *settings)) as tracker,
            stopping(RunningRelay.start("--config", "relay.toml", "--tracker", tracker.http)) as relay,
        ):
            wait_until(Path("tracker/registry.nt").exists)
            _publish_events(relay.streams, "news", 10)
            wait_until(lambda: "news-9" in "".join(Client(relay.streams).read_events("news")))


def write_waiting():
    """Write notifications for an unreachable webhook, an idempotency key, and a client's unsent updates."""
    relocation.redirect_file("broker.toml", f"http://127.0.0.1:{free_port()}")
    with serve("--config", "broker.toml") as broker:
        client = Client(broker.http)
        for temperature in (20, 31, 32, 33):
            client.update(f"INSERT DATA {{ <urn:oven> <urn:t> {temperature} }}")
        client.update("DELETE DATA { <urn:oven> <urn:t> 32 }")
        client.update(KEYED_UPDATE, idempotency_key="stored:1")
        wait_until(lambda: client.get("/health").json()["outputs"]["waiting"] >= 4)
    calls = [f"app.send('INSERT DATA {{ <urn:stove> <urn:t> ?t }}', t={value})" for value in (41, 42, 43)]
    _crash_client(broker.http, calls, outbox="readings.outbox")


def write_building():
    """Write inferred triples, a trigger's result, what retention has left, and a UUID as an idempotency key."""
    with serve("--config", "broker.toml") as broker:
        client = Client(broker.http)
        client.update(f"""{_PREFIXES} INSERT DATA {{
            <urn:Thermometer> rdfs:subClassOf <urn:Sensor> .
            <urn:room> <urn:partOf> <urn:floor> .
            <urn:floor> <urn:partOf> <urn:house> .
            <urn:t1> a <urn:Thermometer> ; <urn:in> <urn:room> ; <urn:t> 35 .
            <urn:t2> a <urn:Thermometer>, <urn:Sensor> ; <urn:t> 20 .
            <urn:recent> <urn:at> "2026-12-01T00:00:00Z"^^xsd:dateTime .
            <urn:ancient> <urn:at> "1901-01-01T00:00:00Z"^^xsd:dateTime
        }}""")
        client.update(KEYED_UPDATE, idempotency_key=UUID_KEY)
        wait_until(lambda: client.select("SELECT * { ?alarm <urn:alarmOf> <urn:t1> }"))
        wait_until(lambda: not client.select("SELECT * { <urn:ancient> ?p ?o }"))


def write_team():
    """Write histories, a validation report, inferences in a named graph, a dashboard and invitations."""
    with serve("--config", "broker.toml") as broker:
        as_owner = ["--data", "data", "--url", broker.http]
        run("register", "--identity", "writer", *as_owner)
        client = log_in(broker.http, "writer")
        dashboard = json.dumps(Path("dashboard.json").read_text(encoding="utf-8"))
        client.update(f"""{_PREFIXES} INSERT DATA {{
            <urn:Cistern> rdfs:subClassOf <urn:Tank> . <urn:north> a <urn:Cistern> . <urn:south> a <urn:Tank> .
            GRAPH <urn:site:east> {{ <urn:east> a <urn:Cistern> }}
            GRAPH tw:dashboards {{ tw:dashboard:tanks tw:title "Tanks" ; tw:revision "1" ; tw:definition {dashboard} }}
        }}""")
        for level in ("1", "2.50", "3e0", "true", "'low'@en", "<urn:unknown>", "12345678901234567890", "4"):
            client.update(
                f"DELETE WHERE {{ ?tank <urn:level> ?old }} ; INSERT DATA {{ <urn:south> <urn:level> {level} }}"
            )
        for day, hour, kind in itertools.product(range(1, 29), (0, 7, 23), ("depth", "flow")):
            client.update(f"""{_PREFIXES} INSERT DATA {{
                [] <urn:of> <urn:north> ; <urn:kind> "{kind}" ; <urn:is> {day}.{hour} ;
                   <urn:at> "2026-03-{day:02}T{hour:02}:00:00.25+01:00"^^xsd:dateTime
            }}""")
        client.update("DELETE WHERE { ?reading <urn:of> ?tank ; ?p ?o }")

        for arguments in (["wall"], ["desk", "--editor"]):
            link = run("invite", *arguments, *as_owner).stdout
            client.post("/oauth/session/start", data={"invitation": link.partition("invitation=")[2].split()[0]})
        run("invite", "old", *as_owner)
        run("uninvite", "old", *as_owner)


def write_repaired():
    """Write an edited history and set-aside messages, in a killed broker's directory and in a backup."""
    with _serve_and_kill("--config", "broker.toml", "--data", "data") as client:
        points = []
        for meter, month, day in itertools.product(('"east"', '"wset"'), (2, 3, 4), range(1, 29)):
            points.append((meter, f"2026-{month:02}-{day:02}T12:00:00Z", f"{month}{day:02}.5"))
        _backfill(client, "energy", points)
        run("points", "energy", "--url", client.url, "--key", "wset", "--rename-to", "west", "--yes")
        run("points", "energy", "--url", client.url, "--key", "east", "--delete", "--above", "420", "--yes")

        client.post("/inputs/meters", content=FIRST_READING, headers={"Idempotency-Key": "first"})
        for day in (2, 3):
            message = {"meter": "east", "at": f"2026-05-0{day}T00:00:00Z", "kwh": 900 + day}
            client.post("/inputs/meters", json=message, status=400)
        run("backup", "--config", "broker.toml", "--data", "data", "backup")
        client.post("/inputs/meters", json={"meter": "west", "at": "2026-05-04T00:00:00Z", "total": 500})
    relocation.move_inputs(_NEUTRAL_FOLDER)


def write_accounted():
    """Write late readings, set-aside elements and a backfill, in a killed broker's directory and in a backup."""

    def post_levels(*levels):
        readings = []
        for serial, day, level in levels:
            readings.append({"serial": serial, "at": f"2026-06-{day:02}T00:00:00Z", "level": level})
        client.post("/inputs/tanks", json={"readings": readings})

    with _serve_and_kill("--config", "broker.toml", "--data", "data") as client:
        client.update('INSERT DATA { <urn:tank1> <urn:serial> "A" . <urn:tank2> <urn:serial> "B" }')
        post_levels(("A", 10, 1.5), ("A", 12, 2.5), ("A", 11, 2), ("B", 10, 7), ("C", 10, 9), ("B", 11, "dry"))
        _backfill(client, "level", [("<urn:tank1>", f"2026-06-{day:02}T00:00:00Z", f"0.{day}") for day in (1, 2, 10)])
        run("backup", "backup", "--config", "broker.toml", "--data", "data")
        post_levels(("B", 5, 6), ("B", 13, 8))
    relocation.move_inputs(_NEUTRAL_FOLDER)


def write_authored():
    """Write records with authors, an undone record, and a client's unsent calls of a named update."""
    with serve("--config", "broker.toml") as broker:
        for identity in ("north", "south"):
            run("register", "--url", broker.http, "--identity", identity, "--data", "data")
        for desk, identity in enumerate(("north", "south", "south", "north"), start=1):
            run("update", "--url", broker.http, "--identity", identity, "--run=book", f"--bind=desk=urn:desk{desk}")
        run("undo", "3", "--url", broker.http, "--yes", "--data", "data")
    calls = [f"app.run('book', desk='urn:desk{desk}', wait=False)" for desk in (8, 9)]
    _crash_client(broker.http, calls, identity="north", outbox="calls.outbox")


def write_alarmed():
    """Write an acknowledged alarm, a cleared one and a summary, from readings whose IDs become IRIs."""
    with serve("--config", "broker.toml") as broker:
        client = Client(broker.http)
        for sensor in ("Küche", "oven"):
            post_reading(client, sensor, 35, "2025-05-04T12:00:00Z")
            post_reading(client, sensor, 36, "2025-05-04T12:15:00Z")  # after the rule's delay
        wait_until(lambda: len(client.select(OPEN_ALARMS)) == 2)
        post_reading(client, "oven", 20, "2025-05-04T13:00:00Z")
        wait_until(lambda: len(client.select(OPEN_ALARMS)) == 1)
        (row,) = client.select(OPEN_ALARMS)
        client.post("/updates/acknowledge_alarm", json={"alarm": row["alarm"]["value"]})
        final_peaks = "SELECT * { GRAPH ?summary { ?sensor ex:peak ?peak } FILTER(?peak = 36) }"
        wait_until(lambda: len(client.select(final_peaks)) == 2)


def post_reading(client, sensor, value, time):
    client.post("/inputs/posts", json={"id": sensor, "value": value, "time": time})


def write_interrupted():
    """Write readings in the short form, daily totals, a pending alarm, and an upload that a kill has cut short."""

    def count_totals():
        with closing(sqlite3.connect("file:data/history/readings.sqlite?mode=ro", uri=True)) as database:
            return database.execute("SELECT count(*) FROM day_totals").fetchone()[0]

    with ThreadPoolExecutor() as pool, _serve_and_kill("--config", "broker.toml") as client:
        rows = [f"Küche,{_format_hour(hour)},{hour % 37 / 2}\n" for hour in range(24 * 40)]
        Path("past.csv").write_text("".join(["sensor,time,temperature\n", *rows]), encoding="utf-8")
        run("import", "draft", "past.csv", "--sensor-column", "sensor", "--out", "past.toml")
        run("import", "past.csv", "--mapping", "past.toml", "--history", "readings", "--no-spark", "--url", client.url)
        shutil.rmtree(".local")  # the log of imports has absolute paths
        wait_until(lambda: count_totals() >= 39, 120)
        client.post("/inputs/devices", json=[{"id": "Küche", "time": _format_hour(2000), "t": 35.5, "door": "open"}])
        upload = pool.submit(post_upload, client)
        wait_until(lambda: client.select("SELECT * { ?alarm tw:clearedAt ?time }"))
    assert upload.exception(), "the kill came too late"


def post_upload(client):
    readings = [{"id": "tank", "time": _format_hour(hour), "level": hour % 50} for hour in range(UPLOAD_SIZE)]
    # An upload continues only if its bytes are the same, and those of `json=` depend on the version of httpx.
    body = json.dumps(readings, separators=(",", ":"))
    headers = {"Content-Type": "application/json", "Idempotency-Key": "upload"}
    client.post("/inputs/devices", content=body, headers=headers)


def _format_hour(hour):
    return (datetime(2025, 1, 1, tzinfo=UTC) + timedelta(hours=hour)).isoformat()


def write_paged():
    """Write the state of a pager: a delivered page, a page whose row has changed, and a rejected page."""
    pager = WebhookServer(check=lambda body: 400 if b"cellar" in body else None).start()
    relocation.redirect_file("broker.toml", f"http://127.0.0.1:{pager.port}")
    try:
        with serve("--config", "broker.toml") as broker:
            client = Client(broker.http)
            for sensor in PAGED_SENSORS:
                post_reading(client, sensor, 35, "2025-05-04T12:00:00Z")
            wait_until(lambda: len(pager.attempts) >= len(PAGED_SENSORS))
            client.update("INSERT DATA { sensor:attic ex:room 'Roof' }")
            wait_until(lambda: any(b"Roof" in request.body for request in pager.came))
            wait_until(lambda: not client.get("/health").json()["outputs"]["waiting"])
    finally:
        pager.stop()


def write_imported():
    """Write the log of two imports that share observations, part files with points, and a dashboard."""
    with serve("--config", "broker.toml") as broker:
        options = ["--mapping", "weather.toml", "--no-spark", "--url", broker.http]
        run("import", "provisional.csv", *options)
        run("import", "validated.csv", *options, "--force")
        run("import", "validated.csv", *options, "--history", "readings", "--out", "points")
        run("dashboards", "store", "town.json", "--url", broker.http)
    relocation.move_import_log(_NEUTRAL_FOLDER)


def write_copied():
    """Write the marks of a stream that is copied into a graph, and of one that is added to a graph."""
    with serve("--config", "broker.toml") as broker:
        client = Client(broker.http)
        client.update("INSERT DATA { <urn:hall> <urn:t> 20 . <urn:attic> <urn:t> 30 }")
        _publish_events(broker.streams, "events", 3)
        wait_until(lambda: len(client.select(f"SELECT * {{ {COPIED_TRIPLES} }}")) == 2)
        wait_until(lambda: len(client.select(f"SELECT * {{ {STORED_EVENTS} }}")) == 3)


def write_late():
    """Write an alarm that late readings have raised."""
    with serve("--config", "broker.toml") as broker:
        client = Client(broker.http)
        post_reading(client, "hall", 20, _format_hour(20))
        post_late_readings(client, "hall")
        wait_until(lambda: client.select(LATE_ALARMS))


def post_late_readings(client, sensor):
    """Post the 20 hours before a sensor's present reading, of which two are too warm."""
    for hour in range(20):
        post_reading(client, sensor, 35 if hour in {10, 11} else 20, _format_hour(hour))


def write_handled():
    """Write the marks of triggers whose solutions outlast their runs, with each kind of term."""
    with serve("--config", "broker.toml") as broker:
        faults = """<urn:leak>, [], 1.5, "hot"@en, "2025-05-04T12:00:00Z"^^xsd:dateTime, <<( <urn:a> <urn:b> 1 )>>"""
        Client(broker.http).update(f"INSERT DATA {{ <urn:pump> <urn:fault> {faults} }}")


def write_protected():
    """Write the demand for shapes, a count of deleted terms, a recursive rule's triples, and the mark of a sum."""
    with serve("--config", "broker.toml") as broker:
        client = Client(broker.http)
        houses = " ".join(f"<urn:house{n}> <urn:on> <urn:north> ; <urn:load> {n}.1e0 ." for n in range(20))
        client.update(f"""INSERT DATA {{ {houses}
            <urn:plant> a <urn:Fed> ; <urn:feeds> <urn:north>, <urn:south> . <urn:south> <urn:open> true .
            <urn:north> <urn:feeds> <urn:farm> . <urn:south> <urn:feeds> <urn:mill> ; <urn:note> "{"old " * 50_000}"
        }}""")
        client.update("DELETE WHERE { ?line <urn:note> ?note }")
    assert Path("data/dead-terms.json").exists()


def write_unpaged():
    """Write the state of a removed pager, the quantities that an input has seen, and a pending alarm of two results."""
    pager = WebhookServer().start()
    relocation.redirect_file("broker.toml", f"http://127.0.0.1:{pager.port}")
    try:
        with serve("--config", "broker.toml") as broker:
            client = Client(broker.http)
            client.post("/inputs/posts", json={"id": "attic", "time": _format_hour(0), "value": 35, "door": "open"})
            wait_until(lambda: pager.came)
            wait_until(lambda: not client.get("/health").json()["outputs"]["waiting"])
    finally:
        pager.stop()

    settings = Path("broker.toml").read_text(encoding="utf-8")
    Path("no_pager.toml").write_text(settings.partition("[outputs.pager]")[0], encoding="utf-8")
    with serve("--config", "no_pager.toml") as broker:
        client = Client(broker.http)
        post_reading(client, "cellar", 35, _format_hour(1))
        wait_until(lambda: len(client.select(OPEN_ALARMS)) == 2)
        for sensor in ("attic", "cellar"):
            post_reading(client, sensor, 20, _format_hour(2))
        wait_until(lambda: not client.select(OPEN_ALARMS))

        observe_switched_on(client, "window", hour=3)
        observe_switched_on(client, "valve", hour=4)
        wait_until(lambda: client.select("SELECT * { ?alarm <urn:triplewire:alarms:wasted_heat#pendingFor> ?room }"))
        observe_switched_on(client, "valve", hour=5)


def observe_switched_on(client, device, *, hour):
    """Replace the observation of a device, whose value is on a node of its own, as in SOSA with QUDT."""
    client.update(f"""{_PREFIXES}
        DELETE WHERE {{ ex:{device}State ex:resultTime ?time }} ;
        INSERT DATA {{
            ex:office ex:{device} ex:{device}State .
            ex:{device}State ex:hasResult ex:{device}Result ; ex:resultTime "{_format_hour(hour)}"^^xsd:dateTime .
            ex:{device}Result ex:number 1
        }}""")


def write_undoing():
    """Write the log of two pairs of backfills. One pair has an interrupted import, the other an interrupted undo."""
    with serve("--config", "broker.toml") as broker:
        options = ["--mapping", "weather.toml", "--history", "readings", "--no-spark", "--url", broker.http]
        run("import", "park.csv", *options)
        _crash_command("import", "park_corrected.csv", *options, "--force", after_points=1)

        run("import", "zoo.csv", *options)
        run("import", "zoo_corrected.csv", *options, "--force")
        post_reading(Client(broker.http), "zoo", 99, "2025-05-04T09:00:00Z")
        _crash_command("import", "undo", list_import_ids()[2], "--url", broker.http, after_points=0)
    relocation.move_import_log(_NEUTRAL_FOLDER)


def write_followed():
    """Write a validated dataset, and a follower's copy on disk that lacks the last update."""
    with serve("--config", "broker.toml") as leader:
        client = Client(leader.http)
        _send_updates(client, seed=6, count=60)
        with serve_follower(leader) as follower:
            client.update("INSERT DATA { <urn:north> a <urn:Tank> . <urn:south> a <urn:Tank> ; <urn:level> 1 }")
            wait_until(lambda: Client(follower.http).select("SELECT * { <urn:north> ?p ?o }"))
        client.update("INSERT DATA { <urn:east> a <urn:Tank> }")


def serve_follower(leader):
    return serve("--follow", leader.http, "--data", "copy", "--set", "store.engine=disk")


def list_import_ids():
    return [line.split()[0] for line in run("import", "undo").stdout.splitlines()]


def write_archive():
    """Write a journal and its Parquet archive."""
    with serve("--data", "data") as broker:
        _send_updates(Client(broker.http), seed=1, count=1000)
    run("archive", "write", "--data", "data", "--out", "archive", "--once", "--master", "local[1]")
    relocation.move_archive(_NEUTRAL_FOLDER)


WRITERS = {
    "memory": write_memory,
    "disk": write_disk,
    "leap_day": write_leap_day,
    "numbered": write_numbered,
    "torn": write_torn,
    "secure": write_secure,
    "sepa": write_sepa,
    "overlay": write_overlay,
    "waiting": write_waiting,
    "building": write_building,
    "team": write_team,
    "repaired": write_repaired,
    "accounted": write_accounted,
    "authored": write_authored,
    "alarmed": write_alarmed,
    "interrupted": write_interrupted,
    "paged": write_paged,
    "imported": write_imported,
    "copied": write_copied,
    "late": write_late,
    "handled": write_handled,
    "protected": write_protected,
    "unpaged": write_unpaged,
    "undoing": write_undoing,
    "followed": write_followed,
    "archive": write_archive,
}


def write_scenario(scenario: str, folder: Path) -> None:
    """Copy the settings of a scenario into an empty folder, and run its writer there."""
    for path in Path(__file__).parent.glob(f"settings/{scenario}/*"):
        shutil.copy(path, folder)
    with enter_home(folder):
        WRITERS[scenario]()


@contextmanager
def _serve_and_kill(*arguments):
    broker = RunningBroker.start(*arguments, memory=False)
    try:
        yield Client(broker.http)
    finally:
        broker.kill()


def _crash_client(url, calls, **options):
    """Run a program that makes `calls` on the connection `app`, and exits without closing that connection."""
    program = f"""
import os
from triplewire.clients import connect

with connect({url!r}, **{options!r}) as app:
    {"; ".join(calls)}
    os._exit(0)
"""
    subprocess.run([sys.executable, "-P", "-c", program], check=True, timeout=90)


def _crash_command(*arguments, after_points):
    """Run a command that sends a history's points one by one, and exits abruptly when it has sent some."""
    program = f"""
import itertools, os
from triplewire.clients import HistoryEditor, cli
from triplewire.clients.historic.loading import backfill

upload, counter = HistoryEditor.upload, itertools.count()
HistoryEditor.upload = lambda *arguments: upload(*arguments) if next(counter) < {after_points} else os._exit(99)
backfill.POINTS_PER_CHUNK = 1
cli.run({list(arguments)!r})
"""
    status = subprocess.run([sys.executable, "-P", "-c", program], check=False, timeout=90).returncode
    assert status == 99, "the command ended before it could be interrupted"


def _send_updates(client, *, seed, count):
    """Send unusual terms, an empty graph and a cycle of blank nodes, and then `count` updates of many kinds."""
    updates = [
        f"INSERT DATA {{ {_UNUSUAL_TERMS} ex:odd ex:value '{'long ' * 2000}' }}",
        "CREATE SILENT GRAPH ex:empty",
        "INSERT DATA { _:a ex:next [ ex:next [ ex:next _:a ; ex:name 'c' ] ] . GRAPH ex:ages { _:a ex:age 30 } }",
    ]
    generator = random.Random(seed)
    updates += [_build_update(number, generator) for number in range(count)]
    for update in updates:
        client.update(_PREFIXES + update)


def _build_update(number, generator):
    room = f"ex:room{generator.randrange(40)}"
    value = generator.randrange(1000) / 10
    if number % 25 == 7:
        return f"INSERT DATA {{ GRAPH ex:notes {{ [] ex:about {room} ; ex:by [ ex:name 'n{number}' ] }} }}"
    if number % 25 == 11:
        return f"DELETE WHERE {{ GRAPH ex:g1 {{ {room} ?p ?o }} }}"
    if number % 25 == 17:
        return f"INSERT {{ [] ex:of ?room ; ex:at {number} }} WHERE {{ ?room ex:now ?t FILTER(?t > 95) }}"
    if number % 600 == 599:
        return f"DROP SILENT GRAPH ex:g1 ; COPY SILENT ex:g2 TO ex:copy{number}"
    if number % 3:
        old = f"{room} ex:now ?old"
        return f"DELETE {{ {old} }} INSERT {{ {room} ex:now {value} }} WHERE {{ OPTIONAL {{ {old} }} }}"
    return f"INSERT DATA {{ GRAPH ex:g{number % 5} {{ {room} ex:had {value} ; ex:at {number} }} }}"


def _publish_events(url, stream, count):
    for number in range(count):
        event = {
            "Event-Id": f"{stream}-{number}",
            "Source-Id": f"s{number % 3}",
            "Syntax": "text/turtle",
            "Event-Type": "reading",
            "X-Color": "blue",
            "Body": f"PREFIX ex: <http://example.org/> ex:s{number % 3} ex:value {number} ; ex:seen [ ex:by 'é' ] .",
        }
        Client(url).post(f"/{stream}/publish", json=event)


def _backfill(client, history, points):
    table = "?key\t?time\t?value\n"
    for key, time, value in points:
        table += f'{key}\t"{time}"^^<http://www.w3.org/2001/XMLSchema#dateTime>\t{value}\n'
    client.post(f"/history/{history}", content=table, headers={"Content-Type": "text/tab-separated-values"})


def _vary_number(name, default):
    """Return a harmless other value for a numeric setting, and the default for any other setting."""
    is_disabled_example = name.count(".") > 1  # such as `[inputs.updates]`, which any change would enable
    if not default or is_disabled_example or name.endswith((".workers", ".sample")):
        return default
    if type(default) is float:
        return default * 1.25
    if type(default) is int:
        return default + 1
    return default
