"""Assembly of the security components: the validation of tokens, and the server that issues them."""

from __future__ import annotations

import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path

from fastapi import APIRouter

from triplewire.broker.config import Config
from triplewire.broker.security.clients import Clients
from triplewire.broker.security.guarded import Guarded
from triplewire.broker.security.keys import Keys
from triplewire.broker.security.permissions import Permissions
from triplewire.broker.security.provider import Provider
from triplewire.broker.security.registration import Registration
from triplewire.broker.security.secrets import Attempts, Secrets
from triplewire.broker.security.tokens import Grants, Tokens
from triplewire.gates.oauth.routes import oauth_routes
from triplewire.gates.oauth.server import AuthorizationServer, Parts

from .wiring import Admission

# Paths with this prefix serve metadata to clients that have no token yet (RFC 8615).
_WELL_KNOWN = "/.well-known/"


@contextlib.contextmanager
def authorization(config: Config) -> Iterator[Admission]:
    """Set up the access control of a broker with security enabled, for the duration of the block.

    Raises:
        ConfigError: The security settings are invalid.
    """
    with contextlib.ExitStack() as stack:
        persistent_directory = config.security.directory or config.store.data
        # With only an external provider, no clients or tokens are created here, so a temporary directory is enough.
        directory = persistent_directory or stack.enter_context(
            tempfile.TemporaryDirectory(prefix="triplewire-")
        )
        yield _build_access_control(config, Path(directory), stack, issues_tokens=bool(persistent_directory))


def _build_access_control(
    config: Config, directory: Path, stack: contextlib.ExitStack, *, issues_tokens: bool
) -> Admission:
    security = config.security
    permissions = Permissions(Path(security.permissions) if security.permissions else None)
    clients = Clients(directory, longest_s=security.token_s, most=security.clients)
    stack.callback(clients.close)
    keys = Keys(directory, security)
    tokens = Tokens(keys, security.issuer or f"https://localhost:{config.tls.https_port}", security.audience)
    provider = Provider(security) if security.provider else None
    authority = Guarded(tokens, permissions, clients, provider, most=security.tokens_known)
    if not issues_tokens:
        return Admission(authority, reread=authority.reread)
    registration = Registration(security, permissions)
    server = AuthorizationServer(
        Parts(
            clients=clients,
            secrets=Secrets(security.secret_kib, security.secret_rounds),
            registration=registration,
            attempts=Attempts(security.attempts_per_minute),
            grants=Grants(security, registration, tokens, clients),
            tokens=tokens,
            keys=keys,
            changed=authority.changed,
            issuer=tokens.issuer,
            longest_s=security.token_s,
            body_timeout_s=config.http.body_timeout_s,
        )
    )
    stack.callback(server.close)
    routes = oauth_routes(server, config.paths)
    return Admission(authority, (routes,), _collect_open_paths(config, routes), authority.reread)


def _collect_open_paths(config: Config, routes: APIRouter) -> frozenset[str]:
    """Return the paths that need no token: the OAuth endpoints and their metadata."""
    paths = config.paths
    endpoint_paths = {paths.register, paths.token, paths.revoke, paths.keys}
    return frozenset(
        endpoint_paths
        | {path for route in routes.routes if _WELL_KNOWN in (path := getattr(route, "path", ""))}
    )
