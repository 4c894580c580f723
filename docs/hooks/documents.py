# ruff: noqa: INP001 - MkDocs loads it by its path
"""MkDocs hook that adapts pages, whose links are written for a clone, to the built site.

SECURITY.md and CHANGELOG.md stay in the repository's root. In `docs/`, each has a page that only links to it, and
the site shows the document in place of that page. The site has no other file from outside `docs/`, so a link to
one becomes plain text.
"""

from __future__ import annotations

import posixpath
import re
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from mkdocs.structure.pages import Page

ROOT = Path(__file__).parents[2]
_PAGES_BY_DOCUMENT = {"SECURITY.md": "docs/reference/security.md", "CHANGELOG.md": "docs/changelog.md"}
_DOCUMENTS_BY_PAGE = {page: document for document, page in _PAGES_BY_DOCUMENT.items()}
# Code is matched too, so that text in it that looks like a link is left alone.
_CODE_OR_RELATIVE_LINK = re.compile(
    r"(`+).*?\1|\[(?P<label>(?:`[^`]*`|[^\[\]`])*)\]\((?P<path>[^\s:#)]+)(?P<anchor>#[^\s)]*)?\)", re.DOTALL
)


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Return the Markdown that the site shows for a page."""
    page_path = f"docs/{page.file.src_uri}"
    if document := _DOCUMENTS_BY_PAGE.get(page_path):
        markdown = (ROOT / document).read_text(encoding="utf-8")
    return rewrite_links(markdown, document or page_path, page_path)


def rewrite_links(markdown: str, source_path: str, page_path: str) -> str:
    """Make the links of the file at `source_path` work on the site's page at `page_path`.

    Both paths are relative to the repository's root. A dead link stays a link, so that MkDocs reports it.
    """

    def rewrite(link: re.Match[str]) -> str:
        if link["path"] is None:
            return link[0]
        target = posixpath.normpath(posixpath.join(posixpath.dirname(source_path), link["path"]))
        target = _PAGES_BY_DOCUMENT.get(target, target)
        is_in_site = target.startswith("docs/") and not target.startswith(("docs/examples", "docs/hooks"))
        if not is_in_site and (ROOT / target).exists():
            return link["label"] if target in link["label"] else f"{link['label']} (`{target}` in the repository)"
        return f"[{link['label']}]({posixpath.relpath(target, posixpath.dirname(page_path))}{link['anchor'] or ''})"

    return _CODE_OR_RELATIVE_LINK.sub(rewrite, markdown)
