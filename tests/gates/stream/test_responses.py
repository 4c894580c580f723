"""Tests for encoding response heads, chunks and errors."""

from __future__ import annotations

import gzip
import json

import pytest

from triplewire.broker.errors import (
    Forbidden,
    MethodNotAllowed,
    NotFound,
    Overloaded,
    ShuttingDown,
    TooManyRequests,
    Unauthorized,
)
from triplewire.gates.stream.formats import ZTREAMY_WIRE_FORMAT
from triplewire.gates.stream.responses import (
    add_exposed_headers,
    build_error_response,
    build_preflight_response,
    build_response,
    build_streaming_response_head,
    encode_http_chunk,
    gzip_body,
)


def parsed(response):
    head, _, body = response.partition(b"\r\n\r\n")
    first, *lines = head.decode().split("\r\n")
    pairs = [line.split(": ", 1) for line in lines]
    assert len({name.lower() for name, _ in pairs}) == len(pairs)
    return int(first.split()[1]), dict(pairs), body


def test_chunk_has_hex_length_and_empty_data_gives_no_chunk():
    assert encode_http_chunk(b"0123456789abcdef!") == b"11\r\n0123456789abcdef!\r\n"
    assert encode_http_chunk(b"") == b""


def test_streaming_response_headers_declare_encoding_allow_cors_and_forbid_caching():
    status, headers, body = parsed(build_streaming_response_head(ZTREAMY_WIRE_FORMAT, deflate=True, chunked=True))
    assert (status, body) == (200, b"")
    assert headers.pop("Date").endswith("GMT")
    assert headers == {
        "Transfer-Encoding": "chunked",
        "Content-Type": "application/ztreamy-stream",
        "Content-Encoding": "deflate",
        "Cache-Control": "no-store",
        "Vary": "Accept, Accept-Encoding, Origin",
        "X-Accel-Buffering": "no",
        "Access-Control-Allow-Origin": "*",
        "X-Content-Type-Options": "nosniff",
    }
    assert (
        "Transfer-Encoding"
        not in parsed(build_streaming_response_head(ZTREAMY_WIRE_FORMAT, deflate=False, chunked=False))[1]
    )


def test_adding_a_header_to_an_encoded_response_keeps_its_other_headers():
    head = build_streaming_response_head(ZTREAMY_WIRE_FORMAT, deflate=False, chunked=True)
    status, headers, body = parsed(add_exposed_headers(add_exposed_headers(head, [("X-One", "1")]), [("X-Two", "2")]))
    assert (status, headers.pop("X-One"), headers.pop("X-Two"), body) == (200, "1", "2", b"")
    assert headers.pop("Access-Control-Expose-Headers") == "X-Two, X-One"
    assert headers == parsed(head)[1]


@pytest.mark.parametrize(
    ("error", "status", "header", "value"),
    [
        (NotFound("x"), 404, None, None),
        (MethodNotAllowed("x", allowed_methods=("GET", "HEAD")), 405, "Allow", "GET, HEAD"),
        (Unauthorized("x"), 401, "WWW-Authenticate", "Bearer"),
        (
            Forbidden("x", code="insufficient_scope"),
            403,
            "WWW-Authenticate",
            'Bearer error="insufficient_scope"',
        ),
        (Overloaded("x"), 503, "Retry-After", "1"),
        (ShuttingDown("x"), 503, "Retry-After", "1"),
        (TooManyRequests("x"), 503, "Retry-After", "1"),
    ],
)
def test_error_response_has_the_errors_status_and_headers_and_a_json_body_only_below_500(error, status, header, value):
    actual_status, headers, body = parsed(build_error_response(error))
    assert actual_status == status
    if status < 500:
        assert json.loads(body) == error_object(error, status)
    else:  # Ztreamy's consumers would parse a body as the start of an event.
        assert body == b""
    assert int(headers["Content-Length"]) == len(body)
    if header:
        assert headers[header] == value


def error_object(error, status):
    """Return SEPA's flat error object for an error."""
    return {"error": error.code, "status_code": status, "error_description": "x"}


@pytest.mark.parametrize(("error", "status"), [(Overloaded("x"), 503), (TooManyRequests("x"), 429)])
def test_publisher_gets_429_for_rate_limits_and_503_for_overload_with_a_json_body(error, status):
    actual_status, _, body = parsed(build_error_response(error, publishing=True))
    assert (actual_status, json.loads(body)) == (status, error_object(error, status))


def test_complete_response_has_content_length_and_head_omits_body():
    _, headers, body = parsed(build_response(200, b"abc", "text/plain", keep_alive=False))
    assert (headers["Content-Length"], headers["Connection"], body) == ("3", "close", b"abc")
    assert parsed(build_response(200, b"abc", head_only=True))[2] == b""
    assert gzip.decompress(gzip_body(b"abc")) == b"abc"


def test_preflight_response_lists_allowed_methods():
    status, headers, _ = parsed(build_preflight_response(("POST", "OPTIONS")))
    assert status == 200
    assert headers["Allow"] == headers["Access-Control-Allow-Methods"] == "POST, OPTIONS"
