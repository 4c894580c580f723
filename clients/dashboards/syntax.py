"""The check of a dashboard's queries and updates with the broker's parser."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from triplewire.broker.config import Config
from triplewire.broker.errors import ProfileError, RequestError, SparqlSyntaxError
from triplewire.broker.sparql.guard import check_query_limits
from triplewire.broker.sparql.misplaced_aggregates import raise_if_aggregate_is_misplaced
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.validation import check_syntax
from triplewire.jsap.forced_bindings import bind
from triplewire.jsap.prologue import used_prefixes
from triplewire.jsap.terms import ForcedBinding
from triplewire.jsap.variable_scan import VariableRole, scan_variables

from .check import Dashboard, describe_item

_RANGE_VARIABLE = "_range"
_EXAMPLE_IRI = "urn:value"
_DEFAULT_CONFIG = Config()


def find_syntax_errors(dashboard: Dashboard, prefixes: Mapping[str, str] | None) -> Iterator[str]:
    """Yield a message for each invalid text of a dashboard whose format has been checked.

    `prefixes` are those of the broker. With None, any undeclared prefix is accepted.
    """

    def check(subject: str, key: str, text: str | None, names: set[str], *, update: bool = False) -> Iterator[str]:
        if text is None or _find_error(text, prefixes, update=update) is None:
            return
        # The page replaces some variables, which can therefore stand where SPARQL requires a term.
        if error := _find_error(_bind(text, names), prefixes, update=update):
            yield f'{subject}: "{key}" is invalid: {error}'

    names = {_RANGE_VARIABLE}
    for index, variable in enumerate(dashboard.get("variables", [])):
        yield from check(describe_item("variable", index, variable), "sparql", variable["sparql"], names)
        names.add(variable["name"])
    for index, tile in enumerate(dashboard["tiles"]):
        subject = describe_item("tile", index, tile)
        yield from check(subject, "sparql", tile.get("sparql"), names)
        yield from check(subject, "history.keyQuery", tile.get("history", {}).get("keyQuery"), names)
        if "action" in tile:
            row_names = names.union(scan_variables(tile["sparql"]).variable_names())
            yield from check(subject, "action.update", tile["action"].get("update"), row_names, update=True)


def _find_error(text: str, prefixes: Mapping[str, str] | None, *, update: bool) -> str | None:
    if prefixes is None:
        prefixes = dict.fromkeys(used_prefixes(text), _EXAMPLE_IRI) | _DEFAULT_CONFIG.sparql.prefixes
    try:
        check_query_limits(text, _DEFAULT_CONFIG.limits)
        defaults = Prologue(_DEFAULT_CONFIG.sparql.base_iri, prefixes)
        check_syntax(text, defaults, update=update)
        raise_if_aggregate_is_misplaced(text, defaults, update=update)
    except SparqlSyntaxError as error:  # without the column, which a bound value may have shifted
        return f"line {error.line}: {error.reason}" if error.line and error.reason else error.description
    except RequestError as error:
        return error.description
    return None


def _bind(text: str, names: set[str]) -> str:
    """Replace the named variables by an IRI, except those that the text assigns."""
    uses = scan_variables(text).variable_uses
    names = names - {use.name for use in uses if use.role is VariableRole.AS_OR_VALUES_TARGET}
    try:
        return bind(text, dict.fromkeys(names, ForcedBinding("uri")), dict.fromkeys(names, _EXAMPLE_IRI), {})
    except ProfileError:  # as for LIMIT ?n, which the page cannot bind either
        return text
