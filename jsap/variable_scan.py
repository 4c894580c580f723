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

    ORDINARY_TERM = "a term fits as it is"
    PROJECTED = "in the list after SELECT"
    GROUP_OR_ORDER_KEY = "alone in GROUP BY or ORDER BY"
    BOUND_ARGUMENT = "the argument of BOUND"
    AS_OR_VALUES_TARGET = "the target of AS or of VALUES"
    IN_VALUES_DATA = "in the data of VALUES"
    LIMIT_OR_OFFSET = "after LIMIT or OFFSET"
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

    brace_depth: int = 0
    query_form: str = ""
    projected_variables: list[str] = field(default_factory=list)
    projects_all: bool = False
    projects_expressions: bool = False
    construct_template_token_index: int | None = None
    where_opening_token_index: int | None = None
    where_closing_token_index: int | None = None


@dataclass(slots=True)
class VariableScanResult:
    """The tokens of a SPARQL text, its scopes, and every occurrence of a variable in text order."""

    tokens: list[Token]
    variable_uses: list[VariableUse] = field(default_factory=list)
    scopes: list[VariableScope] = field(default_factory=lambda: [VariableScope()])

    def variable_names(self) -> frozenset[str]:
        """Return the names of all variables in the text."""
        return frozenset(use.name for use in self.variable_uses)

    def has_keyword_at(self, index: int, *words: str) -> bool:
        """Return whether the token at `index` is one of the given keywords."""
        return 0 <= index < len(self.tokens) and self.tokens[index].is_keyword(*words)

    def has_symbol_at(self, index: int, text: str) -> bool:
        """Return whether the token at `index` is the given symbol."""
        return 0 <= index < len(self.tokens) and self.tokens[index].text == text

    def is_in_insert_or_construct_block(self, index: int) -> bool:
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
def scan_variables(text: str) -> VariableScanResult:
    """Find and classify the variables of a SPARQL text. In invalid syntax, a variable counts as an ordinary term.

    The result is cached, so the caller must not modify it.
    """
    scanner = _VariableScanner(VariableScanResult(list(tokens(text))))
    for index, token in enumerate(scanner.scan_result.tokens):
        scanner.visit_token(index, token)
    return scanner.scan_result


class _SparqlClause(Enum):
    OTHER = auto()
    SELECT = auto()
    GROUP_OR_ORDER_BY = auto()  # GROUP BY and ORDER BY
    VALUES_VARIABLES = auto()  # VALUES before its data
    VALUES_DATA = auto()


class _ScanStateOutsideBraces(NamedTuple):
    """The scanner state that is saved at an opening brace and restored at the closing brace."""

    opening_brace_token_index: int
    clause: _SparqlClause
    parenthesis_depth: int
    scope_index: int


class _VariableScanner:
    """State machine that fills a `VariableScanResult`. Call `visit_token` for each token in order."""

    def __init__(self, scan_result: VariableScanResult) -> None:
        self.scan_result = scan_result
        self._current_clause = _SparqlClause.OTHER
        self._parenthesis_depth = 0
        self._current_scope_index = 0
        self._states_saved_at_open_braces: list[_ScanStateOutsideBraces] = []
        self._open_parenthesis_token_indexes: list[int] = []  # token indexes, across clauses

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
            self._current_scope.projected_variables.append(name)
        self.scan_result.variable_uses.append(VariableUse(name, index, role, self._current_scope_index))

    def _classify_variable(self, index: int) -> VariableRole:
        scan = self.scan_result
        if self._current_clause is _SparqlClause.VALUES_DATA:
            return VariableRole.IN_VALUES_DATA
        if self._current_clause is _SparqlClause.VALUES_VARIABLES or scan.has_keyword_at(index - 1, "AS"):
            return VariableRole.AS_OR_VALUES_TARGET
        if (
            scan.has_keyword_at(index - 2, "BOUND")
            and scan.has_symbol_at(index - 1, "(")
            and scan.has_symbol_at(index + 1, ")")
        ):
            return VariableRole.BOUND_ARGUMENT
        if scan.has_keyword_at(index - 1, "LIMIT", "OFFSET"):
            return VariableRole.LIMIT_OR_OFFSET
        if self._is_in_operator_list_member(index):
            return (
                VariableRole.NOT_IN_LIST
                if scan.has_keyword_at(self._open_parenthesis_token_indexes[-1] - 2, "NOT")
                else VariableRole.IN_LIST
            )
        if self._parenthesis_depth == 0 and self._current_clause is _SparqlClause.SELECT:
            return VariableRole.PROJECTED
        if self._parenthesis_depth == 0 and self._current_clause is _SparqlClause.GROUP_OR_ORDER_BY:
            return VariableRole.GROUP_OR_ORDER_KEY
        return VariableRole.ORDINARY_TERM

    def _is_in_operator_list_member(self, index: int) -> bool:
        """Return whether the token is a whole member of the list of IN or NOT IN, not a part of an expression."""
        scan = self.scan_result
        return (
            bool(self._open_parenthesis_token_indexes)
            and scan.has_keyword_at(self._open_parenthesis_token_indexes[-1] - 1, "IN")
            and (scan.has_symbol_at(index - 1, "(") or scan.has_symbol_at(index - 1, ","))
            and (scan.has_symbol_at(index + 1, ")") or scan.has_symbol_at(index + 1, ","))
        )

    def _visit_keyword(self, index: int, word: str) -> None:
        match word:
            case "SELECT":
                self._enter_select_clause()
            case "ASK" | "CONSTRUCT" | "DESCRIBE" if not self._states_saved_at_open_braces:
                self._current_scope.query_form = word
            case "FROM" | "WHERE" if self._current_clause is _SparqlClause.SELECT:
                self._enter_clause(_SparqlClause.OTHER)
            case "GROUP" | "ORDER" if self.scan_result.has_keyword_at(index + 1, "BY"):
                self._enter_clause(_SparqlClause.GROUP_OR_ORDER_BY)
            case "HAVING" | "LIMIT" | "OFFSET":
                self._enter_clause(_SparqlClause.OTHER)
            case "VALUES":
                self._enter_clause(_SparqlClause.VALUES_VARIABLES)

    def _visit_symbol(self, index: int, symbol: str) -> None:
        match symbol:
            case "(":
                if self._current_clause is _SparqlClause.SELECT and self._parenthesis_depth == 0:
                    self._current_scope.projects_expressions = True
                self._parenthesis_depth += 1
                self._open_parenthesis_token_indexes.append(index)
            case ")":
                self._parenthesis_depth -= 1
                del self._open_parenthesis_token_indexes[-1:]
            case "*" if self._current_clause is _SparqlClause.SELECT and self._parenthesis_depth == 0:
                self._current_scope.projects_all = True
            case "{":
                self._handle_opening_brace(index)
            case "}" if self._states_saved_at_open_braces:
                self._handle_closing_brace(index)

    def _enter_select_clause(self) -> None:
        if self._states_saved_at_open_braces:
            self._current_scope_index = len(self.scan_result.scopes)
            self.scan_result.scopes.append(VariableScope(brace_depth=len(self._states_saved_at_open_braces)))
        self._current_scope.query_form = "SELECT"
        self._enter_clause(_SparqlClause.SELECT)

    def _handle_opening_brace(self, index: int) -> None:
        scope = self._current_scope
        is_data = self._current_clause is _SparqlClause.VALUES_VARIABLES
        if len(self._states_saved_at_open_braces) == scope.brace_depth and not is_data and scope.query_form:
            if scope.query_form == "CONSTRUCT" and self.scan_result.has_keyword_at(index - 1, "CONSTRUCT"):
                scope.construct_template_token_index = index
            elif scope.where_opening_token_index is None:
                scope.where_opening_token_index = index
        outer_clause = (
            self._current_clause if self._current_clause is _SparqlClause.GROUP_OR_ORDER_BY else _SparqlClause.OTHER
        )
        self._states_saved_at_open_braces.append(
            _ScanStateOutsideBraces(index, outer_clause, self._parenthesis_depth, self._current_scope_index)
        )
        self._enter_clause(_SparqlClause.VALUES_DATA if is_data else _SparqlClause.OTHER)

    def _handle_closing_brace(self, index: int) -> None:
        outer_state = self._states_saved_at_open_braces.pop()
        self._current_clause = outer_state.clause
        self._parenthesis_depth = outer_state.parenthesis_depth
        self._current_scope_index = outer_state.scope_index
        if outer_state.opening_brace_token_index == self._current_scope.where_opening_token_index:
            self._current_scope.where_closing_token_index = index

    def _enter_clause(self, clause: _SparqlClause) -> None:
        self._current_clause = clause
        self._parenthesis_depth = 0

    @property
    def _current_scope(self) -> VariableScope:
        return self.scan_result.scopes[self._current_scope_index]
