"""Each section of the manual's page on other tools runs with the real tool, after the page's first section."""

from __future__ import annotations

import json
import re
import subprocess
from contextlib import closing, contextmanager
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from foreign.installs import environment, node_packages
from foreign.sparql_stores import FUSEKI, from_maven
from support.book_blocks import parse_fenced_blocks
from support.book_pages import PageRun
from support.pages import chromium
from support.requirements import program
from support.running import free_port, is_listening
from support.waiting import wait_until

PAGE = Path(__file__).parents[2] / "docs" / "use" / "other-tools.md"
SECTIONS = {
    text.partition("\n")[0]: parse_fenced_blocks(text) for text in PAGE.read_text(encoding="utf-8").split("\n## ")
}
# Node-RED would otherwise contact its catalog of nodes, and offer telemetry and a tour.
NODE_RED_SETTINGS = {
    "uiHost": "127.0.0.1",
    "flowFile": "flows.json",
    "telemetry": {"enabled": False},
    "externalModules": {"palette": {"allowInstall": False}, "modules": {"allowInstall": False}},
    "editorTheme": {"tours": False, "palette": {"catalogues": []}, "codeEditor": {"lib": "ace"}},
}

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def page(tmp_path, monkeypatch):
    """The page's broker, with its login."""
    monkeypatch.chdir(tmp_path)
    with closing(PageRun(tmp_path)) as run:
        run.ports |= {8080: free_port(), 1880: free_port()}
        run_blocks(run, SECTIONS["Create a login"])
        yield run


def run_blocks(page, blocks):
    """Run blocks, except for installations: the tests use cached ones with fixed versions."""
    for block in blocks:
        if not block.text.startswith("npm install"):
            page.run(block)


def read_secret(page):
    return re.search(r'SECRET="(.+)"', (page.directory / "exports.sh").read_text(encoding="utf-8"))[1]


@contextmanager
def open_tab(page):
    """Yield a browser tab whose text counts as the page's output, and check that it requests only local URLs."""
    foreign_urls = []

    def refuse(route):
        foreign_urls.append(route.request.url)
        route.abort()

    with chromium() as browser:
        page.shown = browser.new_page()
        page.shown.route(lambda url: urlsplit(url).hostname != "localhost", refuse)
        yield page.shown
    assert not foreign_urls


@contextmanager
def run_node_red(page):
    """Run Node-RED with the page's secret in its environment, and yield the URL of its editor."""
    folder = page.directory / "node-red"
    folder.mkdir()
    (folder / "settings.js").write_text(f"module.exports = {json.dumps(NODE_RED_SETTINGS)};", encoding="utf-8")
    port = page.ports[1880]
    script = node_packages("node-red") / "node-red" / "red.js"
    command = [program("node"), script, "--userDir", folder, "--port", str(port), "--no-telemetry"]
    with subprocess.Popen(command, env=environment(SECRET=read_secret(page))) as process:
        try:
            wait_until(lambda: is_listening(port), timeout_s=120)
            yield f"http://localhost:{port}/"
        finally:
            process.terminate()


def test_every_section_with_examples_has_a_test():
    with_examples = [title for title, blocks in SECTIONS.items() if blocks]
    assert with_examples == ["Create a login", "rdflib", "YASGUI", "Comunica", "Jena", "Node-RED"]


@pytest.mark.slow
def test_rdflib_writes_and_reads(page, monkeypatch):
    monkeypatch.setenv("SECRET", read_secret(page))
    run_blocks(page, SECTIONS["rdflib"])


@pytest.mark.interop
def test_yasgui_shows_rows(page):
    *setup, output = SECTIONS["YASGUI"]
    (page.directory / "site").mkdir()
    (page.directory / "site" / "node_modules").symlink_to(node_packages("yasgui"))
    run_blocks(page, setup)
    with open_tab(page) as tab:
        tab.once("dialog", lambda dialog: dialog.accept(read_secret(page)))
        tab.goto(page.site_url)
        tab.get_by_role("button", name="Run query").click()
        page.run(output)
        assert read_secret(page) not in tab.evaluate("JSON.stringify(localStorage)")
        assert "Basic" not in tab.evaluate("JSON.stringify(localStorage)")


@pytest.mark.interop
def test_comunica_writes_and_reads(page):
    (page.directory / "node_modules").symlink_to(node_packages("comunica"))
    run_blocks(page, SECTIONS["Comunica"])


@pytest.mark.interop
def test_jena_writes_and_reads(page):
    program("java")
    (jar,) = from_maven("fuseki", FUSEKI)
    (page.directory / jar.name).symlink_to(jar)
    run_blocks(page, SECTIONS["Jena"])


@pytest.mark.interop
def test_node_red_flow_sends_a_reading_and_receives_the_change(page):
    *setup, output = SECTIONS["Node-RED"]
    run_blocks(page, setup)
    with run_node_red(page) as url, open_tab(page) as tab:
        tab.goto(url)
        tab.locator("#red-ui-loading-progress").wait_for(state="hidden")
        tab.locator("#red-ui-header-button-sidemenu").click()
        tab.get_by_role("link", name="Import").click()
        tab.locator("#red-ui-clipboard-dialog-import-text").fill((page.directory / "flow.json").read_text("utf-8"))
        tab.locator("#red-ui-clipboard-dialog-import-text").press("End")  # the dialog checks its text after a key
        tab.get_by_role("button", name="Import").click()
        tab.locator("#red-ui-workspace-chart").click(position={"x": 300, "y": 200})  # places the nodes
        tab.locator("#red-ui-header-button-deploy").click()
        tab.get_by_text("Successfully deployed").wait_for()
        tab.locator("#red-ui-tab-debug-link-button").click()
        tab.locator(".red-ui-flow-node-group", has_text="Oven at 180").locator(
            ".red-ui-flow-node-button-button"
        ).click()
        page.run(output)
