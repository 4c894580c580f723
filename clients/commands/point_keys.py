"""The notation for the keys of a history on the command line."""

from __future__ import annotations

import re

import click
from pyoxigraph import RdfFormat, parse

# An absolute IRI has a colon before any equals sign, so it never matches.
_KEY_WITH_VARIABLE_PATTERN = re.compile(r"(\w+)=(.*)", re.DOTALL)


def parse_keys(_: click.Context, __: click.Parameter, texts: tuple[str, ...]) -> object:
    """Convert the values of an option such as --key, as a click callback.

    Return a list of keys, a dict of such lists if the values have the form `VARIABLE=KEY`, or None without values.
    """
    keys_by_variable: dict[str, list[object]] = {}
    for text in texts:
        match = _KEY_WITH_VARIABLE_PATTERN.fullmatch(text)
        variable, key = match.groups() if match else ("", text)
        keys_by_variable.setdefault(variable, []).append(_parse_term(key) if key.startswith(("<", '"')) else key)
    if "" in keys_by_variable and len(keys_by_variable) > 1:
        raise click.BadParameter("name the variable in each key, or in none")
    return keys_by_variable.get("") or keys_by_variable or None


def _parse_term(text: str) -> object:
    try:
        (quad,) = parse(f"<urn:s> <urn:p> {text} .", RdfFormat.N_TRIPLES)
    except (SyntaxError, ValueError) as error:
        raise click.BadParameter(f"{text!r:.200} is not an IRI or a literal in N-Triples") from error
    return quad.object
