"""Browser helpers that open the broker's web page and fail on external requests or console errors."""

from __future__ import annotations

import shutil
from contextlib import contextmanager

from playwright.sync_api import expect, sync_playwright

from .requirements import missing
from .waiting import TIMEOUT_S, wait_until

# In order of preference. The headless shell has the same engine, and starts and opens pages faster.
CHROMIUM_PROGRAMS = ("chromium-headless-shell", "chromium", "chromium-browser")
CHROMIUM_FLAGS = [
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
]

TIMEOUT_MS = TIMEOUT_S * 1000
expect.set_options(timeout=TIMEOUT_MS)


def launch_chromium(browser_type, *extra_flags, programs=CHROMIUM_PROGRAMS, **options):
    """Launch a headless Chromium from a Playwright that is already running."""
    path = next(filter(None, map(shutil.which, programs)), None) or missing("the program chromium")
    browser = browser_type.launch(executable_path=path, args=[*CHROMIUM_FLAGS, *extra_flags], **options)
    browser.on("context", lambda context: context.set_default_timeout(TIMEOUT_MS))
    return browser


@contextmanager
def chromium(*extra_flags, **options):
    """Start Playwright, and launch a headless Chromium. The arguments are those of `launch_chromium`."""
    with sync_playwright() as playwright, launch_chromium(playwright.chromium, *extra_flags, **options) as browser:
        yield browser


@contextmanager
def open_page(browser, url, tab="", *, expected=(), **settings):
    """Open `url` in a new tab. On closing, fail if the page reported any problem that is not `expected`."""
    context = browser.new_context(**settings)
    page = context.new_page()
    problems = []
    host = url.rpartition(":")[0].partition("//")[2]
    page.on("pageerror", lambda error: problems.append(str(error)))
    page.on("console", lambda message: message.type == "error" and problems.append(message.text))
    page.on(
        "request",
        lambda asked: host in asked.url or asked.url.startswith("blob:") or problems.append(asked.url),
    )
    page.goto(f"{url}/#{tab}")
    try:
        yield page
    finally:
        context.close()
    wrong = [one for one in problems if not one.startswith(tuple(expected))]
    assert not wrong, wrong


@contextmanager
def lasting_highlights(page):
    """Stop the page's monotonic clock, so that added and removed rows stay highlighted until the block ends."""
    page.evaluate("() => { const now = performance.now(); performance.now = () => now; }")
    yield
    page.evaluate("delete performance.now")


def wait_for_animations(page):
    """Wait until no animation runs, so that colors are final."""
    wait_until(lambda: page.evaluate("document.getAnimations().every(one => one.playState !== 'running')"))


def until_handled(page, condition):
    """Wait for a condition set by Playwright's event handlers, which run only during calls to the page."""
    wait_until(lambda: page.evaluate("null") or condition())
