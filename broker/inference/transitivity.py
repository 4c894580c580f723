"""Counting the triples of a transitive predicate before they are inferred.

A transitive rule finds each triple once for every node along its way, so on a long chain it takes a minute to reach
`inference.max_triples`, while other updates wait. Merely counting the connected pairs takes a second. The count only
lets a computation end early with the error that it would reach anyway.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable

from .clauses import Atom, Clause, is_variable
from .facts import Fact

_EDGES_PER_STEP = 32


def find_guards(clause: Clause, predicate: str) -> list[Fact] | None:
    """Return the facts with which a clause makes a predicate transitive, or None if it is of another kind."""
    if len(clause.head) != 1 or len(clause.atoms) != len(clause.items):
        return None
    start, name, end = clause.head[0]
    if name != predicate and not is_variable(name):
        return None
    for first in clause.atoms:
        middle = first.object_
        hops = {Atom(start, name, middle), Atom(middle, name, end)}
        if len({start, middle, end, name}) < 4 or not all(map(is_variable, (start, middle, end))):
            continue
        guards = [atom.to_lookup({name: predicate}) for atom in clause.atoms if atom not in hops]
        if hops.issubset(clause.atoms) and not any(None in guard for guard in guards):
            return [(str(subject), str(verb), str(object_)) for subject, verb, object_ in guards]
    return None


def count_connected_pairs(facts: Iterable[Fact], max_count: int, count_steps: Callable[[int], None]) -> int:
    """Return the size of the transitive closure of some facts, or any number above `max_count` if it is larger."""
    successors: dict[str, list[str]] = defaultdict(list)
    for subject, _, object_ in facts:
        successors[subject].append(object_)
    count = 0
    for objects in successors.values():
        reached = set(objects)
        frontier = reached
        while frontier:
            groups = [successors[node] for node in frontier if node in successors]
            count_steps(1 + sum(map(len, groups)) // _EDGES_PER_STEP)
            frontier = set().union(*groups) - reached
            reached |= frontier
        count += len(reached)
        if count > max_count:
            break
    return count
