"""The Triggers section of the Operations view."""

from __future__ import annotations

import pytest
from browser.actions import click_button, post_update
from browser.audit import audit_on_desktop_and_phone
from playwright.sync_api import expect
from support.pages import open_page
from support.running import RunningBroker

pytestmark = pytest.mark.slow
PREFIX = "PREFIX ex: <http://example.org/>\n"
ALARM = f"""{PREFIX}INSERT {{ ?room ex:alarm ?note ; ex:since ?now }}
WHERE {{
  ?room ex:temperature ?t ; ex:note ?note .
  FILTER(?t > 26)
  FILTER NOT EXISTS {{ ?room ex:since ?earlier }}
  BIND(NOW() AS ?now)
}}"""
CLEAR = f"""{PREFIX}DELETE {{ ?room ex:alarm ?note ; ex:since ?since }}
WHERE {{
  ?room ex:temperature ?t ; ex:alarm ?note ; ex:since ?since .
  FILTER(?t < 25)
}}"""
LOOP = (
    f"{PREFIX}DELETE {{ ?s ex:n ?n }} INSERT {{ ?s ex:n ?m }} WHERE {{ ?s ex:n ?n BIND(?n + 1 AS ?m) }} # <b>bold</b>"
)


@pytest.fixture
def automated_broker():
    updates = {"alarm": ALARM, "clear": CLEAR, "loop": LOOP}
    running = RunningBroker.start(*(f"--set=triggers.{name}.update={text}" for name, text in updates.items()))
    yield running
    running.stop()


def measure(broker, room, temperature, note="Too warm"):
    post_update(
        broker,
        f"""{PREFIX}DELETE WHERE {{ ex:{room} ex:temperature ?t }} ;
        INSERT DATA {{ ex:{room} ex:temperature {temperature} ; ex:note "{note}" }}""",
    )


def runs(page, name):
    return page.get_by_role("region", name=f"Trigger {name}").get_by_role("listitem")


def test_overview_leads_to_the_text_and_the_latest_runs_of_a_trigger(browser, automated_broker, axe):
    broker = automated_broker
    with open_page(browser, broker.http, "operations", viewport={"width": 1280, "height": 800}) as page:
        page.get_by_role("link", name="alarm", exact=True).click()
        card = page.get_by_role("region", name="Trigger alarm")
        expect(card).to_be_focused()
        expect(card.locator("pre")).to_have_text(ALARM)
        expect(card).to_contain_text("None since")
        for room, temperature in (("kitchen", 28), ("lab", 27), ("kitchen", 22)):
            measure(broker, room, temperature)
        expect(runs(page, "alarm")).to_contain_text(["2 added+labalarmToo warm", "2 added+kitchenalarmToo warm"])
        expect(runs(page, "clear")).to_contain_text(["2 removed−kitchenalarmToo warm"])  # noqa: RUF001
        audit_on_desktop_and_phone(page, axe, "triggers")

        link = runs(page, "alarm").get_by_role("link", name="lab").first
        link.focus()
        measure(broker, "attic", 30, "<img src=x>")
        expect(runs(page, "alarm").first).to_contain_text("<img src=x>")
        expect(link).to_be_focused()
        post_update(broker, f"{PREFIX}INSERT DATA {{ ex:a ex:n 0 }}")
        expect(runs(page, "loop").first).to_contain_text("Failedstopped")
        expect(page.get_by_role("region", name="Trigger loop").locator("pre")).to_have_text(LOOP)


def test_run_is_grouped_by_subject_and_the_update_fits_a_phone(browser, automated_broker):
    rooms = " ".join(f'ex:room{n} ex:temperature 30 ; ex:note "Hot" .' for n in (10, 2, 7, 1))
    post_update(automated_broker, f"{PREFIX}INSERT DATA {{ {rooms} }}")
    with open_page(browser, automated_broker.http, "operations", viewport={"width": 375, "height": 720}) as page:
        click_button(page, "Triggers")
        expect(runs(page, "alarm").locator(".quad")).to_contain_text(
            [f"room{n}{predicate}" for n in (1, 2, 7, 10) for predicate in ("alarm", "since")]
        )
        text = page.get_by_role("region", name="Trigger alarm").locator("pre")
        assert text.evaluate("node => node.scrollWidth <= node.clientWidth")


def test_broker_without_triggers_says_so(browser, broker):
    with open_page(browser, broker.http, "operations") as page:
        click_button(page, "Triggers")
        expect(page.get_by_role("heading", name="No triggers")).to_be_visible()
