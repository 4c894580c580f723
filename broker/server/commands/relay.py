"""The command `triplewire relay`, which runs a relay."""

from __future__ import annotations

import functools
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

import click

from triplewire.broker.runtime.privacy import tighten_umask
from triplewire.clients.commands.common import apply_click_options, require_one_broker
from triplewire.clients.commands.help import SectionedCommand, format_examples
from triplewire.clients.commands.streams.common import StreamAccessOptions, stream_access_options

from .serve import build_config_overrides, config_option, config_override_option, defer_sighup, explain_ports_in_use

C = TypeVar("C", bound="Callable[..., object]")


@dataclass(frozen=True, slots=True)
class RelayCommandOptions:
    """The options of `triplewire relay`: its streams, its ports, and the trackers through which it finds peers."""

    trackers: tuple[str, ...] = ()
    streams: tuple[str, ...] = ()
    node: str | None = None
    region: str | None = None
    host: str | None = None
    stream_port: int | None = None
    link_port: int | None = None
    streams_at: str | None = None
    links_at: str | None = None
    secure: bool = False
    config_path: Path | None = None
    settings: tuple[str, ...] = ()

    def __bool__(self) -> bool:
        return self != RelayCommandOptions()

    def to_config_overrides(self, access: StreamAccessOptions) -> list[str]:
        """Convert the options to `section.key=value` settings. `access` has the relay's credentials for the trackers.

        Raises:
            click.UsageError: `access` has a token or `--insecure`, which trackers do not support.
        """
        values = {
            "relay.trackers": ",".join(self.trackers) or None,
            "relay.node": self.node,
            "relay.region": self.region,
            "relay.host": self.host,
            # With authentication, only the TLS ports listen on the network.
            "stream.host": None if self.secure else self.host,
            "tls.host": self.host,
            "stream.port": self.stream_port,
            "relay.port": self.link_port,
            "relay.streams_at": self.streams_at,
            "relay.links_at": self.links_at,
            "security.enabled": "true" if self.secure else None,
            **_build_relay_login_settings(access),
            **{f"streams.{stream}.overlay": "true" for stream in self.streams},
        }
        return build_config_overrides(values, self.settings)


def overlay_options(command: C) -> C:
    """Add the options for running a relay to a click command, which gets them as one argument named `overlay`."""

    @functools.wraps(command)
    def with_overlay(*args: Any, **given: Any) -> object:
        overlay = RelayCommandOptions(**{name: given.pop(name) for name in RelayCommandOptions.__slots__})
        return command(*args, overlay=overlay, **given)

    options: C = apply_click_options(_OVERLAY_OPTIONS, with_overlay)
    return options


_OVERLAY_OPTIONS = (
    click.option(
        "--tracker", "trackers", metavar="URL", multiple=True, help="Tracker to ask; repeat it for fallbacks."
    ),
    click.option("--stream", "streams", metavar="NAME", multiple=True, help="Stream to serve; repeat it for several."),
    click.option("--node", metavar="ID", help="Name of this relay.  [a new one]"),
    click.option("--region", metavar="NAME", help="Region of this relay: links within a region are preferred."),
    click.option(
        "--host", metavar="ADDRESS", help="Listen at this address; with --secure, over TLS only.  [127.0.0.1]"
    ),
    click.option("--stream-port", type=int, metavar="PORT", help="Port for consumers and publishers.  [8001]"),
    click.option("--link-port", type=int, metavar="PORT", help="Port for other relays.  [8002]"),
    click.option(
        "--streams-at",
        metavar="URL",
        help="Public URL of the stream port, where it differs from the address above.",
    ),
    click.option("--links-at", metavar="URL", help="Public URL of the port for other relays, where it differs."),
    click.option("--secure", is_flag=True, help="Require a token of consumers and publishers."),
    config_option,
    config_override_option,
)


@click.command(
    cls=SectionedCommand,
    epilog=format_examples("triplewire relay --tracker http://localhost:8003 --stream news"),
)
@functools.partial(stream_access_options, has_timeout=False)
@overlay_options
def relay(*, access: StreamAccessOptions, overlay: RelayCommandOptions) -> None:
    """Run a relay, until Ctrl+C or SIGTERM: a server that shares streams with other relays and brokers.

    Events that are published at one of them reach the consumers of all. --stream names the streams, and --tracker the
    server that knows the other relays. The broker at --url registers the --identity, and the trackers check it.
    """
    if not overlay:
        raise click.UsageError("give --tracker and --stream, or settings that have them")
    _run_relay(overlay, access)


@defer_sighup()
def _run_relay(overlay: RelayCommandOptions, access: StreamAccessOptions) -> None:
    """Load the settings and run the relay until it is stopped."""
    from triplewire.broker import config
    from triplewire.broker.config.state_folders import choose_umask, watch_state_folders
    from triplewire.broker.server.relay import run

    settings = config.load(path=overlay.config_path, overrides=overlay.to_config_overrides(access))
    watch_state_folders(settings)
    ports = {
        "--stream-port": (settings.stream.host, settings.stream.port),
        "--link-port": (settings.relay.host, settings.relay.port),
    }
    with explain_ports_in_use(ports), tighten_umask(choose_umask(settings)):
        run(settings)


def _build_relay_login_settings(access: StreamAccessOptions) -> dict[str, str | None]:
    options = access.credential_and_tls_options
    if options.token is not None or options.insecure:
        raise click.UsageError("a relay takes neither --token nor --insecure: trackers know an --identity")
    if options.client_id:
        require_one_broker(access.broker_url)
    return {
        "relay.identity": options.client_id,
        "relay.login": access.broker_url if options.client_id else None,
        "relay.ca": options.ca_file,
    }
