"""The workaround for ORDER BY over values that cannot be compared with each other, which aborts Oxigraph's process.

Oxigraph compares such values by their text, so 9 < 10 < "5" < 9, and Rust's sort aborts when it notices the cycle.
Numbers among strings cause this, and so do times with a zone among times without one. So queries that sort run in a
reader process, and if that process aborts, the query is repeated with its values sorted by kind first. This is not the
default because it is slower, and because it separates dates from the times between them.
"""

from __future__ import annotations

from triplewire.broker.sparql.lexer import replace_text_spans
from triplewire.broker.sparql.parser import parse_query_or_where_clauses
from triplewire.broker.sparql.texts import is_update
from triplewire.broker.sparql.tree import Select, walk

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
    keys = [key for root in roots for node in walk(root) if isinstance(node, Select) for key in node.order_by]
    changes = []
    for key in sorted(keys, key=lambda key: key.start_offset):
        value = translated[key.expression.start_offset : key.expression.end_offset]
        changes.append(
            (
                key.start_offset,
                key.start_offset,
                f" {'DESC' if key.descending else 'ASC'}({_VALUE_TYPE_SORT_EXPRESSION.format(value)}) ",
            )
        )
    return replace_text_spans(translated, changes)
