"""The plan of a group, as the planner hands it to the writer."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Iterator
from enum import Enum, auto
from typing import NamedTuple

from triplewire.broker.sparql.tree import GroupGraphPattern, Values

from .conditions import Conditions
from .estimates import Bindings, Estimate
from .operands import Element, JoinedExists, Operand


class JoinMethod(Enum):
    """The way in which an operand is combined with the rows before it."""

    AS_WRITTEN = auto()  # the first operand, a BIND or a MINUS
    LOOKUPS = auto()  # one evaluation for each row
    HASH_JOIN = auto()  # one evaluation in all
    EXISTS = auto()  # lookups that stop at the first match, and keep the row if there is one
    NOT_EXISTS = auto()  # the same for a MINUS or a negated OPTIONAL, which keep the row if there is none


class OuterScope(NamedTuple):
    """The surroundings of a group.

    Attributes:
        given: The variables that have values from outside the group.
        is_in_exists: Whether the group is inside EXISTS.
        conditions: The conditions of enclosing groups, which Oxigraph moves into this one.
        wanted_rows: The number of rows after which the group's reader stops.
        read_share: The share of the group's rows after which the reader of an enclosing group stops.
    """

    given: Bindings
    is_in_exists: bool
    conditions: Conditions = frozenset()
    wanted_rows: float = math.inf
    read_share: float = 1


class Stage(NamedTuple):
    """One join of a plan.

    Attributes:
        operand: The right side of the join. A list is a sub-plan, which is evaluated on its own for a hash join.
        method: How the operand is combined with the rows of the earlier stages.
        inner_plans: The plans of the groups inside the operand.
        early_conditions: The conditions to apply after this stage, which Oxigraph itself would apply last.
        rows: The estimated number of rows that pass the early conditions.
        known_variables: For a triple pattern, the variables that have values when it is evaluated.
        joined_exists: For a BIND, the EXISTS in its expression that are joined with the rows before it.
        is_backward: For a repeated path between two known ends, whether the search starts at the object.
    """

    operand: Operand | list[Stage]
    method: JoinMethod
    inner_plans: tuple[GroupPlan, ...] = ()
    early_conditions: Conditions = frozenset()
    rows: float = 0
    known_variables: Collection[str] = ()
    joined_exists: tuple[JoinedExists, ...] = ()
    is_backward: bool = False


class GroupPlan(NamedTuple):
    """The order and the methods of a group's joins.

    Attributes:
        group: The group.
        stages: The group's elements other than FILTER, in the order of evaluation.
        filters: The group's FILTER elements, except those that a NOT EXISTS replaces.
        inner_plans: The plans of its sub-SELECT, and of the EXISTS in its filters.
        estimate: The estimate for one evaluation.
        moved_values: The VALUES block from the end of the query, if a stage has taken it.
        is_joined_with_values: Whether a VALUES block remains at the end of the query, to be joined with the group.
        joined_exists: The EXISTS in the filters that are joined with the rows of the stages.
        exists_after_where: For a WHERE clause, the EXISTS in the later clauses that are joined with its rows.
        passing_share: The estimated share of the rows that pass each MINUS and EXISTS, which `estimate` ignores.
    """

    group: GroupGraphPattern
    stages: tuple[Stage, ...]
    filters: list[Element]
    inner_plans: tuple[GroupPlan, ...]
    estimate: Estimate
    moved_values: Values | None = None
    is_joined_with_values: bool = False
    joined_exists: tuple[JoinedExists, ...] = ()
    exists_after_where: tuple[JoinedExists, ...] = ()
    passing_share: float = 1


def list_operands(stages: Iterable[Stage]) -> Iterator[Operand]:
    """Yield the operands of some stages and of their sub-plans, in the order of evaluation."""
    for stage in stages:
        if isinstance(stage.operand, list):
            yield from list_operands(stage.operand)
        else:
            yield stage.operand


def index_plans(plans: Iterable[GroupPlan]) -> dict[int, GroupPlan]:
    """Return some plans and all plans inside them, by the offset of each one's group."""
    plan_by_offset: dict[int, GroupPlan] = {}

    def add_plans(plans: Iterable[GroupPlan]) -> None:
        for plan in plans:
            plan_by_offset[plan.group.start_offset] = plan
            add_plans(plan.inner_plans)
            add_plans_of_stages(plan.stages)

    def add_plans_of_stages(stages: Iterable[Stage]) -> None:
        for stage in stages:
            add_plans(stage.inner_plans)
            if isinstance(stage.operand, list):
                add_plans_of_stages(stage.operand)

    add_plans(plans)
    return plan_by_offset
