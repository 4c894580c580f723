"""Parsing of OAuth requests: bodies, JSON, forms and Basic credentials."""

from __future__ import annotations

import base64
import json

import pytest
from fastapi import Request
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.errors import RequestError, RequestTooLarge, Unauthorized, UnsupportedMediaType
from triplewire.gates.basic_auth import is_basic_auth, parse_basic_credentials
from triplewire.gates.oauth.endpoints import (
    MAX_BODY_BYTES,
    get_form_field,
    has_form_body,
    parse_form_body,
    parse_json_body,
    read_oauth_body,
)


def request(body=(), **headers):
    parts = list(body)

    async def receive():
        part = parts.pop(0) if parts else b""
        return {"type": "http.request", "body": part, "more_body": bool(parts)}

    fields = [(name.replace("_", "-").encode(), value.encode("latin-1")) for name, value in headers.items()]
    return Request({"type": "http", "method": "POST", "path": "/", "headers": fields}, receive)


def encode_basic_auth(text):
    return "Basic " + base64.b64encode(text.encode()).decode()


async def test_body_is_read_from_its_parts_up_to_the_size_limit():
    assert await read_oauth_body(request([b"ab", b"", b"cd"]), 1.0) == b"abcd"
    assert await read_oauth_body(request(), 1.0) == b""
    assert len(await read_oauth_body(request([b"x" * 1024] * 64), 1.0)) == MAX_BODY_BYTES
    with pytest.raises(RequestTooLarge, match=str(MAX_BODY_BYTES)):
        await read_oauth_body(request([b"x" * 1024] * 64 + [b"y"]), 1.0)


@pytest.mark.parametrize("coding", ["gzip", "br", "gzip, identity"])
async def test_compressed_body_is_unsupported(coding):
    with pytest.raises(UnsupportedMediaType):
        await read_oauth_body(request([b"x"], content_encoding=coding), 1.0)


@given(
    st.recursive(
        st.none() | st.booleans() | st.integers() | st.text(),
        lambda d: st.lists(d) | st.dictionaries(st.text(), d),
    )
)
def test_doubly_encoded_json_parses_like_plain_json(document):
    once = json.dumps(document)
    if not isinstance(document, str):
        assert parse_json_body(once.encode()) == document
        assert parse_json_body(json.dumps(once).encode()) == document


@given(st.binary(max_size=100))
def test_arbitrary_bytes_parse_as_json_or_raise_invalid_client_metadata(data):
    code = "invalid_client_metadata"
    try:
        parse_json_body(data)
    except RequestError as error:
        code = error.code
    assert code == "invalid_client_metadata"


@pytest.mark.parametrize("opening", ["[", '{"a":', '"[', "[[]" * 10 + "["])
def test_deeply_nested_json_is_rejected(opening):
    with pytest.raises(RequestError, match="not JSON, or nested too deep"):
        parse_json_body((opening * 10_000).encode())


@pytest.mark.parametrize(
    ("headers", "form"),
    [
        ({"content_type": "application/x-www-form-urlencoded"}, True),
        ({"content_type": "Application/X-WWW-Form-Urlencoded; charset=UTF-8"}, True),
        ({"content_type": "application/json"}, False),
        ({"content_type": ""}, False),
        ({}, False),
    ],
)
def test_body_is_treated_as_a_form_only_if_its_content_type_is_form_urlencoded(headers, form):
    assert has_form_body(request(**headers)) == form


def test_empty_form_field_is_absent_and_a_repeated_field_is_rejected():
    form = parse_form_body(b"a=1&b=&c=x&c=y&d=%20+")
    assert (
        get_form_field(form, "a"),
        get_form_field(form, "b"),
        get_form_field(form, "z"),
        get_form_field(form, "d"),
    ) == (
        "1",
        None,
        None,
        "  ",
    )
    with pytest.raises(RequestError, match="c is given 2 times") as refused:
        get_form_field(form, "c")
    assert refused.value.code == "invalid_request"


@pytest.mark.parametrize(
    ("text", "readings"),
    [
        ("a:b", [("a", "b")]),
        ("a:b:c", [("a:b", "c")]),
        (":", [("", "")]),
        ("http://x/#1:s", [("http://x/#1", "s")]),
        ("a%3Ab:c+d", [("a%3Ab", "c+d"), ("a:b", "c d")]),
        ("ü:ö", [("ü", "ö")]),
        ("%ff:x", [("%ff", "x"), ("\ufffd", "x")]),
    ],
)
def test_basic_credentials_are_split_at_the_last_colon_and_then_percent_decoded(text, readings):
    assert parse_basic_credentials(encode_basic_auth(text)) == readings


@given(st.text(st.characters(min_codepoint=33, max_codepoint=255), max_size=50))
def test_arbitrary_authorization_header_parses_or_is_rejected_without_being_echoed(value):
    for authorization in (value, f"Basic {value}"):
        rejection = None
        try:
            assert parse_basic_credentials(authorization)
        except Unauthorized as error:
            rejection = error
        if rejection is None:
            assert is_basic_auth(authorization)
        else:
            assert rejection.code in {"unauthorized_client", "invalid_request", "invalid_client"}
            assert len(value) < 12 or value not in rejection.description
