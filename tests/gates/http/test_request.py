"""Reading the parameters, headers, URL and body of a request, without a network."""

from __future__ import annotations

import asyncio
import gzip
from dataclasses import replace
from urllib.parse import quote, urlencode

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.config import HttpConfig, LimitsConfig
from triplewire.broker.errors import (
    DeadlineExceeded,
    MalformedRequest,
    RequestTooLarge,
    TooManyRequests,
    UnsupportedMediaType,
)
from triplewire.gates.http.asgi import RESERVE_BODY_BYTES_EXTENSION
from triplewire.gates.http.parameters import UrlParameters
from triplewire.gates.http.request import ClientDisconnected, HttpRequest


def make_request(*parts: bytes | None, path: str = "/query", **headers: str) -> HttpRequest:
    """Create a request whose body arrives in `parts`. A part that is None stands for a disconnect."""
    remaining = list(parts)

    async def receive():
        part = remaining.pop(0)
        if part is None:
            return {"type": "http.disconnect"}
        return {"type": "http.request", "body": part, "more_body": bool(remaining)}

    header_list = [(name.replace("_", "-").encode(), value.encode("latin-1")) for name, value in headers.items()]
    scope = {
        "method": "POST",
        "path": path,
        "raw_path": quote(path).encode(),
        "headers": header_list,
        "server": ("::1", 80),
    }
    limits, http = LimitsConfig(body_bytes=10), HttpConfig(body_timeout_s=0.01)
    return HttpRequest(scope, receive, None, http, limits)  # type: ignore[arg-type]


@given(st.lists(st.tuples(st.text(), st.text()), max_size=20))
def test_encoded_parameters_round_trip_in_order(pairs):
    parsed = UrlParameters.parse(urlencode(pairs).encode(), "the URL")

    assert list(parsed.pairs) == pairs
    for name in {name for name, _ in pairs}:
        assert name in parsed
        assert parsed.get_all(name) == tuple(value for key, value in pairs if key == name)


@given(st.binary())
def test_arbitrary_bytes_parse_as_parameters_or_raise_malformed_request(data):
    """Any other exception would become a 500 response."""
    try:
        parsed = UrlParameters.parse(data, "the URL")
    except MalformedRequest:
        return
    assert all(isinstance(part, str) for pair in parsed.pairs for part in pair)


FIELDS = st.lists(
    st.sampled_from(["a", "=", "&", "%", "%41", "%C3%A9", "%c3", "%A9", "+", "é", "%zz", "%4", "%26", "\ufffd"])
).map("".join)


@given(FIELDS)
async def test_parsing_in_chunks_gives_the_same_result_or_error_as_parsing_at_once(text):

    async def outcome(parse):
        try:
            result = parse(text.encode(), "the form")
            return result if isinstance(result, UrlParameters) else await result
        except MalformedRequest as error:
            return str(error)

    assert await outcome(UrlParameters.parse_in_chunks) == await outcome(UrlParameters.parse)


async def test_long_form_is_limited_to_1000_parameters():
    assert len((await UrlParameters.parse_in_chunks(b"&".join([b"x"] * 1000), "the form")).pairs) == 1000
    with pytest.raises(MalformedRequest, match="the form has more than 1000 parameters"):
        await UrlParameters.parse_in_chunks(b"&".join([b"x"] * 1001), "the form")


@pytest.mark.slow
async def test_decoding_a_long_form_yields_to_the_event_loop():
    body = b"update=" + b"%C3%A9" * 200_000
    request = make_request(body)
    request.limits, request.http_config = LimitsConfig(), HttpConfig()
    reading = asyncio.create_task(request.read_form())
    turns = 0
    while not reading.done():
        turns += 1
        await asyncio.sleep(0)

    assert (await reading).get_single("update") == "é" * 200_000
    assert turns > 50


async def test_body_is_the_concatenation_of_its_parts():
    assert await make_request(b"AS", b"", b"K ", b"{}").read_body() == b"ASK {}"


@pytest.mark.parametrize(
    ("parts", "headers", "error"),
    [
        ((b"x" * 11,), {}, RequestTooLarge),
        ((b"x" * 6, b"x" * 5, b""), {}, RequestTooLarge),
        ((b"",), {"content_length": "11"}, RequestTooLarge),
        ((b"x", None), {}, ClientDisconnected),
        ((b"x",), {"content_encoding": "br"}, UnsupportedMediaType),
        ((b"x",), {"content_encoding": "gzip, gzip"}, UnsupportedMediaType),
        ((b"x",), {"content_encoding": "gzip"}, MalformedRequest),
        ((gzip.compress(b"x" * 11),), {"content_encoding": "gzip"}, RequestTooLarge),
        ((b"\x1f\x8b\x08",), {"content_encoding": "gzip"}, MalformedRequest),
        ((b"",), {"content_encoding": "gzip"}, MalformedRequest),
        ((b"x",), {"content_encoding": "identity, br"}, UnsupportedMediaType),
    ],
)
async def test_oversized_interrupted_or_badly_compressed_body_raises_its_specific_error(parts, headers, error):
    with pytest.raises(error):
        await make_request(*parts, **headers).read_body()


async def test_body_that_never_arrives_raises_deadline_exceeded():
    request = make_request(b"")
    request.receive = asyncio.Event().wait  # type: ignore[assignment]

    with pytest.raises(DeadlineExceeded, match=r"http\.body_timeout_s"):
        await request.read_body()


async def test_gzip_body_is_decompressed_and_its_compressed_size_is_counted_as_received():
    sent = gzip.compress(b"x" * 50)
    request = make_request(*([bytes([byte]) for byte in sent]), content_encoding="X-GZIP")
    request.limits = LimitsConfig(body_bytes=50)
    request.http_config = HttpConfig()

    assert await request.read_body() == b"x" * 50
    assert request.received_body_bytes == len(sent)


async def test_gzip_bytes_that_decompress_to_nothing_count_against_the_body_size_limit():
    """A gzip header may contain an endless file name."""
    endless = b"\x1f\x8b\x08\x08" + bytes(6) + b"n" * 100
    request = make_request(endless, b"n", b"n", content_encoding="gzip")
    request.limits = LimitsConfig(body_bytes=110)

    with pytest.raises(RequestTooLarge):
        await request.read_body()
    assert request.received_body_bytes == 111


async def test_decompressing_a_body_yields_to_the_event_loop():
    turns = 0

    async def other():
        nonlocal turns
        while True:
            turns += 1
            await asyncio.sleep(0)

    request = make_request(gzip.compress(bytes(10_000_000)), content_encoding="gzip")
    request.limits, request.http_config = LimitsConfig(), HttpConfig()
    task = asyncio.create_task(other())

    assert await request.read_body() == bytes(10_000_000)
    task.cancel()
    assert turns > 38


async def test_reading_a_body_reserves_memory_per_chunk_and_fails_when_the_budget_is_exceeded():
    reserved: list[int] = []

    def reserve(size):
        reserved.append(size)
        if sum(reserved) > 7:
            raise TooManyRequests("too much")

    request = make_request(b"xx", b"yyy", b"zzzz")
    request.scope["extensions"] = {RESERVE_BODY_BYTES_EXTENSION: reserve}

    with pytest.raises(TooManyRequests):
        await request.read_body()
    assert reserved == [2, 3, 4]


def test_client_address_is_that_of_the_connection_or_none_if_unknown():
    request = make_request()
    assert request.client_address is None
    request.scope["client"] = ("192.0.2.1", 1)
    assert request.client_address == "192.0.2.1"


@pytest.mark.parametrize("coding", ["identity", " Identity "])
async def test_identity_coding_leaves_the_body_unchanged(coding):
    assert await make_request(b"x", content_encoding=coding).read_body() == b"x"


@pytest.mark.parametrize("charset", ["UTF-8", "utf8", '"utf-8"', "US-ASCII"])
async def test_utf_8_and_ascii_charsets_are_accepted(charset):
    assert await make_request(b"x", content_type=f"text/plain; charset={charset}").read_text() == "x"


async def test_large_text_body_is_decoded_across_chunks_and_errors_give_the_overall_byte_offset():
    """Chunks split characters in two, and an error reports its offset in the whole body."""

    def read_text(body):
        parts = [body[offset : offset + 100_000] for offset in range(0, len(body), 100_000)]
        return replace(make_request(*parts), http_config=HttpConfig(), limits=LimitsConfig()).read_text()

    text = "x" * 3_000_000 + "é😀x" * 300_000
    body = text.encode()
    assert await read_text(body) == text
    assert await read_text(text.encode("utf-16")) == text
    with pytest.raises(MalformedRequest, match=f"byte {len(body)} is wrong"):
        await read_text(body + b"\xc3")


def test_repeated_headers_are_joined_by_commas():
    request = make_request(accept="text/csv")
    request = replace(request, scope={"headers": [*request.scope["headers"], (b"accept", b"text/turtle")]})

    assert request.header("accept") == "text/csv, text/turtle"
    assert request.header("origin") is None


def test_url_without_a_host_header_uses_the_socket_address():
    assert make_request().url == "http://[::1]:80/query"


@pytest.mark.parametrize(
    ("host", "url"),
    [("example.org", "http://example.org/caf%C3%A9"), ("[::1]:8000", "http://[::1]:8000/caf%C3%A9")],
)
def test_request_url_uses_the_host_header_and_keeps_percent_escapes(host, url):
    assert make_request(path="/café", host=host).url == url


@pytest.mark.parametrize("host", ["a b", "<", "a, b", "a/b", "a@b", "[::1", "x\xe9", "%"])
def test_invalid_host_header_is_malformed(host):
    """The URL becomes an IRI in responses and graphs, so nothing else may be injected into it."""
    with pytest.raises(MalformedRequest):
        _ = make_request(host=host).url
