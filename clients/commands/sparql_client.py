"""The `SparqlClient` of commands."""

from __future__ import annotations

from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.settings import ClientSettings
from triplewire.clients.sparql import SparqlClient

from .broker_requests import CommandFlows
from .common import CredentialAndTlsOptions
from .waiting import WaitingTransport


class CommandClient(SparqlClient):
    """A client that waits for a busy broker (`waiting.py`), and deals with lost responses (`broker_requests.py`)."""

    def __init__(
        self, url: str, timeout_s: float | None, *, settings: ClientSettings, authorization: Authorization | None
    ) -> None:
        transport = WaitingTransport(settings, timeout_s)
        super().__init__(url, settings=settings, authorization=authorization, transport=transport)
        self._flows = CommandFlows(self._update_url, settings, authorization)


def create_client(url: str, access: CredentialAndTlsOptions, defaults: ClientSettings | None = None) -> CommandClient:
    """Create a client for the broker at `url`, with the options of the command line."""
    settings = access.build_settings(defaults)
    return CommandClient(url, access.timeout_s, settings=settings, authorization=access.create_token_source(url))
