"""Opens a local CSV file as text, without Spark."""

from __future__ import annotations

from collections.abc import Generator
from pathlib import Path
from typing import Final

from triplewire.broker.runtime.text_files import BOM, detect_encoding
from triplewire.clients.historic.errors import SourceError

from .unpacked import decode_content, open_source_file

WINDOWS_1252: Final = "windows-1252"


def read_csv_lines(path: Path, encoding: str, errors: str = "replace") -> Generator[str, None, None]:
    """Yield the lines of a possibly compressed file with their line endings. Detected UTF-16 overrides `encoding`.

    Raises:
        SourceError: The file cannot be read, or the encoding is unknown.
    """
    try:
        with open_source_file(path) as (content, _), decode_content(content, encoding, errors) as lines:
            yield from lines
    except (UnicodeError, LookupError) as error:
        raise SourceError(f"{path}: {error}") from error


def format_encoding_name(codec: str) -> str:
    """Return the name by which a mapping states a result of `detect_encoding`. Both Python and Java know that name."""
    if codec == "cp1252":
        return WINDOWS_1252
    return codec.removesuffix("-sig").upper().replace("-LE", "LE").replace("-BE", "BE")


def decode_sample(data: bytes, encoding: str = "") -> tuple[str, str]:
    """Return the text of a file's start, and the name of its encoding, which is detected unless it is given.

    Raises:
        SourceError: The encoding is unknown.
    """
    codec = encoding or detect_encoding(data, may_be_windows_1252=True)
    try:
        return data.decode(codec, "replace").removeprefix(BOM), encoding or format_encoding_name(codec)
    except LookupError:
        raise SourceError(f"the encoding {encoding!r} is not known") from None
