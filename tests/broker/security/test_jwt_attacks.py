"""Tests that the authority rejects known attacks on tokens with status 401, and never caches such tokens.

The attacks are those of RFC 8725, and those found in libraries since.
"""

from __future__ import annotations

import copy
import json
import logging

import jwt
import pytest
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from hypothesis import given, settings
from hypothesis import strategies as st
from jwt.api_jws import PyJWS
from support.authorities import SecurityHarness, encode_jwt_segment, sign_with_hmac
from support.examples import examples

from triplewire.broker.errors import Unauthorized
from triplewire.broker.rights import Scope
from triplewire.broker.security.keys import SigningKey

QUERY_AND_UPDATE = frozenset({Scope.QUERY, Scope.UPDATE})


@pytest.fixture(scope="module", params=["RS256", "ES256"])
def shared_world(request, tmp_path_factory):
    return SecurityHarness(tmp_path_factory.mktemp("security"), request.param)


@pytest.fixture
def world(shared_world):
    yield shared_world
    shared_world.clock.now = 1_800_000_000.0


@pytest.fixture(scope="module")
def stranger(shared_world):
    """An attacker's key with the same algorithm as the broker's key."""
    return SigningKey.generate(shared_world.config.algorithm, 0)


async def assert_rejected(world, token, message_pattern=None, code="invalid_grant"):
    """Assert that a token is rejected with SEPA's code and RFC 6750's challenge, and that the error hides the token."""
    with pytest.raises(Unauthorized, match=message_pattern) as caught:
        await world.guarded.verify_token(token)
    error = caught.value
    assert (error.status, error.code) == (401, code)
    assert error.www_authenticate_challenge.startswith('Bearer error="invalid_token", error_description="')
    printed = f"{error!r} {error} {error.www_authenticate_challenge}"
    assert all(part not in printed for part in token.split(".") if len(part) > 8)
    assert world.guarded.get_cached_token_access(token) is None


async def test_valid_token_is_accepted(world):
    """Without this control, the other tests would prove nothing."""
    assert (await world.guarded.verify_token(world.signed())).client_id == "a-client"


@pytest.mark.parametrize("none", ["none", "None", "NONE", "nOnE", ""])
async def test_algorithm_none_is_rejected(world, none):
    header = {"alg": none, "kid": world.keys.current_signing_key.kid, "typ": "at+jwt"}
    unsigned = f"{encode_jwt_segment(header)}.{encode_jwt_segment(world.claims())}"
    await assert_rejected(world, f"{unsigned}.", code="invalid_request")
    await assert_rejected(world, unsigned, code="invalid_request")
    await assert_rejected(world, f"{unsigned}.AAAA", "algorithm")
    real_signature = world.signed().rpartition(".")[2]
    await assert_rejected(world, f"{unsigned}.{real_signature}", "algorithm")


@pytest.mark.parametrize("algorithm", ["HS256", "HS384", "HS512"])
async def test_public_key_used_as_hmac_secret_is_rejected(world, algorithm):
    key = world.keys.current_signing_key
    header = {"alg": algorithm, "kid": key.kid, "typ": "at+jwt"}
    secrets = [
        key.public_key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo),
        key.public_key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).rstrip(),
        key.public_key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo),
        json.dumps(key.jwk()).encode(),
        b"",
    ]
    for secret in secrets:
        await assert_rejected(world, sign_with_hmac(header, world.claims(), secret), "algorithm")


async def test_token_naming_another_variant_of_the_key_algorithm_is_rejected(world):
    """A key serves one algorithm (RFC 8725, 3.1)."""
    key = world.keys.current_signing_key
    for algorithm in ("RS384", "PS256") if key.algorithm == "RS256" else ("ES384", "ES512"):
        header = {"alg": algorithm, "kid": key.kid, "typ": "at+jwt"}
        await assert_rejected(
            world, f"{encode_jwt_segment(header)}.{encode_jwt_segment(world.claims())}.AAAA", "algorithm"
        )


async def test_signature_with_another_key_type_is_rejected(world, tmp_path):
    other = SigningKey.generate("ES256" if world.config.algorithm == "RS256" else "RS256", 0)
    await assert_rejected(world, world.signed(key=other, kid=world.keys.current_signing_key.kid), "algorithm")


async def test_token_is_rejected_exactly_at_its_expiry(world):
    token = world.signed()
    await world.guarded.verify_token(token)
    world.clock.now += 60
    await assert_rejected(world, token, "expired")


@pytest.mark.parametrize("exp", [0, -1, 1, 1_799_999_999.999, 1_800_000_000])
async def test_token_with_any_past_expiry_is_rejected(world, exp):
    await assert_rejected(world, world.signed(world.claims(exp=exp, iat=0, nbf=0)), "expired")


async def test_token_is_rejected_until_its_nbf(world):
    token = world.signed(world.claims(nbf=world.clock() + 10))
    await assert_rejected(world, token, "not yet valid")
    world.clock.now += 10
    assert await world.guarded.verify_token(token)


async def test_token_issued_in_the_future_or_later_than_its_nbf_is_rejected(world):
    now = world.clock()
    await assert_rejected(world, world.signed(world.claims(iat=now + 5, nbf=now)), "future")
    await assert_rejected(world, world.signed(world.claims(iat=now, nbf=now - 5)), "iat is later")


@pytest.mark.parametrize(
    "audience",
    ["other", "", "Triplewire", "triplewire ", ["triplewire"], ["other", "triplewire"], {}, 5, None, True],
)
async def test_wrong_audience_is_rejected(world, audience):
    await assert_rejected(world, world.signed(world.claims(aud=audience)), "aud")


@pytest.mark.parametrize(
    "issuer",
    ["https://broker.example", "https://broker.example:8443/", "", 5, None, ["https://broker.example:8443"]],
)
async def test_wrong_issuer_is_rejected(world, issuer):
    await assert_rejected(world, world.signed(world.claims(iss=issuer)), "iss")


async def test_token_with_an_unknown_key_id_is_rejected(world, stranger):
    await assert_rejected(world, world.signed(key=stranger), "key is unknown")


async def test_token_signed_by_a_foreign_key_under_the_broker_key_id_is_rejected(world, stranger):
    await assert_rejected(world, world.signed(key=stranger, kid=world.keys.current_signing_key.kid), "signature")


@pytest.mark.parametrize(
    "kid",
    [
        "../../../../dev/null",
        "/dev/null",
        "keys/../keys",
        "..%2f..%2fetc%2fpasswd",
        "x' UNION SELECT 'secret' --",
        "$(id)",
        "|id",
        "http://127.0.0.1/key",
        "",
        "\0",
        "k" * 3000,
    ],
)
async def test_token_whose_key_id_is_a_path_or_injection_is_rejected(world, kid):
    header = {"alg": "HS256", "kid": kid, "typ": "at+jwt"}
    await assert_rejected(world, sign_with_hmac(header, world.claims(), b""), "key is unknown")
    await assert_rejected(world, world.signed(kid=kid), "key is unknown")


async def test_token_without_kid_is_rejected(world):
    header = {"alg": world.config.algorithm, "typ": "at+jwt"}
    key = jwt.Key.load(world.keys.current_signing_key.private_key, header["alg"])
    token = PyJWS().encode(json.dumps(world.claims()).encode(), key, headers=header)
    assert "kid" not in jwt.get_unverified_header(token)
    await assert_rejected(world, token, "key is unknown")


@pytest.mark.parametrize("member", ["jwk", "jku", "x5u", "x5c"])
@pytest.mark.parametrize("named", [True, False])
async def test_key_embedded_or_linked_in_the_header_is_ignored(world, stranger, member, named, monkeypatch):
    monkeypatch.setattr("socket.socket.connect", lambda *_: pytest.fail("something was fetched"))
    values = {
        "jwk": stranger.jwk(),
        "jku": "http://127.0.0.1:9/jwks",
        "x5u": "http://127.0.0.1:9/cert",
        "x5c": ["MIIB"],
    }
    kid = world.keys.current_signing_key.kid if named else stranger.kid
    token = world.signed(key=stranger, kid=kid, **{member: values[member]})
    await assert_rejected(world, token, "signature" if named else "key is unknown")


async def test_token_type_other_than_access_token_is_rejected(world):
    """RFC 9068, 4: for example, an ID token signed with the same key."""
    for typ in ("JWT", "id+jwt", "logout+jwt", 5):
        await assert_rejected(world, world.signed(typ=typ), "access token")


async def test_token_with_a_crit_header_is_rejected_even_if_pyjwt_supports_the_extension(world):
    await assert_rejected(world, world.signed(crit=["exp"]), "critical")
    await assert_rejected(world, world.signed(crit=["b64"], b64=True), "critical")


async def test_oversized_token_is_rejected_before_decoding(world):
    await assert_rejected(world, world.signed(world.claims(extra="x" * 32768)), "32768", code="invalid_request")
    await assert_rejected(world, "A" * 1_000_000, "32768", code="invalid_request")


@pytest.mark.parametrize("change", [{"scope": "admin"}, {"sub": "b", "client_id": "b"}, {"exp": 9e9}])
async def test_tampered_payload_is_rejected(world, change):
    header, _, signature = world.signed().split(".")
    await assert_rejected(world, f"{header}.{encode_jwt_segment(world.claims(**change))}.{signature}", "signature")


async def test_truncated_token_is_rejected(world):
    token = world.signed()
    for end in range(0, len(token), 7):
        with pytest.raises(Unauthorized):
            await world.guarded.verify_token(token[:end])


async def test_token_spliced_from_two_tokens_is_rejected(world):
    first, other = world.signed().split("."), world.signed(world.claims(jti="other")).split(".")
    for mixed in ((first[0], first[1], other[2]), (first[0], other[1], first[2])):
        await assert_rejected(world, ".".join(mixed), "signature")


async def test_all_zero_signature_is_rejected(world):
    """Some ECDSA implementations have accepted such signatures."""
    header, payload, _ = world.signed().split(".")
    for zeros in (1, 32, 64, 256):
        await assert_rejected(world, f"{header}.{payload}.{encode_jwt_segment(bytes(zeros))}", "signature")


async def test_duplicate_claims_are_rejected(world):
    """A verifier and a consumer could otherwise see different values."""
    text = json.dumps(world.claims())
    await assert_rejected(
        world, world.signed(text[:-1].encode() + b', "client_id": "admin"}'), "twice", code="invalid_request"
    )


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("exp", "1800000060"),
        ("exp", None),
        ("exp", True),
        ("exp", [1_800_000_060]),
        ("exp", {"$gt": 0}),
        pytest.param("exp", 10**400, id="exp-huge"),
        ("nbf", "0"),
        ("nbf", None),
        ("iat", "0"),
        ("iat", None),
        ("iat", 1_800_000_060_000),
        ("sub", 5),
        ("sub", None),
        ("sub", "somebody-else"),
        ("client_id", ["a-client"]),
        ("client_id", None),
        ("client_id", ""),
        ("jti", 5),
        ("jti", None),
        ("jti", ""),
        ("scope", ["query"]),
        ("scope", None),
        ("scope", {"query": True}),
    ],
)
async def test_missing_or_mistyped_claim_is_rejected(world, name, value):
    await assert_rejected(world, world.signed(world.claims(**{name: value})))


async def test_nan_or_infinite_expiry_is_rejected(world):
    text = json.dumps(world.claims(exp=float("nan")))
    await assert_rejected(world, world.signed(text.encode()), code="invalid_request")
    text = json.dumps(world.claims()).replace("1800000060.0", "1e999")
    assert "1e999" in text
    await assert_rejected(world, world.signed(text.encode()), "exp")


async def test_cached_token_is_rejected_after_its_revocation(world):
    issued = world.tokens.issue("a-client", QUERY_AND_UPDATE, 60)
    other = world.tokens.issue("a-client", QUERY_AND_UPDATE, 60)
    assert await world.guarded.verify_token(issued.token)
    assert await world.guarded.verify_token(other.token)
    world.revoked.tokens.add(issued.jti)
    world.guarded.notify_permissions_changed()
    await assert_rejected(world, issued.token, "revoked")
    assert await world.guarded.verify_token(other.token)
    world.revoked.tokens.clear()


async def test_client_revocation_rejects_earlier_tokens_but_not_later_tokens(world):
    before = world.tokens.issue("a-client", QUERY_AND_UPDATE, 60)
    assert await world.guarded.verify_token(before.token)
    world.revoked.clients["a-client"] = world.clock()
    world.guarded.notify_permissions_changed()
    await assert_rejected(world, before.token, "revoked")
    assert await world.guarded.verify_token(world.tokens.issue("another", QUERY_AND_UPDATE, 60).token)
    world.clock.now += 0.01
    assert await world.guarded.verify_token(world.tokens.issue("a-client", QUERY_AND_UPDATE, 60).token)
    world.revoked.clients.clear()


async def test_rotated_signing_key_is_accepted_only_until_its_tokens_expire(tmp_path):
    world = SecurityHarness(tmp_path, token_s=60.0)
    old = copy.copy(world.keys.current_signing_key)
    issued = world.tokens.issue("a-client", QUERY_AND_UPDATE, 60)
    world.keys.rotate()
    assert await world.guarded.verify_token(issued.token)
    world.clock.now += 59
    assert world.tokens.verify(issued.token)
    world.clock.now += 2
    await assert_rejected(world, issued.token, "key is unknown")
    await assert_rejected(world, world.signed(key=old), "key is unknown")


async def test_token_scopes_beyond_the_client_permissions_are_not_granted(world):
    access = await world.guarded.verify_token(world.signed(world.claims(scope="query admin root *")))
    assert access.scopes == {Scope.QUERY}


async def test_no_part_of_a_token_is_logged(world, caplog):
    good, bad = world.signed(), world.signed(world.claims(aud="other"))
    with caplog.at_level(logging.DEBUG):
        await world.guarded.verify_token(good)
        await assert_rejected(world, bad)
    assert all(part not in caplog.text for token in (good, bad) for part in token.split("."))


@st.composite
def mutations(draw):
    """Draw a mutation of a token: its kind, its relative position, and a character."""
    kind = draw(st.sampled_from(["replace", "insert", "delete", "swap", "flip"]))
    position = draw(st.floats(0, 1, exclude_max=True))
    character = draw(
        st.sampled_from("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_=.+/ \n") | st.characters()
    )
    return kind, position, character


def apply_mutation(token, mutation):
    kind, position, character = mutation
    index = int(position * len(token))
    match kind:
        case "replace":
            return token[:index] + character + token[index + 1 :]
        case "insert":
            return token[:index] + character + token[index:]
        case "delete":
            return token[:index] + token[index + 1 :]
        case "swap":
            return token[:index] + token[index : index + 2][::-1] + token[index + 2 :]
        case _:
            return token[:index] + token[index].swapcase() + token[index + 1 :]


@settings(max_examples=examples(500), deadline=None)
@given(st.lists(mutations(), min_size=1, max_size=3))
def test_mutated_token_always_raises_unauthorized(shared_world, changes):
    token = good = shared_world.signed()
    for change in changes:
        token = apply_mutation(token, change)
    if token == good:
        assert shared_world.tokens.verify(token)
        return
    with pytest.raises(Unauthorized):
        shared_world.tokens.verify(token)


@settings(max_examples=examples(300), deadline=None)
@given(
    st.dictionaries(
        st.sampled_from(["iss", "sub", "aud", "client_id", "iat", "nbf", "exp", "jti", "scope"]),
        st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=10) | st.lists(st.text(max_size=3)),
        min_size=1,
    )
)
def test_arbitrary_claims_are_accepted_or_raise_unauthorized(shared_world, changes):
    token = shared_world.signed(json.dumps(shared_world.claims() | changes).encode())
    try:
        claims = shared_world.tokens.verify(token)
    except Unauthorized:
        return
    assert isinstance(claims.client_id, str)
    assert claims.expires_at > shared_world.clock()
