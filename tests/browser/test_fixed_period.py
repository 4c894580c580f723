"""A dashboard's time range as a fixed period, in links, queries and the updates of buttons."""

from __future__ import annotations

import json
from urllib.parse import parse_qs, urlencode

import pytest
from browser.actions import click_button, post_update
from browser.audit import audit_on_desktop_and_phone
from browser.dashboards import build_storing_update, choose_action, save_dialog, select_values, table_rows, tile
from playwright.sync_api import expect

pytestmark = pytest.mark.slow
DATE_TIME = "<http://www.w3.org/2001/XMLSchema#dateTime>"
PERIOD = "2020-05-03T19:00:00Z/2020-05-03T21:00:00Z"  # from 7 to 9 on the next day in Auckland
EVENTS = {"before": "18:59:59", "first": "19:00:00", "last": "20:59:59", "next": "21:00:00"}
RECENT_EVENTS = "SELECT ?event { ?event <urn:at> ?t FILTER(?t > NOW() - ?_range) } ORDER BY ?t"


@pytest.fixture
def show(shared_page, empty_broker):
    """Return a function that stores a dashboard and opens it, for a dataset with four events."""
    triples = " ".join(f'<urn:{name}> <urn:at> "2020-05-03T{time}Z"^^{DATE_TIME} .' for name, time in EVENTS.items())
    post_update(empty_broker, f"INSERT DATA {{ {triples} }}")

    def store_and_open(*tiles, **link):
        post_update(empty_broker, build_storing_update("team", {"title": "Team", "tiles": tiles}))
        shared_page.goto("about:blank")
        shared_page.goto(f"{empty_broker.http}/#dashboards?{urlencode({'stored': 'team', **link})}")
        return shared_page

    return store_and_open


def test_period_is_chosen_in_local_time_and_kept_in_the_link_and_as_the_default(show, broker, axe):
    other_form = "SELECT ?event { ?event <urn:at> ?t FILTER(?t + ?_range > NOW()) }"
    page = show({"title": "Events", "sparql": RECENT_EVENTS}, {"title": "Other form", "sparql": other_form})
    click_button(page, "Period…")
    dialog = page.get_by_role("dialog")
    click_button(dialog, "Yesterday")
    audit_on_desktop_and_phone(page, axe, "period-dialog")
    dialog.get_by_label("From").fill("2020-05-04T07:00")
    dialog.get_by_label("To", exact=True).fill("2020-05-04T06:00")
    click_button(dialog, "Apply")
    expect(dialog.locator("output.error")).to_be_visible()
    dialog.get_by_label("To", exact=True).fill("2020-05-04T09:00")
    click_button(dialog, "Apply")
    expect(table_rows(page, "Events")).to_have_text(["first", "last"])
    expect(tile(page, "Other form").get_by_role("alert")).to_contain_text("?t > NOW() - ?_range")
    assert parse_qs(page.url.partition("?")[2])["range"] == [PERIOD]
    page.reload()
    expect(table_rows(page, "Events")).to_have_text(["first", "last"])
    expect(page.get_by_label("Time range").locator(":checked")).to_have_text("2020-05-04 07:00 to 09:00")
    audit_on_desktop_and_phone(page, axe, "period")

    choose_action(page, "Dashboard actions", "Settings and variables")
    page.get_by_label("Default time range").select_option(PERIOD)
    save_dialog(page)
    [[definition]] = select_values(broker, "SELECT ?d { GRAPH ?g { ?s <urn:triplewire:definition> ?d } }")
    assert json.loads(definition)["range"] == PERIOD
    page.get_by_label("Time range").select_option("All")
    for title in ("Events", "Other form"):
        expect(table_rows(page, title)).to_have_count(len(EVENTS))


def test_approval_of_a_button_does_not_cover_another_period_of_the_same_length(show, broker):
    action = {"title": "Mark", "update": "INSERT { ?event <urn:for> ?_range } WHERE {}"}
    events = {"title": "Events", "sparql": "SELECT ?event { ?event <urn:at> ?t } ORDER BY ?t", "action": action}
    page = show(events, range=PERIOD)
    click_button(table_rows(page, "Events").first, "Mark")
    page.get_by_label("Do not ask again").check()
    click_button(page, "Run update")
    expect(page.locator("#toast")).to_contain_text("done")
    page = show(events, range=PERIOD)
    click_button(table_rows(page, "Events").nth(1), "Mark")
    expect(page.locator("#toast")).to_contain_text("done")
    page = show(events, range=PERIOD.replace("2020", "2021"))
    click_button(table_rows(page, "Events").nth(2), "Mark")
    expect(page.get_by_role("dialog")).to_contain_text("<urn:last>")
    marked_events = select_values(broker, "SELECT ?event { ?event <urn:for> ?length } ORDER BY ?event")
    assert marked_events == [["urn:before"], ["urn:first"]]


def test_only_a_whole_comparison_with_the_range_gets_the_period(show, call, broker):
    show()
    bind = """(() => {
        try { return it.bindQuery(arguments[0], { range: arguments[1], terms: new Map() }) } catch { return null }
    })()"""
    expected_events = {
        "?t>=now()-$_range": ["first", "last"],
        "!(?t > NOW() - ?_range)": ["before", "next"],
        "?t > NOW() - ?_range && ?t < NOW() && ?event != <urn:last>": ["first"],
        "?event = <urn:next> || ?t > NOW() - ?_range": ["first", "last", "next"],
        "STRLEN('(?t > NOW() - ?_range)') = 22": list(EVENTS),
        "?t > NOW() - ?_range - ?_range": None,
        "?u + ?t > NOW() - ?_range": None,
        "?t < NOW() - ?_range": None,
    }
    for condition, events in expected_events.items():
        query = f"SELECT ?event {{ ?event <urn:at> ?t FILTER({condition}) }} ORDER BY ?t"
        sparql = call("dashboards/bindings", bind, query, PERIOD)
        assert (sparql and [event.removeprefix("urn:") for [event] in select_values(broker, sparql)]) == events, query


def test_period_needs_two_valid_times_with_offsets_in_rising_order(call):
    lengths_ms = {
        PERIOD: 7_200_000,
        "2020-05-04T07:00+02:00/2020-05-04T06:00Z": 3_600_000,
        "2020-05-04T07:00Z/2020-05-04T07:00Z": None,
        "2020-05-04T07:00/2020-05-04T09:00": None,
        "2020-02-30T07:00Z/2020-05-04T09:00Z": None,
        f"{PERIOD}/2021-01-01T00:00Z": None,
        f'{PERIOD}" }}': None,
    }
    assert call("history/time_ranges", "arguments.map(it.measureRange)", *lengths_ms) == list(lengths_ms.values())
