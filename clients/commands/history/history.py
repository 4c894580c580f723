"""The command group `triplewire history`."""

from __future__ import annotations

import click

from .archive import archive, query, rollup
from .import_subcommands import draft, generate, parts
from .load import load


@click.group(commands=[archive, query, rollup, load, draft, generate, parts])
def history() -> None:
    """Archive the changes of a broker, and query the archive.

    `archive`, `query` and `rollup` need the extra `spark`. The other commands are older names for `triplewire import`
    and its subcommands.

    For the histories that a running broker records, see `triplewire points`.
    """
