"""CONSTRUCT: the changed solutions, put into the template; a triple goes with the last solution that makes it.

How many solutions make each triple is kept, and where the template has blank nodes, which are made anew for each
solution, how often there is each.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import NamedTuple

from triplewire.broker.errors import RequestError
from triplewire.broker.model import Bindings, BindingsDelta, Dataset, QuadDelta, Query, QueryForm, Row
from triplewire.spu.analysis.analysis import Analysis
from triplewire.spu.cases import Case

from .construct import TRIPLE_VARS, Template
from .shaped import ShapedSpu
from .unit import Changes, Strategy


class Made(NamedTuple):
    """How many solutions make each triple, and how often there is each solution, where that matters."""

    triples: Counter[Row]
    seen: Counter[Row]


class ConstructedSpu(ShapedSpu):
    """The unit of one CONSTRUCT query."""

    keeps_answers = True

    def __init__(self, query: Query, solutions: Query, template: Template, changes: Changes) -> None:
        """`solutions` is the query for what the template is filled with."""
        super().__init__(changes, (), QueryForm.CONSTRUCT)
        self.strategy = Strategy.CONSTRUCTED
        self._query = query
        self._solutions = solutions
        self._template = template
        self._made: Made | None = None
        self._missed: list[tuple[Counter[Row], Counter[Row], Mapping[str, int]]] = []

    def load(self, query: Query, instance: Case, dataset: Dataset) -> Made:  # noqa: ARG002 - there is one instance
        """See `ShapedSpu`."""
        if self._made is not None:
            return self._made
        try:
            self._template.read(dataset)
            answer = dataset.evaluate(self._solutions)
        except RequestError:
            dataset.evaluate(self._query)  # what is wrong is told of the sender's own text
            raise
        made = Made(Counter(), Counter())
        places = {name: place for place, name in enumerate(answer.vars)}
        self._count(Counter(answer.rows), places, made.triples, made.seen, 1)
        return made

    def take(self, instance: Case, state: Made, dataset: Dataset) -> Bindings:  # noqa: ARG002 - there is one instance
        """See `ShapedSpu`."""
        if self._made is None:
            self._made = state
            missed, self._missed = self._missed, []
            for came, went, places in missed:
                self._change(self._made, came, went, places)
        return Bindings(TRIPLE_VARS, tuple(self._made.triples))

    def after_write(self, delta: QuadDelta | None, dataset: Dataset) -> dict[Case, BindingsDelta]:
        """See `ShapedSpu`."""
        came, went = self.way.after(delta, dataset)
        if self._made is None:
            self._missed.append((came, went, self.way.places))
            return {}
        change = self._change(self._made, came, went, self.way.places)
        return dict.fromkeys(self._cases.of((), {}), change) if change else {}

    def describe(self, analysis: Analysis) -> str:
        """Describe how the constructed triples are kept up to date."""
        return f"the template filled with solutions that are {super().describe(analysis)}"

    def _change(
        self, made: Made, came: Counter[Row], went: Counter[Row], places: Mapping[str, int]
    ) -> BindingsDelta:
        change: Counter[Row] = Counter()
        self._count(went, places, change, made.seen, -1)
        self._count(came, places, change, made.seen, 1)
        added: Counter[Row] = Counter()
        removed: Counter[Row] = Counter()
        for triple, count in change.items():
            if count == 0:
                continue
            was = made.triples[triple]
            made.triples[triple] = was + count
            if was == 0:
                added[triple] = 1
            elif was + count == 0:
                removed[triple] = 1
                del made.triples[triple]
        return BindingsDelta(TRIPLE_VARS, added, removed)

    def _count(
        self, rows: Counter[Row], places: Mapping[str, int], into: Counter[Row], seen: Counter[Row], sign: int
    ) -> None:
        """Add to `into` the triples that these solutions make, or take them away."""
        names = self._template.variables
        for row, count in rows.items():
            values = {name: row[places[name]] if name in places else None for name in names}
            if not self._template.has_blanks:
                for triple in set(self._template.filled(values, 0)):
                    into[triple] += sign * count
                continue
            shown = tuple(values.values())
            for _ in range(count):
                if sign < 0:
                    number = seen[shown]
                    seen[shown] -= 1
                else:
                    seen[shown] += 1
                    number = seen[shown]
                for triple in set(self._template.filled(values, number)):
                    into[triple] += sign
            if not seen[shown]:
                del seen[shown]
