"""The choice of the runs of a trigger that can be written as one update.

A trigger runs once for each solution, each time on the state that the previous run left. Writing several runs together
is an optimization of that. It gives the same result if no run can falsify the solution of a later one, or undo what an
earlier one wrote. Runs that are left out stay pending, unless the batch removes their solutions.

The analysis of the WHERE clause tells which solutions a changed quad can affect: those that agree with it on the key
variables of a pattern that it matches. Three refinements follow.

- A usual guard, `NOT EXISTS { ?alarm a :Alarm ; :of ?sensor }`, has a pattern without keys. But a *new* subject has
  only the quads of its run, so it affects only the solutions that agree with it in all patterns of that subject.
- Each run of a counter replaces the solutions of all other waiting events, so single runs would take quadratic time. If
  earlier runs have changed only a solution's *accumulators* (`variables.py`), its run is rebuilt with their values.
- Inferred quads cannot be attributed to one run, so a solution that they can affect must come first in its batch.
  Rules are monotonic, so the consequences of all insertions and those of all deletions cover every state in between.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Sequence
from itertools import takewhile
from typing import Any, NamedTuple, TypeAlias

from pyoxigraph import BlankNode, NamedNode, Quad, Variable

from triplewire.broker.model import QuadDelta, Term
from triplewire.broker.model.derived_graphs import DerivedKind, is_derived_graph, parse_derived_graph
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.protocol import Reasoner
from triplewire.broker.update.canonical import canonicalize_quads
from triplewire.broker.update.plan import Solution
from triplewire.broker.update.staged import PendingQuadChanges
from triplewire.broker.values.namespaces import SHACL
from triplewire.spu.analysis.occurrence import AnalyzedTriplePattern

from .loops import is_term_stored
from .trigger_update import Run, TriggerUpdate

_Property: TypeAlias = tuple[Any, Any, Any]  # a subject, a predicate and a graph


class Batch(NamedTuple):
    """Consecutive runs of a trigger, and their net effect: the quads to delete, and those to insert afterwards."""

    runs: list[Run]
    deleted: Collection[Quad]
    inserted: Collection[Quad]


def choose_batch(update: TriggerUpdate, runs: Sequence[Run], store: EmbeddedStore, now_ns: int) -> Batch:
    """Return the first run, and those of the others that can be written together with it.

    Raises:
        BrokerError: A run has an illegal term, or the consequences of the runs cannot be inferred.
    """
    analysis = update.analysis
    if (
        len(runs) == 1
        or analysis.is_affected_by_every_write
        or any(pattern.depends_on_graph_existence and not pattern.key_variables for pattern in analysis.triple_patterns)
        or (store.derivers.validator is not None and any(map(can_match_report, analysis.triple_patterns)))
    ):
        return Batch([runs[0]], runs[0].deleted, runs[0].inserted)
    with store.store_lock:
        return _BatchChooser(update, runs, store, now_ns).choose()


def list_remaining_runs(update: TriggerUpdate, batch: Batch, store: EmbeddedStore) -> list[Run]:
    """Return the runs of a batch whose solutions may still hold after its write.

    Raises:
        BrokerError: A run has an illegal term, or the consequences of the runs cannot be inferred.
    """
    inserted = set(canonicalize_quads(batch.inserted))
    runs = [
        run
        for run in map(_canonicalize_run, batch.runs)
        if not update.conditions.is_broken_by_insertion(run.solution, inserted.intersection(run.inserted))
    ]
    if not runs or not batch.deleted:
        return runs
    lost: Collection[Quad] = set(canonicalize_quads(batch.deleted)) - inserted
    if (reasoner := store.derivers.reasoner) is not None:  # a deleted triple stays if it can be inferred
        with store.store_lock:
            lost = reasoner.add_consequences(_build_delta(store, batch.deleted, inserted)).deleted
    else:
        lost = {quad for quad in lost if not is_derived_graph(quad.graph_name)}
    return [run for run in runs if not update.conditions.is_broken_by_deletion(run.solution, run.deleted, lost)]


def _build_delta(store: EmbeddedStore, deleted: Iterable[Quad], inserted: Iterable[Quad]) -> QuadDelta:
    staged = PendingQuadChanges(store.derivers.view_asserted_quads())
    staged.delete(deleted)
    staged.insert(inserted)
    return staged.build_delta()


def can_match_report(pattern: AnalyzedTriplePattern) -> bool:
    """Return whether a pattern is meant for a validation report, which any run can change."""
    graphs = pattern.graphs.named_graphs
    if graphs is not None:
        return any(derived.kind is DerivedKind.REPORT for derived in filter(None, map(parse_derived_graph, graphs)))
    return not isinstance(pattern.predicate, NamedNode) or any(
        isinstance(term, NamedNode) and term.value.startswith(SHACL) for term in (pattern.predicate, pattern.object)
    )


class _BatchChooser:
    """The state of one choice. Runs and their solutions are identified by their positions."""

    def __init__(self, update: TriggerUpdate, runs: Sequence[Run], store: EmbeddedStore, now_ns: int) -> None:
        self._update = update
        self._runs = [_canonicalize_run(run) for run in runs]
        self._store = store
        self._now_ns = now_ns
        self._run_counts_by_term = Counter(
            term for run in self._runs for term in {term for quad in run.inserted for term in quad.triple}
        )
        accumulator_patterns = update.accumulators.values()
        self._other_patterns = [
            pattern for pattern in update.analysis.triple_patterns if pattern not in accumulator_patterns
        ]
        # The values of the accumulators' properties after the chosen runs, if those have written them.
        self._written_values: dict[_Property, set[Term]] = {}
        self._multivalued_properties: set[_Property] = set()
        self._solution_indexes: dict[Variable, dict[Any, set[int]]] = {}

    def choose(self) -> Batch:
        chosen: dict[int, Run] = {}
        affected: set[int] = set()
        deleted: set[Quad] = set()
        inserted: set[Quad] = set()
        for number, candidate in enumerate(self._runs):
            run = None if number in affected else self._apply_accumulators(candidate)
            if run is None:
                continue
            undone = inserted.intersection(run.deleted) | deleted.intersection(run.inserted)
            if all(map(self._is_accumulator_quad, undone)):
                chosen[number] = run
                affected |= self._find_affected_by_run(run)
                self._record_accumulators(run)
                deleted.update(run.deleted)
                inserted.update(run.inserted)
        if self._store.derivers.reasoner is not None and len(chosen) > 1:
            affected = self._find_affected_by_inference(self._store.derivers.reasoner, deleted, inserted)
            # A rebuilt run relies on all runs before it.
            select = takewhile if self._written_values else filter
            chosen = {number: chosen[number] for number in select(lambda n: not n or n not in affected, chosen)}
        return _combine_runs(list(chosen.values()))

    # --- accumulators -------------------------------------------------------------------------------------------

    def _apply_accumulators(self, run: Run) -> Run | None:
        """Return the run for the values that the chosen runs have left, or None if its solution is not certain."""
        properties = {
            name: _locate_property(pattern, run.solution) for name, pattern in self._update.accumulators.items()
        }
        if self._written_values.keys().isdisjoint(properties.values()):
            return run
        quads: dict[str, Quad] = {}
        for name, property_ in properties.items():
            values = self._find_values(property_)
            if len(values) != 1 or property_ in self._multivalued_properties:
                return None
            subject, predicate, graph = property_
            quads[name] = Quad(subject, predicate, next(iter(values)), graph)
        values_by_name = {name: quad.object for name, quad in quads.items()}
        run = _canonicalize_run(self._update.rebuild_run(run.solution, values_by_name, self._now_ns))
        # If the rebuilt solution remained, the subscription would report it as new.
        return run if any(quad in run.deleted and quad not in run.inserted for quad in quads.values()) else None

    def _record_accumulators(self, run: Run) -> None:
        for quads, change in ((run.deleted, set.discard), (run.inserted, set.add)):
            for quad in filter(self._is_accumulator_quad, quads):
                property_ = (quad.subject, quad.predicate, quad.graph_name)
                values = self._written_values[property_] = self._find_values(property_)
                change(values, quad.object)

    def _find_values(self, property_: _Property) -> set[Term]:
        if property_ in self._written_values:
            return self._written_values[property_]
        subject, predicate, graph = property_
        if not isinstance(subject, NamedNode | BlankNode):
            return set()
        values = {quad.object for quad in self._store.match_quads(subject, predicate, None, graph)}
        if len(values) > 1:  # the solution with another value may be done already
            self._multivalued_properties.add(property_)
        return values

    def _is_accumulator_quad(self, quad: Quad) -> bool:
        return any(pattern.match_quad(quad) is not None for pattern in self._update.accumulators.values())

    # --- affected solutions -------------------------------------------------------------------------------------

    def _find_affected_by_run(self, run: Run) -> set[int]:
        """Return the solutions that a run can affect in other ways than through their accumulators."""
        affected = self._find_affected_by_quads(run.deleted, self._other_patterns)
        by_new_subject: dict[tuple[Any, Any], set[int]] = {}
        for pattern in self._other_patterns:
            by_subject: defaultdict[Any, set[int]] = defaultdict(set)
            for quad in run.inserted:
                if (solutions := self._find_affected_through(pattern, quad)) is not None:
                    by_subject[quad.subject] |= solutions
            for subject, solutions in by_subject.items():
                if pattern.subject in self._update.star_variables and self._is_new(subject):
                    key = (pattern.subject, subject)
                    by_new_subject[key] = by_new_subject.get(key, solutions) & solutions
                else:
                    affected |= solutions
        return affected.union(*by_new_subject.values())

    def _find_affected_by_inference(self, reasoner: Reasoner, deleted: set[Quad], inserted: set[Quad]) -> set[int]:
        # A quad that one run writes can also follow from the other runs, and is then not among the consequences.
        patterns = self._update.analysis.triple_patterns
        matching = [
            quad
            for quad in deleted | inserted
            if any(pattern.match_quad(quad) is not None for pattern in patterns) and not self._is_new(quad.subject)
        ]
        if reasoner.has_negation:  # some of the runs can then have consequences that neither all nor none of them have
            matching = [*deleted, *inserted]
        probe = _build_delta(self._store, deleted.intersection(matching), inserted.intersection(matching))
        if reasoner.add_consequences(probe) is not probe:  # the rules use or produce such quads
            return set(range(len(self._runs)))
        changed: set[Quad] = set()
        for change in (_build_delta(self._store, deleted, ()), _build_delta(self._store, (), inserted)):
            # A named graph gains an inferred triple that the default graph loses, and the reverse.
            delta = reasoner.add_consequences(change)
            changed.update(delta.deleted, delta.inserted)
        return self._find_affected_by_quads(changed - deleted - inserted, patterns)

    def _find_affected_by_quads(self, quads: Collection[Quad], patterns: Iterable[AnalyzedTriplePattern]) -> set[int]:
        affected: set[int] = set()
        for pattern in patterns:
            for quad in quads:
                affected.update(self._find_affected_through(pattern, quad) or ())
        return affected

    def _find_affected_through(self, pattern: AnalyzedTriplePattern, quad: Quad) -> set[int] | None:
        """Return the solutions that a changed quad can affect through a pattern, or None if it does not match."""
        bindings = pattern.match_quad(quad)
        if bindings is None:
            if not pattern.depends_on_graph_existence or not isinstance(quad.graph_name, NamedNode):
                return None
            if (bindings := pattern.match_created_or_dropped_graph(quad.graph_name)) is None:
                return None
        agreeing: list[set[int]] = []
        for variable in pattern.key_variables:
            index = self._index_solutions(variable)
            agreeing.append(index[bindings[variable]] | index[None] if index[None] else index[bindings[variable]])
        return set.intersection(*sorted(agreeing, key=len)) if agreeing else set(range(len(self._runs)))

    def _index_solutions(self, variable: Variable) -> dict[Any, set[int]]:
        if variable not in self._solution_indexes:
            index = self._solution_indexes[variable] = defaultdict(set)
            for number, run in enumerate(self._runs):
                index[run.solution.get(variable.value)].add(number)
        return self._solution_indexes[variable]

    def _is_new(self, subject: Any) -> bool:
        """Check whether only one run mentions a node, and the dataset does not."""
        return self._run_counts_by_term[subject] == 1 and not is_term_stored(subject, self._store.match_quads)


def _canonicalize_run(run: Run) -> Run:
    return run._replace(deleted=canonicalize_quads(run.deleted), inserted=canonicalize_quads(run.inserted))


def _locate_property(pattern: AnalyzedTriplePattern, solution: Solution) -> _Property:
    subject = solution[pattern.subject.value] if isinstance(pattern.subject, Variable) else pattern.subject
    return subject, pattern.predicate, pattern.graphs.single_graph


def _combine_runs(runs: list[Run]) -> Batch:
    inserted: set[Quad] = set()
    for run in runs:
        inserted.difference_update(run.deleted)
        inserted.update(run.inserted)
    return Batch(runs, {quad for run in runs for quad in run.deleted}, inserted)
