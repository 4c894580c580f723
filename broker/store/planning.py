"""The choice of the planner (`broker/update/planners.py`) that computes the delta of an update."""

from __future__ import annotations

from functools import partial

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.errors import CannotRunInline
from triplewire.broker.model import QuadDelta, Update
from triplewire.broker.readings.elements import ElementPlan, plan_elements
from triplewire.broker.readings.feed_graphs import FeedGraphPlanner
from triplewire.broker.rights import ALL_RIGHTS
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.update.blank_nodes import keep_unchanged_blank_nodes
from triplewire.broker.update.effects import Effect
from triplewire.broker.update.pieces import plan_in_pieces
from triplewire.broker.update.planners import build_update_planners
from triplewire.broker.update.refusals import RefusalChecker
from triplewire.broker.update.snapshots import plan_snapshot
from triplewire.broker.update.split import SplitUpdateText

from .evaluator import TimeLimitedQueryEvaluator
from .figure_supply import FigureReader, FigureSupply


class UpdatePlanning:
    """The part of an `EmbeddedStore` that computes deltas, without writing them. See that class for the arguments."""

    def __init__(
        self,
        dataset: Dataset,
        sparql_config: SparqlConfig,
        limits: LimitsConfig,
        *,
        figure_supply: FigureSupply,
        evaluator: TimeLimitedQueryEvaluator | None,
        feed_graph_planner: FeedGraphPlanner,
    ) -> None:
        self._evaluator = evaluator
        self._feed_graph_planner = feed_graph_planner
        self._dataset = dataset
        self._pause = None if evaluator is None else evaluator.release_store_lock_briefly
        planners = build_update_planners(sparql_config, limits, evaluator, partial(FigureReader, figure_supply))
        self._fast_planners = planners[:-1]
        self._prepared_planner, self._general_planner = planners[-2:]
        self._refusal_checker = RefusalChecker(self._prepared_planner, self._general_planner, sparql_config, limits)

    def compute_delta(self, store: OxigraphStore, update: Update) -> QuadDelta:
        """Return the change that an update asks for, from the first planner that handles it.

        Raises:
            UpdateRefused, RefusalUndecided: One of the update's refusals matches, or may match.
        """
        if update.refusals:
            with self._dataset.deleted_quad_tracker.measure_evaluation():
                self._refusal_checker.check(store, update)
        if update.planner is not None:
            return update.planner(store, self._pause)
        planners = self._fast_planners
        # Only the prepared planner, which is the last one, can use the terms of a text that is already split.
        for planner in reversed(planners) if type(update.sparql) is SplitUpdateText else planners:
            delta = planner.compute_delta(store, update)
            if delta is not None:
                return delta
        with self._dataset.deleted_quad_tracker.measure_evaluation():
            delta = self._general_planner.compute_delta(store, update)
        assert delta is not None, "the last planner handles every update"
        return delta

    def plan_elements(self, store: OxigraphStore, update: Update) -> ElementPlan:
        """Return the change that the update of an input asks for, with the outcome of each element."""
        elements = update.elements
        assert elements is not None
        if elements.feed_graph is not None and not elements.is_trial and update.rights == ALL_RIGHTS:
            if self._evaluator is not None and self._evaluator.is_on_event_loop:
                raise CannotRunInline  # the planner may read the whole graph
            result = self._feed_graph_planner.plan(store, elements, partial(self.plan_with_effects, store))
            if result is not None:
                return result
        plan = self.plan_with_effects if elements.before is None else self._plan_replacement
        return plan_elements(update, partial(plan, store), store)

    def _plan_replacement(self, store: OxigraphStore, update: Update) -> tuple[QuadDelta, list[Effect]]:
        """Plan the update of a feed whose `before` deletes what the previous document has inserted."""
        delta, effects = self.plan_with_effects(store, update)
        return keep_unchanged_blank_nodes(store, delta, update.planning_rights, self._pause), effects

    def plan_with_effects(self, store: OxigraphStore, update: Update) -> tuple[QuadDelta, list[Effect]]:
        """Return the change that an update asks for, and the effect of each of its operations."""
        plan = partial(self.plan_with_effects, store)
        if (result := plan_snapshot(store, update, plan, self._prepared_planner)) is not None:
            return result
        if (result := plan_in_pieces(store, update, self._prepared_planner)) is not None:
            return result
        effects: list[Effect] = []
        delta = self._prepared_planner.compute_delta(store, update, effects)
        if delta is None:
            effects = []
            with self._dataset.deleted_quad_tracker.measure_evaluation():
                delta = self._general_planner.compute_delta(store, update, effects)
        assert delta is not None, "the last planner handles every update"
        return delta, effects
