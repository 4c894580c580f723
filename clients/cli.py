"""The command line.  Exit codes: 0 well, 1 the broker refused or problems were found, 2 usage, 3 can't connect.

`SECTIONS` names each command's module, which is imported when the command is used.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

import click

from triplewire.broker.errors import (
    BrokerError,
    BrokerRefused,
    ClientError,
    ConfigError,
    ConnectionLost,
    JournalDamaged,
    ProfileError,
)
from triplewire.clients.commands.help import Lazy, LazyGroup

REFUSED, USAGE, UNREACHABLE, INTERRUPTED = 1, 2, 3, 130
UNAUTHORIZED = 401
_LOG_IN = "; give --identity NAME, which `triplewire login` registers, or --token-file FILE"
_SERVER_COMMANDS = "triplewire.broker.server.commands"

SECTIONS = {
    "Servers": {
        "serve": Lazy(f"{_SERVER_COMMANDS}.serve", "Run a broker"),
        "relay": Lazy(f"{_SERVER_COMMANDS}.relay", "Serve streams of other brokers and relays"),
        "tracker": Lazy(f"{_SERVER_COMMANDS}.serve", "Connect relays with each other"),
        "config": Lazy(f"{_SERVER_COMMANDS}.config", "Print the settings"),
    },
    "Data": {
        "query": Lazy(".query", "Evaluate a SPARQL query"),
        "update": Lazy(".query", "Make a SPARQL update"),
        "subscribe": Lazy(".subscribe", "Print changes in the results of a query"),
        "load": Lazy(".load", "Load RDF files"),
        "explain": Lazy(".query", "Tell what a subscription to a query costs"),
    },
    "Streams": {
        "publish": Lazy(".streams.publish", "Publish events to a stream"),
        "consume": Lazy(".streams.consume", "Print the events of a stream"),
        "mirror": Lazy(".streams.mirror", "Copy a stream to another server"),
    },
    "History": {
        "journal": Lazy(f"{_SERVER_COMMANDS}.journal", "Verify, print, restore and back up a journal"),
        "history": Lazy(".history.history", "Import sensor files, archive and query changes"),
    },
    "Access": {
        "register": Lazy(".login", "Register a client"),
        "login": Lazy(".login", "Get a token"),
        "logout": Lazy(".login", "Revoke the token"),
        "keys": Lazy(f"{_SERVER_COMMANDS}.keys", "Make a certificate for a first try"),
    },
    "Tools": {
        "top": Lazy(".top", "Show load, latency and queues"),
        "jsap": Lazy(".jsap", "Check an application profile"),
        "mcp": Lazy(".mcp", "Serve a broker to language models"),
    },
    "Older names": {
        "token": Lazy(".login", "As register, and login --show"),
    },
}

# Commands and options that have a better name by now; they go on working.
OLDER = ("token", "--chunk-least", "--chunk-most", "--anew")


def installed_version() -> str:
    """The package's version, by the name of its metadata: to load importlib.metadata takes as long as all the rest."""
    for folder in sys.path:
        for found in Path(folder or ".").glob("triplewire-*.dist-info"):
            return found.name.removeprefix("triplewire-").removesuffix(".dist-info")
    return "unknown"


@click.command(cls=LazyGroup, sections=SECTIONS, context_settings={"help_option_names": ["-h", "--help"]})
@click.version_option(installed_version(), prog_name="triplewire")
def cli() -> None:
    """A SPARQL event broker and its clients.  `triplewire COMMAND --help` has the options, and an example."""


def main() -> None:
    """Run the command that the process was started with, and end the process."""
    sys.exit(run(sys.argv[1:]))


def run(arguments: list[str]) -> int:
    """Run a command and return its exit code; errors are one line on standard error."""
    if arguments and not arguments[0].startswith("-"):
        import logging  # noqa: PLC0415 - the help logs nothing

        # Only our own lines tell of errors: the library's warnings would tell them twice.
        logging.getLogger("triplewire.clients").addHandler(logging.NullHandler())
    try:
        # Not cli.main(): it would make every closed pipe an exit code of 1.
        with cli.make_context("triplewire", arguments) as context:
            result = cli.invoke(context)
        sys.stdout.flush()
    except click.exceptions.Exit as done:
        return done.exit_code
    except click.UsageError as error:
        error.show()
        return USAGE
    except (click.Abort, KeyboardInterrupt):
        return INTERRUPTED
    except BrokenPipeError:
        # The reader has what it wanted (`| head`).  Python would complain once more when it flushes at its end.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 0
    except ConfigError as error:
        return _failed(error, USAGE)
    except ConnectionLost as error:
        return _failed(error, UNREACHABLE)
    except BrokerRefused as error:
        return _failed(error, REFUSED, _LOG_IN if error.status == UNAUTHORIZED else "")
    except (BrokerError, ClientError, JournalDamaged, ProfileError, click.ClickException, OSError) as error:
        return _failed(error, REFUSED)
    return result if isinstance(result, int) else 0


def _failed(error: Exception, code: int, hint: str = "") -> int:
    from .prefixes import escaped  # noqa: PLC0415 - the help needs none of it

    message = error.message if isinstance(error, click.ClickException) else str(error)
    print(f"triplewire: {escaped(' '.join(message.split()))}{hint}", file=sys.stderr)
    return code
