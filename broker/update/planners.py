"""The planners that compute the delta of an update, in the order in which the store tries them.

===========================  ============================================================================
planner                      handles
===========================  ============================================================================
`InsertOrDeleteDataPlanner`  one INSERT DATA or DELETE DATA block of any size
`PreparedUpdatePlanner`      operations that lookups can evaluate, compiled once for each shape
`ValidatingUpdatePlanner`    every update; it parses the text, and reports its errors
===========================  ============================================================================

The first two are fast paths. Each returns the delta that the general planner would return, or None if it has any doubt.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Protocol

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.model import QuadDelta, Update
from triplewire.broker.readers.engine_errors import translate_oxigraph_errors
from triplewire.broker.sparql.long_values import extract_large_values_block
from triplewire.broker.sparql.network_access import restrict_remote_access
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.prologue import Prologue

from .effects import Effect, LoggingPlanner
from .general_planner import GeneralUpdatePlanner, UpdateFigures, WhereClauseEvaluator
from .loading import load_document
from .plain_data import InsertOrDeleteDataPlanner
from .prepared import PreparedUpdatePlanner
from .validation import validate_update


class UpdatePlanner(Protocol):
    """A strategy that computes the delta of an update without changing the store."""

    def compute_delta(self, store: OxigraphStore, update: Update) -> QuadDelta | None:
        """Return the quads that an update would insert and delete, or None if this planner does not support it.

        Raises:
            RequestError: The update is invalid, is forbidden, or fails.
            StoreError: Oxigraph failed.
        """


def build_update_planners(
    config: SparqlConfig,
    limits: LimitsConfig,
    evaluator: WhereClauseEvaluator | None = None,
    create_figure_reader: Callable[[], UpdateFigures] | None = None,
) -> tuple[UpdatePlanner, PreparedUpdatePlanner, LoggingPlanner]:
    """Build the strategies that compute an update's changes, fastest first. The last one accepts every update."""
    load = partial(load_document, limits=limits, context_hosts=config.load_hosts)
    general = GeneralUpdatePlanner(config.base_iri, config.prefixes, load, evaluator, create_figure_reader)
    return (
        InsertOrDeleteDataPlanner(config, limits, None if evaluator is None else evaluator.release_store_lock_briefly),
        PreparedUpdatePlanner(config, limits, evaluator),
        ValidatingUpdatePlanner(general, config, limits),
    )


class ValidatingUpdatePlanner:
    """A wrapper of the general planner that validates untrusted updates and translates Oxigraph's errors."""

    def __init__(self, general_planner: GeneralUpdatePlanner, config: SparqlConfig, limits: LimitsConfig) -> None:
        self._general_planner = general_planner
        self._config = config
        self._limits = limits
        self._default_prologue = Prologue.get_cached(config.base_iri, config.prefixes)

    def compute_delta(self, store: OxigraphStore, update: Update, effects: list[Effect] | None = None) -> QuadDelta:
        """Validate an update, check the hosts that it contacts, and return its delta."""
        config = self._config
        sparql, long_values = extract_large_values_block(update.sparql) or (update.sparql, None)
        validate_update(sparql, update, self._limits, self._default_prologue)
        with translate_oxigraph_errors(sparql, config.base_iri, config.prefixes, update=True):
            sparql = restrict_remote_access(sparql, config)
            if sparql is not update.sparql:
                update = replace(update, sparql=sparql)
            return self._general_planner.compute_delta(store, update, long_values, effects)
