"""`ask=`: a SPARQL ASK on the graph of one item, from anybody who may follow, and evaluated on the event loop.

Nothing can stop a query once Oxigraph has it, so only those are taken of which it is known beforehand what they cost at
most: groups of triple patterns, OPTIONAL, UNION, MINUS, FILTER with EXISTS and with functions that do not make texts
longer, and paths that repeat single predicates.  Left out is what makes values out of values (BIND, VALUES, sub-SELECT, REPLACE...:
forty CONCATs of a text with itself fill any memory), and what reaches beyond the item (SERVICE, GRAPH).

What is left tries each pattern with each triple, at most: n triples and k patterns are n**k steps of about 0.3 us each.
An item for which that is more than MOST_STEPS does not pass.  Steps of paths and what * and + repeat count as patterns.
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

from .parsed_event import ParsedItem

MOST_STEPS = 1_000_000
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
class Ask:
    """The query, and of how many patterns it is."""

    text: str
    patterns: int

    def passes(self, parsed: ParsedItem) -> bool:
        """Whether the item's graph answers it by true; of an item without RDF, or with too much of it, false."""
        size = len(parsed.quads)
        if not size or size**self.patterns > MOST_STEPS:
            return False
        try:
            return bool(parsed.store.query(self.text))
        except (ValueError, RuntimeError, OSError):  # as of a regular expression that is too large
            return False


def ask_of(text: str, limits: LimitsConfig) -> Ask:
    """An ASK as a filter.

    Raises:
        RequestError: it is no ASK, has something that is left out here, or is too complex.
    """
    check_query(text, limits)
    defaults = Prologue.shared()
    try:
        parsed = parse_query(text, defaults)
        patterns = _count_patterns(parsed.root, parsed.features)
        check_syntax(text, defaults, update=False)
        translated = translate_query(text, defaults).text()
        Store().query(translated)
    except SparqlSyntaxError as error:
        raise MalformedRequest(f"ask is not SPARQL: {error.description}") from error
    except (ValueError, RuntimeError) as error:
        raise MalformedRequest(f"ask can't be evaluated: {error!s:.300}") from error
    return Ask(translated, max(1, patterns))


def _count_patterns(query: tree.Select, features: set[tree.Feature]) -> int:
    """Count the triple patterns of an ASK, and refuse everything whose cost cannot be bounded."""
    if query.form != "ASK":
        raise MalformedRequest("ask must be a query of the form ASK")
    if query.is_aggregate or query.order or query.sliced or query.default_graphs or query.named_graphs:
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
            raise _not_allowed(
                "a group of steps in a path"
            )  # each group of alternatives would double the routes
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


def _not_allowed(what: str) -> MalformedRequest:
    return MalformedRequest(f"ask: {what} is not allowed here: what it costs could not be bounded")
