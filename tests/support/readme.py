"""The README's code blocks."""

from __future__ import annotations

from .book_blocks import parse_fenced_blocks
from .checkout import ROOT

README = (ROOT / "README.md").read_text(encoding="utf-8")
BLOCKS = parse_fenced_blocks(README)


def find_block(fragment: str) -> str:
    """Return the only code block that contains `fragment`."""
    (text,) = (candidate.text for candidate in BLOCKS if fragment in candidate.text)
    return text


def output_after(fragment: str) -> str:
    """Return the output block after the code block that contains `fragment`."""
    indexes = [index for index, candidate in enumerate(BLOCKS) if fragment in candidate.text]
    return next(candidate.text for candidate in BLOCKS[indexes[0] :] if candidate.language == "text")
