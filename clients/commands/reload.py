"""The command `triplewire reload`, which makes a running broker apply its edited settings."""

from __future__ import annotations

import http.client
import json
from contextlib import closing, nullcontext
from dataclasses import replace
from typing import Any
from urllib.parse import urlencode, urlsplit

import click

from triplewire.broker.errors import ConnectionLost, format_reason
from triplewire.broker.outbound.proxies import find_proxy
from triplewire.broker.runtime.tls import client_context
from triplewire.broker.wire.reload import CLIENT_PORT_HEADER, RELOAD_URL_PATH
from triplewire.clients.protocol.failures import FailureKind, classify_failure
from triplewire.clients.protocol.flows import ConnectFailed, HttpReply, HttpRequestAction, parse_error_response
from triplewire.clients.settings import ClientSettings

from .broker_lists import SeveralUrls
from .broker_requests import noting_doubt
from .common import ADMINISTRATOR_HINT, CredentialAndTlsOptions, broker_options, fetch_authorization_headers
from .help import SectionedCommand, format_examples
from .waiting import MAX_UNREACHABLE_S, BrokerWait, enable_keepalive

_LABELS_BY_KEY = {
    "added": "added",
    "changed": "changed",
    "removed": "removed",
    "resumed": "resumed",
    "needs_restart": "needs a restart",
}


@click.command(cls=SectionedCommand, epilog=format_examples("triplewire reload --dry-run", "triplewire reload"))
@click.option("--dry-run", "is_dry_run", is_flag=True, help="Only check the files, and print what would change.")
@click.option(
    "--yes", "is_confirmed", is_flag=True, help="Also apply changes that can harm data, as a shorter max_age."
)
@broker_options(several_urls=SeveralUrls.REFUSE)
def reload(url: str, access: CredentialAndTlsOptions, *, is_dry_run: bool, is_confirmed: bool) -> None:
    """Make a running broker read its settings again, and print what has changed.

    Inputs, outputs, alarms, triggers, named updates, retention, rules, shapes, histories and summaries change in place,
    and clients stay connected. If anything is invalid, nothing changes, and the exit status is 1.

    With authentication, give --data or an administrator's identity. Without it, run this on the broker's machine.
    """
    report = _request_reload(url, access, {"dry_run": is_dry_run, "yes": is_confirmed})
    is_refused = report["result"] == "refused"
    keys = ["needs_restart"] if is_refused else _LABELS_BY_KEY
    lines = [f"{_LABELS_BY_KEY[key]}: {name}" for key in keys for name in report[key]]
    if is_dry_run:
        lines += [f"needs --yes: {deletion}" for deletion in report["deletions"]]
    for line in lines or ([] if is_refused else ["no section differs"]):
        click.echo(line)
    for warning in report["warnings"]:
        click.echo(f"warning: {warning}", err=True)
    for error in report["errors"]:
        click.echo(error, err=True)
    if is_refused:
        raise click.ClickException("the broker keeps its previous settings")


def _request_reload(url: str, access: CredentialAndTlsOptions, flags: dict[str, bool]) -> dict[str, Any]:
    """Ask the broker to reload, and return its report, which may be a refusal.

    Raises:
        ConnectionLost: The broker cannot be reached.
        click.ClickException: The response is no report, as when the caller lacks the permission.
    """
    headers = fetch_authorization_headers(url, access)
    parameters = urlencode({name: "true" for name, is_set in flags.items() if is_set})
    call = HttpRequestAction(
        "POST", f"{url.rstrip('/')}{RELOAD_URL_PATH}?{parameters}", headers=headers, is_safe_to_retry=flags["dry_run"]
    )
    try:
        # A broker without authentication refuses a reload that comes through a proxy.
        if headers and find_proxy(url):
            with access.create_requests(url, ClientSettings(retries=0)) as requests:
                reply = requests.send(replace(call, headers={}))
        else:
            with nullcontext() if call.is_safe_to_retry else noting_doubt():
                reply = _post_directly(call, access)
    except OSError as error:
        raise ConnectFailed(f"{url} can't be reached: {format_reason(error)}") from error
    status, body = reply.status, reply.body.decode(errors="replace")
    try:
        document: dict[str, Any] = json.loads(body)
        if "result" in document:
            return document
        reason = document["error_description"]
    except (ValueError, KeyError, TypeError):
        reason = f"{url} answered {status} {body:.200}"
    if status == http.HTTPStatus.UNAUTHORIZED:
        reason += f"; {ADMINISTRATOR_HINT}"
    raise click.ClickException(reason)


def _post_directly(call: HttpRequestAction, access: CredentialAndTlsOptions) -> HttpReply:
    """Send an empty POST request, and return the response.

    A broker without authentication requires the client's local port in a header (`gates/web/reload.py`). So this
    function uses `http.client`, which can connect, and so reveal that port, before it sends the request.

    Raises:
        OSError: No connection could be opened.
        ConnectionLost, BrokerRefused: The response is lost.
    """
    settings = access.build_settings()
    timeout_s = min(settings.timeout_s, MAX_UNREACHABLE_S)
    address = urlsplit(call.url)
    host = address.hostname or ""
    connection = http.client.HTTPConnection(host, address.port or 80, timeout_s)
    if address.scheme == "https":
        context = client_context(settings.ca_file, verify=settings.verify)
        connection = http.client.HTTPSConnection(host, address.port or 443, timeout=timeout_s, context=context)
    connection.connect()
    connection.sock.settimeout(access.timeout_s)
    enable_keepalive(connection.sock)
    headers = {**call.headers, CLIENT_PORT_HEADER: str(connection.sock.getsockname()[1])}

    def exchange() -> HttpReply:
        with closing(connection):  # on this thread, because closing would wait for a read that is in progress
            try:
                connection.request("POST", f"{address.path}?{address.query}", headers=headers)
                response = connection.getresponse()
                return HttpReply(response.status, body=response.read())
            except (OSError, http.client.HTTPException) as error:
                raise ConnectionLost(f"no response from {call.url}: {format_reason(error)}") from error

    reply = BrokerWait(call.url).run(exchange)
    if classify_failure(error := parse_error_response(reply)) is FailureKind.UNANSWERED:  # by a proxy
        raise error
    return reply
