"""The parameters of a deletion and of a rename, and the keys that they select. Finding keys blocks."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

from pyoxigraph import Literal, NamedNode, RdfFormat, parse

from triplewire.broker.errors import MalformedRequest, NotFound
from triplewire.broker.history.history import History
from triplewire.broker.history.points import parse_key
from triplewire.broker.history.read.reading import KeyTerm, ReadDeadline, open_snapshot
from triplewire.broker.model import Term
from triplewire.gates.http.parameters import UrlParameters

from .parameters import parse_choice, parse_key_terms, parse_selection


def parse_dry_run(parameters: UrlParameters) -> bool:
    """Return whether the request asks only for the counts."""
    return parse_choice(parameters, "dry_run", ["true", "false"]) == "true"


def plan_deletion(history: History, parameters: UrlParameters, deadline: ReadDeadline) -> dict[str, Any]:
    """Return the arguments of the edit that deletes the selected points."""
    selectors = [*list_key_parameters(history), "from", "to"]
    parameters.refuse_unknown(*selectors, "timezone", "above", "below", "dry_run")
    if not any(name in parameters for name in selectors):
        raise MalformedRequest("a deletion needs the parameter key, from or to")
    above, below = _parse_number(parameters, "above"), _parse_number(parameters, "below")
    if above is not None and below is not None and above >= below:
        raise MalformedRequest("no value is both above and below these numbers; send one deletion for each")
    selection = parse_selection(parameters, history.definition.key_variables)
    if selection.newest_range is not None:
        raise MalformedRequest("the range of a deletion cannot count from the newest points; give its times")
    keys = _find_keys(history, selection.key_terms, deadline) if any(selection.key_terms) else None
    return {"keys": keys, "from": selection.start_us, "to": selection.end_us, "above": above, "below": below}


def plan_rename(history: History, parameters: UrlParameters, deadline: ReadDeadline) -> list[tuple[str, str]]:
    """Return each selected key with its new key. Raise `NotFound` if no key with points is selected."""
    names = list_key_parameters(history)
    parameters.refuse_unknown(*names, *(f"new_{name}" for name in names), "dry_run")
    key_terms = parse_selection(parameters, history.definition.key_variables).key_terms
    new_terms: dict[int, KeyTerm] = {}
    for index, name in enumerate(names):
        position = max(index - 1, 0)  # `key` is another name of the first column
        for term in parse_key_terms(f"new_{name}", parameters.get_all(f"new_{name}")):
            if position in new_terms or len(key_terms[position]) != 1 or term == "":
                raise MalformedRequest(f"a rename needs one {name} and one new_{name}, which is not empty")
            new_terms[position] = term
    if not new_terms:
        raise MalformedRequest("a rename needs the parameters key and new_key")
    keys = _find_keys(history, key_terms, deadline)
    if not keys:
        raise NotFound(f"the history {history.definition.name} has no points with this key")
    pairs = [(key, _replace_terms(key, new_terms)) for key in keys]
    if not {new_key for _, new_key in pairs}.isdisjoint(keys):
        raise MalformedRequest("the new key is the same as the old one")
    return pairs


def list_key_parameters(history: History) -> list[str]:
    """Return the names of the parameters that select the keys of a history."""
    return ["key", *(f"key_{variable}" for variable in history.definition.key_variables)]


def _parse_number(parameters: UrlParameters, name: str) -> float | None:
    text = parameters.get_single(name)
    if text is None:
        return None
    try:
        number = float(text)
    except ValueError:
        number = math.nan
    if not math.isfinite(number):
        raise MalformedRequest(f"the parameter {name} must be a number, not {text!r:.100}")
    return number


def _find_keys(history: History, key_terms: Sequence[Sequence[KeyTerm]], deadline: ReadDeadline) -> list[str]:
    with open_snapshot(history, deadline) as snapshot:
        matches = [snapshot.find_series(position, terms) for position, terms in enumerate(key_terms) if terms]
        return sorted(each.key for each in set.intersection(*matches) if snapshot.points.find_time_span(each.id))


def _replace_terms(key: str, new_terms: dict[int, KeyTerm]) -> str:
    terms: list[Term] = [*parse_key(key)]
    for position, new_term in new_terms.items():
        terms[position] = _make_term_like(terms[position], new_term) if isinstance(new_term, str) else new_term
    new_key = "\t".join(map(str, terms))
    try:  # as strictly as when a response is written
        list(parse("".join(f"<urn:s> <urn:p> {term} .\n" for term in terms), format=RdfFormat.N_TRIPLES))
    except SyntaxError as error:
        raise MalformedRequest(f"the new key {new_key!r:.200} is invalid: {error}") from None
    return new_key


def _make_term_like(old_term: Term, text: str) -> Term:
    if isinstance(old_term, Literal):
        return (
            Literal(text, language=old_term.language)
            if old_term.language
            else Literal(text, datatype=old_term.datatype)
        )
    try:
        return NamedNode(text)
    except ValueError:
        raise MalformedRequest(f"the new key must be a whole IRI, or a literal in quotes, not {text!r:.100}") from None
