"""The refusals of a named update: patterns that must have no match in the dataset, or else nothing is written.

A pattern is the WHERE clause of a *trial update*, which inserts one triple with a new blank node. The planners compute
its delta, which is never written, and which is empty exactly if the pattern has no match. So a pattern has the same
meaning, limits and read rights as the WHERE clause of the update that it guards.

The broker that applies the update rewrites the patterns (`refusal_patterns.py`). A follower forwards them as they were
written, so its version does not matter.
"""

from __future__ import annotations

import logging
from dataclasses import replace

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.errors import MalformedRequest, QueryTooComplex, RefusalUndecided, UpdateRefused
from triplewire.broker.model import Update
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.guard import check_update_limits
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.parser import parse_update
from triplewire.broker.sparql.prologue import Prologue

from .planners import UpdatePlanner
from .refusal_patterns import PatternVersions, rewrite_pattern
from .validation import validate_update

log = logging.getLogger("triplewire.broker.store")

_TRIAL_START = "INSERT { [] <urn:triplewire:matches> true } WHERE "


def build_trial_update(declarations: str, pattern: str) -> str:
    """Return the text of the trial update for a pattern, which follows BASE and PREFIX `declarations`."""
    return f"{declarations} {_TRIAL_START}{{ {pattern}\n}}"  # the pattern may end with a comment


def check_rewriting(trial: Update, config: SparqlConfig, limits: LimitsConfig) -> None:
    """Raise `QueryTooComplex` if the pattern of a trial update can be checked only as it is written."""
    certain, possible, _ = _rewrite(trial, config, limits)
    for pattern in {certain, possible}:
        check_update_limits(_build_lookup(trial, pattern).sparql, limits)


def _rewrite(trial: Update, config: SparqlConfig, limits: LimitsConfig) -> PatternVersions:
    validate_update(trial.sparql, trial, limits)
    parsed = parse_update(trial.sparql, Prologue.get_cached(config.base_iri, config.prefixes))
    match parsed.syntax_tree:
        case [tree.ModifyUpdate(where=pattern)]:
            return rewrite_pattern(parsed, pattern)
    raise MalformedRequest("a forwarded refusal must be one update with a WHERE clause")


def _build_lookup(trial: Update, pattern: str) -> Update:
    """Return a trial update for the first match of another version of the pattern."""
    declarations = trial.sparql.partition(_TRIAL_START)[0]
    return replace(trial, sparql=build_trial_update(declarations, f"SELECT * {pattern} LIMIT 1"))


class RefusalChecker:
    """The evaluator of refusals, with the planners of one store."""

    def __init__(
        self,
        prepared_planner: UpdatePlanner,
        general_planner: UpdatePlanner,
        config: SparqlConfig,
        limits: LimitsConfig,
    ) -> None:
        self._prepared_planner = prepared_planner
        self._general_planner = general_planner
        self._config = config
        self._limits = limits

    def check(self, store: OxigraphStore, update: Update) -> None:
        """Evaluate the refusals of an update in order.

        Raises:
            UpdateRefused: A pattern has a match.
            RefusalUndecided: Whether a pattern has a match depends on a comparison that has failed.
            BrokerError, CannotRunInline: A pattern could not be evaluated, as for the WHERE clause of any update.
        """
        rights = replace(update.rights, appendable_graphs=None)
        for reason, sparql in update.refusals:
            trial = Update(sparql, update.using_graphs, update.using_named_graphs, rights, is_trusted=update.is_trusted)
            # This planner declines dates and any comparison that fails, so it needs no rewriting.
            delta = self._prepared_planner.compute_delta(store, trial)
            if delta:
                raise UpdateRefused(reason)
            if delta is None:
                try:
                    self._check_versions(store, trial, reason)
                except QueryTooComplex as error:
                    self._check_as_written(store, trial, reason, error)

    def _check_as_written(self, store: OxigraphStore, trial: Update, reason: str, error: QueryTooComplex) -> None:
        """Check a pattern that may exceed the limits only when it is rewritten, so that its update remains usable."""
        if self._has_match(store, trial, trial.sparql.partition(_TRIAL_START)[2]):
            raise UpdateRefused(reason)
        log.warning("a call has passed the rule %r without a check for failed comparisons: %s", reason, error)

    def _check_versions(self, store: OxigraphStore, trial: Update, reason: str) -> None:
        certain, possible, is_monotone = _rewrite(trial, self._config, self._limits)
        may_match = self._has_match(store, trial, possible)
        if certain == possible or (is_monotone and not may_match):
            has_match = may_match
        else:
            has_match = self._has_match(store, trial, certain)
        if has_match:
            raise UpdateRefused(reason)
        if may_match:
            raise RefusalUndecided(
                f'cannot check the rule "{reason}", because a comparison or calculation fails; '
                "the values may have different types, or only one of two times may have a zone"
            )

    def _has_match(self, store: OxigraphStore, trial: Update, pattern: str) -> bool:
        return bool(self._general_planner.compute_delta(store, _build_lookup(trial, pattern)))
