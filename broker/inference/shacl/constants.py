"""The triple rules that give each focus node a constant value, as one table and one clause for each predicate."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from triplewire.broker.inference.clauses import Atom, Clause, Origins, Rule
from triplewire.broker.inference.facts import AUXILIARY_PREFIX
from triplewire.broker.inference.steps import hide_step

from .targets import Focus

_KEY, _VALUE = "?key", "?value"


class ConstantTable:
    """The constant rules of all shapes."""

    def __init__(self) -> None:
        # For a step and a predicate, the location of the rule for each key and value
        self._locations: dict[tuple[str, str], dict[tuple[str, ...], str]] = defaultdict(dict)

    def add(self, location: str, focus: Focus, predicate: str, value: str) -> None:
        """Add the rule that gives the nodes of a focus a value."""
        self._locations[focus.step, predicate].setdefault((focus.key, value), location)

    def iter_rules(self) -> Iterator[Rule]:
        """Yield the rules for all constants."""
        for (step, predicate), locations in self._locations.items():
            column = f"{AUXILIARY_PREFIX}constant{step}{predicate}"
            cells = [(key, column, value) for key, value in locations]
            location = next(iter(locations.values()))
            if len(cells) > 1:
                location += f" and the other constant rules for {predicate}"
            items = (hide_step(Atom("?this", step, _KEY)), Atom(_KEY, column, _VALUE))
            origins = Origins((_KEY, _VALUE), locations)
            clause = Clause(location, (Atom("?this", predicate, _VALUE),), items, breaks_cycles=True, origins=origins)
            yield Rule([clause], cells, [sorted(map(list, cells))])
