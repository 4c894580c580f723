"""Options and gap messages that the stream commands share."""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, Final, TypeVar

import click

from triplewire.broker.wire.gap_markers import ANY_PUBLISHER_CHAIN_ID
from triplewire.clients.commands.common import (
    CredentialAndTlsOptions,
    broker_url_option,
    credential_and_tls_options,
    make_click_validation_callback,
    timeout_option,
)
from triplewire.clients.prefixes import escape_control_characters
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.streams.following import Gap
from triplewire.clients.streams.progress import is_history_gap_event
from triplewire.clients.streams.settings import StreamSettings
from triplewire.clients.streams.urls import publish_url

C = TypeVar("C", bound="Callable[..., object]")
_MAX_UNIX_TIME: Final = 253_402_300_799  # the end of the year 9999

validate_stream_url = make_click_validation_callback(publish_url)
checkpoint_file_option = click.option(
    "--state",
    type=click.Path(dir_okay=False, writable=True),
    help="Continue after the event whose ID is in this file, and keep it up to date.",
)


@dataclass(frozen=True, slots=True)
class StreamAccessOptions:
    """The credentials and TLS options of a stream command, and the URL of the broker that issues its tokens."""

    credential_and_tls_options: CredentialAndTlsOptions = field(repr=False)
    broker_url: str

    @property
    def settings(self) -> StreamSettings:
        """The stream client's settings, with the TLS options and the time limit applied."""
        settings = self.credential_and_tls_options.build_settings()
        return StreamSettings(ca_file=settings.ca_file, verify=settings.verify, timeout_s=settings.timeout_s)

    @property
    def authorization(self) -> Authorization | None:
        """The source of tokens, or None if no token or identity was given."""
        return self.credential_and_tls_options.create_token_source(self.broker_url)


def stream_access_options(command: C, *, has_timeout: bool = True) -> C:
    """Add the options of `credential_and_tls_options`, `--url` and `--timeout`, passed to the command as `access`.

    `--url` is needed because a stream's URL does not reveal the HTTP port that issues tokens.
    """

    @functools.wraps(command)
    def with_access(*args: Any, access: CredentialAndTlsOptions, broker_url: str, **given: Any) -> object:
        return command(*args, access=StreamAccessOptions(access, broker_url), **given)

    broker_option: Any = broker_url_option("With --identity: the broker that issues the tokens.", "broker_url")
    options: C = credential_and_tls_options(broker_option(timeout_option(with_access) if has_timeout else with_access))
    return options


def _format_time(seconds: int) -> str:
    return datetime.fromtimestamp(min(seconds, _MAX_UNIX_TIME), UTC).isoformat()


def warn_about_missed_events(gap: Gap) -> None:
    """Print a warning that events were missed, or may have been."""
    if gap.missing is not None:
        chain, publisher, first, last = gap.missing
        if chain == ANY_PUBLISHER_CHAIN_ID:
            between = f"{_format_time(first)} and {_format_time(last)}"
            print(f"triplewire: events may be missing from those published between {between}", file=sys.stderr)
            return
        count = last - first + 1
        of_publisher = f" of {escape_control_characters(publisher)}" if publisher else ""
        numbers = f"{first} to {last}" if first < last else str(first)
        print(
            f"triplewire: {count} {'events are' if count > 1 else 'event is'} missing: {numbers} of the chain"
            f" {escape_control_characters(chain)}{of_publisher}",
            file=sys.stderr,
        )
        return
    place = f"after {gap.last_seen}"
    if not is_history_gap_event(gap.first):
        place = f"between {gap.last_seen} and {gap.first.event_id}"
    print(f"triplewire: events may be missing {escape_control_characters(place)}", file=sys.stderr)
