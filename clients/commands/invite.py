"""The commands `triplewire invite`, `invitations` and `uninvite`, which let people into the web interface."""

from __future__ import annotations

import functools
import math
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any
from urllib.parse import urlencode, urlsplit

import click

from triplewire.broker.runtime.loopback import is_loopback
from triplewire.clients.auth.invitations import InvitationFlows
from triplewire.clients.protocol.addresses import EndpointUrls
from triplewire.clients.protocol.flows import HttpFlow
from triplewire.clients.protocol.http_drivers import HttpDriver

from .broker_requests import noting_doubt
from .common import (
    ADMINISTRATOR_HINT,
    CredentialAndTlsOptions,
    DurationParam,
    broker_options,
    make_click_validation_callback,
)
from .help import SectionedCommand, format_examples
from .waiting import WaitingTransport

_ROLE_DESCRIPTIONS = {"viewer": "a viewer", "editor": "an editor", "admin": "an administrator"}
_TIME_KEY_BY_STATE = {"open": "expires_at", "expired": "expires_at", "accepted": "accepted_at", "revoked": "revoked_at"}


@dataclass(frozen=True, slots=True)
class _Administrator:
    """The means to manage the invitations of one broker."""

    base_url: str
    flows: InvitationFlows
    driver: HttpDriver

    def run(self, flow: HttpFlow[Any]) -> Any:
        return self.driver.run_flow(flow)


def _administrator_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add `--data`, and `--url` with the credentials as its alternative, passed to the command as `administrator`."""

    @functools.wraps(command)
    def with_administrator(*, url: str, access: CredentialAndTlsOptions, **options: Any) -> None:
        addresses = EndpointUrls.from_url(url)
        authorization = access.create_token_source(url)
        if authorization is None:
            raise click.UsageError(f"the broker must run with --secure; {ADMINISTRATOR_HINT}")
        base_url = addresses.oauth_token.removesuffix("oauth/token")
        settings = access.build_settings()
        flows = InvitationFlows(base_url, settings, authorization)
        with closing(HttpDriver(settings, transport=WaitingTransport(settings, access.timeout_s))) as driver:
            command(administrator=_Administrator(base_url, flows, driver), **options)

    return broker_options()(with_administrator)


@click.command(cls=SectionedCommand, epilog=format_examples("triplewire invite ann"))
@click.argument("name")
@click.option("--editor", is_flag=True, help="Also let the person change the data and the dashboards.")
@click.option("--admin", is_flag=True, help="As --editor, and also let the person open Operations and administer.")
@click.option("--dashboard", metavar="ID|LINK", help="Open this dashboard after the sign-in.")
@click.option(
    "--expires",
    type=DurationParam(),
    default="7d",
    show_default=True,
    help="How long the link can be used. The session that it starts lasts longer.",
)
@click.option(
    "--page-url",
    metavar="URL",
    callback=make_click_validation_callback(EndpointUrls.from_url),
    help="The address of the web interface, for the link.  [security.issuer, or a name in the certificate]",
)
@_administrator_options
def invite(
    administrator: _Administrator,
    name: str,
    dashboard: str | None,
    expires: timedelta,
    page_url: str | None,
    *,
    editor: bool,
    admin: bool,
) -> None:
    """Create a viewer, an editor or an administrator, and print a link that signs one browser in.

    A viewer may query and subscribe. Inviting a name again ends its earlier link and session.
    """
    role = "admin" if admin else "editor" if editor else "viewer"
    route = "operations" if admin and dashboard is None else _build_route(dashboard)
    flow = administrator.flows.invite(name, role, math.ceil(expires.total_seconds()))
    with noting_doubt():
        invitation = administrator.run(flow)
    page_url = (page_url or invitation["page_url"] or administrator.base_url).partition("#")[0].rstrip("/")
    # Browsers send a fragment to no server, not even as a Referer.
    click.echo(f"{page_url}/#{route}{'&' if '?' in route else '?'}invitation={invitation['code']}")
    click.echo(
        f"Send this link to {name} only. It signs one browser in as {_ROLE_DESCRIPTIONS[role]},"
        f" and expires on {_format_time(invitation['expires_at'])}.",
        err=True,
    )
    if is_loopback(urlsplit(page_url).hostname or ""):
        click.echo(
            "It works only on the broker's machine. For others, start the broker with --tls and --host, or set"
            " security.issuer to the address of your proxy.",
            err=True,
        )


@click.command(cls=SectionedCommand, epilog=format_examples("triplewire invitations"))
@_administrator_options
def invitations(administrator: _Administrator) -> None:
    """List the invited people, and whether each link is open, accepted, expired or revoked."""
    rows = [("name", "role", "link")]
    for invitation in administrator.run(administrator.flows.list_invitations()):
        state = invitation["state"]
        when = _format_time(invitation[_TIME_KEY_BY_STATE[state]])
        rows.append((invitation["name"], invitation["role"], f"{state} {'until' if state == 'open' else 'on'} {when}"))
    width = max(len(name) for name, _, _ in rows)
    for name, role, link in rows:
        click.echo(f"{name:{width}}  {role:6}  {link}")


@click.command(cls=SectionedCommand, epilog=format_examples("triplewire uninvite ann"))
@click.argument("name")
@_administrator_options
def uninvite(administrator: _Administrator, name: str) -> None:
    """Revoke an invitation. The person's link, session and subscriptions end immediately."""
    with noting_doubt():
        administrator.run(administrator.flows.revoke(name))
    click.echo(f"{name} no longer has access", err=True)


def _build_route(dashboard: str | None) -> str:
    """Return the fragment of the page that shows a dashboard, given the dashboard's ID or link."""
    if dashboard is None:
        return "dashboards"
    if "#" not in dashboard and "://" not in dashboard:
        return f"dashboards?{urlencode({'stored': dashboard})}"
    route = dashboard.partition("#")[2]
    if not route.startswith("dashboards") or "invitation=" in route:
        raise click.BadParameter("expected a dashboard's ID, or its link with #dashboards", param_hint="--dashboard")
    return route


def _format_time(timestamp: str) -> str:
    return f"{datetime.fromisoformat(timestamp).astimezone():%Y-%m-%d %H:%M %Z}"
