"""Explaining why a triple is inferred: the rules and triples that lead to it, down to asserted triples.

Theory of operation. Each inferred fact has a derivation from facts of lower ranks (`closure.py`). Following those gives
a proof without cycles, and visits nothing else. Among facts whose ranks are unknown, the prover searches backward,
breadth first, until the fact follows from what it has seen.

Auxiliary facts are no triples. In their place, a proof shows the triples along a path, or those of a total's members.

A proof can be as long as the dataset, so it is cut after `MAX_PROOF_TRIPLES`. The search reads the graphs of one moment
(`fixed_graphs.py`).
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterator
from functools import cache
from pathlib import PurePath
from typing import NamedTuple

from pyoxigraph import Quad

from triplewire.broker.errors import Overloaded
from triplewire.broker.model.proofs import Pattern, Proof, ProofStep, Statement

from .clauses import Clause, Exists, select_atoms
from .expressions import TRUE
from .facts import UNBOUND, Fact, is_auxiliary, parse_term, to_fact
from .fixed_graphs import FixedGraph, FixedGraphs
from .graphs import UNKNOWN_RANK, FactSource, UnionGraph
from .index import RuleIndex
from .joins import Result, Row, Search
from .pending_graph import PendingGraph
from .proof_pacing import ProofPacer

MAX_PROOF_TRIPLES = 10_000
_CHARS_PER_TRIPLE = 1000  # a longer triple counts as several


class _Derivation(NamedTuple):
    """A solution of a clause, with the highest rank of its premises."""

    premise_rank: int
    premises: list[Fact]
    clause: Clause
    result: Result
    row: Row


class Prover:
    """The search for one proof in a graph. The `pacer` may raise to abort it."""

    def __init__(self, index: RuleIndex, graphs: FixedGraphs, pacer: ProofPacer) -> None:
        self._select_joins = cache(index.select_joins)
        self._totals = {predicate: index.totals[total] for predicate, total in index.totals_by_predicate.items()}
        self._default = graphs.default
        self._graph = graphs.graph
        self._graphs = graphs
        self._pacer = pacer
        self._chosen: dict[Fact, _Derivation] = {}
        self._remaining_triples = MAX_PROOF_TRIPLES

    def prove(self, quad: Quad) -> Proof:
        """Return why the graph has a triple."""
        goal = to_fact(quad)
        if goal not in self._graph:
            return Proof(is_present=False, steps=[])
        steps: dict[Fact, ProofStep] = {}
        unexplained = [goal]
        while unexplained and self._remaining_triples > 0:
            fact = unexplained.pop()
            if fact not in steps and self._get_rank(fact):
                premises, derivations, is_cut = self._list_triples(fact)
                self._count_triple(fact)
                steps[fact] = self._build_step(fact, premises, derivations)._replace(is_cut=is_cut)
                unexplained += reversed(premises)
        omitted = [fact for fact in dict.fromkeys(reversed(unexplained)) if fact not in steps and self._get_rank(fact)]
        return Proof(is_present=True, steps=list(steps.values()), omitted=tuple(map(self._to_statement, omitted)))

    def _count_triple(self, fact: Fact) -> None:
        self._remaining_triples -= 1 + sum(map(len, fact)) // _CHARS_PER_TRIPLE

    def _build_step(self, fact: Fact, premises: list[Fact], derivations: list[_Derivation]) -> ProofStep:
        statements = list(map(self._to_statement, premises))
        step = ProofStep(self._to_statement(fact), _locate_rule(derivations[0]), statements, absent=[], present=[])
        tests = {
            (id(test), derivation.result.create_getter(test.terms)(derivation.row)): test
            for derivation in derivations
            for test in derivation.clause.items
            if isinstance(test, Exists) and test.tokens
        }
        for (_, (*arguments, truth)), test in tests.items():
            patterns = step.present if truth == TRUE else step.absent
            patterns.append(_fill_in(test, arguments))
        return step

    def _view(self, graph: FixedGraph) -> FactSource:
        """Return what rules see in a graph."""
        return graph if graph is self._default else UnionGraph(graph, self._default)

    def _find_graph(self, fact: Fact) -> FixedGraph:
        return self._graph if self._graph is self._default or fact in self._graph else self._default

    def _get_rank(self, fact: Fact) -> int:
        return self._find_graph(fact).get_rank(fact)

    def _to_statement(self, fact: Fact) -> Statement:
        subject, predicate, object_ = map(parse_term, fact)
        return Statement(subject, predicate, object_, self._find_graph(fact).name)

    def _list_triples(self, conclusion: Fact) -> tuple[list[Fact], list[_Derivation], bool]:
        """Return the premises of a fact, with the triples that an auxiliary fact rests on in its place.

        The second result has the derivations of all those facts. The third says whether any triples are left out.
        """
        triples: dict[Fact, None] = {}
        derivations = [self._choose_derivation(conclusion)]
        is_cut = False
        remaining: list[tuple[Fact, FixedGraph]] = []  # each with the graph in which it was matched
        expanded: set[object] = set()

        def count_premises(derivation: _Derivation) -> list[Fact]:
            # They count at once, because the triples of a path may all wait until its other end is reached.
            selection_size = len(select_atoms(derivation.clause.items[: derivation.clause.selection_size]))
            for premise in derivation.premises[selection_size:]:
                if not is_auxiliary(premise[1]):
                    self._count_triple(premise)
            return derivation.premises[selection_size:]

        remaining += [(premise, self._find_graph(conclusion)) for premise in count_premises(derivations[0])[::-1]]
        while remaining:
            fact, graph = remaining.pop()
            total = self._totals.get(fact[1])
            key = fact if total is None else (total, fact[0], graph)  # all facts of a group have the same members
            if not is_auxiliary(fact[1]):
                triples[fact] = None
            elif key not in expanded and self._get_rank(fact):  # a cell of VALUES has no rank
                expanded.add(key)
                graph = self._find_graph(fact) if total is None else graph
                premises = []
                for derivation in self._iter_reasons(fact, graph):
                    if self._remaining_triples <= 0:
                        is_cut = True
                        break
                    derivations.append(derivation)
                    premises += count_premises(derivation)
                remaining += [(premise, graph) for premise in reversed(premises)]
        return list(triples), derivations, is_cut

    def _iter_reasons(self, fact: Fact, graph: FixedGraph) -> Iterator[_Derivation]:
        """Yield one derivation of an auxiliary fact, or each member of a total's group."""
        if (total := self._totals.get(fact[1])) is None:
            yield self._choose_derivation(fact)
            return
        for member in sorted(total.list_members(fact[0], self._create_search(graph))):
            yield next(self._iter_derivations(member, graph))[0]

    def _create_search(self, graph: FixedGraph) -> Search:
        count_steps = self._pacer.count_steps
        count_steps(1)
        return Search(PendingGraph(self._view(graph), count_steps), graph.get_rank, count_steps)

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
        if fact not in self._chosen:  # a new writer on Kafka has yet to recompute the inferred triples
            raise Overloaded("the inferred triples do not agree with the rules yet; ask again later")
        return self._chosen[fact]

    def _iter_derivations(self, fact: Fact, graph: FixedGraph) -> Iterator[list[_Derivation]]:
        """Yield the derivations of a fact in batches. In a named graph, the default graph's facts have the rank 0."""
        search = self._create_search(graph)
        for join in self._select_joins(fact[1]).backward:
            for result, rows in join.exact.solve([fact], search):
                getters = [result.create_getter(atom) for atom in join.clause.atoms]
                derivations = []
                for row in rows:
                    premises = [get_premise(row) for get_premise in getters]
                    premise_rank = max(map(graph.get_rank, result.list_premises(row)), default=0)
                    derivations.append(_Derivation(premise_rank, premises, join.clause, result, row))
                yield derivations

    def _search_backward(self, goal: Fact, graph: FixedGraph) -> None:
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
                self._graphs.count_entries(1 + len(open_premises))
                for premise in open_premises:
                    waiting[premise].append((fact, derivation, open_premises))
                queue.extend(open_premises - seen)
                seen |= open_premises


def _locate_rule(derivation: _Derivation) -> str:
    """Return the location of a derivation's rule without the broker's folders, which are not for its clients."""
    location = derivation.clause.location
    if (origins := derivation.clause.origins) is not None:
        location = origins.locations[derivation.result.create_getter(origins.terms)(derivation.row)]
    path, bracket, shape_iri = location.partition("<")
    return PurePath(path).name + bracket + shape_iri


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
