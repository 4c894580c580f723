"""Why a file of JSON or TOML can't be read, where its parser only says what it expected."""

from __future__ import annotations

import re
import tomllib
import unicodedata
from typing import Any

from .marked_text import decoded

_PLACE = re.compile(r"at line (\d+), column (\d+)")


def hint(text: str, line: int, column: int) -> str:
    """What stands at the place of an error, to follow its message; empty if that is nothing unusual."""
    at = sum(len(one) + 1 for one in text.split("\n")[: line - 1]) + column - 1
    rest = text[at:]
    if not text.strip():
        return "; the file is empty"
    if rest.startswith("```"):
        return "; remove the lines of ``` around it"
    if rest.startswith(("//", "/*")):
        return f"; a comment with {rest[:2]} is not allowed"
    if rest.startswith(("}", "]")) and text[:at].rstrip().endswith(","):
        return f"; remove the comma before {rest[0]}"
    if not rest[:1].isascii():
        return f"; there is U+{ord(rest[0]):04X} {unicodedata.name(rest[0], '')}".rstrip()
    return ""


def toml_of(data: bytes) -> dict[str, Any]:
    """The tables of a file, whichever line ends it has.

    Raises:
        ValueError: it is no TOML, or not in UTF-8.
    """
    text = re.sub(r"\r\n?", "\n", decoded(data))
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        place = _PLACE.search(str(error))
        raise ValueError(f"{error}{hint(text, int(place[1]), int(place[2])) if place else ''}") from None
