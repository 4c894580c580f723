"""Which unit serves a query: the cheapest that tells exactly what `NaiveSpu` would.

- A basic graph pattern is joined from the changed quads outwards (`joined`), also where its times are compared with
  NOW() (`timed`).
- Other queries are evaluated for what the change has in common with their rows (`keyed`), if there is such for each
  pattern, or at least for some, and the rest is rarely met.
- Aggregates are kept by group, and changed by the solutions that come and go (`grouped`).
- Of a query with ORDER BY and LIMIT the best rows are kept, and those that would follow (`sliced`).
- All others are evaluated whole, and compared (`naive`).

SELECT and ASK share a unit with all that differ in constants only, where the general query is served in one of the
first two ways (`shaped`); CONSTRUCT fills its template with the changed solutions (`constructed`).
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import replace
from typing import NamedTuple

from pyoxigraph import Variable

from triplewire.broker.model import Query, QueryForm
from triplewire.spu.analysis.analysis import Analysis, Lifted
from triplewire.spu.analysis.reasons import FullEvaluationReason

from .construct import taken_apart
from .constructed import ConstructedSpu
from .grouped import GroupedSpu
from .joined import JoinedRows
from .keyed import WHOLE_IN_KEYS, KeyedRows
from .reached import TouchedKeys
from .shaped import ShapedSpu
from .sliced import SlicedSpu, without_slice
from .timed import TimedRows
from .unit import Changes, Spu

Analyse = Callable[[Query], Analysis]

# To evaluate the general query of very many cases is worth it for very many keys only.
_WHOLE_SHAPE_IN_KEYS = 2000
# How to join more patterns takes long to find out, and is better left to the store.
_MOST_JOINED = 16


class Choice(NamedTuple):
    """A unit, what it depends on, and the key that queries have which can share it."""

    key: Hashable
    unit: Spu
    analysis: Analysis


def shared_key(analysis: Analysis) -> Hashable:
    """What queries that could share a unit have in common."""
    lifted = analysis.lifted
    return analysis.query if lifted is None else ("shape", analysis.form, lifted.query, lifted.variables)


def chosen(analysis: Analysis, analyse: Analyse, most_rows: int) -> Choice | None:
    """The unit for an analysed query, None where it must be evaluated whole; `most_rows` may change with one update."""
    query = analysis.query
    timing = analysis.timing
    if (timing is not None and not timing.is_by_times) or analysis.has_groups_without_columns:
        return None
    if analysis.form in {QueryForm.SELECT, QueryForm.ASK}:
        if analysis.lifted is not None:
            general = analyse(analysis.lifted.query)
            unit = _shaped(analysis.form, general, analysis.lifted, analyse, most_rows)
            if unit is not None:
                return Choice(shared_key(analysis), unit, general)
        plain = replace(analysis, lifted=None)
        unit = _shaped(analysis.form, plain, None, analyse, most_rows)
        if unit is not None:
            return Choice(query, unit, plain)
        if FullEvaluationReason.SLICE in analysis.wellness:
            return _sliced(analysis, analyse, most_rows)
    if analysis.form is QueryForm.CONSTRUCT and not analysis.fickle and _is_mostly_keyed(analysis):
        parts = taken_apart(query)
        if parts is not None:
            return Choice(query, ConstructedSpu(query, *parts, _way(analysis, most_rows)), analysis)
    return None


def _sliced(analysis: Analysis, analyse: Analyse, most_rows: int) -> Choice | None:
    parts = without_slice(analysis.parse())
    if parts is None:
        return None
    text, part = parts
    plain = analyse(replace(analysis.query, sparql=text))
    if plain.form is not QueryForm.SELECT or plain.distinct or plain.fickle or plain.group_keys is not None:
        return None
    variable = Variable(part.variable)
    rows = analyse(plain.asking((variable,)))
    is_unbound = rows.is_plain and rows.pattern is not None and variable not in rows.certain
    if is_unbound or not _is_keyed(rows):
        return None
    return Choice(analysis.query, SlicedSpu(analysis.query, part, rows, _way(rows, most_rows)), analysis)


def _shaped(
    form: QueryForm, general: Analysis, shared: Lifted | None, analyse: Analyse, most_rows: int
) -> ShapedSpu | None:
    """`shared` is None for a query that shares its unit with none; those that differ in numbers only lift no variable."""
    lifted = () if shared is None else tuple(variable.value for variable in shared.variables)
    timing = general.timing
    if timing is not None and timing.outside and general.group_keys is not None:
        return _kept(general) if shared is None else None
    if general.group_keys is not None and (general.aggregates is not None or not general.wellness):
        unit = _aggregate(general, lifted, analyse, most_rows)
        if unit is not None:
            return unit
    if general.fickle:
        is_select = form is QueryForm.SELECT and general.group_keys is None
        return _kept(general) if is_select and shared is None else None
    if lifted:
        if not _is_keyed(general):
            return None
        return ShapedSpu(_way(general, most_rows, _WHOLE_SHAPE_IN_KEYS), lifted, form)
    return ShapedSpu(_way(general, most_rows), (), form) if _is_mostly_keyed(general) else None


def _aggregate(
    general: Analysis, lifted: tuple[str, ...], analyse: Analyse, most_rows: int
) -> GroupedSpu | None:
    keys = general.group_keys
    if keys is None or general.form is not QueryForm.SELECT or general.has_exists_outside:
        return None
    solutions = analyse(general.ungrouped())
    if solutions.fickle or not _is_keyed(solutions):
        return None
    if general.aggregates is None and not (
        keys and not general.wellness and general.may_be_given(keys) and set(keys) <= solutions.certain
    ):
        return None
    return GroupedSpu(general, keys, _way(solutions, most_rows), lifted)


def _kept(general: Analysis) -> GroupedSpu | None:
    keys = {key for one in general.occurrences for key in one.columns}
    if len(keys) != 1 or not _is_keyed(general):
        return None
    (key,) = keys
    return GroupedSpu(general, (key,), TouchedKeys(general, key), ())


def _way(analysis: Analysis, most_rows: int, whole_in_keys: int = WHOLE_IN_KEYS) -> Changes:
    pattern = analysis.pattern
    if pattern is not None and analysis.is_plain and len(pattern.triples) <= _MOST_JOINED:
        compared = analysis.compared
        if compared is not None:
            joined = JoinedRows(pattern, most_rows)
            return TimedRows(joined, KeyedRows(analysis), compared) if compared else joined
    return KeyedRows(analysis, whole_in_keys)


def _is_keyed(analysis: Analysis) -> bool:
    """Whether each pattern has keys."""
    return _is_mostly_keyed(analysis) and all(one.columns for one in analysis.occurrences)


def _is_mostly_keyed(analysis: Analysis) -> bool:
    """Whether there are keys; what has none is thought to be met rarely, but for the nodes of a path without length."""
    return (
        not analysis.anything
        and not analysis.wellness
        and any(one.columns for one in analysis.occurrences)
        and not any(one.closure and one.is_any for one in analysis.occurrences)
        and not analysis.features
    )
