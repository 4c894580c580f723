"""The IRIs that stand for the callers of named updates. They are stored in the data, so they must never change.

| caller | IRI, after `urn:triplewire:user:` |
|---|---|
| a registered client | `client:NAME` |
| an invited person | `person:NAME` |
| a user of an identity provider | `provider:NAME@ISSUER` |
| a user of a host application | `application:NAME` |
| the holder of `owner.json` | `owner` |
| anyone, while no login is required | `anonymous` |

The name and the issuer are percent-encoded. A follower gives its leader's clients the IRIs that they have at the
leader. Its own clients and people are other users, so their IRIs end with the follower's `@ISSUER`.
"""

from __future__ import annotations

from functools import lru_cache
from urllib.parse import quote

from triplewire.broker.config import Config
from triplewire.broker.rights import GRANTED_USER_PREFIX, OWNER_CLIENT_ID, Access, Scope, qualify_client_id
from triplewire.broker.security.provider_kind import ProviderKind, find_provider_kind

_NAMESPACE = "urn:triplewire:user:"
_MAX_CACHED_CALLERS = 4096


class CallerNames:
    """The mapping from a broker's logins to IRIs."""

    def __init__(self, config: Config) -> None:
        self._provider = config.security.provider
        self._provider_kind = find_provider_kind(config)
        self._is_secondary_issuer = bool(config.follow.url) or self._provider_kind is ProviderKind.BROKER
        self._has_unique_issuer = bool(config.security.issuer)  # all brokers have the same default
        self._build_iri_cached = lru_cache(_MAX_CACHED_CALLERS)(self._build_iri)

    def find_iri(self, access: Access) -> str | None:
        """Return the IRI of a caller, or None if the broker cannot tell that caller from others."""
        if access.is_anonymous:
            return None
        if access.client_id:
            return self._build_iri_cached(access.client_id, access.issuer, access.is_invited)
        may_write_any_name = Scope.UPDATE in access.scopes and access.rights.writable_graphs is None
        return f"{_NAMESPACE}anonymous" if may_write_any_name else None

    def _build_iri(self, client_id: str, issuer: str, is_invited: bool) -> str | None:
        if not issuer and client_id == OWNER_CLIENT_ID:
            return f"{_NAMESPACE}owner"
        if not issuer and client_id.startswith(GRANTED_USER_PREFIX):
            return _format_iri("application", client_id.removeprefix(GRANTED_USER_PREFIX))
        is_from_provider = bool(issuer) and issuer == self._provider
        name = client_id
        if self._provider_kind.qualifies_client_id(is_provider_token=is_from_provider):
            name = client_id.removesuffix(qualify_client_id("", issuer))
        if is_from_provider:
            if self._provider_kind is ProviderKind.BROKER:
                return _format_iri("client", name)
            return _format_iri("provider", name, issuer)
        kind = "person" if is_invited else "client"
        if not self._is_secondary_issuer:
            return _format_iri(kind, name)
        return _format_iri(kind, name, issuer) if self._has_unique_issuer else None


def _format_iri(kind: str, name: str, issuer: str = "") -> str:
    iri = f"{_NAMESPACE}{kind}:{quote(name, safe='', errors='surrogatepass')}"
    return f"{iri}@{quote(issuer, safe='')}" if issuer else iri
