"""The entry point of the `triplewire` command.

Exit codes: 0 success, 1 the broker refused or problems were found, 2 wrong usage, 3 no response, 130 interrupted.
`COMMANDS_BY_HELP_SECTION` names each command's module, which is imported when the command is used.
"""

from __future__ import annotations

import gc
import os
import sys
from contextlib import suppress
from pathlib import Path

import click

from triplewire.broker.errors import (
    BrokerError,
    BrokerRefused,
    ClientError,
    ConfigError,
    ConnectionLost,
    InvalidSettings,
    JournalDamaged,
    ProfileError,
    explain_memory_error,
)
from triplewire.broker.runtime.ownership import hand_over_new_files
from triplewire.broker.values.redaction import redact_url_credentials
from triplewire.clients.commands.help import LazyCommand, LazyGroup
from triplewire.clients.commands.output import discard_output

EXIT_REFUSED = 1
EXIT_USAGE = 2
EXIT_UNREACHABLE = 3
EXIT_INTERRUPTED = 130
HTTP_UNAUTHORIZED = 401
_LOGIN_HINT = (
    "; give --identity NAME, which `triplewire register` creates, --token-file FILE, or the owner's --data DIR"
)
_REGISTRATION_HINT = (
    "; an identity registers only once, and only if security.registration allows it, "
    "which by default takes a section [clients.NAME] in the permissions"
)
_ENCODING_HINT = "set PYTHONUTF8=1, and leave PYTHONIOENCODING unset"
_POSIX_ONLY_MODULES = ("fcntl", "resource")
_WINDOWS_HINT = "Windows can neither run a server nor open its data directory: use WSL or the container"
_SERVER_COMMANDS_PACKAGE = "triplewire.broker.server.commands"

COMMANDS_BY_HELP_SECTION = {
    "Commands": {
        "demo": LazyCommand("triplewire.conf.stations.demo", "Run an example with live data and a dashboard"),
        "serve": LazyCommand(f"{_SERVER_COMMANDS_PACKAGE}.serve", "Run a broker"),
        "config": LazyCommand(f"{_SERVER_COMMANDS_PACKAGE}.config", "Print the settings"),
        "check": LazyCommand(f"{_SERVER_COMMANDS_PACKAGE}.config", "Check a settings file"),
        "reload": LazyCommand(".reload", "Apply edited settings to a running broker"),
        "status": LazyCommand(".status", "Show whether a broker is healthy, and its problems"),
        "top": LazyCommand(".top", "Show load, latency and queues"),
    },
    "Bring data in": {
        "update": LazyCommand(".query", "Execute a SPARQL update"),
        "load": LazyCommand(".load", "Load RDF files"),
        "import": LazyCommand(".historic.load", "Map CSV, XLSX, JSON or Parquet files to RDF, and load them", "load"),
        "connectors": LazyCommand(".connectors", "List and retry the messages that inputs have refused"),
    },
    "Read and watch": {
        "query": LazyCommand(".query", "Evaluate a SPARQL query"),
        "export": LazyCommand(".export", "Write the dataset or one graph as RDF"),
        "subscribe": LazyCommand(".subscribe", "Print changes in the results of a query"),
        "explain": LazyCommand(".query", "Show what a subscription to a query costs"),
        "why": LazyCommand(".why", "Show how the rules lead to an inferred triple"),
        "points": LazyCommand(".points", "Read and correct the points of a history"),
        "validate": LazyCommand(".validate", "Print the violations of SHACL shapes"),
        "dashboards": LazyCommand(".dashboards", "Check, print and deploy dashboards"),
    },
    "Back up and restore": {
        "backup": LazyCommand(f"{_SERVER_COMMANDS_PACKAGE}.backup", "Copy all state of a broker while it runs"),
        "verify": LazyCommand(f"{_SERVER_COMMANDS_PACKAGE}.backup", "Check a backup or a data directory"),
        "undo": LazyCommand(".undo", "Take back one update on a running broker"),
        "restore": LazyCommand(
            f"{_SERVER_COMMANDS_PACKAGE}.backup", "Restore a backup, or the state at an earlier time"
        ),
        "journal": LazyCommand(f"{_SERVER_COMMANDS_PACKAGE}.journal", "Find past changes, or export the dataset"),
        "archive": LazyCommand(".historic.archive", "Archive changes as Parquet files, and query them"),
    },
    "Give access": {
        "invite": LazyCommand(".invite", "Print a link that signs a person in"),
        "invitations": LazyCommand(".invite", "List the invited people"),
        "uninvite": LazyCommand(".invite", "Revoke an invitation"),
        "register": LazyCommand(".login", "Register a program as a client"),
        "login": LazyCommand(".login", "Get a token"),
        "logout": LazyCommand(".login", "Revoke the token"),
        "unprotect": LazyCommand(
            f"{_SERVER_COMMANDS_PACKAGE}.unprotect", "Let a data directory be used without its logins or shapes"
        ),
        "keys": LazyCommand(f"{_SERVER_COMMANDS_PACKAGE}.keys", "Create and renew a TLS certificate"),
    },
    "Build applications": {
        "jsap": LazyCommand(".jsap", "Check an application profile"),
        "npm": LazyCommand(".npm", "Package the JavaScript client"),
        "mcp": LazyCommand(".mcp", "Serve a broker to language models"),
    },
    "Stream and relay": {
        "publish": LazyCommand(".streams.publish", "Publish events to a stream"),
        "consume": LazyCommand(".streams.consume", "Print the events of a stream"),
        "mirror": LazyCommand(".streams.mirror", "Copy a stream to another server"),
        "relay": LazyCommand(f"{_SERVER_COMMANDS_PACKAGE}.relay", "Serve streams of other brokers and relays"),
        "tracker": LazyCommand(f"{_SERVER_COMMANDS_PACKAGE}.serve", "Connect relays with each other"),
    },
}


def installed_version() -> str:
    """Return the package's version from its dist-info folder.

    Importing `importlib.metadata` would double start-up time.
    """
    for folder in sys.path:
        for dist_info in Path(folder or ".").glob("triplewire-*.dist-info"):
            return dist_info.name.removeprefix("triplewire-").removesuffix(".dist-info")
    return "unknown"


@click.command(
    cls=LazyGroup,
    commands_by_section=COMMANDS_BY_HELP_SECTION,
    context_settings={"help_option_names": ["-h", "--help"]},
)
@click.version_option(installed_version(), prog_name="triplewire")
def cli() -> None:
    """A SPARQL event broker and its clients. Run `triplewire COMMAND --help` for a command's options and an example."""


def main() -> None:
    """Run the command in `sys.argv`, and exit with its exit code."""
    if sys.getfilesystemencoding() == "ascii" and "utf8" not in sys._xoptions:  # noqa: SLF001 - documented
        # Only Python's UTF-8 mode also covers arguments, file names and child processes, and it is set at startup.
        arguments = [sys.executable, "-X", "utf8", *sys.orig_argv[1:]]
        os.execve(sys.executable, arguments, os.environ | {"PYTHONUTF8": "1"})  # noqa: S606 - this same program
    if len(sys.argv) > 1:
        _preload_command(sys.argv[1])
    sys.exit(run(sys.argv[1:]))


def _preload_command(name: str) -> None:
    """Import a command's modules as cheaply as possible, because that is most of the work of a short command."""
    # httpx would import its own command line, with rich and pygments. It does without if that import fails.
    sys.modules.setdefault("httpx._main", None)  # type: ignore[arg-type]  # None blocks an import
    gc.disable()
    with suppress(ImportError, MemoryError):  # `run` reports it
        cli.get_command(click.Context(cli), name)
    gc.freeze()  # modules are never garbage, so no collection needs to visit them, including those at the exit
    gc.enable()


def run(arguments: list[str]) -> int:
    """Run a command and return its exit code. Each error is printed as one line on standard error."""
    if arguments and not arguments[0].startswith("-"):
        from triplewire.clients.commands.library_log import configure_library_log

        configure_library_log()
    try:
        result = _invoke_command(arguments)
        sys.stdout.flush()
    except click.exceptions.Exit as exit_request:
        return exit_request.exit_code
    except click.UsageError as error:
        error.show()
        return EXIT_USAGE
    except (click.Abort, KeyboardInterrupt) as interruption:
        _print_notes(interruption)
        return EXIT_INTERRUPTED
    except BrokenPipeError:  # the reader has closed the pipe, as `head` does
        discard_output()
        return 0
    except ConfigError as error:
        return _report_error(error, EXIT_USAGE)
    except ConnectionLost as error:
        return _report_error(error, EXIT_UNREACHABLE)
    except (BrokerError, ClientError, JournalDamaged, ProfileError, click.ClickException, OSError) as error:
        return _report_error(error, EXIT_REFUSED)
    except MemoryError as error:
        # `_report_error` imports modules, for which there may be no memory either.
        print(f"triplewire: {explain_memory_error(error).description}", file=sys.stderr)
        return EXIT_REFUSED
    return result if isinstance(result, int) else 0


def _invoke_command(arguments: list[str]) -> object:
    try:
        # cli.main() would turn every closed pipe into exit code 1.
        with hand_over_new_files(), cli.make_context("triplewire", arguments) as context:
            return cli.invoke(context)
    except ModuleNotFoundError as error:
        if error.name in _POSIX_ONLY_MODULES:
            raise ConfigError(_WINDOWS_HINT) from error
        raise
    except UnicodeEncodeError as error:
        if error.encoding == "utf-8":
            raise
        text = error.object[error.start : error.end]
        raise click.ClickException(f"{text!r:.50} cannot be written in this encoding: {_ENCODING_HINT}") from error


def _describe_refusal(error: BrokerRefused) -> str:
    if error.status == HTTP_UNAUTHORIZED and "triplewire register" not in error.description:
        hint = _REGISTRATION_HINT if error.code == "not_authorized_identity" else _LOGIN_HINT
        return f"{error}{hint}"
    starts_with_code = error.description.lower().startswith(f"{error.code}:")
    return error.description if starts_with_code else str(error)


def _describe_error(error: Exception) -> str:
    if isinstance(error, BrokerRefused):
        return _describe_refusal(error)
    return error.message if isinstance(error, click.ClickException) else str(error)


def _report_error(error: Exception, code: int) -> int:
    from .prefixes import escape_control_characters

    for problem in error.errors if isinstance(error, InvalidSettings) else [error]:
        line = redact_url_credentials(" ".join(_describe_error(problem).split()))
        print(f"triplewire: {escape_control_characters(line)}", file=sys.stderr)
    _print_notes(error)
    return code


def _print_notes(error: BaseException) -> None:
    for note in getattr(error, "__notes__", ()):
        print(f"triplewire: {note}", file=sys.stderr)
