"""The page of a resource that is no sensor: languages, long texts, nested nodes and exact terms."""

from __future__ import annotations

import re
from urllib.parse import quote

import pytest
from browser.actions import click_button, post_update
from browser.audit import audit_on_desktop_and_phone
from browser.building import HQ
from browser.test_linked_sensors import insert
from browser.test_resource import PROLOGUE, assert_incremental, open_resource
from playwright.sync_api import expect
from support.pages import open_page

from triplewire.gates.web.assets import load_page_assets

pytestmark = pytest.mark.slow
TIME = '"2020-05-01T00:00:00Z"^^xsd:dateTime'


def values(page):
    return page.get_by_role("table", name="Properties").locator("tr:not(.gap):not(.removed) > td:nth-child(2)")


def test_numbers_times_and_values_make_no_sensor(page, empty_broker):
    insert(
        empty_broker,
        f"""hq:print a hq:Print ; hq:width 30 ; hq:unit "cm" ; hq:modified {TIME} ; hq:medium hq:m ; hq:at hq:stop ;
        hq:file [ hq:bytes 1 ; hq:issued {TIME} ], [ hq:bytes 2 ; hq:issued {TIME} ] ; hq:guardedBy hq:s .
        hq:m rdf:value "Lithograph" . hq:stop a hq:Station ; hq:platforms 4 . hq:s a hq:Sensor ; hq:value 7""",
    )
    open_resource(page, "print")
    # The search for sensors comes last, so the page is complete when it shows the real one.
    expect(page.locator(".linked-sensors li")).to_have_text([re.compile("^s7")])
    expect(values(page).filter(has_text="Lithograph")).to_be_visible()
    for part in (".resource-values", ".resource-history", ".resource-note"):
        expect(page.locator(part)).to_be_hidden()


def test_long_texts_wrap_and_show_their_language(page, empty_broker, axe):
    sentence = "The design of machines. " * 20
    insert(
        empty_broker,
        f"""hq:c rdfs:comment "{sentence}"@en, "{"x" * 200}"@de ; hq:broader hq:b .
        hq:broader rdfs:label "is part of"@en, "gehört zu"@de .
        hq:b rdfs:label "A label that is too long for a box of the diagram" """,
    )
    open_resource(page, "c")
    expect(values(page)).to_contain_text([sentence.strip(), "xxx", "too long"])
    expect(page.locator(".neighborhood .property")).to_have_text(["is part of"])
    tags = (
        values(page)
        .locator("[lang]")
        .evaluate_all("nodes => nodes.map(node => getComputedStyle(node, '::after').content)")
    )
    assert [re.search(r"@\w+", tag)[0] for tag in tags] == ["@en", "@de"]
    expect(page.get_by_role("button", name="Edit comment").last).to_be_in_viewport(ratio=1)
    assert values(page).evaluate_all("cells => cells.every(cell => cell.scrollWidth <= cell.clientWidth)")
    expect(page.get_by_role("region", name="Diagram").get_by_role("link", name="box of the diagram")).to_be_visible()
    audit_on_desktop_and_phone(page, axe, "concept")
    assert page.evaluate("axe.run(document, { runOnly: ['label-content-name-mismatch'] })")["violations"] == []


def test_badges_do_not_squeeze_a_long_title_on_a_phone(page, empty_broker):
    title = "Fracture Weathering, Glen Canyon, Utah, September 1961"
    insert(empty_broker, f'hq:photo a hq:E22_Man-Made_Object ; rdfs:label "{title}"')
    open_resource(page, "photo")  # The page has cached the labels of the other tests' resources.
    page.set_viewport_size({"width": 390, "height": 800})
    header = page.locator(".resource-view > .view-header")
    expect(header).to_contain_text("E22_Man-Made_Object")
    heading = header.get_by_role("heading", name=title).bounding_box()
    assert heading["width"] > 280
    assert heading["x"] > header.bounding_box()["x"], "the title stays beside the back button"


def test_switch_shows_iris_and_datatypes_also_on_the_next_page(page, empty_broker):
    insert(empty_broker, "hq:a hq:next hq:b . hq:b hq:size 5")
    open_resource(page, "a")
    click_button(page, "Show IRIs and datatypes")
    page.get_by_role("link", name=f"<{HQ}b>").click()
    expect(values(page)).to_have_text(['"5"^^<http://www.w3.org/2001/XMLSchema#integer>'])
    click_button(page, "Show IRIs and datatypes")
    expect(values(page)).to_have_text(["5"])


def test_blank_node_shows_its_live_triples(page, empty_broker, axe):
    insert(empty_broker, 'GRAPH hq:g { hq:d hq:publisher [ hq:name "Old" ], [ hq:name "Other" ] }')
    open_resource(page, "d")
    expect(page.locator(".nested-triples")).to_have_count(2)
    assert_incremental(empty_broker)
    post_update(
        empty_broker,
        f"""{PROLOGUE} WITH hq:g DELETE {{ ?node hq:name "Old" }} INSERT {{ ?node hq:name "<b>New</b>" }}
        WHERE {{ ?node hq:name "Old" }}""",
    )
    expect(values(page).filter(has_text="<b>New</b>")).to_have_count(1)
    expect(values(page).filter(has_text="Old")).to_have_count(0)
    audit_on_desktop_and_phone(page, axe, "blank-nodes")


def test_many_rows_are_shown_in_steps(page, empty_broker):
    insert(empty_broker, " ".join(f"hq:list rdf:_{n} {n} ." for n in range(1, 251)))
    open_resource(page, "list")
    expect(values(page)).to_have_text([str(n) for n in range(1, 201)])
    click_button(page, "Show more")
    expect(values(page)).to_have_count(250)
    expect(page.get_by_role("button", name="Show more")).to_be_hidden()


@pytest.mark.parametrize(
    ("locale", "label"), [("pt-BR", "Trem"), ("pt-PT", "Comboio"), ("zh-TW", "火車"), ("de-AT", "Zug"), ("fi", "Train")]
)
def test_labels_follow_the_language_of_the_browser(browser, empty_broker, locale, label):
    labels = '"Comboio"@pt, "Trem"@pt-BR, "火车"@zh-Hans, "火車"@zh-Hant, "Zug"@de-CH, "Train"@en, "Tren"@es'
    insert(empty_broker, f"hq:train a rdfs:Class ; rdfs:label {labels}")
    with open_page(browser, empty_broker.http, f"data?thing={quote(HQ + 'train')}", locale=locale) as page:
        expect(page.locator(".resource-view h2")).to_have_text(label)
        expect(values(page).first).to_have_text(label)
        module = f"{load_page_assets().base_url_path}/editor/dataset_vocabulary.js"
        read_label = "async ([module, iri]) => (await (await import(module)).getVocabulary()).get(iri).label"
        assert page.evaluate(read_label, [module, f"{HQ}train"]) == label
