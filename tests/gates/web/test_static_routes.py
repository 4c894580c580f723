"""The Content-Security-Policy and the caching headers of a served page."""

from __future__ import annotations

import httpx
import pytest
from fastapi import FastAPI

from triplewire.gates.web.assets import build_bundle
from triplewire.gates.web.static_routes import add_html_page_routes, build_security_policy

FILES = build_bundle([("b.js", b"export {};"), ("a.css", b"p { color: red }")])


@pytest.fixture
async def http():
    """Return a client for an application with one page, whose policy names the requested host."""
    app = FastAPI()
    add_html_page_routes(
        app.router, "<p>x", FILES, lambda request: build_security_policy(f"http://{request.url.hostname}:1")
    )
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://here") as client:
        yield client


def test_content_security_policy_allows_connections_to_at_most_one_other_origin():
    assert "connect-src 'self'; " in build_security_policy()
    assert "connect-src 'self' http://there:1; " in build_security_policy("http://there:1")
    assert "require-trusted-types-for 'script'; trusted-types 'none'" in build_security_policy()


async def test_html_is_revalidated_on_each_request(http):
    response = await http.get("/")
    assert (response.text, response.headers["cache-control"]) == ("<p>x", "no-cache")
    assert "http://here:1" in response.headers["content-security-policy"]
    assert response.headers["x-frame-options"] == "DENY"
    revalidation = await http.get("/", headers={"If-None-Match": response.headers["etag"]})
    assert (revalidation.status_code, revalidation.content) == (304, b"")


async def test_static_files_are_cached_forever_under_a_content_hash(http):
    assert build_bundle([("b.js", b"export {};"), ("a.css", b"p { color: blue }")]).base_url_path != FILES.base_url_path
    response = await http.get(f"{FILES.base_url_path}/b.js")
    assert response.text == "export {};"
    assert response.headers["cache-control"] == "public, max-age=31536000, immutable"
    assert response.headers["content-type"].startswith("text/javascript")
    assert (await http.get(f"{FILES.base_url_path}/c.js")).status_code == 404
