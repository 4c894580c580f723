"""The planner's layer for slots, triple patterns and paths."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias

from pyoxigraph import NamedNode

from triplewire.broker.model import Query, Term
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.workarounds.paths import may_match_absent_constant
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.join_paths import GraphContext
from triplewire.spu.analysis.occurrence import UnsupportedQuery, parse_canonical_term
from triplewire.spu.dataflow.rules import (
    UNBOUND,
    Body,
    Call,
    Chain,
    Choice,
    Exists,
    Filter,
    GraphMode,
    Item,
    Link,
    Lookup,
    Path,
    PathSource,
    QuadSource,
    Repetition,
    Slot,
    Union,
    list_slots,
    reverse_path,
    walk_items,
)
from triplewire.spu.instances import ParameterValue

from .graph_nodes import GraphNodes
from .lists import ListConstant

# Compiling a rule takes cubic time in the number of its joins. The patterns of an OPTIONAL count twice.
_MAX_JOINS, _MAX_NESTED_JOINS = 64, 128
# A branch of a union that is a single lookup, as in `:a|:b`, joins nothing. This many of them count as one join.
_SINGLE_LOOKUPS_PER_JOIN = 8


class Binding(NamedTuple):
    """The slot of a variable. The variable is *certain* if every solution binds it, so that the slot is never None."""

    slot: Slot
    is_certain: bool


Scope: TypeAlias = dict[str, Binding]


@dataclass(slots=True)
class Fragment:
    """The items for a part of a query, and the variables that are in scope after it."""

    items: list[Item] = field(default_factory=list)
    scope: Scope = field(default_factory=dict)

    def get_slot(self, name: str) -> Slot:
        """Return the slot of a variable, or `UNBOUND` if the variable is not in scope."""
        return self.scope[name].slot if name in self.scope else UNBOUND


class Context(NamedTuple):
    """The place of a pattern in its query.

    Attributes:
        outer: Inside EXISTS, the variables of the solution that is tested. Every group starts with them.
        graph_slot: Inside GRAPH, the slot of the graph's name.
        graph_name: The constant or variable after GRAPH. It is "" for a variable that a sub-SELECT hides.
        is_in_exists: Whether the pattern is inside EXISTS, and so is evaluated once for each outer solution.
        anchors: The certain variables of the solutions that the pattern's solutions must agree with. A pattern does not
            see them, but may be restricted to their values, which gives a path of length zero a place to start.
    """

    outer: Mapping[str, Binding] = {}
    graph_slot: Slot | None = None
    graph_name: str | tree.Constant | None = None
    is_in_exists: bool = False
    anchors: Mapping[str, Binding] = {}

    @property
    def graph_slots(self) -> tuple[Slot, ...]:
        """The slots for the last column of the active graph's tables. The default graph has none."""
        return () if self.graph_slot is None else (self.graph_slot,)


class TriplePlanner:
    """The planner layer that numbers slots, and turns triple patterns into lookups.

    Attributes:
        parameters: The values that this query has for the plan's parameters.
        parameter_slots: The slot of each constant that is a parameter.
        constants: The values of the plan's constants.
        slot_names: The first variable that each slot was created for.
        node_slots: The slots that always hold a subject or an object of a graph, each with `Context.graph_slot`.
    """

    def __init__(self, analysis: QueryAnalysis, query: Query) -> None:
        self.parsed = analysis.parse(query)
        self.parameters: dict[Slot, ParameterValue] = {}
        self.constants: dict[Slot, Term | None] = {UNBOUND: None}
        self.slot_names: dict[Slot, str] = {}
        self.node_slots: set[tuple[Slot, Slot | None]] = set()
        self.next_slot = 0
        self.parameter_slots: dict[tree.Constant | ListConstant, Slot] = {}
        self._hidden_nodes = tree.unused_blank_nodes()
        resolver = analysis.create_resolver()
        self._named_graphs = resolver.resolve_graphs(GraphContext("each"))
        self._default_graphs = resolver.resolve_graphs(GraphContext())
        lists_graphs = query.default_graphs or (not query.named_graphs and self.parsed.syntax_tree.default_graphs)
        is_merged = lists_graphs or self._default_graphs.is_single_graph
        self._default_mode = GraphMode.MERGE if is_merged else GraphMode.UNION

    # --- slots --------------------------------------------------------------------------------------------------

    def create_slot(self, name: str = "") -> Slot:
        """Return a new slot, for the variable `name` if there is one."""
        self.slot_names[self.next_slot] = name
        self.next_slot += 1
        return self.next_slot - 1

    def resolve(self, constant: tree.SubjectOrObject) -> Term:
        """Return the term for a constant, in the store's canonical form."""
        assert isinstance(constant, tree.Constant), "triple terms are not planned"
        return parse_canonical_term(constant.text, self.parsed.prologue.base_iri)

    def add_constant(self, term: Term) -> Slot:
        """Return a slot for a term that all queries of the plan have."""
        slot = -2 - len(self.constants) - len(self.parameters)
        self.constants[slot] = term
        return slot

    def add_parameter(self, constant: tree.SubjectOrObject | ListConstant) -> Slot:
        """Return the slot for a constant or a list in which the queries of the plan may differ."""
        assert isinstance(constant, tree.Constant | ListConstant), "triple terms are not planned"
        if constant not in self.parameter_slots:
            slot = self.parameter_slots[constant] = -2 - len(self.constants) - len(self.parameters)
            self.parameters[slot] = (
                constant.resolve(self.resolve) if isinstance(constant, ListConstant) else self.resolve(constant)
            )
        return self.parameter_slots[constant]

    def list_shared_slots(
        self, bodies: Iterable[Body], first_own_slot: Slot, outputs: Iterable[Slot] = ()
    ) -> tuple[Slot, ...]:
        """List the slots that nested bodies share with their rule. Raise UnsupportedQuery if the bodies are too large.

        Those are the `outputs`, and all slots below `first_own_slot` that the bodies use, including the negative ones.
        """
        items = [item for body in bodies for item in body]
        check_size(items)
        older = [slot for item in items for slot in list_slots(item) if slot < first_own_slot]
        return tuple(dict.fromkeys((*older, *outputs)))

    def create_union(self, branches: Sequence[Sequence[Item]], first_own_slot: Slot, outputs: Iterable[Slot]) -> Union:
        """Return the union of branches, each of which gives a value to all `outputs`."""
        bodies = tuple(map(tuple, branches))
        return Union(bodies, self.list_shared_slots(bodies, first_own_slot, outputs))

    def create_exists(self, items: Sequence[Item], first_own_slot: Slot) -> Exists:
        """Return an item that tests whether `items` have a solution. Its `target` is a new slot."""
        return Exists(self.create_slot(), tuple(items), self.list_shared_slots([tuple(items)], first_own_slot))

    # --- triples ------------------------------------------------------------------------------------------------

    def split_paths(self, blocks: Iterable[tree.TriplesBlock]) -> list[list[tree.Triple]]:
        """Return the triple patterns of each block, with one for each step of a sequence path."""
        return [
            [step for triple in block.triple_patterns for step in tree.split_sequence_path(triple, self._hidden_nodes)]
            for block in blocks
        ]

    def plan_triples(
        self, triples: Sequence[tree.Triple], nodes: GraphNodes, before: Scope, context: Context
    ) -> Fragment:
        """Plan a block of triple patterns.

        Args:
            triples: The patterns, from `split_paths`.
            nodes: The graph nodes of the block's group.
            before: The variables in scope before the block. The block reuses the slots of the certain ones.
            context: The block's place in the query.

        Raises:
            UnsupportedQuery: A path of length zero has variables at both ends, and nothing else binds either.
        """
        first, fragment = self.next_slot, Fragment()
        if isinstance(context.graph_name, str) and context.graph_name and context.graph_slot is not None:
            fragment.scope[context.graph_name] = Binding(context.graph_slot, True)

        def get_slot(node: tree.SubjectOrObject) -> Slot:
            if not isinstance(node, str):
                return self.add_parameter(node)
            if node not in fragment.scope:
                is_known = node in before and before[node].is_certain
                fragment.scope[node] = before[node] if is_known else Binding(self.create_slot(node), True)
            return fragment.scope[node].slot

        bound = {**context.anchors, **select_certain(before)}
        # A variable that is known to hold a node comes first, because it needs no test.
        names = sorted(bound, key=lambda name: (bound[name].slot, context.graph_slot) not in self.node_slots)
        for name in nodes.choose_anchors(triples, names):
            fragment.scope.setdefault(name, bound[name])
            if (get_slot(name), context.graph_slot) not in self.node_slots:
                fragment.items += self._plan_node_test(get_slot(name), context)
        for triple in triples:
            fragment.items += self._plan_triple(triple, get_slot, context)
            for end in nodes.required_constants.intersection(triple[::2]):
                fragment.items += self._plan_node_test(get_slot(end), context)
        self.node_slots.update(
            (slot, context.graph_slot) for name, (slot, _) in fragment.scope.items() if slot >= first and name in nodes
        )
        return fragment

    def _plan_triple(
        self, triple: tree.Triple, get_slot: Callable[[tree.SubjectOrObject], Slot], context: Context
    ) -> list[Item]:
        subject, path, object_ = triple
        ends, graph = (get_slot(subject), get_slot(object_)), context.graph_slots
        if tree.list_alternatives(path):
            return [self._plan_alternatives(triple, get_slot, context)]
        match path:
            case tree.PredicatePath(str(name)):
                return [Lookup(self.create_source(None, context), (*ends, get_slot(name), *graph))]
            case tree.PredicatePath(tree.Constant() as predicate):
                return [Lookup(self.create_source(predicate, context), (*ends, *graph))]
            case tree.NegatedPropertySet():
                return self._plan_negated_path(ends, path, context)
        source = PathSource(self._convert_path(path, context), not tree.path_always_matches_quad(path))
        return [Lookup(source, (*ends, *graph))]

    def create_source(self, predicate: tree.Constant | None, context: Context) -> QuadSource:
        """Return the quads with a predicate, or with any, in the active graph."""
        iri = None if predicate is None else self.resolve(predicate)
        assert iri is None or isinstance(iri, NamedNode), "the parser accepts only IRIs as predicates"
        if context.graph_slot is None:
            return QuadSource(iri, self._default_graphs, self._default_mode)
        return QuadSource(iri, self._named_graphs, GraphMode.EACH)

    # --- paths --------------------------------------------------------------------------------------------------

    def _convert_path(self, path: tree.PropertyPath, context: Context) -> Path:
        match path:
            case tree.PredicatePath(predicate):
                assert isinstance(predicate, tree.Constant), "a variable cannot be part of a path"
                return Link(self.create_source(predicate, context))
            case tree.InversePath(inner):
                return reverse_path(self._convert_path(inner, context))
            case tree.SequencePath(steps):
                return Chain(tuple(self._convert_path(step, context) for step in steps))
            case tree.AlternativePath(paths):
                return Choice(tuple(self._convert_path(inner, context) for inner in paths))
            case tree.RepeatedPath(inner, allows_zero_length, is_transitive):
                return Repetition(self._convert_path(inner, context), allows_zero_length, is_transitive)
        source = self.create_source(None, context)
        directions = {False: path.forward_predicates, True: path.inverse_predicates}
        links = [
            Link(source, is_backwards, frozenset(map(self.resolve, predicates)))
            for is_backwards, predicates in directions.items()
            if predicates
        ]
        return Choice(tuple(links))

    def _plan_alternatives(
        self, triple: tree.Triple, get_slot: Callable[[tree.SubjectOrObject], Slot], context: Context
    ) -> Union:
        """Plan an alternative path as a union, so that a pair of nodes matches once for each branch that links it."""
        subject, path, object_ = triple
        slots = {end: get_slot(end) for end in (subject, object_)}
        first = self.next_slot

        def get_own_slot(node: tree.SubjectOrObject) -> Slot:
            if node not in slots:
                slots[node] = self.create_slot()
            return slots[node]

        branches = []
        for alternative in tree.list_alternatives(path):
            branch = (subject, alternative, object_)
            steps = tree.split_sequence_path(branch, self._hidden_nodes)
            items = [item for step in steps for item in self._plan_triple(step, get_own_slot, context)]
            if may_match_absent_constant(triple, ()):
                # Another branch may match a constant that is no node, so the group does not test that for all.
                for constant in GraphNodes([branch]).required_constants:
                    items += self._plan_node_test(slots[constant], context)
            branches.append(items)
        return self.create_union(branches, first, ())

    def _plan_negated_path(
        self, ends: tuple[Slot, Slot], path: tree.NegatedPropertySet, context: Context
    ) -> list[Item]:
        """Plan a negated set without inverse predicates. It has one match for each predicate that links its ends."""
        predicate = self.create_slot()
        excluded = [self.add_constant(self.resolve(constant)) for constant in path.forward_predicates]
        return [
            Lookup(self.create_source(None, context), (*ends, predicate, *context.graph_slots)),
            Filter(Call("NOT IN", (predicate, *excluded))),
        ]

    def _plan_node_test(self, node: Slot, context: Context) -> list[Item]:
        """Plan the condition that a term is the subject or the object of some triple."""
        first, source = self.next_slot, self.create_source(None, context)
        other, predicate = self.create_slot(), self.create_slot()
        graph = context.graph_slots
        branches = [[Lookup(source, (*ends, predicate, *graph))] for ends in ((node, other), (other, node))]
        exists = self.create_exists([self.create_union(branches, first, ())], first)
        return [exists, Filter(exists.target)]


def select_certain(scope: Scope) -> Scope:
    """Return the variables of a scope that every solution binds."""
    return {name: binding for name, binding in scope.items() if binding.is_certain}


def check_size(items: Sequence[Item]) -> None:
    """Raise UnsupportedQuery if a body has too many joins."""
    if sum(isinstance(item, Lookup | Union) for item in items) > _MAX_JOINS:
        raise UnsupportedQuery("too many patterns")
    count = 0.0
    for item in walk_items(items):
        count += isinstance(item, Lookup | Union)
        if isinstance(item, Union):
            single_count = sum(len(branch) == 1 and isinstance(branch[0], Lookup) for branch in item.branches)
            count -= single_count * (1 - 1 / _SINGLE_LOOKUPS_PER_JOIN)
        if count > _MAX_NESTED_JOINS:
            raise UnsupportedQuery("too many patterns")
