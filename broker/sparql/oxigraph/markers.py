"""The markers by which a translation leaves a choice to the store that evaluates it.

A translation is cached, and may be evaluated in another process, by a store whose kinds of literals it does not know.
So it only marks each part that depends on those kinds, with the name of a recipe from `expressions`. The markers are
comments, and the text between them is right for a store without such literals.
"""

from __future__ import annotations

import re
from collections.abc import Callable

# A translation has no other comments. No string can contain this, because the quotation marks would end the string.
_PREFIX = "#'''\"\"\"%"
# A marker has a space on both sides, because a keyword of a translation is recognized by the spaces around it.
_MARKER_PATTERN = re.compile(f"{_PREFIX}(\\S++)\n ")
_NEXT, _END = ",", ")"
NEXT_MARKER = f" {_PREFIX}{_NEXT}\n "
END_MARKER = f" {_PREFIX}{_END}\n "


def format_start_marker(recipe: str) -> str:
    """Return the marker before the first part of a recipe.

    `NEXT_MARKER` separates the parts, and `END_MARKER` ends them.
    """
    return f" {_PREFIX}{recipe}\n "


def add_markers(recipe: str, *parts: str) -> str:
    """Return the consecutive parts of a text, marked for a recipe. They may have markers of their own."""
    return f"{format_start_marker(recipe)}{NEXT_MARKER.join(parts)}{END_MARKER}"


def split_at_markers(text: str) -> list[str]:
    """Return the pieces of a text, and between them the content of each marker."""
    return _MARKER_PATTERN.split(text) if _PREFIX in text else [text]


def apply_recipes(pieces: list[str], apply: Callable[[str, list[str]], str]) -> str:
    """Join a result of `split_at_markers`. `apply` gets each recipe and its parts, from the inside out."""
    recipes: list[tuple[str, list[str]]] = []
    parts = [pieces[0]]
    for content, piece in zip(pieces[1::2], pieces[2::2], strict=True):
        if content == _NEXT:
            parts.append(piece)
        elif content == _END:
            recipe, outer_parts = recipes.pop()
            outer_parts[-1] += apply(recipe, parts) + piece
            parts = outer_parts
        else:
            recipes.append((content, parts))
            parts = [piece]
    return parts[0]
