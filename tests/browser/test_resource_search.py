"""The search for resources in the Data view, and the link to an outside IRI on a resource's page."""

from __future__ import annotations

import unicodedata
from urllib.parse import quote

import httpx
import pytest
from browser.actions import post_update, select_tab
from playwright.sync_api import expect
from pyoxigraph import Literal
from support.pages import until_handled

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)
SPELLINGS = [
    ("Zürich", "ZURICH"),
    ("Tromsø", "tromso"),
    ("Łódź", "lodz"),
    ("Đà_Nẵng", "da_nang"),
    ("Nguyễn", "nguyen"),
    ("İstanbul", "istanbul"),
    ("Diyarbakır", "DIYARBAKIR"),  # noqa: RUF001
    ("Maßstab", "MASSSTAB"),
    ("Ærøskøbing", "aeroskobing"),
    ("Þórshöfn", "thorshofn"),
    ("Οδυσσεύς", "ΟΔΥΣΣΕΥΣ"),
    ("Ἀθῆναι", "αθηναι"),
    ("Пётр", "ПЕТР"),
    ("שָׁלוֹם", "שלום"),
    ("مُحَمَّد", "محمد"),
    ("d’Ivoire", "D'IVOIRE"),  # noqa: RUF001
    ("서울", "서울"),
    ("かがわ", "かがわ"),
    ("𠮷田", "𠮷田"),
]
SPECIAL_TEXTS = [".*", "a|b", "(c", "[d-f]", "^$", "{0}", "g{2}", "\\", "\\u0022", '"}', "'", "<b>&amp;", "+?", "%"]
SPECIAL_NOTES = " ".join(
    f"<urn:n{index}> <urn:note> {Literal(text)} ." for index, text in enumerate([*SPECIAL_TEXTS, "a b c e gg 0"])
)


def replace_data(broker, triples):
    post_update(broker, f"DROP ALL ; INSERT DATA {{ {triples} }}")


@pytest.fixture
def find(call, broker):
    """Return a function that runs one of the search's queries, and returns the IRIs that it finds."""

    def run(builder, text):
        sparql = call("data/resource_search_queries", f"it.{builder}(arguments[0])", text)
        response = httpx.post(f"{broker.http}/query", data={"query": sparql}).raise_for_status()
        return {row["resource"]["value"] for row in response.json()["results"]["bindings"]}

    return run


@pytest.fixture
def page(shared_page):
    shared_page.evaluate("location.hash = 'data'")
    select_tab(shared_page, "Data")
    shared_page.get_by_label("Search data").fill("")
    return shared_page


def search(page, text):
    """Type a text, wait for the end of the search, and return the first cell of each result."""
    page.get_by_label("Search data").fill(text)
    expect(status(page)).not_to_contain_text("Searching")
    return results(page)


def results(page):
    return page.locator(".search-results td:first-child")


def status(page):
    return page.locator(".search-results output")


def list_forms(words):
    return sorted({unicodedata.normalize(form, word) for word in words for form in ("NFC", "NFD")})


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("builder", "template"),
    [
        ("buildLabelQuery", "<{iri}> rdfs:label {literal} ."),
        ("buildLiteralQuery", "GRAPH <urn:graph> {{ <{iri}> <urn:note> {literal} }}"),
        ("buildLocalNameQuery", "<{iri}> a <urn:Place> ."),
    ],
)
def test_each_spelling_of_a_word_finds_all_its_spellings(broker, find, builder, template):
    words = [word for pair in SPELLINGS for word in list_forms(pair)]
    replace_data(broker, " ".join(template.format(iri=f"urn:{quote(word)}", literal=Literal(word)) for word in words))
    for pair in SPELLINGS:
        for typed in list_forms(pair):
            assert find(builder, typed) == {f"urn:{quote(word)}" for word in list_forms(pair)}, typed


def test_local_name_is_found_in_any_encoding_but_its_namespace_is_not(broker, find):
    iris = {f"http://example.org/{name}" for name in ("Zürich", "Z%C3%BCrich", "z%c3%bcrich_%28city%29")}
    replace_data(broker, " ".join(f"<{iri}> a <http://example.org/zurich/Place> ." for iri in iris))
    assert find("buildLocalNameQuery", "zurich") == iris
    assert find("buildLocalNameQuery", "(city)") == {"http://example.org/z%c3%bcrich_%28city%29"}


def test_marks_that_spell_another_word_are_not_ignored(broker, find):
    replace_data(broker, "<urn:key> rdfs:label 'かぎ' . <urn:work> rdfs:label 'काम' . <urn:less> rdfs:label 'कम'")
    assert find("buildLabelQuery", "かき") == set()
    assert find("buildLabelQuery", "कम") == {"urn:less"}
    assert find("buildLabelQuery", "\u0301") == set()


def test_labels_precede_names_and_other_texts_and_the_matching_text_is_shown(page, broker):
    replace_data(
        broker,
        f"""<urn:person> <urn:familyName> "Röntgen" . <urn:rontgen-tube> a <urn:Device> .
        <urn:prize> rdfs:label "The Röntgen prize" .
        <urn:rays> rdfs:label "X-rays"@en, "Röntgenstrahlung"@de ; <urn:note> "Röntgen" .
        <urn:book> <urn:abstract> "{"😀 " * 5000}by RÖNTGEN in 1895{" 😀" * 5000}" .""",
    )
    cells = search(page, "rontgen")
    expect(cells.get_by_role("link")).to_have_text(["X-rays", "The Röntgen prize", "rontgen-tube", "person", "book"])
    expect(cells.locator("mark")).to_have_text(["Röntgen", "Röntgen", "RÖNTGEN"])
    matches = cells.locator(".search-match").all_text_contents()
    assert matches[:2] == ["label: Röntgenstrahlung", "familyName: Röntgen"]
    assert matches[2] == f"abstract: …{' 😀' * 12} by RÖNTGEN in 1895{' 😀' * 24}…"


def test_special_characters_find_only_themselves(broker, find):
    replace_data(broker, SPECIAL_NOTES)
    for typed in SPECIAL_TEXTS:
        expected = {f"urn:n{index}" for index, text in enumerate(SPECIAL_TEXTS) if typed in text}
        assert find("buildLiteralQuery", typed) == expected, typed


def test_typed_text_is_not_read_as_a_pattern_a_query_or_markup(page, broker):
    replace_data(broker, SPECIAL_NOTES)
    for typed in SPECIAL_TEXTS:
        expected = [typed for text in SPECIAL_TEXTS if typed in text]
        expect(search(page, typed).locator("mark")).to_have_text(expected)
        expect(results(page)).to_have_count(len(expected))
        expect(status(page)).not_to_have_class("error")


def test_labels_are_shown_before_other_texts_are_read_and_typing_aborts_that_query(page, broker):
    replace_data(broker, "<urn:a> rdfs:label 'Oslo' . <urn:b> <urn:town> 'Oslo'")
    held_routes, failed_requests = [], []

    def hold_literal_query(route):
        if "?excerpt" in (route.request.post_data or ""):
            held_routes.append(route)
        else:
            route.continue_()

    page.on("requestfailed", lambda request: failed_requests.append(request))  # noqa: PLW0108 - no built-in handlers
    with page.route("**/query", hold_literal_query):
        page.get_by_label("Search data").fill("osl")
        until_handled(page, lambda: held_routes)
        expect(results(page)).to_have_text(["Oslo"])
        page.get_by_label("Search data").fill("oslo")
        until_handled(page, lambda: len(held_routes) == 2 and held_routes[0].request in failed_requests)
        held_routes[1].fulfill(status=504, json={"error_description": "out of time"})
        expect(status(page)).to_have_class("error")
        expect(status(page)).to_contain_text("out of time")
        expect(results(page)).to_have_text(["Oslo"])


def test_search_says_that_it_was_cut_short_if_one_resource_fills_the_rows(page, broker):
    notes = ", ".join(f"'rain {number}'" for number in range(300))
    replace_data(broker, f"<urn:log> <urn:note> {notes} . <urn:other> <urn:note> 'a long note about rain'")
    expect(search(page, "rain")).to_have_count(1)
    expect(status(page)).to_have_class("error")


def test_only_http_and_https_iris_of_other_sites_can_be_opened(page, broker):
    link = page.locator(".resource-iri a")

    def open_resource(iri):
        page.evaluate("hash => { location.hash = hash }", f"data?thing={quote(iri, safe='')}")
        expect(page.locator(".resource-iri code")).to_have_text(iri)

    for iri in ("http://example.org/entity/Q72", "https://example.org/a?b=c&d#e"):
        open_resource(iri)
        expect(link).to_have_attribute("href", iri)
        expect(link).to_have_attribute("target", "_blank")
        expect(link).to_have_attribute("rel", "noopener noreferrer")
    for iri in (
        "urn:a",
        "javascript:void(0)//http://a",
        "data:,a",
        "file:///a",
        "http:a",
        "http://",
        f"{broker.http}/a",
    ):
        open_resource(iri)
        expect(link).to_have_count(0)
