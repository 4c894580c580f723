"""The text with which one component of `/health` reports several problems, so that none hides another."""

from __future__ import annotations

from collections.abc import Iterable

MAX_NAMED_PROBLEMS = 10


def join_problems(problems: Iterable[str]) -> str:
    """Join the first `MAX_NAMED_PROBLEMS` descriptions, and count the rest. Empty and repeated ones are left out."""
    descriptions = list(dict.fromkeys(filter(None, problems)))
    if (excess := len(descriptions) - MAX_NAMED_PROBLEMS) > 0:
        descriptions[MAX_NAMED_PROBLEMS:] = [f"and {excess:,} more"]
    return "; ".join(descriptions)
