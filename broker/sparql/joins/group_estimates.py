"""Estimates of VALUES, UNION and SELECT, from those of their parts. `estimates` explains the model."""

from __future__ import annotations

import math
from collections.abc import Iterable
from collections.abc import Set as AbstractSet

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.tree import Select

from .conditions import estimate_kept_share
from .estimates import Binding, Bindings, Estimate
from .seeds import list_sample_values

# The plan of a sub-SELECT is shared by all queries that differ only in their constants, such as its LIMIT.
_ASSUMED_LIMIT = 100
_WORK_OF_GROUPING = 8  # to set up the groups and their aggregates, which each lookup of a sub-SELECT does again


def estimate_values(block: tree.Values) -> Estimate:
    """Estimate a VALUES block."""
    # The parser does not keep the rows of a very long block.
    count = tree.MAX_STORED_VALUES_ROWS if block.rows is None else len(block.rows)
    bindings = dict.fromkeys(block.variables, Binding(count, is_always_bound=False))
    for name in block.always_bound_variables:
        bindings[name] = Binding(count, list_sample_values(block, name))
    return Estimate(max(count, 1), count, bindings)


def estimate_union(branches: list[Estimate], variables: Iterable[str]) -> Estimate:
    """Estimate a UNION that can bind some variables, from the estimates of its branches."""
    rows = sum(branch.rows for branch in branches)
    bindings = {}
    for name in variables:
        parts = [branch.bindings[name] for branch in branches if name in branch.bindings]
        is_always_bound = len(parts) == len(branches) and all(part.is_always_bound for part in parts)
        values = parts[0].values if len(branches) == len(parts) == 1 else ()
        unbound_rows = sum(
            branch.rows * (branch.bindings[name].unbound_share if name in branch.bindings else 1) for branch in branches
        )
        domain = max((part.domain for part in parts), default=1)
        bindings[name] = Binding(domain, values, is_always_bound, unbound_rows / rows if parts and rows else 0)
    applied = frozenset.intersection(*(branch.applied_conditions for branch in branches))
    startup_work = sum(branch.startup_work for branch in branches)
    return Estimate(sum(branch.work for branch in branches), rows, bindings, applied, startup_work)


def estimate_ranked_rows(select: Select, where: Estimate) -> float:
    """Estimate among how many rows the first key of an ORDER BY selects, from the estimate of the WHERE clause.

    Those are the groups if the key needs their aggregates, and otherwise the solutions.
    """
    keys = select.group_by_variables
    if (
        select.has_grouping
        and len(keys) == len(select.group_by)
        and not select.order_by[0].expression.is_function_of(keys)
    ):
        return count_combinations(keys, where)
    return where.rows


def count_combinations(names: Iterable[str], where: Estimate) -> float:
    """Estimate how many different values some variables have together in the rows of a WHERE clause."""
    domains = (where.bindings[name].domain if name in where.bindings else where.rows for name in names)
    return min(where.rows, math.prod(domains))


def estimate_distinct(columns: AbstractSet[str], where: Estimate, given: Bindings) -> Estimate:
    """Estimate the distinct values that some variables have together in the rows of a group."""
    rows = count_combinations(columns - given.keys(), where)
    bindings = {name: where.bindings.get(name, Binding()) for name in columns}
    return Estimate(where.work + where.rows, rows, bindings, startup_work=where.startup_work)


def estimate_select(select: Select, where: Estimate, given: Bindings) -> Estimate:
    """Estimate a SELECT from the estimate of its WHERE clause. GROUP BY, DISTINCT and LIMIT reduce the rows.

    HAVING counts as a condition on all columns. Each `given` variable has one value in an evaluation.
    """
    columns = tree.variables_in_scope(select)
    rows = where.rows
    if select.has_grouping and len(select.group_by_variables) == len(select.group_by):
        rows = count_combinations(set(select.group_by_variables) - given.keys(), where)
    elif select.distinct:
        rows = count_combinations(columns - given.keys(), where)
    if select.limit is not None:
        rows = min(rows, _ASSUMED_LIMIT)
    unknown = Binding(max(rows, 1), is_always_bound=False)
    bindings = {name: where.bindings.get(name, unknown) for name in columns}
    applied = where.applied_conditions if rows == where.rows else frozenset()
    if select.having:
        applied = frozenset({frozenset(columns)})
        rows *= estimate_kept_share(applied)
    work = where.work + where.rows
    if select.has_grouping:
        work += _WORK_OF_GROUPING
    startup_work = work if select.has_grouping or select.order_by else where.startup_work
    return Estimate(work, rows, bindings, applied, startup_work)
