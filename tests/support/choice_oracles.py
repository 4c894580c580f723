"""Oracles for a query whose outermost SELECT makes a free choice: a slice, REDUCED, SAMPLE or GROUP_CONCAT.

Each asks the store for the rows or values among which the query chooses, and accepts exactly the results that SPARQL
allows. It also requires stability: an earlier choice must stay for as long as it is valid.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from dataclasses import replace

from pyoxigraph import Literal, NamedNode

from triplewire.broker.errors import RequestError
from triplewire.broker.sparql.tree import Column, FunctionCall, Select
from triplewire.spu.analysis.occurrence import parse_canonical_term

_CHOOSING_AGGREGATES = {"SAMPLE", "GROUP_CONCAT"}
_FINAL_SLICE = re.compile(r"(\s*(LIMIT|OFFSET)\s+\d+)+\s*$", re.IGNORECASE)


def create_choice_oracle(analysis):
    """Return the oracle for a query, or None if its outermost SELECT makes no choice that an oracle covers."""
    if analysis.syntax_tree is None or analysis.syntax_tree.form != "SELECT":
        return None
    try:
        query, select = analysis.query, analysis.parse().syntax_tree
    except RequestError:  # a constant that the shape hides is invalid, as in LIMIT 1.5
        return None
    if (select.has_limit_or_offset or select.reduced) and select.functions_outside_where & _CHOOSING_AGGREGATES:
        return None
    if select.has_limit_or_offset:
        return _SliceOracle(query, select) if not select.order_by and _FINAL_SLICE.search(query.sparql) else None
    if select.reduced:
        return _ReducedOracle(query)
    names = [column.variable for column in select.columns]
    has_visible_keys = all(isinstance(key, Column) and key.variable in names for key in select.group_by)
    has_choice = any(_is_choice(column.expression) for column in select.columns)
    return _GroupOracle(query, select) if has_choice and has_visible_keys and not select.distinct else None


def has_choice_without_oracle(analysis):
    """Check whether a query makes a free choice that neither an oracle nor a new evaluation can confirm."""
    selects = [node for node in analysis.walk_syntax_tree() if isinstance(node, Select)]
    choice_count = sum(
        bool(select.reduced or select.functions_outside_where & _CHOOSING_AGGREGATES)
        or (select.has_limit_or_offset and not select.order_by)
        for select in selects
    )
    return choice_count > (create_choice_oracle(analysis) is not None)


def _is_choice(expression):
    return isinstance(expression, FunctionCall) and expression.name in _CHOOSING_AGGREGATES


class _SliceOracle:
    def __init__(self, query, select):
        text = _FINAL_SLICE.sub("", query.sparql)
        self._all_rows = replace(
            query, sparql=re.sub(r"(?i)\bREDUCED\b", "DISTINCT", text, count=1) if select.reduced else text
        )
        self._start = int(select.offset.text) if select.offset else 0
        self._end = self._start + int(select.limit.text) if select.limit else None

    def accepts(self, old_rows, rows, store):
        candidates = store.evaluate(self._all_rows).bag()
        size = len(range(candidates.total())[self._start : self._end])
        is_stable = (old_rows & rows).total() == min((old_rows & candidates).total(), size)
        return rows <= candidates and rows.total() == size and is_stable


class _ReducedOracle:
    def __init__(self, query):
        self._all_rows = replace(query, sparql=re.sub(r"(?i)\bREDUCED\b", "", query.sparql, count=1))

    def accepts(self, old_rows, rows, store):
        candidates = store.evaluate(self._all_rows).bag()
        is_stable = all(rows[row] == count for row, count in old_rows.items() if count <= candidates[row])
        return rows <= candidates and rows.keys() == candidates.keys() and is_stable


class _GroupOracle:
    def __init__(self, query, select):
        text, columns, keys = query.sparql, select.columns, select.group_by
        self._query = query
        self._key_positions = [[column.variable for column in columns].index(key.variable) for key in keys]
        self._calls = {at: column.expression for at, column in enumerate(columns) if _is_choice(column.expression)}
        projection = [text[key.start_offset : key.end_offset] for key in keys]
        for position, call in self._calls.items():
            projection.append(
                f"({text[call.arguments[0].start_offset : call.arguments[0].end_offset]} AS ?arg{position})"
            )
        before, after = text[: columns[0].start_offset], text[columns[-1].end_offset : select.where_end_offset]
        self._solutions = replace(query, sparql=f"{before} {' '.join(projection)} {after}")
        self._old_values = {}

    def accepts(self, old_rows, rows, store):
        if self._hide_choices(rows) != self._hide_choices(store.evaluate(self._query).bag()):
            return False
        key_count, values = len(self._key_positions), defaultdict(Counter)
        for solution in store.evaluate(self._solutions).rows:
            for position, value in zip(self._calls, solution[key_count:], strict=True):
                values[solution[:key_count], position][value] += 1
        old_values, self._old_values = self._old_values, values
        old_rows_by_key = {self._get_key(row): row for row in old_rows}
        for row in rows:
            key = self._get_key(row)
            for position, call in self._calls.items():
                group, old_row = values[key, position], old_rows_by_key.get(key)
                if call.name == "SAMPLE":
                    is_allowed = row[position] in (group.keys() - {None} or {None})
                    must_stay = old_row is not None and old_row[position] in group.keys() - {None}
                else:
                    is_allowed = _is_concatenation(row[position], group, call)
                    must_stay = old_row is not None and old_values.get((key, position)) == group
                if not is_allowed or (must_stay and row[position] != old_row[position]):
                    return False
        return True

    def _get_key(self, row):
        return tuple(row[position] for position in self._key_positions)

    def _hide_choices(self, rows):
        return Counter(tuple(term for at, term in enumerate(row) if at not in self._calls) for row in rows.elements())


def _is_concatenation(result, values, call):
    if not all(isinstance(value, Literal | NamedNode) for value in values):
        return result is None
    parts = [(value.value, getattr(value, "language", None)) for value in values.elements()]
    texts = Counter(text for text, _ in (set(parts) if call.distinct else parts))
    separator = " " if call.separator is None else parse_canonical_term(call.separator.text, None).value
    if result is None or result != Literal(result.value):
        return False
    return _is_permutation(result.value + separator, texts, separator) if texts else not result.value


def _is_permutation(text, parts, separator):
    """Check whether a text consists of exactly these parts, each followed by the separator."""
    if not parts:
        return not text
    return any(
        _is_permutation(text.removeprefix(part + separator), parts - Counter([part]), separator)
        for part in parts
        if text.startswith(part + separator)
    )
