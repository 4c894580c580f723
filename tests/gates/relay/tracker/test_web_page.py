"""Tests of how the tracker serves its web page and the page's files."""

from __future__ import annotations

import re
from importlib.resources import files
from urllib.parse import urljoin

import httpx
import pytest
from fastapi import FastAPI

from triplewire.gates.relay.tracker.routes import build_web_page_router, get_web_page_assets
from triplewire.gates.web.assets import load_page_assets


@pytest.fixture
async def http():
    """Provide a client of an application with the page's routes."""
    app = FastAPI()
    app.include_router(build_web_page_router())
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://tracker") as client:
        yield client


async def test_content_security_policy_allows_only_the_pages_own_files(http):
    answer = await http.get("/")

    assert answer.status_code == 200
    policy = answer.headers["content-security-policy"]
    assert "default-src 'none'; script-src 'self'; style-src 'self'" in policy
    assert "connect-src 'self';" in policy
    assert "unsafe" not in policy
    assert "<style" not in answer.text
    assert "style=" not in answer.text
    assert re.search(r"<script(?! type=\"module\" src=)", answer.text) is None
    again = await http.get("/", headers={"If-None-Match": answer.headers["etag"]})
    assert (again.status_code, again.content) == (304, b"")


async def test_every_referenced_file_is_served_and_no_other(http):
    page = (await http.get("/")).text
    named = set(re.findall(r'(?:href|src)="([^"]+)"', page))
    seen = set()
    while named - seen:
        path = (named - seen).pop()
        seen.add(path)
        assert path.startswith(f"{get_web_page_assets().base_url_path}/")
        answer = await http.get(path)
        assert answer.status_code == 200, path
        assert answer.headers["cache-control"] == "public, max-age=31536000, immutable"
        if path.endswith(".js"):
            imported = re.findall(r'^import .*?"(.*?)";', answer.text, re.MULTILINE)
            assert all(name.startswith(("./", "../")) for name in imported)
            named |= {urljoin(path, name) for name in imported}

    assert seen == get_web_page_assets().assets_by_url_path.keys()


def test_shared_files_are_identical_to_those_of_the_brokers_page():
    theirs = {path.rpartition("/")[2]: asset.content for path, asset in load_page_assets().assets_by_url_path.items()}
    ours = {path.rpartition("/")[2]: asset.content for path, asset in get_web_page_assets().assets_by_url_path.items()}
    own = {entry.name for entry in files("triplewire.gates.relay.tracker").joinpath("page").iterdir()}

    assert not own & theirs.keys()
    assert {name: content for name, content in ours.items() if name not in own}.items() <= theirs.items()


@pytest.mark.parametrize(
    "word", ["innerHTML", "outerHTML", "insertAdjacentHTML", "eval(", "http:", "https:", ".style."]
)
def test_scripts_use_no_unsafe_html_apis_or_external_urls(word):
    page = files("triplewire.gates.relay.tracker").joinpath("page")
    for entry in page.iterdir():
        assert word not in entry.read_text(encoding="utf-8"), entry.name
