"""Shows the doubts of an import, and stops the import unless the user accepts them."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import click

from triplewire.clients.historic.doubts import describe_shared_sensor
from triplewire.clients.prefixes import escape_control_characters

from .terminal import is_interactive

EARLIER_CHOICES: Final = click.Choice(["replace", "keep"])


def print_doubts(doubts: Sequence[str]) -> None:
    """Print doubts to standard error."""
    for doubt in doubts:
        click.secho(f"doubt: {escape_control_characters(doubt)}", bold=True, err=True)


def announce_doubts(doubts: Sequence[str]) -> None:
    """Print the doubts of a draft or a dry run, and say that they would stop an import."""
    print_doubts(doubts)
    if doubts:
        print(f"an import loads nothing until {_name_doubts(doubts)} settled", file=sys.stderr)


@dataclass(frozen=True, slots=True)
class Consent:
    """The consent that an import's options give. On a terminal, the command prompts for any other consent.

    Attributes:
        guessed_sensor: The IRI of the mapping's sensor, if the user has not confirmed its name.
        earlier: Whether to `replace` or to `keep` the readings that the same file has stored with another mapping.
    """

    accepts_doubts: bool = False
    overwrites: bool = False
    guessed_sensor: str = ""
    earlier: str = ""

    def require_for_doubts(self, doubts: Sequence[str]) -> None:
        """Print doubts, and raise a `click.ClickException` unless the user accepts them."""
        print_doubts(doubts)
        self._ask_about_doubts(doubts)

    def require_for_stored_readings(self, overwrites: Sequence[str], *, shares_sensor: bool) -> None:
        """Print what an import does to other files' readings, and raise a `click.ClickException` without consent."""
        doubts = self.print_effect_on_stored_readings(overwrites, shares_sensor=shares_sensor)
        self._ask_about_doubts(doubts)
        if overwrites and not self.overwrites and not _confirm("Overwrite the stored readings?"):
            raise click.ClickException("nothing was loaded. To overwrite the stored readings, add --force")

    def print_effect_on_stored_readings(self, overwrites: Sequence[str], *, shares_sensor: bool) -> list[str]:
        """Print whether an import joins another file's series, and what it overwrites. Return the first, if it does."""
        doubts = [describe_shared_sensor(self.guessed_sensor)] if shares_sensor else []
        print_doubts([*doubts, *overwrites])
        return doubts

    def choose_for_earlier_import(self) -> str:
        """Return `replace` or `keep`. Raise a `click.ClickException` if neither an option nor a terminal can tell."""
        if self.earlier:
            return self.earlier
        if not is_interactive():
            raise click.ClickException(
                "nothing was loaded. If the mapping corrects the earlier one, add --earlier replace. If it reads other "
                "data from the file, add --earlier keep"
            )
        return str(click.prompt("Replace the earlier readings, or keep them?", type=EARLIER_CHOICES, err=True))

    def _ask_about_doubts(self, doubts: Sequence[str]) -> None:
        if doubts and not self.accepts_doubts and not _confirm("Is the mapping right as it is?"):
            raise click.ClickException(
                f"nothing was loaded, because {_name_doubts(doubts)} open. If the mapping is right as it is, add "
                "--accept-doubts"
            )


def _confirm(question: str) -> bool:
    return is_interactive() and click.confirm(question, err=True)


def _name_doubts(doubts: Sequence[str]) -> str:
    return "the doubt above is" if len(doubts) == 1 else f"the {len(doubts)} doubts above are"
