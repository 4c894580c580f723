"""Quad patterns compiled to indexes into a list of terms, for prepared updates and prepared queries.

Every term, constant and variable of a shape has one *slot*: an index into a list. A quad pattern is then four indexes. To
run a text of that shape, its constants are put into their slots, and each lookup in the store fills the slots of its
variables. An empty slot holds None, which is also Oxigraph's wildcard.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import islice
from typing import Any, TypeAlias

import pyoxigraph
from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad

from triplewire.broker.model import Term
from triplewire.broker.sparql.guard import JENA_IRI_MARKERS

from .templates import ConstantPlaceholder, QuadTemplate, TemplateTerm, TemplateVariable

QuadSlots: TypeAlias = tuple[int, int, int, int]  # the slots of a subject, predicate, object and graph

DEFAULT_GRAPH = DefaultGraph()


class UnsupportedPatternError(Exception):
    """Raised for a pattern that can't be compiled to slots, such as one with a blank node or a variable graph."""


@dataclass(frozen=True, slots=True)
class SlotTable:
    """The initial content of a shape's slots, and the slots that receive the constants of a text."""

    fixed_terms: tuple[Term | DefaultGraph | None, ...]
    constant_slots: tuple[tuple[int, ConstantPlaceholder], ...]
    written_object_slots: tuple[int, ...]  # may hold literals that an update writes

    def fill(self, constants: Sequence[str]) -> list[Any]:
        """Return a new list of slots that holds the fixed terms and these constants.

        Raises:
            ValueError: A constant needs Oxigraph's parser, or the guard's check.
        """
        slots: list[Any] = list(self.fixed_terms)
        for slot, constant in self.constant_slots:
            text = constants[constant.index]
            slots[slot] = _parse_iri(text) if text[0] == "<" else constant.parse_term(text)
        return slots


@lru_cache(maxsize=4096)
def _parse_iri(text: str) -> NamedNode | Literal:
    if any(map(text.__contains__, JENA_IRI_MARKERS)):  # the guard may reject it
        raise ValueError(text)
    return ConstantPlaceholder(0).parse_term(text)


class SlotAllocator:
    """Assigns a slot to each term, constant and variable of a shape. Its methods raise `UnsupportedPatternError`."""

    def __init__(self, default_graph: TemplateTerm = DEFAULT_GRAPH) -> None:
        self._default_graph = default_graph
        self._slot_by_term: dict[TemplateTerm, int] = {}
        self._written_object_slots: set[int] = set()

    def allocate_template(self, template: QuadTemplate | None) -> tuple[QuadSlots, ...]:
        """Return the slots of each quad of a DELETE or INSERT template."""
        if template is None:
            return ()
        quad_slots = tuple([self.allocate_quad(quad) for quad in template.quads])
        for _, _, object_, _ in template.quads:
            if isinstance(object_, ConstantPlaceholder | Literal):
                self._written_object_slots.add(self.allocate_term(object_))
        return quad_slots

    def allocate_quad(self, quad: Sequence[TemplateTerm]) -> QuadSlots:
        """Return the four slots of a quad pattern."""
        subject, predicate, object_, graph = quad
        if isinstance(graph, TemplateVariable):
            raise UnsupportedPatternError
        graph = self._default_graph if graph == DEFAULT_GRAPH else graph
        allocate = self.allocate_term
        return allocate(subject), allocate(predicate), allocate(object_), allocate(graph)

    def allocate_term(self, term: TemplateTerm) -> int:
        """Return the slot of a term, constant or variable, and assign a new slot on its first use."""
        if not isinstance(term, NamedNode | Literal | ConstantPlaceholder | TemplateVariable | DefaultGraph):
            raise UnsupportedPatternError
        if (
            isinstance(term, TemplateVariable) and term.name[0] == "\0"
        ):  # a blank node, which is new in each solution
            raise UnsupportedPatternError
        return self._slot_by_term.setdefault(term, len(self._slot_by_term))

    def build_table(self) -> SlotTable:
        """Build the table of all slots that have been assigned."""
        slot_by_term = self._slot_by_term
        fixed_terms = [
            None if isinstance(term, ConstantPlaceholder | TemplateVariable) else term
            for term in slot_by_term
        ]
        constant_slots = [
            (slot, term) for term, slot in slot_by_term.items() if isinstance(term, ConstantPlaceholder)
        ]
        return SlotTable(tuple(fixed_terms), tuple(constant_slots), tuple(self._written_object_slots))  # type: ignore[arg-type]


@dataclass(frozen=True, slots=True)
class CompiledPattern:
    """A quad pattern as slots, which one index lookup in the store evaluates."""

    quad_slots: QuadSlots
    free_variables: tuple[tuple[int, int], ...]  # the position in the quad and the slot of each

    @classmethod
    def compile(
        cls,
        quad: Sequence[TemplateTerm],
        allocator: SlotAllocator,
        bound_variables: Collection[TemplateTerm] = (),
    ) -> CompiledPattern:
        """Compile a pattern. Earlier patterns fill the slots of `bound_variables`.

        Raises:
            UnsupportedPatternError: The pattern repeats a free variable, or has a term that slots can't hold.
        """
        quad_slots = allocator.allocate_quad(quad)
        free_positions = [
            position
            for position in range(3)
            if isinstance(quad[position], TemplateVariable) and quad[position] not in bound_variables
        ]
        if len({quad[position] for position in free_positions}) < len(free_positions):
            raise UnsupportedPatternError
        return cls(quad_slots, tuple([(position, quad_slots[position]) for position in free_positions]))

    def find_quads(self, store: pyoxigraph.Store, slots: Sequence[Any], max_quads: int) -> list[Quad] | None:
        """Return the matching quads, or None if there are more than `max_quads`. The free slots must be empty."""
        subject, predicate, object_, graph = self.quad_slots
        try:
            matches = store.quads_for_pattern(slots[subject], slots[predicate], slots[object_], slots[graph])
        except TypeError:  # a bound variable holds a term that can't be a subject or a predicate
            return []
        quads = list(islice(matches, max_quads + 1))
        return quads if len(quads) <= max_quads else None
