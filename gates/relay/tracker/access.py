"""Authorization at a tracker, based on access tokens, the permissions file and the stream registry.

| client                                              | may                                                 |
|-----------------------------------------------------|-----------------------------------------------------|
| has scope `subscribe` and may consume stream S      | run a node in S, be redirected, see S's overlay     |
| also has scope `publish`, may publish in S, and is  | get certificates for its chains in S                |
| listed as a publisher in the registry               |                                                     |
| has scope `admin`                                   | see all overlays, the metrics and the state         |
| any client                                          | get the web page, the public keys and basic health  |

A tracker issues no access tokens. It validates them as a broker with `security.provider` does, by the issuer's keys,
the audience and the times. It does not ask the issuer about each token, so a revoked token stays valid here until it
expires. Changes to the permissions and the registry apply at once. A node ID belongs to its client for as long as the
node is alive.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING

from triplewire.broker.config import SecurityConfig
from triplewire.broker.errors import ConfigError, Forbidden
from triplewire.broker.rights import Access, Scope
from triplewire.broker.security.authority import AllowAllAuthority, Authority, authenticate
from triplewire.broker.security.permissions import Permissions
from triplewire.broker.security.provider import IdentityProvider
from triplewire.broker.security.provider_kind import ProviderKind
from triplewire.broker.security.token_authority import TokenAuthority
from triplewire.broker.values.namespaces import STANDARD_PREFIXES
from triplewire.gates.bearer import parse_bearer_token

if TYPE_CHECKING:  # A relay uses this module too, and has no use for the registry's WebSocket client.
    from .registry import StreamRegistry


class TrackerAccessControl:
    """Authenticates a tracker's clients and decides what they may do. It must be used on the event loop."""

    def __init__(self, authority: Authority, registry: StreamRegistry) -> None:
        self._authority = authority
        self._registry = registry

    async def authenticate(self, header: str | None) -> Access:
        """Return the scopes and rights of the bearer token in an Authorization header.

        Raises:
            Unauthorized: A required token is missing, invalid or expired.
            Overloaded: The issuer's keys are unknown, and the issuer is unreachable.
        """
        return await authenticate(self._authority, parse_bearer_token(header))

    def revalidate_access(self, access: Access) -> Access | None:
        """Return the client's access under the current permissions, or None if its token has expired."""
        return self._authority.revalidate_access(access)

    def add_permission_change_listener(self, on_change: Callable[[], None]) -> Callable[[], None]:
        """Call `on_change` whenever the permissions change. Return a function that cancels this."""
        return self._authority.add_permission_change_listener(on_change)

    @property
    def is_registry_loaded(self) -> bool:
        """Whether the registry has been read, or none is configured.

        Until then, nodes get no instructions for streams.
        """
        return self._registry.is_loaded

    def is_stream_registered(self, stream: str) -> bool:
        """Return whether the registry lists the stream, which shows that a client has not invented its name."""
        return self._registry.get_entry(stream) is not None

    @staticmethod
    def check_node_owner(node: str, access: Access, owner: Access | None) -> None:
        """Check that a client may act for a node. `owner` is the client that runs the node, if it is alive.

        Raises:
            Forbidden: The token lacks the `subscribe` scope, or the node belongs to another client.
        """
        access.require_scope(Scope.SUBSCRIBE)
        if owner is not None and _get_issuer_and_client_id(owner) != _get_issuer_and_client_id(access):
            raise Forbidden(f"the node {node!r:.200} is still active and belongs to another client")

    def get_join_refusal_reason(self, stream: str, access: Access) -> str:
        """Return why a client's node may not join a stream, or "" if it may."""
        if (current := self.revalidate_access(access)) is None:
            return "its token has expired"
        if Scope.SUBSCRIBE not in current.scopes or not current.rights.may_consume(stream):
            return f"its client may not follow the stream {stream!r:.200}"
        if not self._registry.allows_stream(stream):
            return f"the stream {stream!r:.200} is not in the registry"
        return ""

    def get_publisher_client_id(self, stream: str, access: Access) -> str | None:
        """Return the client ID to name in a node's publisher certificate, or None if it may not publish in `stream`.

        The ID is "" if clients are not authenticated.
        """
        current = self.revalidate_access(access)
        if current is None or Scope.PUBLISH not in current.scopes or not current.rights.may_publish(stream):
            return None
        return current.client_id if self._registry.may_publish(stream, current.client_id) else None

    @staticmethod
    def check_can_read_stream(stream: str, access: Access) -> None:
        """Raise Forbidden unless a client may see a stream's relay network and be redirected to its nodes.

        Raises:
            Forbidden: The client may not consume the stream, and is not an administrator.
        """
        if TrackerAccessControl.is_admin(access):
            return
        access.require_scope(Scope.SUBSCRIBE)
        if not access.rights.may_consume(stream):
            raise Forbidden(f"the token's client may not follow the stream {stream!r:.200}")

    @staticmethod
    def filter_visible_streams(streams: Iterable[str], access: Access) -> list[str]:
        """Return the streams that a client may see. Raise Forbidden if it lacks the scope to see any."""
        if TrackerAccessControl.is_admin(access):
            return [*streams]
        access.require_scope(Scope.SUBSCRIBE)
        return [stream for stream in streams if access.rights.may_consume(stream)]

    @staticmethod
    def check_is_admin(access: Access) -> None:
        """Raise Forbidden unless the client may see the tracker's metrics and state."""
        access.require_scope(Scope.ADMIN)

    @staticmethod
    def is_admin(access: Access) -> bool:
        """Return whether the client has the `admin` scope."""
        return Scope.ADMIN in access.scopes


def _get_issuer_and_client_id(access: Access) -> tuple[str, str]:
    # Two issuers may have a client of the same name.
    return access.issuer, access.client_id


@dataclass(frozen=True, slots=True)
class TrackerSecurity:
    """The validator of access tokens at a tracker or relay, with a function that reloads its permissions.

    `reload_permissions` reads the permissions file again, and returns whether that worked.
    """

    token_authority: Authority = field(default_factory=AllowAllAuthority)
    reload_permissions: Callable[[], bool] = lambda: True


class _NoRevocations:
    """An empty revocation list, for a server that is not notified of revoked tokens."""

    def is_revoked(self, client_id: str, jti: str, generation: float) -> bool:
        """Return False for every token."""
        return False


def create_tracker_security(
    security: SecurityConfig, prefixes: Mapping[str, str] = STANDARD_PREFIXES
) -> TrackerSecurity:
    """Set up token validation for a tracker or relay from the `[security]` settings.

    The settings may be shared with a broker. If no provider is set, tokens from the broker's
    `security.issuer` are accepted.

    Raises:
        ConfigError: The settings are incomplete or invalid.
    """
    if not security.enabled:
        return TrackerSecurity()
    issuer = security.provider or security.issuer
    if not issuer:
        raise ConfigError(
            "security.enabled needs security.provider at a tracker, or security.issuer: the URL of the broker, "
            "or of the"
            " identity provider, whose tokens are accepted here"
        )
    provider_kind = ProviderKind(security.provider_kind) if security.provider else ProviderKind.BROKER
    guarded = TokenAuthority(
        None,
        Permissions(
            Path(security.permissions) if security.permissions else None, provider_kind=provider_kind, prefixes=prefixes
        ),
        _NoRevocations(),
        IdentityProvider(replace(security, provider=issuer)),
        max_cached_tokens=security.token_cache_size,
    )
    return TrackerSecurity(guarded, guarded.reload_permissions)
