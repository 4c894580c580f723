"""The refusals of a named update: patterns that must have no match in the dataset, or else nothing is written.

A pattern is the WHERE clause of a *trial update*, which inserts one triple with a new blank node. The planners compute
its delta, which is never written, and which is empty exactly if the pattern has no match. So a pattern has the same
meaning, limits and read rights as the WHERE clause of the update that it guards.
"""

from __future__ import annotations

from dataclasses import replace

import pyoxigraph

from triplewire.broker.errors import UpdateRefused
from triplewire.broker.model import Update

from .planners import UpdatePlanner

_TRIAL_START = "INSERT { [] <urn:triplewire:matches> true } WHERE "


def build_trial_update(declarations: str, pattern: str) -> str:
    """Return the text of the trial update for a pattern, which follows BASE and PREFIX `declarations`."""
    return f"{declarations} {_TRIAL_START}{{ {pattern}\n}}"  # the pattern may end with a comment


def check_refusals(
    store: pyoxigraph.Store, update: Update, prepared_planner: UpdatePlanner, general_planner: UpdatePlanner
) -> None:
    """Evaluate the refusals of an update in order.

    Raises:
        UpdateRefused: A pattern has a match.
        BrokerError, CannotRunInline: A pattern could not be evaluated, as for the WHERE clause of any update.
    """
    rights = replace(update.rights, appendable_graphs=None, writable_graphs=None)
    for reason, sparql in update.refusals:
        trial = Update(sparql, update.using_graphs, update.using_named_graphs, rights, is_trusted=update.is_trusted)
        delta = prepared_planner.compute_delta(store, trial)
        if delta is None:
            delta = general_planner.compute_delta(store, replace(trial, sparql=_limit_to_one_match(sparql)))
        if delta:
            raise UpdateRefused(reason)


def _limit_to_one_match(sparql: str) -> str:
    """Rewrite a trial update so that Oxigraph stops at the first match. The prepared planner limits its own work."""
    declarations, _, group = sparql.partition(_TRIAL_START)
    return f"{declarations}{_TRIAL_START}{{ SELECT * {group} LIMIT 1 }}"
