"""Tests of the lenient time patterns, run with Python's `re`, which interprets them as Java does."""

from __future__ import annotations

import re

import pytest

from triplewire.clients.historic.clocks import make_leading_zeros_optional
from triplewire.clients.historic.execution.time_patterns import (
    ISO_HOUR_24_PATTERN,
    ISO_TIME_PATTERN,
    ISO_VARIANT_REPLACEMENTS,
    build_hour_24_regex,
)


@pytest.mark.parametrize(
    ("pattern", "read"),
    [
        ("dd.MM.yyyy HH:mm", "d.M.yyyy H:mm"),
        ("yyyyMMddHHmm", "yyyyMMddHHmm"),
        ("yyyyMMdd HH", "yyyyMMdd H"),
        ("dd.MM.yyyy kk:mm", "d.M.yyyy H:mm"),
        ("yyyy-MM-dd'T'HH:mm:ss", "yyyy-M-d'T'H:mm:ss"),
        ("dd MMM yyyy hh:mm a", "d MMM yyyy h:mm a"),
    ],
)
def test_relaxed_pattern_makes_leading_zeros_optional_in_delimited_fields(pattern, read):
    assert make_leading_zeros_optional(pattern) == read


@pytest.mark.parametrize(
    ("pattern", "text", "instead"),
    [
        ("dd.MM.yyyy HH:mm", "31.12.2023 24:00", "31.12.2023 00:00"),
        ("dd.MM.yyyy kk:mm:ss", "31.12.2023 24:00:00", "31.12.2023 00:00:00"),
        ("yyyyMMddHH", "2023123124", "2023123100"),
        ("yyyyMMddHHmm", "202424122400", "202424120000"),
        ("d.M.yy H 'Uhr'", "1.2.24 24 Uhr", "1.2.24 00 Uhr"),
        ("dd.MM.yyyy HH:mm", "24.12.2024 23:00", None),
        ("dd.MM.yyyy HH:mm", "31.12.2023 24:15", None),
    ],
)
def test_end_of_day_regex_matches_only_24_00(pattern, text, instead):
    expression = build_hour_24_regex(pattern)
    result = re.sub(expression, r"\g<1>00\g<2>", text) if re.search(expression, text) else None
    assert result == instead


def test_patterns_without_24_hour_field_have_no_end_of_day_regex():
    assert build_hour_24_regex("dd.MM.yyyy hh:mm a") is None
    assert build_hour_24_regex("yyyyMMdd") is None


@pytest.mark.parametrize(
    ("text", "written"),
    [
        ("2024-03-31T02:30Z", "2024-03-31T02:30:00Z"),
        ("2024-03-31 02:30:00 UTC", "2024-03-31T02:30:00Z"),
        ("2024-03-31 02:30:00+0200", "2024-03-31T02:30:00+0200"),
        ("2024-03-31 02:30:00.000 +0000", "2024-03-31T02:30:00.000+0000"),
        ("2024-3-1 2:05", "2024-3-1T2:05:00"),
        ("20240331T023000Z", "2024-03-31T02:30:00Z"),
        ("20240331", "2024-03-31"),
        ("20240331 2:30", "2024-03-31T2:30:00"),
        ("2024-03-31t02:30:00z", "2024-03-31T02:30:00Z"),
        ("2024/03/31 02:30:00", "2024-03-31T02:30:00"),
        ("2024-03-31T02:30:00,123Z", "2024-03-31T02:30:00.123Z"),
        ("2024-03-31T02:30:00Z[UTC]", "2024-03-31T02:30:00Z"),
        ("2024-03-31T02:30:00+02:00[Europe/Berlin]", "2024-03-31T02:30:00+02:00"),
        ("2024-03-31", "2024-03-31"),
        ("1711852200", None),
        ("20240331023000", None),
        ("31.03.2024 02:30", None),
        ("2024-03-31 02:30 PM", None),
        ("2024-W13-7", None),
        ("2024-03-31 25:30", None),
        ("2024-03-31 02:30.5", None),
    ],
)
def test_iso_8601_variants_are_normalized_and_ambiguous_texts_are_not(text, written):
    for pattern, instead in ISO_VARIANT_REPLACEMENTS:
        text = re.sub(pattern, re.sub(r"\$(\d)", r"\\g<\1>", instead), text)
    assert (text if re.search(ISO_TIME_PATTERN, text) else None) == written


def test_iso_hour_24_regex_accepts_24_00_00_and_rejects_24_00_01():
    assert re.search(ISO_HOUR_24_PATTERN, "2024-03-31T24:00:00Z")
    assert not re.search(ISO_HOUR_24_PATTERN, "2024-03-31T24:00:01Z")
