"""Tests for the validation of token claims."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import Unauthorized
from triplewire.broker.rights import Scope
from triplewire.broker.security.claims import (
    parse_scopes,
    require_string_claim,
    require_time_claim,
    validate_time_claims,
)

VALID_TIME_CLAIMS = {"exp": 100, "nbf": 50, "iat": 40}


@pytest.mark.parametrize("value", [None, "", 5, ["x"], {"x": 1}, True])
def test_required_jwt_claim_is_rejected_unless_it_is_a_non_empty_string(value):
    with pytest.raises(Unauthorized, match="claim iss"):
        require_string_claim({"iss": value}, "iss")
    assert require_string_claim({"iss": "x"}, "iss") == "x"


@pytest.mark.parametrize("value", [None, "100", True, [100], float("inf"), float("nan"), 10**400, -(10**400)])
def test_jwt_expiry_is_rejected_unless_it_is_a_finite_number(value):
    with pytest.raises(Unauthorized, match="claim exp"):
        require_time_claim({"exp": value}, "exp")


def test_jwt_expiry_with_fractional_seconds_is_accepted():
    """RFC 7519, 2: NumericDate."""
    assert require_time_claim({"exp": 1.25}, "exp") == 1.25
    assert require_time_claim({"exp": 7}, "exp") == 7.0


def test_token_is_valid_from_nbf_until_just_before_exp():
    """RFC 7519, 4.1.4 and 4.1.5."""
    assert validate_time_claims(VALID_TIME_CLAIMS, 50) == 100
    assert validate_time_claims(VALID_TIME_CLAIMS, 99.999) == 100
    for now, keyword in ((100, "expired"), (1e9, "expired"), (49.999, "not yet")):
        with pytest.raises(Unauthorized, match=keyword):
            validate_time_claims(VALID_TIME_CLAIMS, now)


def test_token_issued_in_the_future_is_rejected():
    with pytest.raises(Unauthorized, match="future"):
        validate_time_claims({"exp": 100, "iat": 60}, 50)


def test_clock_skew_leeway_extends_both_ends_of_the_token_validity():
    assert validate_time_claims(VALID_TIME_CLAIMS, 105, leeway=10) == 110
    assert validate_time_claims(VALID_TIME_CLAIMS, 41, leeway=10) == 110
    with pytest.raises(Unauthorized, match="expired"):
        validate_time_claims(VALID_TIME_CLAIMS, 110, leeway=10)


def test_token_without_exp_is_rejected_but_nbf_and_iat_are_optional():
    assert validate_time_claims({"exp": 100}, 50) == 100
    with pytest.raises(Unauthorized, match="claim exp"):
        validate_time_claims({}, 50)


@pytest.mark.parametrize(
    ("names", "scopes"),
    [
        ("", set()),
        ("query", {Scope.QUERY}),
        ("openid query  update", {Scope.QUERY, Scope.UPDATE}),
        ("QUERY queryx", set()),
    ],
)
def test_scope_parsing_is_case_sensitive_and_ignores_unknown_scopes(names, scopes):
    """RFC 6749, 3.3."""
    assert parse_scopes(names) == scopes
