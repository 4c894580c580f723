"""The dry run of an update: Oxigraph executes it and rolls it back, which reveals the solutions of its WHERE clauses.

The update's text (see `broker/update/plan.py`) calls `RECORD_SOLUTION_FUNCTION_IRI` with each solution, and
`NEW_BLANK_NODE_FUNCTION_IRI` for each new blank node.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.model import Row, Term
from triplewire.broker.sparql.expressions.evaluation import add_workaround_functions, get_failure_check
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

RECORD_SOLUTION_FUNCTION_IRI = NamedNode("urn:x-triplewire:note")
NEW_BLANK_NODE_FUNCTION_IRI = NamedNode("urn:x-triplewire:blank")
_ROLLBACK_TRIGGER_GRAPH_IRI = "urn:x-triplewire:end-of-rehearsal"
_TRUE_LITERAL = Literal(True)


def execute_dry_run(store: OxigraphStore, sparql: str, options: Mapping[str, Any]) -> list[Row]:
    """Execute an update and roll it back. Return the arguments of each call of `RECORD_SOLUTION_FUNCTION_IRI`.

    Raises:
        SyntaxError, RuntimeError: The update is invalid, or fails.
        OSError: The store failed, or is read-only.
    """
    recorded_rows: list[Row] = []

    def record(*terms: Term) -> Literal:
        recorded_rows.append(terms)
        return _TRUE_LITERAL

    functions: dict[NamedNode, Callable[..., Any]] = {
        RECORD_SOLUTION_FUNCTION_IRI: record,
        NEW_BLANK_NODE_FUNCTION_IRI: lambda *_: BlankNode(),
    }
    options = add_workaround_functions(store, sparql, {**options, "custom_functions": functions})
    try:
        store.run_failing_update(
            f"{sparql} ; CREATE GRAPH <{_ROLLBACK_TRIGGER_GRAPH_IRI}> ; CREATE GRAPH <{_ROLLBACK_TRIGGER_GRAPH_IRI}>",
            **options,
        )
    except RuntimeError as error:
        if "read-write instances" in str(error):
            raise OSError("there is no room on the disk to compute the update") from error
        if _ROLLBACK_TRIGGER_GRAPH_IRI not in str(error):
            raise
    if check := get_failure_check(options):
        check()
    return recorded_rows
