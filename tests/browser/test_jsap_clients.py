"""The forms of the JSAP tab and the Python client get the same dataset and the same rows from a profile."""

from __future__ import annotations

import json
import re
from collections import Counter

import httpx
import pytest
from browser.actions import click_button, post_update, select_tab
from playwright.sync_api import expect
from support.requirements import JSAP_DATA

from triplewire.broker.errors import ProfileError
from triplewire.clients import BrokerRefused, GenericClient
from triplewire.clients.application import JsapRequestBuilder
from triplewire.clients.connections.asynchronous import load_profile_for_local_broker
from triplewire.jsap.check_entries import make_sample_binding_values

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)
REAL_PROFILES = sorted(path.relative_to(JSAP_DATA).as_posix() for path in JSAP_DATA.rglob("*.jsap"))
INCLUDES = {"include/sepatest.jsap": ["queries.jsap", "updates.jsap"], "wikidata.federation.jsap": ["localhost.jsap"]}
NAMES_OTHER_HOSTS = re.compile(r"\b(SERVICE|LOAD)\b", re.IGNORECASE)
# What UUID(), NOW() and RAND() give
GENERATED_TEXT = re.compile(r"[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}|\d{4}-\d\d-\d\dT[\d:]+\.\d+Z|0\.\d{10,}")
ALL_QUADS = "SELECT * { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } }"
START_DATA = """PREFIX ex: <http://example.org/>
    DROP ALL ; INSERT DATA { ex:a ex:pages 1, 2, 3 GRAPH ex:public { ex:a ex:note "public" } }"""
PROFILE = """
namespaces: {ex: "http://example.org/"}
updates:
  DESCRIBE:
    sparql: "INSERT DATA { ?s ?p ?v ; rdf:type ?c ; ex:number ?n ; ex:flag ?b ; ex:text ?lines }"
    forcedBindings:
      s: {type: uri}
      p: {type: uri, value: "rdfs:label"}
      v: {type: literal, value: Hello}
      c: {type: uri, value: "owl:Thing"}
      n: {value: 5}
      b: {value: true}
      lines: {value: "one\\r\\ntwo\\n"}
queries:
  TOP:
    sparql: "SELECT * { ?s ex:pages ?o } ORDER BY ?o LIMIT ?n"
    forcedBindings: {n: {type: literal, datatype: "xsd:integer", value: "2"}}
  BY_PROPERTY:
    sparql: "SELECT ?s ?o { ?s ?p ?o }"
    forcedBindings: {p: {type: uri, value: "rdfs:label"}}
  IN_GRAPH:
    sparql: "SELECT * { GRAPH ?g { ?s ex:note ?o } }"
    graphs: {default-graph-uri: "http://example.org/public"}
  OLD_KEY:
    sparql: "SELECT * { ?s ex:note ?o }"
    graphs: {default_graph_uri: "http://example.org/public"}
"""


def count_rows(response):
    """Return the multiset of a response's rows, without the labels of blank nodes and other generated values."""
    if "json" not in response.headers["content-type"]:
        text = response.text() if callable(response.text) else response.text
        return Counter(re.sub(r"_:\w+", "_:", GENERATED_TEXT.sub("", text)).split())
    results = response.json()
    if "boolean" in results:
        return Counter([results["boolean"]])
    rows = [
        {name: "blank" if term["type"] == "bnode" else term for name, term in row.items()}
        for row in results["results"]["bindings"]
    ]
    return Counter(GENERATED_TEXT.sub("", json.dumps(row, sort_keys=True)) for row in rows)


def send_query(broker, sparql, default_graphs=(), named_graphs=()):
    form = {"query": sparql, "default-graph-uri": default_graphs, "named-graph-uri": named_graphs}
    headers = {"Accept": "application/sparql-results+json, text/turtle;q=0.5"}
    return httpx.post(f"{broker.http}/query", data=form, headers=headers)


def run_with_client(client, profile, broker, step):
    """Return the dataset after an update or the rows of a query, or None if the entry is refused."""
    kind, name, values = step
    try:
        if kind == "Update":
            client.update(name, values)
            return count_rows(send_query(broker, ALL_QUADS))
        client.query(name, values)
    except (ProfileError, BrokerRefused):
        return None
    query = JsapRequestBuilder(profile).build_query(name, values).operation
    return count_rows(send_query(broker, query.sparql, query.default_graphs, query.named_graphs))


def run_with_form(page, broker, kind, name, values):
    """Do the same in the page."""
    form = page.get_by_role("form", name=f"{kind} {name}", exact=True)
    for variable, value in values.items():
        form.get_by_label(variable, exact=True).fill(value)
    if kind == "Query":
        return run_query_form(page, form)
    click_button(form, "Send")
    outcome = form.locator("output").filter(has_text=re.compile("[^…]$"))
    expect(outcome.or_(page.get_by_role("dialog"))).to_be_visible()
    if page.get_by_role("dialog").count():
        page.get_by_role("dialog").locator(".danger").click()
    expect(outcome).to_be_visible()
    return None if "error" in outcome.evaluate("node => node.className") else count_rows(send_query(broker, ALL_QUADS))


def run_query_form(page, form):
    with page.expect_response("**/jsap") as binding:
        responses = []
        page.on("response", listener := lambda response: responses.append(response))  # noqa: PLW0108 - no built-in
        click_button(form, "Run")
    try:
        if not binding.value.ok:
            return None
        expect(form.locator(".query-status")).to_have_text(re.compile(r"\d|Failed|Error"))
        sparql = binding.value.json()["sparql"]
        (response,) = [response for response in responses if response.request.post_data == sparql]
        return count_rows(response) if response.ok else None
    finally:
        page.remove_listener("response", listener)


def compare(page, broker, path, included_paths=()):
    """Run all updates and then all queries in both ways, assert equal outcomes, and return those by name."""
    profile = load_profile_for_local_broker(path, httpx.URL(broker.http).port)
    steps = [
        (kind, entry.id, make_sample_binding_values(entry, profile.namespaces))
        for kind, entries in (("Update", profile.updates), ("Query", profile.queries))
        for entry in entries.values()
        if not NAMES_OTHER_HOSTS.search(entry.sparql)
    ]
    post_update(broker, START_DATA)
    with GenericClient(profile) as client:
        expected = [run_with_client(client, profile, broker, step) for step in steps]
    post_update(broker, START_DATA)
    select_tab(page, "JSAP")
    if page.get_by_role("button", name="Close profile").count():
        click_button(page, "Close profile")
    page.locator("#jsap-file").set_input_files([*included_paths, path])
    expect(page.locator("#profile-status")).to_contain_text(path.name)
    for step, outcome in zip(steps, expected, strict=True):
        assert run_with_form(page, broker, *step) == outcome, step
    return {name: outcome for (_, name, _), outcome in zip(steps, expected, strict=True)}


def test_prefixes_typed_defaults_limits_and_graphs_work_as_in_the_client(shared_page, broker, tmp_path):
    path = tmp_path / "things.yaml"
    path.write_text(PROFILE, encoding="utf-8")
    outcomes = compare(shared_page, broker, path)
    sizes = {name: rows.total() for name, rows in outcomes.items()}
    assert sizes == {"DESCRIBE": 9, "TOP": 2, "BY_PROPERTY": 1, "IN_GRAPH": 1, "OLD_KEY": 1}


@pytest.mark.needs_data("jsap")
@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", REAL_PROFILES)
def test_real_profile_works_as_in_the_client(shared_page, broker, name):
    path = JSAP_DATA / name
    compare(shared_page, broker, path, [path.with_name(included) for included in INCLUDES.get(name, [])])
