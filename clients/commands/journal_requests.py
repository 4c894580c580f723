"""Requests of commands to the paths below a running broker's `/journal`, which need the scope `admin`."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from http import HTTPStatus

import click

from triplewire.broker.config import PathsConfig
from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused
from triplewire.clients.protocol.flows import HttpRequestAction
from triplewire.clients.settings import ClientSettings

from .common import ADMINISTRATOR_HINT, CredentialAndTlsOptions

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

    def post(
        self, subpath: str, content: bytes = b"", headers: Mapping[str, str] | None = None, *, is_read: bool = False
    ) -> bytes:
        """Post to a path below the journal, and return the response's body. `is_read` says that nothing changes.

        Raises:
            ConnectionLost: The broker cannot be reached, or its response was lost.
            BrokerRefused, BrokerMisbehaved, click.ClickException: The broker has not done what was asked.
        """
        url = f"{self.url.rstrip('/')}{self.path}{subpath}"
        call = HttpRequestAction("POST", url, headers=headers or {}, body=content, is_safe_to_retry=is_read)
        with self.access.create_requests(self.url, None if is_read else ClientSettings(retries=0)) as requests:
            reply = requests.send(call)
        if 200 <= reply.status < 300:
            return reply.body
        if reply.status in {HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED}:
            raise click.ClickException(f"{self.url} {self.missing_reason}")
        try:
            document = json.loads(reply.body)
            code, description = document["error"], document["error_description"]
        except (ValueError, KeyError, TypeError):
            raise self.describe_wrong_response(reply.body, reply.status) from None
        if reply.status in {HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN}:
            raise click.ClickException(f"{description}; {ADMINISTRATOR_HINT}")
        raise BrokerRefused(code, reply.status, description)

    def describe_wrong_response(self, body: bytes, status: int = 200) -> BrokerMisbehaved:
        """Build the error for a response that no broker would send, such as a proxy's page."""
        return BrokerMisbehaved(f"{self.url} answered {status} {body[:200].decode(errors='replace')}")
