"""The warning for an input whose setting `batch` can cost a history points."""

from __future__ import annotations

import logging

from triplewire.broker.config import Config
from triplewire.jsap.variable_scan import scan_variables

log = logging.getLogger("triplewire.gates.connectors")


def warn_if_batches_lose_points(path: str, update: str, batch: int, config: Config) -> None:
    """Warn if a history could miss messages of the input with the settings section `path` and the SPARQL `update`.

    A batch is one update, and a history sees only its net change. Each message keeps its point only if the points have
    times of their own, and no message removes what an earlier one has added.
    """
    if batch == 1:
        return
    can_remove = any(
        token.is_keyword(word) for token in scan_variables(update).tokens for word in ("DELETE", "CLEAR", "DROP")
    )
    names = [
        name for name, history in config.history.items() if history.is_enabled and (can_remove or not history.time)
    ]
    if names:
        log.warning(
            "%s.batch = %d: of the messages for one key in a batch, only one gets a point in %s; "
            "set batch = 1 if this input's values are recorded there",
            path,
            batch,
            ", ".join(f"history.{name}" for name in names),
        )
