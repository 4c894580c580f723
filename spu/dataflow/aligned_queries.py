"""A rewrite after which the store makes the same free choices as newly loaded operators.

A query moves between the dataflow and full evaluation as its costs change. If the two chose differently, each move
would replace the rows of unchanged groups, and triggers and outputs would act on them again. So full evaluation uses:

    GROUP_CONCAT(x)    the texts in sorted order
    SAMPLE(x)          the least value, or any bound one if some are unbound
    REDUCED            DISTINCT

LIMIT and OFFSET need no rewrite, because their operator starts with the store's rows.
"""

from __future__ import annotations

import secrets
from dataclasses import replace

from triplewire.broker.model import Query
from triplewire.broker.sparql.lexer import replace_text_spans, tokens
from triplewire.broker.sparql.tree import FunctionCall, walk
from triplewire.broker.sparql.workarounds.functions import SORTED_JOIN_FUNCTION
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.occurrence import UnsupportedQuery
from triplewire.spu.analysis.reasons import FullEvaluationReason

from .operators.sources import CHOOSING_AGGREGATES, SAMPLE
from .planner.queries import plan_query

_CHOICES = frozenset({FullEvaluationReason.GROUP_CONCAT, FullEvaluationReason.SAMPLE, FullEvaluationReason.REDUCED})
_MARKER = f'"|{secrets.token_hex(8)}"'  # separates the texts until they are sorted; no client can know it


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
    changes += [
        (node.start_offset, node.end_offset, _format_aligned_call(node, text))
        for node in walk(analysis.parse(query).syntax_tree)
        # The pattern of an EXISTS can have changes of its own, which would overlap.
        if isinstance(node, FunctionCall) and node.name in CHOOSING_AGGREGATES and not node.exists_patterns
    ]
    return replace(query, sparql=replace_text_spans(text, sorted(changes)))


def _format_aligned_call(call: FunctionCall, text: str) -> str:
    argument = text[call.arguments[0].start_offset : call.arguments[0].end_offset]
    if call.name == SAMPLE:
        return f"(COALESCE(MIN({argument}), SAMPLE({argument})))"
    texts = f"GROUP_CONCAT({'DISTINCT ' * call.distinct}{argument}; SEPARATOR={_MARKER})"
    separator = "' '" if call.separator is None else call.separator.text
    return f"({SORTED_JOIN_FUNCTION}({texts}, {_MARKER}, {separator}))"
