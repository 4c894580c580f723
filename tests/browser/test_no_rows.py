"""The placeholder for empty results, and its diagnosis."""

from __future__ import annotations

import pytest
from browser.actions import PANEL, click_button, post_update, row_count, run_query, select_tab, subscribe
from browser.audit import audit_on_desktop_and_phone
from browser.building import ALL_PREFIXES, CO2_QUERY, load_building
from playwright.sync_api import expect
from support.sparql import Sparql

pytestmark = pytest.mark.slow
EXTRA_DATA = """
    brick:CO2_Sensor rdfs:subClassOf brick:Sensor . hq:value rdfs:subPropertyOf hq:reading .
    brick:hasPoint <http://www.w3.org/2002/07/owl#inverseOf> brick:isPointOf .
    hq:R101 hq:name "Lobby"@en ; hq:seats "12" ; hq:id "143"^^<http://www.w3.org/2001/XMLSchema#long> .
    hq:badge hq:opens 143 . GRAPH hq:energy { hq:meter hq:power 5 }"""


def test_empty_broker_links_to_the_data_view(page, empty_broker):
    run_query(page, CO2_QUERY)
    page.locator(PANEL).get_by_role("link", name="Import data").click()
    expect(page.locator("#panel-data")).to_be_visible()
    post_update(empty_broker, "INSERT DATA { GRAPH <urn:g> { <urn:a> <urn:p> 1 } }")
    select_tab(page, "Query")
    expect(page.get_by_role("button", name="Why no rows?")).to_be_visible()


def test_live_query_shows_counts_and_is_fixed_with_one_click(page, building):
    subscribe(page, CO2_QUERY.replace("hq:value", "hq:Value"))
    click_button(page, "Why no rows?")
    expect(page.locator(".diagnosis td:nth-child(2)")).to_have_text(["24", "72", "0", "72", "72"])
    click_button(page, "Use hq:value")
    expect(row_count(page)).to_have_text("24 rows")


def test_misspelled_property_in_a_path_is_named_before_the_join_that_fails(page, building, axe):
    run_query(page, f"{ALL_PREFIXES} SELECT * {{ hq:R101 brick:isPartOff* ?floor . ?floor a brick:Floor }}")
    click_button(page, "Why no rows?")
    expect(page.locator(".finding h3").first).to_contain_text("brick:isPartOff does not occur")
    audit_on_desktop_and_phone(page, axe, "no-rows-path")
    click_button(page, "Use brick:isPartOf")
    expect(row_count(page)).to_have_text("1 row")


class TestFindings:
    @pytest.fixture(scope="class")
    @classmethod
    def list_findings(cls, broker, call):
        """Load the data once, and return a function that gives the findings for a query without its prefixes."""
        load_building(broker)
        post_update(broker, f"{ALL_PREFIXES} INSERT DATA {{ {EXTRA_DATA} }}")

        def find_reasons(text):
            query = f"# \U0001f321\n{ALL_PREFIXES} PREFIX b: <http://brickschema.org/schema/Brick#> {text}"
            diagnosis = call("diagnosis/diagnose", "it.diagnose(arguments[0], new AbortController().signal)", query)
            assert not diagnosis["problem"]
            return diagnosis["findings"]

        return find_reasons

    @pytest.fixture
    def diagnose(self, list_findings):
        """Return a function that gives the first finding for the body of a SELECT query."""
        return lambda body: list_findings(f"SELECT * {body}")[0]

    @pytest.mark.parametrize(
        ("body", "label"),
        [
            ("{ [] a brick:CO2Sesnor }", "brick:CO2_Sensor"),
            ("{ hq:r101 ?p ?o }", "hq:R101"),
            ("{ ?s brick:value ?v }", "hq:value"),
            ("{ ?s a b:Room ; b:isPartOf ?floor }", "PREFIX b:"),
            ("{ ?s brick:isPointOf/rdfs:lable ?name }", "rdfs:label"),
            ("{ { ?s hq:valeu ?v } UNION { ?s hq:nothing ?v } }", "hq:value"),
            ("{ ?s a brick:CO2_Sensor OPTIONAL { ?s hq:valeu ?v } FILTER(?v > 0) }", "hq:value"),
            ("{ ?s a [] OPTIONAL { ?s hq:valeu ?v } BIND(?v * 2 AS ?w) BIND(?w AS ?x) FILTER(?x > 0) }", "hq:value"),
            ("{ ?a hq:valeu ?v . ?b hq:valeu ?v FILTER EXISTS { ?b hq:valeu [] } }", "hq:value"),
            ("{ ?s a brick:CO2_Sensor FILTER EXISTS { ?s hq:valeu ?v } }", "hq:value"),
            ("{ ?s a brick:CO2_Sensor BIND(EXISTS { ?s hq:valeu ?v } AS ?has) FILTER(?has) }", "hq:value"),
            ("{ { SELECT ?s (MAX(?v) AS ?max) { ?s hq:Value ?v } GROUP BY ?s } }", "hq:value"),
            ("{ hq:R101 brick:isPartOff* ?f . ?f a brick:Floor }", "brick:isPartOf"),
            ("{ hq:co2-101 brick:isPointOf/brick:isPartOff? ?f . ?f a brick:Floor }", "brick:isPartOf"),
            ("{ hq:R101 (brick:isPartOff|^brick:isPartOff)* ?f . ?f a brick:Floor }", "brick:isPartOf"),
            ("{ hq:R101 brick:isPartOff|rdfs:label ?f . ?f a brick:Floor }", "brick:isPartOf"),
            ("{ ?f a brick:Floor FILTER EXISTS { ?r a brick:Room ; brick:isPartOff* ?f } }", "brick:isPartOf"),
            ("{ ?f a brick:Floor . hq:r101 brick:isPartOf* ?f }", "hq:R101"),
            ("{ VALUES ?s { hq:r101 } ?s a brick:Room }", "hq:R101"),
            ("{ ?s a brick:Room FILTER(?s = hq:r101) }", "hq:R101"),
            ("{ ?s a ?class FILTER(?class IN (brick:Rooom)) }", "brick:Room"),
            ("{ ?s hq:power ?graph # comment\n}", "named graphs"),
            ("{ GRAPH hq:water { ?s hq:power ?v } }", "hq:energy"),
            ("{ GRAPH ?g { ?s hq:value ?v } }", "default graph"),
            ("{ ?s hq:name 'Lobby'@de }", '"Lobby"@en'),
            ("{ ?s hq:seats 12 }", '"12"'),
            ("{ ?s hq:id 143 }", '"143"^^xsd:long'),
            ("{ ?s a brick:Sensor }", "path"),
            ("{ ?s hq:reading ?v }", "path"),
            ("{ ?room brick:hasPoint ?s }", "path"),
            ("{ ?room a brick:Room ; brick:isPointOf ?s }", "^brick:isPointOf"),
        ],
    )
    def test_suggested_fix_has_rows(self, diagnose, broker, body, label):
        fix = diagnose(body)["fixes"][0]
        assert label in fix["label"]
        with Sparql(broker.http) as client:
            assert client.rows(fix["sparql"])

    @pytest.mark.parametrize(
        ("body", "expected"),
        [
            ("{ ?s a brick:Sensor }", "inference.rules"),
            ("{ FILTER(?v > 5000) ?s hq:value ?v OPTIONAL { ?s hq:nothing ?x } }", "FILTER(?v > 5000)"),
            ("{ ?s hq:seats ?v FILTER(?v > 5) }", "strings instead of numbers"),
            ("{ ?s hq:value ?v { FILTER(?v > 5) } }", "FILTER"),
            ("{ ?s hq:value ?v FILTER(?w > 5) }", "?w never"),
            ("{ ?s a brick:Room ; hq:value ?v }", "join with ?s hq:value ?v"),
            ("{ ?s hq:id 143 }", "datatype"),
            ("{ ?badge hq:opens ?id . ?room hq:id ?id }", "datatype"),
            ("{ VALUES ?id { 143 } ?room hq:id ?id }", "datatype"),
            ("{ ?s hq:value ?v MINUS { ?s hq:time ?t } }", "MINUS"),
            ("{ ?s hq:value ?v } OFFSET 100", "OFFSET"),
            ("FROM hq:energy { ?s hq:value ?v }", "FROM"),
        ],
    )
    def test_finding_names_the_reason(self, diagnose, body, expected):
        finding = diagnose(body)
        assert expected in finding["title"] + finding["text"]

    @pytest.mark.parametrize(
        ("query", "names"),
        [
            ("DESCRIBE hq:r101", ["hq:r101"]),
            ("DESCRIBE ?f { ?s a brick:Room OPTIONAL { ?s brick:isPartOff ?f } }", ["brick:isPartOff"]),
            ("CONSTRUCT { ?s hq:new ?v } { ?s a brick:Room OPTIONAL { ?s hq:valeu ?v } }", ["hq:valeu"]),
            ("CONSTRUCT WHERE { hq:r101 hq:valeu ?v }", ["hq:valeu", "hq:r101"]),
            ("SELECT * { ?s a brick:Room FILTER NOT EXISTS { ?s hq:valeu* ?v } }", ["hq:valeu"]),
            ("SELECT * { ?s a brick:Room MINUS { ?s a [] OPTIONAL { ?s hq:valeu ?v } } }", ["hq:valeu"]),
            ("SELECT * { ?s hq:value ?v FILTER(DATATYPE(?v) = hq:type) }", []),
            ("SELECT * { GRAPH ?g { ?s ?p ?o } FILTER(?g = hq:energy && ?p = hq:power && ?o > 5) }", []),
            ("SELECT * { ?s a brick:Room FILTER(!(?s = hq:attic) && ?s != hq:cellar) } LIMIT 0", []),
            ("SELECT * { ?s hq:reading ?v }", []),  # needs inference
        ],
    )
    def test_findings_name_exactly_the_iris_that_the_data_lacks(self, list_findings, query, names):
        titles = [finding["title"] for finding in list_findings(query)]
        assert [title.split()[0] for title in titles if "does not occur" in title] == names
