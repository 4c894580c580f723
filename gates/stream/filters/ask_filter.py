"""The `ask=` filter: a consumer's SPARQL ASK query, evaluated on the event loop against each event's graph.

Oxigraph cannot interrupt a query, so only queries with a known maximum cost are allowed: triple patterns,
OPTIONAL, UNION, MINUS, FILTER with EXISTS and with functions that do not lengthen strings, and paths that repeat
single predicates. Rejected are features that compute new values (BIND, VALUES, sub-SELECT, REPLACE, ...; forty nested
CONCATs exhaust any memory) and features that read data outside the event (SERVICE, GRAPH).

An allowed query with k patterns takes at most n**k steps of about 0.3 us on n triples. An event for which
that exceeds `MAX_EVALUATION_STEPS` does not pass. Each path step, and each `*` or `+`, counts as a pattern.
"""

from __future__ import annotations

from dataclasses import dataclass

from pyoxigraph import Store

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import MalformedRequest, SparqlSyntaxError
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.guard import check_query
from triplewire.broker.sparql.parser import parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query
from triplewire.broker.sparql.validation import check_syntax

from .parsed_event import ParsedEvent

MAX_EVALUATION_STEPS = 1_000_000
_FUNCTION_NAMES = """
    ABS BOUND CEIL COALESCE CONTAINS DATATYPE DAY FLOOR HOURS IF IN ISBLANK ISIRI ISLITERAL ISNUMERIC ISURI LANG LANGMATCHES
    LCASE MINUTES MONTH NOW REGEX ROUND SAMETERM SECONDS STR STRAFTER STRBEFORE STRENDS STRLEN STRSTARTS SUBSTR TZ UCASE YEAR
"""
_ALLOWED_FUNCTIONS = frozenset({*_FUNCTION_NAMES.split(), "NOT IN"})
_REFUSED_PATTERNS = {
    tree.Bind: "BIND",
    tree.InGraph: "GRAPH",
    tree.Lateral: "LATERAL",
    tree.Service: "SERVICE",
    tree.SubSelect: "SELECT",
    tree.Values: "VALUES",
}


@dataclass(frozen=True, slots=True)
class AskFilter:
    """A validated ASK query and the number of its triple patterns."""

    text: str
    pattern_count: int

    def passes(self, parsed: ParsedEvent) -> bool:
        """Return whether the query is true for the event's graph. Events with no or too many triples do not pass."""
        size = len(parsed.quads)
        if not size or size**self.pattern_count > MAX_EVALUATION_STEPS:
            return False
        try:
            return bool(parsed.store.query(self.text))
        except (ValueError, RuntimeError, OSError):  # For example, a regular expression is too large.
            return False


def parse_ask_filter(text: str, limits: LimitsConfig) -> AskFilter:
    """Validate a SPARQL ASK query and build a filter from it.

    Raises:
        RequestError: The query is not an ASK, uses a feature that is not allowed, or is too complex.
    """
    check_query(text, limits)
    defaults = Prologue.shared()
    try:
        parsed = parse_query(text, defaults)
        pattern_count = _count_patterns(parsed.root, parsed.features)
        check_syntax(text, defaults, update=False)
        translated = translate_query(text, defaults).text()
        Store().query(translated)
    except SparqlSyntaxError as error:
        raise MalformedRequest(f"ask is not SPARQL: {error.description}") from error
    except (ValueError, RuntimeError) as error:
        raise MalformedRequest(f"ask can't be evaluated: {error!s:.300}") from error
    return AskFilter(translated, max(1, pattern_count))


def _count_patterns(query: tree.Select, features: set[tree.Feature]) -> int:
    """Count the triple patterns of an ASK, and refuse everything whose cost cannot be bounded."""
    if query.form != "ASK":
        raise MalformedRequest("ask must be a query of the form ASK")
    if (
        query.is_aggregate
        or query.order
        or query.has_limit_or_offset
        or query.default_graphs
        or query.named_graphs
    ):
        raise _not_allowed("a clause other than WHERE")
    count = 0
    for node in tree.walk(query):
        if type(node) in _REFUSED_PATTERNS:
            raise _not_allowed(_REFUSED_PATTERNS[type(node)])
        if (
            isinstance(node, tree.Call)
            and node.name not in _ALLOWED_FUNCTIONS
            and not node.name.startswith("<")
        ):
            raise _not_allowed(node.name)
        if isinstance(node, tree.Triples):
            count += sum(_count_steps(path) for _, path, _ in node.items)
    if features:
        raise _not_allowed("a triple term or a reifier")
    return count


def _count_steps(path: tree.Path) -> int:
    match path:
        case tree.Sequence(parts) if not all(map(_is_single_step, parts)):
            # Each group of alternatives would double the routes.
            raise _not_allowed("a group of steps in a path")
        case tree.Sequence(parts) | tree.Alternative(parts):
            return sum(map(_count_steps, parts))
        case tree.Closure(tree.Link() | tree.Negated() as inner) | tree.Inverse(inner):
            return 1 + _count_steps(inner)
        case tree.Closure():
            raise _not_allowed("repeating a path of several steps")
    return 1


def _is_single_step(path: tree.Path) -> bool:
    match path:
        case tree.Inverse(inner) | tree.Closure(inner):
            return _is_single_step(inner)
    return isinstance(path, tree.Link | tree.Negated)


def _not_allowed(feature: str) -> MalformedRequest:
    return MalformedRequest(f"ask: {feature} is not allowed here: its cost cannot be bounded")
