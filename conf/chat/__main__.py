"""Command line of the chat example: a benchmark with many users, or an interactive chat for one user."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import threading
import time
from collections.abc import AsyncIterator
from itertools import chain
from pathlib import Path
from typing import IO

import click
from pyoxigraph import NamedNode

from triplewire.broker.errors import ClientError
from triplewire.clients import GenericClient
from triplewire.conf.command_line import (
    add_broker_options,
    build_broker_address_overrides,
    run_command,
    run_until_done_or_signal,
)
from triplewire.jsap import Profile

from .all_to_all import run_all_to_all_benchmark
from .client import ChatClient
from .messages import ChatListener, ChatMessage

BUNDLED_JSAP_PATH = Path(__file__).with_name("chat.jsap")
USAGE_HINT = (
    "write `name: text` to send, /users to see who is there, /leave to unregister; Ctrl-D ends and stays registered"
)


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@add_broker_options
@click.option("--name", help="Chat as this user; lines like `bob: hello` are read from standard input.")
@click.option("--clients", type=click.IntRange(2), help="Number of users; each writes to every other user.")
@click.option("--messages", type=click.IntRange(1), help="Number of messages from each user to each other user.")
@click.option(
    "--patience",
    type=float,
    default=30.0,
    show_default=True,
    help="Give up after this many seconds without an event.",
)
def chat(name: str | None, clients: int | None, messages: int | None, patience: float, **broker: str | None) -> int:
    """Run the chat example of the SEPA paper, in which events drive the delivery and removal of messages.

    Without --name, the exit code is 1 if a message or an event is missing or duplicated.
    """
    profile = Profile.load(
        broker["jsap"] or BUNDLED_JSAP_PATH,
        overrides=build_broker_address_overrides(broker["url"], broker["ws"]),
    )
    if name is not None and (clients is not None or messages is not None):
        raise click.UsageError("--name starts an interactive chat, and cannot be used with --clients or --messages")
    with GenericClient(profile) as client:
        client.query("USERS")  # reports a wrong address at once, whereas an update would wait for the broker
    if name is not None:
        return run_until_done_or_signal(run_interactive_chat(profile, name))
    clients = clients or profile.extended.get("clients", 10)
    messages = messages or profile.extended.get("messages", 10)
    return run_until_done_or_signal(_run_benchmark(profile, clients, messages, patience))


async def _run_benchmark(profile: Profile, clients: int, messages: int, idle_timeout_s: float) -> int:
    started_at = time.monotonic()
    totals = await run_all_to_all_benchmark(profile, clients, messages, idle_timeout_s=idle_timeout_s)
    message_count = clients * (clients - 1) * messages
    print(f"{clients} users, {messages} messages from each to every other: {message_count} in all")
    print(*totals.format_report_lines(), f"{'seconds':<10}{time.monotonic() - started_at:.1f}", sep="\n")
    return 0 if totals.matches_expected_counts(message_count) else 1


class ConsoleListener(ChatListener):
    """Listener that prints incoming messages, delivery receipts and errors."""

    def print_line(self, line: str) -> None:
        """Print a line and flush standard output."""
        print(line, flush=True)

    def on_message(self, message: ChatMessage) -> None:
        """Print an incoming message with its sender's name."""
        self.print_line(f"{message.sender_name}: {message.text}")

    def on_message_delivered(self, _: NamedNode) -> None:
        """Print a delivery receipt."""
        self.print_line("(delivered)")

    def on_error(self, error: Exception) -> None:
        """Print an agent's error."""
        self.print_line(f"! {error}")


async def run_interactive_chat(profile: Profile, name: str) -> int:
    """Chat as one user until standard input ends or the user types /leave, and return the exit code."""
    console = ConsoleListener()
    async with ChatClient(profile, name, console) as client:
        console.print_line(f"{name} is here; {USAGE_HINT}")
        async for line in _read_lines(sys.stdin):
            if line == "/leave":
                await client.leave()
                break
            try:
                await _handle_input_line(client, line, console)
            except ClientError as error:
                console.on_error(error)
    return 0


async def _read_lines(file: IO[str]) -> AsyncIterator[str]:
    """Yield the stripped lines of a file, pipe or terminal.

    A daemon thread reads the lines, because a read from a terminal cannot be canceled and must not delay the exit.
    """
    loop = asyncio.get_running_loop()
    lines = asyncio.Queue[str | None]()

    def forward_lines() -> None:
        with contextlib.suppress(RuntimeError):  # the event loop closed before the input ended
            for line in chain(map(str.strip, file), [None]):
                loop.call_soon_threadsafe(lines.put_nowait, line)

    threading.Thread(target=forward_lines, daemon=True).start()
    while (line := await lines.get()) is not None:
        yield line


async def _handle_input_line(client: ChatClient, line: str, console: ConsoleListener) -> None:
    if not line:
        return
    users = await client.fetch_users()
    if line == "/users":
        console.print_line(", ".join(sorted(users)))
        return
    name, colon, message_text = (part.strip() for part in line.partition(":"))
    if not colon:
        console.print_line(USAGE_HINT)
    elif name not in users:
        console.print_line(f"! unknown user {name!r}; the users are {', '.join(sorted(users))}")
    else:
        await client.send_message(users[name], message_text)


if __name__ == "__main__":
    sys.exit(run_command(chat, "triplewire.conf.chat"))
