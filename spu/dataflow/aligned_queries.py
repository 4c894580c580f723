"""A rewrite after which the store makes the same free choices as newly loaded operators.

A query moves between the dataflow and full evaluation as its costs change. If the two chose differently, each move
would replace the rows of unchanged groups, and triggers and outputs would act on them again. So full evaluation uses:

    GROUP_CONCAT(x)    the solutions, sorted by the texts of all concatenations; with DISTINCT, its own sorted texts
    SAMPLE(x)          the least solution; if nothing else is sampled, the least value, or any if some are unbound
    REDUCED            DISTINCT

LIMIT and OFFSET need no rewrite, because their operator starts with the store's rows.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from dataclasses import replace

from triplewire.broker.model import Query
from triplewire.broker.sparql.expressions.choices import (
    FORMAT_SOLUTION_FUNCTION,
    PICK_SAMPLE_FUNCTION,
    SORTED_JOIN_FUNCTION,
    UNBOUND_ARGUMENT,
)
from triplewire.broker.sparql.lexer import replace_text_spans, tokens
from triplewire.broker.sparql.tree import Expression, FunctionCall, Select, walk
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.occurrence import UnsupportedQuery
from triplewire.spu.analysis.reasons import FullEvaluationReason

from .operators.sources import CHOOSING_AGGREGATES, GROUP_CONCAT, SAMPLE, Grouping
from .planner.queries import find_grouping, plan_query

_CHOICES = frozenset({FullEvaluationReason.GROUP_CONCAT, FullEvaluationReason.SAMPLE, FullEvaluationReason.REDUCED})
# These separate the texts until they are sorted. No client can know them.
_ROW_MARKER, _CELL_MARKER = (f'"|{secrets.token_hex(8)}"' for _ in range(2))
# Each rewritten call repeats the arguments of its partners, and the result must stay within `limits.operators`.
_MAX_REPEATED_NODES = 450


def align_choices(analysis: QueryAnalysis, derived: Query | None = None) -> Query:
    """Rewrite an analyzed query, or one that was derived from it. Return it unchanged if it never uses operators."""
    query = derived or analysis.query
    if _CHOICES.isdisjoint(analysis.full_evaluation_reasons):
        return query
    try:
        plan_query(analysis)
    except UnsupportedQuery:
        return query
    text = query.sparql
    changes = [
        (token.start_offset, token.end_offset, " DISTINCT ") for token in tokens(text) if token.is_keyword("REDUCED")
    ]
    root = analysis.parse(query).syntax_tree
    for select in walk(root):
        if isinstance(select, Select) and select.functions_outside_where & CHOOSING_AGGREGATES:
            grouping = find_grouping(select, with_sort_keys=select is root or select.has_limit_or_offset)
            changes += _align_calls(grouping, text)
    return replace(query, sparql=replace_text_spans(text, sorted(changes)))


def _align_calls(grouping: Grouping, text: str) -> Iterator[tuple[int, int, str]]:
    """Yield the span and the new text of the SAMPLEs and GROUP_CONCATs of one SELECT.

    Calls that choose together are rewritten either all or not at all. The store's own choices also belong together.
    """
    for calls in _list_partners(grouping):
        numbers = sorted({grouping.find_argument(call) or 0 for call in calls})
        arguments = [grouping.arguments[number] for number in numbers]
        # The pattern of an EXISTS can have changes of its own, which would overlap.
        if any(call.exists_patterns for call in calls) or len(calls) * _count_nodes(arguments) > _MAX_REPEATED_NODES:
            continue
        texts = [text[argument.start_offset : argument.end_offset] for argument in arguments]
        for call in calls:
            column = numbers.index(grouping.find_argument(call) or 0)
            aligned = _format_sample(texts, column) if call.name == SAMPLE else _format_concat(call, texts, column)
            yield call.start_offset, call.end_offset, f"({aligned})"


def _list_partners(grouping: Grouping) -> list[list[FunctionCall]]:
    """List the sets of calls that choose together."""
    samples = [call for call in grouping.calls if call.name == SAMPLE]
    concats = [call for call in grouping.calls if call.name == GROUP_CONCAT]
    return [samples, [call for call in concats if not call.distinct], *([call] for call in concats if call.distinct)]


def _count_nodes(arguments: list[Expression]) -> int:
    return sum(1 for argument in arguments for _ in argument.subexpressions())


def _format_sample(arguments: list[str], column: int) -> str:
    if len(arguments) == 1:
        return f"COALESCE(MIN({arguments[0]}), SAMPLE({arguments[0]}))"
    values = ", ".join(f"COALESCE({argument}, {UNBOUND_ARGUMENT})" for argument in arguments)
    return f"{PICK_SAMPLE_FUNCTION}(GROUP_CONCAT({FORMAT_SOLUTION_FUNCTION}({values}); SEPARATOR='\\n'), {column})"


def _format_concat(call: FunctionCall, arguments: list[str], column: int) -> str:
    # Later arguments only order the solutions in which this one has equal texts, so they make no difference here.
    sort_cells = "".join(f"COALESCE(STR({argument}), ''), {_CELL_MARKER}, " for argument in arguments[:column])
    row = f"CONCAT({sort_cells}STR({arguments[column]}))" if column else arguments[0]
    rows = f"GROUP_CONCAT({'DISTINCT ' * call.distinct}{row}; SEPARATOR={_ROW_MARKER})"
    separator = "' '" if call.separator is None else call.separator.text
    return f"{SORTED_JOIN_FUNCTION}({rows}, {_ROW_MARKER}, {_CELL_MARKER}, {separator})"
