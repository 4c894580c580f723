"""The commands `triplewire config` and `check`, which print and check the settings."""

from __future__ import annotations

from collections.abc import Sequence
from importlib.resources import files
from pathlib import Path
from typing import TYPE_CHECKING

import click

from triplewire.clients.commands.help import format_examples

from .serve import build_config_overrides

if TYPE_CHECKING:
    from triplewire.broker.config import Config

_COMMON_SETTINGS = {
    "[http]": ("host", "port", "trusted_proxies", "allowed_origins"),
    "[websocket]": ("host", "port"),
    "[tls]": ("certificate", "key", "host", "https_port"),
    "[security]": ("enabled", "permissions"),
    "[store]": ("data", "engine"),
    "[sparql]": ("union_default_graph",),
    "[limits]": ("query_s",),
    "[inference]": ("rules",),
    "[validation]": ("shapes",),
    "[log]": ("level", "format"),
}
_SHORT_FILE_HEADER = """\
# The common settings with their defaults. Uncomment what you change, and start with `triplewire serve --config FILE`.
# `triplewire config --complete` prints all settings, also those of inputs, outputs, alarms, histories and streams.
"""

_data_option = click.option("--data", metavar="DIR", help="Also apply this data directory, as `serve --data` does.")
_override_option = click.option(
    "--set", "settings", metavar="SECTION.KEY=VALUE", multiple=True, help="Also apply this setting."
)


@click.command(epilog=format_examples("triplewire config > broker.toml", "triplewire config --config broker.toml"))
@click.option(
    "--config",
    "config_path",
    type=click.Path(path_type=Path),
    help="Print the effective settings with this settings file.",
)
@_data_option
@click.option("--engine-jpar", type=click.Path(path_type=Path), help="Also apply the settings of a SEPA engine.")
@click.option(
    "--endpoint-jpar",
    type=click.Path(path_type=Path),
    help="Also apply the SPARQL endpoint of a SEPA engine.",
)
@_override_option
@click.option("--effective", is_flag=True, help="Print the effective settings, including the environment's.")
@click.option("--complete", is_flag=True, help="Print every setting with its default and its meaning.")
def config(
    config_path: Path | None,
    data: str | None,
    engine_jpar: Path | None,
    endpoint_jpar: Path | None,
    settings: tuple[str, ...],
    *,
    effective: bool,
    complete: bool,
) -> None:
    """Print the common settings with their defaults, as a file for `triplewire serve --config`.

    With any option but --complete, print all values that `triplewire serve` would use with the same options. Those that
    differ from the default are marked. Values that may be secrets, such as a feed's path and headers, appear as ***.
    Invalid settings are reported as by `triplewire check`.
    """
    if data is not None:
        settings = (f"store.data={data}", *settings)
    if not (effective or config_path or engine_jpar or endpoint_jpar or settings):
        text = files("triplewire.conf").joinpath("broker.toml").read_text(encoding="utf-8")
        print(text if complete else _select_common_settings(text), end="")
        return
    # Imported here, because printing the default file needs none of them.
    from triplewire.broker.config import Config
    from triplewire.broker.config.toml import as_toml

    print(as_toml(_load_and_check(config_path, settings, engine_jpar, endpoint_jpar), Config()), end="")


@click.command(
    epilog=format_examples(
        "triplewire check broker.toml",
        "triplewire check broker.toml --input sensors --topic sensors/park < message.json",
    )
)
@click.argument("file", type=click.Path(path_type=Path))
@_data_option
@click.option("--secure", is_flag=True, help="Also require tokens, as `serve --secure` does.")
@_override_option
@click.option("--input", "input_name", metavar="NAME", help="Try the message on standard input with this input.")
@click.option("--topic", help="The topic of that message.")
@click.option("--key", help="The key of that message, if it is a Kafka record.")
def check(
    file: Path,
    data: str | None,
    settings: tuple[str, ...],
    *,
    secure: bool,
    input_name: str | None,
    topic: str | None,
    key: str | None,
) -> int:
    """Check a settings file, and the files that it names. If anything is invalid, list the problems and exit with 2.

    The check writes nothing and opens no connection, so a broker may be running. To see what the file would change in
    that broker, run `triplewire reload --dry-run`. With --data, the check warns if an update declares a derived
    datatype, such as xsd:int, for a property whose stored values lack it.

    With --input, print what that input reads from a message instead, and why it leaves out the rest. The exit code is
    1 if the message has no reading, or if something would be set aside.
    """
    options = {"store.data": data, "security.enabled": "true" if secure else None}
    overrides = build_config_overrides(options, settings)
    if input_name is not None:
        from triplewire.clients.commands.message_trial import try_message

        return try_message(file, overrides, input_name, topic, key)
    if topic or key:
        raise click.UsageError("--topic and --key need --input")
    loaded = _load_and_check(file, overrides)
    _warn_of_missing_protection(loaded)
    if data is not None:
        from triplewire.broker.server.settings.stored_datatypes import describe_outdated_datatypes

        for warning in describe_outdated_datatypes(loaded):
            click.echo(f"warning: {warning}", err=True)
    print(f"{file} is valid")
    return 0


def _select_common_settings(complete_text: str) -> str:
    """Shorten the complete file. The settings become comments, so that a saved copy follows later defaults."""
    lines = [_SHORT_FILE_HEADER]
    names: tuple[str, ...] = ()
    for line in complete_text.splitlines(keepends=True):
        first_word = line.partition(" ")[0]
        if line.startswith("["):
            names = _COMMON_SETTINGS.get(first_word, ())
            if names:
                lines.append(f"\n{first_word}\n")
        elif first_word in names:
            lines.append(f"# {line}")
    return "".join(lines)


def _load_and_check(
    path: Path | None, settings: Sequence[str], engine_jpar: Path | None = None, endpoint_jpar: Path | None = None
) -> Config:
    from triplewire.broker.config import load
    from triplewire.broker.config.locations import locate_invalid_setting
    from triplewire.broker.server.settings.checking import check_settings

    with locate_invalid_setting(path, settings):
        loaded = load(
            path,
            overrides=settings,
            engine_jpar=engine_jpar,
            endpoint_jpar=endpoint_jpar,
            check_remainder=check_settings,
            keeps_data=True,
        )
        warnings = check_settings(loaded).warnings
    for warning in warnings:
        click.echo(f"warning: {warning}", err=True)
    return loaded


def _warn_of_missing_protection(config: Config) -> None:
    """Print why a start would refuse the settings. That is no error, because `serve` may get further options."""
    from triplewire.broker.errors import InvalidSetting, StoreError
    from triplewire.broker.server.protection import check_protection

    try:
        check_protection(config)
    except (InvalidSetting, StoreError) as error:
        click.echo(f"warning: a start would be refused: {error}", err=True)
