# ruff: noqa: INP001 - MkDocs loads it by its path
"""MkDocs hook that forwards the old addresses of pages and sections, which `redirects.toml` lists.

A server never sees the anchor of an address, and the site also works from a folder. So a script in the old page does
the forwarding. A page that no longer exists is written as a file that has little more than this script.
"""

from __future__ import annotations

import json
import posixpath
import tomllib
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from mkdocs.config.defaults import MkDocsConfig
    from mkdocs.structure.pages import Page

# The key of the target for all anchors without an entry. Only a page that no longer exists has it.
ANY_ANCHOR = "*"
REDIRECTS: dict[str, dict[str, str]] = tomllib.loads(Path(__file__).with_suffix(".toml").read_text(encoding="utf-8"))

_SCRIPT = """<script>
{{
  const targets = new Map(Object.entries({targets}));
  const forward = () => {{
    const target = targets.get(location.hash.slice(1)) ?? targets.get("{any_anchor}");
    if (target) location.replace(target);
  }};
  addEventListener("hashchange", forward);
  forward();
}}
</script>"""
_MOVED_PAGE = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="robots" content="noindex">
<title>Moved</title>
{script}
<noscript><meta http-equiv="refresh" content="0; url={url}"></noscript>
<p>This page has <a href="{url}">moved</a>.</p>
</html>
"""


def on_post_page(output: str, page: Page, **_: object) -> str:
    """Add the script to a page if some of its sections have moved."""
    if page.file.src_uri not in REDIRECTS:
        return output
    return output.replace("</head>", f"{_build_script(page.file.src_uri)}</head>", 1)


def on_post_build(config: MkDocsConfig, **_: object) -> None:
    """Write a file at the address of each page that no longer exists."""
    for old_page, targets in REDIRECTS.items():
        if ANY_ANCHOR in targets:
            html = _MOVED_PAGE.format(script=_build_script(old_page), url=_build_url(old_page, targets[ANY_ANCHOR]))
            Path(config.site_dir, old_page).with_suffix(".html").write_text(html, encoding="utf-8")


def _build_script(old_page: str) -> str:
    urls = {anchor: _build_url(old_page, target) for anchor, target in REDIRECTS[old_page].items()}
    return _SCRIPT.format(targets=json.dumps(urls), any_anchor=ANY_ANCHOR)


def _build_url(old_page: str, target: str) -> str:
    return posixpath.relpath(target.replace(".md", ".html"), posixpath.dirname(old_page) or ".")
