"""A click group that imports its commands on demand, and the layout of help texts."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from importlib import import_module
from typing import Any, NamedTuple

import click

OWN_OPTIONS_SECTION = "Options"


class LazyCommand(NamedTuple):
    """A command that is not yet imported.

    Attributes:
        module: The command's module, absolute or relative to this package.
        help: The summary in the list of commands.
        function: The command's name in its module, if that differs from its name on the command line.
    """

    module: str
    help: str
    function: str | None = None


class LazyGroup(click.Group):
    """A click group that lists its commands under headings, without importing them for `--help` or `--version`."""

    def __init__(
        self,
        *,
        commands_by_section: Mapping[str, Mapping[str, LazyCommand]],
        **attributes: object,
    ) -> None:
        super().__init__(**attributes)  # type: ignore[arg-type]  # click types them individually
        self._commands_by_section = commands_by_section
        self._commands_by_name = {
            name: lazy for commands in commands_by_section.values() for name, lazy in commands.items()
        }

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names of the commands, in the order of the help."""
        return list(self._commands_by_name)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import and return the command `cmd_name`, or None if it does not exist."""
        lazy = self._commands_by_name.get(cmd_name)
        if lazy is None:
            return None
        command = getattr(import_module(lazy.module, __package__), lazy.function or cmd_name)
        assert isinstance(command, click.Command)
        return command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Find the command that `args` names. If there is none, fail and suggest the most similar name."""
        if args and args[0] not in self._commands_by_name and not args[0].startswith("-"):
            import difflib

            similar = difflib.get_close_matches(args[0], self._commands_by_name, 1)
            ctx.fail(f"No such command {args[0]!r}." + (f" Did you mean {similar[0]!r}?" if similar else ""))
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the list of commands, grouped by section."""
        width = max(map(len, self._commands_by_name))
        for heading, commands in self._commands_by_section.items():
            with formatter.section(heading):
                formatter.write_dl([(name.ljust(width), lazy.help) for name, lazy in commands.items()])


class SectionOption(click.Option):
    """An option that a `SectionedCommand` lists after its own options, together with the others of its section.

    Args:
        section: The heading under which the reference describes the option.
    """

    def __init__(self, *args: Any, section: str, **attributes: Any) -> None:
        super().__init__(*args, **attributes)
        self.section = section


class SectionedCommand(click.Command):
    """A command whose help lists its own options first, and then those that it shares with other commands."""

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write one list of all options, in the order of their sections."""
        with formatter.section(OWN_OPTIONS_SECTION):
            formatter.write_dl([record for records in group_option_help(ctx).values() for record in records])


def group_option_help(context: click.Context) -> dict[str, list[tuple[str, str]]]:
    """Return the names and the description of each option of the context's command, by the heading of its section."""
    sections: dict[str, list[tuple[str, str]]] = {OWN_OPTIONS_SECTION: []}
    for parameter in context.command.get_params(context):
        if isinstance(parameter, click.Option) and (record := parameter.get_help_record(context)):
            heading = parameter.section if isinstance(parameter, SectionOption) else OWN_OPTIONS_SECTION
            sections.setdefault(heading, []).append(record)
    return sections


def import_group_commands(group: click.Group) -> Iterator[tuple[str, click.Command]]:
    """Import the commands of a group, and yield each with its name."""
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if command is not None:
            yield name, command


def format_examples(*commands: str) -> str:
    """Format example command lines as the epilog of a help text."""
    heading = "Example:" if len(commands) == 1 else "Examples:"
    return "\b\n" + "\n".join([heading, *(f"  {command}" for command in commands)])
