"""Every entrance reads the names of graphs alike."""

from __future__ import annotations

import json
import re
from functools import partial

import pytest
from support.entrances import (
    EX,
    GRAPHS,
    INSERT_GRAPHS,
    NUMBERS,
    ONE_GRAPH,
    PREFIXES,
    READ_DEFAULT,
    READ_NAMED,
    REFUSED,
    assert_meanings,
    build_config,
    run_command,
    send_request,
    write_import,
)
from support.subscriber import Subscriber
from support.value_histories import HTTP
from support.waiting import wait_until

from triplewire.broker.model import Query, Update
from triplewire.broker.security.permissions import Permissions
from triplewire.broker.server.parts.automation import AutomationPart
from triplewire.broker.server.settings.checking import check_settings
from triplewire.broker.server.stores import open_store
from triplewire.broker.wire.items import Item, encode_event

pytestmark = pytest.mark.timeout(600)

BOTH_GRAPHS = ONE_GRAPH | {"ex:old": {f"{EX}old", "ex:old"}}
UNDECLARED_IRI = {"other:site": {"other:site"}}
EXISTING_GRAPH = ONE_GRAPH | UNDECLARED_IRI | {"ex:old": {"ex:old"}}
DECLARED_ONLY = ONE_GRAPH | {"other:site": REFUSED}
IRI_ONLY = EXISTING_GRAPH | {f"<{EX}site>": REFUSED, "<ex:old>": REFUSED, "<other:site>": REFUSED, "ex:site": set()}


def find_read_graphs(text):
    return REFUSED if text == REFUSED else set(re.findall("in=(.*?);", text))


def find_written_graphs(site, subject):
    query = f'SELECT DISTINCT ?g {{ GRAPH ?g {{ ?s ?p ?o FILTER(STRSTARTS(STR(?s), "{subject}")) }} }}'
    rows = json.loads(send_request(site, "query", params={"query": query}))["results"]["bindings"]
    return {row["g"]["value"] for row in rows}


def copy_with_update(site, where, send):
    """Send an update that copies the objects that it can read, and return the graphs that they came from."""
    subject = f"<urn:copy:{next(NUMBERS)}>"
    if send(f"INSERT {{ {subject} <urn:copy> ?o }} WHERE {{ {where} }}") == REFUSED:
        return REFUSED
    return find_read_graphs(send_request(site, "query", params={"query": f"SELECT * {{ {subject} ?p ?o }}"}))


@pytest.mark.parametrize(
    ("section", "setting", "text", "kind"),
    [
        ("inference", "rules", "CONSTRUCT { ?s <urn:also> ?o } WHERE { ?s <urn:in> ?o }", "inferred"),
        (
            "validation",
            "shapes",
            "PREFIX sh: <http://www.w3.org/ns/shacl#> [] sh:targetSubjectsOf <urn:in> ; sh:class <urn:C> .",
            "report",
        ),
    ],
    ids=["inference", "validation"],
)
def test_graphs_of_inference_and_validation(tmp_path, section, setting, text, kind):
    file = tmp_path / ("rules.rq" if setting == "rules" else "shapes.ttl")
    file.write_text(text)

    def derive(name):
        config = build_config(**{section: {setting: [str(file)], "graphs": [name]}})
        store = open_store(check_settings(config).config)
        try:
            store.apply_update(Update(INSERT_GRAPHS))
            query = Query("SELECT ?g { GRAPH ?g { ?s ?p ?o } }", sees_internal_graphs=True)
            names = {row[0].value for row in store.evaluate(query).rows}
        finally:
            store.close()
        return {iri for iri in GRAPHS if f"urn:triplewire:{kind}:{iri}" in names}

    assert_meanings(derive, BOTH_GRAPHS | {"other:site": REFUSED})


def test_graphs_of_retention():
    def list_covered(name):
        policy = {"time_property": "ex:at", "max_age": "1d", "graphs": [name]}
        sections = check_settings(build_config(retention={"old": policy})).sections[AutomationPart]
        return {graph.value for graph in sections.expiry_rules["retention.old"].graphs}

    assert_meanings(list_covered, DECLARED_ONLY)


def test_graph_of_an_alarm_rule():
    def list_graphs(name):
        rule = {"query": "SELECT * { ?s ex:t ?t }", "key": "s", "when": "?t > 30", "graph": name}
        sections = check_settings(build_config(alarms={"warm": rule})).sections[AutomationPart]
        return {sections.alarm_rules["warm"].graph.value}

    assert_meanings(list_graphs, DECLARED_ONLY)


@pytest.mark.parametrize("key", ["read", "write"])
def test_graphs_of_permissions(tmp_path, key):
    def list_granted(name):
        (tmp_path / "permissions.toml").write_text(f'default = {{ scopes = ["query", "update"], {key} = ["{name}"] }}')
        _, rights = Permissions(tmp_path / "permissions.toml", prefixes=PREFIXES).get_client_scopes_and_rights("a")
        return (rights.readable_graphs if key == "read" else rights.writable_graphs) & set(GRAPHS)

    assert_meanings(list_granted, BOTH_GRAPHS | UNDECLARED_IRI)


@pytest.mark.slow
@pytest.mark.parametrize(("setting", "expected"), [("default_graphs", BOTH_GRAPHS), ("named_graphs", ONE_GRAPH)])
def test_graphs_of_outputs(site, webhook, setting, expected):
    def receive(name):
        path = f"/{setting}{list(expected).index(name)}"
        return wait_until(
            lambda: find_read_graphs(str([each.body for each in webhook.came if each.target.endswith(path)]))
        )

    assert_meanings(receive, expected)


@pytest.mark.parametrize("setting", ["default_graphs", "named_graphs"])
def test_graphs_of_subscription_streams(site, setting):
    def consume(name):
        url = f"{site.running.streams}/{setting}{list(ONE_GRAPH).index(name)}/long-polling"
        return wait_until(lambda: find_read_graphs(HTTP.get(f"{url}?past-events-limit=9&non-blocking=1").text))

    assert_meanings(consume, ONE_GRAPH)


def test_graph_in_which_a_stream_stores(site):
    def publish(name):
        subject = f"urn:event:{next(NUMBERS)}:"
        event = encode_event(Item(subject, "source", "text/turtle", f"<{subject}> <urn:p> 1 .".encode()))
        url = f"{site.running.streams}/store_graph{list(ONE_GRAPH).index(name)}/publish"
        HTTP.post(url, content=event, headers={"Content-Type": "application/ztreamy-event"}).raise_for_status()
        return wait_until(lambda: find_written_graphs(site, subject))

    assert_meanings(publish, ONE_GRAPH)


@pytest.mark.parametrize(
    "arguments",
    [
        ("query", READ_DEFAULT, "--default-graph"),
        ("query", READ_NAMED, "--named-graph"),
        ("subscribe", READ_DEFAULT, "--count=0", "--default-graph"),
        ("export", "--format=ntriples", "--graph"),
    ],
    ids=lambda arguments: f"{arguments[0]} {arguments[-1]}",
)
@pytest.mark.quick_cases(1)
def test_graph_options_that_read(site, arguments):
    assert_meanings(lambda name: find_read_graphs(run_command(site, *arguments, name)), EXISTING_GRAPH)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("option", "where"), [("--using-graph", "?s <urn:in> ?o"), ("--using-named-graph", "GRAPH ?g { ?s <urn:in> ?o }")]
)
def test_graph_options_of_update(site, option, where):
    def copy(name):
        return copy_with_update(site, where, lambda text: run_command(site, "update", text, option, name))

    assert_meanings(copy, EXISTING_GRAPH)


def test_graph_option_of_load(site, tmp_path):
    def load(name):
        subject = f"urn:load:{next(NUMBERS)}:"
        (tmp_path / "a.nt").write_text(f"<{subject}> <urn:p> <urn:o> .\n")
        run_command(site, "load", tmp_path / "a.nt", "--graph", name)
        return find_written_graphs(site, subject)

    assert_meanings(load, EXISTING_GRAPH)


@pytest.mark.slow
def test_graph_option_of_import(site, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))

    def import_into(name):
        base = f"http://localhost/{next(NUMBERS)}/"
        mapping = write_import(tmp_path / str(next(NUMBERS)), [("2026-05-04T10:00:00Z", "")])
        mapping.write_text(mapping.read_text().replace(f'base = "{EX}"', f'base = "{base}"'))
        run_command(site, "import", mapping.with_name("rows.csv"), "--mapping", mapping, "--no-spark", "--graph", name)
        return find_written_graphs(site, base)

    assert_meanings(import_into, EXISTING_GRAPH)


def test_graph_of_a_mapping(run_import):
    def map_into(name):
        (quads,) = run_import([("2026-05-04T00:00:00Z", "")], f'graph = "{name}"')
        return {quad.split()[-2].strip("<>") for quad in quads}

    assert_meanings(map_into, DECLARED_ONLY)


def test_protocol_parameters_are_plain_iris(site):
    def query(parameter, text, name):
        return find_read_graphs(send_request(site, "query", params={"query": text, parameter: name}))

    def copy(name):
        return copy_with_update(
            site,
            "?s <urn:in> ?o",
            lambda text: send_request(site, "update", data={"update": text, "using-graph-uri": name}),
        )

    def subscribe(name):
        with Subscriber(site.running.ws) as subscriber:
            reply = subscriber.exchange({"subscribe": {"sparql": READ_DEFAULT, "default-graph-uri": name}})
        return REFUSED if "error" in reply else find_read_graphs(str(reply))

    def get_graph(name):
        return find_read_graphs(send_request(site, "rdf-graph-store", params={"graph": name}))

    queries = partial(query, "default-graph-uri", READ_DEFAULT), partial(query, "named-graph-uri", READ_NAMED)
    for entrance in (*queries, copy, subscribe, get_graph):
        assert_meanings(entrance, IRI_ONLY)
