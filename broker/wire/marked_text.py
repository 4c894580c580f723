"""Reads files as editors save them: a byte order mark tells the encoding, and is no part of the text.

Where JSON or TOML can't be read, a `hint` says why, as their parsers only say what they expected.
"""

from __future__ import annotations

import codecs
import re
import tomllib
import unicodedata
from typing import Any, Final

MARK: Final = "\ufeff"
_MARKS: Final = {codecs.BOM_UTF8: "utf-8", codecs.BOM_UTF16_LE: "utf-16-le", codecs.BOM_UTF16_BE: "utf-16-be"}
_PLACE = re.compile(r"at line (\d+), column (\d+)")


class NotUtf8(UnicodeDecodeError):
    """A text in an encoding that nothing tells; it says where that shows."""

    def __str__(self) -> str:
        line = self.object[: self.start].count(b"\n") + 1
        return f"line {line} is not in UTF-8 (byte 0x{self.object[self.start]:02X}): save it as UTF-8"


def encoding_of(start: bytes) -> tuple[str, int]:
    """The encoding that the start of a text tells, else UTF-8, and how long its mark is.

    All texts that are read here begin with a character of ASCII, so that UTF-16 shows without a mark, too.
    """
    for mark, name in _MARKS.items():
        if start.startswith(mark):
            return name, len(mark)
    is_zero = [byte == 0 for byte in start[:4]]
    if is_zero[:2] == is_zero[2:] and any(is_zero) and not all(is_zero):
        return ("utf-16-be" if is_zero[0] else "utf-16-le"), 0
    return "utf-8", 0


def decoded(data: bytes) -> str:
    """The text, with line ends as they stand there.

    Raises:
        NotUtf8: it is in another encoding.
    """
    encoding, length = encoding_of(data)
    try:
        return data[length:].decode(encoding)
    except UnicodeDecodeError as error:
        raise NotUtf8(error.encoding, data, error.start + length, error.end + length, error.reason) from None


def in_utf_8(data: bytes) -> bytes:
    """The same text in UTF-8, without a mark.

    Raises:
        NotUtf8: it is marked as UTF-16, and is none.
    """
    encoding, length = encoding_of(data)
    return data[length:] if encoding == "utf-8" else decoded(data).encode()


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
