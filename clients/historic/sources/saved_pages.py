"""The note about JSON files that are only some of the pages of an API's response."""

from __future__ import annotations

import json

from triplewire.broker.wire.page_links import find_next_link


def has_next_page(text: str) -> bool:
    """Return whether a text is a JSON document that links to a next page."""
    try:
        return ('"next"' in text or 'nextLink"' in text) and find_next_link(
            json.loads(text.lstrip("\ufeff"))
        ) is not None
    except (ValueError, RecursionError):
        return False


def describe_missing_pages(last_file: str) -> str:
    """Return the note for a source in which every file has a next page, so that the last page is missing."""
    return f"{last_file}: this is one page of a longer list, and links to the next; save and import the other pages too"
