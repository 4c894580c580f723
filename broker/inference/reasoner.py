"""The reasoner, which extends the delta of each update by its consequences before the delta is written.

Inferred triples are stored in the graph that they follow from, so queries, subscriptions, the journal and followers
need to know nothing about rules. That graph's *marker graph*, such as `urn:triplewire:inferred`, repeats those that are
not also asserted.

The planners see the store through `AssertedQuads`, so their delta is the change of the *asserted* quads. The reasoner
turns that into the change of the store.
"""

from __future__ import annotations

import json
import math
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain, filterfalse
from typing import Any, NamedTuple, cast

from pyoxigraph import Quad

from triplewire.broker.config import Config
from triplewire.broker.config.derived import select_source_graphs
from triplewire.broker.config.graph_settings import expand_selection
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.durability.stamp import DerivationStamp
from triplewire.broker.errors import Conflict, DeadlineExceeded, RequestTooLarge
from triplewire.broker.model import QuadDelta
from triplewire.broker.model.derived_graphs import DerivedKind, SourceGraph, parse_derived_graph
from triplewire.broker.model.proofs import Proof
from triplewire.broker.readers.query import CancelCheck
from triplewire.broker.rights import ALL_RIGHTS, NO_RIGHTS, Rights
from triplewire.broker.runtime.progress import Progress, log_progress
from triplewire.broker.sparql.oxigraph.results import Solutions
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.store.computation import STEPS_PER_CHECKPOINT, Computation, ComputationRunner
from triplewire.broker.store.computation_watch import ComputationWatch
from triplewire.broker.update.derived import add_graph_drops, compute_removal_delta
from triplewire.broker.update.general_planner import WhereClauseEvaluator

from .budget import Budget
from .clauses import Atom, is_variable
from .correction import CorrectionBuilder
from .facts import is_auxiliary, is_storable, parse_term
from .fixed_graphs import FixedGraphs
from .graph_corrections import CORRECTIONS_CODEC, GraphCorrection, correct_delta
from .graphs import DEFAULT_GRAPH, StoredGraph
from .index import RuleIndex
from .proof_pacing import ProofPacer
from .proofs import Prover
from .rank_cache import RankCache
from .rank_frames import RankChange
from .rules import RuleSet

_QUADS_PER_PAUSE = 1024
# About a tenth of a second. A fork of a large broker takes nearly as long, and must start the work again.
_MAX_CORE_THREAD_STEPS = 50_000


class _UnwrittenChange(NamedTuple):
    """Changes to the reasoner's state that are applied once the last computed delta is written.

    Attributes:
        growth: By how much the number of inferred triples grows.
        reset_graphs: The graphs whose state is dropped before the corrections apply.
        is_complete: Whether the corrections have the ranks of all inferred triples.
    """

    corrections: Sequence[GraphCorrection] = ()
    growth: int = 0
    reset_graphs: Sequence[SourceGraph] = ()
    is_complete: bool = False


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
        return not (graph and self._index.find_joins(str(quad.predicate)).backward and graph.has_marker(quad))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._store, name)


class RuleReasoner:
    """The `Reasoner` for some rules. It needs the store lock, and except for `prove`, only the core uses it."""

    def __init__(
        self,
        rules: RuleSet,
        dataset: Dataset,
        config: Config,
        evaluator: WhereClauseEvaluator | None,
        watch: ComputationWatch,
    ) -> None:
        self._dataset = dataset
        self._rules = rules
        self._max_triples = config.inference.max_triples
        self._timeout_s = config.limits.update_s
        selection = select_source_graphs(config)[DerivedKind.INFERRED]
        self._index = RuleIndex(rules, lambda: dataset.store, selection)
        self._graphs = self._index.stored_graphs
        self._named_graphs: set[object] = set()  # those of the selection that exist
        self._runner = ComputationRunner(
            dataset,
            evaluator,
            CORRECTIONS_CODEC,
            "the inference",
            "the rule at",
            watch=watch,
            max_core_steps=_MAX_CORE_THREAD_STEPS,
        )
        self._pause = None if evaluator is None else evaluator.release_store_lock_briefly
        self._triple_count = self._refused_count = 0
        self._busy_s = 0.0
        self._max_proof_bytes = config.limits.query_bytes
        self._fixed_graphs: tuple[FixedGraphs, ...] = ()  # of the proofs in progress
        self._unwritten: _UnwrittenChange | None = None
        self._stamp: DerivationStamp | None = None
        self._rank_cache: RankCache | None = None
        if (storage := dataset.persistent_storage) is not None and rules.clauses:
            graphs = expand_selection(config.inference.graphs, config.sparql.prefixes)
            settings = [json.dumps(rules.signatures), config.sparql.base_iri, *sorted(set(graphs))]
            self._rank_cache = RankCache(storage, self._graphs, [_describe_clauses(rules), *settings])
            if not rules.needs_memory_state:
                self._stamp = DerivationStamp(storage, "inference", settings)
        dataset.add_change_listener(self._record_write)

    def list_rule_predicates(self) -> list[tuple[set[object], set[object]]]:
        """Return the predicates in each rule's head, and those in its body. A string is the name of a variable."""
        return [
            (
                _list_predicates(atom for clause in rule.clauses for atom in clause.head),
                _list_predicates(atom for clause in rule.clauses for atom in (*clause.atoms, *clause.negated_atoms)),
            )
            for rule in self._rules.rules
        ]

    @property
    def has_negation(self) -> bool:
        """Whether an insertion can remove an inferred triple, and a deletion can add one."""
        return bool(self._rules.strata)

    def resume_from_stamp(self) -> bool:
        """Return whether the inferred triples of a newly opened dataset are known to agree with the rules."""
        self._list_named_graphs()
        if self._rank_cache is not None and (summary := self._rank_cache.load()) is not None:
            self._triple_count = summary.triple_count
            self._graphs.has_all_ranks = summary.has_all_ranks
            return True
        if self._stamp is not None and self._stamp.holds():
            self._triple_count = self._count_inferred_triples()
            return True
        return False

    def write_stamp(self) -> None:
        """Let the next start skip the recomputation, because the inferred triples now agree with the rules."""
        if self._stamp is not None and not self._graphs.has_unstored_inferences:
            self._stamp.write()
        if self._rank_cache is not None:
            self._rank_cache.activate(self._triple_count)

    def remove_stamp(self) -> None:
        """Make the next start recompute, because other rules are about to write. Raise `StoreError` if that fails."""
        if self._stamp is not None:
            self._stamp.remove()
        self.close()  # the ranks hold only until the next record

    def detach(self) -> None:
        """Stop following the dataset."""
        self._dataset.remove_change_listener(self._record_write)
        self.close()

    def is_maintenance_due(self) -> bool:
        """Return whether `run_maintenance` may have work. This does not block, and any thread may call it."""
        return self._rank_cache is not None and self._rank_cache.is_rewrite_due()

    def run_maintenance(self) -> None:
        """Rewrite the stored ranks if that is due. The caller does not hold the store lock."""
        if self._rank_cache is not None:
            self._rank_cache.rewrite_if_due(self._dataset.store_lock)

    def close(self) -> None:
        """Stop storing the ranks."""
        if self._rank_cache is not None:
            self._rank_cache.close()

    def view_asserted_quads(self) -> OxigraphStore:
        """Return the store as the planners must see it."""
        return cast("OxigraphStore", AssertedQuads(self._dataset.store, self._index))

    def add_consequences(self, delta: QuadDelta, rights: Rights = NO_RIGHTS) -> QuadDelta:
        """Turn a change of the asserted quads into the change of the store. Errors name only graphs in `rights`.

        Raises:
            BrokerError, CannotRunInline: As `ComputationRunner.run` does.
        """
        # The last update may have been refused after its inference, as by validation.
        self._unwritten = None
        clears_default = DEFAULT_GRAPH in delta.emptied_graphs
        # Some triples follow even in an empty graph, so the graph cannot be dropped as a whole.
        if clears_default and self._rules.infers_from_nothing:
            delta = replace(delta, emptied_graphs=delta.emptied_graphs - {DEFAULT_GRAPH})
        if concerned_names := self._find_concerned_graphs(delta):
            if DEFAULT_GRAPH in concerned_names:  # its triples take part in every graph
                concerned_names |= self._named_graphs.union(filter(self._graphs.get, delta.implicitly_created_graphs))
            names = concerned_names - {DEFAULT_GRAPH} - delta.emptied_graphs
            if names or DEFAULT_GRAPH not in delta.emptied_graphs:

                def compute(checkpoint: Callable[[str], None]) -> list[GraphCorrection]:
                    builder = self._create_builder(checkpoint, rights)
                    return builder.apply_change(delta, names, clears_default=clears_default)

                delta = self._apply_corrections(delta, self._run(compute, self._timeout_s))
        # Nothing follows in an empty graph, and the delta lists its inferred triples as deleted.
        return self._drop_markers(delta, self._get_graphs(delta.emptied_graphs)) if delta.emptied_graphs else delta

    def recompute(self) -> QuadDelta:
        """Return the delta that makes the inferred triples agree with the settings, whichever have produced them.

        Raises:
            BrokerError: As `ComputationRunner.run` does. There is no time limit, but the watch can cancel it.
        """
        store = self._dataset.store
        self._list_named_graphs()
        self._unwritten = None
        if not self._rules.clauses:
            self._triple_count = 0
            return compute_removal_delta(store, DerivedKind.INFERRED, self._pause)
        for name in self._graphs.states.keys() - self._named_graphs - {DEFAULT_GRAPH}:
            self._graphs.reset_state(name)
        with log_progress("inferring triples from the dataset", "steps") as progress:
            corrections = self._run(partial(self._recompute_closure, progress), math.inf)
        removal = compute_removal_delta(store, DerivedKind.INFERRED, self._pause, {DEFAULT_GRAPH, *self._named_graphs})
        self._triple_count = self._count_inferred_triples()
        delta = self._apply_corrections(removal, corrections)
        assert self._unwritten is not None
        self._unwritten = self._unwritten._replace(reset_graphs=list(self._graphs.states), is_complete=True)
        if not delta:  # it will not be written
            self._store_ranks(self._commit_state())
        return delta

    def _recompute_closure(self, progress: Progress, checkpoint: Callable[[str], None]) -> list[GraphCorrection]:
        def count_steps(location: str) -> None:
            progress.count += STEPS_PER_CHECKPOINT
            checkpoint(location)

        return self._create_builder(count_steps, ALL_RIGHTS).recompute(self._named_graphs)

    def prove(self, quad: Quad, check_canceled: CancelCheck) -> Proof:
        """Return why a graph has a triple now. The caller is not the core, and holds the store lock.

        The search lets the core have that lock at short intervals, and does not see what the core writes.
        `check_canceled` is called at those intervals, and raises to give up.

        Raises:
            RequestError: The search exceeds `limits.query_bytes`, or the free memory.
        """
        graphs = FixedGraphs(self._graphs, cast("SourceGraph", quad.graph_name), self._max_proof_bytes)
        pacer = ProofPacer(graphs, self._dataset.store_lock, check_canceled)
        self._fixed_graphs += (graphs,)
        self._dataset.add_change_listener(graphs.record_write)
        try:
            return Prover(self._index, graphs, pacer).prove(quad)
        finally:
            self._dataset.remove_change_listener(graphs.record_write)
            self._fixed_graphs = tuple(each for each in self._fixed_graphs if each is not graphs)

    def health(self) -> dict[str, Any]:
        """Return the `inference` section of the health report."""
        return {
            "rules": len(self._rules.rules),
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
        part = delta.narrow(lambda predicate: any(self._index.find_joins(str(predicate))))
        for number, quad in enumerate(chain(part.inserted, part.deleted), 1):
            name = quad.graph_name
            if name not in names and self._graphs.get(name) and self._index.is_concerned(quad):
                names.add(name)
                if name == DEFAULT_GRAPH:
                    break
            if not number % _QUADS_PER_PAUSE and self._pause is not None:
                self._pause()
        return names

    def _create_builder(self, checkpoint: Callable[[str], None], rights: Rights) -> CorrectionBuilder:
        return CorrectionBuilder(self._index, Budget(self._max_triples, checkpoint), rights)

    def _run(self, compute: Computation[list[GraphCorrection]], timeout_s: float) -> list[GraphCorrection]:
        started_at = time.perf_counter()
        try:
            return self._runner.run(compute, timeout_s)
        except (Conflict, DeadlineExceeded, RequestTooLarge):
            self._refused_count += 1
            raise
        finally:
            self._graphs.trim_cache()
            self._busy_s += time.perf_counter() - started_at

    def _drop_markers(self, delta: QuadDelta, graphs: list[StoredGraph]) -> QuadDelta:
        """Complete a delta that empties some graphs by dropping their markers and their state."""
        result = add_graph_drops(self._dataset.store, delta, [graph.marker_graph for graph in graphs], self._pause)
        change = self._unwritten or _UnwrittenChange()
        growth = change.growth - len(result.deleted) + len(delta.deleted)
        self._unwritten = change._replace(growth=growth, reset_graphs=[graph.name for graph in graphs])
        return result

    def _apply_corrections(self, delta: QuadDelta, corrections: list[GraphCorrection]) -> QuadDelta:
        self._unwritten = _UnwrittenChange(
            corrections, sum(len(each.marked) - len(each.unmarked) for each in corrections)
        )
        if not corrections:
            return replace(delta)
        facts = chain.from_iterable(correction.reranked for correction in corrections)
        if self._stamp is not None and not all(is_storable(fact[1]) for fact in facts):
            self._stamp.remove()
        delta = correct_delta(delta, corrections)
        marker_graphs = [DerivedKind.INFERRED.name_graph(each.graph) for each in corrections if each.marked]
        if new_graphs := list(filterfalse(self._dataset.store.contains_named_graph, marker_graphs)):
            delta = replace(delta, implicitly_created_graphs=delta.implicitly_created_graphs.union(new_graphs))
        return delta

    def _record_write(self, delta: QuadDelta) -> None:
        if not delta:  # such as an edit of a history; what is still unwritten belongs to a refused update
            self._store_ranks(())
            return
        self._index.invalidate(delta)
        if delta.created_graphs or delta.implicitly_created_graphs or delta.dropped_graphs:
            self._named_graphs -= delta.dropped_graphs
            self._named_graphs.update(filter(self._graphs.get, delta.created_graphs | delta.implicitly_created_graphs))
        # Validation writes the results of its queries without asking the reasoner, so those are not the last delta.
        if self._unwritten is not None and (self._unwritten.is_complete or not _changes_only_reports(delta)):
            self._store_ranks(self._commit_state())
        else:
            self._store_ranks(())

    def _store_ranks(self, changes: Sequence[RankChange]) -> None:
        if self._rank_cache is not None:
            self._rank_cache.record(changes, self._triple_count)

    def _commit_state(self) -> list[RankChange]:
        """Apply the unwritten change to the reasoner's state, and return how the ranks have changed."""
        assert self._unwritten is not None
        corrections, growth, reset_graphs, is_complete = self._unwritten
        self._unwritten = None
        self._triple_count += growth
        for name in reset_graphs:
            self._graphs.reset_state(name)
        for correction in corrections:
            for graphs in self._fixed_graphs:
                graphs.remember_ranks(correction.graph, correction.reranked)
            self._graphs.set_ranks(correction.graph, correction.reranked, correction.ranks)
        self._graphs.has_all_ranks |= is_complete
        resets = [RankChange(str(name), is_reset=True) for name in reset_graphs]
        return resets + [RankChange(each.graph_name, each.reranked, each.ranks) for each in corrections]


def _describe_clauses(rules: RuleSet) -> str:
    """Describe what the ranks depend on, besides the rules' meaning: the auxiliary predicates, and the strata."""
    clauses = [[each.head, each.atoms, each.negated_atoms, rules.strata.get(each)] for each in rules.clauses]
    return json.dumps([clauses, [rule.signature for rule in rules.rules]])


def _changes_only_reports(delta: QuadDelta) -> bool:
    for graph in chain(delta.list_changed_graphs(), delta.dropped_graphs):
        if (derived := parse_derived_graph(graph)) is None or derived.kind is not DerivedKind.REPORT:
            return False
    return True


def _list_predicates(atoms: Iterable[Atom]) -> set[object]:
    predicates = filterfalse(is_auxiliary, (atom.predicate for atom in atoms))
    return {predicate if is_variable(predicate) else parse_term(predicate) for predicate in predicates}
