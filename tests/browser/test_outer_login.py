"""The page under a host application's login, and behind a proxy that asks for a password."""

from __future__ import annotations

import re
import subprocess
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest
from browser.actions import accept_invitation, result_cells, run_query, select_tab, subscribe
from browser.dashboards import build_storing_update, table_rows
from playwright.sync_api import expect
from support.book_blocks import parse_fenced_blocks
from support.mounted import mounted_broker
from support.pages import open_page
from support.requirements import program
from support.running import free_port, is_listening
from support.secured import SecuredBroker
from support.waiting import wait_until

pytestmark = pytest.mark.slow
PROXIES_PAGE = Path(__file__).parents[2] / "docs" / "run" / "proxies.md"
APPLICATION = """
from fastapi import FastAPI, HTTPException
from triplewire.broker.asgi import Grant, create_app

RIGHTS = {"viewer": {"read": "*"}, "editor": {"read": "*", "write": "*"}, "guest": {"read": "default"}, "none": {}}

async def authorize(connection):
    user, _, role = connection.cookies.get("login", "").partition(".")
    if not user:
        raise HTTPException(303, headers={"Location": "/login"})
    return Grant(user, **RIGHTS[role])

broker = create_app(authorize=authorize)
app = FastAPI(lifespan=broker.lifespan)
app.mount("/tw", broker)
app.get("/login")(lambda: "Please log in")
"""
SALARIES = "SELECT ?o { GRAPH ?g { ?s <urn:salary> ?o } }"
NGINX = """daemon off; pid pid; error_log stderr; master_process off; events {{}}
http {{ access_log off; client_body_temp_path t1; proxy_temp_path t2; fastcgi_temp_path t3; uwsgi_temp_path t4;
scgi_temp_path t5; {} }}"""


@pytest.fixture(scope="module")
def mounted_url(tmp_path_factory):
    with mounted_broker(tmp_path_factory.mktemp("mounted"), source=APPLICATION) as url:
        action = {"title": "Raise", "update": "INSERT { <urn:ann> <urn:wants> ?o } WHERE {}"}
        dashboard = {"title": "Pay", "tiles": [{"title": "Salaries", "sparql": SALARIES, "action": action}]}
        data = "INSERT DATA { GRAPH <urn:hr> { <urn:ann> <urn:salary> 'confidential' } }"
        for update in (data, build_storing_update("pay", dashboard)):
            httpx.post(
                f"{url}/update", data={"update": update}, headers={"Cookie": "login=e.editor"}
            ).raise_for_status()
        yield url


@pytest.fixture
def page(browser, mounted_url):
    """Open the dashboard as the viewer `ann`."""
    state = {"cookies": [{"name": "login", "value": "ann.viewer", "url": mounted_url}]}
    expected = ("Failed to load", "WebSocket")
    with open_page(browser, mounted_url, "dashboards?stored=pay", expected=expected, storage_state=state) as opened:
        expect(table_rows(opened, "Salaries")).to_contain_text(["confidential"])
        yield opened


def set_login(page, url, value):
    page.context.add_cookies([{"name": "login", "value": value, "url": url}])


def test_page_shows_only_what_the_grant_allows_and_follows_its_changes(page, mounted_url):
    controls = [page.get_by_role("button", name=name, exact=True) for name in ("Add tile", "Raise")]
    expect(page.locator("#tabs").get_by_role("tab")).to_have_text(["Data", "Query", "Dashboards"])
    expect(page.locator("#user")).to_have_text("Logged in as ann", use_inner_text=True)
    for control in controls:
        expect(control).to_be_hidden()
    set_login(page, mounted_url, "ann.editor")
    for control in (*controls, page.locator("#tab-update")):
        expect(control).to_be_visible()


def test_change_of_user_clears_the_page(page, mounted_url):
    subscribe(page, SALARIES)
    set_login(page, mounted_url, "bob.guest")
    expect(page.get_by_text("confidential")).to_have_count(0)
    expect(page.locator("#user")).to_contain_text("bob")
    expect(page.get_by_text("urn:salary")).to_have_count(0)
    assert "salary" not in page.url


def test_loss_of_all_rights_clears_the_page(page, mounted_url):
    run_query(page, SALARIES)
    expect(result_cells(page)).to_have_text(["confidential"])
    set_login(page, mounted_url, "ann.none")
    expect(page.get_by_text("confidential")).to_have_count(0)


def test_logout_at_the_application_leads_to_its_login_and_then_back_to_the_dashboard(page, mounted_url):
    page.context.clear_cookies()
    expect(page).to_have_url(re.compile("/login"))
    assert "pay" not in page.url
    set_login(page, mounted_url, "ann.viewer")
    page.goto(f"{mounted_url}/")
    expect(table_rows(page, "Salaries")).to_contain_text(["confidential"])


def test_page_works_if_a_proxy_does_not_pass_the_request_for_the_rights(browser, broker):
    with open_page(browser, broker.http, expected=("Failed to load",)) as page:
        page.route("**/whoami", lambda route: route.fulfill(status=404))
        page.reload()
        run_query(page, "ASK {}")
        expect(result_cells(page)).to_have_text(["true"])


def test_page_says_why_a_proxys_token_is_refused_and_continues_with_a_good_one(browser, tmp_path):
    options = {"ignore_https_errors": True, "extra_http_headers": {"Authorization": "Bearer opaque"}}
    with (
        SecuredBroker(tmp_path) as secured,
        open_page(browser, secured.running.https, "query", expected=("Failed to load",), **options) as page,
    ):
        expect(page.locator("#login-state.error")).to_contain_text("proxy")
        page.context.set_extra_http_headers(secured.headers("reader"))
        expect(page.locator("#user")).to_contain_text("reader")
        expect(page.locator("#panel-query")).to_be_visible()


@contextmanager
def open_behind_password(browser, folder, *, passes_tokens):
    """Put a secured broker behind the manual's nginx with `auth_basic`, and log in with the password and a link."""
    nginx, port = program("nginx"), free_port()
    blocks = {block.title: block.text for block in parse_fenced_blocks(PROXIES_PAGE.read_text(encoding="utf-8"))}
    outer_lines, _, server_lines = blocks["password.conf"].partition("# in the server block")
    if not passes_tokens:
        server_lines = server_lines.replace("$realm", "Triplewire")
    (folder / "htpasswd").write_text("ann:{PLAIN}example\n")
    with SecuredBroker(folder) as secured:
        text = blocks["nginx.conf"].replace("listen 80;", f"listen 127.0.0.1:{port};{server_lines}")
        text = re.sub(r"http://127\.0\.0\.1:800[01]", secured.running.http, text)
        (folder / "nginx.conf").write_text(NGINX.format(outer_lines + text))
        secured.update("INSERT DATA { <urn:a> <urn:p> 1 }").raise_for_status()
        with subprocess.Popen([nginx, "-p", folder, "-c", "nginx.conf", "-e", "stderr"]) as proxy:
            try:
                wait_until(lambda: is_listening(port))
                url, password = f"http://127.0.0.1:{port}", {"username": "ann", "password": "example"}
                expected = ("Failed to load",) if passes_tokens else ("Failed to load", "WebSocket")
                with open_page(browser, url, expected=expected, http_credentials=password) as page:
                    accept_invitation(page, secured.invite("ann").replace(secured.running.https, url))
                    yield page, url
            finally:
                proxy.terminate()


@pytest.mark.interop
def test_documented_password_in_nginx_lets_the_page_work(browser, tmp_path):
    with open_behind_password(browser, tmp_path, passes_tokens=True) as (page, url):
        subscribe(page, "SELECT ?o { <urn:a> <urn:p> ?o }")
        expect(result_cells(page)).to_have_text(["1"])
        run_query(page, "ASK {}")
        expect(result_cells(page)).to_have_text(["true"])
        expect(page.locator("#health.error")).to_have_count(0)
        assert httpx.get(url).status_code == 401
        assert httpx.get(f"{url}/query", headers={"Authorization": "Bearer x"}).json()["status_code"] == 401


@pytest.mark.interop
def test_page_names_a_proxy_that_refuses_its_token(browser, tmp_path):
    with open_behind_password(browser, tmp_path, passes_tokens=False) as (page, _):
        select_tab(page, "Data")
        expect(page.locator("#health.error")).to_contain_text("proxy")
        expect(page.locator("#panel-data")).to_contain_text("proxy")
