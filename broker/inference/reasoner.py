"""The reasoner, which extends the delta of each update by its consequences before the delta is written.

Inferred triples are stored in the graph that they follow from, so queries, subscriptions, the journal and followers
need to know nothing about rules. That graph's *marker graph*, such as `urn:triplewire:inferred`, repeats those that are
not also asserted.

The planners see the store through `AssertedQuads`, so their delta is the change of the *asserted* quads. The reasoner
turns that into the change of the store.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain, filterfalse
from typing import Any, cast

from pyoxigraph import NamedNode, Quad

from triplewire.broker.config import Config
from triplewire.broker.config.derived import select_source_graphs
from triplewire.broker.config.graph_settings import expand_selection
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.stamp import DerivationStamp
from triplewire.broker.errors import DeadlineExceeded, RequestTooLarge
from triplewire.broker.journal.line_sets import amend_quad_set
from triplewire.broker.model import QuadDelta
from triplewire.broker.model.derived_graphs import DerivedKind, is_derived_graph
from triplewire.broker.rights import ALL_RIGHTS, NO_RIGHTS, Rights
from triplewire.broker.runtime.progress import Progress, log_progress
from triplewire.broker.sparql.oxigraph.results import Solutions
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.store.computation import STEPS_PER_CHECKPOINT, Computation, ComputationRunner
from triplewire.broker.update.derived import add_graph_drops, compute_removal_delta
from triplewire.broker.update.general_planner import WhereClauseEvaluator

from .closure import Budget
from .correction import CorrectionBuilder, DeltaCorrection
from .graphs import DEFAULT_GRAPH, StoredGraph, encode_generalized, to_fact
from .joins import RuleIndex
from .rules import Rule

_QUADS_PER_PAUSE = 1024


class AssertedQuads:
    """A proxy of a store for which `in` is true only of asserted quads. Patterns and queries still match all quads."""

    def __init__(self, store: OxigraphStore, index: RuleIndex) -> None:
        self._store = store
        self._index = index
        self.quads_for_pattern = store.quads_for_pattern  # nearly every update needs it

    def __contains__(self, quad: Quad) -> bool:
        if quad not in self._store:
            return False
        graph = self._index.stored_graphs.get(quad.graph_name)
        return not (graph and self._index.find_joins(quad.predicate).backward and graph.is_inferred(to_fact(quad)))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._store, name)


class RuleReasoner:
    """The `Reasoner` for a list of rules. Only the core uses it, with the store lock held."""

    def __init__(
        self, rules: Sequence[Rule], dataset: Dataset, config: Config, evaluator: WhereClauseEvaluator | None
    ) -> None:
        self._dataset = dataset
        self._rules = rules
        self._max_triples = config.inference.max_triples
        self._timeout_s = config.limits.update_s
        selection = select_source_graphs(config)[DerivedKind.INFERRED]
        self._index = RuleIndex(rules, lambda: dataset.store, selection)
        self._graphs = self._index.stored_graphs
        self._named_graphs: set[object] = set()  # those of the selection that exist
        self._runner = ComputationRunner(dataset, evaluator, "the inference", "the rule at")
        self._pause = None if evaluator is None else evaluator.release_store_lock_briefly
        self._triple_count = self._refused_count = 0
        self._busy_s = 0.0
        # By how much the last computed delta changes the count, once it is written.
        self._unwritten_growth = 0
        # The generalized triples that the same delta deletes and inserts, if any.
        self._unwritten_generalized: tuple[set[Quad], set[Quad]] | None = None
        storage = dataset.persistent_storage
        graphs = expand_selection(config.inference.graphs, config.sparql.prefixes)
        settings = [*sorted(repr((rule.head, rule.body)) for rule in rules), *sorted(set(graphs))]
        self._stamp = DerivationStamp(storage, "inference", settings) if storage is not None and rules else None
        dataset.add_change_listener(self._record_write)

    def list_rule_predicates(self) -> list[tuple[set[object], set[object]]]:
        """Return the predicates in each rule's head, and those in its body. A string is the name of a variable."""
        return [({each[1] for each in rule.head}, {each[1] for each in rule.body}) for rule in self._rules]

    def resume_from_stamp(self) -> bool:
        """Return whether the inferred triples of a newly opened dataset are known to agree with the rules."""
        stamp = None if self._stamp is None else self._stamp.read()
        if stamp is not None:
            self._list_named_graphs()
            self._triple_count = self._count_inferred_triples() if stamp.triple_count is None else stamp.triple_count
        return stamp is not None

    def write_stamp(self) -> None:
        """Let the next start skip the recomputation, because the inferred triples now agree with the rules."""
        if self._stamp is not None and not self._graphs.generalized:
            self._stamp.write(self._triple_count)

    def remove_stamp(self) -> None:
        """Make the next start recompute, because other rules are about to write. Raise `StoreError` if that fails."""
        if self._stamp is not None:
            self._stamp.remove()

    def detach(self) -> None:
        """Stop following the dataset."""
        self._dataset.remove_change_listener(self._record_write)

    def close(self) -> None:
        """Leave the number of inferred triples for the next start. No write may follow."""
        if self._stamp is not None:
            self._stamp.renew(self._triple_count)

    def view_asserted_quads(self) -> OxigraphStore:
        """Return the store as the planners must see it."""
        return cast("OxigraphStore", AssertedQuads(self._dataset.store, self._index))

    def add_consequences(self, delta: QuadDelta, rights: Rights = NO_RIGHTS) -> QuadDelta:
        """Turn a change of the asserted quads into the change of the store. Errors name only graphs in `rights`.

        Raises:
            BrokerError, CannotRunInline: As `ComputationRunner.run` does.
        """
        self._unwritten_growth = 0
        self._unwritten_generalized = None
        result = delta
        if concerned_names := self._find_concerned_graphs(delta):
            if DEFAULT_GRAPH in concerned_names:  # its triples take part in every graph
                concerned_names |= self._named_graphs.union(filter(self._graphs.get, delta.implicitly_created_graphs))
            names = concerned_names - {DEFAULT_GRAPH} - delta.emptied_graphs
            if names or DEFAULT_GRAPH not in delta.emptied_graphs:
                correction = self._run(
                    lambda check: self._create_builder(check, rights).apply_change(delta, names), self._timeout_s
                )
                result = self._apply_correction(delta, correction)
        # Nothing follows in an empty graph, and the delta lists its inferred triples as deleted.
        return self._drop_markers(result, self._get_graphs(delta.emptied_graphs)) if delta.emptied_graphs else result

    def recompute(self) -> QuadDelta:
        """Return the delta that makes the inferred triples agree with the settings, whichever have produced them.

        Raises:
            BrokerError: As `ComputationRunner.run` does. There is no time limit.
        """
        store = self._dataset.store
        self._list_named_graphs()
        self._unwritten_growth = 0
        self._unwritten_generalized = None
        if not self._rules:
            self._triple_count = 0
            return compute_removal_delta(store, DerivedKind.INFERRED, self._pause)
        for name in self._graphs.generalized.keys() - self._named_graphs - {DEFAULT_GRAPH}:
            del self._graphs.generalized[name]
        with log_progress("inferring triples from the dataset", "steps") as progress:
            correction = self._run(partial(self._recompute_closure, progress), math.inf)
        removal = compute_removal_delta(store, DerivedKind.INFERRED, self._pause, {DEFAULT_GRAPH, *self._named_graphs})
        self._triple_count = self._count_inferred_triples()
        delta = self._apply_correction(removal, correction)
        self._update_generalized_triples()  # they can change although the delta is empty, and so is never written
        return delta

    def _recompute_closure(self, progress: Progress, checkpoint: Callable[[str], None]) -> DeltaCorrection:
        def count_steps(location: str) -> None:
            progress.count += STEPS_PER_CHECKPOINT
            checkpoint(location)

        return self._create_builder(count_steps, ALL_RIGHTS).recompute(self._named_graphs)

    def health(self) -> dict[str, Any]:
        """Return the `inference` section of the health report."""
        return {
            "rules": len(self._rules),
            "graphs": len(self._named_graphs),
            "triples": self._triple_count,
            "busy_s": round(self._busy_s, 3),
            "background": self._runner.fork_count,
            "refused": self._refused_count,
        }

    def _list_named_graphs(self) -> None:
        self._named_graphs = set(filter(self._graphs.get, self._dataset.store.named_graphs()))

    def _get_graphs(self, names: Iterable[object]) -> list[StoredGraph]:
        """Return the graphs with some names, as far as rules apply to them."""
        return list(filter(None, map(self._graphs.get, names)))

    def _count_inferred_triples(self) -> int:
        count = 0
        for graph in self._get_graphs([DEFAULT_GRAPH, *self._named_graphs]):
            query = "SELECT (COUNT(*) AS ?n) { ?s ?p ?o }"
            solutions = self._dataset.store.query(query, default_graph=graph.marker_graph)
            assert isinstance(solutions, Solutions)
            count += sum(int(solution[0].value) for solution in solutions)
        return count

    def _find_concerned_graphs(self, delta: QuadDelta) -> set[object]:
        """Return graphs in which a rule can use or produce a changed quad: all of them, or at least the default one."""
        names: set[object] = set()
        part = delta.narrow(lambda predicate: any(self._index.find_joins(predicate)))
        for number, quad in enumerate(chain(part.inserted, part.deleted), 1):
            name = quad.graph_name
            if name not in names and self._graphs.get(name) and any(self._index.find_joins(quad.predicate)):
                names.add(name)
                if name == DEFAULT_GRAPH:
                    break
            if not number % _QUADS_PER_PAUSE and self._pause is not None:
                self._pause()
        return names

    def _create_builder(self, checkpoint: Callable[[str], None], rights: Rights) -> CorrectionBuilder:
        return CorrectionBuilder(self._index, Budget(self._max_triples, checkpoint), rights)

    def _run(self, compute: Computation, timeout_s: float) -> DeltaCorrection:
        started_at = time.perf_counter()
        try:
            return DeltaCorrection(*self._runner.run(compute, timeout_s))
        except (RequestTooLarge, DeadlineExceeded):
            self._refused_count += 1
            raise
        finally:
            self._busy_s += time.perf_counter() - started_at

    def _drop_markers(self, delta: QuadDelta, graphs: list[StoredGraph]) -> QuadDelta:
        """Complete a delta that empties some graphs by dropping their markers and their generalized triples."""
        result = add_graph_drops(self._dataset.store, delta, [graph.marker_graph for graph in graphs], self._pause)
        self._unwritten_growth -= len(result.deleted) - len(delta.deleted)
        deleted, inserted = self._unwritten_generalized or (set(), set())
        deleted.update(encode_generalized(fact, graph.name) for graph in graphs for fact in graph.generalized.facts)
        self._unwritten_generalized = deleted, inserted
        return result

    def _apply_correction(self, delta: QuadDelta, correction: DeltaCorrection) -> QuadDelta:
        if correction.generalized_inserted and self._stamp is not None:
            self._stamp.remove()
        if correction.generalized_inserted or correction.generalized_deleted:
            self._unwritten_generalized = correction.generalized_deleted, correction.generalized_inserted
        added_counts, removed_counts = map(_count_markers, (correction.also_inserted, correction.also_deleted))
        self._unwritten_growth = sum(added_counts.values()) - sum(removed_counts.values())
        new_graphs = filterfalse(self._dataset.store.contains_named_graph, added_counts)
        return replace(
            delta,
            inserted=amend_quad_set(delta.inserted, correction.not_inserted, correction.also_inserted),
            deleted=amend_quad_set(delta.deleted, correction.not_deleted, correction.also_deleted),
            implicitly_created_graphs=delta.implicitly_created_graphs.union(new_graphs),
        )

    def _record_write(self, delta: QuadDelta) -> None:
        if not delta:  # such as an edit of a history; what is still unwritten belongs to a refused update
            return
        self._index.invalidate(delta)
        if delta.created_graphs or delta.implicitly_created_graphs or delta.dropped_graphs:
            self._named_graphs -= delta.dropped_graphs
            self._named_graphs.update(filter(self._graphs.get, delta.created_graphs | delta.implicitly_created_graphs))
        self._triple_count += self._unwritten_growth
        self._unwritten_growth = 0
        self._update_generalized_triples()

    def _update_generalized_triples(self) -> None:
        if self._unwritten_generalized is not None:
            self._graphs.change_generalized(*self._unwritten_generalized)
            self._unwritten_generalized = None


def _count_markers(quads: Iterable[Quad]) -> dict[NamedNode, int]:
    counts: dict[Any, int] = {}
    for quad in quads:
        graph = quad.graph_name
        counts[graph] = counts.get(graph, 0) + 1
    return {graph: count for graph, count in counts.items() if is_derived_graph(graph)}
