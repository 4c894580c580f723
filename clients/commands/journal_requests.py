"""Requests of commands to the paths below a running broker's `/journal`, which need the scope `admin`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

import click

from triplewire.broker.config import PathsConfig
from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused, ConnectionLost, format_reason

from .common import ADMINISTRATOR_HINT, CredentialAndTlsOptions, fetch_authorization_headers

journal_path_option = click.option(
    "--path", default=PathsConfig().journal, show_default=True, help="The broker's paths.journal."
)


@dataclass(frozen=True, slots=True)
class JournalEndpoint:
    """The journal of the broker at `url`. `missing_reason` says why a broker would lack the requested path."""

    url: str
    path: str
    access: CredentialAndTlsOptions
    missing_reason: str = "is too old for this command, or has another paths.journal (--path)"

    def post(self, subpath: str, content: bytes = b"", headers: Mapping[str, str] | None = None) -> bytes:
        """Post to a path below the journal, and return the response's body, however long the broker takes.

        Raises:
            ConnectionLost: The broker cannot be reached, or its response was lost.
            BrokerRefused, BrokerMisbehaved, click.ClickException: The broker has not done what was asked.
        """
        import httpx

        from triplewire.broker.outbound.http import create_http_client

        headers = {**fetch_authorization_headers(self.url, self.access), **(headers or {})}
        settings = self.access.apply_tls_options()
        timeout = httpx.Timeout(settings.timeout_s, read=None)
        try:
            with create_http_client(timeout=timeout, ca_file=settings.ca_file, verify=settings.verify) as http:
                response = http.post(f"{self.url.rstrip('/')}{self.path}{subpath}", content=content, headers=headers)
        except (httpx.HTTPError, httpx.InvalidURL) as error:
            raise ConnectionLost(f"{self.url} can't be reached: {format_reason(error)}") from error
        if response.is_success:
            return response.content
        if response.status_code in {httpx.codes.NOT_FOUND, httpx.codes.METHOD_NOT_ALLOWED}:
            raise click.ClickException(f"{self.url} {self.missing_reason}")
        try:
            document = response.json()
            code, description = document["error"], document["error_description"]
        except (ValueError, KeyError, TypeError):
            raise self.describe_wrong_response(response.content, response.status_code) from None
        if response.status_code in {httpx.codes.UNAUTHORIZED, httpx.codes.FORBIDDEN}:
            raise click.ClickException(f"{description}; {ADMINISTRATOR_HINT}")
        raise BrokerRefused(code, response.status_code, description)

    def describe_wrong_response(self, body: bytes, status: int = 200) -> BrokerMisbehaved:
        """Build the error for a response that no broker would send, such as a proxy's page."""
        return BrokerMisbehaved(f"{self.url} answered {status} {body[:200].decode(errors='replace')}")
