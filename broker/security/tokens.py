"""Issuing and verification of this broker's own OAuth 2.0 access tokens, which are signed JWTs (RFC 9068)."""

from __future__ import annotations

import math
import secrets
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import jwt
from cachetools import FIFOCache

from triplewire.broker.config import SecurityConfig
from triplewire.broker.errors import RequestError
from triplewire.broker.rights import Scope
from triplewire.broker.telemetry import metrics

from .claims import (
    GENERATION_CLAIM,
    SESSION_CLAIM,
    TokenClaims,
    parse_scopes,
    require_string_claim,
    require_time_claim,
    validate_time_claims,
)
from .clients import ClientRegistry
from .jws import ACCESS_TOKEN_TYPES, Jws, invalid_token_error
from .keys import SigningKeys
from .registration import RegistrationPolicy
from .roles import Role, find_role, format_audience

_MAX_CLUSTER_CLOCK_SKEW_S = 10.0


@dataclass(frozen=True, slots=True)
class IssuedToken:
    """A newly issued access token. `expires_at` is in seconds since the epoch."""

    token: str = field(repr=False)
    jti: str
    expires_at: float
    lifetime_s: float
    scopes: frozenset[Scope]
    generation: float = 0.0


class TokenIssuer:
    """Issuer and verifier of this broker's tokens. `issuer` is the broker's URL, and `audience` the `aud` claim."""

    def __init__(
        self, signing_keys: SigningKeys, issuer: str, audience: str, wall_clock: Callable[[], float] = time.time
    ) -> None:
        self.issuer = issuer
        self._signing_keys = signing_keys
        self._audience = audience
        self._wall_clock = wall_clock

    def issue(
        self,
        client_id: str,
        scopes: frozenset[Scope],
        lifetime_s: float,
        role: Role | None = None,
        *,
        generation: float | None = None,
        session_id: str = "",
    ) -> IssuedToken:
        """Issue a signed token for a client. A token that outlives `security.token_s` may outlive its signing key.

        Without a `generation` from the `ClientRegistry`, the time of issue decides which revocations cover the token.
        A token with a `session_id` ends with that session.
        """
        # Use fractions of a second, which RFC 7519, 2 allows. Whole seconds would shorten a 5 s token by up to a
        # fifth, and leave open whether a token was issued before a revocation in the same second.
        now = math.floor(self._wall_clock() * 1000) / 1000
        expires = round(now + lifetime_s, 3)
        jti = secrets.token_urlsafe(16)
        claims = {
            "iss": self.issuer,
            "sub": client_id,
            "aud": format_audience(self._audience, role, scopes),
            "client_id": client_id,
            "iat": now,
            "nbf": now,
            "exp": expires,
            "jti": jti,
            "scope": " ".join(sorted(scope.value for scope in scopes)),
        }
        if generation is not None:
            claims[GENERATION_CLAIM] = generation
        if session_id:
            claims[SESSION_CLAIM] = session_id
        key = self._signing_keys.current_signing_key
        headers = {"kid": key.kid, "typ": "at+jwt"}
        token = jwt.encode(claims, jwt.Key.load(key.private_key, key.algorithm), headers=headers)
        return IssuedToken(token, jti, expires, lifetime_s, scopes, now if generation is None else generation)

    def verify(self, token: str) -> TokenClaims:
        """Verify that this broker issued the token for itself and that it is still valid, and return its claims.

        Raises:
            Unauthorized: The token is malformed (`invalid_request`) or invalid (`invalid_grant`).
        """
        return self.verify_jws(Jws.parse(token))

    def recognizes(self, jws: Jws) -> bool:
        """Return whether an unverified token names this issuer or one of its keys."""
        return jws.claims.get("iss") == self.issuer or self._signing_keys.find(jws.kid or "") is not None

    def verify_jws(self, jws: Jws) -> TokenClaims:
        """Verify a token that is already parsed, as `verify` does, and return its claims."""
        if jws.header.get("typ") not in ACCESS_TOKEN_TYPES:  # RFC 9068, 4
            raise invalid_token_error("the token is not an access token")
        key = self._signing_keys.find(jws.kid or "")
        if key is None:
            raise invalid_token_error("the token's signing key is unknown or has been retired")
        jws.verify(key.public_key, key.algorithm)
        return self._validate_claims(jws.claims)

    def _check_issuer(self, issuer: str) -> None:
        if issuer != self.issuer:
            raise invalid_token_error("the token is from a different issuer")

    def _validate_times(self, claims: dict[str, Any]) -> float:
        return validate_time_claims(claims, self._wall_clock())

    def _validate_claims(self, claims: dict[str, Any]) -> TokenClaims:
        self._check_issuer(require_string_claim(claims, "iss"))
        role = find_role(self._audience, require_string_claim(claims, "aud"))
        scope = claims.get("scope")
        if not isinstance(scope, str):
            raise invalid_token_error("the token's claim scope must be a string")
        scopes = parse_scopes(scope)
        if claims["aud"] != format_audience(self._audience, role, scopes):
            raise invalid_token_error("the token is for another audience")
        expires = self._validate_times(claims)
        client = require_string_claim(claims, "client_id")
        if require_string_claim(claims, "sub") != client:  # RFC 9068, 2.2: equal if no user is involved
            raise invalid_token_error("the token's claims sub and client_id differ")
        if (
            require_time_claim(claims, "nbf") < require_time_claim(claims, "iat")
            or require_time_claim(claims, "iat") > expires
        ):
            raise invalid_token_error("the token's claim iat is later than its nbf or exp")
        return TokenClaims(
            self.issuer,
            client_id=client,
            scopes=scopes,
            jti=require_string_claim(claims, "jti"),
            issued_at=require_time_claim(claims, "iat"),
            expires_at=expires,
            role=role,
            generation=require_time_claim(claims, GENERATION_CLAIM) if GENERATION_CLAIM in claims else None,
            session_id=require_string_claim(claims, SESSION_CLAIM) if SESSION_CLAIM in claims else "",
        )


class ClusterTokenIssuer(TokenIssuer):
    """A `TokenIssuer` that also accepts the tokens of the other brokers that have its signing keys."""

    def _check_issuer(self, issuer: str) -> None:
        """Accept any issuer, because each broker may use its own URL. The signature shows that it is one of them."""

    def _validate_times(self, claims: dict[str, Any]) -> float:
        """Accept a new token from a broker whose clock is ahead, without extending its lifetime."""
        now = self._wall_clock()
        validate_time_claims(claims, now, _MAX_CLUSTER_CLOCK_SKEW_S)
        return validate_time_claims({"exp": claims["exp"]}, now)


@dataclass(frozen=True, slots=True)
class TokenGrantResult:
    """A granted token and its remaining lifetime in whole seconds (RFC 6749, 5.1)."""

    issued_token: IssuedToken
    expires_in: int


class TokenGranter:
    """The policy that decides whether an authenticated client gets a new token, its still valid one, or a refusal.

    Use it from one thread at a time. The previous tokens are forgotten at a restart.
    """

    def __init__(
        self,
        config: SecurityConfig,
        registration_policy: RegistrationPolicy,
        token_issuer: TokenIssuer,
        clients: ClientRegistry,
        wall_clock: Callable[[], float] = time.time,
    ) -> None:
        """Read the settings `token_while_valid` and `token_cache_size`.

        `wall_clock` returns seconds since the epoch.
        """
        self._reissue_policy = config.token_while_valid
        self._registration_policy = registration_policy
        self._token_issuer = token_issuer
        self._clients = clients
        self._wall_clock = wall_clock
        self._last_token_by_client: FIFOCache[str, IssuedToken] = FIFOCache(config.token_cache_size)

    def grant(self, client_id: str, requested_scopes: frozenset[Scope] | None = None) -> TokenGrantResult:
        """Return a token with those requested scopes that the client may have. By default, it gets all allowed scopes.

        Raises:
            RequestError: No requested scope is allowed (`invalid_scope`), or the client still has a valid
                token (`invalid_grant`).
        """
        permitted = self._registration_policy.allowed_scopes(client_id)
        if not permitted:
            raise RequestError(
                f"the client {client_id!r} is not allowed any scope: check the spelling of its name, or give it "
                "scopes in a section [clients.NAME] of the permissions file",
                code="invalid_scope",
            )
        scopes = permitted if requested_scopes is None else permitted & requested_scopes
        if not scopes:
            raise RequestError("the client is not allowed any of the requested scopes", code="invalid_scope")
        last_token = None if self._reissue_policy == "new" else self._find_still_valid_previous_token(client_id)
        if last_token is not None:
            if self._reissue_policy == "refuse":
                raise RequestError(
                    "the client has a token that is still valid (security.token_while_valid)",
                    code="invalid_grant",
                )
            if last_token.scopes == scopes:
                return TokenGrantResult(last_token, int(last_token.expires_at - self._wall_clock()))
        return self._issue_new_token(client_id, scopes)

    def _issue_new_token(self, client_id: str, scopes: frozenset[Scope]) -> TokenGrantResult:
        lifetime_s = self._registration_policy.token_lifetime_s(client_id)
        issued = self._token_issuer.issue(
            client_id, scopes, lifetime_s, generation=self._clients.get_token_generation(client_id)
        )
        metrics.TOKENS_ISSUED.inc()
        if self._reissue_policy != "new" and self._last_token_by_client.maxsize > 0:
            self._last_token_by_client[client_id] = issued
        return TokenGrantResult(issued, int(lifetime_s))

    def _find_still_valid_previous_token(self, client_id: str) -> IssuedToken | None:
        """Return the client's previous token if it is valid for at least another second, or else None."""
        last_token = self._last_token_by_client.get(client_id)
        if last_token is None:
            return None
        revoked = self._clients.is_revoked(client_id, last_token.jti, last_token.generation)
        now = self._wall_clock()
        # After the clock went back, the token is not yet valid.
        if not revoked and round(last_token.expires_at - last_token.lifetime_s, 3) <= now <= last_token.expires_at - 1:
            return last_token
        del self._last_token_by_client[client_id]
        return None
