"""The superseded command group `triplewire history`."""

from __future__ import annotations

import click

from .archive import query, rollup, write
from .draft import draft
from .import_subcommands import generate, parts
from .load import load


class _HistoryGroup(click.Group):
    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Find the subcommand. Any other word is probably the name of a history."""
        if args and args[0] not in self.commands and not args[0].startswith("-"):
            ctx.fail(f"No such command {args[0]!r}. To read a history, run `triplewire points {args[0]}`.")
        return super().resolve_command(ctx, args)


@click.group(cls=_HistoryGroup, commands=[query, rollup, load, draft, generate, parts], hidden=True)
def history() -> None:
    """Older names of `triplewire archive` and `triplewire import`, and of their subcommands.

    For the histories that a running broker records, see `triplewire points`.
    """


history.add_command(write, "archive")
