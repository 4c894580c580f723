"""Tests for tokens from an identity provider, which is built on Authlib and runs in its own process."""

from __future__ import annotations

import json
import logging
import re
import time

import jwt
import pytest
from jwt import PyJWK
from jwt.api_jws import PyJWS
from support.authorities import FakeRevocations, ManualEpochClock, SecurityHarness, sign_with_hmac
from support.identity_provider import JWKS, RunningProvider

from triplewire.broker.config import SecurityConfig
from triplewire.broker.errors import Forbidden, Overloaded, Unauthorized
from triplewire.broker.rights import Rights, Scope
from triplewire.broker.security.jws import Jws
from triplewire.broker.security.keys import SigningKey
from triplewire.broker.security.permissions import Permissions
from triplewire.broker.security.provider import IdentityProvider, IdentityProviderKeyCache
from triplewire.broker.security.token_authority import TokenAuthority

PROVIDER_URL = "https://provider.example/realm"
PROVIDER_KEY = SigningKey.generate("ES256", 0)
PROVIDER_JWT_KEY = jwt.Key.load(PROVIDER_KEY.private_key, "ES256")


@pytest.fixture(scope="module")
def running():
    running = RunningProvider.start()
    yield running
    running.stop()


@pytest.fixture
def provider(running):
    """The module's running provider, reset after the test."""
    yield running
    running.control(claims=None, audience=None)


class StaticProviderKeys:
    """Replacement for `IdentityProviderKeyCache` that has one fixed key and counts its lookups."""

    asked = 0

    async def find(self, kid, algorithm, _thumbprint):
        self.asked += 1
        return PyJWK(PROVIDER_KEY.jwk()) if (kid, algorithm) == (PROVIDER_KEY.kid, "ES256") else None


@pytest.fixture
def clock():
    return ManualEpochClock()


@pytest.fixture
def judge(clock):
    """A function that verifies a provider token built from the given settings, header and claims."""

    def verify_token(settings=(), header=(), **claims):
        config = SecurityConfig(provider=PROVIDER_URL, **dict(settings))
        payload = {"iss": PROVIDER_URL, "aud": "triplewire", "exp": clock() + 60, "sub": "user"} | claims
        payload = {name: value for name, value in payload.items() if value is not None}
        header = {"alg": "ES256", "kid": PROVIDER_KEY.kid, "typ": "JWT"} | dict(header)
        token = PyJWS().encode(json.dumps(payload).encode(), PROVIDER_JWT_KEY, headers=header)
        return IdentityProvider(config, clock, StaticProviderKeys()).verify_jws(Jws.parse(token))

    return verify_token


@pytest.mark.slow
async def test_identity_provider_token_is_accepted_using_keys_found_by_openid_discovery(provider):
    before = int(time.time())
    claims = await IdentityProvider(SecurityConfig(provider=provider.issuer, provider_timeout_s=30.0)).verify_jws(
        Jws.parse(provider.token("query openid"))
    )
    assert (claims.issuer, claims.client_id, claims.scopes) == (provider.issuer, "app", {Scope.QUERY})
    assert before <= claims.issued_at <= time.time()
    assert claims.jti


async def test_identity_provider_token_gets_its_groups_permissions_limited_to_its_scopes(provider, tmp_path):
    path = tmp_path / "permissions.toml"
    path.write_text(
        "[groups.staff]\nscopes = ['query', 'update']\nread = ['urn:g']\n[clients.app]\nprovider = true\n"
        "read = ['urn:a']\n"
    )
    provider.control(claims={"groups": ["staff", "others"]})
    world = SecurityHarness(tmp_path / "security")
    world.clock.now = time.time()
    permissions = Permissions(path)
    guarded = TokenAuthority(
        world.tokens,
        permissions,
        world.revoked,
        IdentityProvider(SecurityConfig(provider=provider.issuer, provider_timeout_s=30.0)),
    )
    token = provider.token("query subscribe")
    access = await guarded.verify_token(token)
    assert (access.name, access.scopes) == ("app", {Scope.QUERY})
    assert access.rights == Rights(frozenset({"urn:a", "urn:g"}), frozenset(), frozenset())
    assert access.issuer == provider.issuer
    assert guarded.get_cached_token_access(token) is access
    own_access = await guarded.verify_token(world.tokens.issue("app", frozenset(Scope), 60).token)
    # The entry applies only to the provider's client.
    assert (own_access.client_id, own_access.scopes) == ("app", frozenset())
    world.revoked.tokens.add(jwt.decode(token, options={"verify_signature": False})["jti"])
    guarded.notify_permissions_changed()
    with pytest.raises(Unauthorized, match="revoked"):
        await guarded.verify_token(token)


async def test_token_with_only_unrelated_scopes_is_not_restricted_by_scope(provider):
    token = provider.token("openid profile")
    judge = IdentityProvider(SecurityConfig(provider=provider.issuer, provider_timeout_s=30.0))
    assert (await judge.verify_jws(Jws.parse(token))).scopes is None


async def test_provider_key_rotation_accepts_new_and_rejects_old_tokens(provider):
    keys_clock = ManualEpochClock()
    config = SecurityConfig(provider=provider.issuer, provider_timeout_s=30.0)
    judge = IdentityProvider(config, keys=IdentityProviderKeyCache(config, keys_clock))
    old = provider.token()
    await judge.verify_jws(Jws.parse(old))
    provider.control(rotate=True)
    new = provider.token()
    keys_clock.now += 6
    assert (await judge.verify_jws(Jws.parse(new))).client_id == "app"
    with pytest.raises(Unauthorized, match="key is not among"):
        await judge.verify_jws(Jws.parse(old))


@pytest.mark.slow
async def test_unreachable_provider_gives_503_after_the_cached_keys_expire(tmp_path):
    """The status is not 401, because the client's token may be valid."""
    running = RunningProvider.start()
    keys_clock = ManualEpochClock()
    config = SecurityConfig(provider=running.issuer)
    judge = IdentityProvider(config, keys=IdentityProviderKeyCache(config, keys_clock))
    token, another = running.token(), running.token("query")
    await judge.verify_jws(Jws.parse(token))
    running.stop()
    keys_clock.now += 1000
    assert (await judge.verify_jws(Jws.parse(another))).client_id == "app"
    keys_clock.now += 3600
    with pytest.raises(Overloaded) as caught:
        await judge.verify_jws(Jws.parse(token))
    assert caught.value.status == 503


async def test_provider_tokens_are_cached_only_as_long_as_its_keys(tmp_path, clock):
    """A withdrawn key must not stay valid for a token's entire lifetime."""
    config = SecurityConfig(provider=PROVIDER_URL, provider_cache_s=30.0)
    world = SecurityHarness(tmp_path)
    provider = IdentityProvider(config, world.clock, StaticProviderKeys())
    guarded = TokenAuthority(world.tokens, world.permissions, FakeRevocations(), provider, wall_clock=world.clock)
    payload = {"iss": PROVIDER_URL, "aud": "triplewire", "exp": world.clock() + 600, "sub": "user"}
    token = PyJWS().encode(
        json.dumps(payload).encode(),
        PROVIDER_JWT_KEY,
        headers={"alg": "ES256", "kid": PROVIDER_KEY.kid},
    )
    access = await guarded.verify_token(token)
    world.clock.now += 29
    assert guarded.get_cached_token_access(token) is access
    world.clock.now += 2
    assert guarded.get_cached_token_access(token) is None
    assert guarded.revalidate_access(access) == access
    assert (await guarded.verify_token(token)).name == "user"
    assert provider._public_key_cache.asked == 2


async def test_unknown_issuer_is_rejected_without_fetching_keys(provider, tmp_path):
    world = SecurityHarness(tmp_path)
    guarded = TokenAuthority(
        world.tokens,
        world.permissions,
        world.revoked,
        IdentityProvider(SecurityConfig(provider=provider.issuer, provider_timeout_s=30.0)),
    )
    request_count = provider.asked(JWKS)
    payload = json.dumps(world.claims(iss="https://evil.example")).encode()
    token = PyJWS().encode(
        payload, PROVIDER_JWT_KEY, headers={"alg": "ES256", "kid": PROVIDER_KEY.kid, "typ": "at+jwt"}
    )
    with pytest.raises(Unauthorized, match="different issuer"):
        await guarded.verify_token(token)
    assert provider.asked(JWKS) == request_count


async def test_token_signed_by_the_broker_in_the_name_of_the_provider_or_vice_versa_is_rejected(tmp_path):
    world = SecurityHarness(tmp_path)
    provider = IdentityProvider(SecurityConfig(provider=PROVIDER_URL), world.clock, StaticProviderKeys())
    guarded = TokenAuthority(world.tokens, world.permissions, world.revoked, provider, wall_clock=world.clock)
    with pytest.raises(Unauthorized, match="key is unknown"):
        await guarded.verify_token(world.signed(key=PROVIDER_KEY))
    with pytest.raises(Unauthorized, match="key is not among"):
        await guarded.verify_token(world.signed(world.claims(iss=PROVIDER_URL)))
    assert (
        await guarded.verify_token(world.signed(world.claims(iss=PROVIDER_URL), key=PROVIDER_KEY))
    ).issuer == PROVIDER_URL


@pytest.mark.parametrize("claim", ["email", "phone_number", "https://x.example/email"])
@pytest.mark.parametrize(
    ("mark", "name"),
    [(True, "boss"), ("true", "boss"), (None, "boss"), (False, "unverified:user"), ("false", "unverified:user")],
)
async def test_unverified_address_names_neither_its_owner_nor_the_application(judge, claim, mark, name):
    settings = {"provider_client_claim": f"{claim}, azp"}
    claims = await judge(settings, azp="proxy", groups=["staff"], **{claim: "boss", f"{claim}_verified": mark})
    assert (claims.client_id, claims.groups) == (name, ("staff",))


@pytest.fixture
def verify_access(tmp_path):
    """A function that returns the access for a provider's token, at a broker that also issues tokens itself."""
    path = tmp_path / "groups.toml"
    path.write_text("[groups.editors]\nscopes = ['query', 'update']\n")
    world = SecurityHarness(tmp_path / "security")
    provider = IdentityProvider(SecurityConfig(provider=PROVIDER_URL), world.clock, StaticProviderKeys())
    authority = TokenAuthority(world.tokens, Permissions(path), world.revoked, provider, wall_clock=world.clock)

    def verify(**claims):
        payload = {"iss": PROVIDER_URL, "aud": "triplewire", "exp": world.clock() + 60, "sub": "user"} | claims
        header = {"alg": "ES256", "kid": PROVIDER_KEY.kid}
        token = PyJWS().encode(json.dumps(payload).encode(), PROVIDER_JWT_KEY, headers=header)
        return authority.verify_token(token)

    return verify


@pytest.mark.parametrize(
    ("claims", "cause"),
    [
        ({"iss": f"{PROVIDER_URL}/"}, f"issuer.*{PROVIDER_URL}/"),
        ({"aud": ["account"]}, "audience.*account"),
        ({"groups": ["/editors"]}, "/editors"),
        ({"groups": "newsletter editors"}, "newsletter editors"),
        ({}, "provider_groups_claim"),
        ({"_claim_names": {"groups": "src1"}}, "too many"),
        ({"groups": ["editors"], "scope": "query"}, "other scopes"),
    ],
)
async def test_refusal_names_its_cause(verify_access, claims, cause):
    with pytest.raises((Unauthorized, Forbidden), match=cause):
        (await verify_access(**claims)).require_scope(Scope.UPDATE)


async def test_groups_of_a_user_without_rights_are_logged(verify_access, caplog):
    with caplog.at_level(logging.INFO, "triplewire.broker.security"):
        await verify_access(groups=["/editors"])
    assert "/editors" in caplog.text


@pytest.mark.parametrize("issuer", ['a"\r\nb\\', "\u20ac\ud800", "x" * 9000, {"a": 1}, None], ids=range(5))
async def test_any_issuer_gives_a_short_and_valid_challenge(verify_access, issuer):
    with pytest.raises(Unauthorized) as caught:
        await verify_access(iss=issuer)
    challenge = caught.value.www_authenticate_challenge
    assert re.fullmatch(r'Bearer error="invalid_token", error_description="[ !#-\[\]-~]{1,400}"', challenge)
    assert caught.value.description.isprintable()


async def test_issuer_need_not_be_secure_if_the_url_of_the_keys_is_set(provider):
    issuer = "http://login.example/adfs/services/trust"
    provider.control(claims={"iss": issuer})
    config = SecurityConfig(provider=issuer, provider_jwks=provider.issuer + JWKS, provider_timeout_s=30.0)
    assert (await IdentityProvider(config).verify_jws(Jws.parse(provider.token()))).issuer == issuer


async def test_leeway_tolerates_clock_skew_and_extends_the_expiry(judge, clock):
    claims = await judge(exp=clock() - 5, nbf=clock() - 60, iat=clock() + 5)
    assert claims.expires_at == clock() + 5
    with pytest.raises(Unauthorized, match="expired"):
        await judge(exp=clock() - 10)
    with pytest.raises(Unauthorized, match="not yet valid"):
        await judge(nbf=clock() + 11)


@pytest.mark.parametrize("aud", ["triplewire", ["triplewire"], ["account", "triplewire"]])
async def test_token_is_accepted_if_its_audience_names_the_broker_as_a_string_or_in_a_list(judge, aud):
    assert (await judge(aud=aud)).client_id == "user"


@pytest.mark.parametrize("aud", [None, "", "account", ["account"], [], 5, {"triplewire": 1}, "triplewire account"])
async def test_token_for_another_audience_is_rejected(judge, aud):
    with pytest.raises(Unauthorized, match="audience"):
        await judge(aud=aud)


@pytest.mark.parametrize(
    ("claims", "is_good"),
    [
        # Keycloak, Auth0, Entra (v1, v2) and Okta, as their documentation shows.
        ({"aud": ["triplewire", "account"], "azp": "app", "scope": "profile", "typ": "Bearer"}, True),
        ({"aud": "triplewire", "azp": "app", "gty": "client-credentials"}, True),
        ({"aud": "triplewire", "appid": "app", "roles": ["query"], "ver": "1.0"}, True),
        ({"aud": "triplewire", "azp": "app", "ver": "2.0"}, True),
        ({"aud": "triplewire", "cid": "app", "scp": ["query"]}, True),
        # Amazon Cognito
        ({"aud": None, "client_id": "triplewire", "token_use": "access", "scope": "x/query"}, True),
        ({"aud": None, "client_id": "another", "token_use": "access"}, False),
        ({"aud": None, "client_id": "triplewire"}, False),
        # ID tokens
        ({"aud": "triplewire", "token_use": "id"}, False),
        ({"aud": "triplewire", "azp": "triplewire", "typ": "ID"}, False),
    ],
)
async def test_access_tokens_of_common_providers_pass_and_id_tokens_fail(judge, claims, is_good):
    if is_good:
        assert await judge(**claims)
    else:
        with pytest.raises(Unauthorized, match=r"audience|not an access token"):
            await judge(**claims)


async def test_provider_audience_setting_replaces_the_audience_that_tokens_must_have(judge):
    assert await judge({"provider_audience": "api://broker"}, aud="api://broker")
    with pytest.raises(Unauthorized, match="audience"):
        await judge({"provider_audience": "api://broker"}, aud="triplewire")


@pytest.mark.parametrize(
    ("settings", "claims", "client"),
    [
        ({}, {"client_id": "c", "azp": "z"}, "c"),
        ({}, {"azp": "z"}, "z"),
        ({}, {}, "user"),
        ({"provider_client_claim": "preferred_username"}, {"preferred_username": "p", "azp": "z"}, "p"),
        ({"provider_client_claim": "https://x.example/client"}, {"https://x.example/client": "u"}, "u"),
        ({"provider_client_claim": "a.b"}, {"a": {"b": "n"}}, "n"),
        ({"provider_client_claim": "email, client_id"}, {"email": "e", "client_id": "c"}, "e"),
        ({"provider_client_claim": "email, client_id"}, {"client_id": "c"}, "c"),
        ({"provider_client_claim": "email, client_id"}, {"email": "", "client_id": "c"}, "c"),
        ({"provider_client_claim": "email, client_id, azp"}, {"email_verified": False, "azp": "z"}, "z"),
        ({}, {"client_id": "", "azp": "z"}, "z"),
    ],
)
async def test_client_id_comes_from_the_configured_jwt_claim_or_else_client_id_azp_or_sub(
    judge, settings, claims, client
):
    assert (await judge(settings, **claims)).client_id == client


@pytest.mark.parametrize(
    ("settings", "claims"),
    [
        ({}, {"sub": None}),
        ({}, {"client_id": "", "sub": ""}),
        ({"provider_client_claim": "email, azp"}, {"email": "e", "email_verified": False, "azp": "z", "sub": None}),
        ({}, {"azp": 5}),
        ({"provider_client_claim": "preferred_username"}, {"azp": "z"}),
        ({"provider_client_claim": "preferred_username"}, {"preferred_username": ["p"]}),
        ({"provider_client_claim": "a.b"}, {"a": "b"}),
        ({"provider_client_claim": "email, client_id"}, {"azp": "z"}),
        ({"provider_client_claim": "email, client_id"}, {"email": 5, "client_id": "c"}),
    ],
)
async def test_missing_or_mistyped_client_claim_is_rejected(judge, settings, claims):
    with pytest.raises(Unauthorized, match=r"client|claim"):
        await judge(settings, **claims)


@pytest.mark.parametrize(
    ("settings", "claims", "groups"),
    [
        ({}, {}, ()),
        ({}, {"groups": ["a", "b c"]}, ("a", "b c")),
        ({}, {"groups": "newsletter editors"}, ("newsletter editors",)),
        ({}, {"groups": ""}, ()),
        ({"provider_groups_claim": "scope"}, {"scope": "a b"}, ("a", "b")),
        ({"provider_groups_claim": "scp"}, {"scp": "a b"}, ("a", "b")),
        ({"provider_groups_claim": "roles"}, {"groups": ["a"], "roles": ["r"]}, ("r",)),
        ({"provider_groups_claim": "realm_access.roles"}, {"realm_access": {"roles": ["r"]}}, ("r",)),
        ({"provider_groups_claim": ""}, {"groups": ["a"]}, ()),
        ({"provider_groups_claim": "urn:org:roles"}, {"urn:org:roles": {"a": {"20": "x"}, "b": {}}}, ("a", "b")),
        ({}, {"groups": {"a": True, "b": False, "c": None}}, ("a",)),
    ],
)
async def test_string_is_one_group_unless_the_claim_holds_scopes(judge, settings, claims, groups):
    assert (await judge(settings, **claims)).groups == groups


@pytest.mark.parametrize(
    ("claims", "scopes"),
    [
        ({"scope": "openid query"}, {Scope.QUERY}),
        ({"scope": ["query", "update"]}, {Scope.QUERY, Scope.UPDATE}),
        ({"scp": ["subscribe"]}, {Scope.SUBSCRIBE}),
        ({"scp": "publish"}, {Scope.PUBLISH}),
        ({"scope": "openid"}, None),
        ({"scope": ""}, None),
        ({}, None),
    ],
)
async def test_token_scopes_are_read_from_the_scope_or_scp_claim(judge, claims, scopes):
    assert (await judge(**claims)).scopes == scopes


@pytest.mark.parametrize(
    "claims",
    [
        {"groups": 5},
        {"groups": [5]},
        {"scope": {"query": {}}},
        {"scope": 5},
        {"scp": [None]},
        {"jti": 5},
        {"iat": "0"},
        {"nbf": "0"},
        {"exp": "9"},
        {"exp": None},
        {"iss": "https://provider.example/realm/"},
        {"iss": "https://provider.example"},
    ],
)
async def test_claims_with_wrong_types_or_values_are_rejected(judge, claims):
    with pytest.raises(Unauthorized):
        await judge(**claims)


@pytest.mark.parametrize("typ", ["JWT", "jwt", "at+jwt", "application/at+jwt", ""])
async def test_token_with_a_typ_header_of_jwt_or_at_jwt_is_accepted(judge, typ):
    assert await judge(header={"typ": typ})


@pytest.mark.parametrize("typ", ["logout+jwt", "id_token", "dpop+jwt", 5])
async def test_non_access_token_types_are_rejected(judge, typ):
    with pytest.raises(Unauthorized, match="access token"):
        await judge(header={"typ": typ})


async def test_only_configured_asymmetric_algorithms_are_accepted(clock):
    keys = StaticProviderKeys()
    judge = IdentityProvider(SecurityConfig(provider=PROVIDER_URL, provider_algorithms=("RS256",)), clock, keys)
    payload = {"iss": PROVIDER_URL, "aud": "triplewire", "exp": clock() + 60, "sub": "user"}
    signed = PyJWS().encode(
        json.dumps(payload).encode(),
        PROVIDER_JWT_KEY,
        headers={"alg": "ES256", "kid": PROVIDER_KEY.kid},
    )
    for token in (
        signed,
        sign_with_hmac({"alg": "HS256", "kid": PROVIDER_KEY.kid}, payload, PROVIDER_KEY.private_key_pem()),
    ):
        with pytest.raises(Unauthorized, match="algorithm"):
            await judge.verify_jws(Jws.parse(token))
    assert keys.asked == 0


async def test_expired_token_does_not_cause_a_key_fetch(clock):
    keys = StaticProviderKeys()
    judge = IdentityProvider(SecurityConfig(provider=PROVIDER_URL), clock, keys)
    payload = {"iss": PROVIDER_URL, "aud": "triplewire", "exp": clock() - 60, "sub": "user"}
    token = PyJWS().encode(json.dumps(payload).encode(), PROVIDER_JWT_KEY, headers={"alg": "ES256", "kid": "new"})
    with pytest.raises(Unauthorized, match="expired"):
        await judge.verify_jws(Jws.parse(token))
    assert keys.asked == 0


async def test_provider_token_is_not_logged_during_a_key_fetch(provider, caplog):
    token = provider.token()
    with caplog.at_level(logging.DEBUG):
        await IdentityProvider(SecurityConfig(provider=provider.issuer, provider_timeout_s=30.0)).verify_jws(
            Jws.parse(token)
        )
    assert caplog.text
    assert all(part not in caplog.text for part in token.split("."))


async def test_claims_have_the_subject_even_if_the_name_is_that_of_an_application(judge):
    claims = await judge(sub="ann", azp="webapp")
    assert (claims.client_id, claims.subject) == ("webapp", "ann")


async def test_token_that_can_only_run_named_updates_has_an_audience_of_its_own(judge, tmp_path):
    """An earlier follower would take a token without a known scope for an unlimited one."""
    token = SecurityHarness(tmp_path).tokens.issue("app", frozenset({Scope.RUN}), 60).token
    audience = Jws.parse(token).claims["aud"]
    assert audience != "triplewire"
    assert (await judge(aud=audience, scope="run")).scopes == {Scope.RUN}
    with pytest.raises(Unauthorized):
        await judge(aud=audience)
