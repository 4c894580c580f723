"""Tests for the hints about common mistakes in settings files and profiles."""

from __future__ import annotations

import pytest

from triplewire.broker.wire.marked_text import toml_of
from triplewire.jsap.documents import MalformedProfile, parse


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (" \n", "the file is empty"),
        ("```json\n{}\n```", "remove the lines of ```"),
        ('{\r\n  // the broker\r\n  "host": "a"}', "a comment with //"),
        ('{"host": "a",\n}', "comma"),
        ('{"host": \u201ca\u201d}', "LEFT DOUBLE QUOTATION MARK"),
    ],
)
def test_json_profile_error_names_the_likely_mistake(text, cause):
    with pytest.raises(MalformedProfile, match=cause):
        parse(text)


def test_toml_error_names_the_unexpected_character():
    assert toml_of(b"a = 1\rb = 2\r\n") == {"a": 1, "b": 2}
    with pytest.raises(ValueError, match=r"line 2, column 4\); there is U\+00A0 NO-BREAK SPACE"):
        toml_of("a = 1\nb =\xa02".encode())
    with pytest.raises(ValueError, match=r"end of document\)$"):
        toml_of(b"a =")
