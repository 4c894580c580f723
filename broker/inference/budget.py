"""The limits on the inference for one update."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import NoReturn

from triplewire.broker.errors import RequestTooLarge
from triplewire.broker.store.computation import STEPS_PER_CHECKPOINT

from .clauses import Clause
from .facts import Fact, is_storable

# A computed text counts as one more triple for this many characters, so that ever longer texts end at the limit too.
_COMPUTED_CHARS_PER_TRIPLE = 500


class Budget:
    """The limits that the computations for one update share.

    Args:
        max_triples: The number of newly inferred triples, and of all auxiliary facts, above which `RequestTooLarge`
            is raised.
        checkpoint: Called at intervals with the current location. It may raise to end the computation.

    Attributes:
        clause: The clause that is being applied.
        graph_location: Text that follows its location in errors, to name the graph.
        may_name_resources: Whether errors may name the resources of that graph.
        counts_generalized: Whether generalized triples count toward `max_triples`.
        pair_count: The number of auxiliary facts in all graphs. It is a total, and not one update's
            growth, because each start must find them all again.
    """

    def __init__(self, max_triples: int, checkpoint: Callable[[str], None]) -> None:
        self.clause: Clause | None = None
        self.graph_location = ""
        self.may_name_resources = False
        self.counts_generalized = True
        self.step_count = self.pair_count = 0
        self._max_triples = max_triples
        self._checkpoint = checkpoint
        self._next_checkpoint = STEPS_PER_CHECKPOINT
        self._triple_count = 0

    def count_steps(self, count: int) -> None:
        """Count some units of work."""
        self.step_count += count
        while self.step_count >= self._next_checkpoint:
            self._next_checkpoint += STEPS_PER_CHECKPOINT
            self._checkpoint(self._location)

    @property
    def _location(self) -> str:
        return "" if self.clause is None else self.clause.location + self.graph_location

    def count_pairs(self, count: int) -> None:
        """Count new auxiliary facts."""
        self.pair_count += count
        if self.pair_count > self._max_triples:
            raise RequestTooLarge(
                f"the rules would keep more than {self._max_triples} pairs of paths, members of totals and other steps "
                f"in memory (inference.max_triples), the last for the rule at {self._location}; if it has a path, "
                "write that from the end that has fewer values: nothing has changed"
            )

    def count_triples(self, facts: Collection[Fact]) -> None:
        """Count newly inferred triples."""
        self._triple_count += len(facts) if self.counts_generalized else sum(is_storable(fact[1]) for fact in facts)
        if self.clause is not None and self.clause.computes_terms:
            self._triple_count += sum(sum(map(len, fact)) // _COMPUTED_CHARS_PER_TRIPLE for fact in facts)
        if self._triple_count > self._max_triples:
            self.refuse_triples()

    @property
    def remaining_triples(self) -> int:
        """The number of triples that may still be inferred."""
        return self._max_triples - self._triple_count

    def refuse_triples(self) -> NoReturn:
        """Raise the error for too many inferred triples."""
        raise RequestTooLarge(
            f"more than {self._max_triples} triples would be inferred (inference.max_triples), "
            f"the last by the rule at {self._location}: nothing has changed"
        )
