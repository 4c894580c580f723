"""The note on lines of JSON Lines that give no value, although they have a list of records, as an upload does."""

from __future__ import annotations

from typing import Final

RECORD_LIST_PATTERN: Final = r"\[\s*[\[{]"  # valid in Python and in Java


def describe_unread_lists(line_count: int) -> list[str]:
    """Return the notes for a report: one if there are such lines, and otherwise none."""
    if not line_count:
        return []
    return [
        f"{line_count:,} of the lines gave no value, but have a list of records that was not read: "
        "if they are uploads, name that list with `each` under [source]"
    ]
