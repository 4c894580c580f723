# ruff: noqa: INP001 - MkDocs loads it by its path
"""Generation of the command-line reference page from the click commands."""

from __future__ import annotations

import inspect
import re
from typing import TYPE_CHECKING

import click

from triplewire.clients.cli import LEGACY_COMMANDS_AND_OPTIONS, cli
from triplewire.clients.commands.help import import_group_commands

if TYPE_CHECKING:
    from collections.abc import Iterator

_INTRODUCTION = """# Command line

`triplewire COMMAND --help` prints the same.

| exit code | meaning |
|---|---|
| 0 | success |
| 1 | the broker refused the request, or a check found problems |
| 2 | wrong usage |
| 3 | no connection |
| 130 | interrupted |

Errors are one line on standard error.
"""


def command_line_page() -> str:
    """Render the command-line reference as Markdown."""
    return "\n".join(
        [
            _INTRODUCTION,
            *(_render_command(command, path) for command, path in _walk_commands(cli, "triplewire")),
        ]
    )


def _walk_commands(group: click.Group, path: str) -> Iterator[tuple[click.Command, str]]:
    """Yield each command with its full name, in help order, skipping deprecated aliases."""
    for name, command in import_group_commands(group):
        if name in LEGACY_COMMANDS_AND_OPTIONS:
            continue
        yield command, f"{path} {name}"
        if isinstance(command, click.Group):
            yield from _walk_commands(command, f"{path} {name}")


def _render_command(command: click.Command, path: str) -> str:
    context = click.Context(command, info_name=path)
    usage = " ".join(command.collect_usage_pieces(context))
    parts = [
        f"## {path} {{ #{path.replace(' ', '-')} }}",
        f"```text\n{path} {usage}\n```",
        _render_help(command),
    ]
    if command.epilog:
        lines = inspect.cleandoc(command.epilog).splitlines()
        parts.append("```sh\n" + "\n".join(line.strip() for line in lines if line.startswith("  ")) + "\n```")
    options = [
        record
        for parameter in command.get_params(context)
        if (record := parameter.get_help_record(context)) is not None and parameter.name != "help"
    ]
    if options:
        rows = "\n".join(
            f"| `{_escape_table_cell(_strip_deprecated_names(name))}` | {_escape_markdown(_escape_table_cell(help_))} |"
            for name, help_ in options
        )
        parts.append(f"| option | meaning |\n|---|---|\n{rows}")
    return "\n\n".join(parts) + "\n"


def _strip_deprecated_names(names: str) -> str:
    """Remove deprecated aliases from an option's comma-separated names."""
    return re.sub(rf", (?:{'|'.join(map(re.escape, LEGACY_COMMANDS_AND_OPTIONS))})\b", "", names)


def _render_help(command: click.Command) -> str:
    return _escape_markdown(inspect.cleandoc(command.help or ""))


def _escape_table_cell(text: str) -> str:
    """Collapse whitespace and escape pipes, so that the text fits in one Markdown table cell."""
    return re.sub(r"\s+", " ", text).replace("|", "\\|")


def _escape_markdown(text: str) -> str:
    """Escape Markdown's special characters outside code spans."""
    parts = text.split("`")
    escaped_parts = [
        re.sub(r"([*_<>\[\]])", r"\\\1", part) if index % 2 == 0 else part for index, part in enumerate(parts)
    ]
    return "`".join(escaped_parts)
