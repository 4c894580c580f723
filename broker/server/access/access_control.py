"""The security components that the rest of a broker uses, whether or not security is enabled."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from triplewire.broker.model.derived_graphs import SourceSelections
from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.broker.security.authority import AllowAllAuthority, Authority

if TYPE_CHECKING:
    from fastapi import APIRouter

    from triplewire.broker.security.cluster import ClusterSecurity
    from triplewire.broker.security.passwords import PasswordAuthority
    from triplewire.gates.oauth.server import AuthorizationServer


@dataclass(frozen=True, slots=True)
class AccessControl:
    """The security components of a broker. The defaults allow everything.

    Attributes:
        token_authority: Validates tokens.
        oauth_routes: The routes of the authorization server.
        unauthenticated_paths: The paths that need no token.
        reload_permissions: Reloads the permissions file, and returns whether that succeeded.
        set_source_graphs: Names the graphs whose derived graphs their readers may read too.
        set_prefixes: Replaces the prefixes with which `reload_permissions` reads the names of graphs.
        protect_own_graphs: Keeps roles without a group out of users' own graphs from now on.
        cluster_security: What the broker shares with the other brokers on Kafka, if it has a cluster key.
        authorization_server: Issues tokens, unless only an identity provider does.
        session_path: The URL path below which the web interface starts sessions, or "" if it cannot.
        passwords: Validates the names and secrets that clients send in place of tokens, if the broker can.
        running: Returns the context in which the components do their background work.
    """

    token_authority: Authority = field(default_factory=AllowAllAuthority)
    oauth_routes: tuple[APIRouter, ...] = ()
    unauthenticated_paths: frozenset[str] = frozenset()
    reload_permissions: Callable[[], bool] = lambda: True
    set_source_graphs: Callable[[SourceSelections], None] = lambda _: None
    set_prefixes: Callable[[Mapping[str, str]], None] = lambda _: None
    protect_own_graphs: Callable[[], None] = lambda: None
    cluster_security: ClusterSecurity | None = None
    authorization_server: AuthorizationServer | None = None
    session_path: str = ""
    passwords: PasswordAuthority | None = None
    running: Callable[[Supervisor], AbstractAsyncContextManager[None]] = lambda _: nullcontext()
