"""The command `triplewire demo`, which runs the commands that a user would type."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shlex
import signal
import sys
import tempfile
import time
import tomllib
from collections.abc import AsyncIterator
from dataclasses import dataclass
from importlib.resources import files
from pathlib import Path

import click

from triplewire.broker.errors import ClientError
from triplewire.clients.commands.help import format_examples
from triplewire.conf.command_line import EXIT_FAILED, run_until_done_or_signal
from triplewire.conf.stations.feed import DEFAULT_FEED_PORT, format_feed_url, serve_feed
from triplewire.conf.stations.generator import read_stations, write_past_readings

_PORT = click.IntRange(0, 65535)
_STOP_TIMEOUT_S = 20.0


@click.command(epilog=format_examples("triplewire demo", "triplewire demo stations --http-port 0"))
@click.argument("folder", type=click.Path(file_okay=False, path_type=Path), required=False)
@click.option(
    "--http-port", type=_PORT, metavar="PORT", default=8000, show_default=True, help="HTTP port; 0 takes any free one."
)
@click.option(
    "--feed-port",
    type=_PORT,
    metavar="PORT",
    default=DEFAULT_FEED_PORT,
    show_default=True,
    help="Port of the generated feed.",
)
@click.option("--verbose", is_flag=True, help="Print the commands that set up the site, and their output.")
def demo(folder: Path | None, http_port: int, feed_port: int, verbose: bool = False) -> int:
    """Run a bike-share network on generated data, until Ctrl+C, and print the address of its dashboard.

    FOLDER gets the example's files and the broker's data, so that you can edit them. Existing files are not
    overwritten. Without FOLDER, nothing is kept.
    """
    import fcntl  # noqa: F401 - fails on Windows, where the caller explains that no broker can run

    with contextlib.ExitStack() as stack:
        folder = folder or Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="triplewire-demo-")))
        try:
            return _run_in_folder(folder, http_port, feed_port, verbose)
        except ValueError as error:
            raise ClientError(str(error)) from error


def _run_in_folder(folder: Path, http_port: int, feed_port: int, verbose: bool) -> int:
    _copy_missing_files(folder)
    _check_feed_url(folder / "broker.toml")
    # The subprocesses run in their own sessions, so they would outlive a closed terminal.
    signal.signal(signal.SIGHUP, lambda *_: signal.raise_signal(signal.SIGTERM))
    with serve_feed(folder / "stations.csv", feed_port) as feed_url:
        click.echo("Setting up the demo...")
        if verbose:
            click.echo(f"Feed: {feed_url}\n\n$ cd {shlex.quote(str(folder))}")
        return run_until_done_or_signal(_run_example(_Shell(folder, verbose), http_port, feed_url))


def _copy_missing_files(folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    if any(folder.iterdir()) and not (folder / "past.toml").exists():
        raise ValueError(f"{folder} has other files, and no past.toml of this example; name a new folder")
    for source in (files("triplewire.conf.stations") / "files").iterdir():
        if not (folder / source.name).exists():
            (folder / source.name).write_bytes(source.read_bytes())


def _check_feed_url(settings_path: Path) -> None:
    """Refuse settings that poll another feed, so that generated readings never enter a history of real ones."""
    try:
        settings = tomllib.loads(settings_path.read_text(encoding="utf-8"))
    except tomllib.TOMLDecodeError as error:
        raise ValueError(f"{settings_path}: {error}") from None
    if settings.get("inputs", {}).get("status", {}).get("url") != format_feed_url(DEFAULT_FEED_PORT):
        raise ValueError(
            f"inputs.status.url in {settings_path} is not {format_feed_url(DEFAULT_FEED_PORT)}; "
            "use --feed-port to move the generated feed, or `triplewire serve` to poll another one"
        )


async def _run_example(shell: _Shell, http_port: int, feed_url: str) -> int:
    serve = "serve --config broker.toml"
    serve += f" --http-port {http_port} --ws-port 0 --stream-port 0"
    if feed_url != format_feed_url(DEFAULT_FEED_PORT):
        serve += f" --set inputs.status.url={feed_url}"
    async with shell.start(serve) as broker:
        url = await _read_broker_url(broker)
        if url is None:
            return EXIT_FAILED
        for register, mapping in (("stations.csv", "stations.toml"), ("areas.geojson", "areas.toml")):
            # An import that succeeds prints nothing here, so it must not leave out a row.
            if not await shell.run(f"import {register} --mapping {mapping} --max-rejected 0 --url {url}"):
                return EXIT_FAILED
        if not await shell.run(f"dashboards store dashboard.json --id stations --url {url}"):
            click.echo("dashboard.json was not stored. The broker keeps the version that it has.")
        await _import_past(shell, url)
        click.echo(f"\nOpen {url}/#dashboards?stored=stations")
        click.echo("The stations and their readings are generated. Ctrl+C stops the demo.")
        await broker.wait()
        click.echo("The broker has stopped.", err=True)
        return EXIT_FAILED


async def _read_broker_url(broker: asyncio.subprocess.Process) -> str | None:
    """Wait until the broker is ready, and return its URL. Return None if the broker exits instead."""
    assert broker.stdout is not None
    urls: list[str] = []
    async for line in broker.stdout:
        if line.strip() == b"ready":
            return urls[0]
        urls += re.findall(r"http://[^/\s]+", line.decode())
    await broker.wait()
    return None


async def _import_past(shell: _Shell, url: str) -> None:
    write_past_readings(read_stations(shell.folder / "stations.csv"), shell.folder / "past", int(time.time()))
    # The folder may be from a version whose history had another name.
    settings = tomllib.loads((shell.folder / "broker.toml").read_text(encoding="utf-8-sig"))
    history = next(iter(settings.get("history", {})), "readings")
    if not await shell.run(f"import past --mapping past.toml --history {history} --no-spark --url {url}"):
        click.echo("The past readings were not imported. The next start tries again.")


@dataclass(frozen=True, slots=True)
class _Shell:
    """Runner of `triplewire` commands in the demo's folder. Unless it is verbose, it prints only those that fail."""

    folder: Path
    verbose: bool

    async def run(self, arguments: str) -> bool:
        """Run a command, and return whether it succeeded."""
        async with self.start(arguments, stderr=asyncio.subprocess.STDOUT) as process:
            output, _ = await process.communicate()
        has_succeeded = process.returncode == 0
        if self.verbose:
            click.echo(output, nl=False)
        elif not has_succeeded:
            click.echo(f"\n$ triplewire {arguments}", err=True)
            click.echo(output, nl=False, err=True)
        return has_succeeded

    @contextlib.asynccontextmanager
    async def start(self, arguments: str, stderr: int | None = None) -> AsyncIterator[asyncio.subprocess.Process]:
        """Start a command whose output goes to a pipe. Stop the command and its children at the end of the block."""
        if self.verbose:
            click.echo(f"\n$ triplewire {arguments}")
        command = [sys.executable, "-P", "-m", "triplewire.clients", *arguments.split()]
        process = await asyncio.create_subprocess_exec(
            *command,
            cwd=self.folder,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=stderr,
            start_new_session=True,
        )
        try:
            yield process
        finally:
            try:
                with contextlib.suppress(ProcessLookupError, TimeoutError):
                    os.killpg(process.pid, signal.SIGTERM)
                    await asyncio.wait_for(process.wait(), _STOP_TIMEOUT_S)
            finally:  # also after a second Ctrl+C
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                await process.wait()
