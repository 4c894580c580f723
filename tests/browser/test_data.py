"""The Data tab: importing files, the overview of the dataset, and the page of a resource."""

from __future__ import annotations

import re

import httpx
import pytest
from browser.actions import PANEL, post_update, query_status, result_cells, select_tab
from playwright.sync_api import expect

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
    return shared_page


def overview_counts(page, title):
    """Return the (name, count) pairs of a table in the overview."""
    rows = page.get_by_role("table", name=title).locator("tbody tr")
    return [tuple(row.split("\t")[:2]) for row in rows.evaluate_all("all => all.map(row => row.innerText)")]


def test_sample_data_can_be_loaded_updated_live_and_removed(page, broker):
    page.get_by_role("button", name="Load sample data").click()
    expect(page.get_by_role("button", name="Subscribe to sosa:Observation")).to_be_visible()
    assert overview_counts(page, "Classes") == [("sosa:Observation", "144"), ("sosa:Sensor", "6")]
    page.get_by_role("button", name="New readings every two seconds").click()
    page.get_by_role("button", name="Subscribe to sosa:Observation").click()
    expect(query_status(page)).to_have_text("subscribed")
    expect(page.locator(f"{PANEL} .legend li")).to_have_count(6)
    expect(page.locator("tr.added").first).to_be_visible()
    expect(page.locator(f"{PANEL} .log li").first).to_contain_text("+6")
    select_tab(page, "Data")
    page.get_by_role("button", name="Remove sample data").click()
    expect(page.get_by_role("button", name="Load sample data")).to_be_visible()
    assert httpx.get(f"{broker.http}/health", timeout=30).json()["dataset"]["quads"] == 0


def test_dropped_file_is_imported_and_leaves_the_editor_unchanged(page):
    select_tab(page, "Update")
    text = page.locator("#update .cm-content").text_content()
    page.evaluate(DROP_FILE, ["#update", "rooms.ttl", TURTLE])
    expect(page.locator("#import-status")).to_have_text("Imported rooms.ttl.")
    expect(page.get_by_role("button", name="Subscribe to ex:Room")).to_be_visible()
    assert ("ex:Room", "2") in overview_counts(page, "Classes")
    page.get_by_label("Import: drop").set_input_files(
        {"name": "bad.ttl", "mimeType": "", "buffer": b"<urn:a> <urn:b>\n<urn:c> <urn:d> ."}
    )
    expect(page.locator("#import-status.error")).to_have_text(re.compile("^bad.ttl: .* line 2"))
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
        expect(page.locator("#import-status")).to_have_text(f"Imported {name}.")
    expect(page.get_by_label("Graph", exact=True).locator("option")).to_have_text(
        ["default", "http://example.org/g", "http://example.org/h", "urn:n"]
    )
    count_query = "SELECT ?g (COUNT(*) AS ?n) { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } } GROUP BY ?g"
    response = httpx.get(
        f"{broker.http}/query",
        params={"query": count_query},
        headers={"Accept": "text/csv"},
        timeout=30,
    )
    assert sorted(response.text.split()[1:]) == [
        ",3",
        "http://example.org/g,1",
        "http://example.org/h,2",
        "urn:n,1",
    ]


def test_csv_in_windows_1252_or_utf_16_is_decoded(page):
    for encoding in ("windows-1252", "utf-16"):
        file = {"name": "x.csv", "mimeType": "", "buffer": "name;t\nKüche;21,5\n".encode(encoding)}
        page.get_by_label("Import: drop").set_input_files(file)
        expect(page.get_by_label("The first row as triples")).to_contain_text('"Küche" ; ex:t 21.5')
        page.get_by_role("button", name="Close", exact=True).click()


def test_csv_import_creates_observations_and_skips_invalid_rows(page):
    rows = "".join(
        f'2026-05-0{day} 0{hour}:00;{room};"{day}{hour},5";ok\r\n'
        for day in (1, 2)
        for hour in (6, 7)
        for room in ("Küche", "cold store")
    )
    table = f"when;room;temp;note\r\n{rows}soon;attic;30;\r\n".encode()
    file = {"name": "rooms.csv", "mimeType": "text/csv", "buffer": table}
    page.get_by_label("Import: drop").set_input_files(file)
    form = page.get_by_role("region", name="rooms.csv")
    for column, role in {"when": "time", "room": "name", "temp": "number", "note": "text"}.items():
        expect(form.get_by_label(f"Role of {column}")).to_have_value(role)
    form.get_by_label("Role of note").select_option("ignore")
    expect(form).to_contain_text("1 invalid row will be skipped. row 10: when: soon is not a time")
    import_button = form.get_by_role("button", name="Import 8 rows")
    import_button.click()
    expect(form.locator("output")).to_have_text("8 rows imported: 44 new triples.")
    import_button.click()
    expect(form.locator("output")).to_have_text("8 rows imported: no new triples.")
    form.get_by_role("button", name="Subscribe", exact=True).click()
    expect(query_status(page)).to_have_text("subscribed")
    expect(page.locator(f"{PANEL} .size")).to_have_text("8 rows")
    expect(page.locator(f"{PANEL} .legend li")).to_have_count(2)
    expect(result_cells(page).filter(has_text="27.5")).to_have_count(2)


def test_subscribing_to_a_class_in_the_overview_queries_the_selected_named_graph(page, broker):
    text = "INSERT DATA { GRAPH <urn:g> { <urn:a> a <urn:Inner> ; <urn:p> 1 } }"
    post_update(broker, text)
    select_tab(page, "Update")
    select_tab(page, "Data")  # refreshes the overview
    page.get_by_label("Graph", exact=True).select_option("urn:g")
    page.get_by_role("button", name="Subscribe to <urn:Inner>").click()
    expect(result_cells(page)).to_have_text(["<urn:a>", "1"])


def test_resource_page_updates_live_and_links_to_neighbors(page, broker):

    def post_with_prefixes(text):
        update = (
            f"PREFIX ex: <http://example.org/> PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#> {text}"
        )
        post_update(broker, update)

    post_with_prefixes(
        """INSERT DATA { ex:r1 a ex:Room ; rdfs:label "Kitchen" ; ex:in ex:house .
        ex:s7 ex:at ex:r1 . GRAPH <urn:g> { ex:door ex:to ex:r1 } }"""
    )
    select_tab(page, "Query")
    page.get_by_role("button", name="Run", exact=True).click()
    page.get_by_role("link", name="ex:r1 Kitchen").first.click()
    expect(page.get_by_role("heading", name="Kitchen (ex:r1)")).to_be_focused()
    outgoing = page.get_by_role("region", name="Outgoing triples")
    incoming = page.get_by_role("region", name="Incoming triples")
    expect(outgoing.get_by_role("link", name="ex:house")).to_be_visible()
    expect(incoming.locator("tbody tr:not(.gap)")).to_have_count(2)
    post_with_prefixes("INSERT DATA { ex:r1 ex:temperature 21.5 . ex:s8 ex:at ex:r1 }")
    expect(outgoing).to_contain_text("21.5")
    expect(incoming).to_contain_text("ex:s8")
    diagram = page.get_by_role("group", name=re.compile("3 incoming and 2 outgoing"))
    diagram.get_by_role("link", name="ex:s8").click()
    expect(page.get_by_role("heading", name="ex:s8")).to_be_visible()
    page.go_back()
    expect(page.get_by_role("heading", name="Kitchen (ex:r1)")).to_be_visible()
    page.reload()
    expect(outgoing).to_contain_text("21.5")
