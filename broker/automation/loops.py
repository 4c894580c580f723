"""The detection of triggers that cause themselves forever.

Every solution has a *chain*: the triggers whose runs have led to it. A trigger that is in the chain of its own solution
may be in a loop, but it may also be working off a backlog one item at a time. So the chain counts only the runs since
the trigger last made *progress*, and a solution is stopped when that count reaches `max_depth`.

Progress is something of which there is a finite supply:

- A combination of terms that the trigger has not yet run for in this chain. Terms that the chain itself has made up,
  such as a counter's values and new blank nodes, are left out of the combination.
- For a known combination, a made-up time that is later than before, but still in the past. That is a trigger which
  catches up a due time.

Nothing is recorded until a trigger causes itself, so other runs cost nothing here.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad

from triplewire.broker.model import QuadMatcher, Row, Term
from triplewire.broker.values.namespaces import SHACL
from triplewire.spu.deadlines import NS_PER_SECOND, now_comparison_deadlines

# Forgetting more entries than this only delays the detection of a loop.
_MAX_REMEMBERED_ENTRIES = 200_000
# A more recent time may be the NOW() of the previous run.
_MIN_AGE_OF_PAST_NS = NS_PER_SECOND
_MESSAGE = NamedNode(f"{SHACL}resultMessage")  # each validation result has one


class _Measure(NamedTuple):
    """A solution without its made-up terms, and the sum of the past times among those."""

    combination: Row
    time_sum_ns: int


@dataclass(slots=True)
class _Cycle:
    """The record of a trigger's runs since the trigger first caused itself, shared by all branches of a chain."""

    is_loop: bool = False
    made_up_terms: set[Term] = field(default_factory=set)
    time_sums_by_combination: dict[Row, int] = field(default_factory=dict)

    def measure(self, row: Row, match_quads: QuadMatcher, now_ns: int) -> _Measure:
        combination: list[Term | None] = []
        time_sum_ns = 0
        for term in row:
            if term is None or (term not in self.made_up_terms and is_term_stored(term, match_quads)):
                combination.append(term)
            else:
                combination.append(None)
                time_ns = min(now_comparison_deadlines(term, (0,)), default=now_ns)
                time_sum_ns += time_ns if time_ns < now_ns - _MIN_AGE_OF_PAST_NS else 0
        return _Measure(tuple(combination), time_sum_ns)

    def is_progress(self, measure: _Measure) -> bool:
        earlier_ns = self.time_sums_by_combination.get(measure.combination)
        return earlier_ns is None or measure.time_sum_ns > earlier_ns

    def record_runs(self, measures: Iterable[_Measure]) -> bool:
        """Remember the solutions that are about to run, and return whether any of them is progress."""
        progress = dict(measure for measure in measures if self.is_progress(measure))
        if progress and len(self.made_up_terms) + len(self.time_sums_by_combination) > _MAX_REMEMBERED_ENTRIES:
            self.made_up_terms.clear()
            self.time_sums_by_combination.clear()
        self.time_sums_by_combination |= progress
        return bool(progress)


class _Link(NamedTuple):
    """A trigger's part in a chain: its runs since the last progress, and a retention policy that undid the last one."""

    depth: int = 0
    cycle: _Cycle | None = None
    undone_by: str = ""


@dataclass(frozen=True, slots=True, eq=False)
class TriggerChain:
    """The triggers whose runs have caused one another, starting after a client's update or a clock tick.

    Triggers and policies are named by their sections, such as `triggers.count`.
    """

    _links: Mapping[str, _Link] = field(default_factory=dict)  # in the order of each trigger's latest run
    # The subscriber IDs of the triggers that have run since an update. None after time or a cycle has had a part.
    _awaited_ids: frozenset[str] | None = frozenset()

    @property
    def may_be_endless(self) -> bool:
        """Whether time or a cycle has had a part in this chain."""
        return self._awaited_ids is None

    def is_awaited_for(self, subscriber_id: str) -> bool:
        """Check whether updates wait for the solutions that this chain brings a trigger, however many there are."""
        return self._awaited_ids is not None and subscriber_id not in self._awaited_ids

    def find_looping_rows(
        self, name: str, max_depth: int, rows: list[Row], match_quads: QuadMatcher, now_ns: int
    ) -> list[Row]:
        """Return those of the solutions for which the trigger `name` must not run, because it is in a loop."""
        link = self._links.get(name)
        if link is None or link.cycle is None or not (link.cycle.is_loop or link.undone_by or link.depth >= max_depth):
            return []
        looping = [row for row in rows if not link.cycle.is_progress(link.cycle.measure(row, match_quads, now_ns))]
        # Otherwise each branch of a loop that doubles its solutions would have to reach the limit by itself.
        link.cycle.is_loop |= bool(looping)
        return looping

    def describe_loop(self, name: str, max_depth: int) -> str:
        """Say why the trigger `name` is stopped for some solutions, and name the other triggers of its loop."""
        if policy := self._links[name].undone_by:
            return f"it writes times that {policy} deletes at once, which makes it run again"
        names = list(self._links)
        others = ", ".join(names[names.index(name) + 1 :])
        route = f" through {others}" if others else ""
        setting = f" ({name}.max_depth)" if name.startswith("triggers.") else ""
        return f"it caused itself{route} {max_depth} times in a row without progress{setting}"

    def add_runs(
        self, name: str, rows: list[Row], inserted: Iterable[Quad], match_quads: QuadMatcher, now_ns: int
    ) -> TriggerChain:
        """Return the chain for the effects of runs that are about to insert these quads."""
        links = dict(self._links)
        link = links.pop(name, None)
        if link is None:
            link = _Link(1)
        else:
            cycle = link.cycle or _Cycle()
            has_progress = cycle.record_runs(cycle.measure(row, match_quads, now_ns) for row in rows)
            link = _Link(1 if has_progress else link.depth + 1, cycle)
        links[name] = link
        if cycles := [link.cycle for link in links.values() if link.cycle is not None]:
            terms: set[Any] = {term for quad in inserted for term in quad} - {DefaultGraph()}
            made_up = [term for term in terms if not is_term_stored(term, match_quads)]
            for cycle in cycles:
                cycle.made_up_terms.update(made_up)
        return TriggerChain(links, self._awaited_ids)

    def add_subscriber(self, subscriber_id: str) -> TriggerChain:
        """Return the chain after a trigger's runs. Unlike `add_runs`, this tells the transitions of a rule apart."""
        if self._awaited_ids is None or subscriber_id in self._awaited_ids:
            return TriggerChain(self._links, None)
        return TriggerChain(self._links, self._awaited_ids | {subscriber_id})

    def await_like(self, origin: TriggerChain) -> TriggerChain:
        """Return a chain with the same runs, whose solutions updates wait for as if `origin` had brought them."""
        return TriggerChain(self._links, origin._awaited_ids)

    def record_results(self, inserted: Iterable[Quad]) -> None:
        """Count the validation results that this chain has caused, and their messages, among its made-up terms."""
        if cycles := [link.cycle for link in self._links.values() if link.cycle is not None]:
            terms = [term for quad in inserted if quad.predicate == _MESSAGE for term in (quad.subject, quad.object)]
            for cycle in cycles:
                cycle.made_up_terms.update(terms)

    def add_expiry(self, policy: str) -> TriggerChain:
        """Return the chain for a policy's deletion of the expired times that this chain has written."""
        links = {name: link._replace(undone_by=policy) for name, link in self._links.items()}
        return TriggerChain(links, None)

    def add_tick(self) -> TriggerChain:
        """Return the chain for the solutions that come when a time which this chain has written is due."""
        return TriggerChain(self._links, None)

    def __or__(self, other: TriggerChain) -> TriggerChain:
        links = {**self._links, **other._links}
        if self._awaited_ids is None or other._awaited_ids is None:
            return TriggerChain(links, None)
        return TriggerChain(links, self._awaited_ids | other._awaited_ids)


NO_CHAIN = TriggerChain()
CLOCK_CHAIN = NO_CHAIN.add_tick()


def is_term_stored(term: Any, match_quads: QuadMatcher) -> bool:
    """Check whether any quad of the dataset has a term, in any position."""
    patterns: list[Any] = [(None, None, term, None)]
    if isinstance(term, NamedNode | BlankNode):
        patterns += [(term, None, None, None), (None, None, None, term)]
    if isinstance(term, NamedNode):
        patterns.append((None, term, None, None))
    return any(True for pattern in patterns for _ in match_quads(*pattern))
