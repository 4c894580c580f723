"""Tests for the tokens that the broker issues."""

from __future__ import annotations

import time

import jwt
import pytest
from joserfc import jwt as other
from joserfc.jwk import KeySet
from jwt import PyJWK
from support.authorities import AUDIENCE, ISSUER, ManualEpochClock, SecurityHarness

from triplewire.broker.errors import Unauthorized
from triplewire.broker.rights import Scope

QUERY_AND_UPDATE = frozenset({Scope.QUERY, Scope.UPDATE})


@pytest.fixture(params=["ES256", "RS256"])
def world(tmp_path, request):
    return SecurityHarness(tmp_path, request.param)


def test_verifying_an_issued_token_returns_its_client_scopes_and_expiry(world):
    issued = world.tokens.issue("a-client", QUERY_AND_UPDATE, 5)
    claims = world.tokens.verify(issued.token)
    assert (claims.issuer, claims.client_id, claims.scopes) == (ISSUER, "a-client", QUERY_AND_UPDATE)
    assert (claims.jti, claims.expires_at) == (issued.jti, issued.expires_at)
    assert claims.issued_at == world.clock()
    assert issued.expires_at == world.clock() + 5


def test_token_has_the_header_and_claims_of_rfc_9068(world):
    token = world.tokens.issue("a-client", QUERY_AND_UPDATE, 5).token
    header = jwt.get_unverified_header(token)
    assert header == {
        "alg": world.config.algorithm,
        "kid": world.keys.current_signing_key.kid,
        "typ": "at+jwt",
    }
    claims = jwt.decode(token, options={"verify_signature": False})
    assert set(claims) == {"iss", "sub", "aud", "client_id", "iat", "nbf", "exp", "jti", "scope"}
    assert (claims["sub"], claims["aud"], claims["scope"]) == ("a-client", AUDIENCE, "query update")


@pytest.mark.parametrize("algorithm", ["ES256", "RS256"])
def test_pyjwt_verifies_the_token_with_the_published_key(tmp_path, algorithm):
    world = SecurityHarness(tmp_path, algorithm, clock=ManualEpochClock(time.time()))  # PyJWT reads the real clock
    token = world.tokens.issue("a-client", QUERY_AND_UPDATE, 60).token
    (jwk,) = world.keys.jwks()["keys"]
    claims = jwt.decode(
        token,
        PyJWK(jwk),
        algorithms=[jwk["alg"]],
        audience=AUDIENCE,
        issuer=ISSUER,
        options={"require": ["jti"]},
    )
    assert claims["client_id"] == "a-client"


def test_joserfc_verifies_the_token_with_the_published_key(world):
    token = world.tokens.issue("a-client", QUERY_AND_UPDATE, 60).token
    decoded = other.decode(token, KeySet.import_key_set(world.keys.jwks()))
    other.JWTClaimsRegistry(
        now=lambda: int(world.clock()),
        iss={"essential": True, "value": ISSUER},
        aud={"essential": True, "value": AUDIENCE},
        exp={"essential": True},
    ).validate(decoded.claims)
    assert decoded.header["typ"] == "at+jwt"


def test_token_lifetime_is_exact_to_the_millisecond(world):
    world.clock.now += 0.9876
    issued = world.tokens.issue("a-client", QUERY_AND_UPDATE, 5)
    assert world.clock() + 4.999 < issued.expires_at <= world.clock() + 5
    assert world.tokens.verify(issued.token)
    world.clock.now += 4.99
    assert world.tokens.verify(issued.token)
    world.clock.now += 0.01
    with pytest.raises(Unauthorized, match="expired"):
        world.tokens.verify(issued.token)


def test_each_token_has_a_unique_jti(world):
    jtis = {world.tokens.issue("a-client", QUERY_AND_UPDATE, 5).jti for _ in range(50)}
    assert len(jtis) == 50
    assert all(len(jti) == 22 for jti in jtis)


def test_token_without_scopes_verifies_with_no_scopes(world):
    assert world.tokens.verify(world.tokens.issue("a-client", frozenset(), 5).token).scopes == frozenset()


@pytest.mark.slow
@pytest.mark.parametrize("client", ["SEPATest", "ünïcode 🦉", 'with "quotes" and \\', "x" * 256, "a\nb"])
def test_any_client_id_round_trips_through_a_token(world, client):
    assert world.tokens.verify(world.tokens.issue(client, QUERY_AND_UPDATE, 5).token).client_id == client


def test_repr_does_not_reveal_the_token(world):
    issued = world.tokens.issue("a-client", QUERY_AND_UPDATE, 5)
    assert all(part not in repr(issued) for part in issued.token.split("."))


def test_token_stays_valid_after_key_rotation(world):
    issued = world.tokens.issue("a-client", QUERY_AND_UPDATE, 5)
    world.keys.rotate()
    assert world.tokens.verify(issued.token).jti == issued.jti
    later = world.tokens.issue("a-client", QUERY_AND_UPDATE, 5)
    assert jwt.get_unverified_header(later.token)["kid"] == world.keys.current_signing_key.kid
