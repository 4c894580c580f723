"""`python -m triplewire.conf.chat`: many users at once and what came of it, or one who types."""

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
from triplewire.conf.brokers import broker_options, overrides, run, until_stopped
from triplewire.jsap import Profile

from .all_to_all import all_to_all
from .client import Client
from .messages import Listener, Message

SHIPPED = Path(__file__).with_name("chat.jsap")
HELP = "write `name: text` to send, /users to see who is there, /leave to unregister; Ctrl-D ends and stays registered"


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@broker_options
@click.option("--name", help="Chat as this user; lines like `bob: hello` are read from standard input.")
@click.option("--clients", type=click.IntRange(2), help="So many users, each of whom writes to every other.")
@click.option("--messages", type=click.IntRange(1), help="So many messages from each to each.")
@click.option(
    "--patience",
    type=float,
    default=30.0,
    show_default=True,
    help="Seconds without an event until it is given up.",
)
def chat(
    name: str | None, clients: int | None, messages: int | None, patience: float, **broker: str | None
) -> int:
    """The chat of the SEPA paper: messages that are sent, received and removed by events alone.

    Without --name the exit code is 1 if a message or an event is missing, or one too many.
    """
    profile = Profile.load(broker["jsap"] or SHIPPED, overrides=overrides(broker["url"], broker["ws"]))
    if name is not None:
        if clients is not None or messages is not None:
            raise click.UsageError("--name is for one user, --clients and --messages are for many")
        return until_stopped(talk(profile, name))
    clients = clients or profile.extended.get("clients", 10)
    messages = messages or profile.extended.get("messages", 10)
    return until_stopped(_measured(profile, clients, messages, patience))


async def _measured(profile: Profile, clients: int, messages: int, patience_s: float) -> int:
    began = time.monotonic()
    totals = await all_to_all(profile, clients, messages, patience_s=patience_s)
    total = clients * (clients - 1) * messages
    print(f"{clients} users, {messages} messages from each to every other: {total} in all")
    print(*totals.lines(), f"{'seconds':<10}{time.monotonic() - began:.1f}", sep="\n")
    return 0 if totals.is_complete(total) else 1


class Screen(Listener):
    """Prints what the user hears."""

    def say(self, line: str) -> None:
        """Print a line, at once."""
        print(line, flush=True)

    def on_message(self, message: Message) -> None:
        """See `Listener`."""
        self.say(f"{message.name}: {message.text}")

    def on_delivered(self, _: NamedNode) -> None:
        """See `Listener`."""
        self.say("(delivered)")

    def on_error(self, error: Exception) -> None:
        """See `Listener`."""
        self.say(f"! {error}")


async def talk(profile: Profile, name: str) -> int:
    """One user's conversation until the input ends or says /leave; the exit code."""
    screen = Screen()
    async with Client(profile, name, screen) as client:
        screen.say(f"{name} is here; {HELP}")
        async for line in _lines(sys.stdin):
            if line == "/leave":
                await client.leave()
                break
            try:
                await _heard(client, line, screen)
            except ClientError as error:
                screen.on_error(error)
    return 0


async def _lines(read: IO[str]) -> AsyncIterator[str]:
    """The lines of a file, pipe or terminal.

    They are read on a daemon thread: a read from a terminal can't be cancelled, and must not hold up the end.
    """
    loop, lines = asyncio.get_running_loop(), asyncio.Queue[str | None]()

    def pump() -> None:
        with contextlib.suppress(RuntimeError):  # the loop has ended before the input
            for line in chain(map(str.strip, read), [None]):
                loop.call_soon_threadsafe(lines.put_nowait, line)

    threading.Thread(target=pump, daemon=True).start()
    while (line := await lines.get()) is not None:
        yield line


async def _heard(client: Client, line: str, screen: Screen) -> None:
    if not line:
        return
    users = await client.users()
    if line == "/users":
        screen.say(", ".join(sorted(users)))
        return
    name, colon, words = (part.strip() for part in line.partition(":"))
    if not colon:
        screen.say(HELP)
    elif name not in users:
        screen.say(f"! nobody is called {name!r}; there are {', '.join(sorted(users))}")
    else:
        await client.say(users[name], words)


if __name__ == "__main__":
    sys.exit(run(chat, "triplewire.conf.chat"))
