"""The commands `triplewire register`, `login` and `logout`, which manage a client's identity and tokens."""

from __future__ import annotations

import math
import sys
import time
from datetime import UTC, datetime
from pathlib import Path

import click

from triplewire.broker.runtime.owner_file import OwnerFile
from triplewire.clients.protocol.addresses import EndpointUrls
from triplewire.clients.protocol.authorization import BearerToken

from .broker_lists import split_urls
from .common import (
    DEFAULT_BROKER_URL,
    CredentialAndTlsOptions,
    login_options,
    owner_directory_option,
    require_one_broker,
    url_option,
)
from .default_directory import find_default_directory
from .help import SectionedCommand, format_examples


@click.command(
    cls=SectionedCommand,
    epilog=format_examples("triplewire register --url https://localhost:8443 --ca tls/ca.pem --identity ann"),
)
@url_option
@owner_directory_option
@login_options
@click.option("--show", is_flag=True, help="Also print the secret, which other tools take as a password.")
def register(url: str, data: Path | None, access: CredentialAndTlsOptions, *, show: bool = False) -> None:
    """Register a client at a broker.

    The secret is stored in ~/.config/triplewire/credentials.json (or under $XDG_CONFIG_HOME), which only you can read.
    Most brokers register a name only once. With access to the broker's data directory, the name need not be in the
    permissions file.
    """
    owner_key = None
    if data := data or find_default_directory(choices=()):
        owner = OwnerFile.find_running_broker(data)
        if not owner.key:
            raise click.UsageError(f"the broker on {data} has no authentication: start it with --secure")
        owner_key = owner.key
        # The secret is stored under the URL, so the default stays if it leads to this broker.
        if url == DEFAULT_BROKER_URL and not owner.is_at(url):
            url = owner.url
        require_one_broker(url)  # the key is valid only there
    credentials = access.create_oauth_credentials(url)
    client_id, secret = credentials.register_for_tool(owner_key)
    credentials.store_addresses()
    print(f"{access.client_id} is registered at {url}, as client {client_id}", file=sys.stderr)
    if show:
        print(secret)


@click.command(cls=SectionedCommand, epilog=format_examples("triplewire login --identity ann"))
@url_option
@login_options
@click.option("--show", is_flag=True, help="Print the token. Anyone who has it gets your rights.")
def login(url: str, access: CredentialAndTlsOptions, *, show: bool) -> None:
    """Get a token and store it for the other commands, registering the name first if necessary.

    Commands with --identity log in by themselves, so you need this only to check that logging in works.

    With several URLs, separated by commas, you vouch that those brokers share their clients. Each of them can then be
    named alone, and gets the secret that is stored for another.
    """
    credentials = access.create_oauth_credentials(url)
    token = credentials.token()
    credentials.store_addresses()
    print(f"{access.client_id} has a token at {url}, {_describe_expiry(token)}", file=sys.stderr)
    if show:
        print(token.text)


@click.command(cls=SectionedCommand, epilog=format_examples("triplewire logout --identity ann"))
@url_option
@login_options
@click.option("--forget", is_flag=True, help="Delete the secret and the token here, without asking the broker.")
def logout(url: str, access: CredentialAndTlsOptions, *, forget: bool) -> None:
    """Revoke the token. The secret is kept, so that you can log in again."""
    addresses = EndpointUrls.from_url(split_urls(url)[0])
    credentials = access.create_oauth_credentials(url)
    existed = credentials.forget() if forget else credentials.revoke(addresses.oauth_revoke)
    print(f"{access.client_id} {_LOGOUT_MESSAGES[forget, existed]} at {url}", file=sys.stderr)


_LOGOUT_MESSAGES = {
    (False, True): "is logged out",
    (False, False): "had no token",
    (True, True): "is forgotten",
    (True, False): "was not known",
}


def _describe_expiry(token: BearerToken) -> str:
    if math.isinf(token.expires_at):
        return "valid until it is revoked"
    remaining_s = token.expires_at - time.monotonic()
    end = datetime.fromtimestamp(time.time() + remaining_s, UTC).astimezone()
    return f"valid until {end.isoformat(sep=' ', timespec='seconds')} ({remaining_s:.0f} s)"
