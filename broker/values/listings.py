"""Long lists in messages for people."""

from __future__ import annotations

from collections.abc import Sequence


def shorten_listing(texts: Sequence[str], limit: int) -> list[str]:
    """Return the first `limit` texts, followed by the number of the others if there are any."""
    if len(texts) <= limit:
        return list(texts)
    return [*texts[:limit], f"and {len(texts) - limit:,} more"]


def name_first(texts: Sequence[object]) -> str:
    """Return the first of some names, and the number of the others, as in `a.csv and 2 more`."""
    return " ".join(shorten_listing([str(text) for text in texts], 1))
