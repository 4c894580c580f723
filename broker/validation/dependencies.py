"""Finding the checks that a change of the data can affect.

Theory of operation. A check starts at its focus node, moves along the paths of property shapes, and makes *lookups* at
the nodes that it reaches. If its results change, then one of its lookups has a new answer. Take the first such lookup:
the hops that lead to it have not changed, so they can be retraced in the new data.

The shapes are therefore compiled to one automaton, whose transitions point backwards. Its states are the lookups, the
states of the paths, the constraints and the shapes. A change starts it at each node for which a lookup has a new
answer. Wherever it reaches a constraint of a shape with targets, at a node that is such a target, that check is
affected. So is every check of a node that becomes or ceases to be a target.

This needs no record of what earlier validations have read. It takes no memory for each focus node, and there is nothing
to restore after a restart, a failed write, a rollback or a takeover.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterable, Iterator, Sequence
from functools import lru_cache
from typing import NamedTuple, TypeAlias

from pyoxigraph import NamedNode

from triplewire.broker.model import Term

from .data_graph import TO_SUPERCLASS, TO_TYPE, DataGraph
from .paths import END_STATE, START_STATE, Hop
from .reachability import find_reachable
from .shapes import Check, Constraint, Lookup, Shape, Wildcard
from .vocabulary import SUBCLASS_OF, TYPE

_States: TypeAlias = frozenset[Hashable]

_MAX_CACHED_STATE_SETS = 4096


class _Readers(NamedTuple):
    """The dependents of some states at a node: constraints at that node, and further states one hop away."""

    constraints_by_shape: dict[Shape, list[Constraint]]
    states_by_hop: dict[Hop, _States]


class DependencyIndex:
    """The backward automaton of some shapes."""

    def __init__(self, shapes: Sequence[Shape]) -> None:
        self._transitions: dict[Hashable, list[tuple[Hop | None, Hashable]]] = {}
        self._shapes_by_target_lookup: dict[Hashable, list[Shape]] = {}
        self._shapes_by_target_node: dict[Term, list[Shape]] = {}
        self._find_readers = lru_cache(maxsize=_MAX_CACHED_STATE_SETS)(self._collect_readers)
        for shape in shapes:
            self._add_shape(shape)
        lookups = [*self._transitions, *self._shapes_by_target_lookup]
        self._target_hops = [lookup for lookup in self._shapes_by_target_lookup if isinstance(lookup, Hop)]
        self._uses_classes = any(isinstance(lookup, NamedNode) for lookup in lookups)
        self._has_closed_shapes = Wildcard.ALL_PROPERTIES in self._transitions
        self._predicates = {lookup.predicate for lookup in lookups if isinstance(lookup, Hop)}
        if self._uses_classes:
            self._predicates |= {TYPE, SUBCLASS_OF}

    def _link(self, state: Hashable, reader: Hashable, hop: Hop | None = None) -> None:
        self._transitions.setdefault(state, []).append((hop, reader))

    def _add_shape(self, shape: Shape) -> None:
        if not shape.constraints:
            return
        for target_lookup in shape.target_lookups:
            self._shapes_by_target_lookup.setdefault(target_lookup, []).append(shape)
        for node in shape.target_nodes:
            self._shapes_by_target_node.setdefault(node, []).append(shape)
        for state, transitions in enumerate(() if shape.path is None else shape.path.transitions):
            for hop, next_state in transitions:
                self._link((shape, next_state), (shape, state), None if hop is None else hop.reverse())
                if hop is not None:
                    self._link(hop, (shape, state))
        for constraint in shape.constraints:
            condition = constraint.condition
            self._link(constraint, shape)
            self._link((shape, START_STATE), constraint)
            for lookup in condition.focus_lookups:
                self._link(lookup, constraint)
            for source in (*condition.value_lookups, *condition.required_shapes, *condition.negated_shapes):
                self._link(source, constraint if shape.path is None else (shape, END_STATE))

    def _collect_readers(self, states: _States) -> _Readers:
        constraints_by_shape: dict[Shape, list[Constraint]] = {}
        states_by_hop: dict[Hop, set[Hashable]] = {}
        for state in find_reachable(states, self._list_readers_at_same_node):
            if isinstance(state, Constraint) and state.shape.has_targets:
                constraints_by_shape.setdefault(state.shape, []).append(state)
            for hop, reader in self._transitions.get(state, ()):
                if hop is not None:
                    states_by_hop.setdefault(hop, set()).add(reader)
        return _Readers(constraints_by_shape, {hop: frozenset(readers) for hop, readers in states_by_hop.items()})

    def _list_readers_at_same_node(self, state: Hashable) -> list[Hashable]:
        return [reader for hop, reader in self._transitions.get(state, ()) if hop is None]

    def can_notice(self, predicate: NamedNode) -> bool:
        """Return whether a triple with this property can affect a check."""
        return self._has_closed_shapes or predicate in self._predicates

    @property
    def target_nodes(self) -> Collection[Term]:
        """The nodes that a shape names with `sh:targetNode`."""
        return self._shapes_by_target_node.keys()

    def is_target_lookup(self, lookup: Lookup) -> bool:
        """Return whether a shape selects its targets by a lookup."""
        return lookup in self._shapes_by_target_lookup

    def list_checks_of_node(self, node: Term, data: DataGraph, hops: Iterable[Hop] | None = None) -> list[Check]:
        """Return the checks of one node. The caller can save lookups by giving all `hops` that lead from the node."""
        if hops is None:
            hops = [hop for hop in self._target_hops if data.can_follow(node, hop)]
        shapes = set(self._shapes_by_target_node.get(node, ()))
        for lookup in (*hops, *(data.find_classes(node) if self._uses_classes else ())):
            shapes.update(self._shapes_by_target_lookup.get(lookup, ()))
        return _list_checks(node, shapes)

    def list_all_checks(self, data: DataGraph) -> Iterator[Check]:
        """Yield every check of a graph once, and possibly some for nodes that are no targets."""
        shapes_by_node = {node: set(shapes) for node, shapes in self._shapes_by_target_node.items()}
        for lookup, shapes in self._shapes_by_target_lookup.items():
            for node in data.list_starts(lookup) if isinstance(lookup, Hop) else ():
                data.count_steps(1)
                shapes_by_node.setdefault(node, set()).update(shapes)
        for node in data.list_starts(TO_TYPE) if self._uses_classes else ():
            for class_ in data.find_classes(node):
                shapes_by_node.setdefault(node, set()).update(self._shapes_by_target_lookup.get(class_, ()))
            yield from _list_checks(node, shapes_by_node.pop(node, set()))
        for node, remaining_shapes in shapes_by_node.items():
            yield from _list_checks(node, remaining_shapes)

    def find_affected_checks(self, data: DataGraph) -> set[Check]:
        """Return the checks whose results can differ before and after the changes of a graph."""
        return self.find_differing_checks(data, data.view_before_changes(), data.list_changed_hops())

    def find_differing_checks(
        self, data: DataGraph, other: DataGraph, differing_hops: Iterable[tuple[Term, Hop]]
    ) -> set[Check]:
        """Return the checks whose results can differ between two graphs. The hops are retraced in `data`."""
        checks: set[Check] = set()
        starts: set[tuple[Term, _States]] = set()
        for node, lookup in self._list_differing_lookups(data, other, differing_hops):
            data.count_steps(1)
            if lookup in self._transitions:
                starts.add((node, frozenset([lookup])))
            shapes = self._shapes_by_target_lookup.get(lookup)
            if shapes and not (
                isinstance(lookup, Hop) and data.can_follow(node, lookup) and other.can_follow(node, lookup)
            ):
                checks.update(_list_checks(node, set(shapes)))

        def retrace(position: tuple[Term, _States]) -> Iterator[tuple[Term, _States]]:
            node, states = position
            readers = self._find_readers(states)
            for shape, constraints in readers.constraints_by_shape.items():
                if shape.is_target(node, data):
                    checks.update([Check(node, constraint) for constraint in constraints])
            for hop, next_states in readers.states_by_hop.items():
                yield from ((next_node, next_states) for next_node in data.follow(node, hop))

        find_reachable(starts, retrace)
        return checks

    def _list_differing_lookups(
        self, data: DataGraph, other: DataGraph, differing_hops: Iterable[tuple[Term, Hop]]
    ) -> Iterator[tuple[Term, Lookup]]:
        retyped_nodes: set[Term] = set()
        moved_classes: set[Term] = set()
        for node, hop in differing_hops:
            yield node, hop
            if self._has_closed_shapes and not hop.is_inverse:
                yield node, Wildcard.ALL_PROPERTIES
            if hop == TO_TYPE:
                retyped_nodes.add(node)
            elif hop == TO_SUPERCLASS:
                moved_classes.add(node)
        if not self._uses_classes:
            return
        for node in retyped_nodes | data.find_instances(moved_classes):
            for class_ in data.find_classes(node) ^ other.find_classes(node):
                if isinstance(class_, NamedNode):
                    yield node, class_


def _list_checks(node: Term, shapes: set[Shape]) -> list[Check]:
    return [Check(node, constraint) for shape in shapes for constraint in shape.constraints]
