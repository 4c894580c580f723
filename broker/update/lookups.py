"""Fast path for a WHERE clause that is one triple pattern with a known subject, as in most updates of a sensor's value.

Theory of operation. When the shape of an update is first parsed, such a clause is recognized and cached with
its operation. The general planner then finds the solutions with one index lookup, instead of having Oxigraph
parse, plan and evaluate a SELECT, which takes forty times as long. The lookup goes through the staged
changes, so it also sees the effect of the request's earlier operations, and needs no dry run. If it finds
many quads, the planner falls back to Oxigraph.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pyoxigraph import DefaultGraph, Literal, NamedNode

from triplewire.broker.model import GraphName, Term
from triplewire.broker.sparql.tree import GroupGraphPattern, OptionalPattern

from .staged import PendingQuadChanges
from .templates import ConstantPlaceholder, QuadTemplate, TemplateVariable

_MAX_FAST_PATH_CHANGED_QUADS = 1000  # larger updates take the general path, which has a time budget


@dataclass(frozen=True, slots=True)
class SingleTripleWhereClause:
    """A WHERE clause that consists of one triple pattern with a known subject, possibly inside OPTIONAL."""

    triple_pattern: QuadTemplate
    is_optional: bool

    @classmethod
    def from_where_clause(cls, where: GroupGraphPattern, base_iri: str) -> SingleTripleWhereClause | None:
        """Build an instance if `where` is a single triple pattern with a constant subject, or else return None."""
        only_element = where.elements[0] if len(where.elements) == 1 else None
        pattern = QuadTemplate.from_pattern_group(
            only_element.group_pattern if isinstance(only_element, OptionalPattern) else where, base_iri
        )
        if pattern is None or len(pattern.quads) != 1:
            return None
        ((subject, predicate, object_, graph),) = pattern.quads
        is_supported = (
            isinstance(subject, NamedNode | ConstantPlaceholder)
            and isinstance(predicate, NamedNode | ConstantPlaceholder | TemplateVariable)
            and isinstance(object_, NamedNode | Literal | ConstantPlaceholder | TemplateVariable)
            and isinstance(graph, DefaultGraph | NamedNode | ConstantPlaceholder)
        )
        return cls(pattern, isinstance(only_element, OptionalPattern)) if is_supported else None

    def bind_constants(self, constants: Sequence[str]) -> SingleTripleWhereClause:
        """Return a copy of the WHERE clause with its placeholders replaced by the IRIs and literals in `constants`.

        Raise `ValueError` if a constant needs Oxigraph's parser.
        """
        return SingleTripleWhereClause(self.triple_pattern.bind_constants(constants), self.is_optional)

    def find_solutions(
        self, staged: PendingQuadChanges, default_graph: GraphName, quads_per_solution: int
    ) -> list[Mapping[str, Term | None]] | None:
        """Return the solutions of the WHERE clause by one index lookup, or None if they would change too many quads."""
        ((subject, predicate, object_, pattern_graph),) = self.triple_pattern.quads
        matches = staged.find_quads(
            subject,
            None if isinstance(predicate, TemplateVariable) else predicate,
            None if isinstance(object_, TemplateVariable) else object_,
            pattern_graph if isinstance(pattern_graph, NamedNode) else default_graph,
            _MAX_FAST_PATH_CHANGED_QUADS // max(1, quads_per_solution),
        )
        if matches is None:
            return None
        # A blank node in the pattern is unrelated to the blank nodes in the templates.
        object_variable = object_.name if isinstance(object_, TemplateVariable) and object_.name[0] != "\0" else None
        solutions: list[Mapping[str, Term | None]] = []
        for quad in matches:
            solution: dict[str, Term | None] = {}
            if isinstance(predicate, TemplateVariable):
                solution[predicate.name] = quad.predicate
            if object_variable is None or solution.setdefault(object_variable, quad.object) == quad.object:
                solutions.append(solution)
        return solutions or ([{}] if self.is_optional else [])
