"""The choice of the runs of a trigger that can be written as one update.

A trigger runs once for each solution, each time on the state that the previous run left. Writing several runs together
is an optimization of that. It gives the same result if no run can falsify the solution of a later one, or undo what an
earlier one wrote. Runs that are left out stay pending, unless the batch removes their solutions.

The analysis of the WHERE clause tells which solutions a changed quad can affect: those that agree with it on the key
variables of a pattern that it matches. Two refinements follow.

- A usual guard, `NOT EXISTS { ?alarm a :Alarm ; :of ?sensor }`, has a pattern without keys. But a *new* subject has
  only the quads of its run, so it affects only the solutions that agree with it in all patterns of that subject.
- Inferred quads cannot be attributed to one run, so a solution that they can affect must come first in its batch.
  Rules are monotonic, so the consequences of all insertions and those of all deletions cover every state in between.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from typing import Any

from pyoxigraph import NamedNode, Quad, Variable

from triplewire.broker.model import QuadDelta
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.protocol import Reasoner
from triplewire.broker.update.canonical import canonicalize_quads
from triplewire.broker.update.staged import PendingQuadChanges
from triplewire.spu.analysis.occurrence import AnalyzedTriplePattern

from .loops import is_term_stored
from .trigger_update import Run, TriggerUpdate


def choose_batch(update: TriggerUpdate, runs: Sequence[Run], store: EmbeddedStore) -> list[Run]:
    """Return the first run, and those of the others that can be written together with it.

    Raises:
        BrokerError: The consequences of the runs cannot be inferred.
    """
    analysis = update.analysis
    if (
        len(runs) == 1
        or analysis.is_affected_by_every_write
        or any(pattern.depends_on_graph_existence and not pattern.key_variables for pattern in analysis.triple_patterns)
    ):
        return [runs[0]]
    with store.store_lock:
        return _BatchChooser(update, runs, store).choose()


class _BatchChooser:
    """The state of one choice. Runs and their solutions are identified by their positions."""

    def __init__(self, update: TriggerUpdate, runs: Sequence[Run], store: EmbeddedStore) -> None:
        self._update = update
        self._runs = runs
        self._store = store
        self._deleted = [set(canonicalize_quads(run.deleted)) for run in runs]
        self._inserted = [set(canonicalize_quads(run.inserted)) for run in runs]
        self._run_counts_by_term = Counter(
            term for quads in self._inserted for term in {term for quad in quads for term in quad.triple}
        )
        self._solution_indexes: dict[Variable, dict[Any, set[int]]] = {}

    def choose(self) -> list[Run]:
        chosen: list[int] = []
        affected: set[int] = set()
        deleted: set[Quad] = set()
        inserted: set[Quad] = set()
        for number in range(len(self._runs)):
            if number in affected or self._deleted[number] & inserted or self._inserted[number] & deleted:
                continue
            chosen.append(number)
            affected |= self._find_affected_by_run(number)
            deleted |= self._deleted[number]
            inserted |= self._inserted[number]
        if self._store.reasoner is not None and len(chosen) > 1:
            affected = self._find_affected_by_inference(self._store.reasoner, deleted, inserted)
            chosen = [number for number in chosen if not number or number not in affected]
        return [self._runs[number] for number in chosen]

    def _find_affected_by_run(self, number: int) -> set[int]:
        affected = self._find_affected_by_quads(self._deleted[number])
        by_new_subject: dict[tuple[Any, Any], set[int]] = {}
        for pattern in self._update.analysis.triple_patterns:
            by_subject: defaultdict[Any, set[int]] = defaultdict(set)
            for quad in self._inserted[number]:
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
        probe = self._build_delta(deleted.intersection(matching), inserted.intersection(matching))
        if reasoner.add_consequences(probe) is not probe:  # the rules use or produce such quads
            return set(range(len(self._runs)))
        lost = reasoner.add_consequences(self._build_delta(deleted, ())).deleted
        gained = reasoner.add_consequences(self._build_delta((), inserted)).inserted
        return self._find_affected_by_quads({*lost, *gained} - deleted - inserted)

    def _build_delta(self, deleted: Iterable[Quad], inserted: Iterable[Quad]) -> QuadDelta:
        staged = PendingQuadChanges(self._store.view_asserted_quads())
        staged.delete(deleted)
        staged.insert(inserted)
        return staged.build_delta()

    def _find_affected_by_quads(self, quads: set[Quad]) -> set[int]:
        affected: set[int] = set()
        for pattern in self._update.analysis.triple_patterns:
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
        solutions = set(range(len(self._runs)))
        for variable in pattern.key_variables:
            index = self._index_solutions(variable)
            solutions &= index[bindings[variable]] | index[None]
        return solutions

    def _index_solutions(self, variable: Variable) -> dict[Any, set[int]]:
        if variable not in self._solution_indexes:
            index = self._solution_indexes[variable] = defaultdict(set)
            for number, run in enumerate(self._runs):
                index[run.solution.get(variable.value)].add(number)
        return self._solution_indexes[variable]

    def _is_new(self, subject: Any) -> bool:
        """Check whether only one run mentions a node, and the dataset does not."""
        return self._run_counts_by_term[subject] == 1 and not is_term_stored(subject, self._store.match_quads)
