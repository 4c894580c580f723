"""A rewrite that selects the values by which a query sorts, from which `sort_keys.py` builds sort keys.

    SELECT ?task { ... } ORDER BY DESC(?due)    becomes    SELECT ?task (?due AS ?sort0_desc) { ... }

A row that moves is then a row that changes. The client does the sorting, so ORDER BY remains only for LIMIT and OFFSET.

With DISTINCT, a further column could split a row in two. Such a row has the position of its first solution (SPARQL 1.1
Query, 18.2.5), so the rewrite groups the solutions by the selected columns, and takes the least key of each group.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache
from itertools import takewhile
from typing import NamedTuple

from triplewire.broker.config import Config
from triplewire.broker.errors import RequestError
from triplewire.broker.model import Query

from .guard import check_query_limits
from .long_texts import contains_any
from .parser import ParsedSparql, parse_query
from .prologue import Prologue
from .sort_keys import SORT_COLUMN_PREFIX, SORT_KEY_FUNCTION, encode_key_component, name_sort_column
from .tree import VOLATILE_FUNCTIONS, Select, SortKey, Variable
from .workarounds.columns import select_star_columns

MAX_SHORT_QUERY_CHARS = 4000  # rewriting such a query takes a few milliseconds
_LEAST_IRI = "<A:>"  # stands for an unbound value, for which MAX would fail


class SortColumnRewriter:
    """The rewrite, for a broker whose current settings `get_config` returns. Any thread may use it."""

    def __init__(self, get_config: Callable[[], Config] = Config) -> None:
        self._get_config = get_config

    def rewrite(self, query: Query) -> Query:
        """Return a query with sort columns, or `query` itself if it has no order, is invalid, or is at a limit."""
        text = query.sparql
        if not contains_any(text, "ORDER") or SORT_COLUMN_PREFIX in text:
            return query
        config = self._get_config()
        defaults = Prologue.get_cached(config.sparql.base_iri, config.sparql.prefixes)
        rewrite_text = _rewrite_text if len(text) <= MAX_SHORT_QUERY_CHARS else _rewrite_text.__wrapped__
        try:
            check_query_limits(text, config.limits)
            rewritten = rewrite_text(text, defaults, bool(config.store.query_endpoint))
        except RequestError:  # the store will report it
            return query
        if rewritten is None or len(rewritten) > config.limits.query_chars:
            return query
        return replace(query, sparql=rewritten, original_sparql=text)


class _Condition(NamedTuple):
    """A condition of ORDER BY: its expression, the variable that will have its value, and its sort column."""

    expression: str
    value: str
    column: str
    is_descending: bool
    follows_from_row: bool

    def format_column(self, expression: str = "") -> str:
        # If the value is selected anyway, the name of the column says all.
        return f"({(expression or self.expression) if self.value == self.column else 0} AS {self.column})"

    def format_order(self) -> str:
        return f"DESC({self.value})" if self.is_descending else self.value

    def format_key_component(self) -> str:
        call = f"{SORT_KEY_FUNCTION}({self.value}, {str(self.is_descending).lower()})"
        return f'COALESCE({call}, "{encode_key_component(None, self.is_descending)}")'


@lru_cache(maxsize=256)
def _rewrite_text(text: str, defaults: Prologue, has_remote_store: bool) -> str | None:
    parsed = parse_query(text, defaults)
    if parsed.syntax_tree.form != "SELECT" or not parsed.syntax_tree.order_by:
        return None
    return _OrderedSelect(parsed).add_sort_columns(has_remote_store=has_remote_store)


class _OrderedSelect:
    """A SELECT with ORDER BY, cut into the pieces of text from which its rewritten form is assembled."""

    def __init__(self, parsed: ParsedSparql[Select]) -> None:
        text = self._text = parsed.text
        select = self._select = parsed.syntax_tree
        assert select.order_by_text_span is not None
        order_start, order_end = select.order_by_text_span
        if select.star_text_span is None:
            self._names = [column.variable for column in select.columns]
            columns_end = select.columns[-1].end_offset
            self._columns = text[select.columns[0].start_offset : columns_end]
        else:
            self._names = [] if select.has_grouping else select_star_columns(parsed)
            columns_end = select.star_text_span[1]
            self._columns = self._format_variables()
        slice_end = max([order_end, *(number.end_offset for number in (select.limit, select.offset) if number)])
        self._prologue = text[: select.form_keyword_and_template_span[0]]
        self._dataset = text[columns_end : select.where_body_start_offset - 1]
        self._body = text[select.where_body_start_offset - 1 : order_start]
        self._slice = text[order_end:slice_end]
        self._trailing_values = text[slice_end:]
        # A random value would move every row at every evaluation.
        stable_keys = list(takewhile(_is_stable, select.order_by))
        random_keys = select.order_by[len(stable_keys) :]
        self._random_order = text[random_keys[0].start_offset : order_end] if random_keys else ""
        self._conditions = [
            self._describe_condition(number, key) for number, key in enumerate(stable_keys) if self._can_be_bound(key)
        ]

    def add_sort_columns(self, *, has_remote_store: bool) -> str | None:
        """Return the text of the query with sort columns, or None if it can have none."""
        if not self._names or not self._conditions:
            return None
        modifier = "DISTINCT" if self._select.distinct else "REDUCED" if self._select.reduced else ""
        hidden = [condition for condition in self._conditions if not condition.follows_from_row]
        if not modifier or not hidden:
            columns = " ".join(condition.format_column() for condition in self._conditions)
            return (
                f"{self._prologue}SELECT {modifier} {self._columns} {columns}{self._dataset}{self._body}"
                f"{self._format_slice(self._conditions)}{self._trailing_values}"
            )
        if len(hidden) == 1:
            return self._group_with_first_value(hidden[0])
        return None if has_remote_store else self._group_with_first_key()

    def _group_with_first_value(self, hidden: _Condition) -> str:
        value = f"?{SORT_COLUMN_PREFIX}"
        first = f"MAX(COALESCE({value}, {_LEAST_IRI}))" if hidden.is_descending else f"MIN({value})"
        columns = " ".join(item.format_column(first if item is hidden else "") for item in self._conditions)
        return self._group_by_row(f"({hidden.expression} AS {value})", columns) + self._format_slice(self._conditions)

    def _group_with_first_key(self) -> str:
        """Compare several values as one sort key, because SPARQL has no MIN of tuples."""
        key = f"?{name_sort_column(len(self._select.order_by), is_descending=False)}"
        parts = ", ".join(condition.format_key_component() for condition in self._conditions)
        first = _Condition(f"MIN(CONCAT({parts}))", key, key, is_descending=False, follows_from_row=False)
        values = " ".join(condition.format_column() for condition in self._conditions)
        return self._group_by_row(values, first.format_column()) + self._format_slice([first])

    def _group_by_row(self, inner_columns: str, outer_columns: str) -> str:
        variables = self._format_variables()
        solutions = f"SELECT {self._columns} {inner_columns} {self._body}{self._trailing_values}"
        return (
            f"{self._prologue}SELECT {variables} {outer_columns}{self._dataset}{{ {solutions}\n}} GROUP BY {variables}"
        )

    def _format_slice(self, conditions: list[_Condition]) -> str:
        order = " ".join(condition.format_order() for condition in conditions)
        return f" ORDER BY {order} {self._random_order} {self._slice}" if self._slice else ""

    def _format_variables(self) -> str:
        return " ".join(f"?{name}" for name in self._names)

    def _describe_condition(self, number: int, key: SortKey) -> _Condition:
        expression = key.expression
        selected = expression.name if isinstance(expression, Variable) and expression.name in self._names else ""
        column = name_sort_column(number, is_descending=key.descending, selected_variable=selected)
        return _Condition(
            self._text[expression.start_offset : expression.end_offset],
            f"?{selected or column}",
            f"?{column}",
            is_descending=key.descending,
            follows_from_row=expression.is_function_of(self._names),
        )

    def _can_be_bound(self, key: SortKey) -> bool:
        """Check that a key is not a variable that the grouping has dropped. Only ORDER BY may name such a variable."""
        select = self._select
        if not select.has_grouping or not isinstance(key.expression, Variable):
            return True
        names = {column.variable for column in select.columns_and_named_group_keys}
        return key.expression.name in names | {item.name for item in select.group_by if isinstance(item, Variable)}


def _is_stable(key: SortKey) -> bool:
    return key.expression.called_function_names.isdisjoint(VOLATILE_FUNCTIONS)
