"""The command `triplewire config`, which prints the default or the effective settings."""

from __future__ import annotations

from importlib.resources import files
from pathlib import Path

import click

from triplewire.clients.commands.help import format_examples


@click.command(epilog=format_examples("triplewire config > defaults.toml", "triplewire config --config broker.toml"))
@click.option(
    "--config",
    "config_path",
    type=click.Path(path_type=Path),
    help="Print the effective settings with this settings file.",
)
@click.option("--data", metavar="DIR", help="Also apply this data directory, as `serve --data` does.")
@click.option("--engine-jpar", type=click.Path(path_type=Path), help="Also apply the settings of a SEPA engine.")
@click.option(
    "--endpoint-jpar",
    type=click.Path(path_type=Path),
    help="Also apply the SPARQL endpoint of a SEPA engine.",
)
@click.option("--set", "settings", metavar="SECTION.KEY=VALUE", multiple=True, help="Also apply this setting.")
@click.option("--effective", is_flag=True, help="Print the effective settings, including the environment's.")
def config(
    config_path: Path | None,
    data: str | None,
    engine_jpar: Path | None,
    endpoint_jpar: Path | None,
    settings: tuple[str, ...],
    *,
    effective: bool,
) -> None:
    """Print every setting with its default and its meaning, as a file for `triplewire serve --config`.

    With any of the options, check the settings and the files that they name, and print the values that
    `triplewire serve` would use with the same options. Those that differ from the default are marked. If anything is
    invalid, list the problems and exit with 2. The check opens no data and no connection, so a broker may be running.
    """
    if data is not None:
        settings = (f"store.data={data}", *settings)
    if not (effective or config_path or engine_jpar or endpoint_jpar or settings):
        print(files("triplewire.conf").joinpath("broker.toml").read_text(encoding="utf-8"), end="")
        return
    # Imported here, because printing the default file needs none of them.
    from triplewire.broker.config import Config, load
    from triplewire.broker.config.locations import locate_invalid_setting
    from triplewire.broker.config.toml import as_toml
    from triplewire.broker.server.settings.checking import check_settings

    with locate_invalid_setting(config_path, settings):
        effective_config = load(
            config_path,
            overrides=settings,
            engine_jpar=engine_jpar,
            endpoint_jpar=endpoint_jpar,
            check_remainder=check_settings,
        )
        check_settings(effective_config)
    print(as_toml(effective_config, Config()), end="")
