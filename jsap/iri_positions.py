"""The clients' rule that a plain string is an IRI where a literal could never match.

The rule converts a caller's values before they are bound. It is not a part of `bind`, because the broker binds the
values of its inputs, triggers and named updates too, and those must keep the types that the settings declare.

A text with variables in place of values need not be valid SPARQL, so the positions are found from the tokens.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto
from functools import lru_cache

from triplewire.broker.errors import ProfileError
from triplewire.broker.sparql.lexer import Token
from triplewire.broker.values.graph_names import find_prefix, is_absolute_iri

from .terms import ForcedBinding, expand_iri
from .values import Iri, Text, convert_rdflib_or_numpy_value
from .variable_scan import VariableRole, VariableScanResult, scan_variables

_KEYWORDS_BEFORE_IRI = (
    *("GRAPH", "FROM", "NAMED", "WITH", "USING", "SERVICE"),
    *("LOAD", "ADD", "COPY", "MOVE", "TO", "SILENT"),
)
_SCHEMES_LIKE_PREFIXES = frozenset({"did", "mailto", "tag", "tel"})
_BRACKETS_OF_TRIPLES = frozenset({"{", "[", "<<", "<<(", "{|"})
_CLOSING_BRACKETS = frozenset({"}", "]", ">>", ")>>", "|}", ")"})
_TERM_KINDS = frozenset({"variable", "iri", "pname", "bnode", "string", "number"})
_TERM_START_SYMBOLS = frozenset({"(", "[", "<<", "<<(", "^", "!", "-"})
_SYMBOLS_BEFORE_PATH_STEP = frozenset({"(", "^", "!", "|", "/"})
_PATH_MODIFIERS = frozenset({"*", "+", "?"})
_PATH_SYMBOLS = _SYMBOLS_BEFORE_PATH_STEP | _PATH_MODIFIERS | {")"}


class _Position(Enum):
    IRI = auto()  # no literal can match here
    NESTED_IRI = auto()  # the same in a group such as OPTIONAL, which the rest of the pattern can do without
    OBJECT = auto()  # also the start of an inverse path
    OTHER = auto()


def convert_strings_to_iris(
    sparql: str,
    forced_bindings: Mapping[str, ForcedBinding],
    values: Mapping[str, object],
    namespaces: Mapping[str, str],
) -> dict[str, object]:
    """Return `values` with an `Iri` for each plain string whose variable stands where a literal could never match.

    A variable has one value, so the string becomes an IRI in the variable's other positions too. A variable that is
    declared with a datatype, a language or another type than a literal keeps its value. So does ?v in
    `?s ?p ?v OPTIONAL { ?v rdfs:label ?label }`, which has results for a literal.

    Raises:
        ProfileError: Such a string is no IRI. If its variable is also an object, the string stays a literal instead.
    """
    converted = dict(values)
    for name, value in values.items():
        binding = forced_bindings.get(name)
        if binding is None or binding.type not in {"literal", "typed-literal"} or binding.datatype or binding.language:
            continue
        positions = _find_positions(sparql).get(name, set())
        is_object = _Position.OBJECT in positions
        if _Position.IRI not in positions and (is_object or _Position.NESTED_IRI not in positions):
            continue
        try:
            converted[name] = _convert_value(value, namespaces, may_be_literal=is_object)
        except ValueError as error:
            raise ProfileError(name, f"?{name} stands where only an IRI can match, but {error}") from error
    return converted


def _convert_value(value: object, namespaces: Mapping[str, str], *, may_be_literal: bool) -> object:
    if isinstance(value, list | tuple | set | frozenset):
        items = [_convert_value(item, namespaces, may_be_literal=may_be_literal) for item in value]
        return items if isinstance(value, list | tuple) else set(items)
    text = convert_rdflib_or_numpy_value(value) if isinstance(value, str) else None
    if not isinstance(text, str) or isinstance(text, Iri | Text):
        return value
    try:
        return _parse_iri(text, namespaces)
    except ValueError:
        if may_be_literal:
            return value
        raise


def _parse_iri(text: str, namespaces: Mapping[str, str]) -> Iri:
    """Convert an absolute IRI, or a name with a prefix from `namespaces`. Raise ValueError for any other text."""
    prefix = find_prefix(text)
    # `ex:hall` is also a valid IRI, but the caller most likely means a prefix that only the broker knows.
    if prefix is not None and prefix not in namespaces and prefix not in _SCHEMES_LIKE_PREFIXES:
        raise ValueError(f"{text!r:.200} has a prefix that no profile declares; pass the full IRI, or an `Iri`")
    iri = expand_iri(text, namespaces)
    if not is_absolute_iri(iri):
        raise ValueError(f"{text!r:.200} is not an absolute IRI")
    return Iri(iri)


@lru_cache(maxsize=256)  # as for `scan_variables`
def _find_positions(sparql: str) -> dict[str, set[_Position]]:
    """Return the positions in which each variable stands as a term. The caller must not modify the result."""
    scan = scan_variables(sparql)
    term_indexes = {use.token_index for use in scan.variable_uses if use.role is VariableRole.ORDINARY_TERM}
    positions: dict[str, set[_Position]] = {}
    brackets: list[str] = []
    are_nested: list[bool] = []  # for each bracket
    is_after_describe = False
    for index, token in enumerate(scan.tokens):
        if token.text in _BRACKETS_OF_TRIPLES or token.text == "(":
            are_nested.append(token.text == "{" and bool(brackets) and not scan.has_keyword_at(index - 2, "GRAPH"))
            brackets.append(token.text)
        elif token.text in _CLOSING_BRACKETS:
            del brackets[-1:], are_nested[-1:]
        elif index in term_indexes:
            is_in_triple = bool(brackets) and brackets[-1] != "("
            position = _Position.IRI if is_after_describe else _classify(scan, index, is_in_triple=is_in_triple)
            if position is _Position.IRI and any(are_nested):
                position = _Position.NESTED_IRI
            positions.setdefault(token.text[1:], set()).add(position)
        if token.kind not in _TERM_KINDS:
            is_after_describe = token.is_keyword("DESCRIBE")
    return positions


def _classify(scan: VariableScanResult, index: int, *, is_in_triple: bool) -> _Position:
    if scan.has_keyword_at(index - 1, *_KEYWORDS_BEFORE_IRI):
        return _Position.IRI
    if not 0 < index < len(scan.tokens) - 1:
        return _Position.OTHER
    before = scan.tokens[index - 1]
    after = scan.tokens[index + 1]
    if before.text in {"^", "|", "^^", "~"} or after.text == "|":  # a step of a path, a datatype or a reifier
        return _Position.IRI
    if not is_in_triple:
        return _Position.OTHER
    if after.text in _PATH_MODIFIERS or after.text == "/":
        return _Position.IRI
    # Only a subject or a predicate is directly followed by another term.
    if after.kind in _TERM_KINDS or after.text in _TERM_START_SYMBOLS or after.is_keyword("A", "TRUE", "FALSE"):
        return _Position.OBJECT if _is_before_inverse_path(scan.tokens, index) else _Position.IRI
    return _Position.IRI if _is_after_inverse_path(scan.tokens, index) else _Position.OBJECT


def _is_before_inverse_path(tokens: list[Token], index: int) -> bool:
    """Return whether the token at `index` is followed by a path that can begin with an inverse step."""
    for position in range(index + 1, len(tokens)):
        text = tokens[position].text
        previous = tokens[position - 1].text
        if text == "^" and previous != "/":
            return True
        is_step = position == index + 1 or previous in _SYMBOLS_BEFORE_PATH_STEP
        if not is_step and text not in _PATH_SYMBOLS:
            break
    return False


def _is_after_inverse_path(tokens: list[Token], index: int) -> bool:
    """Return whether the token at `index` follows a path that ends with an inverse step and has no alternatives."""
    step_index = index - 2 if tokens[index - 1].text in _PATH_MODIFIERS else index - 1
    if step_index < 1 or tokens[step_index - 1].text != "^":
        return False
    for position in range(step_index - 1, 0, -1):
        text = tokens[position].text
        if text == "|":
            return False
        if text not in _PATH_SYMBOLS and tokens[position - 1].text not in _PATH_SYMBOLS:
            break
    return True
