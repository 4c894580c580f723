"""The workaround for ORDER BY over values that cannot be compared with each other, which aborts Oxigraph's process.

Oxigraph compares such values by their text, so 9 < 10 < "5" < 9, and Rust's sort aborts when it notices the cycle.
Numbers among strings cause this, and so do times with a zone among times without one. So queries that sort run in a
reader process, and if that process aborts, the query is repeated with its values sorted by kind first. This is not the
default because it is slower, and because it separates dates from the times between them.
"""

from __future__ import annotations

from operator import itemgetter

from triplewire.broker.sparql.lexer import replace_text_spans
from triplewire.broker.sparql.parser import parse_query_or_where_clauses
from triplewire.broker.sparql.texts import is_update
from triplewire.broker.sparql.tree import Select, SortKey, walk

from .copies import forbids_copies
from .registers import format_load, format_with_registers

_VALUE_TYPE_SORT_EXPRESSION = (
    'IF(!isLiteral({0}), "", IF(isNumeric({0}) && {0} = {0}, "0", '
    'CONCAT(STR(DATATYPE({0})), LANG({0}), COALESCE(STR(TZ({0}) = ""), ""))))'
)


def may_have_order_by(translated: str) -> bool:
    """Check whether a normalized query (upper-case keywords, single spaces) may have an ORDER BY."""
    return "ORDER BY" in translated


def rewrite_to_sort_by_type_first(translated: str) -> str:
    """Rewrite each ORDER BY key to sort by the value's type first, so that only comparable values are compared."""
    roots = parse_query_or_where_clauses(translated, update=is_update(translated))
    nodes = (node for root in roots for node in walk(root, services=False))
    keys = [key for node in nodes if isinstance(node, Select) for key in node.order_by]
    # The translation has used the registers from zero up.
    insertions = [item for number, key in enumerate(keys, 1) for item in _add_type_key(key, translated, -number)]
    insertions.sort(key=itemgetter(0))
    return replace_text_spans(translated, [(offset, offset, text) for offset, text in insertions])


def _add_type_key(key: SortKey, translated: str, register: int) -> list[tuple[int, str]]:
    """Return the offsets and the texts to insert there, so that a key is preceded by the type of its value."""
    direction = "DESC" if key.descending else "ASC"
    start, end = key.expression.start_offset, key.expression.end_offset
    if not any(map(forbids_copies, key.expression.subexpressions())):
        return [(key.start_offset, f" {direction}({_VALUE_TYPE_SORT_EXPRESSION.format(translated[start:end])}) ")]
    # Oxigraph computes all keys of one solution in order, so the second key can read the register of the first.
    value = format_load(register)
    type_key = format_with_registers({register: "\0"}, _VALUE_TYPE_SORT_EXPRESSION.format(value))
    before_value, after_value = type_key.split("\0")
    return [(start, f" ( {before_value}"), (end, f"{after_value} ) {direction}( {value} ) ")]
