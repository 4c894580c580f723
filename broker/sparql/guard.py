"""Complexity limits that reject queries and updates that would crash or hang Oxigraph.

Measured on pyoxigraph 0.5: 2,000 nested functions or sub-SELECTs, 5,000 nested parentheses, 5,000 BINDs or 20,000
`&& 1` overflow the stack and end the process without an exception. Planning a join of 160 triple patterns
takes 7 s, and of 320 patterns 130 s, and cannot be interrupted. So settings limit the nesting, the number of
operators (everything that deepens the algebra tree), the joins in one scope and the estimated planning work, before a
text reaches Oxigraph.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import lru_cache

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import QueryTooComplex, RequestTooLarge, UnsupportedOperation

from .lexer import tokens
from .long_texts import contains_any, count_occurrences
from .prologue import Prologue
from .shapes import SparqlTextShape, split_into_shape_and_constants

_MAX_BRACES_TO_SKIP_CHECK = 8
_MAX_CHARS_TO_SKIP_CHECK = 1000

_OPENING_BRACKETS = frozenset({"(", "{", "[", "<<", "<<(", "{|"})
_CLOSING_BRACKETS = frozenset({")", "}", "]", ">>", ")>>", "|}"})
_OPERATORS = frozenset({"&&", "||", "!", "+", "-", "*", "/", "|", "^", "=", "!=", "<", ">", "<=", ">="})
_TRIPLE_SEPARATORS = frozenset({".", ";", ",", "~"})
_PATH_OPERATORS = frozenset({"|", "/", "^", "!"})
_NEW_JOIN_SCOPE_KEYWORDS = frozenset({"OPTIONAL", "UNION", "MINUS", "EXISTS", "SERVICE", "LATERAL"})
_KEYWORDS_COUNTED_AS_OPERATORS = _NEW_JOIN_SCOPE_KEYWORDS | {"FILTER", "BIND", "AS", "NOT", "IN", "SELECT"}
_CLAUSE_KEYWORDS = frozenset({"SELECT", "GROUP", "HAVING", "ORDER"})
_DATA_BLOCK_KEYWORDS = frozenset({"DATA", "INSERT", "DELETE", "CONSTRUCT", "VALUES"})
_RDF_TERM_KEYWORDS = frozenset({"TRUE", "FALSE", "A"})
_IRI_TOKEN_KINDS = frozenset({"iri", "pname"})
_JOINS_PER_RDF_LIST_ELEMENT = 2  # rdf:first and rdf:rest; an annotation also adds two triples
_PATH_ESTIMATES_PER_VALUE = 8  # with a margin: a value in VALUES costs as much as about 25 estimates of a link
_MAX_PATH_REPETITION_DEPTH = 3  # in `((p*)*)*`, each level multiplies the time by the number of nodes
_MAX_PLANNING_COST_FACTOR = 4  # in units of one group with limits.joins patterns: about 1 s
_MIN_JOINS_FOR_COST_LIMIT = 32  # a lower limits.joins restricts each scope, not the sum of many small scopes
# Filter tokens times the UNION branches that they are copied to: about 1 s.
_MAX_FILTER_TOKENS_ACROSS_UNIONS = 1_000_000
JENA_EXTENSION_IRI_SUBSTRINGS = ("x-arq:", "/ARQ/", "apache.org/text#")  # each IRI below contains one of these
_JENA_TEXT_NAMESPACE = "http://jena.apache.org/text#"
_ERROR_ADVICE_BY_JENA_IRI = {
    "urn:x-arq:UnionGraph": "sparql.union_default_graph has queries without GRAPH see all graphs",
    "urn:x-arq:DefaultGraph": "the default graph is that of patterns outside of GRAPH",
    "http://jena.apache.org/ARQ/property#": "there are no property functions",
    "http://jena.hpl.hp.com/ARQ/property#": "there are no property functions",
}


def check_query_limits(sparql: str, limits: LimitsConfig) -> None:
    """Reject a query that is too long or too complex.

    Raises:
        RequestTooLarge: The query has more characters than limits.query_chars.
        QueryTooComplex: The query exceeds the limits on nesting, operators or joins.
    """
    if len(sparql) > limits.query_chars:
        raise RequestTooLarge(
            f"the query has {len(sparql)} characters; at most {limits.query_chars} are read (limits.query_chars)"
        )
    _check_complexity(sparql, limits)


def check_update_limits(sparql: str, limits: LimitsConfig, prologue: Prologue | None = None) -> None:
    """Reject an update that is too complex. Its length is already limited by the size of the request body.

    The shared `prologue` has the prefixes that need no declaration. It affects only the cost of the check.

    Raises:
        QueryTooComplex: The update exceeds the limits on nesting, operators or joins.
    """
    if not contains_any(sparql, "WHERE") and count_occurrences(sparql, "(", "[", "{", "<<") <= limits.nesting:
        return  # only data, which is harmless unless it is deeply nested
    _check_complexity(sparql, limits, prologue)


def max_planning_cost(limits: LimitsConfig) -> int:
    """Return the limit of `ComplexityMeter.planning_cost`, which all operations of an update share."""
    return _MAX_PLANNING_COST_FACTOR * max(limits.joins, _MIN_JOINS_FOR_COST_LIMIT) ** 4


def _check_complexity(sparql: str, limits: LimitsConfig, prologue: Prologue | None = None) -> None:
    # Counting characters is cheap, and proves that many short texts cannot exceed any limit.
    if (
        len(sparql) <= min(_MAX_CHARS_TO_SKIP_CHECK, limits.operators)
        and sparql.count("{") <= min(_MAX_BRACES_TO_SKIP_CHECK, limits.nesting)
        and sum(map(sparql.count, ".;,/[")) <= limits.joins
        and not ("(" in sparql or "|" in sparql or "~" in sparql or "<<" in sparql)
    ):
        return
    # With a prologue, texts that differ only in prefixed names have the same shape, and are measured once. A text
    # that is too long with its names written in full can still have a shape as it is.
    prologue = prologue or Prologue.get_cached()
    shaped = split_into_shape_and_constants(sparql, prologue) or split_into_shape_and_constants(sparql)
    if shaped is None:
        ComplexityMeter(limits).measure_and_check_limits(sparql)
    else:
        _check_query_shape_complexity(shaped[0], limits)


@lru_cache(maxsize=512)  # applications send the same few texts again and again, with other constants
def _check_query_shape_complexity(shape: SparqlTextShape, limits: LimitsConfig) -> None:
    """Check the complexity limits once for all texts that differ only in their constants."""
    ComplexityMeter(limits).measure_and_check_limits(shape.build_example_text())


@dataclass(slots=True)
class _JoinScopeCounters:
    """Size counters for a set of triple patterns that Oxigraph's query planner reorders together.

    All but `join_count` include nested OPTIONALs.
    """

    sub_select_depth: int = 0  # number of enclosing sub-SELECTs
    is_optional: bool = False
    join_count: int = 0
    join_and_optional_count: int = 0  # joins plus OPTIONALs, which the planner turns into joins if it can
    largest_optional_join_count: int = 0  # the `join_and_optional_count` of the largest OPTIONAL in this scope
    pattern_and_operator_count: int = 0  # patterns and operators, including those of nested scopes
    # Values of VALUES and the cost of path hops, including those of nested scopes.
    values_and_path_cost: int = 0

    def planning_cost(self) -> int:
        """Estimate Oxigraph's work to plan these patterns. For k plain patterns, it is about the fourth power of k."""
        if not self.join_and_optional_count:
            return 0
        joins = self.join_and_optional_count**2 * self.pattern_and_operator_count**2
        terms = self.join_and_optional_count**2 * (self.join_and_optional_count + 16) * self.values_and_path_cost // 16
        return (joins + terms + 64) << self.sub_select_depth


@dataclass(slots=True)
class _OpenBracket:
    """A bracket in a SPARQL text that is not closed yet: its symbol, its join counters, and what it contains."""

    symbol: str
    join_scope: _JoinScopeCounters
    is_data_block: bool = False  # a DATA block, a template, the rows of VALUES: nothing is joined
    is_expression: bool = False  # a FILTER's, BIND's or function's brackets: no triples
    is_copied_into_union_branches: bool = False  # an expression, or a pattern in its EXISTS
    is_path: bool = False  # round brackets with a path operator in or before them, which are no list
    list_join_count: int = 0  # the joins that round brackets add when they close, unless they are a path
    path_repetition_depth: int = 0  # the deepest nesting of `*` or `+` in a path inside the bracket


@dataclass(slots=True)
class _PathSize:
    """The number of hops in a part of a property path, and that of its other operators and brackets."""

    hop_count: int = 0
    other_count: int = 0

    def add_symbol(self, symbol: str) -> None:
        if symbol == "/":
            self.hop_count += 1
        else:
            self.other_count += 1

    def cost(self) -> int:
        return (self.other_count << min(self.hop_count, 64)) // _PATH_ESTIMATES_PER_VALUE


@dataclass(slots=True)
class _PathCounters:
    """Size counters for one property path.

    Oxigraph turns the outermost hops into joins, unless they are among alternatives. Each other hop doubles the work
    of estimating the size of what it encloses.
    """

    whole: _PathSize = field(default_factory=_PathSize)
    last_subpath: _PathSize = field(default_factory=_PathSize)  # since the last outermost hop
    earlier_cost: int = 0  # of the parts before that hop
    has_outer_alternatives: bool = False

    def add_symbol(self, symbol: str, *, is_outermost: bool) -> None:
        """Count an operator or an opening bracket."""
        self.whole.add_symbol(symbol)
        self.has_outer_alternatives |= is_outermost and symbol == "|"
        if is_outermost and symbol == "/":
            self.earlier_cost += self.last_subpath.cost()
            self.last_subpath = _PathSize()
        else:
            self.last_subpath.add_symbol(symbol)

    def cost(self) -> int:
        """Estimate the work for the path, as a number of values in VALUES."""
        return self.whole.cost() if self.has_outer_alternatives else self.earlier_cost + self.last_subpath.cost()


@dataclass(slots=True)
class ComplexityMeter:
    """A one-pass estimator of the cost of parsing and planning a text, which stops at the first exceeded limit.

    A *scope* is the set of patterns that the planner reorders together: a group with its plain groups and GRAPH groups.
    OPTIONAL, UNION, MINUS, EXISTS and sub-SELECT start new scopes. The count of triple separators, path hops, list
    elements, VALUES and GRAPH is an upper bound of the joins that Oxigraph builds.

    Many scopes together are slow too, so the planner's total work is estimated by a formula fitted to
    measurements. Joins repeatedly compute the size of their operands, a path does so twice per inner hop, a sub-SELECT
    with an aggregate plans its content twice, and a filter is copied into every branch of a UNION.
    """

    limits: LimitsConfig
    operator_count: int = 0
    filter_token_count: int = 0
    union_count: int = 0
    planning_cost: int = 0
    open_brackets: list[_OpenBracket] = field(default_factory=lambda: [_OpenBracket("", _JoinScopeCounters())])
    pending_scope_keyword: str = ""  # the keyword that makes the next group a new scope
    next_braces_hold_data: bool = False  # the next group holds data
    # In SELECT, GROUP BY, HAVING or ORDER BY: round brackets are expressions.
    current_clause_keyword: str = ""
    # FILTER or BIND has been read: the next round bracket is an expression.
    is_after_filter_or_bind: bool = False
    last_closed_bracket: _OpenBracket = field(default_factory=lambda: _OpenBracket("", _JoinScopeCounters()))
    property_path: _PathCounters | None = None  # the present path
    previous_text: str = ""
    previous_kind: str = ""
    in_prefix_declaration: bool = False  # PREFIX has been read: a name and an IRI follow

    def measure_and_check_limits(self, sparql: str) -> None:
        """Scan the tokens of a text and check its complexity against the limits.

        Raises:
            QueryTooComplex: The text exceeds the limits on nesting, operators or joins.
        """
        for kind, text, _, _ in tokens(sparql):
            self.filter_token_count += self.open_brackets[-1].is_copied_into_union_branches
            if kind == "symbol":
                self._visit_symbol(text)
            elif kind == "word":
                self._visit_keyword(text.upper())
            else:
                self._visit_term(kind)
            self.previous_text = text
            self.previous_kind = kind
        self._finish_query_or_operation()

    def _visit_symbol(self, symbol: str) -> None:
        if symbol in _OPENING_BRACKETS:
            self._open_bracket(symbol)
        elif symbol in _CLOSING_BRACKETS:
            self._close_bracket(symbol)
        elif symbol in _TRIPLE_SEPARATORS:
            self._finish_property_path()
            if symbol == ";" and len(self.open_brackets) == 1:
                self._finish_query_or_operation()
            else:
                self._count_joins(1)
        elif symbol in _OPERATORS and not (top := self.open_brackets[-1]).is_data_block:
            self._count_operator()
            if not top.is_expression:
                self._visit_path_operator(symbol)

    def _open_bracket(self, symbol: str) -> None:
        outer = self.open_brackets[-1]
        bracket = _OpenBracket(
            symbol,
            outer.join_scope,
            outer.is_data_block,
            is_copied_into_union_branches=outer.is_copied_into_union_branches,
        )
        if symbol == "{":
            bracket.is_data_block = outer.is_data_block or self.next_braces_hold_data
            bracket.is_copied_into_union_branches = (
                outer.is_copied_into_union_branches or self.pending_scope_keyword == "EXISTS"
            )
            if self.pending_scope_keyword:
                bracket.join_scope = _JoinScopeCounters(
                    outer.join_scope.sub_select_depth, is_optional=self.pending_scope_keyword == "OPTIONAL"
                )
            self.pending_scope_keyword = ""
            self.current_clause_keyword = ""
            self.next_braces_hold_data = False
            self.is_after_filter_or_bind = False
        elif symbol == "(":
            # After the predicate `a`, a parenthesis opens a list and not arguments.
            is_call = self.previous_kind == "word" and self.previous_text.upper() not in _RDF_TERM_KEYWORDS
            bracket.is_expression = bool(
                outer.is_expression or self.current_clause_keyword or self.is_after_filter_or_bind or is_call
            )
            bracket.is_copied_into_union_branches = outer.is_copied_into_union_branches or bracket.is_expression
            if self.current_clause_keyword not in {"", "SELECT"} and not outer.is_expression:
                self._count_operator()
            if not bracket.is_expression and not bracket.is_data_block:
                self._count_path_symbol(symbol)
            self.is_after_filter_or_bind = False
        if symbol != "(":
            self._finish_property_path()
        self.open_brackets.append(bracket)
        if not bracket.is_expression and not outer.is_expression:
            join_count = _JOINS_PER_RDF_LIST_ELEMENT if outer.symbol == "(" or symbol in {"{|", "<<"} else 1
            if symbol == "(":
                bracket.list_join_count = join_count
                bracket.is_path = outer.is_path or self.previous_text in _PATH_OPERATORS
            else:
                self._count_joins(join_count)
        if len(self.open_brackets) > self.limits.nesting:
            raise QueryTooComplex(f"brackets are nested more than {self.limits.nesting} deep (limits.nesting)")

    def _close_bracket(self, symbol: str) -> None:
        if symbol != ")":
            self._finish_property_path()
        if symbol == "}":
            self.current_clause_keyword = ""
        if len(self.open_brackets) == 1:
            return
        if not self.open_brackets[-1].is_path:
            self._count_joins(self.open_brackets[-1].list_join_count)
        closed = self.open_brackets.pop()
        outer = self.open_brackets[-1]
        outer.is_path = outer.is_path or (closed.is_path and outer.symbol == "(")
        self.last_closed_bracket = closed
        outer.path_repetition_depth = max(outer.path_repetition_depth, closed.path_repetition_depth)
        if closed.join_scope is not outer.join_scope:
            self._finish_join_scope(closed.join_scope, outer.join_scope)

    def _finish_join_scope(self, scope: _JoinScopeCounters, outer: _JoinScopeCounters) -> None:
        outer.pattern_and_operator_count += scope.pattern_and_operator_count
        outer.values_and_path_cost += scope.values_and_path_cost
        if scope.is_optional:
            # Oxigraph orders the joins of each OPTIONAL separately, so only the largest counts with all its joins.
            growth = max(scope.join_and_optional_count - outer.largest_optional_join_count, 0)
            outer.largest_optional_join_count += growth
            outer.join_and_optional_count += growth + 1
        else:
            self._add_planning_cost(scope)

    def _visit_keyword(self, word: str) -> None:
        self.in_prefix_declaration = word == "PREFIX"
        if word in _KEYWORDS_COUNTED_AS_OPERATORS:
            self._count_operator()
            self.open_brackets[-1].join_scope.pattern_and_operator_count += 1
        if word in _NEW_JOIN_SCOPE_KEYWORDS:
            self.pending_scope_keyword = word
        if word in _CLAUSE_KEYWORDS:
            self.current_clause_keyword = word
        if word == "SELECT" and len(self.open_brackets) > 1:
            self.open_brackets[-1].join_scope = _JoinScopeCounters(
                self.open_brackets[-1].join_scope.sub_select_depth + 1
            )
        elif word in {"FILTER", "BIND"}:
            self.is_after_filter_or_bind = True
        elif word in _DATA_BLOCK_KEYWORDS:
            self.next_braces_hold_data = True
        elif word == "WHERE":  # DELETE WHERE and CONSTRUCT WHERE are patterns
            self.next_braces_hold_data = False
            self.current_clause_keyword = ""
        elif word in _RDF_TERM_KEYWORDS:
            self._visit_term("word")
        if word in {"VALUES", "SERVICE"}:
            self._count_joins(1)
        self.union_count += word == "UNION"

    def _visit_term(self, kind: str) -> None:
        top = self.open_brackets[-1]
        if top.is_data_block:
            top.join_scope.values_and_path_cost += 1
        elif top.symbol == "(":
            top.list_join_count += _JOINS_PER_RDF_LIST_ELEMENT
        elif top.symbol == "{":
            # Triples after a FILTER or an OPTIONAL need no dot before them.
            if self.previous_text in {"}", ")"} and not self.last_closed_bracket.is_path:
                self._count_joins(1)
        elif kind in _IRI_TOKEN_KINDS and self.previous_kind in _IRI_TOKEN_KINDS and len(self.open_brackets) == 1:
            if not self.in_prefix_declaration:
                self._count_operator()  # DESCRIBE <a> <b>: one join each
            self.in_prefix_declaration = False

    def _visit_path_operator(self, symbol: str) -> None:
        top = self.open_brackets[-1]
        top.is_path = top.is_path or (top.symbol == "(" and symbol in _PATH_OPERATORS)
        self._count_path_symbol(symbol)
        if symbol == "/":
            self._count_joins(1)
        elif symbol in {"*", "+"}:
            level = self.last_closed_bracket.path_repetition_depth + 1 if self.previous_text == ")" else 1
            top.path_repetition_depth = max(top.path_repetition_depth, level)
            if level > _MAX_PATH_REPETITION_DEPTH:
                raise QueryTooComplex(f"the * and + of a path are nested more than {_MAX_PATH_REPETITION_DEPTH} deep")

    def _count_path_symbol(self, symbol: str) -> None:
        self.property_path = self.property_path or _PathCounters()
        self.property_path.add_symbol(symbol, is_outermost=self.open_brackets[-1].symbol != "(")

    def _finish_property_path(self) -> None:
        if self.property_path is not None:
            self.open_brackets[-1].join_scope.values_and_path_cost += self.property_path.cost()
            self.property_path = None

    def _finish_query_or_operation(self) -> None:
        self._finish_property_path()
        if self.filter_token_count * (self.union_count + 1) > _MAX_FILTER_TOKENS_ACROSS_UNIONS:
            raise QueryTooComplex("a filter is too large to be copied into every branch of UNION")
        self._add_planning_cost(self.open_brackets[0].join_scope)
        self.operator_count = 0
        self.filter_token_count = 0
        self.union_count = 0
        self.open_brackets = [_OpenBracket("", _JoinScopeCounters())]

    def _add_planning_cost(self, scope: _JoinScopeCounters) -> None:
        self.planning_cost += scope.planning_cost()
        if self.planning_cost > max_planning_cost(self.limits):
            raise QueryTooComplex(
                "planning it would take too long: too many joins in or around each other (limits.joins)"
            )

    def _count_operator(self) -> None:
        self.operator_count += 1
        if self.operator_count > self.limits.operators:
            raise QueryTooComplex(
                f"one query or operation has more than {self.limits.operators} operators (limits.operators)"
            )

    def _count_joins(self, count: int) -> None:
        top = self.open_brackets[-1]
        if top.is_data_block or top.is_expression:
            return
        scope = top.join_scope
        scope.join_count += count
        scope.join_and_optional_count += count
        scope.pattern_and_operator_count += count
        if scope.join_count > self.limits.joins:
            raise QueryTooComplex(f"one group joins more than about {self.limits.joins} triple patterns (limits.joins)")


def reject_jena_extensions(sparql: str) -> None:
    """Raise UnsupportedOperation if a text uses the special graphs or property functions of Apache Jena.

    Oxigraph treats these as ordinary IRIs, so the results would silently be empty.
    """
    if not count_occurrences(sparql, *JENA_EXTENSION_IRI_SUBSTRINGS):
        return
    for name, advice in _ERROR_ADVICE_BY_JENA_IRI.items():
        if f"<{name}" in sparql:
            raise UnsupportedOperation(f"<{name}> means something to Jena only: {advice}")
    if _uses_jena_text_search(sparql):
        raise UnsupportedOperation(
            f"<{_JENA_TEXT_NAMESPACE}query> means something to Jena only: there is no full-text search; "
            "use FILTER with CONTAINS or REGEX"
        )


def _uses_jena_text_search(sparql: str) -> bool:
    """Return whether a text has `text:query`. Some programs declare that prefix in every query, and do not use it."""
    if f"<{_JENA_TEXT_NAMESPACE}" not in sparql:
        return False
    spellings = {f"<{_JENA_TEXT_NAMESPACE}query>"}
    previous_text = ""
    for token in tokens(sparql):
        if token.text in spellings:
            return True
        if token.text == f"<{_JENA_TEXT_NAMESPACE}>" and previous_text.endswith(":"):
            spellings.add(f"{previous_text}query")
        previous_text = token.text
    return False
