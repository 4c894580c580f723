"""What the commands share: options, texts from arguments or files, terminals, signals."""

from __future__ import annotations

import asyncio
import functools
import signal
import sys
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import IO, Any, TypeVar

import click

from triplewire.broker.wire.marked_text import decoded
from triplewire.clients.client_credentials import ClientCredentials
from triplewire.clients.protocol.addresses import Addresses
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.settings import ClientSettings

C = TypeVar("C", bound="Callable[..., object]")

DEFAULT_URL = "http://localhost:8000"


def checked_by(check: Callable[[Any], object]) -> Callable[[click.Context, click.Parameter, Any], Any]:
    """A callback of click's that makes wrong usage of a value for which `check` raises ValueError."""

    def callback(_: click.Context, parameter: click.Parameter, value: Any) -> Any:
        try:
            for each in value if parameter.nargs == -1 else [value]:
                if each is not None:
                    check(each)
        except ValueError as error:
            raise click.BadParameter(str(error)) from error
        return value

    return callback


def broker_url_option(
    help_text: str, name: str = "url", check: Callable[[str], object] = Addresses.of
) -> Callable[[C], C]:
    """`--url` as the argument `name`, from the environment where it is not given."""
    return click.option(
        "--url",
        name,
        envvar="TRIPLEWIRE_URL",
        default=DEFAULT_URL,
        show_default=True,
        show_envvar=True,
        metavar="URL",
        help=help_text,
        callback=checked_by(check),
    )


def url_option(command: C) -> C:
    """`--url`, as most commands have it."""
    return broker_url_option("The broker, or one SPARQL endpoint.")(command)


@dataclass(frozen=True, slots=True)
class Access:
    """How a command proves who asks, and whom it believes: the options of `access_options`."""

    identity: str | None = None
    token: str | None = field(default=None, repr=False)
    ca_file: str | None = None
    insecure: bool = False

    def settings(self, settings: ClientSettings | None = None) -> ClientSettings:
        """The client's settings with what was said of certificates."""
        settings = settings or ClientSettings()
        return replace(
            settings,
            ca_file=self.ca_file or settings.ca_file,
            verify=settings.verify and not self.insecure,
        )

    def authorization(self, at: Addresses) -> Authorization | None:
        """Where tokens for that broker come from; None for none."""
        if self.token is not None or self.identity is None:
            return self.bearer()
        return self.credentials(at)

    def bearer(self) -> Authorization | None:
        """The token that was given, None where none was."""
        token = self.token
        return None if token is None else lambda: token

    def credentials(self, at: Addresses) -> ClientCredentials:
        """The identity's tokens at that broker."""
        assert self.identity is not None  # whoever asks has required the option
        return ClientCredentials(self.identity, at.register, at.token, settings=self.settings())


def access_options(command: C) -> C:
    """`--identity`, `--token`, `--token-file`, `--ca` and `--insecure`, as one argument `access`."""

    @functools.wraps(command)
    def with_access(*args: Any, token: str | None, token_file: Path | None, **given: Any) -> object:
        if token is not None and token_file is not None:
            raise click.UsageError("--token and --token-file exclude each other")
        if token_file is not None:
            with token_file.open(encoding="utf-8", errors="replace") as lines:
                token = lines.readline(65_536).strip()
        if token is not None and not (token.isascii() and token.isprintable() and token):
            raise click.UsageError("the token is empty, or has characters that no token has")
        access = Access(given.pop("identity"), token, given.pop("ca"), given.pop("insecure"))
        return command(*args, access=access, **given)

    options = (
        _identity_option(required=False),
        click.option(
            "--token",
            envvar="TRIPLEWIRE_TOKEN",
            show_envvar=True,
            metavar="TOKEN",
            help="A bearer token.  Other users can see the command line: the variable and --token-file are safer.",
        ),
        click.option(
            "--token-file",
            type=click.Path(exists=True, dir_okay=False, path_type=Path),
            help="Read the bearer token from the first line of a file.",
        ),
        *_tls_options(),
    )
    made: C = with_options(options, with_access)
    return made


def login_options(command: C) -> C:
    """`--identity`, which must be given, `--ca` and `--insecure`, as one argument `access`."""

    @functools.wraps(command)
    def with_access(*args: Any, identity: str, ca: str | None, insecure: bool, **given: Any) -> object:
        return command(*args, access=Access(identity, None, ca, insecure), **given)

    made: C = with_options((_identity_option(required=True), *_tls_options()), with_access)
    return made


def _identity_option(*, required: bool) -> Callable[..., Any]:
    return click.option(
        "--identity",
        envvar="TRIPLEWIRE_IDENTITY",
        show_envvar=True,
        required=required,
        metavar="NAME",
        help="Client ID.  It is registered at the broker when it is first used, and its secret is kept.",
    )


def with_options(options: tuple[Callable[..., Any], ...], command: Any) -> Any:
    """The command with these options, which its help lists in this order."""
    for option in reversed(options):
        command = option(command)
    return command


def _tls_options() -> tuple[Callable[..., Any], ...]:
    return (
        click.option(
            "--ca",
            envvar="TRIPLEWIRE_CA",
            show_envvar=True,
            type=click.Path(exists=True, dir_okay=False),
            help="Trust the certificate authorities in this PEM file.  [the system's]",
        ),
        click.option(
            "--insecure",
            is_flag=True,
            help="Accept any certificate.  Whoever is between you and the broker can then read everything.",
        ),
    )


def sparql_arguments(command: C) -> C:
    """A SPARQL text as the argument, or `-f FILE`."""
    command = click.argument("sparql", required=False)(command)
    return click.option(
        "-f",
        "--file",
        "file",
        type=click.File("rb"),
        help="Read the SPARQL from a file; - is standard input.",
    )(command)


def dataset_options(command: C) -> C:
    """`--default-graph` and `--named-graph` (SPARQL 1.1 Protocol, 2.1.4)."""
    for name, what in (("named", "Add a named graph to"), ("default", "Add a graph to the default graph of")):
        command = click.option(
            f"--{name}-graph",
            f"{name}_graphs",
            metavar="IRI",
            multiple=True,
            help=f"{what} the dataset that is queried.",
        )(command)
    return command


def sparql_text(sparql: str | None, file: IO[bytes] | None) -> str:
    """The one text that was given.

    Raises:
        click.UsageError: there are none, or two.
    """
    if (sparql is None) == (file is None):
        raise click.UsageError("give the SPARQL as an argument or in a file with -f, one of the two")
    if file is None:
        assert sparql is not None
        return sparql
    try:
        return decoded(file.read())
    except UnicodeDecodeError as error:
        raise click.ClickException(f"{file.name}: {error}") from error


def is_terminal() -> bool:
    """Whether a person looks at what we print."""
    return sys.stdout.isatty()


def until_signal(work: Coroutine[Any, Any, None]) -> None:
    """Run `work` until it ends, or Ctrl-C or SIGTERM cancels it, which is how such commands are meant to end."""

    async def cancelable() -> None:
        main = asyncio.current_task()
        assert main is not None
        for number in (signal.SIGINT, signal.SIGTERM):
            asyncio.get_running_loop().add_signal_handler(number, main.cancel)
        with suppress(asyncio.CancelledError):
            await work

    asyncio.run(cancelable())


def say_lost(error: Exception | None) -> None:
    """Say that a connection is lost, None where the stream has ended, and is opened again."""
    print(f"triplewire: {error or 'the stream has ended'}; connecting again", file=sys.stderr)
