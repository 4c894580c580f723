"""The application in `booking/`, with two users of one group: private data, refusals, an optional value and a list."""

from __future__ import annotations

import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from browser.actions import click_button
from browser.audit import save_screenshots
from playwright.sync_api import expect
from support.secured import SecuredBroker

from triplewire.broker.errors import BrokerRefused
from triplewire.clients import connect

pytestmark = pytest.mark.slow
SOURCES = Path(__file__).parent / "booking"
THINGS = (
    "INSERT DATA { ex:laser a ex:Instrument . ex:scale a ex:Instrument . ex:lens a ex:Extra . ex:tripod a ex:Extra }"
)


@pytest.fixture
def origin():
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=SOURCES)) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture
def site(tmp_path, origin):
    permissions = (SOURCES / "permissions.toml").read_text()
    setting = f"http.allowed_origins={origin}"
    with SecuredBroker(tmp_path, setting, permissions=permissions, config=SOURCES / "broker.toml") as broker:
        broker.update(THINGS, broker.owner_headers()).raise_for_status()
        yield broker


def log_in(page, origin, site, name):
    page.goto(f"{origin}/?broker={site.running.http}", wait_until="networkidle")
    page.get_by_label("User").fill(name)
    page.get_by_label("Secret").fill(site.secret(name))
    click_button(page, "Log in")
    expect(page.get_by_role("heading")).to_have_text(name)


def book(page, item, start, end, *, purpose="", extras=()):
    page.get_by_label("Instrument").select_option(label=item)
    page.get_by_label("From").fill(f"2027-03-01T{start}")
    page.get_by_label("To", exact=True).fill(f"2027-03-01T{end}")
    page.get_by_label("Extras").select_option(label=list(extras))
    page.get_by_placeholder("Purpose").fill(purpose)
    click_button(page, "Book")


def test_users_book_with_private_details_and_learn_why_a_booking_fails(site, origin, browser):
    with (
        browser.new_page(timezone_id="Europe/Rome") as ann,
        browser.new_page(timezone_id="UTC") as bob,
        connect(site.running.http, authorization=partial(site.token, "worker")) as worker,
    ):
        log_in(ann, origin, site, "ann")
        log_in(bob, origin, site, "bob")
        ann_rows, bob_rows = ann.get_by_role("listitem"), bob.get_by_role("listitem")
        book(ann, "laser", "10:00", "11:00", purpose="<b>Patent</b>", extras=["lens", "tripod"])
        for text in ("ann", "lens", "tripod"):
            expect(bob_rows).to_contain_text([text])

        book(bob, "laser", "09:30", "10:30")  # Ann's hour is 9 to 10 in Bob's zone
        expect(bob.get_by_role("alert")).to_have_text("That time is taken")
        book(bob, "laser", "10:00", "11:00")
        expect(ann_rows).to_contain_text(["ann", "bob"])
        book(ann, "scale", "12:00", "11:00")
        expect(ann.get_by_role("alert")).to_have_text("The booking must end after it starts")

        rows = worker.query("SELECT ?booking ?user { ?booking ex:by ?user } ORDER BY ?user")
        for row, code in zip(rows, ("1111", "2222"), strict=True):
            worker.run("confirm", booking=row.booking, user=row.user, code=code)
        expect(ann_rows.first).to_contain_text("<b>Patent</b>, door code 1111")
        expect(bob_rows.last).to_contain_text("bob, door code 2222")
        save_screenshots(ann, "booking")
        assert "2222" not in ann.content()
        assert "1111" not in bob.content()
        assert "Patent" not in bob.content()

        with connect(site.running.http, authorization=partial(site.token, "bob")) as app:
            with pytest.raises(BrokerRefused) as refusal:
                app.run("cancel", booking=rows[0].booking)
            assert refusal.value.description == "That booking is not yours"
        click_button(ann, "Cancel")
        expect(bob_rows).to_have_count(1)
        book(bob, "laser", "09:00", "10:00")
        expect(ann_rows).to_contain_text(["bob", "bob"])
