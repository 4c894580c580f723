"""The settings of the manual, with oauth2-proxy, an OpenID Connect provider and Chromium."""

from __future__ import annotations

import secrets
import ssl
import subprocess
import threading
from contextlib import ExitStack, contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from browser.actions import click_button, result_cells, run_query, send_update
from browser.audit import save_screenshots
from browser.dashboards import build_storing_update, table_rows
from foreign.installs import HERE, conda_program, environment, node_packages
from playwright.sync_api import expect
from support.book_blocks import parse_fenced_blocks
from support.certificates import LocalAuthority
from support.pages import chromium, until_handled
from support.requirements import program
from support.running import RunningBroker, free_port, is_listening
from support.waiting import wait_until

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]
MANUAL = Path(__file__).parents[2] / "docs" / "run" / "security.md"
TOKEN_LIFETIME_S = 8
DASHBOARD = {"title": "Home", "tiles": [{"title": "Kitchen", "sparql": "SELECT ?t { <urn:kitchen> <urn:t> ?t }"}]}
SET_TEMPERATURE = "DELETE WHERE {{ ?s <urn:t> ?t }}; INSERT DATA {{ <urn:kitchen> <urn:t> {} }}"
POST_UPDATE = """async update =>
  (await fetch("/update", { method: "POST", body: new URLSearchParams({ update }) })).status"""
RECORD_TILE_STATES = """() => {
  window.tileStates = new Set();
  const tile = document.querySelector(".tile");
  new MutationObserver(() => tileStates.add(tile.dataset.state)).observe(tile, { attributes: true });
}"""
# Each returns what a page has learned from the broker at `url`.
READ_WITH_FETCH = """url => fetch(`${url}/query?query=ASK{}`, { credentials: "include" })
  .then(response => response.text(), () => null)"""
READ_WITH_WEBSOCKET = """url => new Promise(resolve => {
  const socket = new WebSocket(`${url.replace("http", "ws")}/subscribe`);
  socket.onopen = () => socket.send(JSON.stringify({ subscribe: { sparql: "SELECT * { ?s ?p ?o }" } }));
  socket.onmessage = ({ data }) => resolve(JSON.parse(data).notification ?? null);
  socket.onclose = () => resolve(null);
})"""


@contextmanager
def run_server(command, port, folder, **variables):
    """Run a program until the block ends, and wait until it listens."""
    log = folder / f"{port}.log"
    with (
        log.open("wb") as output,
        subprocess.Popen(command, cwd=folder, env=environment(**variables), stdout=output, stderr=output) as process,
    ):
        try:
            wait_until(lambda: process.poll() is not None or is_listening(port))
            assert process.poll() is None, log.read_text()
            yield
        finally:
            process.kill()


@contextmanager
def run_site(folder, *settings):
    """Run the provider, the broker and the proxy, and yield the proxy's URL. `settings` override the broker's."""
    proxy, node, packages = conda_program("oauth2-proxy"), program("node"), node_packages("oidc-provider")
    provider_port, broker_port, proxy_port = free_port(), free_port(), free_port()
    url, secret = f"https://localhost:{proxy_port}", secrets.token_hex(16)
    local_values = {
        "https://data.example.org": url,
        "https://login.example.org": f"http://127.0.0.1:{provider_port}",
        "127.0.0.1:8000": f"127.0.0.1:{broker_port}",
        '":443"': f'"127.0.0.1:{proxy_port}"',
        '"1m"': '"2s"',
        '"permissions.toml"': f'"{folder / "permissions.toml"}"',
    }
    section = MANUAL.read_text(encoding="utf-8").partition("\n## Single sign-on\n")[2].partition("\n## ")[0]
    for block in parse_fenced_blocks(section):
        text = block.text
        for documented, local in local_values.items():
            text = text.replace(documented, local)
        if block.title:
            (folder / block.title).write_text(text)
    LocalAuthority(folder)
    for name in ("client-secret", "cookie-secret"):
        (folder / name).write_text(secret)
    with ExitStack() as stack:
        arguments = str(provider_port), f"{url}/oauth2/callback", secret, str(TOKEN_LIFETIME_S)
        command = [node, HERE / "js" / "login_provider.cjs", *arguments]
        stack.enter_context(run_server(command, provider_port, folder, NODE_PATH=str(packages)))
        options = f"--data={folder / 'data'}", "--secure", f"--config={folder / 'broker.toml'}"
        overrides = (f"--set={setting}" for setting in ("security.provider_leeway_s=1", *settings))
        stack.callback(RunningBroker.start(*options, f"--http-port={broker_port}", *overrides, memory=False).stop)
        command = [proxy, "--config", "oauth2-proxy.cfg", "--alpha-config", "oauth2-proxy.yaml"]
        stack.enter_context(run_server(command, proxy_port, folder))
        yield url


@contextmanager
def serve_foreign_page(folder, text):
    """Serve a page on another port of the proxy's host, so that the browser sends the proxy's cookie from it."""
    (folder / "foreign").mkdir()
    (folder / "foreign" / "index.html").write_text(text)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(folder / "server.pem", folder / "server.key")
    with ThreadingHTTPServer(
        ("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=folder / "foreign")
    ) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"https://localhost:{server.server_port}/"
        finally:
            server.shutdown()


@pytest.fixture
def browser():
    with chromium() as launched:
        yield launched


def log_in(page, name):
    """Fill in the provider's form, and wait for the web interface."""
    page.get_by_label("Name").fill(name)
    click_button(page, "Continue")
    expect(page.locator("#user")).to_contain_text(f"{name}@example.org")


def open_as(browser, url, name):
    page = browser.new_context(ignore_https_errors=True).new_page()
    page.goto(url)
    log_in(page, name)
    return page


def test_viewer_watches_across_token_expiry_while_an_editor_writes(browser, tmp_path):
    with run_site(tmp_path) as url:
        editor = open_as(browser, url, "eve.editors")
        assert editor.evaluate(POST_UPDATE, build_storing_update("home", DASHBOARD)) == 200
        send_update(editor, SET_TEMPERATURE.format(20))
        expect(editor.locator("#update-status")).to_contain_text("1 added")
        editor.goto(f"{url}/#dashboards?stored=home")
        expect(editor.get_by_role("button", name="Add tile")).to_be_visible()

        viewer = open_as(browser, url, "ann.viewers")
        sockets = []
        viewer.on("websocket", lambda socket: sockets.append(socket))  # noqa: PLW0108 - Playwright needs a function
        viewer.goto(f"{url}/#dashboards?stored=home")
        expect(table_rows(viewer, "Kitchen")).to_have_text(["20"])
        expect(viewer.locator("#tabs").get_by_role("tab")).to_have_text(["Data", "Query", "Dashboards"])
        expect(viewer.get_by_role("button", name="Add tile")).to_be_hidden()
        save_screenshots(viewer, "single-sign-on")
        viewer.evaluate(RECORD_TILE_STATES)
        for temperature in (21, 22):
            until_handled(viewer, sockets[-1].is_closed)
            assert editor.evaluate(POST_UPDATE, SET_TEMPERATURE.format(temperature)) == 200
            expect(table_rows(viewer, "Kitchen")).to_have_text([str(temperature)])
        assert viewer.evaluate("[...tileStates]") in ([], ["live"])  # and the page was not reloaded
        assert viewer.evaluate(POST_UPDATE, "DROP ALL") == 403


def test_logout_at_the_proxy_clears_the_page_for_the_next_person(browser, tmp_path):
    with run_site(tmp_path) as url:
        page = open_as(browser, url, "eve.editors")
        run_query(page, "SELECT ?o { BIND('confidential' AS ?o) }")
        expect(result_cells(page)).to_have_text(["confidential"])
        page.context.clear_cookies(domain="127.0.0.1")  # the provider's login
        page.context.request.get(f"{url}/oauth2/sign_out", max_redirects=0)
        log_in(page, "ann.viewers")
        assert "confidential" not in page.content() + page.url


@pytest.mark.parametrize("settings", [(), ("http.allowed_origins=*",)], ids=["documented", "any origin"])
def test_page_of_another_origin_gets_nothing_through_the_proxy(browser, tmp_path, settings):
    with run_site(tmp_path, *settings) as url:
        page = open_as(browser, url, "eve.editors")
        assert page.evaluate(READ_WITH_FETCH, url)
        assert page.evaluate(READ_WITH_WEBSOCKET, url)
        form = f"""<form method=post action="{url}/update"><button>Send</button>
            <input name=update value="INSERT DATA {{ <urn:forged> <urn:p> 1 }}"></form>"""
        with serve_foreign_page(tmp_path, form) as foreign_url:
            foreign_page = page.context.new_page()
            foreign_page.goto(foreign_url)
            assert foreign_page.evaluate(READ_WITH_FETCH, url) is None
            assert foreign_page.evaluate(READ_WITH_WEBSOCKET, url) is None
            with foreign_page.expect_response(f"{url}/update") as response:
                click_button(foreign_page, "Send")
            assert response.value.json()["error"] == "origin_not_allowed"  # the cookie did get it past the proxy
        run_query(page, "ASK { <urn:forged> ?p ?o }")
        expect(result_cells(page)).to_have_text(["false"])
