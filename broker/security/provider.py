"""Verifies the tokens of an external identity provider (OpenID Connect), by the public keys that it fetches there."""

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
from triplewire.broker.errors import ConfigError, Overloaded
from triplewire.broker.rights import Scope

from .claims import Claims, check_times, moment, named_scopes, text
from .jws import ACCESS_TOKEN, Jws, refused

_log = logging.getLogger("triplewire.broker.security")

# RFC 9068, 4 wants at+jwt; most providers still write JWT, or nothing.  A logout token, say, is neither.
_TYPES = ACCESS_TOKEN | {"jwt", ""}
# As Keycloak says it in the claims, where the header has JWT.
_OTHER_USES = frozenset({"ID", "Refresh", "Offline"})
_CLIENT = ("client_id", "azp", "sub")  # RFC 9068, 2.2; OpenID Connect Core, 2
_SCOPE = ("scope", "scp")  # RFC 8693, 4.2; and as some providers have it

_DOCUMENT_BYTES = 512 * 1024  # the largest known JWK Sets, with certificates, have a tenth of it
_MOST_KEYS = 100
_PAUSE_S = 5.0  # between two fetches
_AWAY_S = 3600.0  # for so long the keys of a provider that is away are used
_LOOPBACK = frozenset({"localhost", "127.0.0.1", "::1"})
_OPENID = "/.well-known/openid-configuration"
_OAUTH = "/.well-known/oauth-authorization-server"
_KINDS = {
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
_CURVES = {"ES256": "P-256", "ES384": "P-384", "ES512": "P-521", "EdDSA": "Ed25519"}


class Provider:
    """The provider at security.provider: who is a client here is its word."""

    def __init__(
        self,
        config: SecurityConfig,
        now: Callable[[], float] = time.time,
        keys: ProviderKeys | None = None,
    ) -> None:
        """Raises ConfigError where the settings can't be."""
        self.issuer = config.provider
        self.cache_s = config.provider_cache_s
        self._config = config
        self._now = now
        self._keys = keys or ProviderKeys(config)
        self._audience = config.provider_audience or config.audience

    async def judge(self, jws: Jws) -> Claims:
        """What the token says, once it is sure that the provider made it, for this broker, and that it is still good.

        Raises:
            Unauthorized: it is not a good one; invalid_grant.
            Overloaded: its key is not known, and the provider is away.
        """
        if str(jws.header.get("typ", "")).lower() not in _TYPES:
            raise refused("the token is not an access token")
        if jws.algorithm not in self._config.provider_algorithms:
            raise refused("the token is signed by an algorithm that is not taken from the provider")
        self._read(jws.claims)  # before a key is fetched for it: most that is wrong costs nobody anything
        key = await self._keys.find(jws.kid, jws.algorithm)
        if key is None:
            raise refused("the token's key is not one of the provider's")
        jws.verify(key.key, jws.algorithm)
        return self._read(jws.claims)

    def _read(self, claims: dict[str, Any]) -> Claims:
        if text(claims, "iss") != self.issuer:
            raise refused("the token is another issuer's")
        if claims.get("token_use", "access") != "access" or claims.get("typ") in _OTHER_USES:
            raise refused("the token is not an access token")
        # Amazon Cognito's access tokens have no audience, but the client that they were made for
        audiences = claims.get("client_id") if _is_cognito(claims) else claims.get("aud")
        if audiences != self._audience and not (isinstance(audiences, list) and self._audience in audiences):
            raise refused("the token is for another audience")
        expires = check_times(claims, self._now(), self._config.provider_leeway_s)
        return Claims(
            self.issuer,
            self._client(claims),
            _scopes(claims),
            text(claims, "jti") if "jti" in claims else "",
            moment(claims, "iat") if "iat" in claims else 0.0,
            expires,
            self._groups(claims),
        )

    def _client(self, claims: Mapping[str, Any]) -> str:
        if self._config.provider_client_claim:
            name = _found(claims, self._config.provider_client_claim)
            if not isinstance(name, str) or not name:
                raise refused("the token lacks the claim that names the client")
            return name
        for claim in _CLIENT:
            if claim in claims:
                return text(claims, claim)
        raise refused("the token names no client: it has neither client_id nor azp nor sub")

    def _groups(self, claims: Mapping[str, Any]) -> tuple[str, ...]:
        groups = _found(claims, self._config.provider_groups_claim)
        return () if groups is None else _names(groups, "the claim of groups")


def _is_cognito(claims: Mapping[str, Any]) -> bool:
    return "aud" not in claims and claims.get("token_use") == "access"


def _found(claims: Mapping[str, Any], name: str) -> Any:
    """A claim, or where there is none of that name, the one that it leads to: realm_access.roles."""
    if name in claims:
        return claims[name]
    value: Any = claims
    for part in name.split("."):
        if not isinstance(value, dict):
            return None
        value = value.get(part)
    return value


def _names(value: Any, what: str) -> tuple[str, ...]:
    if isinstance(value, str):
        return tuple(value.split())
    if isinstance(value, list) and all(isinstance(part, str) for part in value):
        return tuple(value)
    raise refused(f"{what} in the token is no list of texts")


def _scopes(claims: Mapping[str, Any]) -> frozenset[Scope] | None:
    """Those of ours; None where it names none: to a provider that knows nothing of them, permissions decide alone."""
    names = [
        name for claim in _SCOPE if claim in claims for name in _names(claims[claim], "the claim of scopes")
    ]
    return named_scopes(" ".join(names)) or None


class _Unusable(Exception):
    """What the provider answered can't be used; says why."""


class ProviderKeys:
    """The provider's public keys: OpenID Connect Discovery 1.0, and the JWK Set that it leads to.

    Fetched when the first token comes, and again when they are older than security.provider_cache_s, without anybody
    waiting for it; and while a token waits, when it names a key that is not among them, which is how a provider's new key
    is met.  Between two fetches are at least some seconds, whatever tokens name.  While the provider is away its keys are
    used for an hour more.

    What is fetched is bounded in size and time, comes by HTTPS (or from this machine), and no redirect is followed: keys
    are worth as much as the place that they come from.

    On the event loop only; `now` gives seconds by any clock.
    """

    def __init__(self, config: SecurityConfig, now: Callable[[], float] = time.monotonic) -> None:
        """Raises ConfigError where an address is none to trust, or an algorithm has no public keys, or provider_ca none."""
        for setting in ("provider", "provider_jwks"):
            if (url := getattr(config, setting)) and not _is_trusted(url):
                raise ConfigError(f"security.{setting} must be an https: URL, not {url!r}")
        for algorithm in config.provider_algorithms:
            if algorithm not in _KINDS:
                raise ConfigError(
                    f"security.provider_algorithms: {algorithm!r} is not among {', '.join(_KINDS)}"
                )
        self._config = config
        self._now = now
        self._tls = _trust(config.provider_ca)  # once: that takes longer than a fetch
        self._keys: list[dict[str, Any]] = []
        self._fetched = self._tried = self._looked = -math.inf
        self._fetching: asyncio.Task[None] | None = None

    async def find(self, kid: str | None, algorithm: str) -> PyJWK | None:
        """The key of that name for that algorithm, or where a token names none, the one there is for it.

        Raises:
            Overloaded: it is not known, and the provider is away.
        """
        found = self._among(kid, algorithm)
        age = self._now() - self._fetched
        if found is not None and age <= self._config.provider_cache_s + _AWAY_S:
            if age > self._config.provider_cache_s:
                self._fetch()
            return found
        if (fetching := self._fetch(unknown=True)) is not None:
            await asyncio.shield(fetching)  # others wait for it, too
        if self._fetched < self._tried:
            raise Overloaded("the identity provider that judges this token can't be reached")
        return self._among(kid, algorithm)

    def _among(self, kid: str | None, algorithm: str) -> PyJWK | None:
        found = [jwk for jwk in self._keys if kid in {None, jwk.get("kid")} and _is_for(jwk, algorithm)]
        if len(found) != 1:  # of two with one name, neither
            return None
        try:
            return PyJWK(found[0], algorithm)
        except (PyJWTError, ValueError):
            _log.warning("a key of the identity provider is not what it says it is")
            return None

    def _fetch(self, *, unknown: bool = False) -> asyncio.Task[None] | None:
        """The fetch that is under way, or a new one; none where the last was a moment ago.

        A key that is `unknown` may be newer than that: then there is one more, and no other for who makes names up.
        """
        if self._fetching is not None:
            return self._fetching
        is_newer = unknown and self._fetched == self._tried
        if self._now() - (self._looked if is_newer else self._tried) < _PAUSE_S:
            return None
        if self._keys:
            self._looked = self._now()
        self._fetching = asyncio.get_running_loop().create_task(self._refresh())
        return self._fetching

    async def _refresh(self) -> None:
        """Never raises: what went wrong is logged, and the keys are as old as they were."""
        tried = self._now()
        try:
            async with asyncio.timeout(self._config.provider_timeout_s):
                keys = await self._ask()
        except (httpx.HTTPError, httpx.InvalidURL, OSError, _Unusable) as error:
            _log.warning(
                "the identity provider's keys could not be fetched: %s", str(error) or type(error).__name__
            )
            self._tried = self._now()
        else:
            self._keys = keys
            self._fetched = self._tried = tried
        finally:
            self._fetching = None

    async def _ask(self) -> list[dict[str, Any]]:
        # A client for each fetch: one every five minutes would find its connection closed.
        async with httpx.AsyncClient(verify=self._tls, timeout=self._config.provider_timeout_s) as http:
            url = self._config.provider_jwks or await self._discover(http)
            keys = (await _document(http, url)).get("keys")
        if not isinstance(keys, list) or not all(isinstance(key, dict) for key in keys):
            raise _Unusable(f"{url} is no JWK Set")
        if len(keys) > _MOST_KEYS:
            raise _Unusable(f"{url} has more than {_MOST_KEYS} keys")
        return keys

    async def _discover(self, http: httpx.AsyncClient) -> str:
        issuer = self._config.provider
        places = _places(issuer)
        for place in places:
            document = await _document(http, place, optional=place != places[-1])
            if document:
                break
        if document.get("issuer") != issuer:  # OpenID Connect Discovery 1.0, 4.3: the very same
            raise _Unusable(f"what is at {issuer} says that it is another issuer")
        url = document.get("jwks_uri")
        if not isinstance(url, str) or not _is_trusted(url):
            raise _Unusable(f"{issuer} has no jwks_uri of https:")
        return url


def _places(issuer: str) -> list[str]:
    """Where its metadata can be: behind its path (OpenID Connect Discovery 1.0, 4), or before that (RFC 8414, 3.1)."""
    behind = issuer.rstrip("/")
    parts = urlsplit(behind)
    before = parts._replace(path=_OAUTH + parts.path).geturl()
    return list(dict.fromkeys((behind + _OPENID, before, behind + _OAUTH)))


async def _document(http: httpx.AsyncClient, url: str, *, optional: bool = False) -> dict[str, Any]:
    """A JSON object; an empty one for a 404 where it is `optional`.  Raises _Unusable, or what httpx raises."""
    # Not compressed: what is inflated could be a thousand times what was counted.
    headers = {"accept": "application/json", "accept-encoding": "identity"}
    async with http.stream("GET", url, headers=headers, follow_redirects=False) as response:
        if optional and response.status_code == 404:
            return {}
        if response.status_code != 200:
            raise _Unusable(f"{url} answers {response.status_code}")
        if response.headers.get("content-encoding", "identity") != "identity":
            raise _Unusable(f"{url} is compressed")
        content = bytearray()
        async for chunk in response.aiter_raw():
            content += chunk
            if len(content) > _DOCUMENT_BYTES:
                raise _Unusable(f"{url} has more than {_DOCUMENT_BYTES} bytes")
    try:
        document = json.loads(content)
    except (ValueError, RecursionError):
        document = None
    if not isinstance(document, dict):
        raise _Unusable(f"{url} is no JSON object")
    return document


def _trust(ca_file: str) -> ssl.SSLContext:
    try:
        return ssl.create_default_context(cafile=ca_file) if ca_file else httpx.create_ssl_context()
    except (OSError, ssl.SSLError) as error:
        raise ConfigError(f"security.provider_ca: {ca_file}: {error}") from error


def _is_trusted(text: str) -> bool:
    try:
        url = httpx.URL(text)
    except httpx.InvalidURL:
        return False
    return (url.scheme == "https" and bool(url.host)) or (url.scheme == "http" and url.host in _LOOPBACK)


def _is_for(jwk: dict[str, Any], algorithm: str) -> bool:
    """Whether a key may verify what is signed by the algorithm; no secret ever may (RFC 8725, 3.1)."""
    return (
        jwk.get("kty") == _KINDS.get(algorithm)
        and jwk.get("use", "sig") == "sig"
        and jwk.get("alg", algorithm) == algorithm
        and jwk.get("crv") == _CURVES.get(algorithm)
        and "d" not in jwk  # a private key that was published has no secret left
    )
