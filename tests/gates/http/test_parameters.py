"""Percent-decoding in chunks gives the same result wherever the chunks are split."""

from __future__ import annotations

from urllib.parse import quote_plus, unquote_to_bytes

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.gates.http import parameters
from triplewire.gates.http.parameters import BODY_DECODE_CHUNK_BYTES, unquote_in_chunks

PARTS = st.lists(st.one_of(st.sampled_from([b"%41", b"%", b"%4", b"+", b"%%", b"%zz"]), st.binary(max_size=4)))


@pytest.fixture(autouse=True, scope="module")
def small_chunks():
    """Use tiny chunks, so that little data has many chunk boundaries."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(parameters, "BODY_DECODE_CHUNK_BYTES", 3)
        patch.setattr(parameters, "PAUSE_BETWEEN_DECODED_CHUNKS_S", 0)
        yield


@given(PARTS.map(b"".join))
async def test_decoding_in_chunks_equals_decoding_at_once(data):
    assert await unquote_in_chunks(data) == unquote_to_bytes(data.replace(b"+", b" "))


@given(st.text())
async def test_quoted_text_round_trips(text):
    assert (await unquote_in_chunks(quote_plus(text).encode())).decode() == text


@pytest.mark.parametrize("shift", range(4))
async def test_percent_escape_across_a_chunk_boundary_is_decoded_correctly(shift, monkeypatch):
    monkeypatch.setattr(parameters, "BODY_DECODE_CHUNK_BYTES", BODY_DECODE_CHUNK_BYTES)
    data = b"x" * (BODY_DECODE_CHUNK_BYTES - shift) + b"%41%42"

    assert await unquote_in_chunks(data) == b"x" * (BODY_DECODE_CHUNK_BYTES - shift) + b"AB"
