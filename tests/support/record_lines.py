"""Helpers that extract the lines of records and validate them against the format in `records.py`."""

from __future__ import annotations


def lines_in(frame):
    """Return the lines of all records in a frame: quads, and JSON objects for rejected rows."""
    return [line for row in frame.collect() for line in lines_of(row)]


def lines_of(row):
    """Return the lines of one record."""
    if row.subject is None:
        return []
    if row.subject.startswith("{"):
        assert (row.quads, row.made) == (None, 0)
        return [row.subject]
    lines = row.quads.split("\n")
    assert lines == sorted(set(lines), key=str.encode), "in order, each once"
    assert len(lines) == row.made
    assert all(line.startswith(f"{row.subject} ") for line in lines)
    return lines
