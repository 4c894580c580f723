"""Tests for parsing JSON Web Tokens."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.authorities import encode_jwt_segment
from support.examples import examples

from triplewire.broker.errors import Unauthorized
from triplewire.broker.security.jws import MAX_TOKEN_CHARS, Jws, invalid_token_error
from triplewire.broker.security.keys import SigningKey

HEADER = {"alg": "ES256", "kid": "k"}


def build_compact_token(header, payload, signature="AAAA"):
    return f"{encode_jwt_segment(header)}.{encode_jwt_segment(payload)}.{signature}"


def test_parse_reads_header_and_claims_without_verifying():
    jws = Jws.parse(build_compact_token(HEADER, {"iss": "x"}))
    assert (jws.algorithm, jws.kid, jws.claims) == ("ES256", "k", {"iss": "x"})


@pytest.mark.parametrize(
    "token",
    [
        "",
        "x",
        "a.b",
        "a.b.c.d",
        "..",
        build_compact_token(HEADER, {}, ""),
        " " + build_compact_token(HEADER, {}),
        build_compact_token(HEADER, {}) + "\n",
        build_compact_token(HEADER, {}, "AAAA="),
        build_compact_token(HEADER, {}, "AA+/"),
        build_compact_token(HEADER, {}, "AAAÄ"),
        build_compact_token(HEADER, {}, "A\ud800AA"),
        build_compact_token([], {}),
        build_compact_token(HEADER, "text"),
        build_compact_token({}, {}),
        build_compact_token({"alg": 5}, {}),
        build_compact_token({"alg": "ES256", "kid": 5}, {}),
        build_compact_token({"alg": "ES256", "kid": ["k"]}, {}),
        build_compact_token(b"{", {}),
        build_compact_token(HEADER, b"[" * 5000),
        build_compact_token(HEADER, b'{"exp":' + b"9" * 5000 + b"}"),
        build_compact_token(HEADER, b'{"exp": NaN}'),
        build_compact_token(HEADER, b'{"exp": -Infinity}'),
        build_compact_token(HEADER, b"\xff\xfe{\x00}\x00"),
        build_compact_token(HEADER, b'{"a": "\xff"}'),
        build_compact_token(b'{"alg": "none", "alg": "ES256"}', {}),
        build_compact_token(HEADER, b'{"aud": "x", "aud": "triplewire"}'),
        build_compact_token(HEADER, b'{"a": {"b": 1, "b": 2}}'),
        build_compact_token(HEADER, {"a": "x" * MAX_TOKEN_CHARS}),
    ],
    ids=range(29),
)
def test_malformed_token_is_rejected_as_invalid_request(token):
    """SEPA uses this error code."""
    with pytest.raises(Unauthorized) as caught:
        Jws.parse(token)
    assert caught.value.code == "invalid_request"
    assert caught.value.status == 401
    assert (
        caught.value.www_authenticate_challenge == f'Bearer error="invalid_token", error_description="{caught.value}"'
    )


def test_token_with_a_crit_header_is_rejected():
    header = HEADER | {"crit": ["b64"], "b64": True}
    with pytest.raises(Unauthorized, match="critical") as caught:
        Jws.parse(build_compact_token(header, {}))
    assert caught.value.code == "invalid_grant"


def test_token_at_the_length_limit_is_parsed_and_one_character_more_is_rejected():
    beginning = build_compact_token(HEADER, {}, "")
    token = beginning + "A" * (MAX_TOKEN_CHARS - len(beginning))
    assert Jws.parse(token).kid == "k"
    with pytest.raises(Unauthorized, match=str(MAX_TOKEN_CHARS)):
        Jws.parse(token + "A")


def test_token_whose_header_names_an_unexpected_algorithm_is_rejected():
    key = SigningKey.generate("ES256", 0)
    jws = Jws.parse(build_compact_token({"alg": "ES384"}, {}))
    with pytest.raises(Unauthorized, match="algorithm"):
        jws.verify(key.public_key, "ES256")


def test_repr_and_errors_do_not_reveal_the_token():
    token = build_compact_token(HEADER, {"sub": "somebody"})
    assert repr(Jws.parse(token)) == "Jws()"
    with pytest.raises(Unauthorized) as caught:
        Jws.parse(build_compact_token(HEADER, b'{"secret": '))
    assert caught.value.__cause__ is None
    assert caught.value.__suppress_context__


def test_www_authenticate_header_for_an_invalid_token_has_the_format_of_rfc_6750():
    challenge = invalid_token_error("the token has expired").www_authenticate_challenge
    assert challenge == 'Bearer error="invalid_token", error_description="the token has expired"'


@settings(max_examples=examples(300), deadline=None)
@given(st.text(max_size=200) | st.binary(max_size=60).map(lambda b: build_compact_token(b, b, encode_jwt_segment(b))))
def test_parsing_any_text_succeeds_or_raises_unauthorized(text):
    try:
        jws = Jws.parse(text)
    except Unauthorized:
        return
    assert isinstance(jws.header, dict)
    assert isinstance(jws.claims, dict)
