"""Finds out which of a follower's inputs and outputs its leader has too, so that they do not run twice."""

from __future__ import annotations

import logging

import httpx

from triplewire.broker.config import Config
from triplewire.broker.errors import ClientError, format_reason
from triplewire.broker.outbound.http import AsyncHttpClient, create_async_http_client

from .fingerprints import compute_fingerprints
from .names import CONNECTORS_URL_PATH, ConnectorName, list_configured_connectors

log = logging.getLogger("triplewire.gates.connectors")


class LeaderConnectors:
    """A follower's knowledge of its leader's connectors. `auth` authenticates the follower to the leader.

    Attributes:
        repeated: The follower's connectors that must not run, because the leader has or had the same ones. The set only
            grows, until a restart or a reload replaces this object.
        problem: Why the leader has not answered yet, or an empty string. After its first answer, failures are ignored.
    """

    def __init__(self, config: Config, auth: httpx.Auth | None) -> None:
        self.repeated: set[ConnectorName] = set()
        self.problem = ""
        self._url = f"{config.follow.url.rstrip('/')}{CONNECTORS_URL_PATH}"
        self._fingerprints = {
            name: compute_fingerprints(name, connector)
            for name, connector in list_configured_connectors(config).items()
        }
        self._follow_config = config.follow
        self._auth = auth
        self._client: AsyncHttpClient | None = None
        self._has_answer = False

    def copy_for(self, config: Config) -> LeaderConnectors:
        """Return an instance for the settings of a reload, which has yet to ask the leader."""
        return LeaderConnectors(config, self._auth)

    async def compare(self) -> None:
        """Ask the leader for its connectors, and update the attributes."""
        if self._client is None:
            config = self._follow_config
            self._client = create_async_http_client(timeout=config.timeout_s, ca_file=config.ca, auth=self._auth)
        try:
            response = await self._client.get(self._url)
            leader_fingerprints = set(response.raise_for_status().json()["fingerprints"])
        # anyio raises AttributeError on an early close, and a proxy may send a page of its own with status 200.
        except (httpx.HTTPError, ClientError, AttributeError, ValueError, KeyError, TypeError) as error:
            if not self._has_answer:
                self.problem = f"none starts until the leader has named its own: {format_reason(error):.200}"
            return
        self.problem = ""
        self._has_answer = True
        for name, fingerprints in self._fingerprints.items():
            if name not in self.repeated and not leader_fingerprints.isdisjoint(fingerprints):
                self.repeated.add(name)
                log.warning("%s does not run on this follower, because the leader has it too", name)

    async def close(self) -> None:
        """Close the connection to the leader."""
        if self._client is not None:
            await self._client.aclose()
            self._client = None
