"""Serving of the web interface's static files."""

from __future__ import annotations

import gzip
import re
from urllib.parse import urljoin

import pytest

from triplewire.gates.web.assets import etag_matches, load_page_assets

BASE = load_page_assets().base_url_path


def test_static_file_is_immutable_and_revalidates_with_304(sparql):
    response = sparql.http.get(f"{BASE}/app.js", headers={"Accept-Encoding": "identity"})
    assert response.status_code == 200
    assert response.headers["content-type"] == "text/javascript; charset=utf-8"
    assert response.headers["cache-control"] == "public, max-age=31536000, immutable"
    revalidation = sparql.http.get(
        f"{BASE}/app.js", headers={"Accept-Encoding": "identity", "If-None-Match": response.headers["etag"]}
    )
    assert revalidation.status_code == 304
    assert not revalidation.content


def test_gzip_response_has_the_same_content_and_another_etag(sparql):
    path = f"{BASE}/vendor/codemirror.js"
    plain = sparql.http.get(path, headers={"Accept-Encoding": "identity"})
    with sparql.http.stream("GET", path, headers={"Accept-Encoding": "gzip"}) as compressed:
        raw = b"".join(compressed.iter_raw())
    assert compressed.headers["content-encoding"] == "gzip"
    assert compressed.headers["etag"] != plain.headers["etag"]
    assert gzip.decompress(raw) == plain.content
    assert len(raw) < len(plain.content) / 2


@pytest.mark.slow
def test_page_files_are_served_but_not_build_sources_or_other_versions(sparql):
    for path in load_page_assets().assets_by_url_path:
        assert sparql.http.head(path).status_code == 200, path
    for path in (
        f"{BASE}/vendor/build.mjs",
        f"{BASE}/vendor/package.json",
        "/page/0000/app.js",
        f"{BASE}/../assets.py",
    ):
        assert sparql.http.get(path).status_code == 404, path


def test_modules_import_only_existing_files_by_relative_path():
    for path, asset in load_page_assets().assets_by_url_path.items():
        name = path.removeprefix(f"{BASE}/")
        if name.endswith(".js") and not name.startswith("vendor/"):
            for specifier in re.findall(r'from "([^"]+)";', asset.content.decode()):
                assert specifier.startswith(("./", "../")), (name, specifier)
                assert urljoin(path, specifier) in load_page_assets().assets_by_url_path, (name, specifier)


@pytest.mark.parametrize(
    ("if_none_match", "is_match"),
    [('"a"', True), ('W/"a"', True), ('"b", "a"', True), ("*", False), ('"ab"', False), ("", False)],
)
def test_if_none_match_uses_weak_comparison_and_ignores_the_wildcard(if_none_match, is_match):
    assert etag_matches('"a"', if_none_match) is is_match
