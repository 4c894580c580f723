"""Opens a local CSV file as text, without Spark."""

from __future__ import annotations

from collections.abc import Generator
from pathlib import Path

from triplewire.clients.historic.errors import SourceError

from .unpacked import decode_content, open_source_file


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
