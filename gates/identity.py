"""The login of this process at another server, configured by the settings `identity`, `credentials` and `ca`."""

from __future__ import annotations

from typing import Protocol

from triplewire.broker.config import PathsConfig
from triplewire.broker.runtime.token_source import TokenSource
from triplewire.clients.settings import ClientSettings


class LoginSettings(Protocol):
    """A section of the configuration that has the settings for logging in at another server."""

    @property
    def identity(self) -> str:
        """The client identity to log in with, or "" for no login."""

    @property
    def credentials(self) -> str:
        """The file that stores the client's secret and token, or "" to keep them only in memory."""

    @property
    def ca(self) -> str:
        """The PEM file of the certificate authorities to trust, or "" for those of the system."""


def create_token_source(
    server_url: str, config: LoginSettings, paths: PathsConfig, settings: ClientSettings | None = None
) -> TokenSource | None:
    """Create the source of this process's tokens for the broker at `server_url`, or None without an identity."""
    if not config.identity:
        return None
    # Imported here, so that a process without a login does not load the client library.
    from triplewire.clients.client_credentials import ClientCredentials

    base_url = server_url.rstrip("/")
    return ClientCredentials(
        config.identity,
        f"{base_url}{paths.register}",
        f"{base_url}{paths.token}",
        file=config.credentials or None,
        settings=settings or ClientSettings(ca_file=config.ca or None),
    )
