"""The search for a row with an unsupported geometry, in an update whose WHERE clauses see its earlier operations."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from pyoxigraph import Literal

from triplewire.broker.readers.dry_run import RECORD_SOLUTION_FUNCTION_IRI, execute_dry_run
from triplewire.broker.sparql.geometry.calls import UNSUPPORTED_REASON_FUNCTION
from triplewire.broker.sparql.geometry.problem_patterns import PROBLEM_VARIABLE, list_problem_patterns
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.parser import parse_query
from triplewire.broker.sparql.translation import translate_pattern_for_oxigraph

_PROBLEM_INDEX = Literal(-1)  # in place of the index of an operation


class WhereClause(NamedTuple):
    """A WHERE clause before its translation, and the texts that give it its dataset."""

    pattern: str
    with_clause: str
    using_clauses: str
    merges_graphs: bool


class DryRunProblemSearch(NamedTuple):
    """A value of `PROBLEM_SEARCH_OPTION` that repeats a dry run, and searches before each operation.

    Attributes:
        base_declaration: The BASE of the update.
        operations: Each operation's WHERE clause, if it has one, and its text for the dry run.
    """

    base_declaration: str
    operations: Sequence[tuple[WhereClause | None, str]]

    def __call__(self, store: OxigraphStore, options: Mapping[str, Any]) -> str:
        """Return why a row of the update cannot be evaluated, or an empty string if all can."""
        texts = []
        for where, text in self.operations:
            texts += [*([] if where is None else _format_searches(where)), text]
        for index, *values in execute_dry_run(store, f"{self.base_declaration} {' ; '.join(texts)}", options):
            if index == _PROBLEM_INDEX and isinstance(reason := values[0], Literal):
                return reason.value
        return ""


def _format_searches(where: WhereClause) -> list[str]:
    """Return operations that change nothing, and that each record one reason."""
    searches = []
    record = f"FILTER({RECORD_SOLUTION_FUNCTION_IRI}({_PROBLEM_INDEX.value}, ?{PROBLEM_VARIABLE}))"
    for pattern in list_problem_patterns(parse_query(f"ASK {where.pattern}"), UNSUPPORTED_REASON_FUNCTION):
        translated = translate_pattern_for_oxigraph(pattern, merges_graphs=where.merges_graphs)
        select = f"SELECT ?{PROBLEM_VARIABLE} {translated} LIMIT 1"
        searches.append(f"{where.with_clause} INSERT {{ }} {where.using_clauses} WHERE {{ {{ {select} }} {record} }}")
    return searches
