"""Plans the operators that tell when a comparison of a computed time with NOW() flips.

Theory of operation
-------------------

    ?call :stop :s1 ; :planned ?p OPTIONAL { ?call :delay ?d } FILTER(?p + COALESCE(?d, :zero) > NOW())

No index of the store leads from the present time to the calls that are due. So the plan gets a `DeadlineStage`, whose
rule is the same join without the comparison. Its operator stores the rows whose times lie ahead, and writes keep it up
to date like any other operator. When a row is due, the term for the comparison (`deltas`) starts at that row. Besides
the operands, a row has the subjects of the patterns, so that this term need not search for them.

The operator may have too many rows, but it must have each solution that the term can join. The term reads the items
before the comparison in the new state, and those after it in the old state. When the operator is asked, it is in the
new state. So its rule may have any of the earlier items, but of the later ones only those that time cannot change. If
the comparison is nested in a union, an EXISTS or a DISTINCT, the same holds for the items of the enclosing bodies.

The rule leaves out the earlier filters on time, so that `?t > NOW() && ?t < NOW() + :hour` needs only one operator. It
can still contain an earlier comparison, such as one inside an OPTIONAL. It then has all items of that comparison's own
rule, so the rows of the earlier operator suffice for it too.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

from triplewire.broker.sparql.workarounds.now_comparisons import INSTANT_FUNCTION
from triplewire.spu.analysis.clock import TIME_OF_DAY_CAST
from triplewire.spu.computed_times import Summand
from triplewire.spu.dataflow.rules import (
    NOW,
    Body,
    Call,
    Compute,
    Deadlines,
    DeadlineStage,
    Distinct,
    Equal,
    Exists,
    Expression,
    Filter,
    Item,
    Lookup,
    OperatorSource,
    PathSource,
    QuadSource,
    Rule,
    Slot,
    TimedCompute,
    TimeTest,
    Union,
    list_expression_slots,
    list_slots,
    replace_inner_bodies,
    walk_expression,
    walk_items,
)

from .windows import mark_windows


def plan_deadlines(body: Body, first_stage_number: int) -> tuple[Body, list[DeadlineStage]]:
    """Return a rule's body in which each comparison of a computed time has its `deadlines`, and the new stages."""
    comparisons = list(filter(None, map(_get_comparison, walk_items(body))))
    if not comparisons:
        return body, []
    planner = _DeadlinePlanner(comparisons, first_stage_number)
    return planner.link(body, (), ()), planner.list_stages()


def _get_comparison(item: Item) -> Call | None:
    return item.expression if isinstance(item, TimedCompute) and item.is_comparison else None


@dataclass(slots=True)
class _Draft:
    deadlines: Deadlines
    comparisons: dict[tuple[Summand, ...], None] = field(default_factory=dict)


class _DeadlinePlanner:
    """A rewriter of the bodies of one rule. Comparisons for which it finds the same join share a stage."""

    def __init__(self, comparisons: Sequence[Call], first_stage_number: int) -> None:
        self._operands = dict.fromkeys(slot for call in comparisons for slot in list_expression_slots(call))
        self._first_stage_number = first_stage_number
        self._drafts: dict[Body, _Draft] = {}

    def list_stages(self) -> list[DeadlineStage]:
        return [
            DeadlineStage(Rule(mark_windows(body), draft.deadlines.slots), tuple(draft.comparisons))
            for body, draft in self._drafts.items()
        ]

    def link(self, body: Body, outer_earlier: Body, outer_later: Body) -> Body:
        """Return a body whose comparisons have their `deadlines`. The other arguments are from enclosing bodies."""
        items: list[Item] = []
        for position, item in enumerate(body):
            items.append(self._link_item(item, (*outer_earlier, *items), (*body[position + 1 :], *outer_later)))
        return tuple(items)

    def _link_item(self, item: Item, earlier: Body, later: Body) -> Item:
        if isinstance(item, TimedCompute) and item.is_comparison:
            return replace(item, deadlines=self._add_comparison(item.expression, earlier, later))
        return replace_inner_bodies(item, lambda body: self.link(body, earlier, later))

    def _add_comparison(self, comparison: Call, earlier: Body, later: Body) -> Deadlines:
        body = self._remove_unused(_remove_time_filters([*earlier, *_select_restrictions(earlier, later)]))
        if body not in self._drafts:
            slots = {slot for item in body for slot in list_slots(item)}
            operands = [slot for slot in self._operands if slot < 0 or slot in slots]
            head = tuple(dict.fromkeys([*_list_subjects(body), *operands]))
            self._drafts[body] = _Draft(Deadlines(self._first_stage_number + len(self._drafts), head))
        draft = self._drafts[body]
        summands = [Summand(sign, draft.deadlines.slots.index(slot)) for sign, slot in _solve_for_now(comparison)]
        draft.comparisons[tuple(summands)] = None
        return draft.deadlines

    def _remove_unused(self, items: list[Item]) -> Body:
        """Remove the items that only give a value to a slot that nothing reads."""
        uses = Counter([*self._operands, *(slot for item in items for slot in set(list_slots(item)))])
        kept = []
        for item in reversed(items):
            if any(slot >= 0 and uses[slot] == 1 for slot in _list_outputs(item)):
                uses.subtract(set(list_slots(item)))
            else:
                kept.append(item)
        return tuple(reversed(kept))


def _list_outputs(item: Item) -> Sequence[Slot]:
    """List the slots to which an item can give exactly one value, whatever its other slots have."""
    if isinstance(item, Equal):
        return (item.left, item.right)
    return (item.target,) if isinstance(item, Compute | Exists | TimeTest | TimedCompute) else ()


def _select_restrictions(earlier: Body, later: Body) -> list[Item]:
    """Return those later items that time cannot change, and that are joined with the earlier items."""
    known = {slot for item in earlier for slot in list_slots(item)}
    positions: set[int] = set()
    while added := [at for at, item in enumerate(later) if at not in positions and _can_follow(item, known)]:
        positions.update(added)
        known.update(slot for position in added for slot in list_slots(later[position]))
    return [later[position] for position in sorted(positions)]


def _can_follow(item: Item, known: set[Slot]) -> bool:
    match item:
        case Lookup(OperatorSource()):
            return False
        case Lookup(PathSource(), slots):
            return known.issuperset(slots[2:]) and any(slot >= 0 and slot in known for slot in slots[:2])
        case Lookup(_, slots):
            return any(slot >= 0 and slot in known for slot in slots)
        case Equal(left, right):
            return left in known or right in known
        case Compute(_, expression) | Filter(expression):
            return all(slot < 0 or slot in known for slot in list_expression_slots(expression))
    return False


def _remove_time_filters(items: Sequence[Item]) -> list[Item]:
    """Remove the filters that read a comparison with NOW(), or an EXISTS that has one."""
    targets = {
        item.target
        for item in items
        if isinstance(item, TimeTest | TimedCompute | Exists)
        and any(isinstance(part, TimeTest) or _get_comparison(part) for part in walk_items([item]))
    }
    return [item for item in items if not isinstance(item, Filter) or targets.isdisjoint(list_slots(item))]


def _list_subjects(body: Body) -> Iterator[Slot]:
    """Yield the variables from which a join finds the other values of a solution with few lookups."""
    for item in body:
        if isinstance(item, Lookup | Union | Distinct):
            is_pattern = isinstance(item, Lookup) and isinstance(item.source, QuadSource)
            yield from (slot for slot in (item.slots[:1] if is_pattern else item.slots) if slot >= 0)


def reduce_to_summands(expression: Expression) -> Expression:
    """Remove the calls that keep the time of day of their first argument. That leaves sums, ADJUST and NOW()."""
    if not isinstance(expression, Call):
        return expression
    if expression.name in {TIME_OF_DAY_CAST, INSTANT_FUNCTION}:
        return reduce_to_summands(expression.arguments[0])
    return Call(expression.name, tuple(map(reduce_to_summands, expression.arguments)))


def _solve_for_now(expression: Expression) -> list[tuple[int, Slot]]:
    """Return the signed slots whose sum is the time at which both sides of a comparison are equal."""
    (now_sign, _), *others = _list_signed_operands(reduce_to_summands(expression), 1)
    return [(-sign * now_sign, slot) for sign, slot in others if isinstance(slot, int)]


def _list_signed_operands(expression: Expression, sign: int) -> list[tuple[int, Expression]]:
    """List the operands of a sum or a comparison from NOW() outwards. A comparison counts as a subtraction.

    The zone of an ADJUST has the sign 0.
    """
    if expression == NOW or not isinstance(expression, Call):
        return [(sign, expression)]
    left, right = expression.arguments
    operands = [
        _list_signed_operands(left, sign),
        _list_signed_operands(right, sign * {"+": 1, "ADJUST": 0}.get(expression.name, -1)),
    ]
    if NOW in walk_expression(right):
        operands.reverse()
    return [*operands[0], *operands[1]]
