"""Detects whether local files are JSON, JSON Lines or Parquet, from their first bytes."""

from __future__ import annotations

import json
import re
from collections import Counter
from pathlib import Path
from typing import Final

from triplewire.broker.runtime.text_files import detect_encoding
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.sources.parquet_files import PARQUET_MAGIC
from triplewire.clients.historic.sources.unpacked import read_content_heads

_HEAD_BYTES: Final = 1 << 20
_MAX_INSPECTED_FILES: Final = 9
# A CSV file can start with a bracket too, as in `[Header]` or `[2024-01-01 10:00]`.
_JSON_START_REGEX: Final = re.compile(r'\s*(?:\[\s*)*\{\s*["}]|\s*\[\s*[\["\]]|\s*\[\s*-?[0-9.]+\s*,')
_LEADING_REMARKS_REGEX: Final = re.compile(r"\A(?:(?://|```|/\*).*\s+)+")
_JSON_NAME_REGEX: Final = re.compile(r"(?i)\.(?:geo|nd)?jsonl?$")
_JSON_LINES_NAME_REGEX: Final = re.compile(r"(?i)\.(?:jsonl|ndjson)$")


def detect_record_format(path: Path) -> str:
    """Return `json`, `jsonl` or `parquet` for a file, or for most of the first files of a folder, glob or archive.

    Return an empty string for any other content, and if the path cannot be read.
    """
    try:
        formats = [
            _detect_format(name, head) for name, head in read_content_heads(path, _MAX_INSPECTED_FILES, _HEAD_BYTES)
        ]
    except SourceError:
        return ""
    if "jsonl" in formats:  # A file of one line is also a document.
        formats = ["jsonl" if format_ == "json" else format_ for format_ in formats]
    counts = Counter(formats)
    return max(counts, key=lambda format_: (counts[format_], format_), default="")


def _detect_format(name: str, head: bytes) -> str:
    if head.startswith(PARQUET_MAGIC) and b"\0" in head:
        return "parquet"
    text = head.decode(detect_encoding(head), "replace").strip()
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
