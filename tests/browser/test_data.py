"""The Data view: the live sample, importing files, search, and the overview of the dataset."""

from __future__ import annotations

import re
from urllib.parse import parse_qsl

import httpx
import pytest
from browser.actions import (
    choose_file,
    click_button,
    post_update,
    result_cells,
    row_count,
    select_tab,
)
from browser.audit import audit_on_desktop_and_phone
from browser.building import ALL_PREFIXES, PREFIXES, building_turtle
from playwright.sync_api import expect
from support.pages import open_page
from support.running import RunningBroker

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)
TURTLE = """@prefix ex: <http://example.org/> .
ex:kitchen a ex:Room ; ex:temperature 21.5 .
ex:cellar a ex:Room ; ex:temperature 12 ."""
DROP_FILE = """([target, name, text]) => {
    const dataTransfer = new DataTransfer();
    dataTransfer.items.add(new File([text], name));
    const settings = { dataTransfer, bubbles: true, cancelable: true, composed: true };
    document.querySelector(target).dispatchEvent(new DragEvent("drop", settings));
}"""


@pytest.fixture
def page(shared_page, empty_broker):
    """Reload the shared page on the Data tab of an empty broker."""
    shared_page.evaluate("localStorage.clear(); history.replaceState(null, '', '#data')")
    shared_page.reload()
    expect(shared_page.locator(".data-view")).to_be_visible()  # the page takes no dropped file before that
    return shared_page


def import_file(page, name, text):
    choose_file(page, "data-file", name, text)


def count_quads(broker):
    return httpx.get(f"{broker.http}/health").json()["dataset"]["quads"]


def current_route(page):
    return dict(parse_qsl(page.url.partition("?")[2]))


def test_sample_opens_a_live_dashboard_stays_bounded_and_is_removed_alone(page, broker, call):
    expect(page.locator(".welcome")).to_contain_text(f"{broker.http}/query")
    page.get_by_role("button", name="Start live sample").dblclick()
    expect(page.locator(".tile[data-state=live]")).to_have_count(7)
    size = count_quads(broker)
    time = page.locator(".tile[data-view=table] time").first
    expect(time).not_to_have_text(time.text_content())
    select_tab(page, "Data")
    click_button(page, "Pause")
    expect(page.get_by_role("button", name="Resume")).to_be_visible()
    assert count_quads(broker) == size
    assert len(call("dashboards/dashboard_store", "it.listDashboards()")) == 1
    post_update(
        broker,
        f"""{ALL_PREFIXES} PREFIX sample: <http://example.org/triplewire/sample/> INSERT DATA {{
        sample:Lima hq:note "mine" .
        hq:mine sosa:madeBySensor sample:Lima-wind ; sosa:resultTime 1 ; sosa:hasSimpleResult 2 }}""",
    )
    click_button(page, "Remove sample")
    expect(page.get_by_role("region", name="Sample")).to_be_hidden()
    post_update(broker, call("data/sample_data", "it.buildReadingsUpdate(0, Date.now())"))  # a late reading
    assert count_quads(broker) == 4
    assert call("dashboards/dashboard_store", "it.listDashboards()") == []


def test_second_browser_says_whether_the_sample_is_running(page, browser, broker):
    click_button(page, "Start live sample")
    expect(page.locator(".tile")).to_have_count(7)
    with open_page(browser, broker.http, "data") as other:
        badge = other.locator(".sample-bar .badge")
        expect(badge).to_contain_text("Running")
        expect(other.get_by_role("button", name="Resume")).to_be_hidden()
        select_tab(page, "Data")
        click_button(page, "Pause")
        expect(badge).to_have_text("Paused")
    expect(page.locator(".sample-bar .badge")).to_have_text("Paused")


def test_imported_building_is_searchable_and_its_prefixes_are_remembered(page, broker):
    expect(page.locator(".welcome")).to_be_visible()
    import_file(page, "building.ttl", building_turtle())
    expect(page.locator("#import-status .success")).to_be_visible()
    assert page.locator(".welcome").is_hidden()
    expect(page.locator("#import-status")).to_contain_text(f"{count_quads(broker):,} triples")
    for text in ("305 room", "r305", "hq:R305"):
        page.get_by_label("Search data").fill(text)
        expect(page.get_by_role("table", name="Search results").locator("td")).to_have_text(
            ["Room 305", "Room", "hq:R305"]
        )
    page.get_by_label("Search data").fill('"} <b>')
    expect(page.locator(".search-results output")).to_contain_text("No label")
    page.get_by_label("Search data").fill("")
    page.reload()
    click_button(page, "View live: CO2_Sensor")
    expect(row_count(page)).to_have_text("24 rows")
    sparql = current_route(page)["sparql"]
    assert sparql.startswith(f"# CO2 sensor\n{PREFIXES}SELECT ?co2Sensor ?value ?unit ?time ?pointOf\n")
    assert sparql.endswith("ORDER BY ?co2Sensor")


def test_xml_and_json_ld_imports_report_triples_and_remember_prefixes(page, call):
    files = {
        "a.rdf": """<r:RDF xmlns:r="http://www.w3.org/1999/02/22-rdf-syntax-ns#" xmlns:a="urn:one:">
            <a:Pump r:about="urn:pump"/></r:RDF>""",
        "b.jsonld": '{"@context": {"b": "urn:two:"}, "@id": "urn:fan", "b:speed": 1}',
    }
    for name, text in files.items():
        import_file(page, name, text)
        expect(page.locator("#import-status")).to_contain_text(re.compile(f"{name}.* 1 triple"))
    assert (
        call("rdf/query_builder", "it.prefixDeclarations(['a', 'b'])") == "PREFIX a: <urn:one:>\nPREFIX b: <urn:two:>\n"
    )


def test_dropped_file_is_imported_and_leaves_the_editor_unchanged(page):
    select_tab(page, "Update")
    text = page.locator("#update .cm-content").text_content()
    page.evaluate(DROP_FILE, ["#update", "rooms.ttl", TURTLE])
    expect(page.locator("#import-status")).to_contain_text("4 triples")
    expect(page.get_by_role("table", name="Classes").locator("td.number")).to_have_text(["2"])
    import_file(page, "bad.ttl", "<urn:a> <urn:b>\n<urn:c> <urn:d> .")
    expect(page.locator("#import-status .error")).to_have_text(re.compile("^bad.ttl: .* line 2"))
    select_tab(page, "Update")
    assert page.locator("#update .cm-content").text_content() == text


def test_trig_and_nquads_files_keep_their_named_graphs(page, broker):
    files = {
        "rooms.trig": """@prefix ex: <http://example.org/> .
            ex:a ex:p "." . ex:g { ex:a ex:p 1 } GRAPH ex:h { ex:b ex:p [ ex:q 2 ] . } { ex:c ex:p 3 }""",
        "more.nq": '<urn:a> <urn:p> "x . }" <urn:n> .\n# nothing\n_:b <urn:p> "y"@en .\n',
    }
    for name, text in files.items():
        page.evaluate(DROP_FILE, ["main", name, text])
        expect(page.locator("#import-status")).to_contain_text(f"triples from {name}")
    expect(page.get_by_label("Graph", exact=True).locator("option")).to_have_text(
        ["All graphs", "Default graph", "http://example.org/g", "http://example.org/h", "urn:n"]
    )
    count_query = "SELECT ?g (COUNT(*) AS ?n) { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } } GROUP BY ?g"
    response = httpx.get(
        f"{broker.http}/query",
        params={"query": count_query},
        headers={"Accept": "text/csv"},
    )
    assert sorted(response.text.split()[1:]) == [
        ",3",
        "http://example.org/g,1",
        "http://example.org/h,2",
        "urn:n,1",
    ]


def test_subscribing_to_a_class_in_the_overview_queries_the_selected_named_graph(page, broker):
    text = "INSERT DATA { GRAPH <urn:g> { <urn:a> a <urn:Inner> ; <urn:p> 1 } }"
    post_update(broker, text)
    select_tab(page, "Update")
    select_tab(page, "Data")  # refreshes the overview
    page.get_by_label("Graph", exact=True).select_option("urn:g")
    page.get_by_role("button", name="View live: Inner").click()
    expect(result_cells(page)).to_have_text(["a", "1"])


def test_exported_dataset_restores_what_was_deleted(page, broker):
    import_file(page, "rooms.trig", f"{TURTLE} ex:g {{ ex:a ex:p 1 }}")
    expect(page.locator("#import-status .success")).to_be_visible()
    click_button(page, "Dataset actions")
    with page.expect_download() as saved:
        click_button(page, "Export as TriG")
    for answer in ("Cancel", "Remove"):
        click_button(page, "Dataset actions")
        click_button(page, "Delete all data")
        click_button(page.get_by_role("dialog", name="Remove 5 triples?"), answer)
    expect(page.locator(".welcome")).to_be_visible()
    import_file(page, saved.value.suggested_filename, saved.value.path().read_bytes())
    expect(page.locator("#import-status .success")).to_be_visible()
    assert count_quads(broker) == 5


def test_examples_get_the_width_that_the_names_leave(page, axe):
    long_name = "Very_Long_" * 8
    import_file(page, "rooms.ttl", f'{TURTLE} ex:a a ex:{long_name} ; ex:note "Meeting room Aurora CO2" .')
    example = page.get_by_role("cell", name="Meeting room Aurora CO2")
    assert example.evaluate("node => node.scrollWidth <= node.clientWidth")
    classes = page.get_by_role("table", name="Classes")
    expect(classes).to_contain_text(long_name)
    assert classes.evaluate("node => node.offsetWidth <= node.parentNode.clientWidth")
    audit_on_desktop_and_phone(page, axe, "examples")


def test_overview_and_search_put_own_things_before_the_schema(browser, axe):
    running = RunningBroker.start("--set=inference.rules=rdfs-plus")
    data = """brick:Room a owl:Class ; rdfs:subClassOf brick:Space ; rdfs:label "Room" ; sh:rule [ a sh:TripleRule ] .
        <https://brickschema.org/schema/BrickTag#Room> a brick:Tag . hq:Lab a owl:Class ; rdfs:subClassOf brick:Room .
        hq:room-1 a hq:Lab ; hq:area 20 . [] hq:of hq:room-1 . [] hq:of hq:room-1 . [] hq:of hq:room-1 .
        [] hq:of hq:room-1 . GRAPH <urn:triplewire:dashboards> { <urn:d> rdfs:label "Room dashboard" }"""
    prologue = f"{ALL_PREFIXES} PREFIX owl: <http://www.w3.org/2002/07/owl#> PREFIX sh: <http://www.w3.org/ns/shacl#>"
    try:
        post_update(running, f"{prologue} INSERT DATA {{ {data} }}")
        with open_page(browser, running.http, "data") as page:
            classes, properties = (page.get_by_role("table", name=name) for name in ("Classes", "Properties"))
            expect(classes.locator(".term a")).to_have_text(["Lab"])
            expect(properties.locator(".term a")).to_have_text(["type", "area"])
            expect(page.get_by_label("Graph", exact=True)).to_be_hidden()
            audit_on_desktop_and_phone(page, axe, "own-data")
            page.get_by_role("switch", name="Show schema").check()
            expect(classes.locator(".term a")).to_have_count(6)

            page.get_by_label("Search data").fill("room")
            results = page.get_by_role("table", name="Search results")
            expect(results.locator("td:first-child")).to_have_text(["room-1", "Room", "Room"])
            expect(results.locator("tbody tr").first.locator(".class-badge")).to_have_text(["Lab"])
            results.get_by_role("link", name="room-1").click()
            expect(page.get_by_text("4 references from blank nodes")).to_be_visible()
            click_button(page, "Show")
            expect(page.get_by_role("table", name="References").get_by_role("link")).to_have_count(4)
    finally:
        running.stop()


def test_deleting_all_data_keeps_the_dashboards(page, broker):
    import_file(page, "all.trig", f"{TURTLE} ex:g {{ ex:a ex:p 1 }} <urn:triplewire:dashboards> {{ ex:a ex:p 2 }}")
    expect(page.locator("#import-status .success")).to_be_visible()
    click_button(page, "Dataset actions")
    click_button(page, "Delete all data")
    click_button(page.get_by_role("dialog", name="Remove 5 triples?"), "Remove")
    expect(page.locator(".welcome")).to_be_visible()
    assert count_quads(broker) == 1


def test_overview_loads_in_a_tab_that_was_opened_in_the_background(browser, building):
    with open_page(browser, building.http, "update") as page:
        page.evaluate("Object.defineProperty(document, 'hidden', { value: true }) && null")
        select_tab(page, "Data")
        expect(page.get_by_role("table", name="Classes")).to_be_visible()
