"""Quad patterns compiled to indexes into a list of terms, for prepared queries.

Every term, constant and variable of a shape has one *slot*: an index into a list. A quad pattern is then four indexes.
To run a text of that shape, its constants are put into their slots, and each lookup in the store fills the slots of its
variables. An empty slot holds None, which is also Oxigraph's wildcard.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import islice
from typing import Any, TypeAlias

from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad

from triplewire.broker.model import QuadMatcher, Term
from triplewire.broker.sparql.guard import JENA_EXTENSION_IRI_SUBSTRINGS
from triplewire.broker.update.templates import ConstantPlaceholder, TemplateTerm, TemplateVariable

QuadTermIndexes: TypeAlias = tuple[int, int, int, int]  # the slots of a subject, predicate, object and graph


class UnsupportedPatternError(Exception):
    """Raised for a quad pattern that a prepared query can't hold, as with a blank node or a variable graph."""


@dataclass(frozen=True, slots=True)
class PreparedTermTable:
    """The list of terms of a prepared query, with the indexes at which its constants are put in."""

    fixed_terms: tuple[Term | DefaultGraph | None, ...]
    indexed_placeholders: tuple[tuple[int, ConstantPlaceholder], ...]

    def bind_constants(self, constants: Sequence[str]) -> list[Any]:
        """Return a new list of terms that holds the fixed terms and the parsed `constants` at their indexes.

        Raises:
            ValueError: A constant needs Oxigraph's parser, or the guard's check.
        """
        slots: list[Any] = list(self.fixed_terms)
        for slot, constant in self.indexed_placeholders:
            text = constants[constant.constant_index]
            slots[slot] = _parse_iri(text) if text[0] == "<" else constant.parse_term(text)
        return slots


@lru_cache(maxsize=4096)
def _parse_iri(text: str) -> NamedNode | Literal:
    if any(map(text.__contains__, JENA_EXTENSION_IRI_SUBSTRINGS)):  # the guard may reject it
        raise ValueError(text)
    return ConstantPlaceholder(0).parse_term(text)


class TermIndexAllocator:
    """An allocator that gives each term, constant and variable of a prepared query an index in a list.

    Such an index is called a slot. The methods raise `UnsupportedPatternError`.
    """

    def __init__(self) -> None:
        self._index_by_term: dict[TemplateTerm, int] = {}

    def assign_quad_indexes(self, quad: Sequence[TemplateTerm]) -> QuadTermIndexes:
        """Assign list indexes to a quad pattern's subject, predicate, object and graph, and return those indexes."""
        subject, predicate, object_, graph = quad
        if isinstance(graph, TemplateVariable):
            raise UnsupportedPatternError
        allocate = self.assign_term_index
        return allocate(subject), allocate(predicate), allocate(object_), allocate(graph)

    def assign_term_index(self, term: TemplateTerm) -> int:
        """Return the index of a term, constant or variable, and assign a new index on its first use."""
        if not isinstance(term, NamedNode | Literal | ConstantPlaceholder | TemplateVariable | DefaultGraph):
            raise UnsupportedPatternError
        if isinstance(term, TemplateVariable) and term.name[0] == "\0":
            # A blank node, which is new in each solution.
            raise UnsupportedPatternError
        return self._index_by_term.setdefault(term, len(self._index_by_term))

    def build_term_table(self) -> PreparedTermTable:
        """Build the table of all terms that have been assigned an index."""
        slot_by_term = self._index_by_term
        fixed_terms = [
            None if isinstance(term, ConstantPlaceholder | TemplateVariable) else term for term in slot_by_term
        ]
        constant_slots = [(slot, term) for term, slot in slot_by_term.items() if isinstance(term, ConstantPlaceholder)]
        return PreparedTermTable(
            tuple(fixed_terms),  # type: ignore[arg-type]
            tuple(constant_slots),
        )


@dataclass(frozen=True, slots=True)
class CompiledQuadPattern:
    """A quad pattern as four indexes into a list of terms. One lookup in the store evaluates it."""

    term_indexes: QuadTermIndexes
    unbound_variable_positions: tuple[tuple[int, int], ...]  # the position in the quad and the slot of each

    @classmethod
    def compile(
        cls,
        quad: Sequence[TemplateTerm],
        allocator: TermIndexAllocator,
        bound_variables: Collection[TemplateTerm] = (),
    ) -> CompiledQuadPattern:
        """Compile a quad pattern to indexes into a list of terms. Earlier patterns give `bound_variables` a value.

        Raises:
            UnsupportedPatternError: The pattern repeats a free variable, or has a term that slots can't hold.
        """
        quad_slots = allocator.assign_quad_indexes(quad)
        free_positions = [
            position
            for position in range(3)
            if isinstance(quad[position], TemplateVariable) and quad[position] not in bound_variables
        ]
        if len({quad[position] for position in free_positions}) < len(free_positions):
            raise UnsupportedPatternError
        return cls(quad_slots, tuple([(position, quad_slots[position]) for position in free_positions]))

    def find_quads(self, match_quads: QuadMatcher, slots: Sequence[Any], max_quads: int) -> list[Quad] | None:
        """Return the quads that match the pattern with its terms taken from `slots`, or None if over `max_quads`.

        The slots of the pattern's unbound variables must hold None.
        """
        subject, predicate, object_, graph = self.term_indexes
        try:
            matches = match_quads(slots[subject], slots[predicate], slots[object_], slots[graph])
        except TypeError:  # a bound variable holds a term that can't be a subject or a predicate
            return []
        quads = list(islice(matches, max_quads + 1))
        return quads if len(quads) <= max_quads else None
