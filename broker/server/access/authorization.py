"""Assembly of the security components: the validation of tokens, and the server that issues them."""

from __future__ import annotations

import contextlib
import logging
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

from fastapi import APIRouter

from triplewire.broker.config import Config
from triplewire.broker.config.derived import select_source_graphs
from triplewire.broker.config.state_folders import describe_exposed_folders
from triplewire.broker.security.callers import CallerIris
from triplewire.broker.security.clients import ClientRegistry, OAuthClientDatabase
from triplewire.broker.security.cluster import ClusterAuthority, ClusterSecurity
from triplewire.broker.security.keys import SigningKeys, SigningKeyStore
from triplewire.broker.security.permissions import Permissions
from triplewire.broker.security.provider import IdentityProvider
from triplewire.broker.security.provider_kind import find_provider_kind, warn_of_unapplied_sections
from triplewire.broker.security.registration import RegistrationPolicy
from triplewire.broker.security.secrets import FailedAttemptLimiter, SecretHasher
from triplewire.broker.security.sessions import SessionKeyCheck, load_session_key
from triplewire.broker.security.token_authority import TokenAuthority
from triplewire.broker.security.tokens import ClusterTokenIssuer, TokenGranter, TokenIssuer
from triplewire.broker.server.streams.broker_streams import list_query_graphs
from triplewire.broker.wire.address_proof import ADDRESS_URL_PATH, AddressSigner
from triplewire.gates.oauth.routes import (
    create_address_routes,
    create_follower_routes,
    create_oauth_routes,
    create_sharing_routes,
)
from triplewire.gates.oauth.server import AuthorizationComponents, AuthorizationServer
from triplewire.gates.oauth.sessions import SESSION_URL_PATH
from triplewire.gates.origins import create_cookie_policy
from triplewire.gates.stream.source_graphs import find_configured_source_graphs

from .access_control import AccessControl
from .addresses import accepts_leader_tokens, create_address_endpoints
from .passwords import add_passwords

log = logging.getLogger("triplewire.broker.security")

# Paths with this prefix serve metadata to clients that have no token yet (RFC 8615).
_WELL_KNOWN_PREFIX = "/.well-known/"


@contextlib.contextmanager
def open_token_access_control(config: Config) -> Iterator[AccessControl]:
    """Set up the access control of a broker with security enabled, for the duration of the block.

    Raises:
        ConfigError: The security settings are invalid.
    """
    with contextlib.ExitStack() as stack:
        access_control = _build_access_control(config, stack)
        # Only now, because opening the keys has restricted the folder that holds them.
        if warning := describe_exposed_folders(config):
            log.warning("%s", warning)
        yield access_control


def _open_local_clients_and_keys(
    config: Config, stack: contextlib.ExitStack
) -> tuple[ClientRegistry, SigningKeys, bytes]:
    """Return the clients, the signing keys and the session key of a broker that shares them with no other."""
    security = config.security
    # With only an external provider, no clients or tokens are created here, so a temporary directory is enough.
    permanent_directory = security.directory or config.store.data
    directory = Path(permanent_directory or stack.enter_context(tempfile.TemporaryDirectory(prefix="triplewire-")))
    clients = OAuthClientDatabase(
        directory,
        max_token_lifetime_s=security.token_s,
        max_clients=security.clients,
        is_temporary=not permanent_directory,
    )
    stack.callback(clients.close)
    signing_keys = SigningKeyStore(directory, security)
    session_key = load_session_key(directory, clients)
    if permanent_directory:
        stack.callback(SessionKeyCheck(directory, session_key).close)
    return clients, signing_keys, session_key


def _build_access_control(config: Config, stack: contextlib.ExitStack) -> AccessControl:
    security = config.security
    permissions = Permissions(
        Path(security.permissions) if security.permissions else None,
        select_source_graphs(config),
        find_provider_kind(config),
        config.sparql.prefixes,
    )
    warn_of_unapplied_sections(config, permissions.list_clients_without_issuer())
    stream_graphs = find_configured_source_graphs(config, partial(list_query_graphs, config))
    permissions.warn_of_withheld_streams(stream_graphs, has_provider=bool(security.provider))
    cluster = ClusterSecurity(security, config.journal.topic) if security.cluster_key else None
    if cluster is None:
        clients, keys, session_key = _open_local_clients_and_keys(config, stack)
    else:
        clients, keys, session_key = cluster.clients, cluster.signing_keys, cluster.key.session_key
    tokens = (TokenIssuer if cluster is None else ClusterTokenIssuer)(
        keys, security.issuer or f"https://localhost:{config.tls.https_port}", security.audience
    )
    provider = IdentityProvider(security) if security.provider else None
    authority = TokenAuthority(
        tokens, permissions, clients, provider, callers=CallerIris(config), max_cached_tokens=security.token_cache_size
    )
    access_control = AccessControl(
        authority,
        reload_permissions=authority.reload_permissions,
        set_source_graphs=authority.set_source_graphs,
        set_prefixes=permissions.set_prefixes,
        protect_own_graphs=authority.protect_own_graphs,
    )
    if cluster is not None:
        cluster.entries.on_revocation = authority.notify_permissions_changed
        access_control = replace(
            access_control, token_authority=ClusterAuthority(authority, cluster), cluster_security=cluster
        )
    # The directory of a copy does not count, because the choice of the engine must not change who can register.
    if security.provider and not (security.directory or config.has_own_journal):
        if accepts_leader_tokens(config):
            access_control = _add_follower_routes(config, access_control)
        return add_passwords(config, access_control, authority)

    def list_session_keys() -> list[bytes]:
        return [session_key] if cluster is None else cluster.list_session_keys()

    registration = RegistrationPolicy(security, permissions)
    server = AuthorizationServer(
        AuthorizationComponents(
            client_database=clients,
            secret_hasher=SecretHasher(security.secret_kib, security.secret_rounds),
            registration_policy=registration,
            failed_attempt_limiter=FailedAttemptLimiter(security.attempts_per_minute),
            token_granter=TokenGranter(security, registration, tokens, clients),
            token_issuer=tokens,
            signing_key_store=keys,
            on_revocation=authority.notify_permissions_changed,
            issuer=tokens.issuer,
            address_key=AddressSigner(session_key).public_key,
            max_token_lifetime_s=security.token_s,
            body_timeout_s=config.http.body_timeout_s,
            catch_up=None if cluster is None else cluster.catch_up,
        )
    )
    stack.callback(server.close)
    authority.accept_owner_key(server.owner_key)
    # The default issuer names the HTTPS port, which does not listen without a certificate.
    base_url = "" if security.issuer or config.tls.certificate else f"http://localhost:{config.http.port}"
    routes = create_oauth_routes(server, config.paths, create_cookie_policy(config), base_url)
    sharing_routes = create_sharing_routes(server, permissions, authority, list_session_keys)
    address_routes = create_address_routes(create_address_endpoints(config, list_session_keys))
    sharing_paths = {getattr(route, "path", "").removeprefix("/secure") for route in sharing_routes.routes}
    access_control = replace(
        access_control,
        oauth_routes=(routes, sharing_routes, address_routes),
        unauthenticated_paths=_collect_unauthenticated_paths(config, routes) | sharing_paths,
        authorization_server=server,
        session_path=SESSION_URL_PATH,
    )
    return add_passwords(config, access_control, authority)


def _add_follower_routes(config: Config, access_control: AccessControl) -> AccessControl:
    paths = config.paths
    return replace(
        access_control,
        oauth_routes=(create_follower_routes(paths), create_address_routes(create_address_endpoints(config, list))),
        unauthenticated_paths=frozenset({paths.register, paths.token, ADDRESS_URL_PATH}),
    )


def _collect_unauthenticated_paths(config: Config, routes: APIRouter) -> frozenset[str]:
    """Return the paths that need no token: the OAuth endpoints and their metadata."""
    paths = config.paths
    endpoint_paths = {paths.register, paths.token, paths.revoke, paths.keys, ADDRESS_URL_PATH}
    return frozenset(
        endpoint_paths | {path for route in routes.routes if _WELL_KNOWN_PREFIX in (path := getattr(route, "path", ""))}
    )
