"""The notation for the keys of a history on the command line."""

from __future__ import annotations

import re
from contextlib import suppress
from functools import cached_property
from typing import Any

import click
from pyoxigraph import NamedNode, RdfFormat, parse

from triplewire.broker.errors import BrokerRefused
from triplewire.clients.historic.loading.backfill import find_history
from triplewire.clients.historic.loading.history_keys import read_keys
from triplewire.clients.sparql import SparqlClient

# An absolute IRI has a colon before any equals sign, so it never matches.
_KEY_WITH_VARIABLE_PATTERN = re.compile(r"(\w+)=(.*)", re.DOTALL)
_PREFIXED_NAME_PATTERN = re.compile(r"(?!urn:)(?:[^\W\d_][\w.-]*)?:(?!//)(?:\S.*)?")


def parse_keys(_: click.Context, __: click.Parameter, texts: tuple[str, ...]) -> object:
    """Convert the values of an option such as --key, as a click callback.

    Return a list of keys, a dict of such lists if the values have the form `VARIABLE=KEY`, or None without values.
    Beside such values, the keys without a variable have the name "".
    """
    keys_by_variable: dict[str, list[object]] = {}
    for text in texts:
        match = _KEY_WITH_VARIABLE_PATTERN.fullmatch(text)
        variable, key = match.groups() if match else ("", text)
        keys_by_variable.setdefault(variable, []).append(_parse_term(key) if key.startswith(("<", '"')) else key)
    if keys_by_variable.keys() == {""}:
        return keys_by_variable[""]
    return keys_by_variable or None


def _parse_term(text: str) -> object:
    try:
        (quad,) = parse(f"<urn:s> <urn:p> {text} .", RdfFormat.N_TRIPLES)
    except (SyntaxError, ValueError) as error:
        raise click.BadParameter(f"{text!r:.200} is not an IRI or a literal in N-Triples") from error
    return quad.object


class KeyExpander:
    """An expander of prefixed names in the results of `parse_keys`, with the broker's prefixes.

    A text such as `zone:1` can also be a literal or a whole IRI. So it stays as it is if the history has that key.
    """

    def __init__(self, client: SparqlClient, history_name: str) -> None:
        self._client = client
        self._history_name = history_name

    def expand_keys(self, selection: Any, variable: str = "") -> object:
        """Expand the keys that select points."""
        if isinstance(selection, dict):
            return {name: self.expand_keys(keys, name) for name, keys in self._name_first_variable(selection).items()}
        return selection and [
            self._expand(key) if _is_prefixed_name(key) and not self._has_points(variable, key) else key
            for key in selection
        ]

    def expand_new_keys(self, selection: Any, old_selection: Any, variable: str = "") -> object:
        """Expand the keys that replace those of the expanded `old_selection`. The new key of a literal is a literal."""
        if isinstance(selection, dict):
            selection = self._name_first_variable(selection)
            return {name: self.expand_new_keys(keys, old_selection, name) for name, keys in selection.items()}
        return selection and [
            self._expand(key) if _is_prefixed_name(key) and self._selects_iri(old_selection, variable) else key
            for key in selection
        ]

    def warn_of_unknown_keys(self, selection: Any) -> None:
        """Print a warning for each key of an expanded selection that has no points, and so is probably misspelled."""
        keys_by_variable = selection if isinstance(selection, dict) else {"": selection or ()}
        with suppress(BrokerRefused):  # A client may have the right to edit, but not to read.
            for variable, keys in keys_by_variable.items():
                for key in keys:
                    if not any(read_keys(self._client, self._history_name, {variable: key} if variable else key)):
                        click.echo(
                            f"warning: no point has {key} as its {variable or 'first key'}; "
                            f"`triplewire points {self._history_name} --last 1` lists the keys",
                            err=True,
                        )

    def _name_first_variable(self, selection: dict[str, Any]) -> dict[str, Any]:
        if "" not in selection:
            return selection
        first = find_history(self._client, self._history_name).key[0]
        if first in selection:  # The user probably means another variable, and a deletion would select too much.
            raise click.BadParameter(f"beside {first}=, name the variable in each key", param_hint="--key")
        return {name or first: keys for name, keys in selection.items()}

    def _expand(self, name: str) -> str:
        prefix, _, local_name = name.partition(":")
        if prefix in self._prefixes:
            return self._prefixes[prefix] + local_name.replace(" ", "%20")
        click.echo(f"warning: the broker names no prefix {prefix}:, so {name} is taken as it is", err=True)
        return name

    @cached_property
    def _prefixes(self) -> dict[str, str]:
        return self._client.prefixes() or {}

    def _selects_iri(self, selection: Any, variable: str) -> bool:
        keys = selection
        if isinstance(selection, dict):
            keys = [key for name in selection if variable in {name, ""} for key in selection[name]]
        try:
            terms = [NamedNode(key) if isinstance(key, str) else key for key in keys]
        except ValueError:
            return False
        return any(isinstance(term, NamedNode) and self._has_points(variable, term) for term in terms)

    def _has_points(self, variable: str, key: object) -> bool:
        selection = {variable: key} if variable else key
        try:
            return bool(self._client.points(self._history_name, key=selection, last=1, on_missing=lambda _: None))
        except BrokerRefused as error:
            if error.status != 403:
                raise
            return isinstance(key, NamedNode)  # for a client that may edit but not read, assume that keys are IRIs


def _is_prefixed_name(key: object) -> bool:
    return isinstance(key, str) and _PREFIXED_NAME_PATTERN.fullmatch(key) is not None
