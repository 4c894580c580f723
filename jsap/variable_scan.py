"""Classification of each variable in a SPARQL text by its syntactic role, which decides how a term can replace it.

Most positions accept a term in place of a variable. The others are found in one pass over the tokens, which
tracks the current clause, its open parentheses, and the enclosing SELECT. An opening brace saves this state, and the
closing brace restores it.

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


class VariableRole(Enum):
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


class VariableUse(NamedTuple):
    """One occurrence of a variable in a SPARQL text."""

    name: str
    token_index: int
    role: VariableRole
    scope_index: int


@dataclass(slots=True)
class VariableScope:
    """A query, a subselect or an update, with its projection and the token indexes of the braces of its WHERE group.

    `query_form` is empty for an update.
    """

    depth: int = 0
    query_form: str = ""
    projected: list[str] = field(default_factory=list)
    projects_all: bool = False
    projects_expressions: bool = False
    template_brace: int | None = None
    opening_brace: int | None = None
    closing_brace: int | None = None


@dataclass(slots=True)
class VariableScan:
    """The tokens of a SPARQL text, its scopes, and every occurrence of a variable in text order."""

    tokens: list[Token]
    uses: list[VariableUse] = field(default_factory=list)
    scopes: list[VariableScope] = field(default_factory=lambda: [VariableScope()])

    def variable_names(self) -> frozenset[str]:
        """Return the names of all variables in the text."""
        return frozenset(use.name for use in self.uses)

    def has_keyword_at(self, index: int, *words: str) -> bool:
        """Return whether the token at `index` is one of the given keywords."""
        return 0 <= index < len(self.tokens) and self.tokens[index].is_word(*words)

    def has_symbol_at(self, index: int, text: str) -> bool:
        """Return whether the token at `index` is the given symbol."""
        return 0 <= index < len(self.tokens) and self.tokens[index].text == text

    def is_in_template_or_data(self, index: int) -> bool:
        """Return whether the token at `index` is in the template or data of an INSERT or a CONSTRUCT."""
        depth = 0
        for position in range(index, -1, -1):
            text = self.tokens[position].text
            depth += (text == "{") - (text == "}")
            if text == "{" and depth > 0:
                if self.has_keyword_at(position - 1, "INSERT", "CONSTRUCT"):
                    return True
                if self.has_keyword_at(position - 1, "DATA"):
                    return self.has_keyword_at(position - 2, "INSERT")
                depth = 0
        return False


@lru_cache(maxsize=256)  # a profile has up to a few hundred texts, which are bound repeatedly
def scan_variables(text: str) -> VariableScan:
    """Find and classify the variables of a SPARQL text. In invalid syntax, a variable counts as an ordinary term.

    The result is cached, so the caller must not modify it.
    """
    scanner = _VariableScanner(VariableScan(list(tokens(text))))
    for index, token in enumerate(scanner.scan.tokens):
        scanner.visit_token(index, token)
    return scanner.scan


class _Clause(Enum):
    OTHER = auto()
    SELECT = auto()
    SORT = auto()  # GROUP BY and ORDER BY
    NAMES = auto()  # VALUES before its data
    DATA = auto()


class _OuterState(NamedTuple):
    """The scanner state that is saved at an opening brace and restored at the closing brace."""

    opening_brace: int
    clause: _Clause
    parenthesis_depth: int
    scope_index: int


class _VariableScanner:
    """State machine that fills a `VariableScan`. Call `visit_token` for each token in order."""

    def __init__(self, scan: VariableScan) -> None:
        self.scan = scan
        self._clause = _Clause.OTHER
        self._parenthesis_depth = 0
        self._scope_index = 0
        self._outer_states: list[_OuterState] = []
        self._open_parentheses: list[int] = []  # token indexes, across clauses

    def visit_token(self, index: int, token: Token) -> None:
        if token.kind == "variable":
            self._record_variable(index, token.text[1:])
        elif token.kind == "word":
            self._visit_keyword(index, token.text.upper())
        elif token.kind == "symbol":
            self._visit_symbol(index, token.text)

    def _record_variable(self, index: int, name: str) -> None:
        role = self._classify_variable(index)
        if role is VariableRole.PROJECTED:
            self._current_scope.projected.append(name)
        self.scan.uses.append(VariableUse(name, index, role, self._scope_index))

    def _classify_variable(self, index: int) -> VariableRole:
        scan = self.scan
        if self._clause is _Clause.DATA:
            return VariableRole.DATA
        if self._clause is _Clause.NAMES or scan.has_keyword_at(index - 1, "AS"):
            return VariableRole.ASSIGNED
        if (
            scan.has_keyword_at(index - 2, "BOUND")
            and scan.has_symbol_at(index - 1, "(")
            and scan.has_symbol_at(index + 1, ")")
        ):
            return VariableRole.BOUND
        if scan.has_keyword_at(index - 1, "LIMIT", "OFFSET"):
            return VariableRole.COUNT
        if self._is_list_member(index):
            return (
                VariableRole.NOT_IN_LIST
                if scan.has_keyword_at(self._open_parentheses[-1] - 2, "NOT")
                else VariableRole.IN_LIST
            )
        if self._parenthesis_depth == 0 and self._clause is _Clause.SELECT:
            return VariableRole.PROJECTED
        if self._parenthesis_depth == 0 and self._clause is _Clause.SORT:
            return VariableRole.CONDITION
        return VariableRole.TERM

    def _is_list_member(self, index: int) -> bool:
        """Return whether the token is a whole member of the list of IN or NOT IN, not a part of an expression."""
        scan = self.scan
        return (
            bool(self._open_parentheses)
            and scan.has_keyword_at(self._open_parentheses[-1] - 1, "IN")
            and (scan.has_symbol_at(index - 1, "(") or scan.has_symbol_at(index - 1, ","))
            and (scan.has_symbol_at(index + 1, ")") or scan.has_symbol_at(index + 1, ","))
        )

    def _visit_keyword(self, index: int, word: str) -> None:
        match word:
            case "SELECT":
                self._enter_select()
            case "ASK" | "CONSTRUCT" | "DESCRIBE" if not self._outer_states:
                self._current_scope.query_form = word
            case "FROM" | "WHERE" if self._clause is _Clause.SELECT:
                self._enter_clause(_Clause.OTHER)
            case "GROUP" | "ORDER" if self.scan.has_keyword_at(index + 1, "BY"):
                self._enter_clause(_Clause.SORT)
            case "HAVING" | "LIMIT" | "OFFSET":
                self._enter_clause(_Clause.OTHER)
            case "VALUES":
                self._enter_clause(_Clause.NAMES)

    def _visit_symbol(self, index: int, symbol: str) -> None:
        match symbol:
            case "(":
                if self._clause is _Clause.SELECT and self._parenthesis_depth == 0:
                    self._current_scope.projects_expressions = True
                self._parenthesis_depth += 1
                self._open_parentheses.append(index)
            case ")":
                self._parenthesis_depth -= 1
                del self._open_parentheses[-1:]
            case "*" if self._clause is _Clause.SELECT and self._parenthesis_depth == 0:
                self._current_scope.projects_all = True
            case "{":
                self._open_brace(index)
            case "}" if self._outer_states:
                self._close_brace(index)

    def _enter_select(self) -> None:
        if self._outer_states:
            self._scope_index = len(self.scan.scopes)
            self.scan.scopes.append(VariableScope(depth=len(self._outer_states)))
        self._current_scope.query_form = "SELECT"
        self._enter_clause(_Clause.SELECT)

    def _open_brace(self, index: int) -> None:
        scope, is_data = self._current_scope, self._clause is _Clause.NAMES
        if len(self._outer_states) == scope.depth and not is_data and scope.query_form:
            if scope.query_form == "CONSTRUCT" and self.scan.has_keyword_at(index - 1, "CONSTRUCT"):
                scope.template_brace = index
            elif scope.opening_brace is None:
                scope.opening_brace = index
        outer_clause = self._clause if self._clause is _Clause.SORT else _Clause.OTHER
        self._outer_states.append(
            _OuterState(index, outer_clause, self._parenthesis_depth, self._scope_index)
        )
        self._enter_clause(_Clause.DATA if is_data else _Clause.OTHER)

    def _close_brace(self, index: int) -> None:
        outer_state = self._outer_states.pop()
        self._clause, self._parenthesis_depth, self._scope_index = (
            outer_state.clause,
            outer_state.parenthesis_depth,
            outer_state.scope_index,
        )
        if outer_state.opening_brace == self._current_scope.opening_brace:
            self._current_scope.closing_brace = index

    def _enter_clause(self, clause: _Clause) -> None:
        self._clause, self._parenthesis_depth = clause, 0

    @property
    def _current_scope(self) -> VariableScope:
        return self.scan.scopes[self._scope_index]
