"""Decoding of text files as editors save them: a byte order mark (BOM) selects the encoding and is removed.

`explain_syntax_error` adds the likely cause to JSON and TOML errors, whose parsers only report what they expected.
"""

from __future__ import annotations

import codecs
import re
import tomllib
import unicodedata
from typing import Any, Final

BOM: Final = "\ufeff"
_ENCODING_BY_BOM: Final = {
    codecs.BOM_UTF8: "utf-8",
    codecs.BOM_UTF16_LE: "utf-16-le",
    codecs.BOM_UTF16_BE: "utf-16-be",
}
_TOML_ERROR_POSITION_PATTERN = re.compile(r"at line (\d+), column (\d+)")


class NotUtf8(UnicodeDecodeError):
    """A text is not valid UTF-8 and declares no other encoding. The message names the first invalid line."""

    def __str__(self) -> str:
        line = self.object[: self.start].count(b"\n") + 1
        return f"line {line} is not in UTF-8 (byte 0x{self.object[self.start]:02X}): save it as UTF-8"


def detect_encoding(start: bytes) -> tuple[str, int]:
    """Return the encoding of a text (UTF-8 by default) and the length of its byte order mark, given its first bytes.

    All supported formats start with an ASCII character, so UTF-16 is also detected without a byte order mark.
    """
    for bom, name in _ENCODING_BY_BOM.items():
        if start.startswith(bom):
            return name, len(bom)
    is_zero = [byte == 0 for byte in start[:4]]
    if is_zero[:2] == is_zero[2:] and any(is_zero) and not all(is_zero):
        return ("utf-16-be" if is_zero[0] else "utf-16-le"), 0
    return "utf-8", 0


def decode_text(data: bytes) -> str:
    """Decode bytes in their detected encoding, leaving line endings unchanged.

    Raises:
        NotUtf8: The data is in an unsupported encoding.
    """
    encoding, bom_length = detect_encoding(data)
    try:
        return data[bom_length:].decode(encoding)
    except UnicodeDecodeError as error:
        raise NotUtf8(error.encoding, data, error.start + bom_length, error.end + bom_length, error.reason) from None


def transcode_to_utf8(data: bytes) -> bytes:
    """Convert encoded text to UTF-8 without a byte order mark.

    Raises:
        NotUtf8: The data looks like UTF-16 but is invalid.
    """
    encoding, bom_length = detect_encoding(data)
    return data[bom_length:] if encoding == "utf-8" else decode_text(data).encode()


def explain_syntax_error(text: str, line: int, column: int) -> str:
    """Return a hint to append to a syntax error at `line` and `column`, or "" if there is no common mistake there."""
    offset = sum(len(previous_line) + 1 for previous_line in text.split("\n")[: line - 1]) + column - 1
    remaining = text[offset:]
    if not text.strip():
        return "; the file is empty"
    if remaining.startswith("```"):
        return "; remove the lines of ``` around it"
    if remaining.startswith(("//", "/*")):
        return f"; a comment with {remaining[:2]} is not allowed"
    if remaining.startswith(("}", "]")) and text[:offset].rstrip().endswith(","):
        return f"; remove the comma before {remaining[0]}"
    if not remaining[:1].isascii():
        return f"; there is U+{ord(remaining[0]):04X} {unicodedata.name(remaining[0], '')}".rstrip()
    return ""


def parse_toml(data: bytes) -> dict[str, Any]:
    """Parse the bytes of a TOML file with any kind of line endings.

    Raises:
        ValueError: The data is not TOML, or not UTF-8.
    """
    text = re.sub(r"\r\n?", "\n", decode_text(data))
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        position = _TOML_ERROR_POSITION_PATTERN.search(str(error))
        raise ValueError(
            f"{error}{explain_syntax_error(text, int(position[1]), int(position[2])) if position else ''}"
        ) from None
