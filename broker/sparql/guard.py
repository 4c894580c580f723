"""Complexity limits that reject queries and updates that would crash or hang Oxigraph.

Measured on pyoxigraph 0.5: 2,000 nested functions or sub-SELECTs, 5,000 nested parentheses, 5,000 BINDs or 20,000
`&& 1` overflow the stack and end the process without an exception. Planning a join of 160 triple patterns
takes 7 s, and
of 320 patterns 130 s, and cannot be interrupted. So settings limit the nesting, the number of operators
(everything that
deepens the algebra tree), the joins in one scope and the estimated planning work, before a text reaches Oxigraph.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import lru_cache

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import QueryTooComplex, RequestTooLarge, UnsupportedOperation

from .lexer import tokens
from .long_texts import mentions, occurrences
from .shapes import Shape, shape

_MAX_UNCHECKED_BRACES = 8
_MAX_UNCHECKED_CHARS = 1000

_OPENERS = frozenset({"(", "{", "[", "<<", "<<(", "{|"})
_CLOSERS = frozenset({")", "}", "]", ">>", ")>>", "|}"})
_OPERATORS = frozenset({"&&", "||", "!", "+", "-", "*", "/", "|", "^", "=", "!=", "<", ">", "<=", ">="})
_SEPARATORS = frozenset({".", ";", ",", "~"})
_PATH_OPERATORS = frozenset({"|", "/", "^", "!"})
_SCOPE_KEYWORDS = frozenset({"OPTIONAL", "UNION", "MINUS", "EXISTS", "SERVICE", "LATERAL"})
_OPERATOR_WORDS = _SCOPE_KEYWORDS | {"FILTER", "BIND", "AS", "NOT", "IN", "SELECT"}
_CLAUSE_KEYWORDS = frozenset({"SELECT", "GROUP", "HAVING", "ORDER"})
_DATA_WORDS = frozenset({"DATA", "INSERT", "DELETE", "CONSTRUCT", "VALUES"})
_TERM_WORDS = frozenset({"TRUE", "FALSE", "A"})
_IRI_TOKEN_KINDS = frozenset({"iri", "pname"})
_JOINS_PER_LIST_ELEMENT = 2  # rdf:first and rdf:rest; an annotation also adds two triples
_MAX_CLOSURE_DEPTH = 3  # in `((p*)*)*`, each level multiplies the time by the number of nodes
_MAX_PLANNING_COST_FACTOR = 4  # in units of one group with limits.joins patterns: about 1 s
_MIN_JOINS_FOR_COST_LIMIT = 32  # a lower limits.joins restricts each scope, not the sum of many small scopes
_MAX_COPIED_FILTER_TOKENS = (
    1_000_000  # filter tokens times the UNION branches that they are copied to: about 1 s
)
JENA_MARKS = ("x-arq:", "/ARQ/")  # each IRI below contains one of these
_JENA_IRI_ADVICE = {
    "urn:x-arq:UnionGraph": "sparql.union_default_graph has queries without GRAPH see all graphs",
    "urn:x-arq:DefaultGraph": "the default graph is that of patterns outside of GRAPH",
    "http://jena.apache.org/ARQ/property#": "there are no property functions",
    "http://jena.hpl.hp.com/ARQ/property#": "there are no property functions",
}


def check_query(sparql: str, limits: LimitsConfig) -> None:
    """Reject a query that is too long or too complex.

    Raises:
        RequestTooLarge: The query has more characters than limits.query_chars.
        QueryTooComplex: The query exceeds the limits on nesting, operators or joins.
    """
    if len(sparql) > limits.query_chars:
        raise RequestTooLarge(
            f"the query has {len(sparql)} characters; at most {limits.query_chars} are read (limits.query_chars)"
        )
    _check(sparql, limits)


def check_update(sparql: str, limits: LimitsConfig) -> None:
    """Reject an update that is too complex. Its length is already limited by the size of the request body.

    Raises:
        QueryTooComplex: The update exceeds the limits on nesting, operators or joins.
    """
    if not mentions(sparql, "WHERE") and occurrences(sparql, "(", "[", "{", "<<") <= limits.nesting:
        return  # only data, which is harmless unless it is deeply nested
    _check(sparql, limits)


def _check(sparql: str, limits: LimitsConfig) -> None:
    # Counting characters is cheap, and proves that many short texts cannot exceed any limit.
    if (
        len(sparql) <= min(_MAX_UNCHECKED_CHARS, limits.operators)
        and sparql.count("{") <= min(_MAX_UNCHECKED_BRACES, limits.nesting)
        and sum(map(sparql.count, ".;,/[")) <= limits.joins
        and not ("(" in sparql or "|" in sparql or "~" in sparql or "<<" in sparql)
    ):
        return
    shaped = shape(sparql)
    if shaped is None:
        Counter(limits).count(sparql)
    else:
        _check_shape(shaped[0], limits)


@lru_cache(maxsize=512)  # applications send the same few texts again and again, with other constants
def _check_shape(shape: Shape, limits: LimitsConfig) -> None:
    """Check the limits for all texts of a shape."""
    Counter(limits).count(shape.example())


@dataclass(slots=True)
class _JoinScope:
    """Size counters for a set of patterns that the planner reorders together. All but `joins` include nested OPTIONALs."""

    selects: int = 0  # number of enclosing sub-SELECTs
    optional: bool = False
    joins: int = 0
    weight: int = 0  # joins plus OPTIONALs, which the planner turns into joins if it can
    nodes: int = 0  # patterns and operators, including those of nested scopes
    terms: int = 0  # values of VALUES and the cost of path steps, including those of nested scopes

    def cost(self) -> int:
        """Estimate the planner's work for this scope. For k plain patterns, it is the fourth power of k."""
        if not self.weight:
            return 0
        joins, terms = self.weight**2 * self.nodes**2, self.weight**2 * (self.weight + 16) * self.terms // 16
        return (joins + terms + 64) << self.selects


@dataclass(slots=True)
class _OpenBracket:
    """An open bracket: its symbol, the scope that its joins count toward, and the kind of its content."""

    kind: str
    scope: _JoinScope
    data: bool = False  # a DATA block, a template, the rows of VALUES: nothing is joined
    expression: bool = False  # a FILTER's, BIND's or function's brackets: no triples
    copied: bool = False  # an expression, or a pattern in its EXISTS
    closures: int = 0  # the deepest nesting of `*` or `+` in a path inside the bracket


@dataclass(slots=True)
class Counter:
    """An estimator of the cost of parsing and planning a text, in one pass over its tokens that stops at the first exceeded limit.

    A *scope* is the set of patterns that the planner reorders together: a group with its plain groups and
    GRAPH groups.
    OPTIONAL, UNION, MINUS, EXISTS and sub-SELECT start new scopes. The count of triple separators, path steps, list
    elements, VALUES and GRAPH is an upper bound of the joins that Oxigraph builds.

    Many scopes together are slow too, so the planner's total work is estimated by a formula fitted to
    measurements. Joins
    repeatedly compute the size of their operands, a path does so twice per step, a sub-SELECT with an
    aggregate plans its
    content twice, and a filter is copied into every branch of a UNION.
    """

    limits: LimitsConfig
    operators: int = 0
    copied: int = 0
    unions: int = 0
    cost: int = 0
    stack: list[_OpenBracket] = field(default_factory=lambda: [_OpenBracket("", _JoinScope())])
    own: str = ""  # the keyword that makes the next group a new scope
    data: bool = False  # the next group holds data
    clause: str = ""  # in SELECT, GROUP BY, HAVING or ORDER BY: round brackets are expressions
    constraint: bool = False  # FILTER or BIND has been read: the next round bracket is an expression
    closures: int = 0  # in the bracket that was closed last
    steps: int = 0  # of the present path
    branching: bool = False  # the present path has brackets or alternatives
    last: str = ""
    last_kind: str = ""
    declaring: bool = False  # PREFIX has been read: a name and an IRI follow

    def count(self, sparql: str) -> None:
        """Scan the tokens of a text and check its complexity against the limits.

        Raises:
            QueryTooComplex: The text exceeds the limits on nesting, operators or joins.
        """
        for kind, text, _, _ in tokens(sparql):
            self.copied += self.stack[-1].copied
            if kind == "symbol":
                self._visit_symbol(text)
            elif kind == "word":
                self._visit_keyword(text.upper())
            else:
                self._visit_term(kind)
            self.last, self.last_kind = text, kind
        self._finish_operation()

    def _visit_symbol(self, symbol: str) -> None:
        if symbol in _OPENERS:
            self._open(symbol)
        elif symbol in _CLOSERS:
            self._close_bracket(symbol)
        elif symbol in _SEPARATORS:
            self._finish_path()
            if symbol == ";" and len(self.stack) == 1:
                self._finish_operation()
            else:
                self._count_joins(1)
        elif symbol in _OPERATORS and not (top := self.stack[-1]).data:
            self._count_operator()
            if not top.expression:
                self._path(symbol)

    def _open(self, symbol: str) -> None:
        outer = self.stack[-1]
        bracket = _OpenBracket(symbol, outer.scope, outer.data, copied=outer.copied)
        if symbol == "{":
            bracket.data = outer.data or self.data
            bracket.copied = outer.copied or self.own == "EXISTS"
            if self.own:
                bracket.scope = _JoinScope(outer.scope.selects, optional=self.own == "OPTIONAL")
            self.own, self.clause, self.data, self.constraint = "", "", False, False
        elif symbol == "(":
            # After the predicate `a`, a parenthesis opens a list and not arguments.
            is_call = self.last_kind == "word" and self.last.upper() not in _TERM_WORDS
            bracket.expression = bool(outer.expression or self.clause or self.constraint or is_call)
            bracket.copied = outer.copied or bracket.expression
            if self.clause not in {"", "SELECT"} and not outer.expression:
                self._count_operator()
            self.branching = self.branching or not bracket.expression
            self.constraint = False
        if symbol != "(":
            self._finish_path()
        self.stack.append(bracket)
        if not bracket.expression and not outer.expression:
            self._count_joins(_JOINS_PER_LIST_ELEMENT if outer.kind == "(" or symbol in {"{|", "<<"} else 1)
        if len(self.stack) > self.limits.nesting:
            raise QueryTooComplex(
                f"brackets are nested more than {self.limits.nesting} deep (limits.nesting)"
            )

    def _close_bracket(self, symbol: str) -> None:
        if symbol != ")":
            self._finish_path()
        if symbol == "}":
            self.clause = ""
        if len(self.stack) == 1:
            return
        closed, outer = self.stack.pop(), self.stack[-1]
        self.closures = closed.closures
        outer.closures = max(outer.closures, closed.closures)
        if closed.scope is not outer.scope:
            self._finish_scope(closed.scope, outer.scope)

    def _finish_scope(self, scope: _JoinScope, outer: _JoinScope) -> None:
        outer.nodes += scope.nodes
        outer.terms += scope.terms
        if scope.optional:
            outer.weight += scope.weight + 1
        else:
            self._add_planning_cost(scope)

    def _visit_keyword(self, word: str) -> None:
        self.declaring = word == "PREFIX"
        if word in _OPERATOR_WORDS:
            self._count_operator()
            self.stack[-1].scope.nodes += 1
        if word in _SCOPE_KEYWORDS:
            self.own = word
        if word in _CLAUSE_KEYWORDS:
            self.clause = word
        if word == "SELECT" and len(self.stack) > 1:
            self.stack[-1].scope = _JoinScope(self.stack[-1].scope.selects + 1)
        elif word in {"FILTER", "BIND"}:
            self.constraint = True
        elif word in _DATA_WORDS:
            self.data = True
        elif word == "WHERE":  # DELETE WHERE and CONSTRUCT WHERE are patterns
            self.data, self.clause = False, ""
        elif word in _TERM_WORDS:
            self._visit_term("word")
        if word in {"VALUES", "SERVICE"}:
            self._count_joins(1)
        self.unions += word == "UNION"

    def _visit_term(self, kind: str) -> None:
        top = self.stack[-1]
        if top.data:
            top.scope.terms += 1
        elif top.kind == "(":
            if self.last not in _PATH_OPERATORS:
                self._count_joins(_JOINS_PER_LIST_ELEMENT)
        elif top.kind == "{":
            if self.last in {"}", ")"}:  # triples after a FILTER or an OPTIONAL need no dot before them
                self._count_joins(1)
        elif kind in _IRI_TOKEN_KINDS and self.last_kind in _IRI_TOKEN_KINDS and len(self.stack) == 1:
            if not self.declaring:
                self._count_operator()  # DESCRIBE <a> <b>: one join each
            self.declaring = False

    def _path(self, symbol: str) -> None:
        if symbol == "/":
            self.steps += 1
            self._count_joins(1)
        elif symbol == "|":
            self.branching = True
        elif symbol in {"*", "+"}:
            top = self.stack[-1]
            level = self.closures + 1 if self.last == ")" else 1
            top.closures = max(top.closures, level)
            if level > _MAX_CLOSURE_DEPTH:
                raise QueryTooComplex(f"the * and + of a path are nested more than {_MAX_CLOSURE_DEPTH} deep")

    def _finish_path(self) -> None:
        if self.branching and self.steps:
            self.stack[-1].scope.terms += 8 << min(self.steps, 64)
        self.steps, self.branching = 0, False

    def _finish_operation(self) -> None:
        self._finish_path()
        if self.copied * (self.unions + 1) > _MAX_COPIED_FILTER_TOKENS:
            raise QueryTooComplex("a filter is too large to be copied into every branch of UNION")
        self._add_planning_cost(self.stack[0].scope)
        self.operators, self.copied, self.unions, self.stack = 0, 0, 0, [_OpenBracket("", _JoinScope())]

    def _add_planning_cost(self, scope: _JoinScope) -> None:
        self.cost += scope.cost()
        if self.cost > _MAX_PLANNING_COST_FACTOR * max(self.limits.joins, _MIN_JOINS_FOR_COST_LIMIT) ** 4:
            raise QueryTooComplex(
                "planning it would take too long: too many joins in or around each other (limits.joins)"
            )

    def _count_operator(self) -> None:
        self.operators += 1
        if self.operators > self.limits.operators:
            raise QueryTooComplex(
                f"one query or operation has more than {self.limits.operators} operators (limits.operators)"
            )

    def _count_joins(self, count: int) -> None:
        top = self.stack[-1]
        if top.data or top.expression:
            return
        scope = top.scope
        scope.joins += count
        scope.weight += count
        scope.nodes += count
        if scope.joins > self.limits.joins:
            raise QueryTooComplex(
                f"one group joins more than about {self.limits.joins} triple patterns (limits.joins)"
            )


def check_jena(sparql: str) -> None:
    """Raise UnsupportedOperation if a text uses the special graphs or property functions of Apache Jena.

    Oxigraph treats these as ordinary IRIs, so the results would silently be empty.
    """
    if not occurrences(sparql, *JENA_MARKS):
        return
    for name, advice in _JENA_IRI_ADVICE.items():
        if f"<{name}" in sparql:
            raise UnsupportedOperation(f"<{name}> means something to Jena only: {advice}")
