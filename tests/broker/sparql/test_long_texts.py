"""Chunked searching and copying give the same results as operations on the whole text."""

from __future__ import annotations

from functools import partial
from unittest.mock import patch

from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.sparql import long_texts

texts = st.lists(st.sampled_from(["wh", "ERE", "where", "<<a", "{", "é😀", " "])).map("".join)


@given(texts, texts, st.integers(1, 9))
def test_chunked_search_finds_matches_across_chunk_boundaries(text, other, size):
    with patch.object(long_texts, "CHUNK_CHARS", size):
        assert long_texts.contains_any(text, "LOAD", "WHERE") == ("WHERE" in text.upper())
        assert long_texts.count_occurrences(text, "{", "<<") == text.count("{") + text.count("<<")
        file = long_texts.Utf8TextStream([text, "", other])
        assert b"".join(iter(partial(file.read, 3), b"")) == (text + other).encode()


@given(st.lists(texts), st.integers(0, 40), st.integers(0, 40), st.integers(1, 9))
def test_chunked_copies_equal_plain_copies(parts, start, end, size):
    whole = "".join(parts)
    with patch.object(long_texts, "CHUNK_CHARS", size):
        assert long_texts.join_in_chunks(parts) == whole
        assert long_texts.slice_in_chunks(whole, start, end) == whole[start:end]
