"""The JSON of an undo's preview and outcome. A list of quads has its `count`, and the first few `quads` as N-Quads."""

from __future__ import annotations

import heapq
from collections.abc import Collection, Sequence
from datetime import UTC, datetime
from typing import Any

from triplewire.broker.journal.undo_plan import UndoPlan
from triplewire.broker.model import UpdateResult
from triplewire.broker.update.undo import PendingUndo

from .histories import HistoryInfo

_MAX_QUAD_CHARS = 1000


def describe_plan(plan: UndoPlan, limit: int, histories: Sequence[HistoryInfo]) -> dict[str, Any]:
    """Build the preview of a plan whose conflicts are resolved."""
    newer_lines = heapq.nsmallest(limit, plan.newer_lines)
    triggers = plan.trigger_records
    return {
        "sequence": plan.sequence,
        "time": datetime.fromtimestamp(plan.time_ms / 1000, UTC).isoformat(timespec="milliseconds"),
        "author": plan.author.name,
        "undoes": plan.author.undone_sequence,
        "undone_by": plan.undone_by,
        "as_of": plan.last_sequence,
        "add": _list_quads(plan.restorations, limit),
        "remove": _list_quads(plan.removals, limit),
        "create_graphs": _list_graphs(plan.created_graphs, limit),
        "drop_graphs": _list_graphs(plan.dropped_graphs, limit),
        "not_added": _list_quads(plan.skipped_restorations, limit),
        "not_removed": _list_quads(plan.skipped_removals, limit),
        "newer": _list_quads(plan.newer_lines, limit) | {"records": [plan.newer_lines[line] for line in newer_lines]},
        "trigger_records": [triggers[0], triggers[-1]] if triggers else None,
        "histories": _list_affected_histories(plan, histories),
    }


def describe_outcome(undo: PendingUndo, result: UpdateResult, limit: int) -> dict[str, Any]:
    """Build the response to a confirmed undo. A retry with the same idempotency key gets no counts or quads."""
    outcome = {"record": result.journal_sequence_number, "replayed": result.was_already_applied}
    if result.was_already_applied:
        return outcome
    return outcome | {
        "added": undo.counts.added,
        "removed": undo.counts.removed,
        "not_added": _list_quads(undo.skipped_restorations, limit),
        "not_removed": _list_quads(undo.skipped_removals, limit),
    }


def _list_quads(lines: Collection[bytes], limit: int) -> dict[str, Any]:
    texts = [line.decode().rstrip("\n") for line in heapq.nsmallest(limit, lines)]
    quads = [text if len(text) <= _MAX_QUAD_CHARS else f"{text[:_MAX_QUAD_CHARS]}…" for text in texts]
    return {"count": len(lines), "quads": quads}


def _list_graphs(graphs: Collection[str], limit: int) -> dict[str, Any]:
    return {"count": len(graphs), "graphs": heapq.nsmallest(limit, graphs)}


def _list_affected_histories(plan: UndoPlan, histories: Sequence[HistoryInfo]) -> dict[str, str]:
    """Return the kind, "readings" or "states", of each history whose query has a predicate that the plan changes."""
    if not histories or not (predicates := plan.list_predicates()):
        return {}
    return {
        history.name: "readings" if history.has_readings else "states"
        for history in histories
        if history.has_variable_predicate or not predicates.isdisjoint(history.predicates)
    }
