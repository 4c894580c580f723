"""The generated command-line reference lists every command and option."""

from __future__ import annotations

import click
import pytest
from command_line import command_line_page

from triplewire.clients.cli import cli
from triplewire.clients.commands.help import import_group_commands


def commands(group, path):
    for name, command in import_group_commands(group):
        if command.hidden:
            continue
        yield f"{path} {name}", command
        if isinstance(command, click.Group):
            yield from commands(command, f"{path} {name}")


@pytest.fixture(scope="module")
def sections():
    """Text of each command's section, by command."""
    parts = command_line_page().split("\n## ")[1:]
    return {part.partition("\n")[0]: part for part in parts}


def test_each_command_has_a_section_with_its_options(sections):
    commands_by_path = dict(commands(cli, "triplewire"))
    assert set(sections) == {*commands_by_path, "Shared options"}
    shared_sections = dict(part.split("\n", 1) for part in sections["Shared options"].split("\n### ")[1:])
    for path, command in commands_by_path.items():
        shared_texts = [text for heading, text in shared_sections.items() if f"those of [{heading}]" in sections[path]]
        for parameter in command.params:
            if isinstance(parameter, click.Option) and not parameter.hidden:
                assert parameter.opts[0] in "".join([sections[path], *shared_texts]), (path, parameter.opts)


def test_example_is_rendered_as_a_code_block(sections):
    assert "```sh\ntriplewire connectors list sensors\n```" in sections["triplewire connectors list"]


def test_markup_characters_in_help_are_escaped(sections):
    outside = "".join(sections["triplewire consume"].split("`")[::2])
    assert "<" not in outside
    assert "\\*" in outside or "*" not in outside
