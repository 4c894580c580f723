"""Incremental decompression of request bodies, including malformed data and decompression bombs."""

from __future__ import annotations

import gzip
import tracemalloc
import zlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.errors import MalformedRequest, UnsupportedMediaType
from triplewire.gates.http.decompression import MAX_DECOMPRESSED_CHUNK_BYTES, BodyDecompressor


def compress_raw_deflate(data: bytes) -> bytes:
    """Compress to a deflate stream without the zlib header."""
    stream = zlib.compressobj(wbits=-zlib.MAX_WBITS)
    return stream.compress(data) + stream.flush()


CODINGS = {
    "gzip": gzip.compress,
    "x-gzip": gzip.compress,
    " GZIP ": lambda data: gzip.compress(data[:5]) + gzip.compress(data[5:]),
    "deflate": zlib.compress,
    "Deflate": compress_raw_deflate,
}


def decompress_all(coding, data, size=None):
    """Decompress `data`, feeding it in `size` bytes at a time."""
    decompressor = BodyDecompressor(coding)
    parts = [data[start : start + size] for start in range(0, len(data), size)] if size else [data]
    chunks = [chunk for part in parts for chunk in decompressor.decompress(part)]
    decompressor.check_not_truncated()
    assert all(len(chunk) <= MAX_DECOMPRESSED_CHUNK_BYTES for chunk in chunks)
    return b"".join(chunks)


@given(st.binary(max_size=2000), st.sampled_from(sorted(CODINGS)), st.integers(1, 200))
def test_compressed_data_round_trips_however_it_is_split(data, coding, size):
    sent = CODINGS[coding](data)

    assert decompress_all(coding, sent) == decompress_all(coding, sent, size) == decompress_all(coding, sent, 1) == data


@pytest.mark.parametrize("coding", CODINGS)
@pytest.mark.parametrize(
    "size",
    [
        MAX_DECOMPRESSED_CHUNK_BYTES - 1,
        MAX_DECOMPRESSED_CHUNK_BYTES,
        MAX_DECOMPRESSED_CHUNK_BYTES + 1,
        3 * MAX_DECOMPRESSED_CHUNK_BYTES,
        1_000_000,
    ],
)
def test_long_body_is_decompressed_across_chunk_boundaries(coding, size):
    assert decompress_all(coding, CODINGS[coding](b"x" * size)) == b"x" * size


@given(st.binary(), st.sampled_from(sorted(CODINGS)), st.integers(1, 50))
def test_arbitrary_bytes_decompress_or_raise_malformed_request(data, coding, size):
    """Any other exception would become a 500 response."""
    try:
        result = decompress_all(coding, data, size)
    except MalformedRequest:
        return
    assert isinstance(result, bytes)


@pytest.mark.parametrize("coding", CODINGS)
def test_truncated_body_is_malformed(coding):
    sent = CODINGS[coding](b"INSERT DATA { <s> <p> 1 }")
    members = {len(gzip.compress(b"INSER"))} if coding == " GZIP " else set()

    for end in set(range(len(sent))) - members:
        with pytest.raises(MalformedRequest, match="ends in the middle"):
            decompress_all(coding, sent[:end])


@pytest.mark.parametrize("coding", ["br", "zstd", "gzip, gzip", "gzip,identity", "", "compress", "gzip;q=1"])
def test_unknown_or_multiple_codings_are_unsupported(coding):
    with pytest.raises(UnsupportedMediaType, match=r"Content-Encoding"):
        BodyDecompressor(coding)


@pytest.mark.parametrize("coding", ["deflate", "Deflate"])
def test_data_after_a_deflate_stream_is_malformed(coding):
    with pytest.raises(MalformedRequest, match="something follows its end"):
        decompress_all(coding, CODINGS[coding](b"x") + b"y")


def test_more_than_1000_gzip_members_are_malformed():
    assert decompress_all("gzip", gzip.compress(b"") * 1000) == b""
    with pytest.raises(MalformedRequest, match="more than 1000 gzip members"):
        decompress_all("gzip", gzip.compress(b"") * 1001)


@pytest.mark.slow
def test_decompression_bomb_uses_memory_only_for_the_requested_chunk():
    stream = zlib.compressobj(9, zlib.DEFLATED, 16 + zlib.MAX_WBITS)
    bomb = b"".join(stream.compress(bytes(1 << 20)) for _ in range(256)) + stream.flush()
    tracemalloc.start()
    decompressor = BodyDecompressor("gzip")
    chunks = decompressor.decompress(bomb)
    for _ in range(100):
        assert decompressor.is_max_size_chunk(next(chunks))
    peak_bytes = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()

    assert len(bomb) < 300_000
    assert peak_bytes < 2_000_000
