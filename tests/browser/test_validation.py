"""Validation in the web interface: its view, a resource's page, refused updates and Operations."""

from __future__ import annotations

import json
import re
from contextlib import contextmanager
from urllib.parse import quote

import httpx
import pytest
from browser.actions import choose_file, click_button, post_update, row_count, select_tab, send_update
from browser.audit import find_violations, save_screenshots
from playwright.sync_api import expect
from support.building import SODA, find_soda_hall_files
from support.pages import open_page
from support.running import RunningBroker
from support.secured import PERMISSIONS, SecuredBroker
from support.stores import EX
from support.validation import PROLOGUE, SENSOR_SHAPE, write_shapes
from support.waiting import wait_until

from triplewire.broker.values.namespaces import SHACL

pytestmark = pytest.mark.slow
PHONE = {"width": 375, "height": 720}
NORTH = f"{EX}site/north"
MARKUP = '<img src=x onerror="alert(1)"> \\ } #'
SHAPES = f"""
:SensorShape sh:targetClass :Sensor ;
  sh:property [ sh:path :in ; sh:class :Room ; sh:message "A sensor must be in a room" ] ;
  sh:property [ sh:path rdfs:label ; sh:minCount 1 ; sh:severity sh:Warning ;
                sh:message "A sensor needs a label"@en, "Ein Sensor braucht einen Namen"@de ] ;
  sh:property [ sh:path :serial ; sh:maxCount 1 ; sh:severity sh:Info ] .
:RoomShape sh:targetClass :Room ;
  sh:property [ sh:path [ sh:inversePath :in ] ; sh:class :Sensor ; sh:message "A room has only sensors" ] .
:OddShape sh:targetClass :Odd ;
  sh:property [ sh:path :a ; sh:minCount 1 ; sh:message "" ] ;
  sh:property [ sh:path (:a :b) ; sh:minCount 1 ; sh:severity :Remark ; sh:message {json.dumps(MARKUP)} ] .
"""
DATA = f"""
:kitchen a :Room ; rdfs:label "Kitchen" . :chair :in :kitchen .
:t1 a :Sensor ; rdfs:label "Thermometer" ; :in :kitchen, :garden ; :serial "A-17", "B-4" .
:t2 a :Sensor ; :in :roof .
:shed :has [ a :Sensor ; rdfs:label "Spare" ; :in :box ] .
GRAPH <{NORTH}> {{ :t3 a :Probe ; rdfs:label "North probe" ; :in :cellar }}
:Probe rdfs:subClassOf :Sensor .
"""


@contextmanager
def run_broker(*settings):
    running = RunningBroker.start(*(f"--set={setting}" for setting in settings))
    try:
        yield running
    finally:
        running.stop()


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """Start a broker that validates and infers in all graphs."""
    shapes = write_shapes(tmp_path_factory.mktemp("shapes"), SHAPES)
    with run_broker(
        f"validation.shapes={shapes}", "validation.graphs=*", "inference.rules=rdfs-plus", f"inference.graphs={NORTH}"
    ) as running:
        yield running


@pytest.fixture
def page(shared_page, broker):
    """Return a newly loaded page on the Validation tab, with DATA as the dataset."""
    update(broker, f"DROP ALL ; INSERT DATA {{ {DATA} }}")
    shared_page.goto(f"{broker.http}/#validation")
    shared_page.reload()
    expect(totals(shared_page)).to_have_text(["5 violations", "1 warning", "1 info"])
    return shared_page


def update(broker, sparql):
    post_update(broker, PROLOGUE + sparql)


def totals(page):
    return page.locator(".validation-totals .badge")


def messages(page):
    return page.locator(".message-group .result-message")


def open_group(page, message):
    group = page.locator(".message-group", has=page.get_by_text(message, exact=True))
    group.locator("summary").click()
    expect(group.locator(".grid")).to_be_visible()
    return group


def rows(container):
    return container.locator(".grid tbody tr:not(.gap)")


def open_resource(page, iri):
    page.evaluate("hash => { location.hash = hash }", f"#data?thing={quote(iri, safe='')}")


def list_evaluations(broker):
    return [entry["evaluation"] for entry in httpx.get(f"{broker.http}/subscriptions").json()["subscriptions"]]


def record_frames(page, event):
    """Return a list that collects the frames of the WebSockets that the page opens from now on."""
    frames = []

    def record(frame):  # Playwright does not accept a built-in method as a handler
        frames.append(frame)

    page.on("websocket", lambda socket: socket.on(event, record))
    return frames


def audit(page, axe, name):
    """Check the page with axe-core, and that nothing sticks out, on a desktop and on a phone."""
    desktop = page.viewport_size
    for size, suffix in ((desktop, ""), (PHONE, "-phone")):
        page.set_viewport_size(size)
        save_screenshots(page, f"validation-{name}{suffix}")
        assert find_violations(page, axe) == []
        assert page.locator("main > section:not([hidden])").evaluate("node => node.scrollWidth <= node.clientWidth")
    page.set_viewport_size(desktop)


def test_results_are_grouped_by_message_with_the_worst_severity_first(page, axe):
    expect(page.locator(".message-group summary")).to_have_text(
        [
            "ViolationA room has only sensors1 result",
            "ViolationA sensor must be in a room4 results",
            "WarningA sensor needs a label1 result",
            re.compile(r"Info.*serial.*1 result"),
        ]
    )
    expect(rows(open_group(page, "A room has only sensors"))).to_have_text(["Kitcheninverse of inchair"])
    expect(rows(open_group(page, "A sensor must be in a room"))).to_have_text(
        ["SpareinboxDefault", "ThermometeringardenDefault", "t2inroofDefault", "North probeincellarnorth"]
    )
    audit(page, axe, "report")


def test_groups_and_their_rows_follow_updates_incrementally(page, broker, axe):
    group = open_group(page, "A sensor must be in a room")
    update(broker, "DELETE DATA { :t1 :in :garden . :chair :in :kitchen } ; INSERT DATA { :t2 :in :attic, :porch }")
    expect(rows(group)).to_have_count(5)
    expect(group).not_to_contain_text("garden")
    expect(group.locator(".result-count")).to_have_text("5 results")
    expect(messages(page)).to_have_count(3)
    expect(group.locator("summary")).to_be_focused()
    evaluations = list_evaluations(broker)
    assert len(evaluations) == 6
    assert not any(evaluation.startswith("full") for evaluation in evaluations)

    update(broker, "DROP ALL")
    expect(page.get_by_role("heading", name="The data is valid")).to_be_visible()
    expect(totals(page)).to_have_count(0)
    audit(page, axe, "valid")
    select_tab(page, "Update")
    wait_until(lambda: not list_evaluations(broker))


def test_result_links_to_its_resource_and_back_keeps_the_group_open(page):
    open_group(page, "A sensor must be in a room").get_by_role("link", name="Thermometer").click()
    expect(page.locator(".resource-view h2")).to_have_text("Thermometer")
    page.go_back()
    expect(rows(page.locator(".validation-view"))).to_have_count(4)
    page.get_by_role("link", name="Open as query").click()
    expect(row_count(page)).to_contain_text("4 rows")


def test_report_of_one_graph_can_be_selected_and_ends_with_that_graph(page, broker):
    select = page.locator("#validated-graph")
    expect(select.locator("option")).to_have_text(["All graphs", "Default graph", NORTH])
    select.select_option(label="Default graph")
    expect(totals(page)).to_have_text(["4 violations", "1 warning", "1 info"])
    select.select_option(label=NORTH)
    page.reload()
    expect(totals(page)).to_have_text(["1 violation"])
    expect(rows(open_group(page, "A sensor must be in a room"))).to_have_text(["North probeincellarnorth"])
    update(broker, f"DROP GRAPH <{NORTH}>")
    expect(page.get_by_role("heading", name="No report")).to_be_visible()


def test_blank_focus_node_shows_its_triples(page, axe):
    click_button(open_group(page, "A sensor must be in a room"), "Spare")
    dialog = page.get_by_role("dialog")
    expect(dialog.locator("tbody tr")).to_have_text(
        ["shedhasThis node", "This nodeinbox", "This nodetypeSensor", "This nodelabelSpare"]
    )
    audit(page, axe, "blank-node")
    dialog.get_by_role("link", name="shed").click()
    expect(page.locator(".resource-view h2")).to_have_text("shed")


def test_end_of_a_long_name_is_visible_on_a_phone(browser, broker):
    update(broker, "DROP ALL ; INSERT DATA { :temperature_sensor_of_hvac_zone_R452 a :Odd }")
    with open_page(browser, broker.http, "validation", viewport=PHONE) as page:
        group = open_group(page, MARKUP)
        expect(rows(group).get_by_text("ne_R452", exact=True)).to_be_in_viewport(ratio=1)
        expect(rows(group).locator("code")).to_be_in_viewport(ratio=1)


def test_empty_message_custom_severity_and_markup_are_shown_as_text(page, broker):
    update(broker, "DROP ALL ; INSERT DATA { :odd a :Odd }")
    expect(messages(page)).to_have_text(["No message", MARKUP])
    expect(totals(page)).to_have_text(["1 violation", "Remark: 1 result"])
    expect(rows(open_group(page, "No message"))).to_have_text(["odda"])
    expect(rows(open_group(page, MARKUP))).to_have_text(["odd:a/:b"])
    open_resource(page, f"{EX}odd")
    expect(page.locator(".resource-validation .result-message")).to_have_text(["No message", MARKUP])
    expect(page.locator(".resource-validation code")).to_have_text([":a/:b"])
    expect(page.locator("main img")).to_have_count(0)


@pytest.mark.usefixtures("page")
def test_message_is_in_the_language_of_the_browser(browser, broker):
    with open_page(browser, broker.http, "validation", locale="de-DE") as page:
        expect(messages(page)).to_have_count(4)
        expect(messages(page).nth(2)).to_have_text("Ein Sensor braucht einen Namen")
        open_resource(page, f"{EX}t2")
        expect(page.locator(".resource-validation .result-message")).to_have_text(
            ["A sensor must be in a room", "Ein Sensor braucht einen Namen"]
        )


def test_resource_page_lists_its_results_and_marks_the_triples_at_fault(page, broker, axe):
    open_resource(page, f"{EX}t1")
    marked_rows = page.locator(".resource-triples tr:has(.severity)")
    expect(page.locator(".resource-validation .severity")).to_have_text(["Violation", "Info"])
    expect(marked_rows).to_have_text(["inViolationgarden", "serialInfoA-17", "serialInfoB-4"])
    audit(page, axe, "resource")
    assert not any(evaluation.startswith("full") for evaluation in list_evaluations(broker))

    update(broker, 'INSERT DATA { :garden a :Room } ; DELETE DATA { :t1 :serial "B-4" }')
    expect(page.locator(".resource-validation")).to_be_hidden()
    expect(marked_rows).to_have_count(0)
    open_resource(page, f"{EX}kitchen")
    expect(marked_rows).to_have_text(["chairinViolation"])
    open_resource(page, f"{EX}t3")
    expect(marked_rows).to_have_text(["inViolationcellarnorth"])


def test_reports_and_inferred_graphs_are_not_shown_as_data(page, broker):
    update(broker, "INSERT DATA { GRAPH <urn:triplewire:reports> { :own :p 1 } }")
    select_tab(page, "Data")
    expect(page.locator("#graph option")).to_have_text(["All graphs", "Default graph", NORTH, "urn:triplewire:reports"])
    page.get_by_label("Search data").fill("ValidationResult")
    expect(page.locator(".search-results")).to_contain_text("No label")
    open_resource(page, f"{EX}t3")
    properties, references = page.locator(".resource-triples").all()
    expect(rows(properties).filter(has_text="Sensor")).to_have_text(["typeSensorinferrednorth"])
    expect(references).to_contain_text("No references")

    update(broker, "DROP ALL")
    page.get_by_role("link", name="All data").click()
    expect(page.locator(".welcome")).to_be_visible()


def test_refused_update_lists_its_violations_and_operations_counts_it(browser, tmp_path, axe):
    shapes = write_shapes(tmp_path, SHAPES + ':Skipped sh:targetClass :Sensor ; sh:sparql [ sh:select "" ] .')
    settings = ("validation.graphs=*", "validation.refuse=true", "validation.skip_unsupported=true")
    with (
        run_broker(f"validation.shapes={shapes}", *settings) as broker,
        open_page(browser, broker.http, expected=("Failed to load resource",)) as page,
    ):
        quads = f":t1 a :Sensor ; :in :garden . GRAPH <{NORTH}> {{ [] a :Sensor ; :in 7 }}"
        invalid = f"PREFIX : <{EX}>\nINSERT DATA {{ {quads} }}"
        send_update(page, invalid)
        violations = page.locator(".update-view .refusal li")
        expect(violations).to_have_count(2)
        assert sorted(violation.locator("dd").all_inner_texts() for violation in violations.all()) == [
            ["Blank node", "in", "7", "north"],
            ["t1", "in", "garden"],
        ]
        expect(violations.locator(".result-message")).to_have_text(["A sensor must be in a room"] * 2)
        audit(page, axe, "refusal")
        send_update(page, f"INSERT DATA {{ <{EX}t1> a <{EX}Sensor> }}")
        expect(page.locator("#update-status")).to_contain_text("Done")
        expect(violations).to_have_count(0)

        select_tab(page, "JSAP")
        choose_file(page, "jsap-file", "sensors.jsap", json.dumps({"updates": {"ADD": {"sparql": invalid}}}))
        form = page.get_by_role("form", name="Update ADD")
        click_button(form, "Send")
        expect(form.locator(".refusal li")).to_have_count(2)
        audit(page, axe, "jsap")

        select_tab(page, "Operations")
        summary = page.locator("#validation-summary")
        expect(summary.locator("dd")).to_have_text(["0", "1", "1", "2", "0", re.compile("s$")])
        summary.scroll_into_view_if_needed()
        audit(page, axe, "operations")
        summary.get_by_role("button", name="skipped").click()
        expect(page.get_by_role("dialog")).to_contain_text("sparql")


def test_client_sees_only_the_reports_that_it_may_read(browser, tmp_path):
    settings = (f"validation.shapes={write_shapes(tmp_path, SENSOR_SHAPE)}", "validation.graphs=http://localhost/*")
    permissions = PERMISSIONS.replace('read = ["http://localhost/g"]', 'read = ["default", "http://localhost/g"]')
    with (
        SecuredBroker(tmp_path, *settings, permissions=permissions) as secured,
        open_page(
            browser, secured.running.https, "validation", expected=("Failed to load",), ignore_https_errors=True
        ) as page,
    ):
        hidden = ":t1 a :Sensor . GRAPH <http://localhost/hidden> { :t2 a :Sensor }"
        secured.update(f"{PROLOGUE} INSERT DATA {{ {hidden} }}").raise_for_status()
        page.get_by_label("Client ID").fill("some")
        page.get_by_label("Secret", exact=True).fill(secured.secret("some"))
        click_button(page, "Log in")
        expect(page.get_by_role("heading", name="No report")).to_be_visible()

        secured.update(
            f"{PROLOGUE} INSERT DATA {{ GRAPH <http://localhost/g> {{ :t3 a :Sensor }} }}"
        ).raise_for_status()
        expect(totals(page)).to_have_text(["1 violation"])
        expect(page.locator("#validated-graph option")).to_have_text(["All graphs", "http://localhost/g"])
        click_button(page, "Log out")
        expect(page.get_by_label("Client ID")).to_be_visible()
        expect(messages(page)).to_have_count(0)


def test_broker_without_validation_is_never_asked_for_a_report(browser, fresh_broker):
    update(fresh_broker, "INSERT DATA { :t1 a :Sensor }")
    with open_page(browser, fresh_broker.http, "update") as page:
        requests = record_frames(page, "framesent")
        page.on("request", lambda request: requests.append(request.post_data or ""))
        open_resource(page, f"{EX}t1")
        expect(rows(page.locator(".resource-view"))).to_have_text(["typeSensor"])
        expect(page.locator(".resource-validation")).to_be_hidden()
        select_tab(page, "Operations")
        expect(page.locator(".operations .cards dd").first).not_to_be_empty()
        expect(page.locator("#validation-summary")).to_be_hidden()
        expect(page.get_by_role("tab", name="Validation")).to_have_count(0)
        assert any('"subscribe"' in request for request in requests)
        assert not any(SHACL in request for request in requests)


def test_many_messages_are_shown_a_page_at_a_time(browser, tmp_path):
    shapes = "".join(f":S{n} sh:targetNode :t1 ; sh:property [ sh:path :p{n} ; sh:minCount 1 ] ." for n in range(130))
    with (
        run_broker(f"validation.shapes={write_shapes(tmp_path, shapes)}") as broker,
        open_page(browser, broker.http, "validation") as page,
    ):
        expect(messages(page)).to_have_count(100)
        click_button(page, "Show more messages")
        expect(messages(page)).to_have_count(130)
        open_resource(page, f"{EX}t1")
        expect(page.locator(".resource-validation li")).to_have_count(50)


@pytest.mark.timeout(600)
def test_report_with_100_000_results_sends_and_renders_few_rows(browser, tmp_path):
    with (
        run_broker(f"validation.shapes={write_shapes(tmp_path, SENSOR_SHAPE)}") as broker,
        open_page(browser, broker.http, "update") as page,
    ):
        for start in range(0, 100_000, 10_000):
            sensors = " ".join(f":t{number} a :Sensor ." for number in range(start, start + 10_000))
            httpx.post(
                f"{broker.http}/update", data={"update": f"{PROLOGUE} INSERT DATA {{ {sensors} }}"}
            ).raise_for_status()
        frames = record_frames(page, "framereceived")
        select_tab(page, "Validation")
        expect(totals(page)).to_have_text(["100,000 violations"])
        group = open_group(page, messages(page).inner_text())
        expect(group.locator("table")).to_have_attribute("aria-rowcount", "1001")
        assert page.locator(".validation-view *").count() < 300
        assert sum(frame.count("urn:triplewire:result:") for frame in frames) == 1000

        update(broker, "DELETE DATA { :t0 a :Sensor }")
        expect(totals(page)).to_have_text(["99,999 violations"])
        expect(rows(group).first).to_have_text("t1in")
        select_tab(page, "Data")
        expect(page.locator(".count-table").first).to_contain_text("99,999")
        expect(page.locator("#graph")).to_be_hidden()


@pytest.mark.interop
@pytest.mark.timeout(600)
def test_soda_hall_shows_the_violations_of_brick(browser, axe):
    schema, building = find_soda_hall_files()
    with (
        run_broker(f"validation.shapes={schema}", "validation.skip_unsupported=true") as broker,
        open_page(browser, broker.http, "update") as page,
    ):
        for path in (schema, building):
            httpx.post(
                f"{broker.http}/rdf-graph-store?default",
                content=path.read_bytes(),
                headers={"Content-Type": "text/turtle"},
                timeout=300,
            ).raise_for_status()
        wait_until(lambda: not httpx.get(f"{broker.http}/health").json()["validation"]["queries_pending"], 300)
        violation_count = httpx.get(f"{broker.http}/health").json()["validation"]["violations"]
        select_tab(page, "Validation")
        expect(totals(page).first).to_have_text(f"{violation_count} violations")
        summaries = page.locator(".message-group summary:has(.error)")
        expect(summaries.first).to_be_visible()  # the messages have their own subscription, and `all` does not wait
        for summary in summaries.all():
            summary.click()
        link = page.locator(f'.message-group td:first-child a[title^="{SODA}"]').first
        expect(link).to_be_visible()
        audit(page, axe, "soda-hall")
        link.click()
        expect(page.locator(".resource-triples .severity").first).to_be_visible()
        save_screenshots(page, "validation-soda-hall-resource")


def test_incomplete_report_without_results_is_not_shown_as_valid(browser, tmp_path):
    shapes = write_shapes(tmp_path, ":S sh:targetClass :Sensor ; sh:nodeKind sh:IRI ; sh:noSuchConstraint 1 .")
    with (
        run_broker(f"validation.shapes={shapes}", "validation.skip_unsupported=true") as broker,
        open_page(browser, broker.http, "validation") as page,
    ):
        expect(page.locator(".validation-view .notice.warning")).to_be_visible()
        expect(page.get_by_text("The data is valid")).to_be_hidden()
