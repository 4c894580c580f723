"""The import of a register, which replaces the register's previous version in a running broker."""

from __future__ import annotations

import sys
from dataclasses import dataclass
from typing import Final

import click

from triplewire.clients.historic.loading.loading import open_part_files
from triplewire.clients.historic.parts.report import RejectedRowLimit
from triplewire.clients.historic.plain.preview import ImportPreview
from triplewire.clients.historic.plan import MappingPlan
from triplewire.clients.historic.register import Register
from triplewire.clients.prefixes import escape_control_characters
from triplewire.clients.sparql import SparqlClient

from .options import LoadDestination, SparkOptions, is_option_given
from .preview import print_notes, print_rejections, split_quad
from .terminal import print_warning

_MAX_REMOVED_FRACTION: Final = 0.5
_OPTIONS_FOR_PARTS: Final = ("out", "report", "quarantine", "master", "spark_conf")
_OPTIONS_FOR_READINGS: Final = ("history", "engine")


def needs_parts() -> bool:
    """Return whether the command line asks for something that only a run that writes parts provides."""
    return any(map(is_option_given, _OPTIONS_FOR_PARTS))


@dataclass(frozen=True, slots=True)
class RegisterDestination:
    """The running broker in which a register is replaced. `force` overrules the signs of a wrong file."""

    broker: LoadDestination
    mapping: MappingPlan
    force: bool

    @classmethod
    def prepare(cls, broker: LoadDestination, mapping: MappingPlan, *, force: bool) -> RegisterDestination:
        """Check the command's options.

        Raises:
            click.UsageError: An option does not apply to a register.
        """
        for option in _OPTIONS_FOR_READINGS:
            if is_option_given(option):
                raise click.UsageError(f"--{option} does not apply to a register: import it into a running broker")
        if broker.data is not None:
            raise click.UsageError(f"a register needs a running broker, and none runs on --data {broker.data}")
        return cls(broker, mapping, force)

    @property
    def display_name(self) -> str:
        """The broker's URL."""
        return self.broker.display_name

    def load_rows(self, result: ImportPreview, limit: RejectedRowLimit) -> None:
        """Replace the register with the result of mapping all its rows without Spark.

        Raises:
            click.ClickException: Too many rows were rejected, or a check failed. Nothing was changed.
            ClientError: The broker did not apply an update.
        """
        print_rejections(result)
        if not limit.allows(len(result.rejections), result.checked_rows):
            raise click.ClickException(
                f"{len(result.rejections)} of {result.checked_rows} rows were rejected, over the limit of {limit}, "
                "so nothing was loaded: correct them, or raise --max-rejected"
            )
        self._replace(Register.from_quads(self.mapping, result.quads))

    def load_part_files(self, directory: str, spark: SparkOptions) -> None:
        """Replace the register with the quads in the parts of `directory`. Raises like `load_rows`."""
        files = open_part_files(directory, spark.start_session)
        lines = [line.decode().removesuffix("\n") for line in files.read_lines()]
        self._replace(Register.from_quads(self.mapping, (split_quad(line)[:3] for line in lines)))

    def _replace(self, register: Register) -> None:
        if conflicts := register.describe_conflicts():
            raise click.ClickException(f"nothing was loaded: {conflicts}")
        with self.broker.create_client() as client:
            previous_things = self._check_present_things(register, client)
            for update in register.build_updates(self.broker.graph):
                client.update(update)
        things = register.facts_by_thing.keys()
        removed = sorted(previous_things - things)
        summary = (
            f"{register.shorten(register.term)} has {len(things):,} {'thing' if len(things) == 1 else 'things'}: "
            f"{len(things - previous_things):,} added, {len(removed):,} removed"
        )
        if removed:
            summary += f" ({register.list_things(removed)})"
        print(escape_control_characters(summary), file=sys.stderr)
        if warning := register.describe_empty_properties():
            print_warning(warning)

    def _check_present_things(self, register: Register, client: SparqlClient) -> set[str]:
        """Return the things that the register has in the broker, after a check for the signs of a wrong file."""
        members = [
            (str(row["thing"]), str(row["register"]))
            for row in client.select(register.build_members_query(self.broker.graph))
        ]
        previous_things = {thing for thing, owner in members if owner == register.term}
        new_things = register.facts_by_thing.keys() - previous_things
        removed = sorted(previous_things - register.facts_by_thing.keys())
        if len(removed) > _MAX_REMOVED_FRACTION * len(previous_things):
            self._refuse_unless_forced(
                f"the file lacks {len(removed):,} of the {len(previous_things):,} things of "
                f"{register.shorten(register.term)} ({register.list_things(removed)})",
                "If it is another register, change `register` in the mapping. To remove these things, add --force",
            )
        if shared := {thing: owner for thing, owner in members if thing in new_things}:
            self._refuse_unless_forced(
                f"{len(shared):,} of the things ({register.list_things(sorted(shared))}) are in "
                f"{register.shorten(min(shared.values()))}, which has some of the same properties",
                "If the file is a new version of it, set `register` to that name. If these are other things, give "
                "them other IRIs. To overwrite the properties, add --force",
            )
        if not register.facts_by_thing and not self.force:
            raise click.ClickException("nothing was loaded: the file has no things")
        return previous_things

    def _refuse_unless_forced(self, problem: str, advice: str) -> None:
        if not self.force:
            raise click.ClickException(f"nothing was loaded: {problem}. {advice}")
        print_notes([problem])
