"""The warnings of `triplewire import`, and the test for a user who can answer its questions."""

from __future__ import annotations

import sys

import click

from triplewire.clients.prefixes import escape_control_characters


def print_warning(text: str) -> None:
    """Print a warning to standard error, so that it stands out."""
    click.secho(f"\nWARNING: {escape_control_characters(text)}", fg="red", bold=True, err=True)


def is_interactive() -> bool:
    """Return whether a user can answer questions, because standard input and output are terminals."""
    return sys.stdin is not None and sys.stdin.isatty() and sys.stdout.isatty()
