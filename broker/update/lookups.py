"""Patterns that one look into the store answers: a triple of a known subject, as in most updates of sensors' values.

Asking Oxigraph to read, plan and evaluate such a pattern takes forty times as long as the look.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pyoxigraph import DefaultGraph, Literal, NamedNode

from triplewire.broker.model import GraphName, Term
from triplewire.broker.sparql.tree import Group, Optional

from .staged import StagedChanges
from .templates import Constant, Template, Variable

_MOST = 1000  # quads that the solutions make; what has more is for who can be ended


@dataclass(frozen=True, slots=True)
class Lookup:
    """A pattern of one triple, which may be `optional`."""

    pattern: Template
    optional: bool

    @classmethod
    def read(cls, where: Group, base_iri: str) -> Lookup | None:
        """Recognize a WHERE clause that is one triple of a known subject. Return None for any other."""
        optional = where.elements[0] if len(where.elements) == 1 else None
        pattern = Template.of_pattern(optional.group if isinstance(optional, Optional) else where, base_iri)
        if pattern is None or len(pattern.quads) != 1:
            return None
        ((subject, predicate, object_, graph),) = pattern.quads
        known = (
            isinstance(subject, NamedNode | Constant)
            and isinstance(predicate, NamedNode | Constant | Variable)
            and isinstance(object_, NamedNode | Literal | Constant | Variable)
            and isinstance(graph, DefaultGraph | NamedNode | Constant)
        )
        return cls(pattern, isinstance(optional, Optional)) if known else None

    def bind(self, constants: Sequence[str]) -> Lookup:
        """See `Template.bind`.  Raises ValueError."""
        return Lookup(self.pattern.bind(constants), self.optional)

    def solutions(
        self, staged: StagedChanges, graph: GraphName, each: int
    ) -> list[Mapping[str, Term | None]] | None:
        """What the variables are in each solution; None where many quads would be made, `each` of one.

        `graph` is the default graph.
        """
        ((subject, predicate, object_, own),) = self.pattern.quads
        found = staged.matching(
            subject,
            None if isinstance(predicate, Variable) else predicate,
            None if isinstance(object_, Variable) else object_,
            own if isinstance(own, NamedNode) else graph,
            _MOST // max(1, each),
        )
        if found is None:
            return None
        # A blank node of the pattern is none of the templates'
        value = object_.name if isinstance(object_, Variable) and object_.name[0] != "\0" else None
        solutions: list[Mapping[str, Term | None]] = []
        for quad in found:
            solution: dict[str, Term | None] = {}
            if isinstance(predicate, Variable):
                solution[predicate.name] = quad.predicate
            if value is None or solution.setdefault(value, quad.object) == quad.object:
                solutions.append(solution)
        return solutions or ([{}] if self.optional else [])
