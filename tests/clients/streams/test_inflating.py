import zlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.errors import BrokerMisbehaved
from triplewire.clients.streams.following import StreamDecompressor

TEXT = b"a stream that never ends, " * 40


def deflated(*blocks, wbits=zlib.MAX_WBITS):
    stream = zlib.compressobj(wbits=wbits)
    return [stream.compress(block) + stream.flush(zlib.Z_SYNC_FLUSH) for block in blocks]


def inflated(coding, *data):
    inflating = StreamDecompressor(coding)
    return b"".join(piece for each in data for piece in inflating.decompress(each))


@pytest.mark.parametrize(
    ("coding", "wbits"), [("deflate", 15), ("DEFLATE", 15), ("gzip", 31), ("x-gzip", 31), ("deflate", -15)]
)
def test_each_flushed_block_is_decompressed_immediately(coding, wbits):
    one, two = deflated(TEXT, b"more", wbits=wbits)
    inflating = StreamDecompressor(coding)

    assert b"".join(inflating.decompress(one)) == TEXT
    assert b"".join(inflating.decompress(two)) == b"more"


@given(st.lists(st.binary(max_size=200), max_size=5), st.data())
def test_decompression_is_independent_of_chunking(blocks, data):
    wire = b"".join(deflated(*blocks))
    cuts = sorted(data.draw(st.lists(st.integers(2, max(2, len(wire))), max_size=6)))
    pieces = [wire[a:b] for a, b in zip([0, *cuts], [*cuts, len(wire)], strict=True)]

    assert inflated("deflate", *pieces) == b"".join(blocks)


def test_blocks_of_several_compressors_decode_as_one_stream():
    header = b"\x78\x9c"
    blocks = [deflated(text, wbits=-15)[0] for text in (TEXT, b"other " * 50)]

    assert inflated("deflate", header, *blocks) == TEXT + b"other " * 50


def test_deflate_stream_is_decompressed_if_its_zlib_header_arrives_byte_by_byte():
    wire = deflated(TEXT)[0]

    assert inflated("deflate", wire[:1], wire[1:2], wire[2:]) == TEXT


def test_highly_compressed_data_is_yielded_in_bounded_chunks():
    pieces = list(StreamDecompressor("deflate").decompress(deflated(bytes(16_000_000))[0]))

    assert sum(map(len, pieces)) == 16_000_000
    assert max(map(len, pieces)) <= 256 * 1024


def test_concatenated_gzip_members_are_decompressed():
    assert inflated("gzip", zlib.compress(b"one", wbits=31) + zlib.compress(b"two", wbits=31)) == b"onetwo"


@pytest.mark.parametrize("coding", ["", "identity"])
def test_identity_encoding_passes_bytes_through(coding):
    assert inflated(coding, b"\xff\xff") == b"\xff\xff"


def test_unrequested_encoding_is_rejected():
    with pytest.raises(BrokerMisbehaved, match="'br'"):
        StreamDecompressor("br")


@pytest.mark.parametrize("data", [(b"plain text, no deflate",), (deflated(TEXT)[0], b"\xff" * 20)])
def test_corrupt_compressed_data_raises_broker_misbehaved(data):
    with pytest.raises(BrokerMisbehaved, match="Content-Encoding"):
        inflated("deflate", *data)
