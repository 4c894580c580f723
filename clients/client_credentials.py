"""`ClientCredentials`: a token source that registers an identity, logs in on demand, and renews its token.

A token is cached until nine tenths of its lifetime have passed, or until five seconds before it expires if
that is later. If the renewal fails, the old token is used until it expires. A caller whose token the broker
refused passes that token as `refused`, and gets a different one.

Brokers that share their clients accept the same secret, so a token comes from any of them that responds.
`auth/logins.py` decides which addresses may get the secret.
"""

from __future__ import annotations

import asyncio
import logging
import math
import shlex
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from dataclasses import replace
from os import PathLike
from typing import TypeAlias, TypeVar
from urllib.parse import urljoin, urlsplit
from weakref import WeakKeyDictionary

import httpx

from triplewire.broker.errors import BrokerRefused, ClientError, ConnectionLost
from triplewire.broker.wire.address_proof import AddressRole
from triplewire.clients.auth import oauth
from triplewire.clients.auth.credentials import CredentialsFile, StoredCredentials
from triplewire.clients.auth.failover import is_temporary, try_in_turn
from triplewire.clients.auth.logins import TOKEN_URL_PATH, Login, Logins
from triplewire.clients.auth.oauth import TokenGrant
from triplewire.clients.protocol.addresses import BrokerFailover, EndpointUrls
from triplewire.clients.protocol.authorization import Authorization, BearerToken
from triplewire.clients.protocol.flows import HttpFlow
from triplewire.clients.protocol.http_drivers import HttpDriver

from .settings import ClientSettings

T = TypeVar("T")
logger = logging.getLogger("triplewire.clients")

# Prevents a busy loop if a server issues tokens that expire immediately.
_MIN_TOKEN_LIFETIME_S = 1.0
_UNKNOWN_CLIENT_ERROR_CODES = {"invalid_client", "unauthorized_client"}
_TOKEN_ERROR_CODES = {*_UNKNOWN_CLIENT_ERROR_CODES, "invalid_grant", "invalid_scope"}

# The failure of each token request, by the home of the login and the token URL.
_TokenErrors: TypeAlias = dict[tuple[str, str], ClientError]


class ClientCredentials:
    """The OAuth credentials of one named client, with the methods to fetch and renew its bearer tokens.

    Pass an instance to clients as `authorization`. Several clients can share it.

    Args:
        identity: The client's name at the broker.
        register_url: The URL at which to register the identity if it has no secret yet.
        token_url: The token endpoint. For brokers that share their clients, this and `register_url` can be several
            URLs, separated by commas. Each of them may then get the secret.
        issuer: The URL of an identity provider, whose token endpoint is then discovered.
        client_id: The client ID at an identity provider. The default is `identity`.
        client_secret: The secret at an identity provider. If it is given, nothing is stored.
        form: Request tokens with a form, as in RFC 6749, instead of with SEPA's protocol. `issuer`,
            `scope` and `audience` imply this.
        scope: The scope to request.
        audience: The API for which to request tokens. Some providers, such as Auth0, need it.
        file: The file that stores the secret and the token, with mode 600. The default is in the user's
            configuration directory.
        remember: Whether to use `file` at all.
        settings: Timeouts, retries and TLS options.
        transport: An httpx transport to send the requests with.
        now: The monotonic clock, for tests.
        clock: The wall clock, for tests.

    Raises:
        ValueError: Neither `token_url` nor `issuer` is given.
    """

    def __init__(
        self,
        identity: str,
        register_url: str | None = None,
        token_url: str | None = None,
        *,
        issuer: str | None = None,
        client_id: str | None = None,
        client_secret: str | None = None,
        form: bool = False,
        scope: str | None = None,
        audience: str | None = None,
        file: str | PathLike[str] | None = None,
        remember: bool = True,
        settings: ClientSettings | None = None,
        transport: httpx.BaseTransport | None = None,
        now: Callable[[], float] = time.monotonic,
        clock: Callable[[], float] = time.time,
    ) -> None:
        if token_url is None and issuer is None:
            raise ValueError("either token_url or issuer is required")
        self.identity = identity
        self._register_urls = list(BrokerFailover(register_url).urls) if register_url else []
        self._token_urls = list(BrokerFailover(token_url).urls) if token_url else []
        self._issuer = issuer
        self._uses_form_encoded_request = form or issuer is not None or scope is not None or audience is not None
        self._scope = scope
        self._audience = audience
        self._settings = settings or ClientSettings()
        self._transport = transport
        self._monotonic_clock = now
        self._wall_clock = clock
        is_stored = remember and client_secret is None
        self._logins = Logins(
            identity,
            [issuer] if issuer else self._token_urls,
            CredentialsFile(file) if is_stored else None,
            self._settings,
        )
        if client_secret is not None:
            self._logins.save(Login(self.at, StoredCredentials(identity, client_id or identity, client_secret)))
            self._register_urls = []
        self._cached_token: BearerToken | None = None
        self._lock = threading.Lock()
        self._token_locks_by_event_loop: WeakKeyDictionary[asyncio.AbstractEventLoop, asyncio.Lock] = (
            WeakKeyDictionary()
        )

    @property
    def at(self) -> str:
        """The URL of the issuer, or of the first token endpoint."""
        return self._issuer or next(iter(self._token_urls), "")

    def known(self, refused: str | None = None) -> BearerToken | None:
        """Return the cached token without any request, or None if there is no usable one.

        A token is unusable if it is due for renewal or equals `refused`, the token that the broker rejected.
        """
        cached = self._cached_token
        if cached is None or cached.text == refused or self._monotonic_clock() >= cached.renew_at:
            return None
        return cached

    def token(self, refused: str | None = None) -> BearerToken:
        """Return a valid token. If several threads need a new token, one requests it and the others wait.

        Args:
            refused: A token that the broker refused, and that must be replaced.

        Raises:
            BrokerRefused: The client is not authorized, or no longer.
            ConnectionLost: The token endpoint did not respond, even after retries.
            ClientError: The credentials file is unusable.
        """
        with self._lock:
            cached = self.known(refused)
            if cached is not None:
                return cached
            return self._run_http_requests(self._renew_token(refused))

    async def token_async(self, refused: str | None = None) -> BearerToken:
        """Return a valid token like `token`, without blocking the event loop."""
        # Fetch on a thread, because the file and the lock can block. One thread serves all tasks of a loop.
        lock = self._token_locks_by_event_loop.setdefault(asyncio.get_running_loop(), asyncio.Lock())
        async with lock:
            cached = self.known(refused)
            return cached if cached is not None else await asyncio.to_thread(self.token, refused)

    def register(self, initial_token: str | None = None) -> str:
        """Register the identity now, store its secret, and return the client ID. Raises like `token`.

        Args:
            initial_token: A bearer token that authorizes the registration (RFC 7591, 3), such as the key in the
                broker's `owner.json`.
        """
        client_id, _ = self.register_for_tool(initial_token)
        return client_id

    def register_for_tool(self, initial_token: str | None = None) -> tuple[str, str]:
        """Register like `register`, and return the client ID and the secret, for a tool that takes a password."""
        with self._lock:
            login = self._run_http_requests(self._register_identity(initial_token=initial_token))
        return login.credentials.client_id, login.credentials.secret

    def is_registered(self) -> bool:
        """Return whether a secret is stored for this broker, or for another one that vouches for it now."""
        with self._lock, suppress(BrokerRefused, ConnectionLost):
            return bool(self._run_http_requests(self._logins.find()))
        return False

    def store_addresses(self) -> None:
        """Store the given token URLs with the secret, so that each of those brokers can later be named alone."""
        with self._lock:
            self._logins.store_listed_addresses()

    def revoke(self, revoke_url: str | None = None) -> bool:
        """Revoke the current token (RFC 7009), and keep the secret.

        Args:
            revoke_url: The revocation endpoint. With an `issuer`, the default is discovered.

        Returns:
            Whether there was a token.

        Raises:
            BrokerRefused: The server refused to revoke the token, which is kept.
            ConnectionLost: The server is unreachable, and the token is kept.
        """
        with self._lock:
            return self._run_http_requests(self._revoke_token(revoke_url))

    def forget(self) -> bool:
        """Delete the secret and the token from memory and the credentials file. Return whether the file had them."""
        with self._lock:
            self._cached_token = None
            were_stored = [self._logins.remove(login) for login in self._logins.load()]
            return any(were_stored)

    def __repr__(self) -> str:
        return f"<ClientCredentials {self.identity!r} of {self.at}>"

    def _run_http_requests(self, flow: HttpFlow[T]) -> T:
        with closing(HttpDriver(self._settings, transport=self._transport)) as driver:
            return driver.run_flow(flow)

    def _renew_token(self, refused: str | None) -> HttpFlow[BearerToken]:
        """Fetch and cache a new token. If that fails, keep using the old token until it expires."""
        cached = self._cached_token
        try:
            token = yield from self._fetch_token(refused)
        except (BrokerRefused, ConnectionLost) as error:
            if cached is None or cached.text == refused or self._monotonic_clock() >= cached.expires_at:
                raise
            logger.info("cannot renew the token yet: %s", error)
            token = replace(cached, renew_at=cached.expires_at)
        self._cached_token = token
        return token

    def _fetch_token(self, refused: str | None) -> HttpFlow[BearerToken]:
        """Return a fresh token from the credentials file, or else request one, registering the identity if needed."""
        were_logins_known = bool(self._logins.load())
        logins = yield from self._logins.find()
        token = self._restore_stored_token(logins[0].credentials) if logins else None
        if token is not None and token.text != refused and self._monotonic_clock() < token.renew_at:
            return token
        errors: _TokenErrors = {}
        token = yield from self._log_in(logins, errors)
        if token is None and were_logins_known:
            # The identity may have registered again at another broker, or a broker may have another role by now.
            responding_urls = {url for (_, url), error in errors.items() if not is_temporary(error)}
            for url in responding_urls.intersection(self._token_urls):
                yield from self._logins.request_proof(url)
            token = yield from self._log_in(self._logins.load(), errors)
        if token is not None:
            return token
        error = self._choose_error(errors) if errors else None
        if error is not None and not (self._register_urls and _is_unknown_client(error)):
            raise error
        # The broker does not know this client, or no longer, so register if it allows that.
        login = yield from self._register_identity(error)
        errors = {}
        token = yield from self._log_in([login], errors)
        if token is None:
            raise self._choose_error(errors)
        return token

    def _log_in(self, logins: list[Login], errors: _TokenErrors) -> HttpFlow[BearerToken | None]:
        """Request a token with each login at each of its brokers. Return the first token, or None."""
        logins_by_home = {login.home: login for login in logins}

        def request_token(target: tuple[str, str], settings: ClientSettings) -> HttpFlow[BearerToken]:
            home, url = target
            requested_at = self._monotonic_clock()
            grant = yield from self._request_access_token(logins_by_home[home], url, settings)
            return self._store_granted_token(logins_by_home[home], grant, requested_at)

        success = yield from try_in_turn(self._logins.list_targets(logins), request_token, self._settings, errors)
        if success is None:
            return None
        (home, url), token = success
        self._logins.prefer(home, url)
        if _is_unknown_client(errors.get((url, url))):  # that broker's own secret has been replaced by this one
            self._logins.remove(logins_by_home[url])
        return token

    def _choose_error(self, errors: _TokenErrors) -> ClientError:
        """Return the refusal of a broker that keeps this client's secret, or else an error that a retry may cure.

        Other refusals say nothing about the client: a listed server may be a follower, and a stored address that is
        not listed may be another broker's by now.
        """
        logins_by_home = {login.home: login for login in self._logins.list_loaded()}
        for (home, url), error in errors.items():
            role = logins_by_home[home].get_role(url) if home in logins_by_home else None
            is_own_broker = role is AddressRole.BROKER and (url == home or url in self._token_urls)
            if is_own_broker and isinstance(error, BrokerRefused) and error.code in _TOKEN_ERROR_CODES:
                return error
        return _prefer_temporary_error(errors.values())

    def _restore_stored_token(self, stored: StoredCredentials) -> BearerToken | None:
        cached = self._cached_token
        if stored.token is None or (cached is not None and stored.token == cached.text):
            return None  # the cached token has more precise deadlines
        if stored.expires_at is None:
            return BearerToken(stored.token)
        return _create_bearer_token(stored.token, stored.expires_at - self._wall_clock(), self._monotonic_clock())

    def _register_identity(
        self, original_error: ClientError | None = None, initial_token: str | None = None
    ) -> HttpFlow[Login]:
        if not self._register_urls:
            raise ClientError(f"no credentials for {self.identity!r} at {self.at}: register this identity first")
        previous_secrets = [login.secret for login in self._logins.list_loaded()]
        errors: dict[str, ClientError] = {}
        success = yield from try_in_turn(
            self._register_urls,
            lambda url, settings: oauth.register_client(url, self.identity, settings, initial_token),
            self._settings,
            errors,
            keeps_timeout=True,  # a secret whose response is abandoned is lost
        )
        if success is None:
            error = min(errors.values(), key=is_temporary)
            if not isinstance(error, BrokerRefused):
                raise error
            # Another process may have just registered the same identity.
            for login in (yield from self._logins.find()):
                if login.secret not in previous_secrets:
                    return login
            raise (original_error or self._add_advice(error)) from error
        url, secret = success
        homes = {} if self._issuer else dict(zip(self._register_urls, self._token_urls, strict=False))
        credentials = StoredCredentials(self.identity, secret.client_id, secret.secret, address_key=secret.address_key)
        login = Login(homes.get(url, self.at), credentials)
        self._logins.save(login)
        return login

    def _add_advice(self, error: BrokerRefused) -> BrokerRefused:
        """Add to a refused registration how to use a login that the identity has at another broker."""
        homes = self._logins.list_other_homes()
        if is_temporary(error) or not homes:
            return error
        home, url = (token_url.removesuffix(TOKEN_URL_PATH) for token_url in (homes[-1], self.at))
        if urlsplit(home).path or urlsplit(url).path:
            home, url = f"{home}/", f"{url}/"
        advice = (
            f"`triplewire register` ran at {home}, which has not vouched for this address: if you know that both share "
            f"their clients, run `triplewire login --url {home},{url} --identity {shlex.quote(self.identity)}`"
        )
        return BrokerRefused(error.code, error.status, f"{error.description}; {advice}")

    def _request_access_token(self, login: Login, url: str, settings: ClientSettings) -> HttpFlow[TokenGrant]:
        if self._issuer is not None:
            if not self._token_urls:
                self._token_urls = [(yield from oauth.discover_provider_endpoints(self._issuer, settings)).token_url]
            url = self._token_urls[0]
        if self._uses_form_encoded_request:
            return (yield from oauth.request_oauth2_token(url, login.secret, settings, self._scope, self._audience))
        return (yield from oauth.request_sepa_token(url, login.secret, settings))

    def _revoke_token(self, revoke_url: str | None) -> HttpFlow[bool]:
        logins = yield from self._logins.find()
        if not logins:
            return False
        login = logins[0]
        token = login.credentials.token if self._cached_token is None else self._cached_token.text
        if token is None:
            return False
        if revoke_url is None and self._issuer is not None:
            revoke_url = (yield from oauth.discover_provider_endpoints(self._issuer, self._settings)).revoke_url
        if revoke_url is not None:
            urls = [
                revoke_url if url == self.at else urljoin(url, "revoke")
                for _, url in self._logins.list_targets([login])
            ]
            errors: dict[str, ClientError] = {}
            success = yield from try_in_turn(
                urls,
                lambda url, settings: oauth.revoke_token(url, login.secret, token, settings),
                self._settings,
                errors,
            )
            if success is None:
                raise _prefer_temporary_error(errors.values())
        self._cached_token = None
        self._logins.save(Login(login.home, replace(login.credentials, token=None, expires_at=None)))
        return True

    def _store_granted_token(self, login: Login, grant: TokenGrant, requested_at: float) -> BearerToken:
        lifetime_s = max(grant.expires_in_s, _MIN_TOKEN_LIFETIME_S)
        token = _create_bearer_token(grant.token, lifetime_s, requested_at)
        if self._cached_token is not None and self._cached_token.text == token.text:
            # The broker returns the same token while it is valid, so do not ask again before it expires.
            token = replace(token, renew_at=token.expires_at)
        credentials = replace(
            login.credentials,
            token=grant.token,
            expires_at=None if math.isinf(lifetime_s) else round(self._wall_clock() + lifetime_s, 3),
            address_key=grant.address_key or login.credentials.address_key,
        )
        self._logins.save(Login(login.home, credentials))
        return token


def _is_unknown_client(error: ClientError | None) -> bool:
    return isinstance(error, BrokerRefused) and error.code in _UNKNOWN_CLIENT_ERROR_CODES


def _prefer_temporary_error(errors: Iterable[ClientError]) -> ClientError:
    return max(errors, key=is_temporary)


def _create_bearer_token(text: str, lifetime_s: float, issued_at: float) -> BearerToken:
    return BearerToken(text, issued_at + max(0.9 * lifetime_s, lifetime_s - 5), issued_at + lifetime_s)


def resolve_authorization(
    url: str, identity: str | None, authorization: Authorization | None, settings: ClientSettings | None
) -> Authorization | None:
    """Return the credentials that `triplewire register` stored for `identity`, or else `authorization`.

    Raises:
        ValueError: Both are given, or an identity is given and `url` is not an HTTP URL.
    """
    if identity is None:
        return authorization
    if authorization is not None:
        raise ValueError("identity and authorization exclude each other")
    return create_broker_credentials(identity, url, settings)


def create_broker_credentials(
    identity: str,
    url: str,
    settings: ClientSettings | None,
    file: str | PathLike[str] | None = None,
    *,
    transport: httpx.BaseTransport | None = None,
) -> ClientCredentials:
    """Return the credentials of `identity` at a broker, or at several whose URLs are separated by commas.

    Raises:
        ValueError: A URL is not an HTTP URL.
    """
    brokers = [EndpointUrls.from_url(broker_url) for broker_url in BrokerFailover(url).urls]
    register_urls = ",".join(broker.oauth_register for broker in brokers)
    token_urls = ",".join(broker.oauth_token for broker in brokers)
    return ClientCredentials(identity, register_urls, token_urls, file=file, settings=settings, transport=transport)
