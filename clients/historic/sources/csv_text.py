"""Opens a local CSV file as text, without Spark."""

from __future__ import annotations

import gzip
import io
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from triplewire.broker.text_files import detect_encoding
from triplewire.clients.historic.errors import SourceError

GZIP_MAGIC: Final = b"\x1f\x8b"


def read_csv_lines(path: Path, encoding: str, errors: str = "replace") -> Iterator[str]:
    """Yield the lines of a file, which may be gzipped, with their ends. A file in UTF-16 overrides `encoding`.

    Raises:
        SourceError: The file cannot be read, or the encoding is unknown.
    """
    try:
        with path.open("rb") as raw:
            is_compressed = raw.read(2) == GZIP_MAGIC
        with gzip.open(path) if is_compressed else path.open("rb") as file:
            detected_encoding, bom_length = detect_encoding(file.read(4096))
            file.seek(bom_length)
            codec = encoding if detected_encoding == "utf-8" else detected_encoding
            with io.TextIOWrapper(file, codec, errors, newline="") as lines:
                yield from lines
    except (OSError, EOFError, zlib.error, UnicodeError, LookupError) as error:
        raise SourceError(f"{path}: {error}") from error
