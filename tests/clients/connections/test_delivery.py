"""Tests that the outbox drops an update only when the broker has applied or refused it."""

from __future__ import annotations

import asyncio
import json
import random
import shutil
import subprocess
import sys
import time
from urllib.parse import urlsplit

import pytest
from support.examples import slow_after
from support.faulty_proxy import PAGE, Fault, FaultyProxy
from support.following import journal
from support.running import RunningBroker, free_port
from support.waiting import TIMEOUT_S, wait_until

from triplewire.broker.errors import BrokerRefused, ClientError
from triplewire.clients import AsyncConnection, ClientSettings, Connection, Iri, connect
from triplewire.clients.connections.outbox import UpdateOutbox

FAST_RETRIES = ClientSettings(retries=1, backoff_first_s=0.001, backoff_longest_s=0.02, retry_after_max_s=0.001)
# The first seven are of different kinds.
STATUSES = [200, 204, 302, 400, 401, 429, 502, 201, 202, 403, 404, 408, 409, 413, 422, 500, 503, 504, 521]
BODIES = [
    PAGE,
    b"",
    b'{"message": "ok"}',
    b'{"error": "invalid_token", "error_description": "of the gateway"}',
]
# Appends an item to a list, so that a lost, repeated or reordered update shows in the positions.
APPEND = """DELETE { ?list <urn:next> ?place } INSERT { ?list <urn:next> ?following . ?item ?list ?place }
  WHERE { ?list <urn:next> ?place BIND(?place + 1 AS ?following) }"""


def create_list(url, name):
    with connect(url) as app:
        app.update("INSERT DATA { ?list <urn:next> 0 }", list=Iri(name))
    return Iri(name)


def append(app, name, numbers):
    for number in numbers:
        app.send(APPEND, list=name, item=Iri(f"urn:item:{number}"))


def assert_complete(url, name, count):
    with connect(url) as app:
        rows = app.query("SELECT ?item ?place { ?item ?list ?place } ORDER BY ?place", list=name)
    assert [(row.item, row.place) for row in rows] == [(f"urn:item:{number}", number) for number in range(count)]


def broker_error(status, code):
    return status, {}, json.dumps({"error": code, "error_description": "no", "status_code": status}).encode()


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("status", slow_after(7, STATUSES))
def test_proxy_error_response_loses_no_update(broker, tmp_path, status):
    name, refusals = create_list(broker.http, f"urn:list:{status}"), []
    faults = [Fault(status, body, forwards) for forwards in (True, False) for body in BODIES]
    with (
        FaultyProxy(urlsplit(broker.http).port, lambda: faults.pop() if faults else None) as proxy,
        connect(
            proxy.url,
            outbox=tmp_path / "out",
            settings=FAST_RETRIES,
            on_refused=lambda *args: refusals.append(args),
        ) as app,
    ):
        append(app, name, range(5))
        app.flush()
    assert (faults, refusals) == ([], [])
    assert_complete(broker.http, name, 5)


def test_update_is_applied_once_although_a_proxy_first_answers_200_with_its_own_page(broker):
    """The proxy recovers just before the client checks what kind of server it talks to."""
    name, faults = create_list(broker.http, "urn:list:recovered"), [Fault(200)]
    with (
        FaultyProxy(urlsplit(broker.http).port, lambda: faults.pop() if faults else None) as proxy,
        connect(proxy.url, settings=FAST_RETRIES) as app,
    ):
        app.update(APPEND, list=name, item=Iri("urn:item:0"))
    assert_complete(broker.http, name, 1)


async def test_third_party_sparql_server_accepts_or_refuses_updates_by_status_code_alone(fake):
    result = (200, {"Content-Type": "application/sparql-results+json"}, b'{"head": {}, "boolean": true}')
    syntax_error = (400, {}, b"Parse error")
    fake.replies.extend([(204, {}, b""), result, syntax_error, result, (200, {}, PAGE), syntax_error])
    async with AsyncConnection(fake.http, settings=FAST_RETRIES) as app:
        await app.update("CLEAR ALL")
        await app.update("CLEAR ALL")
        with pytest.raises(BrokerRefused):
            await app.update("CLEAR ALL")
    assert [request["path"] for request in fake.requests].count("/update") == 3


@pytest.mark.parametrize(("status", "code"), [(400, "parsing failed"), (403, "forbidden"), (413, "too_large")])
async def test_on_refused_callback_for_a_refused_update_finishes_before_the_connection_closes(fake, status, code):
    refusals = []

    async def on_refused(update, error):
        await asyncio.sleep(0.05)
        refusals.append((update.sparql, error.status))

    fake.replies.append(broker_error(status, code))
    async with AsyncConnection(fake.http, settings=FAST_RETRIES, on_refused=on_refused) as app:
        app.send("INSERT DATA { <urn:a> <urn:n> 1 }")
        app.send("INSERT DATA { <urn:a> <urn:n> 2 }")
    assert [("<urn:n> 1" in text, refused) for text, refused in refusals] == [(True, status)]
    assert len(fake.store) == 1


@pytest.mark.slow
@pytest.mark.parametrize(("status", "code"), [(401, "invalid_grant"), (403, "insufficient_scope"), (404, "not_found")])
async def test_denied_access_raises_for_awaited_updates_but_background_updates_are_retried(fake, status, code):
    fake.replies.extend([broker_error(status, code)] * 3)
    async with AsyncConnection(fake.http, settings=FAST_RETRIES) as app:
        with pytest.raises(BrokerRefused):
            await app.update("INSERT DATA { <urn:a> <urn:n> 1 }")
        app.send("INSERT DATA { <urn:a> <urn:n> 2 }")
        with pytest.raises(BrokerRefused):
            await app.update("INSERT DATA { <urn:a> <urn:n> 3 }")
        await app.flush()
    assert [quad.object.value for quad in fake.store] == ["2"]


def test_resending_an_older_copy_of_the_outbox_file_applies_no_update_twice(broker, tmp_path):
    name, refusals = create_list(broker.http, "urn:list:copied"), []
    with connect(f"http://127.0.0.1:{free_port()}", outbox=tmp_path / "out", settings=FAST_RETRIES) as app:
        append(app, name, range(15))
    shutil.copy(tmp_path / "out", tmp_path / "copy")
    for file in ("out", "copy"):
        with connect(broker.http, outbox=tmp_path / file, on_refused=lambda *args: refusals.append(args)) as app:
            app.flush()
    assert refusals == []
    assert_complete(broker.http, name, 15)


def test_updates_queued_for_an_old_broker_url_are_delivered_to_the_new_url(broker, tmp_path):
    name = create_list(broker.http, "urn:list:moved")
    with connect(f"http://127.0.0.1:{free_port()}/old/", outbox=tmp_path / "out", settings=FAST_RETRIES) as app:
        append(app, name, [0, 1])
    with connect(broker.http, outbox=tmp_path / "out", settings=FAST_RETRIES) as app:
        append(app, name, [2])
        app.flush()
    assert_complete(broker.http, name, 3)


@pytest.mark.parametrize(("old_path", "is_ambiguous"), [("/update", False), ("/elsewhere", True)])
def test_queued_update_goes_to_new_endpoint_with_same_path_and_ambiguous_target_raises(
    fake, profile, tmp_path, old_path, is_ambiguous
):
    document = json.loads(profile.read_text())
    document["updates"]["ALARM"]["sparql11protocol"] = {"update": {"path": "/alarms/update"}}
    profile.write_text(json.dumps(document))
    with connect(f"http://127.0.0.1:{free_port()}{old_path}", outbox=tmp_path / "out", settings=FAST_RETRIES) as app:
        app.send("INSERT DATA { <urn:a> <urn:n> 1 }")
    if is_ambiguous:
        with pytest.raises(ClientError, match=old_path):
            Connection(profile, outbox=tmp_path / "out")
    with connect(fake.http if is_ambiguous else profile, outbox=tmp_path / "out") as app:
        app.flush()
    assert [request["path"] for request in fake.requests] == ["/update"]


FORKING_PROGRAM = """
import os, sys
from triplewire.broker.errors import ClientError
from triplewire.clients import connect

broker, away, path = sys.argv[1:]
with connect(away, outbox=path) as app:
    app.send("INSERT DATA { <urn:fork> <urn:n> 1 }")
    changes = app.follow("ASK {}")
    if os.fork() == 0:
        for call in (app.update, app.send, app.query, app.follow, lambda _: app.flush(), lambda _: next(changes)):
            try:
                call("CLEAR GRAPH <urn:fork>")
            except ClientError:
                print("raised")
        with connect(broker) as own:
            print(own.query("ASK {}")[0].boolean)
        sys.exit()
    os.wait()
    app.send("INSERT DATA { <urn:fork> <urn:n> 2 }")
    os._exit(0)
"""


@pytest.mark.slow
def test_inherited_connection_raises_in_forked_child_and_parent_keeps_its_queued_updates(broker, tmp_path):
    arguments = [broker.http, f"http://127.0.0.1:{free_port()}", str(tmp_path / "out")]
    run = subprocess.run(
        [sys.executable, "-c", FORKING_PROGRAM, *arguments],
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
        check=True,
    )
    assert run.stdout.split() == ["raised"] * 6 + ["True"], run.stderr
    outbox = UpdateOutbox(tmp_path / "out", 1000)
    assert len(outbox) == 2
    outbox.close()


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_thousand_updates_survive_faulty_proxy_and_two_broker_kills(tmp_path):
    rng, port = random.Random(43), free_port()
    outage_until, passed = 0.0, 0

    def choose_fault():
        """Fail for one to two seconds at the start and after every 200 requests, and now and then in between."""
        nonlocal outage_until, passed
        if time.monotonic() >= outage_until:
            if passed % 200 == 0:
                outage_until = time.monotonic() + rng.uniform(1, 2)
            passed += 1
        if time.monotonic() < outage_until or rng.random() < 0.05:
            return Fault(rng.choice(STATUSES), rng.choice(BODIES), forwards=rng.random() < 0.5)
        return None

    def start_broker():
        return RunningBroker.start("--http-port", str(port), "--data", str(tmp_path / "data"), memory=False)

    broker, refusals = start_broker(), []
    try:
        name = create_list(broker.http, "urn:list")
        with (
            FaultyProxy(port, choose_fault) as proxy,
            connect(
                proxy.url,
                outbox=tmp_path / "out",
                settings=FAST_RETRIES,
                on_refused=lambda *args: refusals.append(args),
            ) as app,
        ):
            append(app, name, range(1000))
            for records in range(100, 1000, 100):
                wait_until(lambda records=records, broker=broker: journal(broker)["last_sequence"] >= records)
                if records in {300, 700}:
                    broker.kill()
                    broker = start_broker()
            app.flush()
        assert refusals == []
        assert {fault.forwards for fault in proxy.faults} == {True, False}
        assert_complete(broker.http, name, 1000)
    finally:
        broker.stop()
