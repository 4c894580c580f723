"""Editing a value on a resource's page."""

from __future__ import annotations

import json
import re
from urllib.parse import quote

import httpx
import pytest
from browser.actions import click_button, post_update, select_tab
from browser.audit import audit_on_desktop_and_phone
from playwright.sync_api import expect
from support.pages import lasting_highlights, open_page
from support.running import RunningBroker
from support.secured import SecuredBroker
from support.stores import EX
from support.validation import PROLOGUE, write_shapes

from triplewire.gates.web.assets import load_page_assets

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)
XSD = "http://www.w3.org/2001/XMLSchema#"
SHAPES = """:Shape sh:targetClass :Setpoint ;
    sh:property [ sh:path :value ; sh:maxInclusive 30 ; sh:message "A setpoint is at most 30 °C" ] ."""
SETPOINT = """:s a :Setpoint ; rdfs:label "Kitchen setpoint"@en ; :value 21.5 ;
    :unit <http://qudt.org/vocab/unit/DEG_C> ."""


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """Start a broker that infers in all graphs, and refuses invalid setpoints."""
    shapes = write_shapes(tmp_path_factory.mktemp("shapes"), SHAPES)
    settings = f"validation.shapes={shapes} validation.refuse=true inference.rules=rdfs-plus inference.graphs=*"
    running = RunningBroker.start(*(f"--set={setting}" for setting in settings.split()))
    yield running
    running.stop()


@pytest.fixture
def open_with(shared_page, broker):
    """Return a function that replaces the dataset, and opens the page of :s."""

    def open_resource(triples):
        shared_page.keyboard.press("Escape")
        select_tab(shared_page, "Query")
        post_update(broker, f"{PROLOGUE} DROP ALL ; INSERT DATA {{ {triples} }}")
        shared_page.evaluate("hash => { location.hash = hash }", f"data?thing={quote(EX)}s")
        return shared_page

    return open_resource


def read_values(broker, pattern=":s :value ?value"):
    response = httpx.get(f"{broker.http}/query", params={"query": f"{PROLOGUE} SELECT * {{ {pattern} }}"})
    return [row["value"] for row in response.json()["results"]["bindings"]]


def decimal(text):
    return {"type": "literal", "value": text, "datatype": f"{XSD}decimal"}


def save(page, text):
    page.get_by_label("New value").fill(text)
    click_button(page, "Save")


def message(page):
    return page.get_by_role("dialog").locator("output")


def test_setpoint_is_checked_validated_and_saved_with_its_datatype(open_with, broker, axe):
    page = open_with(SETPOINT)
    click_button(page, "Change Value")
    expect(page.get_by_label("New value")).to_have_value("21.5")
    save(page, "22,5")
    expect(message(page)).to_contain_text("not a number")
    save(page, "35")
    expect(page.get_by_role("list", name="Violations")).to_contain_text("A setpoint is at most 30 °C")
    audit_on_desktop_and_phone(page, axe, "edit-refused")
    assert read_values(broker) == [decimal("21.5")]
    save(page, " 23 ")
    expect(page.get_by_role("dialog")).to_be_hidden()
    expect(page.locator(".resource-values dd")).to_have_text("23.0 °C")
    assert read_values(broker) == [decimal("23")]
    click_button(page, "Edit value")
    save(page, "23.0")
    expect(page.locator("#toast")).to_contain_text("already")


def test_removed_row_has_no_pencil_and_no_proof_while_it_fades(open_with, broker):
    page = open_with(":exact rdfs:subPropertyOf :value . :s :exact 1 ; :note 2")
    table = page.get_by_role("table", name="Properties")
    expect(table.locator(".row-mark")).to_have_count(3)
    with lasting_highlights(page):
        post_update(broker, f"{PROLOGUE} DELETE DATA {{ :s :exact 1 }}")
        expect(table.locator("tr.removed")).to_have_count(2)
        expect(table.locator("tr.removed .row-mark")).to_have_count(0)
        expect(table.locator(".row-mark")).to_have_count(1)


def test_change_by_someone_else_is_shown_and_replaced_only_by_a_second_save(open_with, broker, axe):
    page = open_with(SETPOINT)
    click_button(page, "Edit value")
    post_update(broker, f"{PROLOGUE} DELETE DATA {{ :s :value 21.5 }} ; INSERT DATA {{ :s :value 19.5 }}")
    save(page, "24")
    expect(message(page)).to_contain_text("“19.5”")
    audit_on_desktop_and_phone(page, axe, "edit")
    assert read_values(broker) == [decimal("19.5")]
    click_button(page, "Save")
    expect(page.get_by_role("dialog")).to_be_hidden()
    assert read_values(broker) == [decimal("24")]


@pytest.mark.parametrize(
    "change",
    ["DELETE DATA { :s :value 1 }", "DELETE DATA { :s :value 1 } ; INSERT DATA { :s :exact 1 }"],
    ids=["removed", "now only inferred"],
)
def test_value_that_is_no_longer_asserted_is_not_replaced(open_with, broker, change):
    page = open_with(":exact rdfs:subPropertyOf :value . :s :value 1, 2")
    page.get_by_role("button", name="Edit value", exact=True).first.click()
    post_update(broker, PROLOGUE + change)
    before = read_values(broker)
    save(page, "3")
    expect(message(page)).to_contain_text("removed this value")
    assert read_values(broker) == before


def test_text_keeps_its_language_and_graph_and_stays_text(open_with, broker):
    page = open_with('GRAPH :g { :s :note "old"@de }')
    for text in ('<img src=x> " } } ; DROP ALL # \\u0022 \\', "plain"):
        click_button(page, "Edit note")
        save(page, text)
        expect(page.get_by_role("dialog")).to_be_hidden()
        expect(page.get_by_role("table", name="Properties")).to_contain_text(text)
        assert read_values(broker, "GRAPH :g { :s :note ?value }") == [
            {"type": "literal", "value": text, "xml:lang": "de"}
        ]
    assert read_values(broker, ":s :note ?value") == []


@pytest.mark.parametrize(
    "case",
    [
        ("integer", "1", "1.5", "-2"),
        ("date", "2026-01-01", "2026-02-30", "2026-02-28"),
        ("duration", "PT1M", "5 minutes", "PT5M"),
    ],
)
def test_input_must_fit_the_datatype(open_with, broker, case):
    datatype, old, invalid, new = case
    page = open_with(f":s :value {json.dumps(old)}^^<{XSD}{datatype}>")
    click_button(page, "Edit value")
    save(page, invalid)
    expect(message(page)).to_contain_text(f"“{invalid}” is not")
    save(page, new)
    expect(page.get_by_role("dialog")).to_be_hidden()
    assert read_values(broker) == [{"type": "literal", "value": new, "datatype": XSD + datatype}]


@pytest.mark.parametrize("graph", ["", "GRAPH :g", "GRAPH <http://[::1]/g(1)>"])
def test_inferred_fact_appears_once_with_a_mark_and_cannot_be_edited(open_with, broker, graph):
    schema = ":Room rdfs:subClassOf :Space . :exact rdfs:subPropertyOf :value . :in owl:inverseOf :has ."
    page = open_with(
        f"{schema} {graph} {{ :s a :Room ; :exact 5 ; :in :house }}"
        if graph
        else f"{schema} :s a :Room ; :exact 5 ; :in :house"
    )
    table = page.get_by_role("table", name="Properties")
    values = table.locator("tr:not(.gap):not(.removed) td:nth-child(2)")
    expect(values).to_have_text(["5", "house", "Room", "Spaceinferred", "5inferred"])
    expect(page.get_by_role("table", name="References").locator("td:nth-child(2)")).to_have_text(["hasinferred"])
    expect(page.locator(".resource-view .view-header .class-badge")).to_have_text(["Room"])
    expect(table.get_by_role("button", name="Edit")).to_have_count(1)
    click_button(page, "Edit exact")
    save(page, "6")
    expect(values).to_have_text(["6", "house", "Room", "Spaceinferred", "6inferred"])
    triple = f"{graph} {{ :s a :Space }}" if graph else ":s a :Space"
    post_update(broker, f"{PROLOGUE} INSERT DATA {{ {triple} }}")
    expect(values).to_have_text(["6", "house", "Room", "Space", "6inferred"])
    expect(page.locator(".resource-view .view-header .class-badge")).to_have_text(["Room", "Space"])


@pytest.mark.parametrize("graph", ["", "GRAPH :g"])
def test_mark_of_an_inferred_value_opens_its_proof(open_with, axe, graph):
    schema = ":exact rdfs:subPropertyOf :value . :in owl:inverseOf :has ."
    data = ':s :exact "<b>5</b>\\n"@en ; :in :house'
    page = open_with(f"{schema} {graph} {{ {data} }}" if graph else f"{schema} {data}")
    for table, premise in (("Properties", "s exact <b>5</b>"), ("References", "s in house")):
        page.get_by_role("table", name=table).get_by_role("button", name="inferred").click()
        dialog = page.get_by_role("dialog")
        expect(dialog.locator(".proof > li")).to_contain_text(["(rdfs-plus, line "])
        expect(dialog.locator(".proof li li").last).to_have_text(f"{premise} {'in g ' * bool(graph)}(asserted)")
        audit_on_desktop_and_phone(page, axe, "proof")
        click_button(page, "Close")


def test_dialog_says_that_a_proof_is_cut(open_with):
    page = open_with(":exact rdfs:subPropertyOf :value . :s :exact 5")
    term = {"type": "uri", "value": f"{EX}s"}
    triple = dict.fromkeys(["subject", "predicate", "object"], term)
    step = {"triple": triple, "rule": "a.rq, line 1", "from": [{"triple": triple, "step": 2}], "cut": True}
    proof = {"status": "inferred", "cut": True, "steps": [step | {"absent": [], "present": []}]}
    page.route("**/explain/why*", lambda route: route.fulfill(json=proof))
    page.get_by_role("table", name="Properties").get_by_role("button", name="inferred").click()
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("too long")
    expect(dialog.locator(".proof li li")).to_have_text(["s s s (inferred)", "and more triples of a path or a total"])


def test_asserted_facts_come_first_and_equal_names_get_their_prefixes(open_with):
    page = open_with(":Zone rdfs:subClassOf :Class, rdfs:Class, owl:Class . :s a :Zone ; :value 1")
    values = page.get_by_role("table", name="Properties").locator("tr:not(.gap) td:nth-child(2)")
    expect(values).to_have_text(["Zone", "1", *["Classinferred"] * 3])
    assert {"rdfs", "owl"} < set(values.evaluate_all("cells => cells.map(cell => cell.dataset.prefix)"))


@pytest.mark.parametrize("store", ["remote", "union default graph"])
def test_edit_and_conflict_with_other_kinds_of_store(browser, oxigraph, store):
    remote = [f"store.query_endpoint={oxigraph.query}", f"store.update_endpoint={oxigraph.update}"]
    settings = remote if store == "remote" else ["sparql.union_default_graph=true"]
    running = RunningBroker.start(*(f"--set={setting}" for setting in settings))
    try:
        post_update(running, f"{PROLOGUE} INSERT DATA {{ GRAPH :g {{ :s :value 1.5 }} }}")
        with open_page(browser, running.http, f"data?thing={quote(EX)}s") as page:
            click_button(page, "Edit value")
            post_update(running, f"{PROLOGUE} DROP ALL ; INSERT DATA {{ GRAPH :g {{ :s :value 2.5 }} }}")
            save(page, "3.5")
            expect(message(page)).to_contain_text("“2.5”")
            click_button(page, "Save")
            expect(page.locator("#toast")).to_have_text("Saved.")
        assert read_values(running, "GRAPH :g { :s :value ?value }") == [decimal("3.5")]
    finally:
        running.stop()


def test_viewer_has_no_button_and_the_broker_refuses_the_edit(browser, tmp_path):
    permissions = """[clients.all]\nscopes = ["update", "query"]\nread = ["*"]\nwrite = ["*"]
        [clients.viewer]\nscopes = ["query", "subscribe"]\nread = ["*"]"""
    with SecuredBroker(tmp_path, permissions=permissions) as secured:
        secured.update(f"{PROLOGUE} INSERT DATA {{ {SETPOINT} }}").raise_for_status()
        url = secured.running.https
        with open_page(browser, url, "login", expected=EXPECTED_CONSOLE_ERRORS, ignore_https_errors=True) as page:
            page.get_by_label("Client ID").fill("viewer")
            page.get_by_label("Secret", exact=True).fill(secured.secret("viewer"))
            click_button(page, "Log in")
            expect(page.locator("#user")).to_contain_text("viewer")
            page.evaluate("hash => { location.hash = hash }", f"data?thing={quote(EX)}s")
            expect(page.locator(".resource-values dd")).to_have_text("21.5 °C")
            expect(page.locator(".resource-view").get_by_role("button", name=re.compile("Edit|Change"))).to_have_count(
                0
            )
            page.evaluate(
                "async ([module, iri, row]) => { new (await import(module)).ValueEditor(iri, row, [row]) }",
                [
                    f"{load_page_assets().base_url_path}/data/value_editor.js",
                    f"{EX}s",
                    {"property": {"type": "uri", "value": f"{EX}value"}, "value": decimal("21.5")},
                ],
            )
            save(page, "25")
            expect(message(page)).to_contain_text("You may not")
        response = secured.http.get("/query", params={"query": "ASK { ?s ?p 21.5 }"}, headers=secured.headers())
        assert response.json()["boolean"]


def test_correction_keeps_the_line_ends_of_a_text(open_with, broker):
    page = open_with(r':s :value "one\r\ntwo\nthre\r\nfour\r"')
    click_button(page, "Edit value")
    save(page, page.get_by_label("New value").input_value().replace("thre", "three\nand a half"))
    expect(page.get_by_role("dialog")).to_be_hidden()
    assert [term["value"] for term in read_values(broker)] == ["one\r\ntwo\nthree\r\nand a half\r\nfour\r"]


def test_time_is_accepted_as_the_page_shows_it(open_with, broker, axe):
    page = open_with(f':s :value "2026-05-01T17:30:00+02:00"^^<{XSD}dateTime>')
    expect(page.get_by_role("table", name="Properties")).to_contain_text("2026-05-02 03:30:00")  # in Auckland
    click_button(page, "Edit value")
    audit_on_desktop_and_phone(page, axe, "edit-time")
    save(page, "2026-05-02 04:30:00")
    expect(page.get_by_role("dialog")).to_be_hidden()
    assert [term["value"] for term in read_values(broker)] == ["2026-05-01T18:30:00+02:00"]


@pytest.mark.parametrize(
    ("datatype", "old", "typed", "expected"),
    [
        ("gYear", "2018", "eighteen", None),
        ("nonNegativeInteger", "3", "-3", None),
        ("date", "2026-05-01+02:00", "2026-05-02", "2026-05-02+02:00"),
        ("time", "17:30:00Z", "18:00:00", "18:00:00Z"),
        ("dateTime", "2026-05-01T17:30:00", "2026-05-01 18:00", "2026-05-01T18:00:00"),
        ("dateTime", "2026-05-01T17:30:00.25Z", "2026-05-02 05:30:00", "2026-05-01T17:30:00.25Z"),
        ("dateTime", "2026-05-01T17:30:00-05:30", "2026-05-02 12:00", "2026-05-01T18:30:00-05:30"),
        ("dateTime", "2026-05-01T17:30:00+12:00", "2026-05-01T18:00:00", "2026-05-01T18:00:00+12:00"),
        ("dateTime", "2026-05-01T17:30:00Z", "2026-05-01T18:00:00+01:00", "2026-05-01T18:00:00+01:00"),
        ("dateTime", "2026-05-01T17:30:00Z", "2026-05-01T18:00:00", None),  # in UTC, or in Auckland?
        ("dateTime", "2026-05-01T17:30:00Z", "2026-04-05 02:30", None),  # the clocks show it twice
        ("dateTime", "2026-05-01T17:30:00Z", "2026-09-27 02:30", None),  # the clocks skip it
        ("dateTime", "2026-05-01T17:30:00Z", "2026-13-01 02:30", None),
    ],
)
def test_typed_value_keeps_its_zone_or_is_refused(call, datatype, old, typed, expected):
    script = "(() => { try { return it.readInput(...arguments) } catch (error) { return error.message } })()"
    outcome = call("data/value_input", script, typed, {"type": "literal", "value": old, "datatype": XSD + datatype})
    assert outcome == expected if expected else outcome.startswith("Not saved")


SIMPLE_RESULT = "<http://www.w3.org/ns/sosa/hasSimpleResult>"
HAS_RESULT = "<http://www.w3.org/ns/sosa/hasResult>"
NUMERIC_VALUE = "<http://qudt.org/schema/qudt/numericValue>"
READING = f"{{0}} {SIMPLE_RESULT} 21.5 ; {HAS_RESULT} {{1}} . {{1}} {NUMERIC_VALUE} 21.5 ."


@pytest.mark.parametrize(
    ("observation", "result", "graph"),
    [(":s", ":r", ""), (":s", "_:r", "GRAPH :g"), (":o", ":s", "")],
)
def test_corrected_reading_has_one_value(open_with, broker, observation, result, graph):
    triples = READING.format(observation, result) + READING.format(":other", ":otherResult")
    page = open_with(f"{graph} {{ {triples} }}" if graph else triples)
    page.get_by_role("button", name=re.compile("^Edit ")).click()
    save(page, "23.5")
    expect(page.get_by_role("dialog")).to_be_hidden()
    for subject, value in ((observation, "23.5"), (":other", "21.5")):
        pattern = f"{graph} {{ {subject} {SIMPLE_RESULT}|{HAS_RESULT}/{NUMERIC_VALUE} ?value }}"
        assert read_values(broker, pattern) == [decimal(value)] * 2


def test_reading_whose_result_is_shared_is_not_corrected_alone(open_with, broker):
    page = open_with(READING.format(":s", ":r") + READING.format(":other", ":r"))
    page.get_by_role("button", name=re.compile("^Edit ")).click()
    save(page, "23.5")
    expect(message(page)).to_contain_text("share")
    assert read_values(broker, f"?s {SIMPLE_RESULT}|{NUMERIC_VALUE} ?value") == [decimal("21.5")] * 3
