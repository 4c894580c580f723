"""Tests of validating the encodings of text sources."""

from __future__ import annotations

import pytest
from support.tables import read_source_rows

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import MappingSource
from triplewire.clients.historic.sources.charsets import (
    UTF_8,
    is_single_byte_encoding,
    validate_source_charset,
)


@pytest.mark.parametrize("name", ["iso-8859-1", "ISO-8859-7", "windows-1252", "cp437", "koi8-r", "latin-1"])
def test_ascii_compatible_single_byte_encodings_are_recognized(name):
    assert is_single_byte_encoding(name)


@pytest.mark.parametrize(
    "name", ["utf-16", "utf-16-le", "utf-32", "shift_jis", "gbk", "euc-jp", "iso2022_jp", "cp037", "utf-7"]
)
def test_multibyte_shifting_and_ebcdic_encodings_are_not_single_byte(name):
    assert not is_single_byte_encoding(name)


def test_utf_8_and_ascii_names_are_normalized_to_utf_8(spark):
    assert {
        validate_source_charset(spark, MappingSource("s", "", "csv", encoding=name)) for name in ("utf8", "US-ASCII")
    } == {UTF_8}


@pytest.mark.parametrize("name", ["klingon", "rot13", "no name", ""])
def test_unknown_encoding_raises_source_error(spark, name):
    with pytest.raises(SourceError, match=r"s: the encoding .* is not known"):
        validate_source_charset(spark, MappingSource("s", "", "csv", encoding=name))


@pytest.mark.parametrize("multiline", [False, True])
def test_byte_undefined_in_the_encoding_rejects_only_its_own_csv_row(spark, tmp_path, multiline):
    (tmp_path / "a.csv").write_bytes(b"x,y\n\x81,1\n\x80,2\n")
    rows = read_source_rows(spark, tmp_path / "a.csv", "csv", encoding="windows-1252", multiline=multiline)
    assert [(row.line, row.fault, row.row) for row in rows] == [
        (2, "bad encoding", None),
        (3, None, {"x": "\u20ac", "y": "2"}),
    ]
