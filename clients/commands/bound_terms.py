"""The values of `--bind` for a SPARQL text without a profile.

Nothing declares the types of these values, so each is written as a term. The broker expands prefixed names.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

import click
from pyoxigraph import Literal, NamedNode

from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.values.graph_names import find_prefix
from triplewire.broker.values.namespaces import XSD
from triplewire.jsap.forced_bindings import check_variable_names, substitute_terms
from triplewire.jsap.iri_positions import find_iri_variables

_QUOTED_TEXT = re.compile(r'"(?P<text>.*)"(?:@(?P<language>[\w-]+)|\^\^(?P<datatype>[^"]+))?', re.DOTALL)
_PATTERNS_BY_DATATYPE = {
    "boolean": r"true|false",
    "integer": r"[+-]?[0-9]+",
    "decimal": r"[+-]?[0-9]*\.[0-9]+",
    "double": r"[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)[eE][+-]?[0-9]+",
}


def bind_terms(sparql: str, values: Mapping[str, str | list[str]]) -> str:
    """Replace variables by the values of `--bind`. Raise a usage error if a value is not exactly one term."""
    check_variable_names(sparql, values)
    single_terms: dict[str, str] = {}
    term_lists: dict[str, list[str]] = {}
    for name, value in values.items():
        try:
            if isinstance(value, str):
                single_terms[name] = _format_term(value)
            else:
                term_lists[name] = [_format_term(item) for item in value]
        except ValueError as error:
            raise click.BadParameter(
                f"the value of {name} is not an IRI, a prefixed name, a number, true or false ({error}); "
                f"put text between double quotes, as in '{name}=\"text\"'",
                param_hint="--bind",
            ) from error
        terms = term_lists.get(name, [single_terms.get(name, "")])
        if find_iri_variables(sparql).get(name) is False and any(term.startswith('"') for term in terms):
            raise click.BadParameter(
                f"?{name} stands where only an IRI can match: write a full IRI or a prefixed name, without quotes",
                param_hint="--bind",
            )
    return substitute_terms(sparql, single_terms, term_lists)


def _format_term(value: str) -> str:
    # All that stands between the outer quotes is text, so a script need not escape anything.
    if match := _QUOTED_TEXT.fullmatch(value):
        literal = str(Literal(match["text"], language=match["language"]))
        return f"{literal}^^{_format_iri(match['datatype'])}" if match["datatype"] else literal
    for datatype, pattern in _PATTERNS_BY_DATATYPE.items():
        if re.fullmatch(pattern, value):
            return str(Literal(value, datatype=NamedNode(XSD + datatype)))
    return _format_iri(value)


def _format_iri(name: str) -> str:
    if find_prefix(name) is None:
        return str(NamedNode(name[1:-1] if name.startswith("<") and name.endswith(">") else name))
    if [(token.kind, token.text) for token in tokens(name)] != [("pname", name)]:
        raise ValueError("an IRI of this form needs <...>")
    return name
