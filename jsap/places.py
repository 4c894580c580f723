"""Classification of each variable in a SPARQL text by its syntactic role, which decides how a term can replace it.

Most positions accept a term in place of a variable. The others are found in one pass over the tokens, which
tracks the
current clause, its open parentheses, and the enclosing SELECT. An opening brace saves this state, and the
closing brace
restores it.

    SELECT ?v (COUNT(?v) AS ?n) { ?v :p ?o FILTER BOUND(?v) } GROUP BY ?v
           |         |      |     |                     |              |
    projected     term  assigned  term                bound    condition

A *scope* is a query, a subselect or an update. A variable is visible outside its scope only if the scope projects it.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum, auto
from functools import lru_cache
from typing import NamedTuple

from triplewire.broker.sparql.lexer import Token, tokens


class Place(Enum):
    """The syntactic position in which a variable occurs. The values are phrases for error messages."""

    TERM = "a term fits as it is"
    PROJECTED = "in the list after SELECT"
    CONDITION = "alone in GROUP BY or ORDER BY"
    BOUND = "the argument of BOUND"
    ASSIGNED = "the target of AS or of VALUES"
    DATA = "in the data of VALUES"
    COUNT = "after LIMIT or OFFSET"
    IN_LIST = "in the list of IN"
    NOT_IN_LIST = "in the list of NOT IN"


class Use(NamedTuple):
    """One occurrence of a variable in a SPARQL text."""

    name: str
    at: int
    place: Place
    scope: int


@dataclass(slots=True)
class Scope:
    """A query, a subselect or an update, with its projection and the token indexes of the braces of its WHERE group.

    `query_form` is empty for an update.
    """

    depth: int = 0
    form: str = ""
    projected: list[str] = field(default_factory=list)
    projects_all: bool = False
    projects_expressions: bool = False
    template: int | None = None
    opening: int | None = None
    closing: int | None = None


@dataclass(slots=True)
class Reading:
    """The tokens of a SPARQL text, its scopes, and every occurrence of a variable in text order."""

    tokens: list[Token]
    uses: list[Use] = field(default_factory=list)
    scopes: list[Scope] = field(default_factory=lambda: [Scope()])

    def names(self) -> frozenset[str]:
        """Return the names of all variables in the text."""
        return frozenset(use.name for use in self.uses)

    def word(self, index: int, *words: str) -> bool:
        """Return whether the token at `index` is one of the given keywords."""
        return 0 <= index < len(self.tokens) and self.tokens[index].is_word(*words)

    def symbol(self, index: int, text: str) -> bool:
        """Return whether the token at `index` is the given symbol."""
        return 0 <= index < len(self.tokens) and self.tokens[index].text == text

    def makes_triples(self, index: int) -> bool:
        """Return whether the token at `index` is in the template or data of an INSERT or a CONSTRUCT."""
        depth = 0
        for position in range(index, -1, -1):
            text = self.tokens[position].text
            depth += (text == "{") - (text == "}")
            if text == "{" and depth > 0:
                if self.word(position - 1, "INSERT", "CONSTRUCT"):
                    return True
                if self.word(position - 1, "DATA"):
                    return self.word(position - 2, "INSERT")
                depth = 0
        return False


@lru_cache(maxsize=256)  # a profile has up to a few hundred texts, which are bound repeatedly
def read(text: str) -> Reading:
    """Find and classify the variables of a SPARQL text. In invalid syntax, a variable counts as an ordinary term.

    The result is cached, so the caller must not modify it.
    """
    scanner = _VariableScanner(Reading(list(tokens(text))))
    for index, token in enumerate(scanner.reading.tokens):
        scanner.step(index, token)
    return scanner.reading


class _Clause(Enum):
    OTHER = auto()
    SELECT = auto()
    SORT = auto()  # GROUP BY and ORDER BY
    NAMES = auto()  # VALUES before its data
    DATA = auto()


class _OuterState(NamedTuple):
    """The scanner state that is saved at an opening brace and restored at the closing brace."""

    opening: int
    clause: _Clause
    parentheses: int
    scope: int


class _VariableScanner:
    """State machine that fills a `VariableScan`. Call `visit_token` for each token in order."""

    def __init__(self, scan: Reading) -> None:
        self.reading = scan
        self._clause = _Clause.OTHER
        self._parenthesis_depth = 0
        self._scope_index = 0
        self._outer_states: list[_OuterState] = []
        self._open_parentheses: list[int] = []  # token indexes, across clauses

    def step(self, index: int, token: Token) -> None:
        if token.kind == "variable":
            self._record_variable(index, token.text[1:])
        elif token.kind == "word":
            self._visit_keyword(index, token.text.upper())
        elif token.kind == "symbol":
            self._visit_symbol(index, token.text)

    def _record_variable(self, index: int, name: str) -> None:
        role = self._place(index)
        if role is Place.PROJECTED:
            self._current.projected.append(name)
        self.reading.uses.append(Use(name, index, role, self._scope_index))

    def _place(self, index: int) -> Place:
        scan = self.reading
        if self._clause is _Clause.DATA:
            return Place.DATA
        if self._clause is _Clause.NAMES or scan.word(index - 1, "AS"):
            return Place.ASSIGNED
        if scan.word(index - 2, "BOUND") and scan.symbol(index - 1, "(") and scan.symbol(index + 1, ")"):
            return Place.BOUND
        if scan.word(index - 1, "LIMIT", "OFFSET"):
            return Place.COUNT
        if self._is_list_member(index):
            return Place.NOT_IN_LIST if scan.word(self._open_parentheses[-1] - 2, "NOT") else Place.IN_LIST
        if self._parenthesis_depth == 0 and self._clause is _Clause.SELECT:
            return Place.PROJECTED
        if self._parenthesis_depth == 0 and self._clause is _Clause.SORT:
            return Place.CONDITION
        return Place.TERM

    def _is_list_member(self, index: int) -> bool:
        """Return whether the token is a whole member of the list of IN or NOT IN, not a part of an expression."""
        scan = self.reading
        return (
            bool(self._open_parentheses)
            and scan.word(self._open_parentheses[-1] - 1, "IN")
            and (scan.symbol(index - 1, "(") or scan.symbol(index - 1, ","))
            and (scan.symbol(index + 1, ")") or scan.symbol(index + 1, ","))
        )

    def _visit_keyword(self, index: int, word: str) -> None:
        match word:
            case "SELECT":
                self._select()
            case "ASK" | "CONSTRUCT" | "DESCRIBE" if not self._outer_states:
                self._current.form = word
            case "FROM" | "WHERE" if self._clause is _Clause.SELECT:
                self._enter_clause(_Clause.OTHER)
            case "GROUP" | "ORDER" if self.reading.word(index + 1, "BY"):
                self._enter_clause(_Clause.SORT)
            case "HAVING" | "LIMIT" | "OFFSET":
                self._enter_clause(_Clause.OTHER)
            case "VALUES":
                self._enter_clause(_Clause.NAMES)

    def _visit_symbol(self, index: int, symbol: str) -> None:
        match symbol:
            case "(":
                if self._clause is _Clause.SELECT and self._parenthesis_depth == 0:
                    self._current.projects_expressions = True
                self._parenthesis_depth += 1
                self._open_parentheses.append(index)
            case ")":
                self._parenthesis_depth -= 1
                del self._open_parentheses[-1:]
            case "*" if self._clause is _Clause.SELECT and self._parenthesis_depth == 0:
                self._current.projects_all = True
            case "{":
                self._open(index)
            case "}" if self._outer_states:
                self._close_brace(index)

    def _select(self) -> None:
        if self._outer_states:
            self._scope_index = len(self.reading.scopes)
            self.reading.scopes.append(Scope(depth=len(self._outer_states)))
        self._current.form = "SELECT"
        self._enter_clause(_Clause.SELECT)

    def _open(self, index: int) -> None:
        scope, is_data = self._current, self._clause is _Clause.NAMES
        if len(self._outer_states) == scope.depth and not is_data and scope.form:
            if scope.form == "CONSTRUCT" and self.reading.word(index - 1, "CONSTRUCT"):
                scope.template = index
            elif scope.opening is None:
                scope.opening = index
        outer_clause = self._clause if self._clause is _Clause.SORT else _Clause.OTHER
        self._outer_states.append(
            _OuterState(index, outer_clause, self._parenthesis_depth, self._scope_index)
        )
        self._enter_clause(_Clause.DATA if is_data else _Clause.OTHER)

    def _close_brace(self, index: int) -> None:
        outer_state = self._outer_states.pop()
        self._clause, self._parenthesis_depth, self._scope_index = (
            outer_state.clause,
            outer_state.parentheses,
            outer_state.scope,
        )
        if outer_state.opening == self._current.opening:
            self._current.closing = index

    def _enter_clause(self, clause: _Clause) -> None:
        self._clause, self._parenthesis_depth = clause, 0

    @property
    def _current(self) -> Scope:
        return self.reading.scopes[self._scope_index]
