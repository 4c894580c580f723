"""Tests for decoding texts with a byte order mark, as Notepad and PowerShell write them."""

from __future__ import annotations

import pytest
from pyoxigraph import RdfFormat

from triplewire.broker.rdf_files.documents import RdfDocument, to_ntriples
from triplewire.broker.runtime.text_files import decode_text, read_secret, read_secret_line, read_token_line


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
def test_encoding_is_detected_and_bom_is_removed(encoding):
    assert decode_text("K\u00fcche\r\n".encode(encoding)) == "K\u00fcche\r\n"


@pytest.mark.parametrize("may_be_windows_1252", [False, True])
@pytest.mark.parametrize(
    "text",
    [
        *(f'<urn:sensor> <urn:frame>{padding} "\x00\x0b\x0e" .\n' for padding in ("", " ", "  ")),
        "id,time,vvv\na\x00\x0b\x0e,2026-01-01T10:00:00Z,0.5\n",
        *("\x00" * count + '{"room": "K\u00fcche"}\n' for count in (1, 2, 3, 4, 40)),
    ],
)
def test_utf_8_with_control_characters_is_not_taken_for_a_wide_encoding(text, may_be_windows_1252):
    assert decode_text(text.encode(), may_be_windows_1252=may_be_windows_1252) == text


def test_unsupported_encoding_raises_error_with_line_number():
    with pytest.raises(UnicodeDecodeError, match=r"^line 2 is not in UTF-8 \(byte 0xFC\): save it as UTF-8$"):
        decode_text("a\nK\u00fcche".encode("windows-1252"))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le"])
def test_rdf_document_may_start_with_bom(encoding):
    turtle = RdfDocument("\ufeff<a:s> <a:p> <a:o> .".encode(encoding), RdfFormat.TURTLE)
    assert to_ntriples([turtle], "http://x/", 10) == "<a:s> <a:p> <a:o> .\n"


def test_windows_1252_is_detected_in_a_log_that_ends_with_nuls():
    text = '{"room": "K\u00fcche", "t \u00b0C": 20}\n' * 20 + "\x00" * 512
    assert decode_text(text.encode("cp1252"), may_be_windows_1252=True) == text


def test_windows_1252_is_detected_only_where_the_format_allows_it():
    assert decode_text("K\u00fcche;20 \u00b0C".encode("cp1252"), may_be_windows_1252=True) == "K\u00fcche;20 \u00b0C"
    assert decode_text("K\u00fcche;20 \u00b0C".encode(), may_be_windows_1252=True) == "K\u00fcche;20 \u00b0C"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_secret_loses_its_byte_order_mark_and_carriage_returns(tmp_path, encoding):
    (tmp_path / "secret").write_bytes("p\u00e4ssword \r\n".encode(encoding))
    assert read_secret(tmp_path / "secret") == "p\u00e4ssword \n"


def test_token_loses_its_surrounding_spaces_and_a_password_keeps_them(tmp_path):
    path = tmp_path / "secret"
    path.write_text(" two words \nsecond line\n")
    assert read_token_line(path) == "two words"
    assert read_secret_line(path) == " two words "
