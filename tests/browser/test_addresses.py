"""A view's state is in its address, and what was deleted or may no longer be read leaves the screen."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta

import pytest
from browser.actions import click_button, post_update, result_cells, run_query, select_tab, select_view
from browser.audit import audit_on_desktop_and_phone
from playwright.sync_api import expect
from support.pages import open_page
from support.reloading import ReloadableBroker
from support.secured import SecuredBroker

pytestmark = pytest.mark.slow
HISTORY = {
    "query": "SELECT * { ?reading :of ?sensor ; :property ?property ; :at ?time ; :value ?value }",
    "key": ["sensor", "property"],
    "time": "time",
    "value": "value",
}
LABEL = "<http://www.w3.org/2000/01/rdf-schema#label>"
CHOICES = {"Quantity": "power", "Aggregate": "Maximum", "Interval": "Per day", "Draw as": "Bars"}


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """Start a broker with a history of two quantities of three sensors in two areas."""
    folder = tmp_path_factory.mktemp("addresses")
    broker = ReloadableBroker(folder / "broker.toml", "--data", folder / "data", history={"readings": HISTORY})
    time = (datetime.now(UTC) - timedelta(hours=1)).isoformat()
    keys = [("a", "heat"), ("b", "heat"), ("c", "heat"), ("a", "power"), ("b", "power")]
    readings = [f'[] :of :{key} ; :property :{name} ; :at "{time}"^^xsd:dateTime ; :value 5 .' for key, name in keys]
    areas = ":a :area :north . :b :area :north . :c :area :south ."
    post_update(broker, f"INSERT DATA {{ {' '.join(readings)} {areas} GRAPH <urn:g> {{ :a {LABEL} 'Boiler' }} }}")
    yield broker
    assert broker.running.stop() == 0


def read_choices(page):
    """Return the selected options and the checked keys of a history's page, once it has its chart."""
    expect(page.locator(".history-view .tile[data-state=live]")).to_be_visible()
    return page.locator(".history-view").evaluate(
        """view => [...view.querySelectorAll(".card :checked, .tile h3")].map(
            node => node.type === "checkbox" ? node.value : node.textContent)"""
    )


def test_history_keeps_its_choices_after_a_reload_after_back_and_in_a_link(browser, broker, axe):
    with open_page(browser, broker.http, "data?history=readings") as page:
        defaults = read_choices(page)
        for label, text in CHOICES.items():
            page.get_by_label(label, exact=True).select_option(label=text)
        page.get_by_label("Time range").select_option("PT24H")
        expect(page.get_by_label("Group by").locator("option").nth(1)).to_be_attached()
        page.get_by_label("Group by").select_option(index=1)
        choices = read_choices(page)
        assert choices != defaults
        page.reload()
        assert read_choices(page) == choices
        audit_on_desktop_and_phone(page, axe, "history-choices")
        select_tab(page, "Query")
        page.go_back()
        assert read_choices(page) == choices
        page.get_by_label("Quantity").select_option(label="All")
        choices = read_choices(page)
        with open_page(browser, broker.http, page.url.partition("#")[2]) as other_page:
            assert read_choices(other_page) == choices
        page.goto(f"{broker.http}/#data?history=readings&aggregate=best")
        expect(page.locator(".history-view > .notice")).to_contain_text("best")
        assert read_choices(page) == defaults


def search_results(page):
    return page.get_by_role("table", name="Search results").locator("tbody tr")


def test_search_and_graph_return_after_back_and_after_a_reload(browser, broker):
    with open_page(browser, broker.http, "data") as page:
        page.get_by_label("Graph", exact=True).select_option("urn:g")
        page.get_by_label("Search data").fill("boil")
        search_results(page).get_by_role("link", name="Boiler").click()
        expect(page.get_by_role("heading", name="Boiler")).to_be_visible()
        for come_back in (page.go_back, page.reload):
            come_back()
            expect(page.get_by_label("Search data")).to_have_value("boil")
            expect(search_results(page)).to_have_count(1)
        page.get_by_label("Search data").fill("")
        expect(page.get_by_label("Graph", exact=True)).to_have_value("urn:g")
        expect(page).to_have_url(re.compile(r"#data\?graph=urn%3Ag$"))


def test_search_in_rows_returns_after_a_reload_and_ends_with_its_query(browser, broker):
    query = f"SELECT ?n {{ VALUES ?n {{ {' '.join(map(str, range(10, 22)))} }} }}"
    with open_page(browser, broker.http, "query") as page:
        run_query(page, query)
        page.get_by_label("Search rows").first.fill("17")
        page.reload()
        expect(result_cells(page)).to_have_text(["17"])
        expect(page).to_have_url(re.compile("&search=17$"))
        run_query(page, "SELECT (5 AS ?other) {}")
        expect(result_cells(page)).to_have_text(["5"])
        assert "search" not in page.url


def test_device_search_and_the_charts_of_a_resource_return_after_a_reload(browser, broker):
    sosa = "http://www.w3.org/ns/sosa/"
    triples = [
        f"""[] <{sosa}madeBySensor> :a ; <{sosa}observedProperty> :{name} ; <{sosa}hasSimpleResult> {day} ;
            <{sosa}resultTime> "2020-05-0{day}T00:00:00Z"^^xsd:dateTime ."""
        for name in ("flow", "speed")
        for day in (1, 2)
    ]
    reading = ":property :level ; :value 1 ; :time 0"
    triples += [f":{name} :reading :{name}1 . :{name}1 {reading} ." for name in ("left", "right")]
    post_update(broker, f"INSERT DATA {{ {' '.join(triples)} }}")
    with open_page(browser, broker.http, "data") as page:
        page.get_by_label("Search devices").fill("left")
        page.reload()
        expect(page.get_by_role("table", name="List of devices").get_by_role("link")).to_have_text(["left"])

        page.get_by_label("Search data").fill("Boiler")
        search_results(page).get_by_role("link", name="Boiler").click()
        click_button(page, "Show the observations in the dataset")
        choices = [("History: readings", "power", "24 hours"), ("Observations in the dataset", "speed", "7 days")]
        for title, series, period in choices:
            card = page.get_by_role("region", name=title)
            card.get_by_role("combobox").select_option(label=series)
            click_button(card, period)
        page.reload()
        for title, series, period in choices:
            card = page.get_by_role("region", name=title)
            expect(card.locator("option:checked")).to_have_text(series)
            expect(card.get_by_role("group", name="Period").get_by_role("button", pressed=True)).to_have_text(period)
        expect(card).to_contain_text("No readings in this period")


def test_chart_that_gets_no_new_rows_loses_a_deleted_label(browser, broker):
    post_update(broker, f"INSERT DATA {{ <urn:mixer> {LABEL} 'Old mixer' }}")
    with open_page(browser, broker.http, "query") as page:
        page.clock.install()
        page.reload()
        run_query(page, "SELECT * { VALUES (?thing ?speed) { (<urn:mixer> 1) (<urn:press> 2) } }")
        select_view(page, "Chart")
        expect(page.locator(".drawing:visible")).to_contain_text("Old mixer")
        post_update(broker, "DELETE WHERE { <urn:mixer> ?p ?o }")
        page.clock.fast_forward("05:00")
        expect(page.locator(".drawing:visible")).not_to_contain_text("Old")
        expect(page.locator(".drawing:visible")).to_contain_text("mixer")


def test_deleted_label_and_search_result_leave_the_screen(browser, broker):
    labels = f"<urn:pump> {LABEL} 'Old pump' . <urn:fan> {LABEL} 'Old fan' . <urn:valve> {LABEL} 'Old valve'"
    post_update(broker, f"INSERT DATA {{ {labels} . <urn:fan> a :Fan }}")
    with open_page(browser, broker.http, "data?thing=urn:fan") as page:
        page.clock.install()
        page.reload()
        expect(page.get_by_role("table", name="Properties")).to_contain_text("Old fan")
        expect(page.locator(".resource-view h2")).to_have_text("Old fan")
        post_update(broker, f"DELETE WHERE {{ <urn:fan> {LABEL} ?label }}")
        expect(page.locator(".resource-view h2")).to_have_text("fan")

        page.goto(f"{broker.http}/#data?search=old")
        expect(page.locator(".search-results output")).to_have_text("2 results")
        post_update(broker, "DELETE WHERE { <urn:valve> ?p ?o }")
        page.clock.fast_forward("05:00")
        expect(search_results(page)).to_have_count(1)

        run_query(page, "SELECT (<urn:pump> AS ?thing) {}")
        expect(result_cells(page)).to_have_text(["Old pump"])
        post_update(broker, "DELETE WHERE { <urn:pump> ?p ?o }")
        page.clock.fast_forward("05:00")
        expect(result_cells(page)).to_have_text(["pump"])


def test_withdrawn_graph_leaves_the_screen_and_the_user_stays_in_the_view(browser, tmp_path):
    permissions = """[clients.all]\nscopes = ["update"]\nread = ["*"]\nwrite = ["*"]
        [clients.ann]\nscopes = ["query", "subscribe"]\nread = ["urn:open", "urn:closed"]"""
    data = f"""INSERT DATA {{ GRAPH <urn:open> {{ <urn:a> <urn:note> 'pump one' }}
        GRAPH <urn:closed> {{ <urn:a> {LABEL} 'secret name' . <urn:b> <urn:note> 'secret pump' }} }}"""
    with SecuredBroker(tmp_path, permissions=permissions) as secured:
        secured.update(data).raise_for_status()
        url = secured.running.https
        with open_page(
            browser, url, "data?search=pump", expected=("Failed to load",), ignore_https_errors=True
        ) as page:
            page.get_by_label("Client ID").fill("ann")
            page.get_by_label("Secret", exact=True).fill(secured.secret("ann"))
            click_button(page, "Log in")
            expect(search_results(page)).to_contain_text(["secret name", "secret pump"])
            run_query(page, "SELECT ?note { GRAPH ?g { <urn:b> <urn:note> ?note } }")
            expect(result_cells(page)).to_have_text(["secret pump"])
            page.go_back()
            secured.permissions.write_text(permissions.replace(', "urn:closed"', ""))
            with page.expect_event("load"):
                secured.http.post("/reload", headers=secured.owner_headers()).raise_for_status()
                page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")  # skips the wait for a check
            expect(search_results(page)).to_contain_text(["pump one"])
            expect(page.locator(".search-results output")).to_have_text("1 result")
            assert not re.search("secret (name|pump)", page.content())
