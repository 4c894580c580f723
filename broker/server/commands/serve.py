"""The commands `triplewire serve` and `tracker`, and the options that `relay` shares with them."""

from __future__ import annotations

import errno
import signal
import socket
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import click

from triplewire.broker.errors import DirectoryInUse
from triplewire.broker.runtime.owner_file import DEFAULT_DATA_DIRECTORY
from triplewire.broker.runtime.privacy import tighten_umask
from triplewire.clients.commands.help import format_examples

config_option = click.option(
    "--config",
    "config_path",
    type=click.Path(path_type=Path),
    help="A settings file (TOML): see `triplewire config`.",
)
config_override_option = click.option(
    "--set",
    "settings",
    metavar="SECTION.KEY=VALUE",
    multiple=True,
    help="Set one setting, as limits.query_s=10.",
)


@contextmanager
def defer_sighup() -> Iterator[None]:
    """Keep SIGHUP pending until a server has installed its handler. By default, the signal would end the process."""
    if not hasattr(signal, "SIGHUP"):  # Windows, where the command goes on to explain that it cannot run
        yield
        return
    previous_mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGHUP})
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, previous_mask)


@click.command(epilog=format_examples("triplewire serve --config broker.toml", "triplewire serve rooms.ttl"))
@config_option
@click.option(
    "--data",
    metavar="DIR",
    help=f"Store the dataset in this directory.  [{DEFAULT_DATA_DIRECTORY}]",
)
@click.option("--follow", metavar="URL", help="Replicate the dataset of this broker.")
@click.option("--memory", is_flag=True, help="Keep the dataset in memory only, and lose it on exit.")
@click.option("--secure", is_flag=True, help="Require a login, except for what the permissions make public.")
@click.option(
    "--tls",
    "tls_directory",
    metavar="DIR",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="Open the TLS ports with DIR/server.pem and DIR/server.key, as from `triplewire keys init`.",
)
@click.option(
    "--allow-origin",
    "allowed_origins",
    metavar="ORIGIN",
    multiple=True,
    help="Allow only web pages from this origin. Can be repeated.  [this machine's, or with logins any]",
)
@click.option(
    "--host",
    metavar="ADDRESS",
    help="Listen at this address; with --secure, on the TLS ports only.  [127.0.0.1]",
)
@click.option("--http-port", type=int, metavar="PORT", help="HTTP port; 0 takes any free one.  [8000]")
@click.option("--ws-port", type=int, metavar="PORT", help="WebSocket port.  [9000]")
@click.option("--stream-port", type=int, metavar="PORT", help="Stream port.  [8001]")
@click.option(
    "--stream-workers",
    type=int,
    metavar="N",
    help="Number of processes that serve the stream port.  [0: the broker's own]",
)
@click.option("--https-port", type=int, metavar="PORT", help="HTTPS port, with a certificate.  [8443]")
@click.option("--wss-port", type=int, metavar="PORT", help="Port for WebSocket over TLS.  [9443]")
@click.option("--tls-stream-port", type=int, metavar="PORT", help="Port for streams over TLS.  [8444]")
@click.option("--engine-jpar", type=click.Path(path_type=Path), help="Read the settings of a SEPA engine.")
@click.option("--endpoint-jpar", type=click.Path(path_type=Path), help="Read the SPARQL endpoint of a SEPA engine.")
@click.option("--no-connectors", is_flag=True, help="Run no inputs and outputs, as for trying a copy of the data.")
@click.option("--repair", is_flag=True, help="Set damaged data aside, and start without it.")
@config_override_option
@click.argument("files", nargs=-1, type=click.Path(exists=True, dir_okay=False, allow_dash=True, path_type=Path))
@defer_sighup()
def serve(
    config_path: Path | None,
    data: str | None,
    follow: str | None,
    *,
    memory: bool,
    secure: bool,
    tls_directory: Path | None,
    allowed_origins: tuple[str, ...],
    host: str | None,
    http_port: int | None,
    ws_port: int | None,
    stream_port: int | None,
    stream_workers: int | None,
    https_port: int | None,
    wss_port: int | None,
    tls_stream_port: int | None,
    engine_jpar: Path | None,
    endpoint_jpar: Path | None,
    no_connectors: bool,
    repair: bool,
    settings: tuple[str, ...],
    files: tuple[Path, ...],
) -> None:
    """Run a broker, until Ctrl+C or SIGTERM.

    With FILES, the broker serves those RDF files from memory, and queries can use their prefixes. Updates do not change
    the files, and are lost on exit. To keep the data, use `triplewire load` instead.
    """
    if memory and data is not None:
        raise click.UsageError("--data and --memory exclude each other")
    option_values = {
        "http.host": None if secure else host,
        "websocket.host": None if secure else host,
        "stream.host": None if secure else host,
        "tls.certificate": tls_directory and tls_directory / "server.pem",
        "tls.key": tls_directory and tls_directory / "server.key",
        "tls.host": host,
        "tls.https_port": https_port,
        "tls.wss_port": wss_port,
        "tls.stream_port": tls_stream_port,
        "security.enabled": "true" if secure else None,
        "http.port": http_port,
        "http.allowed_origins": ",".join(allowed_origins) if allowed_origins else None,
        "websocket.port": ws_port,
        "stream.port": stream_port,
        "stream.workers": stream_workers,
        "store.data": "" if memory else data,
        "follow.url": follow,
        "connectors.enabled": "false" if no_connectors else None,
    }
    from triplewire.broker.config.locations import locate_invalid_setting
    from triplewire.broker.config.state_folders import choose_umask, watch_state_folders
    from triplewire.broker.server import app
    from triplewire.broker.server.settings.source import SettingsSource

    overrides = build_config_overrides(option_values, settings)
    source = SettingsSource(config_path, tuple(overrides), engine_jpar, endpoint_jpar, keeps_data=not (memory or files))
    with locate_invalid_setting(config_path, overrides):
        loaded = source.load()
    watch_state_folders(loaded)
    take_store = None
    if files:
        from .served_files import ServedFiles

        served_files = ServedFiles(files, loaded)
        take_store = served_files.take_store
        source = replace(source, file_prefixes=served_files.prefixes)
        loaded = source.add_file_prefixes(loaded)
    ports = {
        "--http-port": (loaded.http.host, loaded.http.port),
        "--ws-port": (loaded.websocket.host, loaded.websocket.port),
        "--stream-port": (loaded.stream.host, loaded.stream.port),
    }
    if loaded.tls.certificate:
        ports["--https-port"] = (loaded.tls.host, loaded.tls.https_port)
        ports["--wss-port"] = (loaded.tls.host, loaded.tls.wss_port)
        ports["--tls-stream-port"] = (loaded.tls.host, loaded.tls.stream_port)
    with (
        explain_ports_in_use(ports),
        locate_invalid_setting(config_path, overrides),
        tighten_umask(choose_umask(loaded)),
    ):
        try:
            app.run(loaded, source, repair=repair, take_store=take_store)
        except DirectoryInUse as error:
            raise DirectoryInUse(f"{error.description}: to run a second broker, add --data DIR or --memory") from None


@click.command(epilog=format_examples("triplewire tracker --data tracker"))
@config_option
@click.option("--host", metavar="ADDRESS", help="Listen at this address.  [127.0.0.1]")
@click.option("--port", type=int, metavar="PORT", help="Port; 0 takes any free one.  [8003]")
@click.option("--data", metavar="DIR", help="Keep the signing key in this directory.")
@click.option("--secure", is_flag=True, help="Require a token of relays and consumers.")
@config_override_option
@defer_sighup()
def tracker(
    config_path: Path | None,
    host: str | None,
    port: int | None,
    data: str | None,
    *,
    secure: bool,
    settings: tuple[str, ...],
) -> None:
    """Run a tracker, until Ctrl+C or SIGTERM.

    A tracker tells each relay of a stream which neighbors to connect to, and redirects consumers to a nearby
    relay. No events pass through it.
    """
    option_values = {
        "tracker.host": host,
        "tracker.port": port,
        "tracker.data": data,
        "security.enabled": "true" if secure else None,
    }
    from triplewire.broker import config
    from triplewire.broker.config.state_folders import watch_state_folders
    from triplewire.broker.server.tracker import run

    loaded = config.load(path=config_path, overrides=build_config_overrides(option_values, settings))
    watch_state_folders(loaded)
    with explain_ports_in_use({"--port": (loaded.tracker.host, loaded.tracker.port)}):
        run(loaded)


def build_config_overrides(option_values: Mapping[str, object], settings: tuple[str, ...]) -> list[str]:
    """Return `section.key=value` strings for the options that were given, followed by those of --set, which win."""
    return [*(f"{path}={value}" for path, value in option_values.items() if value is not None), *settings]


@contextmanager
def explain_ports_in_use(options: Mapping[str, tuple[str, int]]) -> Iterator[None]:
    """Turn an "address in use" error into a message that names the busy ports and their options.

    Args:
        options: The host and port that each command-line option controls.

    Raises:
        click.ClickException: A port is in use.
    """
    try:
        yield
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
        taken = {option: port for option, (host, port) in options.items() if _is_port_in_use(host, port)}
        if not taken:
            raise
        ports = ", ".join(map(str, taken.values()))
        is_one = len(taken) == 1
        raise click.ClickException(
            f"port{'' if is_one else 's'} {ports} {'is' if is_one else 'are'} in use, perhaps by another broker:"
            f" {', '.join(taken)} {'takes' if is_one else 'take'} another number, or 0 for any free port"
        ) from error


def _is_port_in_use(host: str, port: int) -> bool:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.socket(family, socket.SOCK_STREAM) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((host, port))
        except OSError as error:
            return error.errno == errno.EADDRINUSE
    return False
