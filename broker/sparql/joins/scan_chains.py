"""Hash joins of large predicates on disk, in place of the lookups that the search has chosen.

Theory of operation. On disk, a lookup takes as long as reading about twenty quads in a row, and a hash join needs about
four times as long for a quad as reading it. So if a join looks up most of a pattern's quads, it is quicker to read them
all. But a wrong hash join reads a whole predicate for a few rows, or exceeds the query's memory, and the usual figures
are too coarse to rule that out: they stop counting early, and they guess what a FILTER keeps.

So a finished plan is changed only where its rows are certain. A *scan chain* is the start of a group that is evaluated
once and read to its end: a triple pattern, followed by lookups of further ones, with no FILTER in between. The matches
of those patterns are counted, each only as far as the decision needs. That takes a small fraction of the time of the
lookups, and the counts are cached like other figures.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import NamedTuple

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.tree import Constant, Expression, PredicatePath, Select

from .figures import Figures, PatternKey, to_graph_key
from .operands import Element, Pattern
from .plan import GroupPlan, JoinMethod, Stage
from .scopes import list_mentioned_variables

_MIN_ROWS = 20_000  # fewer lookups take little time, because they mostly read cached blocks
_MAX_QUADS_PER_LOOKUP = 2  # a hash join may read this many quads for each lookup that it saves
# A row in Oxigraph's hash table has room for each variable of the chain, in a vector that grows by doubling.
_BYTES_PER_ROW, _BYTES_PER_SLOT, _MIN_SLOTS = 200, 40, 4


class ScanChain(NamedTuple):
    """The patterns of a group's first stages, with the group's offset, and the number of variables after each stage."""

    group_offset: int
    keys: tuple[PatternKey, ...]
    variable_counts: tuple[int, ...]


def find_scan_chains(
    query: Select, plans: Sequence[GroupPlan], figures: Mapping[PatternKey, Figures]
) -> tuple[ScanChain, ...]:
    """Find the scan chains that may be large. `plans` are those of the outermost groups, without given variables."""
    if not plans or plans[0].group is not query.written_where:
        return ()
    plan = plans[0]
    filters = [node for node in tree.walk(query, services=False) if isinstance(node, tree.Filter)]
    tests = [test for node in filters for test in node.expression.conjuncts()]
    chains = []
    for group_plan in _list_fully_read_groups_of_select(query, plan, is_read_fully=query.form != "ASK"):
        links = list(_list_chained_patterns(group_plan.stages, tests))
        if len(links) > 1 and figures[links[0][0]].size >= _MIN_ROWS / 4:  # the figure can be too small
            keys, variable_counts = zip(*links, strict=True)
            chains.append(ScanChain(group_plan.group.start_offset, keys, variable_counts))
    return tuple(chains)


def choose_hash_joins(
    chains: Sequence[ScanChain], count_matches: Callable[[PatternKey, int], float], max_bytes: int
) -> tuple[int, ...]:
    """Return for each chain how many of its lookups become hash joins, whose tables together fit into `max_bytes`.

    `count_matches` counts the matches of a pattern up to a limit. It returns that limit if it cannot count them.
    """
    join_counts = []
    free_bytes: float = max_bytes
    for chain in chains:
        join_count, used_bytes = _choose_for_chain(chain, count_matches, free_bytes)
        join_counts.append(join_count)
        free_bytes -= used_bytes
    return tuple(join_counts)


def _choose_for_chain(
    chain: ScanChain, count_matches: Callable[[PatternKey, int], float], max_bytes: float
) -> tuple[int, float]:
    """Return the number of a chain's hash joins, and the memory of their tables."""
    choice = 0, 0.0
    row_bytes = list(map(_estimate_row_bytes, chain.variable_counts))
    row_count = largest_size = count_matches(chain.keys[0], int(max_bytes / row_bytes[1]) + 1)
    stored_rows = 0.0
    for position in range(1, len(chain.keys)):
        max_table_size = max_bytes / row_bytes[position] - stored_rows
        if row_count < _MIN_ROWS or largest_size > max_table_size:
            break
        max_size = int(min(max_table_size, _MAX_QUADS_PER_LOOKUP * row_count))
        size = count_matches(chain.keys[position], max_size + 1)
        if size > max_size:
            break
        largest_size = max(largest_size, size)  # Oxigraph decides which side it stores
        stored_rows += largest_size
        row_count = min(row_count, size)
        choice = position, stored_rows * row_bytes[position]
    return choice


def _estimate_row_bytes(variable_count: int) -> int:
    slot_count = _MIN_SLOTS if variable_count <= _MIN_SLOTS else 2 * variable_count
    return _BYTES_PER_ROW + _BYTES_PER_SLOT * slot_count


def _list_fully_read_groups_of_select(select: Select, plan: GroupPlan, *, is_read_fully: bool) -> Iterator[GroupPlan]:
    """Yield the plans of the groups that are evaluated once and read to their end."""
    reads_all = select.has_grouping or bool(select.order_by) or (is_read_fully and select.limit is None)
    return _list_fully_read_groups(plan, is_read_fully=reads_all)


def _list_fully_read_groups(plan: GroupPlan, *, is_read_fully: bool) -> Iterator[GroupPlan]:
    match plan.group.elements:
        case [tree.SubSelect(inner)]:
            yield from _list_fully_read_groups_of_select(inner, plan.inner_plans[0], is_read_fully=is_read_fully)
            return
    if is_read_fully:
        yield plan
    for stage in filter(_is_evaluated_once, plan.stages):
        for inner_plan in stage.inner_plans:
            yield from _list_fully_read_groups(inner_plan, is_read_fully=is_read_fully)


def _is_evaluated_once(stage: Stage) -> bool:
    if stage.method not in {JoinMethod.AS_WRITTEN, JoinMethod.HASH_JOIN}:
        return False
    match stage.operand:
        case Element(tree.NamedGraphPattern(str(), group)):  # these are evaluated for each graph (`workarounds.graphs`)
            return not any(isinstance(node, tree.SubSelect | tree.Values) for node in tree.walk(group))
        case Element(tree.Bind()):  # its inner plans are those of EXISTS
            return False
    return True


def _list_chained_patterns(stages: Sequence[Stage], tests: Sequence[Expression]) -> Iterator[tuple[PatternKey, int]]:
    """Yield the patterns of a scan chain, each with the number of variables that the chain has bound with it."""
    bound: set[str] = set()
    for stage in stages:
        pattern = stage.operand
        if not isinstance(pattern, Pattern) or not pattern.variables:
            return
        subject, path, object_ = pattern.triple
        if not isinstance(path, PredicatePath) or not isinstance(path.predicate, Constant):
            return
        if bound:
            is_linked = subject in bound or object_ in bound
            if (
                stage.method is not JoinMethod.LOOKUPS
                or not is_linked
                or any(_can_apply(test, bound) for test in tests)
            ):
                return
        elif isinstance(subject, Constant) and isinstance(object_, Constant):
            return
        key = PatternKey(
            to_graph_key(pattern.graph_name),
            subject if isinstance(subject, Constant) else None,
            path.predicate,
            object_ if isinstance(object_, Constant) else None,
        )
        bound |= pattern.variables
        yield key, len(bound)


def _can_apply(test: Expression, bound: AbstractSet[str]) -> bool:
    """Check whether Oxigraph may apply a test of a FILTER to rows that have the `bound` variables."""
    if test.exists_patterns:
        return not bound.isdisjoint(list_mentioned_variables(test))
    return test.variables <= bound
