"""Decoding of text files as editors save them. `detect_encoding` is the one place that chooses an encoding.

`explain_syntax_error` adds the likely cause to JSON and TOML errors, whose parsers only report what they expected.
"""

from __future__ import annotations

import codecs
import json
import re
import tomllib
import unicodedata
from pathlib import Path
from typing import Any, Final

BOM: Final = "\ufeff"
_MAX_SECRET_BYTES: Final = 1 << 20
_UTF_16_START_PATTERN = re.compile(rb"(\0[^\0]){2}|([^\0]\0){2}")  # two Latin characters
_TOML_ERROR_POSITION_PATTERN = re.compile(r"at line (\d+), column (\d+)")


class NotUtf8(UnicodeDecodeError):
    """A text is not valid UTF-8 and declares no other encoding. The message names the first invalid line."""

    def __str__(self) -> str:
        line = self.object[: self.start].count(b"\n") + 1
        return f"line {line} is not in UTF-8 (byte 0x{self.object[self.start]:02X}): save it as UTF-8"


def detect_encoding(data: bytes, *, may_be_windows_1252: bool = False) -> str:
    """Return the name of a codec for a text or its start. That codec also removes a byte order mark.

    Only a format that prescribes no encoding, such as CSV, `may_be_windows_1252`. ASCII counts as UTF-8.
    """
    encoding = json.detect_encoding(data)
    # Both json and chardet can take UTF-8 with stray NULs, as in a truncated log, for a wide encoding without a mark.
    if encoding.endswith(("-be", "-le")) and not _UTF_16_START_PATTERN.match(data):
        encoding = "utf-8"
    if encoding != "utf-8" or not may_be_windows_1252:
        return encoding

    import chardet  # Many processes read no such file, and need not load the models.

    detected = chardet.detect(
        data.replace(b"\0", b""),  # or else chardet takes the text for binary data
        include_encodings=("ascii", "utf-8", "cp1252"),
        no_match_encoding="utf-8",
        max_bytes=len(data) + 1,
        compat_names=False,
    )
    return "cp1252" if detected["encoding"] == "cp1252" else "utf-8"


def decode_text(data: bytes, *, may_be_windows_1252: bool = False) -> str:
    """Decode bytes in their detected encoding, leaving line endings unchanged.

    Raises:
        NotUtf8: The data is in an unsupported encoding.
    """
    try:
        return data.decode(detect_encoding(data, may_be_windows_1252=may_be_windows_1252))
    except UnicodeDecodeError as error:
        raise NotUtf8(error.encoding, error.object, error.start, error.end, error.reason) from None


def transcode_to_utf8(data: bytes) -> bytes:
    """Convert encoded text to UTF-8 without a byte order mark. Invalid UTF-8 is left to the caller's parser.

    Raises:
        NotUtf8: The data looks like UTF-16 but is invalid.
    """
    is_utf_8 = detect_encoding(data).startswith("utf-8")
    return data.removeprefix(codecs.BOM_UTF8) if is_utf_8 else decode_text(data).encode()


def read_secret(path: str | Path) -> str:
    """Return the text of a file with a password, a token or a key. All line endings become line feeds.

    Raises:
        OSError: The file cannot be read.
        NotUtf8: The file is in an unsupported encoding.
    """
    with Path(path).open("rb") as file:
        return re.sub(r"\r\n?", "\n", decode_text(file.read(_MAX_SECRET_BYTES)))


def read_secret_line(path: str | Path) -> str:
    """Return the first line of a file with a password, including any spaces. Raise like `read_secret`."""
    return read_secret(path).partition("\n")[0]


def read_token_line(path: str | Path) -> str:
    """Return the first line of a file with a token, without surrounding white space. Raise like `read_secret`."""
    return read_secret_line(path).strip()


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
