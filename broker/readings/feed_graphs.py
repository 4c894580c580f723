"""Planning the document of a feed of present state, at the cost of the elements that have changed.

Theory of operation. Such a feed's `before` empties a graph, and its update only inserts into that graph, without
reading it (`FeedGraph`). After a document, the graph therefore has exactly the quads that the elements name, and the
quads of an element depend only on its text and on what its WHERE clause reads. For each graph, this module keeps

- the quads of each element of the last document that it has planned, until a write touches what the elements read;
- the *wanted* quads, which are those of all these elements; and
- the *unsettled* quads, of which it is not known that the graph has them exactly if they are wanted.

A quad becomes unsettled when it starts or ceases to be wanted, and when any write inserts or deletes it. A plan looks
only those up in the store. So it does not matter whether an earlier plan was written, or who else writes to the graph.
Nothing is stored: after a start or a takeover, all elements are new, and all quads of the graph are unsettled.

The result is the delta that `before` and the elements would have. A *faulty* document, which has lost an element, comes
without `before`. It removes nothing, except for the values that it changes, which would otherwise pile up.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from collections.abc import Set as AbstractSet
from itertools import chain, islice

from pyoxigraph import NamedNode, Quad

from triplewire.broker.model import ElementOutcome, Elements, FeedGraph, GraphName, QuadDelta, Update
from triplewire.broker.model.derived_graphs import DerivedKind
from triplewire.broker.model.quad_sets import count_by_graph
from triplewire.broker.rights import graph_name_for_rights
from triplewire.broker.runtime.memory import check_memory_during
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.update.combined import combine_updates
from triplewire.broker.update.effects import Effect, PlanFunction, merge_effects
from triplewire.broker.update.pieces import MAX_PIECE_ELEMENTS

from .elements import ElementPlan

_MAX_UNSETTLED_QUADS = 400_000  # the general planner holds larger changes as text


class FeedGraphPlanner:
    """The planner of all feeds that have a `FeedGraph`. Only the core thread uses it."""

    def __init__(self) -> None:
        self._states: dict[str, _GraphState] = {}

    def record_write(self, delta: QuadDelta) -> None:
        """Take note of a write. Call this for every change of the dataset."""
        if not self._states:
            return
        for name, state in list(self._states.items()):
            if not state.record_write(delta):
                del self._states[name]

    def forget(self) -> None:
        """Drop all that is known, because the same text may now have another meaning."""
        self._states.clear()

    def plan(self, store: OxigraphStore, elements: Elements, plan: PlanFunction) -> ElementPlan | None:
        """Return the plan of a document, or None if it needs `plan_elements`. The errors of `plan` propagate."""
        feed_graph = elements.feed_graph
        assert feed_graph is not None
        graph = NamedNode(feed_graph.name)
        is_new_graph = not store.contains_named_graph(graph)
        if is_new_graph and feed_graph.must_exist:
            return None
        state = self._states.get(feed_graph.name)
        if state is None or state.feed_graph != feed_graph:
            stored = set(islice(store.quads_for_pattern(None, None, None, graph), _MAX_UNSETTLED_QUADS + 1))
            if len(stored) > _MAX_UNSETTLED_QUADS:
                return None
            state = self._states[feed_graph.name] = _GraphState(feed_graph, stored)
        effects = state.adopt_document(elements.updates, plan)
        if not state.wanted:
            return None  # `before` decides whether the empty graph remains
        missing, surplus = state.compare_with(store)
        if elements.before is None:
            surplus = _select_changed_values(store, missing, surplus, feed_graph)
        created = frozenset([graph] if is_new_graph else [])
        delta = QuadDelta(missing, surplus, implicitly_created_graphs=created)
        return ElementPlan(delta, _find_outcomes(effects, missing), (), effects)


class _GraphState:
    """The knowledge about one feed's graph. `wanted` counts the elements that name each quad."""

    def __init__(self, feed_graph: FeedGraph, stored: set[Quad]) -> None:
        self.feed_graph = feed_graph
        self.wanted: Counter[Quad] = Counter()
        self._graph = NamedNode(feed_graph.name)
        # If a triple is also inferred, only this graph shows that it has become asserted, or has ceased to be.
        self._marker_graph = DerivedKind.INFERRED.name_graph(self._graph)
        self._effects_by_text: dict[str, Effect] = {}
        self._are_effects_current = True
        self._unsettled = stored

    def record_write(self, delta: QuadDelta) -> bool:
        """Take note of a write. Return False if the write is so large that the state must be dropped."""
        for quads in delta.inserted, delta.deleted:
            counts = count_by_graph(quads)
            if self._are_effects_current and self._can_elements_read(delta, counts):
                self._are_effects_current = False
            if count := counts.get(self._graph, 0) + counts.get(self._marker_graph, 0):
                if max(len(quads), len(self._unsettled) + count) > _MAX_UNSETTLED_QUADS:
                    return False
                self._unsettle(quads)
        return True

    def _can_elements_read(self, delta: QuadDelta, graphs: Iterable[GraphName]) -> bool:
        read_graphs = self.feed_graph.read_graphs
        if read_graphs.isdisjoint(map(graph_name_for_rights, graphs)):
            return False
        predicates = self.feed_graph.read_predicates
        return predicates is None or any(
            graph_name_for_rights(quad.graph_name) in read_graphs
            for predicate, group in delta.group_by_predicate().items()
            if predicate.value in predicates
            for quad in chain(*group)
        )

    def _unsettle(self, quads: Iterable[Quad]) -> None:
        for quad in quads:
            graph = quad.graph_name
            if graph == self._graph:
                self._unsettled.add(quad)
            elif graph == self._marker_graph:
                self._unsettled.add(Quad(quad.subject, quad.predicate, quad.object, self._graph))

    def adopt_document(self, updates: Sequence[Update], plan: PlanFunction) -> list[Effect]:
        """Make the quads of some elements the wanted ones, and return the effect of each element."""
        known = self._effects_by_text
        updates_by_text = {update.sparql: update for update in updates}
        if self._are_effects_current:
            new_texts = [text for text in updates_by_text if text not in known]
            old_texts = [text for text in known if text not in updates_by_text]
        else:
            new_texts = list(updates_by_text)
            old_texts = list(known)
        new_effects = _plan_separately([updates_by_text[text] for text in new_texts], plan)
        # Nothing can fail from here on.
        old_effects = list(map(known.pop, old_texts))
        known.update(zip(new_texts, new_effects, strict=True))
        self._are_effects_current = True
        wanted = self.wanted
        for quad in chain.from_iterable(effect.inserted for effect in new_effects):
            count = wanted[quad] = wanted.get(quad, 0) + 1
            if count == 1:
                self._unsettled.add(quad)
        for quad in chain.from_iterable(effect.inserted for effect in old_effects):
            wanted[quad] -= 1
            if not wanted[quad]:
                del wanted[quad]
                self._unsettled.add(quad)
        return [known[update.sparql] for update in updates]

    def compare_with(self, store: OxigraphStore) -> tuple[set[Quad], set[Quad]]:
        """Return the wanted quads that the store lacks, and the other quads that the graph has."""
        missing: set[Quad] = set()
        surplus: set[Quad] = set()
        for quad in self._unsettled:
            is_wanted = quad in self.wanted
            if is_wanted != (quad in store):
                (missing if is_wanted else surplus).add(quad)
        self._unsettled = missing | surplus
        return missing, surplus


def _plan_separately(updates: Sequence[Update], plan: PlanFunction) -> list[Effect]:
    """Return the effect of each update. The updates cannot read what they write, so their order does not matter."""
    effects: list[Effect] = []
    for start in range(0, len(updates), MAX_PIECE_ELEMENTS):
        piece = updates[start : start + MAX_PIECE_ELEMENTS]
        _, operation_effects = plan(combine_updates(piece))
        size = len(operation_effects) // len(piece)
        if size > 1:
            starts = range(0, len(operation_effects), size)
            operation_effects = [merge_effects(operation_effects[index : index + size]) for index in starts]
        effects += check_memory_during(operation_effects)
    return effects


def _select_changed_values(
    store: OxigraphStore, missing: AbstractSet[Quad], surplus: AbstractSet[Quad], feed_graph: FeedGraph
) -> set[Quad]:
    """Return the `surplus` quads that are the only value of their property, and for which one other is `missing`.

    Any other quad may be a member of a list, which a refused element would have named. So may any quad of a subject
    that all elements share.
    """
    new_quads_by_property = defaultdict(list)
    for quad in missing:
        new_quads_by_property[quad.subject, quad.predicate].append(quad)
    changed = set()
    for quad in surplus:
        subject = quad.subject
        if len(new_quads_by_property.get((subject, quad.predicate), ())) != 1:
            continue
        if isinstance(subject, NamedNode) and subject.value in feed_graph.shared_subjects:
            continue
        stored = list(store.quads_for_pattern(subject, quad.predicate, None, quad.graph_name))
        if sum(map(store.__contains__, stored)) == 1:  # the others are inferred
            changed.add(quad)
    return changed


def _find_outcomes(effects: Iterable[Effect], missing: AbstractSet[Quad]) -> list[ElementOutcome]:
    unclaimed = set(missing)  # of two equal elements, only the first changes anything
    outcomes = []
    for _, quads in effects:
        if not quads:
            outcomes.append(ElementOutcome.UNMATCHED)
        elif unclaimed.isdisjoint(quads):
            outcomes.append(ElementOutcome.UNCHANGED)
        else:
            outcomes.append(ElementOutcome.CHANGED)
            unclaimed -= quads
    return outcomes
