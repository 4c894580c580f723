"""A replacement for `os.path.commonprefix`, which Python 3.15 deprecates."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import takewhile


def find_common_prefix(texts: Sequence[str]) -> str:
    """Return the longest string with which all texts start."""
    columns = takewhile(lambda characters: len(set(characters)) == 1, zip(*texts, strict=False))
    return "".join(characters[0] for characters in columns)
