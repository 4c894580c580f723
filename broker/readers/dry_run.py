"""The dry run of an update: Oxigraph executes it and rolls it back, which reveals the solutions of its WHERE clauses.

The update's text (see `broker/update/plan.py`) calls `RECORD_FUNCTION` with each solution, and
`BLANK_NODE_FUNCTION` for each new blank node.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import pyoxigraph
from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.model import Row, Term

RECORD_FUNCTION = NamedNode("urn:x-triplewire:note")
BLANK_NODE_FUNCTION = NamedNode("urn:x-triplewire:blank")
_ROLLBACK_GRAPH = "urn:x-triplewire:end-of-rehearsal"
_TRUE = Literal(True)


def execute_dry_run(store: pyoxigraph.Store, sparql: str, options: Mapping[str, Any]) -> list[Row]:
    """Execute an update and roll it back. Return the arguments of each call of `RECORD_FUNCTION`.

    Raises:
        SyntaxError, RuntimeError: The update is invalid, or fails.
        OSError: The store failed, or is read-only.
    """
    recorded_rows: list[Row] = []

    def record(*terms: Term) -> Literal:
        recorded_rows.append(terms)
        return _TRUE

    functions: dict[NamedNode, Callable[..., Any]] = {
        RECORD_FUNCTION: record,
        BLANK_NODE_FUNCTION: lambda *_: BlankNode(),
    }
    try:
        store.update(
            f"{sparql} ; CREATE GRAPH <{_ROLLBACK_GRAPH}> ; CREATE GRAPH <{_ROLLBACK_GRAPH}>",
            custom_functions=functions,
            **options,
        )
    except RuntimeError as error:
        if "read-write instances" in str(error):
            raise OSError("there is no room on the disk to compute the update") from error
        if _ROLLBACK_GRAPH not in str(error):
            raise
    return recorded_rows
