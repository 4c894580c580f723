"""Authentication of bearer tokens from this broker or an identity provider, with a cache.

A token is verified once, and its claims are cached. Its access is computed from the claims, the permissions and the
revocations. A generation counter increases when permissions or revocations change, which makes the access be
recomputed. So `get_cached_token_access`, which runs for every request, costs one hash, one lookup and two comparisons.
"""

from __future__ import annotations

import hmac
import logging
import time
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from triplewire.broker.errors import ConfigError, Forbidden, Unauthorized
from triplewire.broker.model.derived_graphs import SourceSelections
from triplewire.broker.model.key_owners import compute_user_tag, format_key_owner
from triplewire.broker.rights import NO_RIGHTS, OWNER_CLIENT_ID, Access, Scope, hash_token, qualify_client_id

from .anonymous import BEARER_CHALLENGE, AnonymousAccess, format_anonymous_client_id
from .authority import RevocationList
from .callers import CallerIris
from .change_notifier import ChangeNotifier
from .claims import TokenClaims
from .jws import MAX_TOKEN_CHARS, Jws, invalid_token_error, quote_public_value, unknown_issuer_error
from .permissions import Permissions
from .tokens import TokenIssuer

if TYPE_CHECKING:
    from .provider import IdentityProvider

_log = logging.getLogger("triplewire.broker.security")

_OWNER_ACCESS = Access(OWNER_CLIENT_ID)


@dataclass(frozen=True, slots=True)
class TokenAccess(Access):
    """A client's permissions together with its token's claims, from which they can be recomputed after a change.

    Only this module creates instances.
    """

    claims: TokenClaims | None = None
    is_from_provider: bool = False
    user_tag: str = ""

    @property
    def key_owner(self) -> str:
        """The owner of the idempotency keys, which differs for each user of an identity provider."""
        return format_key_owner(self.client_id, self.user_tag)

    def require_scope(self, scope: Scope) -> None:
        """Raise `Forbidden` if the client lacks `scope`. For a provider's token, the error names the cause."""
        if scope in self.scopes:
            return
        description = f"this client has no scope {scope.value}"
        if self.is_from_provider and self.claims is not None:
            if self.claims.scopes is not None and scope not in self.claims.scopes:
                description += ": its token is limited to other scopes"
            else:
                description += f" in the permissions file; {_describe_groups(self.claims)}"
        raise Forbidden(description, code="insufficient_scope")


def _describe_groups(claims: TokenClaims) -> str:
    if claims.are_groups_withheld:
        return "the identity provider left the groups out of its token, probably because there are too many"
    if not claims.groups:
        return "its token has no groups (see security.provider_groups_claim)"
    return f"its token has the groups {quote_public_value(claims.groups)}"


@dataclass(slots=True)
class _CachedToken:
    granted_access: Access
    claims: TokenClaims
    valid_until: float  # when the token must be verified again, in seconds since the epoch
    permissions_version: int


class TokenAuthority:
    """The verifier of bearer tokens, which maps each to its client's permissions and caches the result.

    It caches up to `max_cached_tokens` tokens.

    A provider's tokens are cached for as long as its keys. If `local_token_issuer` is None, only the provider's tokens
    are valid. Without `callers`, as at a server that has no dataset, no client has a graph of its own.
    """

    def __init__(
        self,
        local_token_issuer: TokenIssuer | None,
        permissions: Permissions,
        revocations: RevocationList,
        identity_provider: IdentityProvider | None = None,
        *,
        callers: CallerIris | None = None,
        max_cached_tokens: int = 10_000,
        wall_clock: Callable[[], float] = time.time,
    ) -> None:
        """Accept tokens from the `local_token_issuer` of this broker, from an external `identity_provider`, or both.

        Raises:
            ConfigError: There is no token issuer at all, or the provider has the same issuer name as this broker.
        """
        if identity_provider is None and local_token_issuer is None:
            raise ConfigError("security.provider: required, because this broker issues no tokens")
        if (
            identity_provider is not None
            and local_token_issuer is not None
            and identity_provider.issuer == local_token_issuer.issuer
        ):
            raise ConfigError("security.issuer and security.provider must differ")
        self._local_token_issuer = local_token_issuer
        self._permissions = permissions
        self._revocations = revocations
        self._identity_provider = identity_provider
        self._callers = callers
        self._max_cached_tokens = max_cached_tokens
        self._wall_clock = wall_clock
        self._permissions_version = 0
        self._token_cache: OrderedDict[bytes, _CachedToken] = OrderedDict()
        self._permission_change_notifier = ChangeNotifier("permissions and revocations")
        self._owner_key_hash = b""

    def accept_owner_key(self, key: str) -> None:
        """Accept the key from `owner.json` as a token with all rights, whatever the permissions say."""
        self._owner_key_hash = hash_token(key)

    def get_cached_token_access(self, token: str) -> Access | None:
        """Return the permissions of a token that was verified earlier and is still valid, or None."""
        if len(token) > MAX_TOKEN_CHARS:
            return None
        key = hash_token(token)
        entry = self._token_cache.get(key)
        if entry is None:
            return _OWNER_ACCESS if hmac.compare_digest(key, self._owner_key_hash) else None
        if entry.valid_until <= self._wall_clock():
            del self._token_cache[key]
            return None
        if entry.permissions_version != self._permissions_version and not self._recompute_cached_access(key, entry):
            return None
        self._token_cache.move_to_end(key)
        return entry.granted_access

    async def verify_token(self, token: str | None) -> Access:
        """Verify a bearer token, and cache and return the permissions that it grants.

        Raises:
            Unauthorized: The token is missing, invalid, expired or revoked.
            Overloaded: The provider's keys are not cached, and the provider is unreachable.
        """
        if not token:
            description = "no token: send Authorization: Bearer"
            raise Unauthorized(description, code="invalid_request", www_authenticate_challenge=BEARER_CHALLENGE)
        if (cached := self.get_cached_token_access(token)) is not None:
            return cached
        jws = Jws.parse(token)
        # The unverified claim only selects the verifier, and each verifier checks the issuer itself.
        if self._identity_provider is not None and jws.claims.get("iss") == self._identity_provider.issuer:
            claims = await self._identity_provider.verify_jws(jws)
            valid_until = min(claims.expires_at, self._wall_clock() + self._identity_provider.cache_lifetime_s)
        elif self._local_token_issuer is not None and self._local_token_issuer.recognizes(jws):
            claims = self._local_token_issuer.verify_jws(jws)
            valid_until = claims.expires_at
        else:
            raise unknown_issuer_error(jws.claims.get("iss"))
        return self._cache_token(token, claims, valid_until)

    def get_anonymous_access(self, address: str | None) -> Access | None:
        """Return the permissions of a caller at `address` that has sent no login, or None if it needs one."""
        permissions = self._permissions.anonymous_scopes_and_rights
        return None if permissions is None else AnonymousAccess(format_anonymous_client_id(address), *permissions)

    def revalidate_access(self, access: Access) -> Access | None:
        """Return the current permissions for the token behind `access`, or None if it has expired or was revoked.

        The result is also None if this class did not verify the token.
        """
        if access is _OWNER_ACCESS:
            return access
        if access.is_anonymous:  # no token could renew it, so it loses its scopes instead of expiring
            scopes, rights = self._permissions.anonymous_scopes_and_rights or (frozenset(), NO_RIGHTS)
            return AnonymousAccess(access.client_id, scopes, rights)
        if not isinstance(access, TokenAccess) or access.claims is None:
            return None
        if access.expires_at <= self._wall_clock() or self._is_revoked(access.claims):
            return None
        return self.compute_access(access.claims)

    def add_permission_change_listener(self, changed: Callable[[], None]) -> Callable[[], None]:
        """Register a callback for revocations and permission changes, and return a function that unregisters it."""
        return self._permission_change_notifier.add_listener(changed)

    def notify_permissions_changed(self) -> None:
        """Mark the cached permissions of all tokens as stale and call the listeners, after a revocation or a reload."""
        self._permissions_version += 1
        self._permission_change_notifier.notify()

    def reload_permissions(self) -> bool:
        """Reload the permissions file, and return whether that succeeded."""
        if not self._permissions.reload():
            return False
        self.notify_permissions_changed()
        return True

    def set_source_graphs(self, source_graphs: SourceSelections) -> None:
        """Let the right to read a derived graph follow from new settings of inference and validation."""
        self._permissions.set_source_graphs(source_graphs)
        self.notify_permissions_changed()

    def protect_own_graphs(self) -> None:
        """Keep the roles without a group out of users' own graphs from now on."""
        if not self._permissions.has_own_graphs:
            self._permissions.has_own_graphs = True
            self.notify_permissions_changed()

    def _recompute_cached_access(self, key: bytes, entry: _CachedToken) -> bool:
        if self._is_revoked(entry.claims):
            del self._token_cache[key]
            return False
        entry.granted_access = self.compute_access(entry.claims)
        entry.permissions_version = self._permissions_version
        return True

    def _cache_token(self, token: str, claims: TokenClaims, valid_until: float) -> Access:
        if self._is_revoked(claims):
            raise invalid_token_error("the token was revoked")
        access = self.compute_access(claims)
        if access.is_from_provider and not access.scopes:
            _log.info("%r has no rights; %s", access.name, _describe_groups(claims))
        if self._max_cached_tokens:
            self._token_cache[hash_token(token)] = _CachedToken(access, claims, valid_until, self._permissions_version)
            if len(self._token_cache) > self._max_cached_tokens:
                self._token_cache.popitem(last=False)
        return access

    def _is_from_provider(self, claims: TokenClaims) -> bool:
        return self._local_token_issuer is None or claims.issuer != self._local_token_issuer.issuer

    def _is_revoked(self, claims: TokenClaims) -> bool:
        client_id = claims.client_id
        if self._is_from_provider(claims):  # the revoked clients are this broker's own
            client_id = qualify_client_id(client_id, claims.issuer)
        generation = claims.issued_at if claims.generation is None else claims.generation
        if claims.session_id and self._revocations.is_revoked(client_id, claims.session_id, generation):
            return True
        return self._revocations.is_revoked(client_id, claims.jti, generation)

    def compute_access(self, claims: TokenClaims) -> TokenAccess:
        """Return what the current permissions allow the client of verified `claims`."""
        is_from_provider = self._is_from_provider(claims)
        if claims.role is not None:
            allowed_scopes, rights = self._permissions.get_role_scopes_and_rights(claims.role)
        else:
            allowed_scopes, rights = self._permissions.get_client_scopes_and_rights(
                claims.client_id, claims.groups, provider=is_from_provider
            )
        scopes = allowed_scopes if claims.scopes is None else allowed_scopes & claims.scopes
        may_change_data = claims.scopes is None or not claims.scopes.isdisjoint({Scope.UPDATE, Scope.RUN})
        if not may_change_data and rights.may_run_any:
            rights = replace(rights, runnable_updates=frozenset())
        client_id = claims.client_id
        # A tracker or relay has one issuer, and the stream registry lists publishers by their plain names.
        if self._local_token_issuer is not None and self._permissions.provider_kind.qualifies_client_id(
            is_provider_token=is_from_provider
        ):
            client_id = qualify_client_id(client_id, claims.issuer)
        user_tag = ""
        if claims.subject and self._callers is not None and self._callers.is_identity_provider(claims.issuer):
            user_tag = compute_user_tag(claims.subject)
        access = TokenAccess(
            client_id,
            scopes,
            rights,
            expires_at=claims.expires_at,
            issuer=claims.issuer,
            groups=claims.groups,
            is_invited=claims.role is not None,
            subject=claims.subject,
            claims=claims,
            is_from_provider=is_from_provider,
            user_tag=user_tag,
        )
        if not rights.has_own_graph:
            return access
        caller_iri = None if self._callers is None else self._callers.find(access)
        return replace(access, rights=self._permissions.resolve_own_graph(rights, caller_iri))
