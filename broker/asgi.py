"""The broker as an ASGI application, to mount in another application or to run under an ASGI server.

    broker = create_app()
    app = FastAPI(lifespan=broker.lifespan)
    app.mount("/tw", broker)

The broker runs on the server's event loop. Unlike `triplewire serve`, it leaves the process's logging, signal handlers
and resource limits alone.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import AsyncIterator
from ipaddress import ip_address
from os import PathLike
from pathlib import Path
from typing import Unpack

from triplewire.broker.config import Config, load_with_keywords
from triplewire.broker.config.derived import select_source_graphs
from triplewire.broker.config.origins import is_explicit_choice
from triplewire.broker.config.state_folders import create_private_folders
from triplewire.broker.errors import (
    BrokerError,
    ClientError,
    ConfigError,
    DirectoryInUse,
    Forbidden,
    ShuttingDown,
)
from triplewire.broker.runtime.loopback import is_loopback
from triplewire.broker.server import routes
from triplewire.broker.server.app import serve_broker
from triplewire.broker.server.ports import ListeningAddresses
from triplewire.broker.server.settings.checking import check_settings
from triplewire.broker.server.settings.private_data import can_copy_data, check_copies_for_grants
from triplewire.broker.server.wiring import Broker
from triplewire.clients.connections.asynchronous import ConnectionOptions, load_profile_for_local_broker
from triplewire.clients.connections.blocking import connect
from triplewire.clients.protocol.in_process import InProcessTransport
from triplewire.gates.http.admission import AdmissionMiddleware, AuthorizeFunction, Grant
from triplewire.gates.http.asgi import AsgiApplication, AsgiScope, Receive, Send
from triplewire.gates.http.hosted import HostedGates
from triplewire.gates.http.origin_check import (
    CookieCheckMiddleware,
    OriginCheckMiddleware,
    ProxyLoginCheckMiddleware,
    refuse_request,
)
from triplewire.gates.origins import create_cookie_policy, create_origin_policy
from triplewire.gates.tls import ServerCertificate

__all__ = ["BrokerApplication", "Grant", "create_app"]

_NOT_RUNNING = "the broker is not running; start it with the application, as in FastAPI(lifespan=broker.lifespan)"


def create_app(
    config: str | PathLike[str] | None = None,
    *,
    authorize: AuthorizeFunction | None = None,
    open_stream_port: bool = False,
    **settings: object,
) -> BrokerApplication:
    """Create a broker as an ASGI application. The broker starts and stops with the application's lifespan.

    Args:
        config: The path of a settings file. `TRIPLEWIRE_` environment variables override the file.
        authorize: A function, plain or `async`, that is called with Starlette's `HTTPConnection` for each HTTP request
            and each WebSocket. It returns a `Grant` to admit the client with those rights, `True` to treat the client
            as a broker without this function would, or `None` or `False` to refuse it. It may raise `HTTPException`.
        open_stream_port: Whether to listen on the stream port, which does not run over ASGI.
        **settings: Settings that override both, with `__` in place of the dot, such as `store__data="data"`.

    Raises:
        ConfigError: The file cannot be read, or a setting is invalid.
    """
    path = None if config is None else Path(config)
    return BrokerApplication(load_with_keywords(path, settings), authorize=authorize, open_stream_port=open_stream_port)


class BrokerApplication:
    """An ASGI application that serves everything on a broker's HTTP port, as returned by `create_app`."""

    def __init__(
        self, config: Config, *, authorize: AuthorizeFunction | None = None, open_stream_port: bool = False
    ) -> None:
        if config.journal.kafka and not config.journal.url:
            raise ConfigError(
                "journal.url is missing; set it to the URL at which the other brokers reach this one, including the"
                " mount path"
            )
        if config.relay.trackers and not open_stream_port:
            raise ConfigError("relay.trackers needs the stream port: pass open_stream_port=True")
        if authorize is not None and open_stream_port and not config.security.enabled:
            raise ConfigError(
                "authorize does not protect the stream port; set security.enabled so that the port requires tokens,"
                " or leave out open_stream_port"
            )
        if authorize is not None and can_copy_data(config):
            check_copies_for_grants(config, check_settings(config).sections)
        self._config = config
        self._authorize = authorize
        self._open_stream_port = open_stream_port
        self._gates: AsgiApplication | None = None
        self._transport: InProcessTransport | None = None

    @contextlib.asynccontextmanager
    async def lifespan(self, _app: object = None, /) -> AsyncIterator[None]:
        """Run the broker for the duration of an `async with` block. Pass this method to FastAPI as `lifespan`.

        Raises:
            StoreError: The store cannot be opened, for example because another worker process has opened it.
            RuntimeError: The broker is already running.
        """
        if self._gates is not None:
            raise RuntimeError("the broker is already running")
        async with contextlib.AsyncExitStack() as stack:
            _keep_warnings_visible(stack)
            create_private_folders(self._config)
            try:
                await stack.enter_async_context(
                    serve_broker(self._config, self._open_gates, has_authorize_function=self._authorize is not None)
                )
            except DirectoryInUse as error:
                raise DirectoryInUse(
                    f"{error.description}: only one process can open a data directory, so run the server with"
                    " one worker, or run `triplewire serve` and connect the workers to it"
                ) from None
            try:
                yield
            finally:
                await stack.aclose()  # an exception of the host application must not skip the graceful shutdown

    def connect(self, profile: str | Path | None = None, **options: Unpack[ConnectionOptions]) -> connect:
        """Return a `connect` context manager that reaches this broker without a socket, and has all rights.

        Use `async with` on the server's event loop, and `with` in other threads.

        Args:
            profile: A JSAP file with named queries and updates. Its addresses are ignored.
            **options: The options of `connect`.

        Raises:
            ClientError: The broker is not running.
        """
        if self._transport is None:
            raise ClientError(_NOT_RUNNING)
        options["in_process"] = self._transport
        # The transport uses only the path of each URL.
        return connect("http://127.0.0.1" if profile is None else load_profile_for_local_broker(profile, 80), **options)

    async def __call__(self, scope: AsgiScope, receive: Receive, send: Send) -> None:
        """Serve an HTTP request, a WebSocket connection or the lifespan protocol."""
        if scope["type"] == "lifespan":
            await self._serve_lifespan(receive, send)
        elif self._gates is None:
            await refuse_request(scope, send, ShuttingDown(_NOT_RUNNING))
        elif error := self._find_network_refusal(scope):
            await refuse_request(scope, send, error)
        else:
            await self._gates(scope, receive, send)

    @contextlib.asynccontextmanager
    async def _open_gates(self, broker: Broker, tls: ServerCertificate | None) -> AsyncIterator[ListeningAddresses]:
        router = routes.create_router(broker)
        public = HostedGates(router, routes.create_websocket_gate(broker).serve_asgi, self._config.limits)
        private = routes.create_in_process_gates(broker)
        async with broker.streams.serve(tls, open_port=self._open_stream_port) as stream_addresses:
            self._gates = self._add_access_checks(public)
            self._transport = InProcessTransport(private)
            try:
                yield ListeningAddresses("", "", **stream_addresses._asdict())
            finally:
                self._transport.is_broker_stopped = True
                self._gates = self._transport = None
                public.abort_all()
                private.abort_all()

    def _add_access_checks(self, gates: AsgiApplication) -> AsgiApplication:
        """Wrap the gates in the checks of a request's origin, of its cookies, and of `authorize`, in that order."""
        config = self._config
        if self._authorize is not None:
            gates = AdmissionMiddleware(gates, self._authorize, select_source_graphs(config))
            gates = CookieCheckMiddleware(gates, create_cookie_policy(config), checks_http_logins=True)
        elif not is_explicit_choice(config.http.allowed_origins) and not config.security.enabled:
            # The host's middleware may have admitted the client by a cookie.
            gates = CookieCheckMiddleware(gates, create_cookie_policy(config), checks_http_logins=False)
        if config.security.provider:
            gates = ProxyLoginCheckMiddleware(gates, create_cookie_policy(config))
        origin_policy = create_origin_policy(config, has_authorize_function=self._authorize is not None)
        return gates if origin_policy is None else OriginCheckMiddleware(gates, origin_policy)

    async def _serve_lifespan(self, receive: Receive, send: Send) -> None:
        phase = (await receive())["type"]
        try:
            async with self.lifespan():
                await send({"type": f"{phase}.complete"})
                phase = (await receive())["type"]
        except Exception as error:
            # Without this event, a server assumes that lifespan is unsupported, and keeps running.
            await send({"type": f"{phase}.failed", "message": f"Triplewire: {error}"})
            raise
        await send({"type": f"{phase}.complete"})

    def _find_network_refusal(self, scope: AsgiScope) -> BrokerError | None:
        """Return an error if the request arrived at an address on which `triplewire serve` would refuse to listen."""
        host = (scope.get("server") or ("localhost",))[0]
        if is_loopback(host):
            return None
        try:
            ip_address(host)
        except ValueError:  # a Unix socket, or a test client
            return None
        security = self._config.security
        if not security.enabled and not security.open_to_network and self._authorize is None:
            return Forbidden(
                "the broker has no authentication, so it serves only this machine. Pass authorize to create_app, or set"
                " security.enabled. Set security.open_to_network only if a firewall or ASGI middleware protects the"
                ' broker; @app.middleware("http") does not, because it does not see WebSockets'
            )
        if security.enabled and not security.tokens_without_tls and scope.get("scheme") not in {"https", "wss"}:
            return Forbidden(
                "this request did not use TLS, so others on the network could read its token; use https or wss, or set"
                " security.tokens_without_tls if a reverse proxy terminates TLS"
            )
        return None


def _keep_warnings_visible(stack: contextlib.AsyncExitStack) -> None:
    """Print warnings to standard error until `stack` closes, if the application has not configured logging.

    Python would do that itself, but stops once the broker adds the handler that collects its recent errors.
    """
    logger = logging.getLogger("triplewire")
    if not logger.hasHandlers() and logging.lastResort is not None:
        logger.addHandler(logging.lastResort)
        stack.callback(logger.removeHandler, logging.lastResort)
