"""The help texts of the commands."""

from __future__ import annotations

import subprocess
import sys

import click
import pytest
from support.book_blocks import check_shell_block

from triplewire.clients import cli
from triplewire.clients.commands.help import SectionedCommand, SectionOption, import_group_commands


def commands(group, words=()):
    for name, command in import_group_commands(group):
        yield (*words, name), command
        if isinstance(command, click.Group):
            yield from commands(command, (*words, name))


ALL = dict(commands(cli.cli))


def test_main_help_has_sections_and_no_truncated_lines(capsys):
    assert cli.run(["--help"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert {f"{section}:" for section in cli.COMMANDS_BY_HELP_SECTION} <= set(lines)
    assert all(lines[index + 1] for index, line in enumerate(lines) if line.endswith(":"))
    assert max(map(len, lines)) <= 80
    assert not [line for line in lines if line.endswith("...") and "Usage" not in line]


@pytest.mark.parametrize(
    "words",
    [words for words, command in ALL.items() if not isinstance(command, click.Group) or command.invoke_without_command],
)
def test_each_command_has_a_valid_example(words, capsys):
    assert cli.run([*words, "--help"]) == 0
    _, heading, examples = capsys.readouterr().out.rpartition("  Example")
    lines = examples.splitlines()[1:]
    assert heading
    names = [" ".join(path) for path, command in ALL.items() if command is ALL[words]]
    assert all(any(f"triplewire {name}" in line for name in names) for line in lines)
    for line in lines:
        check_shell_block(line)


@pytest.mark.parametrize("words", [words for words, command in ALL.items() if isinstance(command, click.Group)])
def test_group_help_has_no_truncated_description(words, capsys):
    assert cli.run([*words, "--help"]) == 0
    _, _, below = capsys.readouterr().out.partition("\nCommands:\n")
    assert below
    assert "..." not in below.partition("\n\n")[0]


def test_mistyped_command_gets_a_suggestion(capsys):
    assert cli.run(["subscrbe"]) == 2
    assert "Did you mean 'subscribe'?" in capsys.readouterr().err


def test_help_and_version_options_import_no_heavy_dependencies():
    code = (
        "import sys; from triplewire.clients import cli; cli.run(['--help']); cli.run(['--version'])\n"
        "print([name for name in ('httpx', 'pyoxigraph', 'rich', 'asyncio', 'yaml') if name in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-P", "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.splitlines()[-1] == "[]"


def test_own_options_are_listed_before_shared_options(capsys):
    assert cli.run(["query", "--help"]) == 0
    text = capsys.readouterr().out
    assert text.index("--named-graph") < text.index("--identity")
    for words, command in ALL.items():
        if any(isinstance(parameter, SectionOption) for parameter in command.params):
            assert isinstance(command, SectionedCommand), words


def test_every_option_has_a_description():
    for words, command in ALL.items():
        assert all(option.help for option in command.params if isinstance(option, click.Option)), words
