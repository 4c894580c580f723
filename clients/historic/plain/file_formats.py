"""Detects whether local files are JSON, JSON Lines or Parquet, from their first bytes."""

from __future__ import annotations

import gzip
import json
import re
import zlib
from collections import Counter
from pathlib import Path
from typing import IO, Final
from zipfile import BadZipFile, ZipFile

from triplewire.broker.text_files import detect_encoding
from triplewire.clients.historic.sources.parquet_files import PARQUET_MAGIC
from triplewire.clients.historic.sources.unpacked import list_visible_files

_HEAD_BYTES: Final = 1 << 20
_MAX_INSPECTED_FILES: Final = 9
# A CSV file can start with a bracket too, as in `[Header]` or `[2024-01-01 10:00]`.
_JSON_START_REGEX: Final = re.compile(r'\s*(?:\[\s*)*\{\s*["}]|\s*\[\s*[\["\]]|\s*\[\s*-?[0-9.]+\s*,')
_LEADING_REMARKS_REGEX: Final = re.compile(r"\A(?:(?://|```|/\*).*\s+)+")
_JSON_NAME_REGEX: Final = re.compile(r"(?i)\.(?:geo|nd)?jsonl?(?:\.gz)?$")
_JSON_LINES_NAME_REGEX: Final = re.compile(r"(?i)\.(?:jsonl|ndjson)(?:\.gz)?$")


def detect_record_format(path: Path) -> str:
    """Return `json`, `jsonl` or `parquet` for a file, or for most of the first files in a folder or a zip file.

    Return an empty string for any other content, and if the path cannot be read.
    """
    try:
        if path.suffix.lower() == ".zip" and path.is_file():
            formats = _detect_member_formats(path)
        else:
            files = list_visible_files(path) if path.is_dir() else [path] if path.is_file() else []
            formats = list(map(_detect_file_format, files[:_MAX_INSPECTED_FILES]))
    except (OSError, EOFError, zlib.error, BadZipFile, RuntimeError, NotImplementedError):
        return ""
    if "jsonl" in formats:  # A file of one line is also a document.
        formats = ["jsonl" if format_ == "json" else format_ for format_ in formats]
    counts = Counter(formats)
    return max(counts, key=lambda format_: (counts[format_], format_), default="")


def _detect_member_formats(path: Path) -> list[str]:
    formats = []
    with ZipFile(path) as archive:
        names = [name for name in archive.namelist() if not re.search(r"(?:^|/)[._]|/$", name)]
        for name in names[:_MAX_INSPECTED_FILES]:
            with archive.open(name) as stream:
                formats.append(_detect_stream_format(stream, name))
    return formats


def _detect_file_format(file: Path) -> str:
    with file.open("rb") as stream:
        return _detect_stream_format(stream, file.name)


def _detect_stream_format(stream: IO[bytes], name: str) -> str:
    head = stream.read(_HEAD_BYTES)
    if name.lower().endswith(".gz") and not head.startswith(PARQUET_MAGIC):
        stream.seek(0)
        head = gzip.GzipFile(fileobj=stream).read(_HEAD_BYTES)
    if head.startswith(PARQUET_MAGIC) and b"\0" in head:
        return "parquet"
    encoding, bom_length = detect_encoding(head)
    text = head[bom_length:].decode(encoding, "replace").strip()
    if _JSON_LINES_NAME_REGEX.search(name) and re.search(r"(?m)^\s*[{\[].*[}\]]\s*$", text):
        # The first line of a log can be cut off, and the name can be wrong.
        return "json" if "\n" in text and _is_json(text) else "jsonl"
    if _JSON_NAME_REGEX.search(name) and text[:1] in ("", "<"):
        return "json"  # The JSON parser explains a failed download best.
    if not _JSON_START_REGEX.match(_LEADING_REMARKS_REGEX.sub("", text)):
        return ""
    first_line, *other_lines = re.split(r"[\r\n]+", text, maxsplit=1)
    return "jsonl" if other_lines and _is_json(first_line) else "json"


def _is_json(text: str) -> bool:
    try:
        json.loads(text)
    except (ValueError, RecursionError):
        return False
    return True
