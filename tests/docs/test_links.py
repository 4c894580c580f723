"""Every relative link in the repository's Markdown files works in a clone. `test_book.py` checks the built site."""

from __future__ import annotations

import os
import re
from collections import Counter
from functools import cache
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

import pytest
from markdown_it import MarkdownIt

ROOT = Path(__file__).parents[2]
IGNORED_FOLDERS = {"build", "dist", "node_modules", "site-packages", "__pycache__"}
HEADING_TAGS = {"h1", "h2", "h3", "h4", "h5", "h6"}


class RenderedPage(HTMLParser):
    """The links and anchors of a Markdown file. Headings get their anchors by GitHub's rules."""

    def __init__(self, path):
        super().__init__()
        self.links, self.anchors = [], set()
        self._heading_text, self._slug_counts = [], Counter()
        self.feed(MarkdownIt().enable("table").render(path.read_text(encoding="utf-8")))

    def handle_starttag(self, tag, attrs):
        self.links += [value for name, value in attrs if name in {"href", "src", "srcset"}]
        self.anchors |= {value for name, value in attrs if name in {"id", "name"}}
        if tag in HEADING_TAGS:
            self._heading_text = []

    def handle_data(self, data):
        self._heading_text.append(data)

    def handle_endtag(self, tag):
        if tag in HEADING_TAGS:
            slug = re.sub(r"[^\w -]", "", "".join(self._heading_text).lower()).replace(" ", "-")
            repeats = self._slug_counts[slug]
            self.anchors.add(f"{slug}-{repeats}" if repeats else slug)
            self._slug_counts[slug] += 1


def find_markdown_files(root):
    for folder, subfolders, names in os.walk(root):
        subfolders[:] = [name for name in subfolders if name not in IGNORED_FOLDERS and not name.startswith(".")]
        yield from (Path(folder, name) for name in names if name.endswith(".md"))


def find_dead_links(root):
    render = cache(RenderedPage)
    for path in sorted(find_markdown_files(root)):
        for link in render(path).links:
            url = urlsplit(link)
            if url.scheme or url.netloc:
                continue
            target = (path.parent / unquote(url.path)).resolve() if url.path else path
            is_alive = target.is_relative_to(root) and target.exists()
            if is_alive and url.fragment and target.suffix == ".md":
                is_alive = unquote(url.fragment) in render(target).anchors
            if not is_alive:
                yield f"{path.relative_to(root)}: {link}"


@pytest.mark.slow
def test_no_markdown_file_has_a_dead_link():
    dead_links = list(find_dead_links(ROOT.resolve()))
    assert not dead_links, "\n".join(dead_links)


def test_missing_files_images_and_anchors_are_found(tmp_path):
    (tmp_path / "b.md").write_text("# 1. `[a_b]` c\n# Twice\n# Twice\n```sh\n# comment\n```\n")
    (tmp_path / "a.md").write_text(
        "[ok](b.md#1-a_b-c) [ok](b.md#twice-1) [ok](https://example.org/x) `[code](x.md)`\n"
        '[x](b.md#comment) [x](#twice) ![x](c.png) <img src="d.png"> [x](..) [x][e]\n\n[e]: e.md\n'
    )
    dead_links = ["b.md#comment", "#twice", "c.png", "d.png", "..", "e.md"]
    assert list(find_dead_links(tmp_path)) == [f"a.md: {link}" for link in dead_links]
