"""Texts with a byte order mark, as Notepad and PowerShell write them."""

from __future__ import annotations

import pytest
from pyoxigraph import RdfFormat

from triplewire.broker.wire.documents import Document, to_ntriples
from triplewire.broker.wire.marked_text import decoded


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
def test_a_mark_tells_the_encoding_and_is_no_text(encoding):
    """Without one it is UTF-8, unless zeros show that it is UTF-16."""
    assert decoded("K\u00fcche\r\n".encode(encoding)) == "K\u00fcche\r\n"


def test_another_encoding_is_an_error():
    """Nothing is guessed; the line is named."""
    with pytest.raises(UnicodeDecodeError, match=r"^line 2 is not in UTF-8 \(byte 0xFC\): save it as UTF-8$"):
        decoded("a\nK\u00fcche".encode("windows-1252"))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le"])
def test_a_body_may_have_a_mark(encoding):
    """Of the Graph Store Protocol."""
    turtle = Document("\ufeff<a:s> <a:p> <a:o> .".encode(encoding), RdfFormat.TURTLE)
    assert to_ntriples([turtle], "http://x/", 10) == "<a:s> <a:p> <a:o> .\n"
