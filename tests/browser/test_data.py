"""Data: from an empty broker to a live answer without a word of SPARQL."""

from __future__ import annotations

import re

import httpx
import pytest
from playwright.sync_api import expect
from support.pages import SHEET, cells, opened, said, show

pytestmark = pytest.mark.slow
TURTLE = """@prefix ex: <http://example.org/> .
ex:kitchen a ex:Room ; ex:temperature 21.5 .
ex:cellar a ex:Room ; ex:temperature 12 ."""
DROP = """([target, name, text]) => {
    const dataTransfer = new DataTransfer();
    dataTransfer.items.add(new File([text], name));
    const settings = { dataTransfer, bubbles: true, cancelable: true, composed: true };
    document.querySelector(target).dispatchEvent(new DragEvent("drop", settings));
}"""


def counts(page, title):
    """What a table of the overview lists, with how often."""
    rows = page.get_by_role("table", name=title).locator("tbody tr")
    return [tuple(row.split("\t")[:2]) for row in rows.evaluate_all("all => all.map(row => row.innerText)")]


def test_the_sample_is_watched_and_moves(browser, fresh_broker):
    """Load it, click a class, see readings come; then it goes without a trace."""
    with opened(browser, fresh_broker.http) as page:
        page.get_by_role("button", name="Load a sample").click()
        expect(page.get_by_role("button", name="Watch sosa:Observation")).to_be_visible()
        assert counts(page, "Classes") == [("sosa:Observation", "144"), ("sosa:Sensor", "6")]
        page.get_by_role("button", name="New readings every two seconds").click()
        page.get_by_role("button", name="Watch sosa:Observation").click()
        expect(said(page)).to_have_text("following")
        expect(page.locator(f"{SHEET} .legend li")).to_have_count(6)
        expect(page.locator("tr.added").first).to_be_visible()
        expect(page.locator(f"{SHEET} .log li").first).to_contain_text("+6")
        show(page, "Data")
        page.get_by_role("button", name="Remove the sample").click()
        expect(page.get_by_role("button", name="Load a sample")).to_be_visible()
        assert httpx.get(f"{fresh_broker.http}/health", timeout=30).json()["dataset"]["quads"] == 0


@pytest.mark.parametrize("target", ["main", "#update .cm-content, #update"])
def test_a_dropped_file_is_loaded_wherever_it_falls(browser, fresh_broker, target):
    """Also on an editor, whose text stays; what is wrong with a file is told with its place."""
    with opened(browser, fresh_broker.http, "update", expected=("Failed to load resource",)) as page:
        text = page.locator("#update .cm-content").text_content()
        page.evaluate(DROP, [target.split(",")[-1].strip(), "rooms.ttl", TURTLE])
        expect(page.locator("#loaded")).to_have_text("rooms.ttl is loaded.")
        expect(page.get_by_role("button", name="Watch ex:Room")).to_be_visible()
        assert ("ex:Room", "2") in counts(page, "Classes")
        page.get_by_label("Bring data").set_input_files(
            {"name": "bad.ttl", "mimeType": "", "buffer": b"<urn:a> <urn:b>\n<urn:c> <urn:d> ."}
        )
        expect(page.locator("#loaded.bad")).to_have_text(re.compile("^bad.ttl: .* line 2"))
        show(page, "Update")
        assert page.locator("#update .cm-content").text_content() == text


def test_a_file_can_have_named_graphs(browser, fresh_broker):
    """TriG and N-Quads: each graph is where the file has it, and the rest in the default one."""
    files = {
        "rooms.trig": """@prefix ex: <http://example.org/> .
            ex:a ex:p "." . ex:g { ex:a ex:p 1 } GRAPH ex:h { ex:b ex:p [ ex:q 2 ] . } { ex:c ex:p 3 }""",
        "more.nq": '<urn:a> <urn:p> "x . }" <urn:n> .\n# nothing\n_:b <urn:p> "y"@en .\n',
    }
    with opened(browser, fresh_broker.http) as page:
        for name, text in files.items():
            page.evaluate(DROP, ["main", name, text])
            expect(page.locator("#loaded")).to_have_text(f"{name} is loaded.")
        expect(page.get_by_label("Graph", exact=True).locator("option")).to_have_text(
            ["default", "http://example.org/g", "http://example.org/h", "urn:n"]
        )
    counted = "SELECT ?g (COUNT(*) AS ?n) { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } } GROUP BY ?g"
    found = httpx.get(
        f"{fresh_broker.http}/query", params={"query": counted}, headers={"Accept": "text/csv"}, timeout=30
    )
    assert sorted(found.text.split()[1:]) == [
        ",3",
        "http://example.org/g,1",
        "http://example.org/h,2",
        "urn:n,1",
    ]


def test_a_table_is_read_as_windows_writes_it(browser, fresh_broker):
    """Without UTF-8; no letter is lost."""
    with opened(browser, fresh_broker.http) as page:
        for encoding in ("windows-1252", "utf-16"):
            file = {"name": "x.csv", "mimeType": "", "buffer": "name;t\nKüche;21,5\n".encode(encoding)}
            page.get_by_label("Bring data").set_input_files(file)
            expect(page.get_by_label("The first row as triples")).to_contain_text('"Küche" ; ex:t 21.5')
            page.get_by_role("button", name="Close", exact=True).click()


def test_a_table_becomes_observations(browser, fresh_broker):
    """Columns are guessed and can be set right; what can't be read is told and left out; twice adds nothing."""
    rows = "".join(
        f'2026-05-0{day} 0{hour}:00;{room};"{day}{hour},5";ok\r\n'
        for day in (1, 2)
        for hour in (6, 7)
        for room in ("Küche", "cold store")
    )
    table = f"when;room;temp;note\r\n{rows}soon;attic;30;\r\n".encode()
    with opened(browser, fresh_broker.http) as page:
        file = {"name": "rooms.csv", "mimeType": "text/csv", "buffer": table}
        page.get_by_label("Bring data").set_input_files(file)
        draft = page.get_by_role("region", name="rooms.csv")
        for column, role in {"when": "time", "room": "name", "temp": "number", "note": "text"}.items():
            expect(draft.get_by_label(f"What {column} is")).to_have_value(role)
        draft.get_by_label("What note is").select_option("nothing")
        expect(draft).to_contain_text(
            "1 row can't be read and will be left out. row 10: when: soon is no time"
        )
        load = draft.get_by_role("button", name="Load 8 rows")
        load.click()
        expect(draft.locator("output")).to_have_text("8 rows loaded: 44 new triples.")
        load.click()
        expect(draft.locator("output")).to_have_text("8 rows loaded: all of it was there already.")
        draft.get_by_role("button", name="Watch it live").click()
        expect(said(page)).to_have_text("following")
        expect(page.locator(f"{SHEET} .size")).to_have_text("8 rows")
        expect(page.locator(f"{SHEET} .legend li")).to_have_count(2)
        expect(cells(page).filter(has_text="27.5")).to_have_count(2)


def test_named_graphs_are_looked_at_too(browser, fresh_broker):
    """One at a time; what is watched is of that graph."""
    text = "INSERT DATA { GRAPH <urn:g> { <urn:a> a <urn:Inner> ; <urn:p> 1 } }"
    httpx.post(f"{fresh_broker.http}/update", data={"update": text}, timeout=30).raise_for_status()
    with opened(browser, fresh_broker.http) as page:
        page.get_by_label("Graph", exact=True).select_option("urn:g")
        page.get_by_role("button", name="Watch <urn:Inner>").click()
        expect(cells(page)).to_have_text(["<urn:a>", "1"])


def test_a_thing_stays_current_while_it_is_open(browser, fresh_broker):
    """All that is said of it and who points to it, with labels; one goes on by links, and back."""

    def change(text):
        update = (
            f"PREFIX ex: <http://example.org/> PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#> {text}"
        )
        httpx.post(f"{fresh_broker.http}/update", data={"update": update}, timeout=30).raise_for_status()

    change(
        """INSERT DATA { ex:r1 a ex:Room ; rdfs:label "Kitchen" ; ex:in ex:house .
        ex:s7 ex:at ex:r1 . GRAPH <urn:g> { ex:door ex:to ex:r1 } }"""
    )
    with opened(browser, fresh_broker.http, "query") as page:
        page.get_by_role("button", name="Ask", exact=True).click()
        page.get_by_role("link", name="ex:r1 Kitchen").first.click()
        expect(page.get_by_role("heading", name="Kitchen (ex:r1)")).to_be_focused()
        told = page.get_by_role("region", name="What is said of it")
        pointing = page.get_by_role("region", name="Who points to it")
        expect(told.get_by_role("link", name="ex:house")).to_be_visible()
        expect(pointing.locator("tbody tr:not(.gap)")).to_have_count(2)
        change("INSERT DATA { ex:r1 ex:temperature 21.5 . ex:s8 ex:at ex:r1 }")
        expect(told).to_contain_text("21.5")
        expect(pointing).to_contain_text("ex:s8")
        around = page.get_by_role("group", name=re.compile("3 point to it, it points to 2"))
        around.get_by_role("link", name="ex:s8").click()
        expect(page.get_by_role("heading", name="ex:s8")).to_be_visible()
        page.go_back()
        expect(page.get_by_role("heading", name="Kitchen (ex:r1)")).to_be_visible()
        page.reload()
        expect(told).to_contain_text("21.5")
