"""The text with which one component of `/health` reports several problems, so that none hides another."""

from __future__ import annotations

from collections.abc import Iterable

from triplewire.broker.values.listings import shorten_listing

MAX_NAMED_PROBLEMS = 10


def join_problems(problems: Iterable[str]) -> str:
    """Join the first `MAX_NAMED_PROBLEMS` descriptions, and count the rest. Empty and repeated ones are left out."""
    descriptions = list(dict.fromkeys(filter(None, problems)))
    return "; ".join(shorten_listing(descriptions, MAX_NAMED_PROBLEMS))
