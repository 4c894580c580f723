"""The folders that releases left behind open, have the recorded contents, and accept further changes.

`writers.py` shows what each folder holds.
"""

from __future__ import annotations

import json
import re
import shutil
import time
from collections import Counter
from datetime import UTC, datetime
from pathlib import Path

import jwt
import pytest
from support.running_relay import RunningRelay
from support.running_tracker import RunningTracker
from support.waiting import wait_until
from support.webhooks import WebhookServer

from triplewire.clients import connect

from . import relocation
from .client import Client
from .intended import upgrade_settings_file
from .releases import with_stored
from .user import CREDENTIALS_FILE, log_in, read_credentials, run, serve, serve_on_configured_ports, stopping
from .writers import (
    COPIED_TRIPLES,
    DERIVED_LINE,
    DISK_ARGUMENTS,
    FIRST_READING,
    KEYED_UPDATE,
    LATE_ALARMS,
    LEAP_DAY_QUADS,
    OPEN_ALARMS,
    PAGED_SENSORS,
    SEPA_ARGUMENTS,
    STORED_EVENTS,
    UPLOAD_SIZE,
    UUID_KEY,
    list_import_ids,
    observe_switched_on,
    post_late_readings,
    post_reading,
    post_upload,
    serve_follower,
)

# `with_stored` makes the cases slow, except for those of the oldest and the newest release.

NEW_LINES = ['<urn:later> <urn:is> "there" <urn:later> .', "# graph <urn:later>"]
FREE_PORTS = [f"--set={section}.port=0" for section in ("http", "websocket", "stream")]


def insert_new_quad(client):
    """Add `NEW_LINES` to the dataset, and return the update's sequence number."""
    response = client.update("INSERT DATA { GRAPH <urn:later> { <urn:later> <urn:is> 'there' } }")
    return int(response.headers["Triplewire-Sequence"])


def check_and_extend_dataset(stored, broker):
    client = Client(broker.http)
    stored.check("last sequence", client.read_last_sequence())
    stored.check("dataset", client.read_dataset())
    stored.check("next sequence", insert_new_quad(client))


def check_extended_dataset(stored, client, new_lines=NEW_LINES):
    lines = client.read_dataset()
    assert not set(new_lines) - set(lines)
    stored.check("dataset", [line for line in lines if line not in new_lines])


def dump_journal():
    """Return a line for each record, with its sequence number and its sorted changes."""
    records = re.split(r"(?m)^# ", run("journal", "dump", "data").stdout)[1:]
    return [" | ".join([record.split()[0], *sorted(record.splitlines()[1:])]) for record in records]


@with_stored("memory")
def test_default_engine_keeps_its_dataset_streams_and_journal(stored):
    with serve("--config", "broker.toml") as broker:
        for stream in ("events", "readings"):
            stored.check(f"stream {stream}", Client(broker.streams).read_events(stream))
        consumer = run("consume", f"{broker.streams}/events", "--state", "events.seen", "--count", "5")
        stored.check("consumed events", consumer.stdout.splitlines())
        check_and_extend_dataset(stored, broker)

    with serve("--config", "broker.toml") as broker:
        check_extended_dataset(stored, Client(broker.http))
        stored.check("stream events", Client(broker.streams).read_events("events"))

    run("journal", "export", "data", "past.nq", "--at", "1500")
    stored.check("dataset at record 1500", sorted(Path("past.nq").read_text(encoding="utf-8").splitlines()))
    stored.check("journal records", dump_journal()[:-1])


@with_stored("disk")
def test_directory_of_the_disk_engine_opens_with_both_engines(stored):
    with serve("--config", "broker.toml") as broker:
        check_and_extend_dataset(stored, broker)
    with serve("--config", "broker.toml", "--set", "store.engine=memory") as broker:
        check_extended_dataset(stored, Client(broker.http))


@pytest.mark.parametrize("state", ["stopped", "killed before a flush", "without a journal"])
@with_stored("leap_day")
def test_leap_day_on_the_disk_engine_can_be_deleted(stored, state):
    if state == "killed before a flush":
        relocation.replace_in_file(Path("data/store.json"), '"sequence": 1', '"sequence": 0')
    elif state == "without a journal":
        shutil.rmtree("data/journal")
    with serve(*DISK_ARGUMENTS) as broker:
        client = Client(broker.http)
        stored.check("dataset", client.read_dataset())
        client.update(f"DELETE DATA {{ {LEAP_DAY_QUADS} }}")
        assert client.read_dataset() == ['<urn:bo> <urn:name> "Bo" .', "# graph <urn:g>"]


@with_stored("numbered")
def test_numbered_directory_and_its_backup_keep_a_derived_datatype(stored):
    run("journal", "export", "backup", "backup.nq")
    assert Path("backup.nq").read_text(encoding="utf-8").splitlines() == [DERIVED_LINE]
    with serve("--data", "data") as broker:
        assert Client(broker.http).read_dataset() == [DERIVED_LINE]
        stored.check("dataset", Client(broker.http).read_dataset())


@with_stored("followed")
def test_follower_continues_from_its_copy_and_the_report_stays_current(stored):
    violations = "SELECT ?node { GRAPH ?g { ?result <http://www.w3.org/ns/shacl#focusNode> ?node } } ORDER BY ?node"
    with serve("--config", "broker.toml") as leader, serve_follower(leader) as follower:
        client, copy = Client(leader.http), Client(follower.http)
        stored.check("dataset", [line for line in client.read_dataset() if "<urn:triplewire:report" not in line])
        client.update("INSERT DATA { <urn:north> <urn:level> 2 . <urn:west> a <urn:Tank> }")
        wait_until(lambda: copy.read_dataset() == client.read_dataset())
        assert [row["node"]["value"] for row in copy.select(violations)] == ["urn:east", "urn:west"]
        assert copy.get("/health").json()["following"]["snapshots"] == 0


@with_stored("torn")
def test_journal_with_a_torn_last_record_is_recovered(stored):
    run("verify", "data")
    with serve("--data", "data") as broker:
        check_and_extend_dataset(stored, broker)
    with serve("--data", "data") as broker:
        check_extended_dataset(stored, Client(broker.http))


def use_stored_token(url, identity):
    """Return a client with its stored token, or with a new one if this machine's date is before that token's."""
    token = read_credentials(identity)["access_token"]
    if jwt.decode(token, options={"verify_signature": False})["iat"] > time.time():
        return log_in(url, identity)
    return Client(url, token)


@with_stored("secure")
def test_tokens_secrets_and_permissions_stay_valid(stored):
    url = relocation.choose_secure_ports()
    upgrade_settings_file("broker.toml")
    relocation.redirect_file(CREDENTIALS_FILE, url)
    revoked = Client(url, read_credentials("gone")["access_token"])

    with serve_on_configured_ports("--config", "broker.toml"):
        operator = use_stored_token(url, "operator")
        display = use_stored_token(url, "display")
        stored.check("dataset", operator.read_dataset())
        stored.check("dataset of display", display.read_dataset())
        display.update("CLEAR ALL", status=403)
        revoked.get("/query", params={"query": "ASK {}"}, status=401)

        clients = operator.get("/oauth/clients").json()["clients"]
        fields = ("client_id", "identity", "registered_at", "revoked_at")
        stored.check("clients", sorted(json.dumps({name: client[name] for name in fields}) for client in clients))
        assert [key["kty"] for key in Client(url).get("/oauth/keys").json()["keys"]] == ["EC"]
        response = Client(url).request_token(read_credentials("sensor"))
        assert set(response) >= {"access_token", "expires_in", "scope", "token", "token_type"}
        insert_new_quad(operator)

    with serve_on_configured_ports("--config", "broker.toml"):
        # This broker's default graph is the union of all graphs.
        check_extended_dataset(stored, operator, [*NEW_LINES, '<urn:later> <urn:is> "there" .'])
        query = "SELECT (COUNT(*) AS ?n) { ?s ?p ?o }"
        result = run("query", "--url", url, "--identity", "operator", "--insecure", "--format", "csv", query)
        stored.check("count", result.stdout.split())


@with_stored("sepa", slow_versions=("0.5.0",))  # its load has 66,000 quads
def test_sepa_files_work_and_an_interrupted_load_resumes(stored):
    url = relocation.choose_sepa_ports()
    relocation.redirect_interrupted_load(url)
    # A busy machine exceeds the stored time limits of five seconds.
    relocation.replace_in_file("engine.jpar", r'("(queryTimeout|timeout)"): \d+', r"\1: 90000")
    assert run("jsap", "check", "rooms.jsap").stdout == "rooms.jsap: no problems\n"

    with serve_on_configured_ports(*SEPA_ARGUMENTS):
        client = Client(f"{url}/sparql")
        client.update("INSERT DATA { <http://example.org/kitchen> <http://example.org/now> 21.5 }")
        binding = "room=http://example.org/kitchen"
        result = run("subscribe", "--jsap", "rooms.jsap", "--id", "TEMPERATURE", "--bind", binding, "--count", "0")
        assert result.stdout == '#\t?t\n+\t"21.5"^^<http://www.w3.org/2001/XMLSchema#decimal>\n'

        result = run("import", "parts", "parts", "--url", f"{url}/sparql/")
        output = re.sub(r".* so far.*", "", result.stdout + result.stderr)  # a slow machine adds lines of progress
        stored.check("loaded quads", re.findall(r"[\d,]+ quads", output))
        stored.check("dataset", client.read_dataset())


@with_stored("overlay")
def test_tracker_keeps_its_key_and_relay_keeps_its_events(stored):
    key_file = Path("tracker/tracker-key.pem")
    key = key_file.read_bytes()
    with (
        stopping(RunningTracker.start("--data", "tracker", "--set", "tracker.collect_s=0")) as tracker,
        stopping(RunningRelay.start("--config", "relay.toml", "--tracker", tracker.http)) as relay,
    ):
        stored.check("stream news", Client(relay.streams).read_events("news"))
        assert not [line for line in relay.log.splitlines() if " WARNING " in line and "news" in line]
    assert key_file.read_bytes() == key


@pytest.fixture
def webhook():
    server = WebhookServer().start()
    yield server
    server.stop()


def accumulate_temperatures(webhook):
    """Return the values that remain after all notifications that the webhook has received."""
    values = Counter()
    for request in list(webhook.came):
        notification = json.loads(request.body)["notification"]
        for member, change in (("addedResults", 1), ("removedResults", -1)):
            for row in notification[member].get("results", {}).get("bindings", []):
                values[row["t"]["value"]] += change
    return sorted(values.elements())


@with_stored("waiting")
def test_waiting_notifications_and_updates_are_delivered_once(stored, webhook):
    relocation.redirect_file("broker.toml", f"http://127.0.0.1:{webhook.port}")
    with serve("--config", "broker.toml") as broker:
        client = Client(broker.http)
        client.update(KEYED_UPDATE, idempotency_key="stored:1")
        assert len(client.select("SELECT * { ?s <urn:keyed> ?o }")) == 1

        relocation.redirect_outbox("readings.outbox", broker.http)
        with connect(broker.http, outbox="readings.outbox") as app:
            app.update("INSERT DATA { <urn:oven> <urn:t> 99 }")
        stored.check("dataset", client.read_dataset())

        wait_until(lambda: "99" in accumulate_temperatures(webhook))
        assert accumulate_temperatures(webhook) == ["31", "33", "41", "42", "43", "99"]
        # This value was deleted again, so only the stored notifications have it.
        assert any(b'"32"' in request.body for request in webhook.came)


@with_stored("building")
def test_inferred_triples_stay_inferred_and_triggers_do_not_repeat(stored):
    with serve("--config", "broker.toml") as broker:
        client = Client(broker.http)
        assert client.update(KEYED_UPDATE, idempotency_key=UUID_KEY).headers["Idempotent-Replayed"] == "true"

        # A repeated alarm would come no later than the marker's alarm.
        marker = "<urn:marker> a <urn:Sensor> ; <urn:t> 40"
        client.update(f"INSERT DATA {{ {marker} }}")
        wait_until(lambda: client.select("SELECT * { ?alarm <urn:alarmOf> <urn:marker> }"))
        client.update(f"DELETE DATA {{ {marker} }} ; DELETE WHERE {{ ?alarm <urn:alarmOf> <urn:marker> }}")
        stored.check("dataset", client.read_dataset())

        client.update("""DELETE DATA {
            <urn:t1> a <urn:Thermometer> . <urn:t2> a <urn:Thermometer> . <urn:floor> <urn:partOf> <urn:house>
        }""")
        stored.check("dataset after deletion", client.read_dataset())


@with_stored("team")
def test_histories_violations_dashboards_and_invitations_remain(stored):
    if not Path("data/protection.json").exists():  # the changelog's step for a site without a permissions file
        run("unprotect", "permissions", "--data", "data")
    with serve("--config", "broker.toml") as broker:
        relocation.redirect_file(CREDENTIALS_FILE, broker.http)
        client = log_in(broker.http, "writer")
        stored.check("dataset", [line for line in client.read_dataset() if "<urn:triplewire:report" not in line])
        query = "SELECT ?node { GRAPH <urn:triplewire:report> { ?r <http://www.w3.org/ns/shacl#focusNode> ?node } }"
        assert client.select(query) == [{"node": {"type": "uri", "value": "urn:north"}}]

        stored.check("readings", client.read_points("readings", ["key_tank", "key_kind", "time", "value"]))
        columns = ["key_kind", "time", "count", "min", "max"]
        stored.check("daily aggregates", client.read_points("readings", columns, every="P1D", timezone="Europe/Rome"))
        stored.check("levels", client.read_points("levels", ["key", "time", "value"]))
        client.update("DELETE WHERE { <urn:south> <urn:level> ?old } ; INSERT DATA { <urn:south> <urn:level> 5 }")
        stored.check("levels", client.read_points("levels", ["key", "time", "value"])[:-1])

        lines = run("invitations", "--data", "data", "--url", broker.http).stdout.splitlines()[1:]
        invitations = sorted((*line.split()[:2], "revoked" in line) for line in lines)
        assert invitations == [("desk", "editor", False), ("old", "viewer", True), ("wall", "viewer", False)]


@pytest.mark.parametrize("directory", ["data", "backup"])
@with_stored("repaired")
def test_edited_history_remains_and_set_aside_messages_can_be_retried(stored, directory):
    # The messages were set aside because they have `kwh` instead of `total`.
    relocation.replace_in_file("broker.toml", 'total = "total"', 'total = "kwh"')
    if directory == "backup":
        run("verify", "backup")
    with serve("--config", "broker.toml", "--data", directory) as broker:
        client = Client(broker.http)
        stored.check(f"{directory}: points", client.read_csv_points("energy"))
        response = client.post(
            "/inputs/meters", content=FIRST_READING, headers={"Idempotency-Key": "first"}, status=200
        )
        assert response.json()["replayed"] is True

        run("connectors", "retry", "meters", "--url", broker.http)
        stored.check(f"{directory}: dataset", client.read_dataset())
        months = client.read_csv_points("energy", every="P1M", timezone="Europe/Rome", aggregates="count,sum,last")
        stored.check(f"{directory}: monthly aggregates", months)


@pytest.mark.parametrize("directory", ["data", "restored"])
@with_stored("accounted")
def test_set_aside_elements_can_be_retried_and_a_backfill_undone(stored, directory):
    if directory == "restored":
        run("verify", "backup")
        run("restore", "backup", "--data", "restored")
    relocation.renew_history_edits(f"{directory}/history/level.sqlite")
    with serve("--config", "broker.toml", "--data", directory) as broker:
        client = Client(broker.http)
        stored.check(f"{directory}: points", client.read_csv_points("level"))

        client.update('INSERT DATA { <urn:tank3> <urn:serial> "C" }')
        run("connectors", "retry", "tanks", "--url", broker.http, status=1)  # the level "dry" is still invalid
        stored.check(f"{directory}: dataset after retry", client.read_dataset())

        (backfill,) = client.get("/history/level/edits").json()["edits"]
        run("points", "level", "--url", broker.http, "--undo", str(backfill["edit"]))
        stored.check(f"{directory}: points after undo", client.read_csv_points("level"))


@with_stored("authored")
def test_records_keep_their_authors_and_waiting_calls_are_delivered(stored):
    with serve("--config", "broker.toml") as broker:
        relocation.redirect_file(CREDENTIALS_FILE, broker.http)
        relocation.redirect_outbox("calls.outbox", broker.http)
        as_owner = ["--data", "data", "--url", broker.http]
        anonymous = Client(broker.http)
        stored.check("dataset", anonymous.read_dataset())
        for author, sequences in (("north", ["1", "4"]), ("south", ["2", "3"])):
            records = run("journal", "search", "--client", author, *as_owner).stdout
            assert re.findall(r"(?m)^# (\d+) ", records) == sequences

        with connect(broker.http, identity="north", outbox="calls.outbox") as app:
            assert app.run("leave", desk="urn:desk1").removed == 1
        run("undo", "2", "--yes", *as_owner)
        stored.check("dataset after undo", anonymous.read_dataset())


@with_stored("authored")
def test_start_without_the_settings_does_not_open_private_graphs(stored):
    result = run("serve", "--secure", "--data", "data", *FREE_PORTS, status=1)
    assert "unprotect permissions" in result.stderr


@with_stored("alarmed")
def test_alarms_and_summaries_remain_and_follow_new_readings(stored):
    with serve("--config", "broker.toml") as broker:
        client = Client(broker.http)
        stored.check("dataset", client.read_dataset())

        post_reading(client, "Küche", 40, "2025-05-04T14:00:00Z")
        wait_until(lambda: client.select("SELECT * { GRAPH ?summary { ?sensor ex:peak ?peak } FILTER(?peak = 40) }"))
        assert len(client.select("SELECT * { ?alarm a tw:Alarm }")) == 2
        post_reading(client, "Küche", 20, "2025-05-04T15:00:00Z")
        wait_until(lambda: not client.select(OPEN_ALARMS))
        stored.check("points", client.read_csv_points("readings"))


@with_stored("interrupted")
def test_pending_alarm_and_daily_totals_remain_and_an_upload_continues(stored):
    tank = "http://example.org/sensor/tank"
    # The delay must have passed since the stored reading of March 2025, but not since the release noticed that
    # reading, which was in 2027 or later. Otherwise the broker's clock raises the alarm before the next reading does.
    now = datetime.now(UTC)
    delay = now - datetime(2026, 1, 1, tzinfo=UTC)
    with serve("--config", "broker.toml", "--set", f"alarms.too_warm.for={delay.days}d") as broker:
        client = Client(broker.http)
        stored.check("monthly aggregates", client.read_csv_points("readings", every="P1M"))

        # The steps before the kill must not run again, so their deleted points do not return.
        applied_points = client.read_csv_points("readings", key=tank)[1:]
        client.request("DELETE", "/history/readings", params={"key": tank})
        post_upload(client)
        points = applied_points + client.read_csv_points("readings", key=tank)[1:]
        assert 0 < len(applied_points) < len(points) == UPLOAD_SIZE
        stored.check("points of the upload", points)

        client.post("/inputs/devices", json=[{"id": "Küche", "time": now.isoformat(), "t": 40}])
        wait_until(lambda: len(client.select(OPEN_ALARMS)) == 2)
        rows = client.select("SELECT * { [] tw:since ?since ; ?p ?o FILTER(?p IN (tw:about, tw:value, tw:unit)) }")
        stored.check("alarms", sorted(f"{row['since']['value']} {row['o']['value']}" for row in rows))


@with_stored("paged")
def test_rejected_page_is_sent_again_and_each_alarm_gets_one_all_clear(stored, webhook):
    relocation.redirect_file("broker.toml", f"http://127.0.0.1:{webhook.port}")
    with serve("--config", "broker.toml") as broker:
        wait_until(lambda: webhook.came)
        for sensor in PAGED_SENSORS:
            post_reading(Client(broker.http), sensor, 20, "2025-05-04T13:00:00Z")
        wait_until(lambda: any(b"clear hall" in request.body for request in webhook.came))
    messages = [json.loads(request.body).strip() for request in webhook.came]
    assert messages == ["page cellar", "clear attic", "clear cellar", "clear hall"]
    stored.check("messages", messages)


@with_stored("imported")
def test_logged_imports_can_be_undone_and_the_dashboard_matches_its_file(stored):
    relocation.renew_history_edits("data/history/readings.sqlite")
    with serve("--config", "broker.toml") as broker:
        client = Client(broker.http)
        stored.check("dataset", client.read_dataset())
        stored.check("points", client.read_csv_points("readings"))
        run("dashboards", "store", "town.json", "--url", broker.http)
        stored.check("dataset", client.read_dataset())

        provisional, validated, backfill = list_import_ids()
        run("import", "undo", validated, backfill, "--url", broker.http)
        query = "SELECT * { [] <http://www.w3.org/ns/sosa/hasSimpleResult> ?value }"
        assert sorted(float(row["value"]["value"]) for row in client.select(query)) == [12, 115]
        assert client.read_csv_points("readings")[1:] == []
        run("import", "undo", provisional, "--url", broker.http)
        assert client.select(query) == []


@with_stored("copied")
def test_streams_continue_into_their_graphs_without_storing_an_event_twice(stored):
    with serve("--config", "broker.toml") as broker:
        client = Client(broker.http)
        client.update("DELETE DATA { <urn:hall> <urn:t> 20 } ; INSERT DATA { <urn:hall> <urn:t> 21 }")
        wait_until(
            lambda: {row["t"]["value"] for row in client.select(f"SELECT * {{ {COPIED_TRIPLES} }}")} == {"21", "30"}
        )
        event = {"Event-Id": "new", "Source-Id": "s", "Syntax": "text/turtle", "Body": "<urn:new> <urn:is> 1 ."}
        Client(broker.streams).post("/events/publish", json=event)
        wait_until(lambda: client.select("SELECT * { GRAPH ?g { <urn:new> ?p ?o } }"))
        assert len(client.select(f"SELECT * {{ {STORED_EVENTS} }}")) == 3
        stored.check("dataset", client.read_dataset())


@with_stored("handled")
def test_triggers_do_not_run_again_for_their_handled_solutions(stored):
    run("journal", "export", "data", "stored.nq")
    stored_lines = Path("stored.nq").read_text(encoding="utf-8").splitlines()
    with serve("--config", "broker.toml") as broker:
        client = Client(broker.http)
        assert sum(not line.startswith("#") for line in client.read_dataset()) == len(stored_lines)
        stored.check("times", client.select("SELECT ?time { <urn:pump> <urn:changed> ?time }"))
        client.update("INSERT DATA { <urn:pump> <urn:fault> <urn:noise> }")
        assert len(client.select("SELECT * { ?ticket <urn:ticketFor> <urn:pump> }")) == 7


@with_stored("protected")
def test_shapes_stay_required_and_rules_and_a_trigger_on_a_sum_continue(stored):
    assert "unprotect shapes" in run("serve", "--data", "data", *FREE_PORTS, status=1).stderr
    with serve("--config", "broker.toml") as broker:
        client = Client(broker.http)
        query = "SELECT ?node { ?node a <urn:Fed> } ORDER BY ?node"
        stored.check("fed nodes", client.select(query))
        client.update("DELETE DATA { <urn:south> <urn:open> true } ; INSERT DATA { <urn:north> <urn:open> true }")
        assert [row["node"]["value"] for row in client.select(query)] == ["urn:mill", "urn:plant", "urn:south"]
        assert len(client.select("SELECT * { ?ticket <urn:ticketFor> <urn:north> }")) == 1


@with_stored("late")
def test_late_alarm_remains_and_its_readings_raise_no_second_one(stored):
    # A broker deletes the marks of waiting readings soon after its start, so read them before starting one.
    run("journal", "export", "data", "stored.nq")
    stored_lines = sorted(Path("stored.nq").read_text(encoding="utf-8").splitlines())
    stored.check("dataset", stored_lines)

    marks_query = "SELECT * { ?mark <urn:triplewire:alarms:too_warm#lateFor> ?sensor }"
    with serve("--config", "broker.toml") as broker:
        client = Client(broker.http)
        wait_until(lambda: not client.select(marks_query))
        assert client.read_dataset() == [line for line in stored_lines if ":too_warm:mark-" not in line]

        post_reading(client, "attic", 20, "2025-01-01T20:00:00Z")
        for sensor in ("hall", "attic"):
            post_late_readings(client, sensor)
        wait_until(lambda: any(row["sensor"]["value"].endswith("attic") for row in client.select(LATE_ALARMS)))
        wait_until(lambda: not client.select(marks_query))
        assert len(client.select("SELECT * { ?alarm a tw:Alarm }")) == 2


@with_stored("unpaged")
def test_returning_pager_skips_the_alarms_since_its_removal(stored, webhook):
    relocation.redirect_file("broker.toml", f"http://127.0.0.1:{webhook.port}")
    with serve("--config", "broker.toml") as broker:
        client = Client(broker.http)
        wait_until(lambda: webhook.came)
        post_reading(client, "hall", 35, "2025-05-04T12:00:00Z")
        wait_until(lambda: any(b"hall" in request.body for request in webhook.came))
    assert [json.loads(request.body) for request in webhook.came] == ["clear attic", "page hall"]


@with_stored("unpaged")
def test_seen_quantities_and_the_start_of_a_pending_alarm_remain(stored):
    with serve("--config", "no_pager.toml", "--set", "alarms.wasted_heat.for=2h") as broker:
        client = Client(broker.http)
        raised = client.select("SELECT ?time { ?alarm tw:raisedAt ?time } ORDER BY ?time")
        stored.check("raised alarms", [row["time"]["value"] for row in raised[:2]])

        post_reading(client, "hall", 20, "2025-05-04T12:00:00Z")
        warning = client.get("/health").json()["inputs"]["of"]["posts"]["warning"]
        assert "humidity" in warning
        assert "door" not in warning

        observe_switched_on(client, "valve", hour=7)
        query = "SELECT (HOURS(?since) AS ?hour) { ex:office tw:openAlarm/tw:since ?since }"
        wait_until(lambda: client.select(query))
        assert [row["hour"]["value"] for row in client.select(query)] == ["4"]


@with_stored("undoing")
def test_interrupted_undo_continues_and_an_interrupted_import_keeps_only_what_it_sent(stored):
    relocation.renew_history_edits("data/history/readings.sqlite")
    with serve("--config", "broker.toml") as broker:
        client = Client(broker.http)
        stored.check("points", client.read_csv_points("readings"))
        park, _, zoo, _ = list_import_ids()
        run("import", "undo", park, zoo, "--url", broker.http)
        points = client.read_csv_points("readings")
        # The corrected values of 8:00, and the live reading that has replaced the zoo's value of 9:00.
        assert sorted(float(point.split(",")[-1]) for point in points[1:]) == [11.5, 12.5, 99]
        stored.check("points after undo", points)
