"""A process's membership in the relay overlay: its node, and the health and metrics pages on its link port."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any, NamedTuple

from triplewire.broker.config import Config
from triplewire.broker.errors import BrokerError, ClientError, ConfigError
from triplewire.broker.rights import Access, Scope
from triplewire.broker.security.authority import Authority, authenticate
from triplewire.broker.telemetry import metrics
from triplewire.gates.bearer import parse_bearer_token
from triplewire.gates.identity import create_token_source
from triplewire.gates.origins import create_origin_policy
from triplewire.gates.tls import ServerCertificate

_JSON_MEDIA_TYPE = "application/json"


class StreamPortAddresses(NamedTuple):
    """The host:port addresses at which streams are served, and the URL at which other relays connect.

    Each is "" if the port is not open.
    """

    stream: str
    stream_tls: str = ""
    links: str = ""


class MonitoredRelayNode:
    """This process's node in the network of stream relays, plus the /health and /metrics pages on the node's port.

    `get_health` returns the content of the pages. Its key `status` is "ok" unless there is a problem.
    """

    def __init__(
        self,
        config: Config,
        tls: ServerCertificate | None,
        authority: Authority,
        get_health: Callable[[], dict[str, Any]],
    ) -> None:
        """Create the node. Raise ConfigError if relay.ca is not a file of certificates."""
        # Imported here, so that a process without trackers does not load the relay code.
        from triplewire.gates.relay.node.node import RelayNode
        from triplewire.gates.web.metrics import BrokerMetrics

        self._authority = authority
        self._get_health = get_health
        self._metrics = BrokerMetrics(get_health, metrics.ALL_METRICS)
        try:
            self.relay_node = RelayNode(
                config.relay,
                tls=tls.context if tls is not None else None,
                tokens=create_token_source(config.relay.login, config.relay, config.paths),
                pages={"/health": self._serve_health, "/metrics": self._serve_metrics},
                origin_policy=create_origin_policy(config),
            )
        except ClientError as error:
            raise ConfigError(f"relay.ca: {error}") from error

    async def start(self, streams_url: str) -> str:
        """Open the port for other relays, announce `streams_url` to the trackers, and return the opened port's URL.

        Raises:
            OSError: The port cannot be opened.
        """
        await self.relay_node.start(streams_url)
        return self.relay_node.link_url

    async def _serve_health(self, authorization: str | None) -> tuple[str, bytes]:
        """Return the /health page: all details for administrators, and only the status for other clients."""
        health = self._get_health()
        try:
            access: Access | None = await self._authenticate(authorization)
        except BrokerError:
            access = None
        visible_health = health if access is not None and Scope.ADMIN in access.scopes else {"status": health["status"]}
        return _JSON_MEDIA_TYPE, json.dumps(visible_health).encode()

    async def _serve_metrics(self, authorization: str | None) -> tuple[str, bytes]:
        """Return the /metrics page for Prometheus.

        Raises:
            Unauthorized, Forbidden: The client is not an administrator.
        """
        access = await self._authenticate(authorization)
        access.require_scope(Scope.ADMIN)
        body, media_type = self._metrics.render("")
        return media_type, body

    async def _authenticate(self, authorization: str | None) -> Access:
        return await authenticate(self._authority, parse_bearer_token(authorization))
