"""Verification of tokens from an external OpenID Connect identity provider, using its published keys."""

from __future__ import annotations

import asyncio
import json
import logging
import math
import ssl
import time
from collections.abc import Callable, Mapping
from typing import Any
from urllib.parse import urlsplit

import httpx
from jwt import PyJWK, PyJWTError

from triplewire.broker.config import SecurityConfig
from triplewire.broker.errors import ClientError, ConfigError, Overloaded
from triplewire.broker.outbound.http import AsyncHttpClient, create_async_http_client
from triplewire.broker.runtime.tls import client_context

from .claims import TokenClaims, require_string_claim, require_time_claim, validate_time_claims
from .jws import ACCESS_TOKEN_TYPES, Jws, invalid_token_error, quote_public_value, unknown_issuer_error
from .provider_claims import extract_name, extract_scopes, extract_strings, is_claim_withheld
from .roles import find_role, format_audience

_log = logging.getLogger("triplewire.broker.security")

# RFC 9068, 4 requires at+jwt, but most providers write JWT or omit the type. This still excludes logout tokens.
_ACCEPTED_TOKEN_TYPES = ACCESS_TOKEN_TYPES | {"jwt", ""}
# Values of Keycloak's `typ` claim. Its header has JWT for all kinds of token.
_NON_ACCESS_TOKEN_TYPES = frozenset({"ID", "Refresh", "Offline"})

_MAX_PROVIDER_RESPONSE_BYTES = 512 * 1024  # ten times the largest known JWK Sets, with certificates
_MAX_PROVIDER_KEYS = 100
_MIN_KEY_FETCH_INTERVAL_S = 5.0
_STALE_KEYS_GRACE_S = 3600.0  # how long the keys of an unreachable provider stay in use
_LOOPBACK_HOSTS = frozenset({"localhost", "127.0.0.1", "::1"})
_OPENID_METADATA_PATH = "/.well-known/openid-configuration"
_OAUTH_METADATA_PATH = "/.well-known/oauth-authorization-server"
_KEY_TYPE_BY_ALGORITHM = {
    "RS256": "RSA",
    "RS384": "RSA",
    "RS512": "RSA",
    "PS256": "RSA",
    "PS384": "RSA",
    "PS512": "RSA",
    "ES256": "EC",
    "ES384": "EC",
    "ES512": "EC",
    "EdDSA": "OKP",
}
_CURVE_BY_ALGORITHM = {"ES256": "P-256", "ES384": "P-384", "ES512": "P-521", "EdDSA": "Ed25519"}


class IdentityProvider:
    """Verifier for the tokens of the identity provider in `security.provider`."""

    def __init__(
        self,
        config: SecurityConfig,
        wall_clock: Callable[[], float] = time.time,
        keys: IdentityProviderKeyCache | None = None,
    ) -> None:
        """Create the verifier. Invalid provider settings raise `ConfigError`."""
        self.issuer = config.provider
        self.cache_lifetime_s = config.provider_cache_s
        self._config = config
        self._wall_clock = wall_clock
        self._public_key_cache = keys or IdentityProviderKeyCache(config)
        self._audience = config.provider_audience or config.audience

    async def verify_jws(self, jws: Jws) -> TokenClaims:
        """Verify that the provider issued the token for this broker and that it is still valid, and return its claims.

        Raises:
            Unauthorized: The token is invalid (`invalid_grant`).
            Overloaded: The token's key is unknown, and the provider is unreachable.
        """
        if str(jws.header.get("typ", "")).lower() not in _ACCEPTED_TOKEN_TYPES:
            raise invalid_token_error("the token is not an access token")
        if jws.algorithm not in self._config.provider_algorithms:
            raise invalid_token_error(
                f"the token's algorithm {quote_public_value(jws.algorithm)} is not in security.provider_algorithms"
            )
        self._validate_claims(jws.claims)  # reject most invalid tokens before fetching a key
        key = await self._public_key_cache.find(jws.kid, jws.algorithm, jws.header.get("x5t"))
        if key is None:
            raise invalid_token_error("the token's signing key is not among the identity provider's usable keys")
        jws.verify(key.key, jws.algorithm)
        return self._validate_claims(jws.claims)

    def _validate_claims(self, claims: dict[str, Any]) -> TokenClaims:
        if require_string_claim(claims, "iss") != self.issuer:
            raise unknown_issuer_error(claims["iss"])
        if claims.get("token_use", "access") != "access" or claims.get("typ") in _NON_ACCESS_TOKEN_TYPES:
            raise invalid_token_error("the token is not an access token")
        # Amazon Cognito's access tokens have no audience, and name the client that they were issued to instead.
        audiences = claims.get("client_id") if _is_amazon_cognito_token(claims) else claims.get("aud")
        role = find_role(self._audience, audiences)  # the provider of a follower is its leader
        scopes = extract_scopes(claims)
        is_for_broker = audiences == format_audience(self._audience, role, scopes)
        if not is_for_broker and self._audience not in (audiences if isinstance(audiences, list) else [audiences]):
            raise invalid_token_error(
                f"the token is for another audience ({quote_public_value(audiences)}); see security.provider_audience"
            )
        expires = validate_time_claims(claims, self._wall_clock(), self._config.provider_leeway_s)
        return TokenClaims(
            self.issuer,
            client_id=extract_name(claims, self._config.provider_client_claim),
            scopes=scopes,
            jti=require_string_claim(claims, "jti") if "jti" in claims else "",
            issued_at=require_time_claim(claims, "iat") if "iat" in claims else 0.0,
            expires_at=expires,
            groups=extract_strings(claims, self._config.provider_groups_claim),
            are_groups_withheld=is_claim_withheld(claims, self._config.provider_groups_claim),
            role=role,
            subject=subject if isinstance(subject := claims.get("sub"), str) else "",
        )


def _is_amazon_cognito_token(claims: Mapping[str, Any]) -> bool:
    return "aud" not in claims and claims.get("token_use") == "access"


class _InvalidProviderResponse(Exception):
    """Error raised when a response of the identity provider cannot be used."""


class IdentityProviderKeyCache:
    """Cache of the provider's public keys, found through OpenID Connect Discovery 1.0 and the provider's JWK Set.

    The keys are fetched for the first token, and refreshed in the background once they are older than
    `security.provider_cache_s`. A token with an unknown key ID waits for a fetch, which is how key rotation is
    noticed. Fetches are some seconds apart, whatever key IDs tokens name. If the provider is unreachable, the cached
    keys stay in use for another hour.

    Keys are only as trustworthy as their source. Fetches are therefore limited in size and time, use HTTPS (or the
    loopback interface), and follow no redirects.

    Event loop only. `clock` returns seconds on any clock.
    """

    def __init__(self, config: SecurityConfig, clock: Callable[[], float] = time.monotonic) -> None:
        """Validate the provider settings.

        Raises:
            ConfigError: A URL is not secure, an algorithm is not asymmetric, or `provider_ca` cannot be loaded.
        """
        # With `provider_jwks`, the issuer is only a name. That of AD FS's access tokens starts with http:.
        setting = "provider_jwks" if config.provider_jwks else "provider"
        if (url := getattr(config, setting)) and not _is_secure_url(url):
            raise ConfigError(f"security.{setting} must be an https: URL, not {url!r}")
        for algorithm in config.provider_algorithms:
            if algorithm not in _KEY_TYPE_BY_ALGORITHM:
                raise ConfigError(
                    f"security.provider_algorithms: {algorithm!r} is not among {', '.join(_KEY_TYPE_BY_ALGORITHM)}"
                )
        self._config = config
        self._clock = clock
        # Created once, since that takes longer than a fetch.
        self._ssl_context = _create_tls_context(config.provider_ca)
        self._keys: list[dict[str, Any]] = []
        self._reported_reasons: set[tuple[str | None, str]] = set()
        self._last_successful_fetch_at = self._last_fetch_attempt_at = self._last_refetch_at = -math.inf
        self._fetch_task: asyncio.Task[None] | None = None

    async def find(self, kid: str | None, algorithm: str, thumbprint: object = None) -> PyJWK | None:
        """Return the key with ID `kid` for `algorithm`. Without `kid`, return the only key for that algorithm.

        `thumbprint` (RFC 7515, 4.1.7) chooses among several such keys. AD FS can send it in place of a key ID.

        Raises:
            Overloaded: The key is unknown, and the provider is unreachable.
        """
        key = self._find_cached(kid, algorithm, thumbprint)
        age = self._clock() - self._last_successful_fetch_at
        if key is not None and age <= self._config.provider_cache_s + _STALE_KEYS_GRACE_S:
            if age > self._config.provider_cache_s:
                self._start_fetch()
            return key
        if (fetch_task := self._start_fetch(for_unknown_key=True)) is not None:
            await asyncio.shield(fetch_task)  # other requests wait for the same fetch
        if self._last_successful_fetch_at < self._last_fetch_attempt_at:
            raise Overloaded("the identity provider that issued this token can't be reached")
        return self._find_cached(kid, algorithm, thumbprint)

    def _list_candidates(self, kid: str | None, algorithm: str, thumbprint: object) -> list[dict[str, Any]]:
        """List the different keys that fit a token's header. A provider may list one key twice."""
        candidates = [
            jwk for jwk in self._keys if kid in {None, jwk.get("kid")} and _is_key_for_algorithm(jwk, algorithm)
        ]
        if len(set(map(_get_key_numbers, candidates))) > 1 and thumbprint:
            candidates = [jwk for jwk in candidates if jwk.get("x5t") == thumbprint]
        return list({_get_key_numbers(jwk): jwk for jwk in candidates}.values())

    def _find_cached(self, kid: str | None, algorithm: str, thumbprint: object) -> PyJWK | None:
        candidates = self._list_candidates(kid, algorithm, thumbprint)
        if len(candidates) == 1:
            try:
                return PyJWK(candidates[0], algorithm)
            except (PyJWTError, ValueError):
                self._report_unusable_key(kid, "it is malformed")
        elif candidates:
            self._report_unusable_key(kid, f"{len(candidates)} different keys fit the token's header")
        elif named := [jwk for jwk in self._keys if kid is not None and jwk.get("kid") == kid]:
            if any("d" in jwk for jwk in named):
                self._report_unusable_key(kid, "its private part is published")
            elif not any(_is_key_for_algorithm(jwk, algorithm) for jwk in named):
                self._report_unusable_key(kid, f"it is not listed for signatures with {algorithm}")
        return None

    def _report_unusable_key(self, kid: str | None, reason: str) -> None:
        """Log why a listed key is refused, once for each fetch."""
        if (kid, reason) not in self._reported_reasons:
            self._reported_reasons.add((kid, reason))
            _log.warning("the identity provider's key (ID %s) is refused, because %s", quote_public_value(kid), reason)

    def _start_fetch(self, *, for_unknown_key: bool = False) -> asyncio.Task[None] | None:
        """Return the task that downloads the provider's keys, starting one if needed, or None if it is too soon.

        An unknown key may be newer than a recent fetch, so it gets one extra fetch. Invented key IDs get no more.
        """
        if self._fetch_task is not None:
            return self._fetch_task
        may_be_new_key = for_unknown_key and self._last_successful_fetch_at == self._last_fetch_attempt_at
        if (
            self._clock() - (self._last_refetch_at if may_be_new_key else self._last_fetch_attempt_at)
            < _MIN_KEY_FETCH_INTERVAL_S
        ):
            return None
        if self._keys:
            self._last_refetch_at = self._clock()
        self._fetch_task = asyncio.get_running_loop().create_task(self._refresh())
        return self._fetch_task

    async def _refresh(self) -> None:
        """Fetch the keys into the cache. On failure, log the error and keep the old keys."""
        started_at = self._clock()
        try:
            async with asyncio.timeout(self._config.provider_timeout_s):
                keys = await self._download_keys()
        except (httpx.HTTPError, httpx.InvalidURL, OSError, _InvalidProviderResponse) as error:
            _log.warning("the identity provider's keys could not be fetched: %s", str(error) or type(error).__name__)
            self._last_fetch_attempt_at = self._clock()
        else:
            self._keys = keys
            self._reported_reasons.clear()
            self._last_successful_fetch_at = self._last_fetch_attempt_at = started_at
        finally:
            self._fetch_task = None

    async def _download_keys(self) -> list[dict[str, Any]]:
        # Use a new client for each fetch, since a connection would not survive the minutes between fetches.
        async with create_async_http_client(verify=self._ssl_context, timeout=self._config.provider_timeout_s) as http:
            url = self._config.provider_jwks or await self._discover_jwks_url(http)
            keys = (await _fetch_json(http, url)).get("keys")
        if not isinstance(keys, list) or not all(isinstance(key, dict) for key in keys):
            raise _InvalidProviderResponse(f"{url} is not a JWK Set")
        if len(keys) > _MAX_PROVIDER_KEYS:
            raise _InvalidProviderResponse(f"{url} has more than {_MAX_PROVIDER_KEYS} keys")
        return keys

    async def _discover_jwks_url(self, http: AsyncHttpClient) -> str:
        issuer = self._config.provider
        metadata_urls = _metadata_urls(issuer)
        for metadata_url in metadata_urls:
            document = await _fetch_json(http, metadata_url, optional=metadata_url != metadata_urls[-1])
            if document:
                break
        if document.get("issuer") != issuer:  # OpenID Connect Discovery 1.0, 4.3: must be identical
            raise _InvalidProviderResponse(
                f"the metadata at {issuer} names another issuer ({quote_public_value(document.get('issuer'))})"
            )
        url = document.get("jwks_uri")
        if not isinstance(url, str) or not _is_secure_url(url):
            raise _InvalidProviderResponse(f"{issuer} has no jwks_uri with an https URL in its metadata")
        return url


def _metadata_urls(issuer: str) -> list[str]:
    """Return the candidate URLs of an issuer's metadata (OpenID Connect Discovery 1.0, 4; RFC 8414, 3.1)."""
    base_url = issuer.rstrip("/")
    parts = urlsplit(base_url)
    rfc8414_url = parts._replace(path=_OAUTH_METADATA_PATH + parts.path).geturl()
    return list(dict.fromkeys((base_url + _OPENID_METADATA_PATH, rfc8414_url, base_url + _OAUTH_METADATA_PATH)))


async def _fetch_json(http: AsyncHttpClient, url: str, *, optional: bool = False) -> dict[str, Any]:
    """Fetch a JSON object. If `optional` is set, return an empty object for status 404.

    Raises:
        _InvalidProviderResponse, httpx.HTTPError: The response is unusable, or the request failed.
    """
    # Refuse compression, since the content could expand to a thousand times the size limit.
    headers = {"accept": "application/json, application/jwk-set+json", "accept-encoding": "identity"}
    async with http.stream("GET", url, headers=headers, follow_redirects=False) as response:
        if optional and response.status_code == 404:
            return {}
        if response.status_code != 200:
            raise _InvalidProviderResponse(f"{url} returned HTTP status {response.status_code}")
        if response.headers.get("content-encoding", "identity") != "identity":
            raise _InvalidProviderResponse(f"{url} returned a compressed response, which is not supported")
        content = bytearray()
        async for chunk in response.aiter_raw():
            content += chunk
            if len(content) > _MAX_PROVIDER_RESPONSE_BYTES:
                raise _InvalidProviderResponse(f"{url} has more than {_MAX_PROVIDER_RESPONSE_BYTES} bytes")
    try:
        document = json.loads(content)
    except (ValueError, RecursionError):
        document = None
    if not isinstance(document, dict):
        raise _InvalidProviderResponse(f"{url} is not a JSON object")
    return document


def _create_tls_context(ca_file: str) -> ssl.SSLContext:
    try:
        return client_context(ca_file)
    except ClientError as error:
        raise ConfigError(f"security.provider_ca: {error}") from error


def _is_secure_url(url_text: str) -> bool:
    try:
        url = httpx.URL(url_text)
    except httpx.InvalidURL:
        return False
    return (url.scheme == "https" and bool(url.host)) or (url.scheme == "http" and url.host in _LOOPBACK_HOSTS)


def _get_key_numbers(jwk: dict[str, Any]) -> tuple[str, ...]:
    """Return the members that make up a public key (RFC 7638, 3.2), besides its type and its curve."""
    return tuple(str(jwk.get(name)) for name in ("n", "e", "x", "y"))


def _is_key_for_algorithm(jwk: dict[str, Any], algorithm: str) -> bool:
    """Return whether a JWK may verify signatures of `algorithm`. A symmetric key never may (RFC 8725, 3.1)."""
    return (
        jwk.get("kty") == _KEY_TYPE_BY_ALGORITHM.get(algorithm)
        and jwk.get("use", "sig") == "sig"
        and jwk.get("alg", algorithm) == algorithm
        and jwk.get("crv") == _CURVE_BY_ALGORITHM.get(algorithm)
        and "d" not in jwk  # a published private key is compromised
    )
