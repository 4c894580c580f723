"""What stands before Oxigraph: texts that would kill or hang the process are refused by a clear error.

Measured on pyoxigraph 0.5: 2,000 nested functions or sub-SELECTs, 5,000 nested parentheses, 5,000 BINDs or 20,000
`&& 1` overflow the stack and end the process without an exception; a join of 160 triple patterns is planned for 7 s, of
320 for 130 s, and can't be stopped.  So nesting, the number of operators (all that make the algebra's tree deeper), the
joins of one scope and the planner's work are bounded, by settings, before a text gets there.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import lru_cache

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import QueryTooComplex, RequestTooLarge, UnsupportedOperation

from .lexer import tokens
from .long_texts import mentions, occurrences
from .shapes import Shape, shape

_FEW_BRACES = 8
_FEW_CHARS = 1000

_OPENERS = frozenset({"(", "{", "[", "<<", "<<(", "{|"})
_CLOSERS = frozenset({")", "}", "]", ">>", ")>>", "|}"})
_OPERATORS = frozenset({"&&", "||", "!", "+", "-", "*", "/", "|", "^", "=", "!=", "<", ">", "<=", ">="})
_SEPARATORS = frozenset({".", ";", ",", "~"})
_PATH = frozenset({"|", "/", "^", "!"})
_OWN_SCOPE = frozenset({"OPTIONAL", "UNION", "MINUS", "EXISTS", "SERVICE", "LATERAL"})
_OPERATOR_WORDS = _OWN_SCOPE | {"FILTER", "BIND", "AS", "NOT", "IN", "SELECT"}
_CLAUSES = frozenset({"SELECT", "GROUP", "HAVING", "ORDER"})
_DATA_WORDS = frozenset({"DATA", "INSERT", "DELETE", "CONSTRUCT", "VALUES"})
_TERM_WORDS = frozenset({"TRUE", "FALSE", "A"})
_NAMES = frozenset({"iri", "pname"})
_PAIR = 2  # a list's element is rdf:first and rdf:rest; an annotation's bracket rdf:reifies and what it says
_CLOSURES = 3  # `((p*)*)*`: each takes its own number of nodes times longer than what is in it
_BUDGET = 4  # the planner's work, in groups of limits.joins patterns: about 1 s
_FEW_JOINS = 32  # a lower limit is meant for a scope, not for many small ones
_COPIES = 1_000_000  # tokens of filters, times the branches of UNION they are copied to: about 1 s
JENA_MARKS = ("x-arq:", "/ARQ/")  # each of these names has one
_OF_JENA = {
    "urn:x-arq:UnionGraph": "sparql.union_default_graph has queries without GRAPH see all graphs",
    "urn:x-arq:DefaultGraph": "the default graph is that of patterns outside of GRAPH",
    "http://jena.apache.org/ARQ/property#": "there are no property functions",
    "http://jena.hpl.hp.com/ARQ/property#": "there are no property functions",
}


def check_query(sparql: str, limits: LimitsConfig) -> None:
    """Refuse a query that is too long or too complex.

    Raises:
        RequestTooLarge: it has more characters than limits.query_chars.
        QueryTooComplex: it nests, chains or joins more than the limits allow.
    """
    if len(sparql) > limits.query_chars:
        raise RequestTooLarge(
            f"the query has {len(sparql)} characters; at most {limits.query_chars} are read (limits.query_chars)"
        )
    _check(sparql, limits)


def check_update(sparql: str, limits: LimitsConfig) -> None:
    """Refuse an update that is too complex; its length is bounded by the body's.

    Raises:
        QueryTooComplex: it nests, chains or joins more than the limits allow.
    """
    if not mentions(sparql, "WHERE") and occurrences(sparql, "(", "[", "{", "<<") <= limits.nesting:
        return  # nothing but data: what is not nested does no harm
    _check(sparql, limits)


def _check(sparql: str, limits: LimitsConfig) -> None:
    # Counting characters costs nothing and clears many a text that can't hold any of the traps.
    if (
        len(sparql) <= min(_FEW_CHARS, limits.operators)
        and sparql.count("{") <= min(_FEW_BRACES, limits.nesting)
        and sum(map(sparql.count, ".;,/[")) <= limits.joins
        and not ("(" in sparql or "|" in sparql or "~" in sparql or "<<" in sparql)
    ):
        return
    found = shape(sparql)
    if found is None:
        Counter(limits).count(sparql)
    else:
        _check_shape(found[0], limits)


@lru_cache(maxsize=512)  # applications send the same few texts again and again, with other constants
def _check_shape(shape: Shape, limits: LimitsConfig) -> None:
    """Check the limits for all texts of a shape."""
    Counter(limits).count(shape.example())


@dataclass(slots=True)
class _Scope:
    """What the planner has to do with one scope; all but `joins` are also those of the OPTIONALs in it."""

    selects: int = 0  # sub-SELECTs around it
    optional: bool = False
    joins: int = 0
    weight: int = 0  # joins, and OPTIONALs, which the planner makes joins of where it can
    nodes: int = 0  # patterns and operators, those of all scopes in it too
    terms: int = 0  # values of VALUES, and what the steps of paths come to; of all scopes in it too

    def cost(self) -> int:
        """The planner's work; for k patterns alone the fourth power of k."""
        if not self.weight:
            return 0
        joins, terms = self.weight**2 * self.nodes**2, self.weight**2 * (self.weight + 16) * self.terms // 16
        return (joins + terms + 64) << self.selects


@dataclass(slots=True)
class _Bracket:
    """An open bracket: which, the scope that its joins count for, and what stands in it."""

    kind: str
    scope: _Scope
    data: bool = False  # a DATA block, a template, the rows of VALUES: nothing is joined
    expression: bool = False  # a FILTER's, BIND's or function's brackets: no triples
    copied: bool = False  # an expression, or what is in its EXISTS
    closures: int = 0  # the deepest `*` or `+` of a path in it


@dataclass(slots=True)
class Counter:
    """Measures how complex a text is to parse and plan: one walk over its tokens, which stops at the first limit passed.

    A *scope* is what the planner reorders together: a group with the plain groups and GRAPH groups in it.  OPTIONAL,
    UNION, MINUS, EXISTS and sub-SELECT begin scopes of their own.  What is counted is never less than what Oxigraph will
    build: separators of triples, steps of paths, list elements, VALUES and GRAPH.

    Many scopes together take long too, so the planner's work is estimated as well, by a formula fitted to measurements:
    joins ask for the size of all that is below them, again and again; a path asks twice at each of its steps; each
    sub-SELECT with an aggregate plans what is in it twice; a filter is copied into every branch of a UNION.
    """

    limits: LimitsConfig
    operators: int = 0
    copied: int = 0
    unions: int = 0
    cost: int = 0
    stack: list[_Bracket] = field(default_factory=lambda: [_Bracket("", _Scope())])
    own: str = ""  # the word by which the next group begins a scope of its own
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
        """Walk over the text.

        Raises:
            QueryTooComplex: it nests, chains or joins more than the limits allow.
        """
        for kind, text, _, _ in tokens(sparql):
            self.copied += self.stack[-1].copied
            if kind == "symbol":
                self._symbol(text)
            elif kind == "word":
                self._word(text.upper())
            else:
                self._term(kind)
            self.last, self.last_kind = text, kind
        self._end_of_operation()

    def _symbol(self, symbol: str) -> None:
        if symbol in _OPENERS:
            self._open(symbol)
        elif symbol in _CLOSERS:
            self._close(symbol)
        elif symbol in _SEPARATORS:
            self._end_of_path()
            if symbol == ";" and len(self.stack) == 1:
                self._end_of_operation()
            else:
                self._join(1)
        elif symbol in _OPERATORS and not (top := self.stack[-1]).data:
            self._operator()
            if not top.expression:
                self._path(symbol)

    def _open(self, symbol: str) -> None:
        above = self.stack[-1]
        bracket = _Bracket(symbol, above.scope, above.data, copied=above.copied)
        if symbol == "{":
            bracket.data = above.data or self.data
            bracket.copied = above.copied or self.own == "EXISTS"
            if self.own:
                bracket.scope = _Scope(above.scope.selects, optional=self.own == "OPTIONAL")
            self.own, self.clause, self.data, self.constraint = "", "", False, False
        elif symbol == "(":
            # After `a`, the verb, it opens a list and no arguments
            is_call = self.last_kind == "word" and self.last.upper() not in _TERM_WORDS
            bracket.expression = bool(above.expression or self.clause or self.constraint or is_call)
            bracket.copied = above.copied or bracket.expression
            if self.clause not in {"", "SELECT"} and not above.expression:
                self._operator()
            self.branching = self.branching or not bracket.expression
            self.constraint = False
        if symbol != "(":
            self._end_of_path()
        self.stack.append(bracket)
        if not bracket.expression and not above.expression:
            self._join(_PAIR if above.kind == "(" or symbol in {"{|", "<<"} else 1)
        if len(self.stack) > self.limits.nesting:
            raise QueryTooComplex(
                f"brackets are nested more than {self.limits.nesting} deep (limits.nesting)"
            )

    def _close(self, symbol: str) -> None:
        if symbol != ")":
            self._end_of_path()
        if symbol == "}":
            self.clause = ""
        if len(self.stack) == 1:
            return
        closed, below = self.stack.pop(), self.stack[-1]
        self.closures = closed.closures
        below.closures = max(below.closures, closed.closures)
        if closed.scope is not below.scope:
            self._end_of_scope(closed.scope, below.scope)

    def _end_of_scope(self, scope: _Scope, above: _Scope) -> None:
        above.nodes += scope.nodes
        above.terms += scope.terms
        if scope.optional:
            above.weight += scope.weight + 1
        else:
            self._settle(scope)

    def _word(self, word: str) -> None:
        self.declaring = word == "PREFIX"
        if word in _OPERATOR_WORDS:
            self._operator()
            self.stack[-1].scope.nodes += 1
        if word in _OWN_SCOPE:
            self.own = word
        if word in _CLAUSES:
            self.clause = word
        if word == "SELECT" and len(self.stack) > 1:
            self.stack[-1].scope = _Scope(self.stack[-1].scope.selects + 1)
        elif word in {"FILTER", "BIND"}:
            self.constraint = True
        elif word in _DATA_WORDS:
            self.data = True
        elif word == "WHERE":  # DELETE WHERE and CONSTRUCT WHERE are patterns
            self.data, self.clause = False, ""
        elif word in _TERM_WORDS:
            self._term("word")
        if word in {"VALUES", "SERVICE"}:
            self._join(1)
        self.unions += word == "UNION"

    def _term(self, kind: str) -> None:
        top = self.stack[-1]
        if top.data:
            top.scope.terms += 1
        elif top.kind == "(":
            if self.last not in _PATH:
                self._join(_PAIR)
        elif top.kind == "{":
            if self.last in {"}", ")"}:  # triples after a FILTER or an OPTIONAL need no dot before them
                self._join(1)
        elif kind in _NAMES and self.last_kind in _NAMES and len(self.stack) == 1:
            if not self.declaring:
                self._operator()  # DESCRIBE <a> <b>: one join each
            self.declaring = False

    def _path(self, symbol: str) -> None:
        if symbol == "/":
            self.steps += 1
            self._join(1)
        elif symbol == "|":
            self.branching = True
        elif symbol in {"*", "+"}:
            top = self.stack[-1]
            level = self.closures + 1 if self.last == ")" else 1
            top.closures = max(top.closures, level)
            if level > _CLOSURES:
                raise QueryTooComplex(f"the * and + of a path are nested more than {_CLOSURES} deep")

    def _end_of_path(self) -> None:
        if self.branching and self.steps:
            self.stack[-1].scope.terms += 8 << min(self.steps, 64)
        self.steps, self.branching = 0, False

    def _end_of_operation(self) -> None:
        self._end_of_path()
        if self.copied * (self.unions + 1) > _COPIES:
            raise QueryTooComplex("a filter is too large to be copied into every branch of UNION")
        self._settle(self.stack[0].scope)
        self.operators, self.copied, self.unions, self.stack = 0, 0, 0, [_Bracket("", _Scope())]

    def _settle(self, scope: _Scope) -> None:
        self.cost += scope.cost()
        if self.cost > _BUDGET * max(self.limits.joins, _FEW_JOINS) ** 4:
            raise QueryTooComplex(
                "planning it would take too long: too many joins in or around each other (limits.joins)"
            )

    def _operator(self) -> None:
        self.operators += 1
        if self.operators > self.limits.operators:
            raise QueryTooComplex(
                f"one query or operation has more than {self.limits.operators} operators (limits.operators)"
            )

    def _join(self, count: int) -> None:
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
    """Raises UnsupportedOperation where a text relies on what Jena adds to SPARQL.

    Oxigraph takes these for names like any other: the answer would be empty, without a word.
    """
    if not occurrences(sparql, *JENA_MARKS):
        return
    for name, instead in _OF_JENA.items():
        if f"<{name}" in sparql:
            raise UnsupportedOperation(f"<{name}> means something to Jena only: {instead}")
