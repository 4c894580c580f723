"""Shows the doubts of an import, and stops the import unless the user accepts them."""

from __future__ import annotations

import sys
from collections.abc import Sequence

import click

from triplewire.clients.prefixes import escape_control_characters

from .terminal import is_interactive


def print_doubts(doubts: Sequence[str]) -> None:
    """Print doubts to standard error."""
    for doubt in doubts:
        click.secho(f"doubt: {escape_control_characters(doubt)}", bold=True, err=True)


def announce_doubts(doubts: Sequence[str]) -> None:
    """Print the doubts of a draft or a dry run, and say that they would stop an import."""
    print_doubts(doubts)
    if doubts:
        print(f"an import loads nothing until {_name_doubts(doubts)} settled", file=sys.stderr)


def require_consent(doubts: Sequence[str], *, force: bool) -> None:
    """Print doubts, and return only if there are none, or if `force` or the user on a terminal accepts them.

    Raises:
        click.ClickException: The doubts stay open.
    """
    print_doubts(doubts)
    if not doubts or force:
        return
    if not is_interactive() or not click.confirm("Is the mapping right as it is?", err=True):
        raise click.ClickException(
            f"nothing was loaded, because {_name_doubts(doubts)} open. If the mapping is right as it is, add --force. "
            "That also overwrites stored data without asking, so first see with --dry-run what would be replaced"
        )


def require_consent_to_overwrite(doubts: Sequence[str]) -> None:
    """Return only if an import overwrites no readings of others, or if the user on a terminal accepts that.

    Raises:
        click.ClickException: The user has not consented.
    """
    print_doubts(doubts)
    if doubts and not (is_interactive() and click.confirm("Overwrite the stored readings?", err=True)):
        raise click.ClickException("nothing was loaded. To overwrite the stored readings, add --force")


def _name_doubts(doubts: Sequence[str]) -> str:
    return "the doubt above is" if len(doubts) == 1 else f"the {len(doubts)} doubts above are"
