"""Tests for the hints about common mistakes in settings files and profiles."""

from __future__ import annotations

import pytest

from triplewire.broker.runtime.text_files import parse_toml
from triplewire.jsap.documents import MalformedProfile, parse_document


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
def test_json_syntax_error_in_a_jsap_file_names_the_likely_mistake(text, cause):
    with pytest.raises(MalformedProfile, match=cause):
        parse_document(text)


def test_toml_error_names_the_unexpected_character():
    assert parse_toml(b"a = 1\rb = 2\r\n") == {"a": 1, "b": 2}
    with pytest.raises(ValueError, match=r"line 2, column 4\); there is U\+00A0 NO-BREAK SPACE"):
        parse_toml("a = 1\nb =\xa02".encode())
    with pytest.raises(ValueError, match=r"end of document\)$"):
        parse_toml(b"a =")
