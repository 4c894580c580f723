"""Chromium for the tests of the page."""

from __future__ import annotations

import pytest
from support.pages import chromium, opened

from triplewire.gates.web.assets import assets


@pytest.fixture(scope="module")
def browser():
    """One headless Chromium; for no longer than a module, as its event loop stands in the way of the tests that have their own."""
    with chromium() as launched:
        yield launched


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
