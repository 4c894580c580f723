"""Explaining why a triple is inferred: the rules and triples that lead to it, down to asserted triples.

Theory of operation. Each inferred fact has a derivation from facts of lower ranks (`closure.py`). Following those gives
a proof without cycles, and visits nothing else. Among facts whose ranks are unknown, the prover searches backward,
breadth first, until the fact follows from what it has seen.

The auxiliary facts of paths and of VALUES are no triples. A proof shows the triples along a path in their place.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import PurePath
from typing import NamedTuple

from pyoxigraph import Quad

from triplewire.broker.model.derived_graphs import SourceGraph
from triplewire.broker.model.proofs import Pattern, Proof, ProofStep, Statement

from .clauses import Clause, Exists, select_atoms
from .expressions import TRUE
from .facts import UNBOUND, Fact, is_auxiliary, parse_term, to_fact
from .graphs import UNKNOWN_RANK, FactSource, StoredGraph, StoredGraphs, UnionGraph
from .index import RuleIndex
from .joins import Result, Row, Search
from .pending_graph import PendingGraph


class ProofOutdatedError(Exception):
    """The graph has changed during the search."""


class _Derivation(NamedTuple):
    """A solution of a clause, with the highest rank of its premises."""

    premise_rank: int
    premises: list[Fact]
    clause: Clause
    result: Result
    row: Row


class Prover:
    """The search for one proof in a graph. `count_steps` is called as work is done, and may raise to abort."""

    def __init__(
        self, index: RuleIndex, graphs: StoredGraphs, name: SourceGraph, count_steps: Callable[[int], None]
    ) -> None:
        self._select_joins = cache(index.select_joins)
        self._default = graphs.default
        self._graph = graphs.get(name) or StoredGraph(name, graphs)
        self._count_steps = count_steps
        self._chosen: dict[Fact, _Derivation] = {}

    def prove(self, quad: Quad) -> Proof:
        """Return why the graph has a triple. Raise `ProofOutdatedError` if the store and the ranks disagree."""
        goal = to_fact(quad)
        if goal not in self._graph:
            return Proof(is_present=False, steps=[])
        steps: dict[Fact, ProofStep] = {}
        unexplained = [goal]
        while unexplained:
            fact = unexplained.pop()
            if fact not in steps and self._get_rank(fact):
                derivation = self._choose_derivation(fact)
                premises = self._list_triples(derivation)
                steps[fact] = self._build_step(fact, premises, derivation)
                unexplained += reversed(premises)
        return Proof(is_present=True, steps=list(steps.values()))

    def _build_step(self, fact: Fact, premises: list[Fact], derivation: _Derivation) -> ProofStep:
        statements = list(map(self._to_statement, premises))
        location = PurePath(derivation.clause.location).name  # the broker's folders are not for its clients
        step = ProofStep(self._to_statement(fact), location, statements, absent=[], present=[])
        for test in derivation.clause.items:
            if isinstance(test, Exists):
                *arguments, truth = derivation.result.create_getter(test.terms)(derivation.row)
                patterns = step.present if truth == TRUE else step.absent
                patterns.append(_fill_in(test, arguments))
        return step

    def _view(self, graph: StoredGraph) -> FactSource:
        """Return what rules see in a graph."""
        return graph if graph is self._default else UnionGraph(graph, self._default)

    def _find_graph(self, fact: Fact) -> StoredGraph:
        return self._graph if self._graph is self._default or fact in self._graph else self._default

    def _get_rank(self, fact: Fact) -> int:
        return self._find_graph(fact).get_rank(fact)

    def _to_statement(self, fact: Fact) -> Statement:
        subject, predicate, object_ = map(parse_term, fact)
        return Statement(subject, predicate, object_, self._find_graph(fact).name)

    def _list_triples(self, derivation: _Derivation) -> list[Fact]:
        """Return the premises of a derivation, with the triples of a path in place of its auxiliary fact."""
        triples: dict[Fact, None] = {}
        remaining = derivation.premises[::-1]
        while remaining:
            fact = remaining.pop()
            if not is_auxiliary(fact[1]):
                triples[fact] = None
            elif self._get_rank(fact):  # otherwise it is a cell of VALUES
                step = self._choose_derivation(fact)
                selection_size = len(select_atoms(step.clause.items[: step.clause.selection_size]))
                remaining += reversed(step.premises[selection_size:])
        return list(triples)

    def _choose_derivation(self, fact: Fact) -> _Derivation:
        if fact not in self._chosen:
            graph = self._find_graph(fact)
            rank = graph.get_rank(fact)
            if rank == UNKNOWN_RANK:
                self._search_backward(fact, graph)
            else:
                for derivations in self._iter_derivations(fact, graph):
                    best = min(derivations, key=lambda derivation: derivation.premise_rank)
                    if best.premise_rank < rank:
                        self._chosen[fact] = best
                        break
        if fact not in self._chosen:
            raise ProofOutdatedError
        return self._chosen[fact]

    def _iter_derivations(self, fact: Fact, graph: StoredGraph) -> Iterator[list[_Derivation]]:
        """Yield the derivations of a fact in batches. In a named graph, the default graph's facts have the rank 0."""
        search = Search(PendingGraph(self._view(graph), self._count_steps), self._count_steps)
        for join in self._select_joins(fact[1]).backward:
            for result, rows in join.exact.solve([fact], search):
                getters = [result.create_getter(atom) for atom in join.clause.atoms]
                derivations = []
                for row in rows:
                    premises = [get_premise(row) for get_premise in getters]
                    premise_rank = max(map(graph.get_rank, premises), default=0)
                    derivations.append(_Derivation(premise_rank, premises, join.clause, result, row))
                yield derivations

    def _search_backward(self, goal: Fact, graph: StoredGraph) -> None:
        """Choose derivations for a fact of unknown rank, and for those of its premises whose ranks are unknown too."""
        # For each premise without a derivation: the derivations that wait for it, and all that each waits for.
        waiting: dict[Fact, list[tuple[Fact, _Derivation, set[Fact]]]] = defaultdict(list)
        queue, seen = deque([goal]), {goal}

        def accept(fact: Fact, derivation: _Derivation) -> None:
            ready = deque([(fact, derivation)])
            while ready:
                fact, derivation = ready.popleft()
                self._chosen.setdefault(fact, derivation)
                for other, other_derivation, open_premises in waiting.pop(fact, ()):
                    open_premises.remove(fact)
                    if not open_premises:
                        ready.append((other, other_derivation))

        while queue and goal not in self._chosen:
            fact = queue.popleft()
            for derivation in (each for batch in self._iter_derivations(fact, graph) for each in batch):
                if derivation.premise_rank > UNKNOWN_RANK:  # that premise is newer, and may rest on this fact
                    continue
                open_premises = {each for each in derivation.premises if graph.get_rank(each) == UNKNOWN_RANK}
                open_premises.difference_update([each for each in open_premises if each in self._chosen])
                if not open_premises:
                    accept(fact, derivation)
                    break
                for premise in open_premises:
                    waiting[premise].append((fact, derivation, open_premises))
                queue.extend(open_premises - seen)
                seen |= open_premises


def _fill_in(test: Exists, arguments: list[str]) -> Pattern:
    """Return the pattern of a test with the values that a solution gives its variables."""
    values = dict(zip(test.arguments, arguments, strict=True))
    pattern: Pattern = []
    for token in test.tokens:
        if values.get(token, UNBOUND) != UNBOUND:
            pattern.append(parse_term(values[token]))
        elif token.startswith("<") and token.endswith(">"):
            pattern.append(parse_term(token))
        else:
            pattern.append(token.partition("/")[0] if token in values else token)
    return pattern
