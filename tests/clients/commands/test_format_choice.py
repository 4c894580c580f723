"""File extensions as values of `--format`."""

from __future__ import annotations

import click
import pytest

from triplewire.clients import cli


def convert(command_name, value):
    context = click.Context(cli.cli)
    (option,) = (each for each in cli.cli.get_command(context, command_name).params if "--format" in each.opts)
    return option.type.convert(value, option, context)


@pytest.mark.parametrize(
    ("command", "value", "name"),
    [
        ("load", "ttl", "turtle"),
        ("load", ".NQ", "nquads"),
        ("load", "xml", "rdfxml"),
        ("export", "nt", "ntriples"),
        ("export", "json", "jsonld"),
        ("query", "rdf", "rdfxml"),
        ("query", "xml", "xml"),
        ("query", "json", "json"),
        ("points", "srj", "json"),
        ("validate", "ttl", "turtle"),
    ],
)
def test_extension_stands_for_a_format_unless_it_is_the_name_of_one(command, value, name):
    assert convert(command, value) == name


def test_extension_of_a_format_that_the_command_lacks_is_refused():
    with pytest.raises(click.BadParameter, match="ttl"):
        convert("points", "ttl")
