"""The planner's layer for group graph patterns, which it translates as follows.

    A B              A variable that both sides certainly bind must be equal. If one side may leave it unbound, a
                     union or a filter also accepts that case.
    A UNION B        A `Union`, whose branches copy their variables into common slots.
    A OPTIONAL B     A, joined with the union of B and of NOT EXISTS B.
    A MINUS B        A, joined with NOT EXISTS B. Both sides must certainly bind some common variable.

The planner raises UnsupportedQuery for any other MINUS.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Sequence

from triplewire.broker.sparql import tree
from triplewire.spu.analysis.occurrence import UnsupportedQuery
from triplewire.spu.dataflow.rules import (
    UNBOUND,
    Body,
    Call,
    Compute,
    Distinct,
    Equal,
    Exists,
    Filter,
    Item,
    Lookup,
    OperatorSource,
    Rule,
    Slot,
    ValuesSource,
    list_slots,
    replace_inner_bodies,
    walk_items,
)

from .expressions import ExpressionPlanner
from .graph_nodes import GraphNodes
from .lists import ListConstant
from .triples import Binding, Context, Fragment, Scope, check_size, select_certain

_MAX_SPLIT_LOOKUPS = 16


class GroupPlanner(ExpressionPlanner, ABC):
    """The planner layer for the elements of a group."""

    @abstractmethod
    def plan_sub_select(self, select: tree.Select, context: Context) -> Fragment:
        """Plan a nested SELECT."""

    def plan_group(self, group: tree.GroupGraphPattern, context: Context) -> Fragment:
        """Plan a group graph pattern with its filters."""
        fragment = self._plan_elements(group, context)
        self._add_filters(group, fragment, context)
        return fragment

    def _add_filters(self, group: tree.GroupGraphPattern, fragment: Fragment, context: Context) -> None:
        for element in group.elements:
            if isinstance(element, tree.Filter):
                self.add_filter(element.expression, fragment, context)

    def _plan_elements(self, group: tree.GroupGraphPattern, context: Context) -> Fragment:
        blocks = self.split_paths(element for element in group.elements if isinstance(element, tree.TriplesBlock))
        nodes = GraphNodes([triple for block in blocks for triple in block])
        fragment = Fragment([], dict(context.outer))
        for element in group.elements:
            first = self.next_slot
            match element:
                case tree.TriplesBlock():
                    triples = self.plan_triples(blocks.pop(0), nodes, fragment.scope, context)
                    self._join(fragment, triples, first)
                case tree.Bind(expression, variable):
                    self.add_binding(variable, expression, fragment, context)
                case tree.OptionalPattern(inner):
                    self._add_optional(inner, fragment, context)
                case tree.Minus(inner):
                    self._add_minus(inner, fragment, context)
                case tree.Filter():
                    pass
                case _:
                    own_context = context._replace(anchors={**context.anchors, **select_certain(fragment.scope)})
                    self._join(fragment, self._plan_operand(element, own_context), first)
            check_size(fragment.items)
        fragment.scope = {name: binding for name, binding in fragment.scope.items() if not name.startswith("_:")}
        return fragment

    def _plan_operand(self, element: tree.GroupElement, context: Context) -> Fragment:
        match element:
            case tree.UnionPattern([group]):
                return self.plan_group(group, context)
            case tree.UnionPattern(groups):
                first = self.next_slot
                return self._unite([self.plan_group(group, context) for group in groups], first, context)
            case tree.NamedGraphPattern():
                return self._plan_graph(element, context)
            case tree.Values():
                return self._plan_values(element)
            case tree.SubSelect(select):
                return self.plan_sub_select(select, context._replace(anchors={}))
        raise AssertionError("the analysis refuses LATERAL and SERVICE")

    def _join(self, left: Fragment, right: Fragment, first_right_slot: Slot) -> None:
        """Join `right` into `left`. The slots from `first_right_slot` on were created for `right`."""
        items, links = list(right.items), list[Item]()
        is_split = False
        for name, theirs in right.scope.items():
            ours = left.scope.setdefault(name, theirs)
            if ours.slot == theirs.slot:
                continue
            if ours.is_certain and theirs.is_certain:
                links.append(Equal(ours.slot, theirs.slot))
            elif theirs.is_certain and not is_split:
                # With two branches, the usual case can look the value up instead of comparing it with all.
                branches = [[Equal(ours.slot, other), *items] for other in (UNBOUND, theirs.slot)]
                outputs = [slot for slot, _ in right.scope.values() if slot not in self.slots_without_value]
                items, is_split = [self.create_union(branches, first_right_slot, outputs)], True
            elif ours.is_certain and not is_split and _can_split_for_operator(left, right):
                # The same for a sub-SELECT after the patterns, whose MAX, for example, may be unbound.
                branches = [[Equal(theirs.slot, other), *left.items] for other in (UNBOUND, ours.slot)]
                left.items, is_split = [self.create_union(branches, self.next_slot, ())], True
            elif ours.is_certain and _is_list_column(theirs.slot, right):
                links.append(self._match_list_column(theirs.slot, ours.slot))
            elif theirs.is_certain and _is_list_column(ours.slot, left):
                links.append(self._match_list_column(ours.slot, theirs.slot))
            else:
                is_unbound = [Call("!", (Call("BOUND", (slot,)),)) for slot in (ours.slot, theirs.slot)]
                links.append(Filter(Call("||", (*is_unbound, Call("SAMETERM", (ours.slot, theirs.slot))))))
            if theirs.is_certain and not ours.is_certain:
                left.scope[name] = theirs
            elif not ours.is_certain:
                left.scope[name] = Binding(slot := self.create_slot(name), False)
                links.append(Compute(slot, Call("COALESCE", (ours.slot, theirs.slot))))
        left.items += [*items, *links]

    def _match_list_column(self, column: Slot, value: Slot) -> Item:
        """Require UNDEF or a value in a column of VALUES. Unlike a filter, this lets an index find the lists."""
        return self.create_union([[Equal(column, other)] for other in (UNBOUND, value)], self.next_slot, ())

    def _unite(self, branches: Sequence[Fragment], first_own_slot: Slot, context: Context) -> Fragment:
        """Return the union of fragments. A variable gets a new slot unless all branches have it from the outside."""
        scope: Scope = {}
        outputs = []
        for name in dict.fromkeys(name for branch in branches for name in branch.scope):
            bindings = {branch.scope.get(name) for branch in branches}
            if len(bindings) == 1 and (common := branches[0].scope[name]).slot < first_own_slot:
                scope[name] = common
                continue
            scope[name] = Binding(self.create_slot(name), all(binding and binding.is_certain for binding in bindings))
            if any(branch.get_slot(name) in self.slots_without_value for branch in branches):
                self.slots_without_value.add(scope[name].slot)
                continue
            outputs.append(scope[name].slot)
            if all((branch.get_slot(name), context.graph_slot) in self.node_slots for branch in branches):
                self.node_slots.add((scope[name].slot, context.graph_slot))
            for branch in branches:
                branch.items.append(Equal(scope[name].slot, branch.get_slot(name)))
        return Fragment([self.create_union([branch.items for branch in branches], first_own_slot, outputs)], scope)

    def _add_optional(self, group: tree.GroupGraphPattern, fragment: Fragment, context: Context) -> None:
        first, context = self.next_slot, context._replace(anchors=select_certain(fragment.scope))
        matched = Fragment([], dict(fragment.scope))
        self._join(matched, self._plan_elements(group, context), first)
        self._add_filters(group, matched, context)  # they also see the variables before the OPTIONAL
        exists = self.create_exists(matched.items, first)
        unmatched = Fragment([exists, Filter(Call("!", (exists.target,)))], fragment.scope)
        union = self._unite([matched, unmatched], first, context)
        fragment.items += union.items
        fragment.scope = union.scope

    def _add_minus(self, group: tree.GroupGraphPattern, fragment: Fragment, context: Context) -> None:
        first = self.next_slot
        right = self.plan_group(group, context._replace(anchors=select_certain(fragment.scope)))
        shared = fragment.scope.keys() & right.scope.keys() & tree.variables_in_scope(group) - {context.graph_name}
        if not any(fragment.scope[name].is_certain and right.scope[name].is_certain for name in shared):
            raise UnsupportedQuery("MINUS whose two sides may share no variable")
        compatible = Fragment([], dict(fragment.scope))
        self._join(compatible, right, first)
        exists = self.create_exists(compatible.items, first)
        fragment.items += [exists, Filter(Call("!", (exists.target,)))]

    def _plan_graph(self, element: tree.NamedGraphPattern, context: Context) -> Fragment:
        if not _always_matches_quad(element.group_pattern):
            raise UnsupportedQuery("GRAPH with a pattern that also matches an empty graph")
        name = element.graph_name
        slot = self.create_slot(name) if isinstance(name, str) else self.add_parameter(name)
        fragment = self.plan_group(element.group_pattern, context._replace(graph_slot=slot, graph_name=name))
        if isinstance(name, str):
            self._join(fragment, Fragment([], {name: Binding(slot, True)}), self.next_slot)
        return fragment

    def _plan_values(self, values: tree.Values) -> Fragment:
        if values.rows is None:
            raise UnsupportedQuery(f"VALUES with more than {tree.MAX_STORED_VALUES_ROWS} rows")
        if len(values.rows) == 1:
            return Fragment(
                [], {name: Binding(self.add_parameter(term), True) for name, term in values.rows[0].items()}
            )
        names = list(dict.fromkeys(name for row in values.rows for name in row))
        names = names if values.rows else sorted(values.variables)
        list_slot = self.add_parameter(ListConstant.from_values(values.rows, names))
        scope = {name: Binding(self.create_slot(name), name in values.always_bound_variables) for name in names}
        return Fragment([Lookup(ValuesSource(), (list_slot, *(binding.slot for binding in scope.values())))], scope)


def join_exists(rule: Rule) -> Rule:
    """Replace each EXISTS that only a FILTER reads, and requires, with a `Distinct` item. A join can start at that."""
    other_items = (item for item in walk_items(rule.body) if not _is_plain_filter(item))
    read_slots = {*rule.head, *(slot for item in other_items for slot in _list_inputs(item))}

    def convert(body: Body) -> Body:
        items = [replace_inner_bodies(item, convert) for item in body]
        for test in [item for item in items if isinstance(item, Exists)]:
            if test.target not in read_slots and Filter(test.target) in items:
                items[items.index(test)] = Distinct(test.body, test.slots)
                items.remove(Filter(test.target))
        return tuple(items)

    return Rule(convert(rule.body), rule.head)


def _is_plain_filter(item: Item) -> bool:
    return isinstance(item, Filter) and not isinstance(item.expression, Call)


def _list_inputs(item: Item) -> Iterable[Slot]:
    return item.slots if isinstance(item, Exists) else list_slots(item)


def _can_split_for_operator(left: Fragment, right: Fragment) -> bool:
    """Check whether `right` starts with the rows of an operator, and `left` is small enough to be planned twice."""
    match right.items:
        case [Lookup(OperatorSource()), *_]:
            return 0 < sum(isinstance(item, Lookup) for item in walk_items(left.items)) <= _MAX_SPLIT_LOOKUPS
    return False


def _is_list_column(slot: Slot, fragment: Fragment) -> bool:
    lookups = (item for item in fragment.items if isinstance(item, Lookup))
    return any(isinstance(lookup.source, ValuesSource) and slot in lookup.slots for lookup in lookups)


def _always_matches_quad(group: tree.GroupGraphPattern) -> bool:
    """Check whether every solution of a group uses a quad of the active graph."""
    for element in group.elements:
        match element:
            case tree.TriplesBlock(triples) if any(tree.path_always_matches_quad(path) for _, path, _ in triples):
                return True
            case tree.UnionPattern(branches) if all(map(_always_matches_quad, branches)):
                return True
            case tree.SubSelect(select) if select.has_group_by or not select.is_aggregate:
                if _always_matches_quad(select.where):
                    return True
    return False
