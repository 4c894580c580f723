"""Command-line helpers for the example applications: broker options, signal handling and exit codes.

A JSAP profile contains the address of its broker. `--url` and `--ws` override that address for one run, so the
bundled profiles need no editing.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import signal
import sys
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar
from urllib.parse import urlsplit

import click

from triplewire.broker.errors import ClientError, ConnectionLost, ProfileError
from triplewire.clients.protocol.addresses import EndpointUrls, to_websocket_url

CommandT = TypeVar("CommandT", bound="Callable[..., object]")

EXIT_FAILED = 1
EXIT_USAGE = 2
EXIT_UNREACHABLE = 3
EXIT_INTERRUPTED = 130
_DEFAULT_PORTS = {"http": 80, "https": 443, "ws": 80, "wss": 443}


def add_broker_options(command: CommandT) -> CommandT:
    """Add the `--jsap`, `--url` and `--ws` options to a click command."""
    command = click.option(
        "--ws",
        metavar="URL",
        help="WebSocket URL for subscriptions. Defaults to that of --url or the profile.",
    )(command)
    command = click.option("--url", envvar="TRIPLEWIRE_URL", metavar="URL", help="Broker URL; overrides the profile.")(
        command
    )
    return click.option(
        "--jsap",
        type=click.Path(exists=True, dir_okay=False),
        help="JSAP profile to use instead of the bundled one.",
    )(command)


def build_broker_address_overrides(url: str | None, ws: str | None = None) -> dict[str, object]:
    """Build the profile overrides that select the broker at `url` and the WebSocket endpoint at `ws`.

    Raises:
        ValueError: `url` or `ws` is not a valid broker address.
    """
    members: dict[str, object] = {}
    if url is not None:
        addresses = EndpointUrls.from_url(url)
        members["sparql11protocol"] = {
            **build_jsap_endpoint_settings(addresses.query, "query"),
            **build_jsap_endpoint_settings(addresses.update, "update"),
        }
        ws = ws or addresses.subscribe
    if ws is not None:
        parts = urlsplit(to_websocket_url(ws))
        members["sparql11seprotocol"] = {
            "host": parts.hostname,
            "protocol": parts.scheme,
            "availableProtocols": {
                parts.scheme: {"port": parts.port or _DEFAULT_PORTS[parts.scheme], "path": parts.path}
            },
        }
    return members


def build_jsap_endpoint_settings(url: str, operation: str) -> dict[str, Any]:
    """Build a profile's `sparql11protocol` member for the "query" or "update" operation at `url`.

    Raises:
        ValueError: `url` is not an HTTP or HTTPS URL.
    """
    parts = urlsplit(url)
    if parts.scheme not in {"http", "https"} or not parts.hostname:
        raise ValueError(f"endpoint URL must start with http:// or https:// and a host, got {url!r}")
    return {
        "protocol": parts.scheme,
        "host": parts.hostname,
        "port": parts.port or _DEFAULT_PORTS[parts.scheme],
        operation: {"path": parts.path or "/"},
    }


def run_until_done_or_signal(coroutine: Coroutine[Any, Any, int | None]) -> int:
    """Run a coroutine until it returns or SIGINT or SIGTERM cancels it, and return the exit code.

    The exit code is the coroutine's result, or 0 if the coroutine returns None or is canceled.
    """
    return asyncio.run(_await_with_signal_handlers(coroutine))


async def _await_with_signal_handlers(coroutine: Coroutine[Any, Any, int | None]) -> int:
    loop = asyncio.get_running_loop()
    task = asyncio.create_task(coroutine)
    for signal_number in (signal.SIGINT, signal.SIGTERM):
        with contextlib.suppress(NotImplementedError):  # Windows: Ctrl+C raises KeyboardInterrupt instead
            loop.add_signal_handler(signal_number, task.cancel)
    try:
        return await task or 0
    except asyncio.CancelledError:
        return 0


def run_command(command: click.Command, name: str) -> int:
    """Run a click command with the process's arguments and return the exit code.

    An expected error is printed as one line on standard error.
    """
    logging.basicConfig(level=logging.WARNING, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    try:
        result = command.main(prog_name=name, standalone_mode=False)
    except click.UsageError as error:
        error.show()
        return EXIT_USAGE
    except (click.Abort, KeyboardInterrupt):
        return EXIT_INTERRUPTED
    except ConnectionLost as error:
        return _report_failure(name, error, EXIT_UNREACHABLE)
    except (ClientError, ProfileError, ImportError, ValueError, OSError) as error:
        return _report_failure(name, error, EXIT_FAILED)
    return result if isinstance(result, int) else 0


def _report_failure(name: str, error: Exception, exit_code: int) -> int:
    print(f"{name}: {' '.join(str(error).split())}", file=sys.stderr)
    return exit_code
