"""Options and helpers that several commands share."""

from __future__ import annotations

import asyncio
import functools
import os
import re
import shlex
import sys
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import timedelta
from pathlib import Path
from typing import IO, Any, TypeVar

import click
from click.core import ParameterSource

from triplewire.broker.errors import ConfigError
from triplewire.broker.runtime.owner_file import DEFAULT_DATA_DIRECTORY, OwnerFile
from triplewire.broker.runtime.tasks import call_on_stop_signal
from triplewire.broker.runtime.text_files import decode_text, read_token_line
from triplewire.broker.values.durations import parse_duration_ns
from triplewire.clients.client_credentials import ClientCredentials, create_broker_credentials
from triplewire.clients.protocol.addresses import EndpointUrls
from triplewire.clients.protocol.authorization import Authorization, as_token_source
from triplewire.clients.settings import ClientSettings

from .broker_lists import SeveralUrls, find_responding_broker, split_urls
from .broker_requests import BrokerRequests
from .default_directory import find_default_directory, replace_default_url
from .help import SectionOption
from .waiting import WaitingTransport

C = TypeVar("C", bound="Callable[..., object]")

DEFAULT_BROKER_URL = "http://localhost:8000"
ADMINISTRATOR_HINT = "give the broker's directory with --data, or an administrator with --identity"
BROKER_OR_ENDPOINT_HELP = "The broker, or one SPARQL endpoint."
_SPARQL_FILE_NAME_PATTERN = re.compile(r"[\w./~-]+\.(?:rq|ru|sparql)")
_MAX_TIMEOUT_S = 1_000_000  # sockets do not accept a much longer timeout
_access_option = functools.partial(click.option, cls=SectionOption, section="Authentication and TLS")


class DurationParam(click.ParamType):  # type: ignore[type-arg]  # generic from click 8.2 on
    """Click type for durations such as `500ms`, `10s`, `5m`, `2d` and `P2D`."""

    name = "duration"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> timedelta:
        """Parse a non-negative duration. A `timedelta` is returned unchanged."""
        if isinstance(value, timedelta):
            return value
        length_ns = parse_duration_ns(str(value))
        if length_ns is None:
            self.fail(f"{value!r} is not a duration such as 500ms, 10s, 5m, 1h, 2d or P2D", param, ctx)
        try:
            return timedelta(microseconds=length_ns // 1000)
        except OverflowError:
            self.fail(f"{value!r} is too long", param, ctx)


def make_click_validation_callback(
    check: Callable[[Any], object],
) -> Callable[[click.Context, click.Parameter, Any], Any]:
    """Return a click callback that reports a usage error if `check` raises `ValueError` for the value."""

    def callback(_: click.Context, parameter: click.Parameter, value: Any) -> Any:
        try:
            for argument in value if parameter.nargs == -1 else [value]:
                if argument is not None:
                    check(argument)
        except ValueError as error:
            raise click.BadParameter(str(error)) from error
        return value

    return callback


def broker_url_option(
    help_text: str, name: str = "url", check: Callable[[str], object] = EndpointUrls.from_url
) -> Callable[[C], C]:
    """Return a decorator that adds `--url`, with `TRIPLEWIRE_URL` as its fallback, as the parameter `name`."""
    return click.option(
        "--url",
        name,
        envvar="TRIPLEWIRE_URL",
        default=DEFAULT_BROKER_URL,
        show_default=True,
        show_envvar=True,
        metavar="URL",
        help=help_text,
        callback=make_click_validation_callback(lambda urls: [check(url) for url in split_urls(urls)]),
    )


def url_option(command: C) -> C:
    """Add the usual `--url` option to a command."""
    return broker_url_option(BROKER_OR_ENDPOINT_HELP)(command)


def owner_directory_option(command: C) -> C:
    """Add `--data`, with which the user who runs a broker needs no other credentials."""
    return click.option(
        "--data",
        metavar="DIR",
        type=click.Path(file_okay=False, path_type=Path),
        help="The running broker's data directory, or its security.directory. Access to it authorizes you."
        f"  [{DEFAULT_DATA_DIRECTORY}]",
    )(command)


@dataclass(frozen=True, slots=True)
class CredentialAndTlsOptions:
    """The credentials, TLS options and time limit that were given on the command line.

    Attributes:
        listed_urls: All brokers of `--url`, after one has been chosen. Any of them may issue the tokens.
        timeout_s: The value of `--timeout`, if it was given.
    """

    client_id: str | None = None
    token: str | None = field(default=None, repr=False)
    ca_file: str | None = None
    insecure: bool = False
    listed_urls: tuple[str, ...] = ()
    timeout_s: float | None = None

    def build_settings(self, settings: ClientSettings | None = None) -> ClientSettings:
        """Return `settings`, or the default settings, with the TLS options and the time limit applied."""
        settings = settings or ClientSettings()
        return replace(
            settings,
            ca_file=self.ca_file or settings.ca_file,
            verify=settings.verify and not self.insecure,
            timeout_s=self.timeout_s or settings.timeout_s,
        )

    def limit_wait(self, default_s: float) -> CredentialAndTlsOptions:
        """Return these options with a time limit, for a command that checks whether the broker responds."""
        return replace(self, timeout_s=self.timeout_s or default_s)

    def create_requests(self, url: str, defaults: ClientSettings | None = None) -> BrokerRequests:
        """Create a sender of HTTP requests to the broker at `url`."""
        update_url = EndpointUrls.from_url(url).update
        return BrokerRequests(update_url, self.build_settings(defaults), self.create_token_source(url), self.timeout_s)

    def create_token_source(self, url: str) -> Authorization | None:
        """Return a supplier of bearer tokens from `--token`, or else from `--identity`, or None without either."""
        if self.token is not None or self.client_id is None:
            return self.create_static_token_source()
        return self.create_oauth_credentials(url)

    def create_static_token_source(self) -> Authorization | None:
        """Return a function that supplies the bearer token from the command line, or None if none was given."""
        token = self.token
        return None if token is None else lambda: token

    def create_oauth_credentials(self, url: str) -> ClientCredentials:
        """Return the OAuth client credentials with which the client ID from `--identity` gets tokens from a broker."""
        assert self.client_id is not None  # The calling command requires the option.
        urls = dict.fromkeys([*split_urls(url), *self.listed_urls])
        settings = self.build_settings()
        # With several brokers, the command must try the next one instead of waiting.
        transport = WaitingTransport(settings, self.timeout_s) if len(urls) == 1 else None
        return create_broker_credentials(self.client_id, ",".join(urls), settings, transport=transport)


def credential_and_tls_options(command: C) -> C:
    """Add `--identity`, `--token`, `--token-file`, `--ca` and `--insecure`, passed to the command as `access`."""

    @functools.wraps(command)
    def with_access(*args: Any, token: str | None, token_file: Path | None, **given: Any) -> object:
        if token is not None and token_file is not None:
            raise click.UsageError("--token and --token-file exclude each other")
        if token_file is not None:
            try:
                token = read_token_line(token_file)
            except UnicodeDecodeError as error:
                raise click.UsageError("the token contains invalid characters") from error
        if token is not None and not (token.isascii() and token.isprintable() and token):
            raise click.UsageError("the token is empty, or contains invalid characters")
        access = CredentialAndTlsOptions(given.pop("identity"), token, given.pop("ca"), given.pop("insecure"))
        if access.client_id is not None and token is None:
            replace_default_url(given)
        return command(*args, access=access, **given)

    options = (
        _identity_option(required=False),
        _access_option(
            "--token",
            envvar="TRIPLEWIRE_TOKEN",
            show_envvar=True,
            metavar="TOKEN",
            help="A bearer token. Other users can see the command line: the variable and --token-file are safer.",
        ),
        _access_option(
            "--token-file",
            type=click.Path(exists=True, dir_okay=False, path_type=Path),
            help="Read the bearer token from the first line of a file.",
        ),
        *_tls_options(),
    )
    decorated: C = apply_click_options(options, with_access)
    return decorated


def timeout_option(command: C) -> C:
    """Add `--timeout` to the `access` that a decorator above this one passes to the command."""

    @functools.wraps(command)
    def with_timeout(*args: Any, access: CredentialAndTlsOptions, timeout: float | None, **given: Any) -> object:
        if timeout is not None and not 0 < timeout <= _MAX_TIMEOUT_S:
            raise click.BadParameter(f"must be above 0, and at most {_MAX_TIMEOUT_S}", param_hint="--timeout")
        return command(*args, access=replace(access, timeout_s=timeout), **given)

    option = click.option(
        "--timeout",
        cls=SectionOption,
        section="Waiting",
        envvar="TRIPLEWIRE_TIMEOUT",
        show_envvar=True,
        type=float,
        metavar="SECONDS",
        help="Give up if the broker takes longer to respond to a request.",
    )
    decorated: C = apply_click_options((option,), with_timeout)
    return decorated


def fetch_authorization_headers(url: str, access: CredentialAndTlsOptions) -> dict[str, str]:
    """Return the headers that authorize one request to the broker at `url`. They are empty without credentials."""
    token = as_token_source(access.create_token_source(url)).token().text
    return {"Authorization": f"Bearer {token}"} if token else {}


def find_owner_access(data: Path, access: CredentialAndTlsOptions) -> tuple[str, CredentialAndTlsOptions]:
    """Return the URL of the broker that runs on a directory, and its owner's credentials, or raise `ConfigError`.

    The result keeps only the time limit of `access`.
    """
    owner = OwnerFile.find_running_broker(data)
    return owner.url, CredentialAndTlsOptions(token=owner.key or None, timeout_s=access.timeout_s)


def choose_broker(url: str, access: CredentialAndTlsOptions) -> tuple[str, CredentialAndTlsOptions]:
    """Return the URL of one broker that responds if `url` lists several, and credentials that are valid at it."""
    urls = split_urls(url)
    if len(urls) == 1:
        return url, access
    return find_responding_broker(urls, access.build_settings()), replace(access, listed_urls=tuple(urls))


def require_one_broker(url: str) -> None:
    """Raise `ConfigError` if `url` lists several brokers."""
    if len(urls := split_urls(url)) > 1:
        raise ConfigError(f"this command concerns one broker: give --url one of {', '.join(urls)}")


def choose_load_target(
    url: str, access: CredentialAndTlsOptions, data: Path | None, engine: str | None
) -> tuple[str, CredentialAndTlsOptions, Path | None]:
    """Return the URL, credentials and directory for a load. A broker that runs on `data` replaces that directory."""
    if data is None:
        return *choose_broker(url, access), None
    if engine is None:
        with suppress(ConfigError):
            return *find_owner_access(data, access), None
    return url, access, data


def broker_options(
    url_help: str = "The broker.",
    check_url: Callable[[str], object] = EndpointUrls.from_url,
    several_urls: SeveralUrls = SeveralUrls.CHOOSE,
) -> Callable[[C], C]:
    """Return a decorator that adds `--url` with the credentials, `--data` as the owner's alternative, and `--timeout`.

    The command gets the parameters `url` and `access`.
    """

    def add_options(command: C) -> C:
        @functools.wraps(command)
        def with_broker(*, data: Path | None, url: str, access: CredentialAndTlsOptions, **options: Any) -> object:
            if data := data or find_default_directory():
                url, access = find_owner_access(data, access)
                # Like --url, it overrides the address in a profile, which must never get the owner's key.
                click.get_current_context().set_parameter_source("url", ParameterSource.COMMANDLINE)
            elif several_urls is SeveralUrls.CHOOSE:
                url, access = choose_broker(url, access)
            elif several_urls is SeveralUrls.REFUSE:
                require_one_broker(url)
            return command(url=url, access=access, **options)

        options = (
            broker_url_option(url_help, check=check_url),
            owner_directory_option,
            credential_and_tls_options,
            timeout_option,
        )
        decorated: C = apply_click_options(options, with_broker)
        return decorated

    return add_options


def login_options(command: C) -> C:
    """Add a required `--identity`, `--ca`, `--insecure` and `--timeout`, passed to the command as `access`."""
    command = timeout_option(command)

    @functools.wraps(command)
    def with_access(*args: Any, identity: str, ca: str | None, insecure: bool, **given: Any) -> object:
        replace_default_url(given)
        return command(*args, access=CredentialAndTlsOptions(identity, None, ca, insecure), **given)

    decorated: C = apply_click_options((_identity_option(required=True), *_tls_options()), with_access)
    return decorated


def _identity_option(*, required: bool) -> Callable[..., Any]:
    option: Callable[..., Callable[..., Any]] = click.option if required else _access_option
    return option(
        "--identity",
        envvar="TRIPLEWIRE_IDENTITY",
        show_envvar=True,
        required=required,
        metavar="NAME",
        help="Client ID. It is registered at the broker on first use, and its secret is stored.",
    )


def apply_click_options(options: tuple[Callable[..., Any], ...], command: Any) -> Any:
    """Apply click option decorators to `command`, so that its help lists them in the given order."""
    for option in reversed(options):
        command = option(command)
    return command


def _tls_options() -> tuple[Callable[..., Any], ...]:
    return (
        _access_option(
            "--ca",
            envvar="TRIPLEWIRE_CA",
            show_envvar=True,
            type=click.Path(exists=True, dir_okay=False),
            help="Trust the certificate authorities in this PEM file.  [the system's]",
        ),
        _access_option(
            "--insecure",
            is_flag=True,
            help="Accept any certificate. Anyone on the network path can then read the traffic.",
        ),
    )


def sparql_arguments(command: C) -> C:
    """Add the argument for a SPARQL text, and `-f FILE` as its alternative."""
    command = click.argument("sparql", required=False)(command)
    return click.option(
        "-f",
        "--file",
        "file",
        type=click.File("rb"),
        help="Read the SPARQL from a file; - is standard input.",
    )(command)


def query_dataset_options(command: C) -> C:
    """Add `--default-graph` and `--named-graph` (SPARQL 1.1 Protocol, 2.1.4)."""
    for name, action in (
        ("named", "Add a named graph to"),
        ("default", "Add a graph to the default graph of"),
    ):
        command = click.option(
            f"--{name}-graph",
            f"{name}_graphs",
            metavar="IRI",
            multiple=True,
            help=f"{action} the dataset that is queried.",
        )(command)
    return command


def read_sparql(sparql: str | None, file: IO[bytes] | None) -> str:
    """Return the SPARQL text from the argument or from the file.

    Raises:
        click.UsageError: Neither or both were given, or the argument is a file name.
    """
    if (sparql is None) == (file is None):
        raise click.UsageError("give the SPARQL either as an argument or in a file with -f")
    if file is None:
        assert sparql is not None
        # Unlike Path.is_file, os.path.isfile accepts a text that is too long for a file name.
        if os.path.isfile(sparql) or _SPARQL_FILE_NAME_PATTERN.fullmatch(sparql):  # noqa: PTH113
            raise click.UsageError(f"{sparql} is a file name, not SPARQL: use -f {shlex.quote(sparql)}")
        return sparql
    try:
        return decode_text(file.read())
    except UnicodeDecodeError as error:
        raise click.ClickException(f"{file.name}: {error}") from error


def is_terminal() -> bool:
    """Return whether standard output is a terminal."""
    return sys.stdout.isatty()


def run_until_signal(work: Coroutine[Any, Any, None]) -> None:
    """Run the coroutine `work` until it ends, or until Ctrl+C or SIGTERM cancels it, which is a normal exit."""

    async def cancelable() -> None:
        main = asyncio.current_task()
        assert main is not None
        call_on_stop_signal(main.cancel)
        with suppress(asyncio.CancelledError):
            await work

    asyncio.run(cancelable())


def report_disconnect(error: Exception | None) -> None:
    """Print that the connection was lost and is being reopened. `error` is None if the stream ended normally."""
    print(f"triplewire: {error or 'the stream has ended'}; connecting again", file=sys.stderr)


def warn_of_expired_times(count: int) -> None:
    """Tell the user if the broker's retention policies will delete some of what a command has loaded."""
    if count:
        click.echo(
            f"warning: {count:,} of the loaded times are too old for a retention policy of the broker, "
            "which will delete their subjects",
            err=True,
        )


def format_count(count: int, noun: str) -> str:
    """Return a count with a regular noun, such as "1 point" or "2,500 points"."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"
