"""Puts the parts of security together: who judges tokens, and the authorization server that gives them."""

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

# Whatever is below this, whoever serves it: metadata for those who have no token yet (RFC 8615).
_WELL_KNOWN = "/.well-known/"


@contextlib.contextmanager
def authorization(config: Config) -> Iterator[Admission]:
    """Of a broker whose security is enabled, until the block ends.

    Raises:
        ConfigError: the settings can't be followed.
    """
    with contextlib.ExitStack() as stack:
        kept = config.security.directory or config.store.data
        # With a provider alone nobody registers and no token is made here: what can't be missing is not kept
        directory = kept or stack.enter_context(tempfile.TemporaryDirectory(prefix="triplewire-"))
        yield _assembled(config, Path(directory), stack, is_server=bool(kept))


def _assembled(config: Config, directory: Path, stack: contextlib.ExitStack, *, is_server: bool) -> Admission:
    security = config.security
    permissions = Permissions(Path(security.permissions) if security.permissions else None)
    clients = Clients(directory, longest_s=security.token_s, most=security.clients)
    stack.callback(clients.close)
    keys = Keys(directory, security)
    tokens = Tokens(keys, security.issuer or f"https://localhost:{config.tls.https_port}", security.audience)
    provider = Provider(security) if security.provider else None
    guarded = Guarded(tokens, permissions, clients, provider, most=security.tokens_known)
    if not is_server:
        return Admission(guarded, reread=guarded.reread)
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
            changed=guarded.changed,
            issuer=tokens.issuer,
            longest_s=security.token_s,
            body_timeout_s=config.http.body_timeout_s,
        )
    )
    stack.callback(server.close)
    routes = oauth_routes(server, config.paths)
    return Admission(guarded, (routes,), _open_paths(config, routes), guarded.reread)


def _open_paths(config: Config, routes: APIRouter) -> frozenset[str]:
    """Where tokens come from, and what says so."""
    paths = config.paths
    found = {paths.register, paths.token, paths.revoke, paths.keys}
    return frozenset(
        found | {path for route in routes.routes if _WELL_KNOWN in (path := getattr(route, "path", ""))}
    )
