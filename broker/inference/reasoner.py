"""The reasoner, which extends the delta of each update by its consequences before the delta is written.

Inferred triples are stored in the default graph, so queries, subscriptions, the journal and followers need to know
nothing about rules. The graph `urn:triplewire:inferred` repeats those that are not also asserted.

The planners see the store through `AssertedQuads`, so their delta is the change of the *asserted* quads. The reasoner
turns that into the change of the store.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import chain
from typing import Any, cast

import pyoxigraph
from pyoxigraph import Quad

from triplewire.broker.config import Config
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.derived_graphs import INFERRED_GRAPH
from triplewire.broker.errors import DeadlineExceeded, RequestTooLarge
from triplewire.broker.model import QuadDelta
from triplewire.broker.update.derived import add_graph_drops
from triplewire.broker.update.general_planner import WhereClauseEvaluator
from triplewire.broker.update.quad_sets import amend_quad_set

from .closure import ClosureComputation, DeltaCorrection
from .graphs import DEFAULT_GRAPH, decode_generalized, encode_generalized, to_fact
from .joins import RuleIndex
from .rules import Rule
from .runner import Computation, ComputationRunner
from .stamp import InferenceStamp

_QUADS_PER_PAUSE = 1024
_ONLY_INFERRED_GRAPH = frozenset({INFERRED_GRAPH})


class AssertedQuads:
    """A proxy of a store for which `in` is true only of asserted quads. Patterns and queries still match all quads."""

    def __init__(self, store: pyoxigraph.Store, index: RuleIndex) -> None:
        self._store = store
        self._index = index
        self.quads_for_pattern = store.quads_for_pattern  # nearly every update needs it

    def __contains__(self, quad: Quad) -> bool:
        if quad not in self._store:
            return False
        graph = quad.graph_name
        index = self._index
        if graph != DEFAULT_GRAPH:
            return True
        return not (index.find_joins(quad.predicate).backward and index.stored_graph.is_inferred(to_fact(quad)))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._store, name)


class RuleReasoner:
    """The `Reasoner` for a list of rules. Only the core uses it, with the store lock held."""

    def __init__(
        self, rules: Sequence[Rule], dataset: Dataset, config: Config, evaluator: WhereClauseEvaluator | None
    ) -> None:
        self._dataset = dataset
        self._rule_count = len(rules)
        self._max_triples = config.inference.max_triples
        self._timeout_s = config.limits.update_s
        self._index = RuleIndex(rules, lambda: dataset.store)
        self._runner = ComputationRunner(dataset, evaluator)
        self._pause = None if evaluator is None else evaluator.release_store_lock_briefly
        self._triple_count = self._refused_count = 0
        self._busy_s = 0.0
        # By how much the last computed delta changes the count, once it is written.
        self._unwritten_growth = 0
        # The correction of that delta, if it changes the triples of properties without a name.
        self._unwritten_correction: DeltaCorrection | None = None
        storage = dataset.persistent_storage
        self._stamp = InferenceStamp(storage, rules) if storage is not None and rules else None
        dataset.add_change_listener(self._record_write)

    def start(self, recompute_and_write: Callable[[], None]) -> None:
        """Make the inferred triples of a newly opened dataset agree with the rules, unless they are known to.

        Raises:
            BrokerError: As `recompute_and_write` does.
        """
        stamp = None if self._stamp is None else self._stamp.read()
        if stamp is None:
            recompute_and_write()
        else:
            self._triple_count = self._count_inferred_triples() if stamp.triple_count is None else stamp.triple_count
        if self._stamp is not None and not self._index.stored_graph.generalized.facts:
            self._stamp.write(self._triple_count)

    def close(self) -> None:
        """Leave the number of inferred triples for the next start. No write may follow."""
        if self._stamp is not None:
            self._stamp.renew(self._triple_count)

    def view_asserted_quads(self) -> pyoxigraph.Store:
        """Return the store as the planners must see it."""
        return cast("pyoxigraph.Store", AssertedQuads(self._dataset.store, self._index))

    def add_consequences(self, delta: QuadDelta) -> QuadDelta:
        """Turn a change of the asserted quads into the change of the store.

        Raises:
            BrokerError, CannotRunInline: As `ComputationRunner.run` does.
        """
        self._unwritten_growth = 0
        self._unwritten_correction = None
        if DEFAULT_GRAPH in delta.emptied_graphs and not delta.inserted:
            return self._delete_all_inferred(delta)
        if not self._concerns_rules(delta):
            return delta
        correction = self._run(
            lambda check: ClosureComputation(self._index, self._max_triples, check).apply_change(delta),
            self._timeout_s,
        )
        return self._apply_correction(delta, correction)

    def recompute(self) -> QuadDelta:
        """Return the delta that makes the inferred triples agree with the rules, whichever rules have produced them.

        Raises:
            BrokerError: As `ComputationRunner.run` does. There is no time limit.
        """
        correction = self._run(
            lambda check: ClosureComputation(self._index, self._max_triples, check).recompute(), math.inf
        )
        store = self._dataset.store
        self._triple_count = self._count_inferred_triples()
        delta = self._apply_correction(QuadDelta(frozenset(), frozenset()), correction)
        self._update_generalized_triples()  # they can change although the delta is empty, and so is never written
        if not self._rule_count and store.contains_named_graph(INFERRED_GRAPH):
            return replace(delta, dropped_graphs=_ONLY_INFERRED_GRAPH)
        return delta

    def health(self) -> dict[str, Any]:
        """Return the `inference` section of the health report."""
        return {
            "rules": self._rule_count,
            "triples": self._triple_count,
            "busy_s": round(self._busy_s, 3),
            "background": self._runner.fork_count,
            "refused": self._refused_count,
        }

    def _count_inferred_triples(self) -> int:
        solutions = self._dataset.store.query(f"SELECT (COUNT(*) AS ?n) {{ GRAPH {INFERRED_GRAPH} {{ ?s ?p ?o }} }}")
        assert isinstance(solutions, pyoxigraph.QuerySolutions)
        return sum(int(solution[0].value) for solution in solutions)

    def _concerns_rules(self, delta: QuadDelta) -> bool:
        """Return whether a rule can use or produce a changed quad."""
        for number, quad in enumerate(chain(delta.inserted, delta.deleted), 1):
            if quad.graph_name == DEFAULT_GRAPH and any(self._index.find_joins(quad.predicate)):
                return True
            if not number % _QUADS_PER_PAUSE and self._pause is not None:
                self._pause()
        return False

    def _run(self, compute: Computation, timeout_s: float) -> DeltaCorrection:
        started_at = time.perf_counter()
        try:
            return self._runner.run(compute, timeout_s)
        except (RequestTooLarge, DeadlineExceeded):
            self._refused_count += 1
            raise
        finally:
            self._busy_s += time.perf_counter() - started_at

    def _delete_all_inferred(self, delta: QuadDelta) -> QuadDelta:
        """Complete a delta that empties the default graph. Nothing follows from an empty graph."""
        delta = add_graph_drops(self._dataset.store, delta, [INFERRED_GRAPH], self._pause)
        self._unwritten_growth = -self._triple_count
        generalized = set(map(encode_generalized, self._index.stored_graph.generalized.facts))
        self._unwritten_correction = DeltaCorrection.create_empty()._replace(generalized_deleted=generalized)
        return delta

    def _apply_correction(self, delta: QuadDelta, correction: DeltaCorrection) -> QuadDelta:
        if correction.generalized_inserted and self._stamp is not None:
            self._stamp.remove()
        added_count, removed_count = (
            sum(quad.graph_name == INFERRED_GRAPH for quad in quads)
            for quads in (correction.also_inserted, correction.also_deleted)
        )
        new_graphs = delta.implicitly_created_graphs
        if added_count and not self._dataset.store.contains_named_graph(INFERRED_GRAPH):
            new_graphs |= _ONLY_INFERRED_GRAPH
        result = QuadDelta(
            inserted=amend_quad_set(delta.inserted, correction.not_inserted, correction.also_inserted),
            deleted=amend_quad_set(delta.deleted, correction.not_deleted, correction.also_deleted),
            created_graphs=delta.created_graphs,
            dropped_graphs=delta.dropped_graphs,
            emptied_graphs=delta.emptied_graphs,
            implicitly_created_graphs=new_graphs,
        )
        self._unwritten_growth = added_count - removed_count
        if correction.generalized_inserted or correction.generalized_deleted:
            self._unwritten_correction = correction
        return result

    def _record_write(self, delta: QuadDelta) -> None:
        self._index.invalidate(delta)
        self._triple_count += self._unwritten_growth
        self._unwritten_growth = 0
        self._update_generalized_triples()

    def _update_generalized_triples(self) -> None:
        correction = self._unwritten_correction
        self._unwritten_correction = None
        if correction is not None:
            generalized = self._index.stored_graph.generalized
            for quad in correction.generalized_deleted:
                generalized.discard(decode_generalized(quad))
            for quad in correction.generalized_inserted:
                generalized.add(decode_generalized(quad))
