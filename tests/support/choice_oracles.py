"""Oracles for a query whose outermost SELECT makes a free choice: a slice, REDUCED, SAMPLE or GROUP_CONCAT.

Each asks the store for the rows or values among which the query chooses, and accepts exactly the results that SPARQL
allows. It also requires that an earlier choice stays for as long as it is valid, and that a group's choices belong
together: its samples come from one solution, and its concatenations without DISTINCT have one order.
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
        self._old_groups = {}

    def accepts(self, old_rows, rows, store):
        if self._hide_choices(rows) != self._hide_choices(store.evaluate(self._query).bag()):
            return False
        key_count, groups = len(self._key_positions), defaultdict(list)
        for solution in store.evaluate(self._solutions).rows:
            groups[solution[:key_count]].append(dict(zip(self._calls, solution[key_count:], strict=True)))
        old_groups, self._old_groups = self._old_groups, groups
        old_rows_by_key = {self._get_key(row): row for row in old_rows}
        for row in rows:
            key = self._get_key(row)
            for positions in filter(None, self._list_partners()):
                calls, solutions = [self._calls[at] for at in positions], _project(groups[key], positions)
                values = tuple(row[at] for at in positions)
                old_values = tuple(old_rows_by_key.get(key, row)[at] for at in positions)
                must_stay = key in old_groups and _project(old_groups[key], positions) == solutions
                if calls[0].name == "SAMPLE":
                    is_allowed = _are_samples(values, solutions)
                    must_stay = must_stay or (old_values in solutions and _are_samples(old_values, solutions))
                else:
                    is_allowed = _are_concatenations(values, solutions, calls)
                if not is_allowed or (must_stay and values != old_values):
                    return False
        return True

    def _list_partners(self):
        samples = [at for at, call in self._calls.items() if call.name == "SAMPLE"]
        distinct = [at for at, call in self._calls.items() if call.distinct and at not in samples]
        return [samples, [at for at in self._calls if at not in samples + distinct], *([at] for at in distinct)]

    def _get_key(self, row):
        return tuple(row[position] for position in self._key_positions)

    def _hide_choices(self, rows):
        return Counter(tuple(term for at, term in enumerate(row) if at not in self._calls) for row in rows.elements())


def _project(solutions, positions):
    return Counter(tuple(solution[at] for at in positions) for solution in solutions)


def _are_samples(values, solutions):
    if not all(value in ({row[at] for row in solutions} - {None} or {None}) for at, value in enumerate(values)):
        return False
    return values in solutions or all(row.count(None) > values.count(None) for row in solutions)


def _are_concatenations(results, solutions, calls):
    columns = [at for at in range(len(calls)) if all(isinstance(row[at], Literal | NamedNode) for row in solutions)]
    if columns != [at for at, result in enumerate(results) if result is not None]:
        return False
    if any(results[at] != Literal(results[at].value) for at in columns):
        return False
    rows = [
        tuple((row[at].value, getattr(row[at], "language", None)) for at in columns) for row in solutions.elements()
    ]
    separators = [
        " " if call.separator is None else parse_canonical_term(call.separator.text, None).value for call in calls
    ]
    parts = Counter(
        tuple(text + separators[at] for at, (text, _) in zip(columns, row, strict=True))
        for row in (set(rows) if calls[0].distinct else rows)
    )
    return _is_permutation([results[at].value + separators[at] * bool(parts) for at in columns], parts)


def _is_permutation(texts, parts):
    """Check whether some texts consist of exactly these rows of parts, in one order."""
    if not parts:
        return not any(texts)
    return any(
        _is_permutation(list(map(str.removeprefix, texts, row)), parts - Counter([row]))
        for row in parts
        if all(map(str.startswith, texts, row))
    )
