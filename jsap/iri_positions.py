"""The clients' rule that a plain string is an IRI where a literal could never match.

The rule converts a caller's values before they are bound. It is not a part of `bind`, because the broker binds the
values of its inputs, triggers and named updates too, and those must keep the types that the settings declare.

A text with variables in place of values need not be valid SPARQL, so the positions are found from the tokens.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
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
_ROLES_OF_VALUES = frozenset(
    {VariableRole.ORDINARY_TERM, VariableRole.IN_VALUES_DATA, VariableRole.IN_LIST, VariableRole.NOT_IN_LIST}
)
SCHEMES_LIKE_PREFIXES = frozenset({"did", "mailto", "tag", "tel"})
_BRACKETS_OF_TRIPLES = frozenset({"{", "[", "<<", "<<(", "{|"})
_CLOSING_BRACKETS = frozenset({"}", "]", ">>", ")>>", "|}", ")"})
_TERM_KINDS = frozenset({"variable", "iri", "pname", "bnode", "string", "number"})
_TERM_START_SYMBOLS = frozenset({"(", "[", "<<", "<<(", "^", "!", "-"})
_SYMBOLS_BEFORE_PATH_ELEMENT = frozenset({"(", "^", "!", "|", "/"})
_PATH_MODIFIERS = frozenset({"*", "+", "?"})
_PATH_SYMBOLS = _SYMBOLS_BEFORE_PATH_ELEMENT | _PATH_MODIFIERS | {")"}


class _Position(Enum):
    IRI = auto()  # no literal can match here
    OBJECT = auto()  # also the start of an inverse path
    OTHER = auto()  # an expression, a collection or VALUES


@dataclass(slots=True)
class _Group:
    """A pattern in braces, with the variables for which a literal prevents any match, or can be a part of one."""

    start_index: int
    need_iri: set[str] = field(default_factory=set)
    take_literal: set[str] = field(default_factory=set)
    need_iri_in_earlier_branches: set[str] = field(default_factory=set)  # of the latest UNION in this group


def convert_strings_to_iris(
    sparql: str,
    forced_bindings: Mapping[str, ForcedBinding],
    values: Mapping[str, object],
    namespaces: Mapping[str, str],
) -> dict[str, object]:
    """Return `values` with an `Iri` for each plain string whose variable stands where a literal could never match.

    A variable has one value, so the string becomes an IRI in the variable's other positions too. A variable that is
    declared with a datatype, a language or another type than a literal keeps its value. So does ?v in
    `?s ?p ?o FILTER(?o = ?v) OPTIONAL { ?v rdfs:label ?label }`, which has results for a literal.

    Raises:
        ProfileError: Such a string is no IRI. If its variable is also an object, the string stays a literal instead.
    """
    converted = dict(values)
    for name, value in values.items():
        binding = forced_bindings.get(name)
        if binding is None or binding.type not in {"literal", "typed-literal"} or binding.datatype or binding.language:
            continue
        is_object = find_iri_variables(sparql).get(name)
        if is_object is None:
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
    if prefix is not None and prefix not in namespaces and prefix not in SCHEMES_LIKE_PREFIXES:
        raise ValueError(
            f"{text!r:.200} has a prefix that no profile declares; pass the full IRI, in <...> if it has no //"
        )
    iri = expand_iri(text, namespaces)
    if not is_absolute_iri(iri):
        raise ValueError(f"{text!r:.200} is not an absolute IRI")
    return Iri(iri)


@lru_cache(maxsize=256)  # as for `scan_variables`
def find_iri_variables(sparql: str) -> Mapping[str, bool]:
    """Return the variables that take an IRI, and for each one whether it is also an object."""
    scan = scan_variables(sparql)
    roles = {use.token_index: use.role for use in scan.variable_uses if use.role in _ROLES_OF_VALUES}
    names: dict[_Position, set[str]] = {position: set() for position in _Position}
    brackets: list[str] = []
    groups = [_Group(0)]
    is_after_describe = False
    for index, token in enumerate(scan.tokens):
        if token.text in _BRACKETS_OF_TRIPLES or token.text == "(":
            brackets.append(token.text)
            if token.text == "{":
                groups.append(_Group(index))
        elif token.text in _CLOSING_BRACKETS:
            if brackets and brackets.pop() == "{":
                _merge_group(scan, groups.pop(), index, groups[-1])
        elif index in roles:
            is_in_triple = bool(brackets) and brackets[-1] != "(" and roles[index] is VariableRole.ORDINARY_TERM
            position = _Position.IRI if is_after_describe else _classify(scan, index, is_in_triple=is_in_triple)
            names[position].add(token.text[1:])
            group_names = groups[-1].need_iri if position is _Position.IRI else groups[-1].take_literal
            group_names.add(token.text[1:])
        if token.kind not in _TERM_KINDS:
            is_after_describe = token.is_keyword("DESCRIBE")
    literal_names = groups[0].take_literal - groups[0].need_iri
    return {name: name in names[_Position.OBJECT] for name in names[_Position.IRI] - literal_names}


def _merge_group(scan: VariableScanResult, group: _Group, end_index: int, parent: _Group) -> None:
    """Add the variables of a group to its parent, which needs an IRI only if it cannot match without that group."""
    parent.take_literal |= group.take_literal - group.need_iri
    if scan.has_keyword_at(group.start_index - 1, "UNION"):
        group.need_iri &= parent.need_iri_in_earlier_branches
    if scan.has_keyword_at(end_index + 1, "UNION"):
        parent.need_iri_in_earlier_branches = group.need_iri
    elif not scan.has_keyword_at(group.start_index - 1, "OPTIONAL", "MINUS", "EXISTS"):
        parent.need_iri |= group.need_iri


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
        is_step = position == index + 1 or previous in _SYMBOLS_BEFORE_PATH_ELEMENT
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
