"""The Python and JavaScript clients and the command line, for a user who may only run named updates."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from decimal import Decimal

import httpx
import pytest
from click.testing import CliRunner
from support.node_client import run_in_node
from support.running import free_port
from support.secured import SecuredBroker

from triplewire.broker.errors import BrokerRefused, ProfileError
from triplewire.clients import ClientSettings, Iri, Producer, cli, connect
from triplewire.clients.connections.asynchronous import load_profile_for_local_broker

SETTINGS = '''
[updates.append]
update = """DELETE { ?list <urn:text> ?old } INSERT { ?list <urn:text> ?new }
            WHERE { OPTIONAL { ?list <urn:text> ?old } BIND(CONCAT(COALESCE(?old, ""), ?letter) AS ?new) }"""
types = {list = "iri", letter = "xsd:string"}

[updates.measure]
update = "INSERT DATA { ?sensor <urn:t> ?t ; <urn:at> ?at }"
types = {sensor = "iri", t = "xsd:decimal", at = "xsd:dateTime"}

[updates.SEND]
jsap = "chat.jsap"
caller = "sender"
'''
PERMISSIONS = """
[clients.ann]
scopes = ["query", "subscribe"]
read = ["default"]
run = ["append", "measure", "SEND", "removed"]
"""
PROFILE = {
    "namespaces": {"chat": "urn:chat:"},
    "updates": {
        "SEND": {
            "sparql": "INSERT DATA { ?room chat:message ?text ; chat:from ?sender }",
            "forcedBindings": {"room": {"type": "uri"}, "text": {}, "sender": {"type": "uri"}},
        }
    },
}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("named")
    (folder / "chat.jsap").write_text(json.dumps(PROFILE))
    (folder / "broker.toml").write_text(SETTINGS)
    return folder


@pytest.fixture(scope="module")
def broker(folder):
    with SecuredBroker(folder, permissions=PERMISSIONS, config=folder / "broker.toml") as started:
        yield started


@pytest.fixture(scope="module")
def token(broker):
    return broker.token("ann")


@pytest.fixture
def app(broker, token):
    with connect(broker.running.http, authorization=lambda: token) as connection:
        yield connection


def read_objects(app, subject):
    return [row["o"] for row in app.query("SELECT ?o { ?s ?p ?o } ORDER BY ?p", s=Iri(subject))]


@pytest.mark.slow
def test_calls_keep_their_order_and_refused_ones_do_not_hold_up_the_rest(broker, token):
    refusals = []
    with (
        connect(
            broker.running.http, authorization=lambda: token, on_refused=lambda _, error: refusals.append(error.status)
        ) as app,
        app.live("SELECT ?text { <urn:ordered> <urn:text> ?text }") as live,
    ):
        for letter in "abcdefgh":
            app.run("append", list="urn:ordered", letter=letter, wait=False)
            if letter == "d":
                app.run("removed", wait=False)
                app.run("append", list="urn:ordered", wait=False)
                app.send("CLEAR ALL")
        assert app.run("append", {"list": Iri("urn:ordered")}, letter="!") == (1, 1)
        assert [row["text"] for row in live.rows] == ["abcdefgh!"]
    assert refusals == [404, 400, 403]


def test_call_waits_in_an_outbox_file_for_the_next_run(broker, token, tmp_path):
    options = {"outbox": tmp_path / "outbox", "authorization": lambda: token}
    with connect(f"http://127.0.0.1:{free_port()}", settings=ClientSettings(timeout_s=1), **options) as app:
        app.run("append", list="urn:stored", letter="a", wait=False)
    with connect(broker.running.http, **options) as app:
        app.run("append", list="urn:stored", letter="b")
        assert read_objects(app, "urn:stored") == ["ab"]


def test_python_values_get_the_declared_types(app):
    time = datetime(2026, 1, 1, tzinfo=UTC)
    app.run("measure", sensor=Iri("urn:python"), t=1e-7, at=time)
    assert read_objects(app, "urn:python") == [time, Decimal("0.0000001")]
    with pytest.raises(ProfileError):
        app.run("measure", sensor=object(), t=1, at=time)


def test_producer_is_limited_to_its_own_update(broker, token, folder, app):
    profile = load_profile_for_local_broker(folder / "chat.jsap", httpx.URL(broker.running.http).port)
    with Producer(profile, "SEND", authorization=lambda: token, by_name=True) as producer:
        assert producer.update(room="chat:hall", text=2.5) == (2, 0)
        with pytest.raises(BrokerRefused):
            producer.update(room="chat:hall", text="Hi", sender="chat:bob")
    with Producer(profile, "SEND", authorization=lambda: token) as producer, pytest.raises(BrokerRefused):
        producer.update(room="chat:hall", text="Hi", sender="chat:bob")
    assert read_objects(app, "urn:chat:hall") == ["urn:triplewire:user:client:ann", 2.5]


def test_command_runs_an_update_by_name(broker, token, app, tmp_path):
    (tmp_path / "token").write_text(token)
    command = ["update", "--url", broker.running.http, "--token-file", str(tmp_path / "token"), "--run", "measure"]
    values = ["--bind", "sensor=urn:command", "--bind", "at=2026-01-01T00:00:00Z"]
    assert CliRunner().invoke(cli.cli, [*command, *values, "--bind", "t=warm"]).exit_code != 0
    assert CliRunner().invoke(cli.cli, [*command, *values, "--bind", "t=21.5"]).exit_code == 0
    assert read_objects(app, "urn:command")[1] == Decimal("21.5")


def test_command_notes_that_a_named_update_has_changed_nothing(broker, token, tmp_path, capsys):
    (tmp_path / "token").write_text(token)
    command = ["update", "--url", broker.running.http, "--token-file", str(tmp_path / "token"), "--run", "measure"]
    command += ["--bind", "sensor=urn:twice", "--bind", "at=2026-01-01T00:00:00Z", "--bind", "t=1"]
    assert cli.run(command) == 0
    assert capsys.readouterr() == ("", "")
    assert cli.run(command) == 0
    assert capsys.readouterr().err.startswith("note:")


@pytest.mark.slow
def test_javascript_client_runs_updates_in_order_and_reads_its_writes(broker, token):
    source = """
        const client = new Triplewire(url, { token });
        let rows;
        client.subscribe("SELECT ?text { <urn:node> <urn:text> ?text }", change => (rows = change.rows));
        await until(() => rows);
        const append = letter => client.run("append", { list: new Iri("urn:node"), letter });
        const calls = [append("a"), append("b"), append(1), client.update("CLEAR ALL"), append("ü&"), append("d")];
        const outcomes = await Promise.allSettled(calls);
        assert.deepEqual(outcomes.map(({ value, reason }) => value?.added ?? reason.status), [1, 1, 400, 403, 1, 1]);
        assert.deepEqual(rows, [{ text: "abü&d" }]);
        const at = new Date(0);
        await client.run("measure", { sensor: "urn:js", t: 1e-7, at });
        assert.deepEqual(await client.query("SELECT * { <urn:js> <urn:t> ?t ; <urn:at> ?at }"), [{ t: 1e-7, at }]);
        client.close();
    """
    run_in_node(source, url=broker.running.http, token=token)
