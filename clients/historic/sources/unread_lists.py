"""The note on lines of JSON Lines that seem to be uploads, but whose list of records the mapping does not read.

Such a line gives no value at all, or its list has further values of a mapped field. Other lists, such as the gateways
that received a message, are not reported. The patterns are valid in Python and in Java.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from typing import Final

from triplewire.clients.historic.plan import SourceFieldReference

RECORD_LIST_PATTERN: Final = r"\[\s*[\[{]"

_TEXT_WITHOUT_BRACKETS: Final = r"[^\[\]]*"
# The repetition is bounded because Java recurses for each one.
_TEXT_WITH_INNER_LISTS: Final = (
    rf"{_TEXT_WITHOUT_BRACKETS}(?:\[{_TEXT_WITHOUT_BRACKETS}\]{_TEXT_WITHOUT_BRACKETS}){{0,100}}"
)


def build_listed_value_pattern(fields: Iterable[SourceFieldReference]) -> str:
    """Return a pattern that finds the name of a field inside a list of records, unless the mapping reads it there."""
    paths = [field.json_path_segments or (field.name,) for field in fields]
    listed_names = {path[-1] for path in paths if not all(isinstance(step, str) for step in path)}
    names = {path[-1] for path in paths} - listed_names
    if not names:
        return "(?!)"  # matches nothing
    keys = {re.escape(json.dumps(name, ensure_ascii=is_escaped)) for name in names for is_escaped in (False, True)}
    return rf"\[\s*\{{{_TEXT_WITH_INNER_LISTS}(?:{'|'.join(sorted(keys))})\s*:"


def describe_unread_lists(line_count: int) -> list[str]:
    """Return the notes for a report: one if there are such lines, and otherwise none."""
    if not line_count:
        return []
    return [
        f"{line_count:,} of the lines have a list of records that was not read: "
        "if they are uploads, name that list with `each` under [source]"
    ]
