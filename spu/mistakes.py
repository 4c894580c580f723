"""The broker's own mistakes in computing changes, which show when a row is removed that was never added."""

from __future__ import annotations

import logging
from collections import Counter

from triplewire.broker.errors import CannotRunOnCore
from triplewire.broker.model import BindingsDelta, Query, Row
from triplewire.broker.sparql.texts import summarize_query
from triplewire.broker.telemetry import metrics

log = logging.getLogger("triplewire.spu.mistakes")


class InconsistentState(CannotRunOnCore):
    """A change removes something that a query's stored state lacks, so the query must be evaluated again."""

    def __init__(self) -> None:
        super().__init__("a change removed a row that was not there")


def can_apply_change(change: BindingsDelta, rows: Counter[Row]) -> bool:
    """Check whether `rows` has everything that a change removes."""
    return all(count <= rows[row] for row, count in change.removed.items())


def report_mistake(query: Query) -> None:
    """Log and count that a query has raised InconsistentState."""
    metrics.SUBSCRIPTION_MISTAKES.inc()
    log.error(
        "a change removed a row that was not there, so the query is evaluated again; please report this bug: %s",
        summarize_query(query.sparql, 2000),
    )
