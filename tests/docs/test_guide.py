"""The pages of each path of the guide work together, unedited, in one broker."""

from __future__ import annotations

import csv
import io
import tomllib
from contextlib import closing

import httpx
import pytest
from browser.audit import save_screenshots
from browser.dashboards import table_rows, tile
from playwright.sync_api import expect
from support.book_pages import PageRun
from support.guide import DOCS, LIVE_SPARQL_PAGES, QUICK_START, RECIPE_PAGES, read_blocks, read_settings
from support.pages import chromium, open_page

from triplewire.broker.config import Config, build_section
from triplewire.broker.config.short_form import add_input_histories

SENSOR = "http://example.org/sensor/"
FURTHER_RECIPE_PAGES = ["use/summaries.md", "use/outputs.md"]


def select(url, query):
    response = httpx.get(f"{url}/query", params={"query": query}, headers={"Accept": "text/csv"})
    rows = list(csv.reader(io.StringIO(response.raise_for_status().text)))[1:]
    return [[cell.removeprefix(SENSOR) for cell in row] for row in rows]


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_live_sparql_path_builds_one_application(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with closing(PageRun(tmp_path)) as guide:
        for page in LIVE_SPARQL_PAGES:
            for block in read_blocks(page):
                guide.run(block)
        # The web page has followed the broker through both restarts, and needs no login.
        expect(guide.shown.locator("#books")).to_have_text("Dracula is available Emma is taken Ivanhoe is available")


def test_settings_of_all_recipes_fit_into_one_file():
    config = build_section(Config, read_settings(*RECIPE_PAGES, *FURTHER_RECIPE_PAGES))
    assert add_input_histories(config).history.keys() == {"readings", "meters"}


def test_guide_readme_and_demo_record_the_same_readings():
    demo = tomllib.loads((DOCS.parent / "conf/stations/files/broker.toml").read_text(encoding="utf-8"))
    (example,) = (tomllib.loads(block.text) for block in read_blocks("../README.md") if "[inputs." in block.text)
    configs = [add_input_histories(build_section(Config, each)) for each in (read_settings(), demo, example)]
    assert len({(config.history["readings"].query, config.history["readings"].key) for config in configs}) == 1


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_recipes_of_all_pages_meet_at_one_sensor(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with closing(PageRun(tmp_path)) as guide:
        for page in (QUICK_START, *RECIPE_PAGES):
            for block in read_blocks(page):
                guide.run(block)
        url = guide.brokers[8000].http
        # The park is in the register, the MQTT input, the observations and the backfill.
        query = """SELECT ?name ?value ?observed ?lowest {
            sensor:park rdfs:label ?name ; ex:reading [ ex:property ex:temperature ; ex:value ?value ] .
            { SELECT (COUNT(*) AS ?observed) { [] <http://www.w3.org/ns/sosa/madeBySensor> sensor:park } }
            SERVICE h:readings { [] h:key_sensor sensor:park ; h:key_property ex:temperature ; h:min ?lowest } }"""
        assert select(url, query) == [["Park", "18.5", "2", "8.5"]]
        # The feed's readings are months old, and the zoo is only in the register.
        silent = "SELECT ?sensor { [] <urn:triplewire:alarms:silent#pendingFor> ?sensor } ORDER BY ?sensor"
        assert select(url, silent) == [["airport"], ["island"], ["zoo"]]
        assert httpx.get(f"{url}/health").json()["problems"] == {}
    with closing(PageRun(tmp_path)) as restarted, chromium() as browser:
        restarted.run(next(block for block in read_blocks(QUICK_START) if block.text.startswith("triplewire serve")))
        _check_pages(browser, restarted.brokers[8000].http)


def _check_pages(browser, url):
    with open_page(browser, url, "dashboards?stored=town") as page:
        expect(page.locator(".tile[data-state=live]")).to_have_count(5)
        expect(table_rows(page, "Highest readings").first).to_contain_text("North Pier")
        expect(tile(page, "Sensors that have had an alarm").locator(".chart-plot")).to_be_visible()
        save_screenshots(page, "town")
