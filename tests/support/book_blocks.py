"""Extraction and static checks of the fenced code blocks in a documentation page."""

from __future__ import annotations

import re
import shlex
import subprocess
from dataclasses import dataclass
from typing import Any

import click

from triplewire.clients.cli import cli
from triplewire.clients.commands.help import import_group_commands

_FENCE = re.compile(r"^```(?:(\w+)|\{([^}]*)\})\n(.*?)^```$", re.MULTILINE | re.DOTALL)


@dataclass(frozen=True, slots=True)
class FencedBlock:
    """Fenced code block with its language, classes, title and content."""

    language: str
    classes: frozenset[str]
    title: str
    text: str


def parse_fenced_blocks(markdown: str) -> list[FencedBlock]:
    """Return the fenced code blocks of a Markdown page in order."""
    found = []
    for language, attributes, text in _FENCE.findall(markdown):
        classes = re.findall(r"\.(\w+)", re.sub(r'"[^"]*"', "", attributes)) if attributes else [language]
        title = re.search(r'title="([^"]*)"', attributes)
        found.append(FencedBlock(classes[0], frozenset(classes[1:]), title.group(1) if title else "", text))
    return found


def assert_json_matches(came: Any, expected: Any) -> None:
    """Assert that a JSON value equals the expected one, in which `…` matches anything."""
    if isinstance(expected, dict):
        assert came.keys() == expected.keys(), came
        for name, value in expected.items():
            assert_json_matches(came[name], value)
    elif isinstance(expected, list):
        assert len(came) == len(expected), came
        for one, other in zip(came, expected, strict=True):
            assert_json_matches(one, other)
    elif isinstance(expected, str) and "…" in expected:
        assert re.fullmatch(".*".join(map(re.escape, expected.split("…"))), came), came
    else:
        assert came == expected


def find_triplewire_commands(text: str) -> list[list[str]]:
    """Return the words of each `triplewire` command in a shell script."""
    found = []
    for line in text.replace("\\\n", " ").splitlines():
        words = shlex.split(line, comments=True)
        if "triplewire" in words:
            found.append(words[words.index("triplewire") :])
    return found


def check_shell_block(text: str) -> None:
    """Check that bash can parse a script, and that its `triplewire` commands and options exist."""
    read = subprocess.run(["bash", "-n", "-c", text], capture_output=True, text=True, check=False)
    assert read.returncode == 0, read.stderr
    for line in find_triplewire_commands(text):
        words = line[1:]
        command: click.Command = cli
        while isinstance(command, click.Group) and words and words[0] in dict(import_group_commands(command)):
            command = dict(import_group_commands(command))[words.pop(0)]
        there = {name for parameter in command.params for name in (*parameter.opts, *parameter.secondary_opts)}
        used = {word.partition("=")[0] for word in words if word.startswith("--")}
        assert used <= there | {"--help"}, f"{' '.join(line)}: there is no {used - there}"
