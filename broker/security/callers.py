"""The IRIs that identify callers, and name their own graphs. They are stored in the data, so they must never change.

| caller | IRI, after `urn:triplewire:user:` |
|---|---|
| a registered client | `client:NAME` |
| an invited person | `person:NAME` |
| a user of an identity provider | `provider:SUB@ISSUER` |
| a user of a host application | `application:NAME` |
| the holder of `owner.json` | `key:owner` |
| anyone, while no login is required | `anonymous` |

Names, subjects and issuers are percent-encoded. A follower gives its leader's clients the IRIs that they have at the
leader. The follower's own clients, people and owner are different users, so their IRIs end with its `@ISSUER`.
"""

from __future__ import annotations

from functools import lru_cache
from urllib.parse import quote

from triplewire.broker.config import Config
from triplewire.broker.errors import Forbidden
from triplewire.broker.rights import (
    CALLER_NAMESPACE,
    GRANTED_USER_PREFIX,
    OWNER_CLIENT_ID,
    Access,
    Scope,
    qualify_client_id,
)

from .provider_kind import ProviderKind, find_provider_kind

_ANONYMOUS_NAME = "anonymous"
_MAX_CACHED_CALLERS = 4096


class CallerIris:
    """The mapping from a broker's logins to IRIs."""

    def __init__(self, config: Config) -> None:
        security = config.security
        self._provider = security.provider
        self._provider_kind = find_provider_kind(config)
        is_provider_the_leader = bool(config.follow.url) and self._provider.rstrip("/") == config.follow.url.rstrip("/")
        self._is_provider_a_broker = is_provider_the_leader or self._provider_kind is ProviderKind.BROKER
        self._is_secondary_issuer = bool(config.follow.url) or self._is_provider_a_broker
        self._own_issuer = security.issuer  # only an explicit setting, because all brokers share the default
        self._build_iri_cached = lru_cache(_MAX_CACHED_CALLERS)(self._build_iri)

    def identify(self, access: Access) -> str:
        """Return the IRI of a caller. Raise `Forbidden` if the broker cannot tell that caller from others."""
        if access.client_id and not access.is_anonymous:
            return self._build_iri_cached(access.client_id, access.issuer, access.subject, access.is_invited)
        _require_open_broker(access)
        return CALLER_NAMESPACE + _ANONYMOUS_NAME

    def find(self, access: Access) -> str | None:
        """Return the IRI of a caller, or None if the broker cannot tell that caller from others."""
        try:
            return self.identify(access)
        except Forbidden:
            return None

    def is_identity_provider(self, issuer: str) -> bool:
        """Return whether an issuer is an identity provider, whose users only the claim `sub` tells apart.

        Another broker does not count as one, because each of its clients has its own name.
        """
        return bool(issuer) and issuer == self._provider and not self._is_provider_a_broker

    def _build_iri(self, client_id: str, issuer: str, subject: str, is_invited: bool) -> str:
        if not issuer and client_id.startswith(GRANTED_USER_PREFIX):
            return format_granted_user_iri(client_id.removeprefix(GRANTED_USER_PREFIX))
        if self.is_identity_provider(issuer):
            # The client's name may be that of an application, which all its users share (RFC 9068, 2.2).
            if not subject:
                raise _build_unknown_caller_error("the token needs the claim sub")
            return _format_iri("provider", subject, issuer)
        is_from_provider = bool(issuer) and issuer == self._provider
        name = client_id
        if self._provider_kind.qualifies_client_id(is_provider_token=is_from_provider):
            name = client_id.removesuffix(qualify_client_id("", issuer))
        kind = "person" if is_invited else "client"
        if not issuer and client_id == OWNER_CLIENT_ID:
            kind, name = "key", "owner"
        if is_from_provider or not self._is_secondary_issuer:
            return _format_iri(kind, name)
        if not self._own_issuer:
            raise _build_unknown_caller_error("log in at the leader, or give this follower its own security.issuer")
        return _format_iri(kind, name, self._own_issuer)


def format_granted_user_iri(user: str) -> str:
    """Return the IRI of a host application's user."""
    return _format_iri("application", user)


def get_caller_name(access: Access) -> str:
    """Return the name under which a caller has logged in. Raise `Forbidden` if the caller needs a login."""
    if not access.client_id or access.is_anonymous:
        _require_open_broker(access)
        return _ANONYMOUS_NAME
    if access.issuer:
        return access.name
    return "owner" if access.client_id == OWNER_CLIENT_ID else access.client_id.removeprefix(GRANTED_USER_PREFIX)


def _require_open_broker(access: Access) -> None:
    """Raise `Forbidden` unless a caller without a login may write everything anyway."""
    may_write_all_graphs = Scope.UPDATE in access.scopes and access.rights.writable_graphs is None
    if access.is_anonymous or not may_write_all_graphs:
        raise _build_unknown_caller_error("it needs a login")


def _build_unknown_caller_error(remedy: str) -> Forbidden:
    return Forbidden(f"the update records its caller, so {remedy}")


def _format_iri(kind: str, name: str, issuer: str = "") -> str:
    iri = f"{CALLER_NAMESPACE}{kind}:{quote(name, safe='', errors='surrogatepass')}"
    return f"{iri}@{quote(issuer, safe='')}" if issuer else iri
