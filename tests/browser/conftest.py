"""Chromium for the tests of the page."""

from __future__ import annotations

import shutil

import pytest
from playwright.sync_api import expect, sync_playwright
from support.pages import opened
from support.requirements import missing

from triplewire.gates.web.assets import assets

CHROMIUM = shutil.which("chromium") or shutil.which("chromium-browser")
QUIET = [
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
]

# The default of 5 s is too short for a busy machine.
expect.set_options(timeout=30_000)


@pytest.fixture(scope="module")
def browser():
    """One headless Chromium; for no longer than a module, as its event loop stands in the way of the tests that have their own."""
    if CHROMIUM is None:
        missing("the program chromium")
    with sync_playwright() as playwright:
        chromium = playwright.chromium.launch(executable_path=CHROMIUM, args=QUIET)
        yield chromium
        chromium.close()


@pytest.fixture(scope="module")
def call(browser, broker):
    """Call a function of a module of the page."""
    with opened(browser, broker.http) as page:

        def called(module, expression, *arguments):
            return page.evaluate(
                f"async arguments => {{ const it = await import('{assets().base}/{module}.js'); return ({expression}) }}",
                list(arguments),
            )

        yield called
