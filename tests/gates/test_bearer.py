"""Parsing of the bearer token in an Authorization header."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import Unauthorized
from triplewire.gates.bearer import parse_bearer_token


@pytest.mark.parametrize(
    ("header", "token"),
    [
        (None, None),
        ("", None),
        ("Basic YTpi", None),
        ("Bearer a.b-c_d~+/==", "a.b-c_d~+/=="),
        ("  bEARER   t  ", "t"),
    ],
)
def test_bearer_scheme_in_any_case_gives_a_token_and_other_schemes_give_none(header, token):
    assert parse_bearer_token(header) == token


@pytest.mark.parametrize("header", ["Bearer", "Bearer ", "Bearer a b", "Bearer a, Bearer b", "Bearer =", "Bearer ä"])
def test_malformed_bearer_token_raises_invalid_request(header):
    with pytest.raises(Unauthorized) as refused:
        parse_bearer_token(header)
    assert (refused.value.code, refused.value.status) == ("invalid_request", 401)
