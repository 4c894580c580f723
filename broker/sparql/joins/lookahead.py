"""The lookahead, which lets a run start from a selective operand that the query has after a BIND, OPTIONAL or MINUS.

The text on the left can become the text on the right:

    ?o :result ?c BIND(?c + 273 AS ?k) ?o :by :d7            ?o :by :d7 . ?o :result ?c BIND(?c + 273 AS ?k)

That keeps the results if each variable that the operand shares with the skipped element is bound before that element
anyway. Operands move only if the run is cheaper with them than without them, and has no more rows. So the choice does
not depend on what the skipped elements cost or remove, about which the planner knows little.
"""

from __future__ import annotations

from triplewire.broker.sparql.tree import calls_volatile_function

from .operands import Element, GroupOperands, Operand, list_matched_variables, list_variables, split_into_components
from .plan import list_operands
from .scopes import is_safe_in_lateral, list_mentioned_variables
from .search import JoinFunction, PartialPlan, estimate_cost, order_run

_MIN_WORK_PER_ROW = 20  # a cheaper run is not worth another search
_MAX_OPERANDS = 32  # in one search, whose time grows with the square of their number


def list_movable_operands(operands: GroupOperands, position: int) -> list[Operand]:
    """List the operands of later runs that can move into the run at `position` without changing the results."""
    movable: list[Operand] = []
    bound: set[str] = set()
    blocked: set[str] = set()  # the variables that a skipped element must be able to see without a value
    for index, part in enumerate(operands.sections):
        if not isinstance(part, Element):
            bound.update(*map(list_matched_variables, part))
            if index > position:
                movable += [operand for operand in part if _can_move(operand, blocked)]
        elif index > position:
            if calls_volatile_function(part.node):
                break  # the rows before the element decide how often it calls the function
            blocked |= list_mentioned_variables(part.node) - bound
    return movable


def _can_move(operand: Operand, blocked: set[str]) -> bool:
    if isinstance(operand, Element) and not is_safe_in_lateral(operand.node, frozenset()):
        return False  # such as a SERVICE, or a sub-SELECT that may decide the order of the rows
    return blocked.isdisjoint(list_variables(operand))


def order_run_with_lookahead(
    plan: PartialPlan, run: list[Operand], later: list[Operand], join: JoinFunction
) -> tuple[PartialPlan, list[Operand]]:
    """Extend a plan by a run, and by those `later` operands that make the run cheaper. Also return those operands."""
    alone = order_run(plan, run, join)
    if not later or alone.work - plan.work < _MIN_WORK_PER_ROW * max(plan.rows, 1):
        return alone, []
    if moved := _find_leading_operands(plan, run, later, join):
        extended = order_run(plan, [*run, *moved], join)
        if estimate_cost(extended) < estimate_cost(alone) and extended.rows <= alone.rows:
            return extended, moved
    return alone, []


def _find_leading_operands(
    plan: PartialPlan, run: list[Operand], later: list[Operand], join: JoinFunction
) -> list[Operand]:
    """Order a run together with `later` operands, and return those that come before the last of the run's own."""
    connected: list[Operand] = []
    for component in split_into_components([*run, *later], plan.bindings.keys()):
        if component[0] in run and component[-1] in later:
            connected += component
    if len(connected) > _MAX_OPERANDS:
        return []
    new_stages = order_run(plan, connected, join).stages[len(plan.stages) :]
    order = list(list_operands(new_stages))
    while order and order[-1] not in run:
        order.pop()
    return [operand for operand in order if operand not in run]
