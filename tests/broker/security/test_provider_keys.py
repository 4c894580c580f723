"""Tests for fetching, caching and validating the keys of an identity provider."""

from __future__ import annotations

import asyncio
import json
import logging
import socket
import ssl
import warnings
from urllib.request import urlopen

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from jwt.algorithms import RSAAlgorithm
from support.authorities import ManualEpochClock
from support.certificates import LocalAuthority
from support.identity_provider import DISCOVERY, JWKS, RunningProvider
from support.stub_endpoint import StubEndpoint
from support.waiting import until

from triplewire.broker.config import SecurityConfig
from triplewire.broker.errors import ConfigError, Overloaded, Unauthorized
from triplewire.broker.security.jws import Jws
from triplewire.broker.security.keys import SigningKey
from triplewire.broker.security.provider import IdentityProvider, IdentityProviderKeyCache, _metadata_urls

EC, RSA = SigningKey.generate("ES256", 0), SigningKey.generate("RS256", 0)


@pytest.fixture
def clock():
    return ManualEpochClock()


@pytest.fixture
def stub():
    """An HTTP server that gives the same response for every path."""
    stub = StubEndpoint()
    yield stub
    stub.close()


@pytest.fixture(scope="module")
def running():
    running = RunningProvider.start()
    yield running
    running.stop()


@pytest.fixture
def provider(running):
    """The module's running provider, reset after the test."""
    yield running
    running.control(issuer=None, jwks_uri=None, padding=None, compress=None, redirect=None, delay=None, status=None)


def keys_for_provider(provider, clock, **settings):
    settings = {"provider": provider.issuer, "provider_timeout_s": 30.0} | settings
    return IdentityProviderKeyCache(SecurityConfig(**settings), clock)


def keys_from_stub(stub, keys, clock, **settings):
    """Create an `IdentityProviderKeyCache` that fetches the JWK Set `keys` from the stub server."""
    stub.answer = (200, "application/json", json.dumps({"keys": keys}))
    config = SecurityConfig(provider="https://x.example", provider_jwks=stub.url, provider_timeout_s=30.0, **settings)
    return IdentityProviderKeyCache(config, clock)


def current_kid(provider):
    with urlopen(f"{provider.issuer}{JWKS}") as response:
        return json.load(response)["keys"][0]["kid"]


async def await_background_fetch(keys):
    """Wait until the running background fetch, if any, has finished."""
    if keys._fetch_task is not None:
        await keys._fetch_task


@pytest.mark.slow
async def test_keys_are_discovered_and_fetched_once(provider, clock):
    kid, keys = current_kid(provider), keys_for_provider(provider, clock)
    request_count = provider.asked(DISCOVERY), provider.asked(JWKS)
    result = await keys.find(kid, "RS256")
    assert result.key_id == kid
    assert (await keys.find(kid, "RS256")).key_id == kid
    assert (provider.asked(DISCOVERY), provider.asked(JWKS)) == (request_count[0] + 1, request_count[1] + 1)


async def test_configured_jwks_url_skips_discovery(provider, clock):
    request_count = provider.asked(DISCOVERY)
    keys = keys_for_provider(provider, clock, provider_jwks=provider.issuer + JWKS)
    assert await keys.find(current_kid(provider), "RS256")
    assert provider.asked(DISCOVERY) == request_count


async def test_concurrent_lookups_share_one_fetch(provider, clock):
    kid, keys, request_count = current_kid(provider), keys_for_provider(provider, clock), provider.asked(JWKS)
    result = await asyncio.gather(*(keys.find(kid, "RS256") for _ in range(50)))
    assert all(key.key_id == kid for key in result)
    assert provider.asked(JWKS) == request_count + 1


async def test_canceled_lookup_does_not_cancel_the_shared_fetch(provider, clock):
    kid, keys = current_kid(provider), keys_for_provider(provider, clock)
    first, other = (asyncio.create_task(keys.find(kid, "RS256")) for _ in range(2))
    await asyncio.sleep(0)
    first.cancel()
    assert (await other).key_id == kid
    assert first.cancelled() or first.cancelling()


async def test_unknown_key_ids_trigger_key_fetches_at_a_limited_rate(provider, clock):
    keys = keys_for_provider(provider, clock)
    await keys.find(current_kid(provider), "RS256")
    request_count = provider.asked(JWKS)
    assert await keys.find("made-up", "RS256") is None
    assert provider.asked(JWKS) == request_count + 1
    assert await keys.find("another", "RS256") is None
    assert provider.asked(JWKS) == request_count + 1
    clock.now += 5
    for number in range(20):
        assert await keys.find(f"made-up-{number}", "RS256") is None
    assert provider.asked(JWKS) == request_count + 2


async def test_key_created_just_after_a_fetch_is_found(provider, clock):
    keys = keys_for_provider(provider, clock)
    await keys.find(current_kid(provider), "RS256")
    provider.control(rotate=True)
    clock.now += 1
    new = current_kid(provider)
    assert (await keys.find(new, "RS256")).key_id == new


@pytest.mark.parametrize(
    ("issuer", "places"),
    [
        (
            "https://a.org",
            [
                "https://a.org/.well-known/openid-configuration",
                "https://a.org/.well-known/oauth-authorization-server",
            ],
        ),
        (
            "https://a.org/realms/x/",
            [
                "https://a.org/realms/x/.well-known/openid-configuration",
                "https://a.org/.well-known/oauth-authorization-server/realms/x",
                "https://a.org/realms/x/.well-known/oauth-authorization-server",
            ],
        ),
    ],
)
def test_discovery_urls_are_derived_from_the_issuer_as_in_openid_connect_and_rfc_8414(issuer, places):
    assert _metadata_urls(issuer) == places


async def test_after_provider_key_rotation_the_new_key_is_found_and_the_old_key_is_not(provider, clock):
    old, keys = current_kid(provider), keys_for_provider(provider, clock)
    await keys.find(old, "RS256")
    provider.control(rotate=True)
    clock.now += 6
    new = current_kid(provider)
    assert (await keys.find(new, "RS256")).key_id == new
    assert await keys.find(old, "RS256") is None


async def test_stale_keys_are_refreshed_in_the_background(provider, clock):
    kid, keys = current_kid(provider), keys_for_provider(provider, clock, provider_cache_s=300.0)
    await keys.find(kid, "RS256")
    request_count = provider.asked(JWKS)
    clock.now += 299
    await keys.find(kid, "RS256")
    assert keys._fetch_task is None
    clock.now += 2
    assert await keys.find(kid, "RS256")
    assert not keys._fetch_task.done()
    await await_background_fetch(keys)
    assert provider.asked(JWKS) == request_count + 1


@pytest.mark.slow
async def test_keys_of_an_unreachable_provider_are_used_for_another_hour(clock, caplog):
    running = RunningProvider.start()
    kid, keys = current_kid(running), keys_for_provider(running, clock)
    await keys.find(kid, "RS256")
    running.stop()
    clock.now += 3800  # the cache's 300 s and nearly the hour
    assert (await keys.find(kid, "RS256")).key_id == kid
    await await_background_fetch(keys)
    assert (await keys.find(kid, "RS256")).key_id == kid
    with pytest.raises(Overloaded, match="identity provider") as caught:
        await keys.find("another", "RS256")
    assert caught.value.status == 503
    clock.now += 200
    with pytest.raises(Overloaded):
        await keys.find(kid, "RS256")
    assert "could not be fetched" in caplog.text


@pytest.mark.slow
async def test_keys_are_fetched_after_the_provider_recovers(clock):
    running = RunningProvider.start()
    port = int(running.issuer.rpartition(":")[2])
    keys = keys_for_provider(running, clock)
    running.stop()
    with pytest.raises(Overloaded):
        await keys.find("k", "RS256")
    running = RunningProvider.start(port)
    try:
        kid = current_kid(running)
        with pytest.raises(Overloaded):
            await keys.find(kid, "RS256")  # too soon
        clock.now += 6
        assert (await keys.find(kid, "RS256")).key_id == kid
    finally:
        running.stop()


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(
    ("behavior", "logged"),
    [
        ({"issuer": "http://127.0.0.1:1"}, "another issuer"),
        ({"jwks_uri": "http://keys.example/jwks"}, "no jwks_uri with an https"),
        ({"jwks_uri": "file:///etc/passwd"}, "no jwks_uri with an https"),
        ({"padding": 10_000_000}, "more than 524288 bytes"),
        ({"compress": True}, "compressed"),
        ({"redirect": "http://127.0.0.1:1/"}, "status 302"),
        ({"status": 500}, "status 500"),
        ({"status": 404}, "status 404"),
    ],
    ids=["issuer", "plain", "file", "huge", "compressed", "redirect", "broken", "missing"],
)
async def test_unusable_provider_response_is_logged_and_hidden_from_the_client(
    provider, clock, behavior, logged, caplog
):
    provider.control(**behavior)
    with caplog.at_level(logging.WARNING), pytest.raises(Overloaded) as caught:
        await keys_for_provider(provider, clock).find("k", "RS256")
    assert logged in caplog.text
    assert provider.issuer not in str(caught.value)


async def test_key_fetch_from_a_provider_that_never_responds_times_out(clock, caplog):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        config = SecurityConfig(provider=f"http://127.0.0.1:{silent.getsockname()[1]}", provider_timeout_s=0.3)
        with pytest.raises(Overloaded):
            await IdentityProviderKeyCache(config, clock).find("k", "RS256")
    assert "Timeout" in caplog.text


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(
    "text", ["", "[]", "{", "5", '{"keys": 5}', '{"keys": [5]}', "[" * 100_000, b"\xff\xfe", '{"a": 1}']
)
async def test_malformed_jwk_set_raises_the_overloaded_error(stub, clock, text):
    keys = keys_from_stub(stub, [], clock)
    stub.answer = (200, "application/json", text)
    with pytest.raises(Overloaded):
        await keys.find("k", "RS256")


async def test_jwk_set_with_too_many_keys_is_rejected(stub, clock, caplog):
    with pytest.raises(Overloaded):
        await keys_from_stub(stub, [EC.jwk()] * 101, clock).find(EC.kid, "ES256")
    assert "more than 100 keys" in caplog.text


async def test_key_is_found_only_for_a_matching_algorithm(stub, clock):
    unnamed = {name: value for name, value in RSA.jwk().items() if name != "alg"} | {"kid": "unnamed"}
    keys = keys_from_stub(stub, [RSA.jwk(), EC.jwk(), unnamed], clock)
    assert (await keys.find(RSA.kid, "RS256")).algorithm_name == "RS256"
    assert (await keys.find(EC.kid, "ES256")).algorithm_name == "ES256"
    assert (await keys.find("unnamed", "PS256")).algorithm_name == "PS256"
    for kid, algorithm in (
        (RSA.kid, "PS256"),
        (RSA.kid, "ES256"),
        (EC.kid, "RS256"),
        (EC.kid, "ES384"),
        (RSA.kid, "HS256"),
        (RSA.kid, "none"),
    ):
        assert await keys.find(kid, algorithm) is None


def private_jwk():
    return RSAAlgorithm.to_jwk(RSA.private_key, as_dict=True) | {"kid": "k"}


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(
    "jwk",
    [
        RSA.jwk() | {"kid": "k", "use": "enc"},
        RSA.jwk() | {"kid": "k", "n": "AQAB"},
        RSA.jwk() | {"kid": "k", "n": 5},
        RSA.jwk() | {"kid": "k", "kty": "oct", "k": "c2VjcmV0"},
        {"kid": "k", "kty": "RSA"},
        {"kid": "k"},
        private_jwk(),
    ],
    ids=["encryption", "tiny", "number", "secret", "empty", "nothing", "private"],
)
async def test_malformed_or_non_signing_jwk_is_unusable_but_the_other_keys_are_still_found(stub, clock, jwk):
    keys = keys_from_stub(stub, [jwk, EC.jwk()], clock)
    result = await keys.find("k", "RS256")
    if result is not None:  # a key that is too short for its algorithm is refused when it is used
        assert result.key.key_size < 2048
    assert await keys.find(EC.kid, "ES256")


async def test_key_id_shared_by_two_keys_finds_no_key(stub, clock):
    duplicate_keys = [EC.jwk(), SigningKey.generate("ES256", 0).jwk() | {"kid": EC.kid}]
    assert await keys_from_stub(stub, duplicate_keys, clock).find(EC.kid, "ES256") is None


async def test_thumbprint_chooses_the_key_during_a_rotation(stub, clock):
    old_key = SigningKey.generate("ES256", 0).jwk() | {"x5t": "old"}
    keys = keys_from_stub(stub, [old_key, EC.jwk() | {"x5t": "new"}], clock)
    assert (await keys.find(None, "ES256", "new")).key_id == EC.kid
    assert await keys.find(None, "ES256", "other") is None


async def test_token_without_kid_uses_the_only_key_for_its_algorithm(stub, clock):
    """RFC 7515, 4.1.4 makes `kid` optional."""
    keys = keys_from_stub(stub, [EC.jwk(), RSA.jwk()], clock)
    assert (await keys.find(None, "ES256")).key_id == EC.kid
    ambiguous_keys = keys_from_stub(stub, [EC.jwk(), SigningKey.generate("ES256", 0).jwk()], clock)
    assert await ambiguous_keys.find(None, "ES256") is None


@pytest.mark.parametrize(
    "settings",
    [
        {"provider": "http://provider.example"},
        {"provider": "provider.example"},
        {"provider": "https://"},
        {"provider": "ftp://127.0.0.1"},
        {"provider": "http://127.0.0.1.example"},
        {"provider": "http://localhost@evil.example"},
        {"provider": "https://x", "provider_jwks": "http://x/jwks"},
        {"provider": "https://x", "provider_algorithms": ("RS256", "HS256")},
        {"provider": "https://x", "provider_algorithms": ("none",)},
    ],
)
def test_insecure_provider_urls_and_algorithms_are_rejected(settings):
    with pytest.raises(ConfigError, match=r"security\.provider"):
        IdentityProviderKeyCache(SecurityConfig(**settings))


async def test_short_rsa_key_fails_verification(stub, clock):
    """RFC 7518, 3.3."""
    short_key = rsa.generate_private_key(65537, 1024)
    jwk = RSAAlgorithm.to_jwk(short_key.public_key(), as_dict=True) | {"kid": "k"}
    result = await keys_from_stub(stub, [jwk], clock).find("k", "RS256")
    with warnings.catch_warnings(action="ignore"):
        token = jwt.encode({"a": 1}, jwt.Key.load(short_key, "RS256"), headers={"kid": "k"})
    with pytest.raises(Unauthorized, match="signature"):
        Jws.parse(token).verify(result.key, "RS256")


@pytest.mark.slow
async def test_timeout_covers_the_entire_fetch_from_a_trickling_provider(clock):

    writers = set()

    async def drip(reader, writer):
        writers.add(writer)
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        try:
            while True:
                writer.write(b" ")
                await writer.drain()
                await asyncio.sleep(0.05)
        except OSError:
            writer.close()
            writers.remove(writer)

    async with await asyncio.start_server(drip, "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        keys = IdentityProviderKeyCache(SecurityConfig(provider=url, provider_timeout_s=0.4), clock)
        with pytest.raises(Overloaded):
            await keys.find("k", "RS256")
        await until(lambda: not writers)


async def test_private_certificate_authority_is_trusted_only_if_configured(tmp_path, clock):
    authority = LocalAuthority(tmp_path)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(authority.certificate, authority.key)
    content = json.dumps({"keys": [EC.jwk()]}).encode()

    async def answer(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%b" % (len(content), content))
        writer.close()
        await writer.wait_closed()

    async with await asyncio.start_server(answer, "127.0.0.1", 0, ssl=context) as server:
        url = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        settings = {"provider": url, "provider_jwks": url, "provider_timeout_s": 30.0}
        trusting = IdentityProviderKeyCache(SecurityConfig(provider_ca=str(authority.ca), **settings), clock)
        assert await trusting.find(EC.kid, "ES256")
        with pytest.raises(Overloaded):
            await IdentityProviderKeyCache(SecurityConfig(**settings), clock).find(EC.kid, "ES256")


@pytest.mark.parametrize("content", [None, "no certificate"])
def test_unreadable_provider_ca_raises_config_error(tmp_path, content):
    path = tmp_path / "ca.pem"
    if content is not None:
        path.write_text(content)
    with pytest.raises(ConfigError, match=r"security\.provider_ca.*ca\.pem"):
        IdentityProviderKeyCache(SecurityConfig(provider="https://x", provider_ca=str(path)))


async def verify_with_listed_keys(stub, clock, private_key, change_keys):
    """Verify a token that an RSA key has signed, with the keys that a function makes of that key's JWK."""
    jwk = RSAAlgorithm.to_jwk(private_key.public_key(), as_dict=True) | {"kid": "one"}
    claims = {"iss": "https://x.example", "aud": "triplewire", "exp": clock() + 60, "sub": "user"}
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # PyJWT warns of a short key
        token = jwt.encode(claims, private_key, "RS256", headers={"kid": "one"})
    config = SecurityConfig(provider="https://x.example", provider_jwks=stub.url)
    provider = IdentityProvider(config, clock, keys_from_stub(stub, change_keys(jwk), clock))
    return await provider.verify_jws(Jws.parse(token))


async def test_key_that_is_listed_twice_is_one_key(stub, clock):
    key = rsa.generate_private_key(65537, 2048)
    claims = await verify_with_listed_keys(stub, clock, key, lambda jwk: [jwk, jwk | {"use": "sig"}])
    assert claims.client_id == "user"


@pytest.mark.parametrize(
    ("bits", "change_keys", "reason"),
    [
        (1024, lambda jwk: [jwk], "is refused: The RSA key is 1024 bits"),
        (2048, lambda jwk: [jwk, RSA.jwk() | {"kid": "one"}], "2 different keys"),
        (2048, lambda jwk: [jwk | {"use": "enc"}], "not listed for signatures with RS256"),
        (2048, lambda jwk: [jwk | {"d": "AQAB"}], "private part is published"),
        (2048, lambda jwk: [jwk | {"n": ""}], "it is malformed"),
        (2048, lambda jwk: [jwk | {"kid": "two"}], "not among the identity provider's usable keys"),
        (2048, lambda _: [RSA.jwk() | {"kid": "one"}], "signature is wrong"),
    ],
)
async def test_refused_key_gets_its_true_reason(stub, clock, caplog, *, bits, change_keys, reason):
    with pytest.raises(Unauthorized) as refusal:
        await verify_with_listed_keys(stub, clock, rsa.generate_private_key(65537, bits), change_keys)
    assert reason in f"{caplog.text} {refusal.value}"  # a gate logs the refusal


async def test_keys_are_fetched_from_a_server_that_has_only_their_own_media_type(stub, clock):
    keys = keys_from_stub(stub, [], clock)
    media_type, text = "application/jwk-set+json", json.dumps({"keys": [EC.jwk()]})

    def answer(_):
        headers = {name.lower(): value for name, value in stub.asked[-1][2].items()}
        return (200, media_type, text) if media_type in headers["accept"] else (406, "text/plain", "")

    stub.answer = answer
    assert await keys.find(EC.kid, "ES256") is not None
