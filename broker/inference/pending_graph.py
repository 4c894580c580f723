"""A graph with changes that are not written yet.

A lookup in the store costs as much as reading several triples in a row, and far more than a lookup in memory. So once a
computation has looked up a predicate many times for its size, it reads all triples of that predicate. It also
keeps them if a join has read them all. A small change never reads much, and a large one costs little more than reading
the triples that rules use.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from itertools import chain, filterfalse
from operator import itemgetter

from triplewire.broker.journal.line_sets import split_into_batches

from .facts import AUXILIARY_PREFIX, Fact, FactSet, Lookup, Relation, is_legal, is_resource
from .graphs import FactSource

_MIN_LOOKUPS_TO_READ_PREDICATE = 500
_MIN_COUNTED_LOOKUPS = 8  # of a variable predicate
_FACTS_READ_PER_LOOKUP = 2
_ATTEMPT_GROWTH_FACTOR = 2


class PendingGraph:
    """The facts of `base`, with some added and removed. No lookup may be in progress while the graph changes.

    `count_steps` is called with the number of facts in each bulk read. It may raise to abort the computation.

    Attributes:
        added: Facts that `base` does not have.
        removed: Facts of `base` that are hidden.
    """

    def __init__(self, base: FactSource, count_steps: Callable[[int], None]) -> None:
        self.added = FactSet()
        self.removed: set[Fact] = set()
        self._base = base
        self._count_steps = count_steps
        self._whole_relations: dict[str, Relation] = {}  # with the changes
        self._lookup_counts: Counter[str] = Counter()
        self._counts_for_next_attempt: dict[str, int] = {}

    def __contains__(self, fact: Fact) -> bool:
        if (relation := self._whole_relations.get(fact[1])) is not None:
            return fact in relation.facts
        return fact in self.added or (fact not in self.removed and fact in self._base)

    def add(self, predicate: str, facts: Collection[Fact]) -> None:
        """Add facts of one predicate that the graph does not contain."""
        if (relation := self._whole_relations.get(predicate)) is not None:
            relation.add(facts)
        # `base` still has a fact that was removed, so `added` must not get a second copy.
        if self.removed and (returned := self.removed.intersection(facts)):
            self.removed -= returned
            facts = [fact for fact in facts if fact not in returned]
        self.added.add(predicate, facts)

    def remove(self, predicate: str, facts: Collection[Fact]) -> None:
        """Remove facts of one predicate that the graph contains."""
        if (relation := self._whole_relations.get(predicate)) is not None:
            relation.discard(facts)
        new_facts = [fact for fact in facts if fact in self.added]
        self.added.discard(predicate, new_facts)
        self.removed.update(set(facts).difference(new_facts))

    def select_missing(self, predicate: str | None, facts: Iterable[Fact]) -> list[Fact]:
        """Return the legal facts that the graph does not contain, among some that have one `predicate`, or any."""
        if predicate is not None and (relation := self._whole_relations.get(predicate)) is not None:
            return list(filter(is_legal, filterfalse(relation.facts.__contains__, facts)))
        facts = list(filter(is_legal, filterfalse(self.added.__contains__, facts)))
        relation = self._prepare_lookups(predicate, facts) if facts else None
        present = self if relation is None else relation.facts
        return list(filterfalse(present.__contains__, facts))

    def has_no_match(self, lookup: Lookup) -> bool:
        """Return whether it is quick to tell that no fact matches a lookup."""
        facts = self.find(lookup, 1)
        return facts is not None and not facts

    def find(self, lookup: Lookup, limit: int) -> Collection[Fact] | None:
        """Implement `FactSource`. The result may exceed the limit if that costs nothing."""
        if (relation := self._whole_relations.get(lookup[1])) is not None:
            return relation.find(lookup)
        if lookup in self.removed:  # as the premise that a suspect has lost
            return ()
        added = self.added.find(lookup)
        if len(added) > limit or (facts := self._base.find(lookup, limit)) is None or len(facts) > 2 * limit:
            return None
        if not facts:
            return added
        if self.removed and not self.removed.isdisjoint(facts):
            facts = [fact for fact in facts if fact not in self.removed]
        return [*facts, *added] if added else facts

    def find_each(
        self, predicate: str | None, lookups: Sequence[Lookup], limit: int
    ) -> Sequence[Collection[Fact] | None]:
        """Return the result of `find` for lookups with the same open positions, and with one `predicate` or any."""
        if (relation := self._prepare_lookups(predicate, lookups)) is not None:
            return relation.find_each(lookups)
        return [self.find(lookup, limit) for lookup in lookups]

    def iter_pages(self, lookup: Lookup) -> Iterator[Collection[Fact]]:
        """Implement `FactSource`."""
        if (relation := self._whole_relations.get(lookup[1])) is not None:
            yield from split_into_batches(relation.find(lookup))
            return
        yield from split_into_batches(self.added.find(lookup))
        subject, predicate, object_ = lookup
        is_whole_predicate = subject is None and object_ is None and _is_predicate(predicate)
        stored_facts: list[Fact] = []
        for page in self._base.iter_pages(lookup):
            facts = list(filterfalse(self.removed.__contains__, page)) if self.removed else page
            if is_whole_predicate:
                stored_facts += facts
            elif _is_predicate(predicate):
                self._lookup_counts[predicate] += len(page) // _FACTS_READ_PER_LOOKUP
            yield facts
        if is_whole_predicate:
            self._keep_relation(predicate, stored_facts)

    def read_predicate(self, predicate: str, limit: int, count_steps: Callable[[int], None]) -> list[Fact] | None:
        """Implement `FactSource`."""
        added = self.added.find((None, predicate, None))
        facts = None if len(added) > limit else self._base.read_predicate(predicate, limit, count_steps)
        return None if facts is None else [*(fact for fact in facts if fact not in self.removed), *added]

    def _prepare_lookups(self, predicate: str | None, lookups: Sequence[Lookup]) -> Relation | None:
        """Count lookups of one `predicate` or any. Return the facts of their predicate, if they have only one."""
        if predicate is not None:
            return self._count_lookups(predicate, len(lookups))
        if len(lookups) < _MIN_COUNTED_LOOKUPS:
            return None
        counts = Counter(map(itemgetter(1), lookups))
        relations = [self._count_lookups(each, count) for each, count in counts.items() if _is_predicate(each)]
        return relations[0] if len(relations) == len(counts) == 1 else None

    def _count_lookups(self, predicate: str, count: int) -> Relation | None:
        """Count lookups that are about to happen. Return all facts of the predicate, if they are worth reading."""
        if (relation := self._whole_relations.get(predicate)) is not None:
            return relation
        self._lookup_counts[predicate] += count
        count = self._lookup_counts[predicate]
        if count < self._counts_for_next_attempt.get(predicate, _MIN_LOOKUPS_TO_READ_PREDICATE):
            return None
        # The predicate may be too large to read. With growing intervals, the failed attempts cost little in all.
        self._counts_for_next_attempt[predicate] = count * _ATTEMPT_GROWTH_FACTOR
        facts = self._base.read_predicate(predicate, count * _FACTS_READ_PER_LOOKUP, self._count_steps)
        if facts is None:
            return None
        return self._keep_relation(predicate, filterfalse(self.removed.__contains__, facts) if self.removed else facts)

    def _keep_relation(self, predicate: str, stored_facts: Iterable[Fact]) -> Relation:
        """Answer the further lookups of a predicate from memory, given all its facts in `base` that are not removed."""
        if predicate not in self._whole_relations:  # an inner lookup of the same join may have read them meanwhile
            self._whole_relations[predicate] = Relation(chain(stored_facts, self.added.find((None, predicate, None))))
        return self._whole_relations[predicate]


def _is_predicate(term: str | None) -> bool:
    """Return whether facts can have a term of a lookup as their predicate. A variable can have any value."""
    return term is not None and (is_resource(term) or term.startswith(AUXILIARY_PREFIX))
