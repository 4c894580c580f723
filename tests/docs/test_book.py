"""The documentation builds as in `make docs`, with no broken links, missing pages or external resources."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from support.pages import chromium

ROOT = Path(__file__).parents[2]

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def book(tmp_path_factory):
    """Folder of the built site. Every warning fails the build."""
    site = tmp_path_factory.mktemp("book")
    result = subprocess.run(
        [sys.executable, "-m", "mkdocs", "build", "--strict", "--site-dir", str(site)],
        cwd=ROOT,
        env=os.environ | {"NO_MKDOCS_2_WARNING": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stderr
    return site


def pages(book):
    return {path.relative_to(book).as_posix(): path.read_text(encoding="utf-8") for path in book.rglob("*.html")}


def test_site_has_all_written_and_generated_pages(book):
    built_pages = pages(book)
    source_pages = {
        path.relative_to(ROOT / "docs").with_suffix(".html").as_posix()
        for path in (ROOT / "docs").rglob("*.md")
        if "examples" not in path.parts
    }
    assert source_pages < set(built_pages)
    assert "scheduler.queue_size" in built_pages["reference/settings.html"]
    assert "triplewire journal export" in built_pages["reference/command-line.html"]
    assert "on_first_results" in built_pages["reference/python.html"]
    for document, page in (("SECURITY.md", "reference/security.html"), ("CHANGELOG.md", "changelog.html")):
        assert built_pages[page].count("<h2") == (ROOT / document).read_text(encoding="utf-8").count("\n## ") > 0


def test_pages_load_no_external_resources(book):
    """The site must work offline and must not reveal its readers to other hosts."""
    loading = re.compile(r"<(?:script|link|img|iframe|source)\b[^>]*?\b(?:src|href)=[\"']?([^\"'\s>]+)")
    for name, text in pages(book).items():
        external_urls = [url for url in loading.findall(text) if re.match(r"(https?:)?//", url)]
        assert not external_urls, (name, external_urls)
    for path in book.rglob("*.css"):
        assert not re.search(r"(url\(|@import )[\"']?(https?:)?//", path.read_text(encoding="utf-8")), path


def test_docs_opened_from_disk_offer_search_and_dark_mode_without_network_requests(book):
    requested, backgrounds = [], {}
    with chromium() as browser:
        for scheme in ("light", "dark"):
            page = browser.new_page(color_scheme=scheme)
            page.on("request", lambda request: requested.append(request.url))
            page.on("pageerror", lambda error: requested.append(str(error)))
            page.goto((book / "index.html").as_uri())
            backgrounds[scheme] = page.evaluate("getComputedStyle(document.body).backgroundColor")
            page.locator("input.md-search__input").click()
            page.keyboard.type("restore to a time")
            results = page.locator(".md-search-result__link", has_text="restore to a time")
            results.first.wait_for(state="attached")
            page.close()
    assert backgrounds["light"] != backgrounds["dark"]
    assert not [url for url in requested if not url.startswith(("file:", "data:", "blob:", "about:"))]
