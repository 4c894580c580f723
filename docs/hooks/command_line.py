# ruff: noqa: INP001 - not part of a package
"""Generation of the command-line reference page from the click commands."""

from __future__ import annotations

import inspect
from typing import TYPE_CHECKING

import click
from markup import escape_markdown, render_table

from triplewire.clients.cli import COMMANDS_BY_HELP_SECTION, cli
from triplewire.clients.commands.help import OWN_OPTIONS_SECTION, group_option_help, import_group_commands

if TYPE_CHECKING:
    from collections.abc import Iterator

_INTRODUCTION = """# Command line

`triplewire COMMAND --help` prints the description, options and examples of a command. Defaults are in brackets.

| exit code | meaning |
|---|---|
| 0 | success |
| 1 | the broker refused the request, or a check found problems |
| 2 | wrong usage |
| 3 | no connection, or no response |
| 130 | interrupted |

Errors are printed on standard error.

A command waits for a busy broker for as long as that takes, and says so on standard error: after 5 seconds on a
terminal, and otherwise after 30. It fails at once if the broker has stopped, and after about 30 seconds if the broker's
machine cannot be reached. `--timeout` limits the wait for each response. Without it, `top` has a limit of 10 seconds,
and `status`, `consume` and `mirror` have one of 30.

If the response to an update or a load is lost, the command repeats it under the same
[idempotency key](http.md#retries-with-idempotency-key), so it is applied once. If a command cannot find out what has
become of a write, as after `--timeout` or Ctrl-C, it says that the write may have been applied."""


def command_line_page() -> str:
    """Render the command-line reference as Markdown."""
    index = [
        (_render_link(f"triplewire {name}"), command.help)
        for commands in COMMANDS_BY_HELP_SECTION.values()
        for name, command in commands.items()
    ]
    blocks = [_INTRODUCTION, render_table(("command", "purpose"), index)]
    contexts = [
        click.Context(command, info_name=path, help_option_names=[])
        for command, path in _walk_commands(cli, "triplewire")
    ]
    first_commands: dict[tuple[str, str], str] = {}  # by an option's name and description
    shared_options = _collect_shared_options(contexts)
    for context in contexts:
        blocks += [f"## {context.info_name}", *_render_description(context)]
        sections = group_option_help(context)
        descriptions = {}
        references = []
        for name, text in sections.pop(OWN_OPTIONS_SECTION, ()):
            first_command = first_commands.setdefault((name, text), str(context.info_name))
            if first_command == context.info_name:
                descriptions[name] = text
            else:
                references.append(_render_reference(first_command, name))
        if descriptions:
            blocks.append(_render_options(descriptions))
        for heading, options in sections.items():
            if len(options) == len(shared_options[heading]) > 1:
                references.append(f"those of {_render_link(heading)}")
            else:
                references += [_render_reference(heading, name) for name, _ in options]
        if references:
            blocks.append(f"Shared options: {', '.join(references)}.")
    blocks.append("## Shared options")
    for heading, descriptions in shared_options.items():
        blocks += [f"### {heading}", _render_options(descriptions)]
    return "\n\n".join(blocks) + "\n"


def _collect_shared_options(contexts: list[click.Context]) -> dict[str, dict[str, str]]:
    """Return the descriptions of the options that have a section of their own, by its heading and their names."""
    shared_options: dict[str, dict[str, str]] = {}
    for context in contexts:
        for heading, options in group_option_help(context).items():
            if heading != OWN_OPTIONS_SECTION:
                shared_options.setdefault(heading, {}).update(options)
    return shared_options


def _walk_commands(group: click.Group, path: str) -> Iterator[tuple[click.Command, str]]:
    """Yield each command with its full name, in help order."""
    for name, command in import_group_commands(group):
        yield command, f"{path} {name}"
        if isinstance(command, click.Group):
            yield from _walk_commands(command, f"{path} {name}")


def _render_description(context: click.Context) -> Iterator[str]:
    """Yield the usage line, the help text and the examples of the context's command."""
    command = context.command
    yield f"```text\n{context.info_name} {' '.join(command.collect_usage_pieces(context))}\n```"
    for paragraph in inspect.cleandoc(command.help or "").split("\n\n"):
        # In click, a backspace marks a paragraph whose lines must not be wrapped.
        yield f"```text{paragraph[1:]}\n```" if paragraph.startswith("\b") else escape_markdown(paragraph)
    if command.epilog:
        examples = [line.strip() for line in command.epilog.splitlines() if line.startswith("  ")]
        yield "\n".join(["```sh", *examples, "```"])


def _render_options(descriptions: dict[str, str]) -> str:
    rows = [(_render_option_name(name), escape_markdown(text)) for name, text in descriptions.items()]
    return render_table(("option", "meaning"), rows)


def _render_reference(heading: str, name: str) -> str:
    """Render an option's flags, without its argument, as a link to the section that describes the option."""
    flags = ", ".join(word.rstrip(",") for word in name.split() if word.startswith("-"))
    return _render_link(heading, f"`{flags}`")


def _render_option_name(name: str) -> str:
    # Markdown dialects disagree on how to escape a pipe in a code span in a table, so choices get commas.
    return f"`{name.replace('|', ', ')}`"


def _render_link(heading: str, text: str = "") -> str:
    return f"[{text or heading}](#{heading.lower().replace(' ', '-')})"
