"""The writer of plans as SPARQL text.

Lookups are written as LATERAL. For a plain join, Oxigraph would choose a method itself, and might evaluate either side
again for each row of the other. It never does that with a side that has a MINUS. So both sides of a hash join end in a
*barrier*: a MINUS that removes nothing. A group without a plan gets barriers where lookups would change the results.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import pairwise

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.graph_scans import GraphScan
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, unused_variable_names
from triplewire.broker.sparql.placeholders import ABSENT_IRI
from triplewire.broker.sparql.tree import GroupGraphPattern, Select
from triplewire.broker.sparql.workarounds.datasets import BasicGraphPatternRewriter
from triplewire.broker.sparql.workarounds.patterns import GroupContext

from .conditions import Conditions, list_selective_tests
from .figures import Storage
from .operands import Element, JoinedExists, Operand, Pattern
from .plan import GroupPlan, JoinMethod, Stage, index_plans, list_operands
from .scopes import find_barriers
from .seeds import FilterSeed

_BARRIER = f"MINUS {{ {ABSENT_IRI} {ABSENT_IRI} {ABSENT_IRI} }}"


class PlanWriter:
    """A writer that replaces the text of one query's groups with their plans.

    Args:
        parsed: The query.
        plans: The plans of the outermost groups that are planned.
        rewriter: The editor of the query's text.
        pattern_rewriter: The formatter of triple patterns, which applies the workarounds for Oxigraph's bugs.
        scanned_storage: The store, if patterns in `GRAPH ?g` are to be marked for `graph_scans`.
        hash_join_counts: For the offset of each scan chain's group, how many of its lookups become hash joins.
    """

    def __init__(
        self,
        parsed: ParsedSparql[Select],
        plans: Iterable[GroupPlan],
        rewriter: SparqlTextRewriter,
        pattern_rewriter: BasicGraphPatternRewriter,
        *,
        scanned_storage: Storage | None,
        hash_join_counts: Mapping[int, int],
    ) -> None:
        self._hash_join_counts = hash_join_counts
        self._scanned_storage = scanned_storage
        self._rewriter = rewriter
        self._pattern_rewriter = pattern_rewriter
        self._plan_by_offset = index_plans(plans)
        self._joins_by_exists = dict(_list_joined_exists(self._plan_by_offset.values()))
        self._exists_operands = set(_list_exists_operands(self._plan_by_offset.values()))
        self._exists_texts: dict[tree.Exists, str] = {}
        self._flag_names = unused_variable_names("triplewire_exists", parsed.variable_names())
        self._barrier_positions_by_offset: dict[int, set[int]] = defaultdict(set)
        self._add_barriers(parsed.syntax_tree)
        # Each LATERAL starts a new group, and two groups cannot share a blank node. So blank nodes become variables.
        names = unused_variable_names("blank", parsed.variable_names())
        self._variable_by_blank_node: dict[str, str] = defaultdict(lambda: f"?{next(names)}")

    def _add_barriers(self, query: Select) -> None:
        for node in tree.walk(query, services=False):
            if isinstance(node, GroupGraphPattern):
                for group, position in find_barriers(node):
                    if not isinstance(group.elements[0], tree.SubSelect):  # which Oxigraph never looks up
                        self._barrier_positions_by_offset[group.start_offset].add(position)

    def write_group(self, group: GroupGraphPattern) -> None:
        """Replace the content of a group with its plan, or add its barriers. Call this after all edits inside it."""
        if (plan := self._plan_by_offset.get(group.start_offset)) and plan.stages:
            self._write_plan(plan)
        elif positions := self._barrier_positions_by_offset.get(group.start_offset):
            self._write_barriers(group, positions)

    def write_exists(self, node: tree.Exists, context: GroupContext) -> None:
        """Replace an EXISTS that is joined with `true` or a test of its flag. Call this after all edits inside it."""
        if node in self._exists_operands:
            self._exists_texts[node] = self._rewriter.text_of(node.group_pattern)
            self._rewriter.replace_expression(node, "true")
        if (entry := self._joins_by_exists.get(node)) is None:
            return
        joined, where = entry
        flag = f"?{next(self._flag_names)}"
        graph_names = [context.graph_name] if isinstance(context.graph_name, str) else []
        columns = " ".join(f"?{name}" for name in sorted({*joined.variables, *graph_names}))
        select = f"SELECT DISTINCT {columns} ( true AS {flag} ) {self._rewriter.text_of(node.group_pattern)}"
        text = f"OPTIONAL {{ {{ {select} }} {_BARRIER} }}"
        self._rewriter.replace_expression(node, f"{'!' * node.is_negated} BOUND ( {flag} )")
        if where is None:
            self._exists_texts[node] = text
        else:
            self._rewriter.enclose_content(where, "{", f"}} {text}")

    def _write_barriers(self, group: GroupGraphPattern, positions: Iterable[int]) -> None:
        """Insert a barrier before the elements at some positions. The position after the last element is the end."""
        starts = [*group.element_start_offsets, group.end_offset - 1]
        cuts = [group.start_offset + 1, *(starts[position] for position in sorted(positions)), group.end_offset - 1]
        parts = [self._rewriter.text_between(start, end) for start, end in pairwise(cuts)]
        self._rewriter.replace(cuts[0], cuts[-1], f" {_BARRIER} ".join(parts))

    def _write_plan(self, plan: GroupPlan) -> None:
        group = plan.group
        parts: list[str] = []
        stages = plan.stages
        if join_count := self._hash_join_counts.get(group.start_offset):
            parts.append(self._format_scan_chain(stages[: 1 + join_count]))
            stages = stages[1 + join_count :]
        for stage in stages:
            parts += (self._exists_texts[joined.node] for joined in stage.joined_exists)
            parts.append(self._format_stage(stage))
            if stage.early_conditions:
                parts = ["{", *parts, *self._format_early_filters(group, stage.early_conditions), "}"]
        parts += (self._exists_texts[joined.node] for joined in plan.joined_exists)
        parts += map(self._get_text, plan.filters)
        if plan.is_joined_with_values:
            parts.append(_BARRIER)
        self._rewriter.replace(group.start_offset + 1, group.end_offset - 1, " ".join(parts))
        if (block := plan.moved_values) is not None:
            # A block with one empty row changes no result.
            self._rewriter.replace(block.start_offset, block.end_offset, "VALUES ( ) { ( ) }")

    def _format_scan_chain(self, stages: Sequence[Stage]) -> str:
        """Write hash joins of triple patterns, in a sub-SELECT so that their rows need no room for other variables."""
        hashed = [stage._replace(method=JoinMethod.HASH_JOIN, known_variables=()) for stage in stages[1:]]
        text = " ".join(map(self._format_stage, [stages[0], *hashed]))
        names = sorted(
            {name for stage in stages if isinstance(stage.operand, Pattern) for name in stage.operand.variables}
        )
        columns = [self._variable_by_blank_node[name] if name.startswith("_:") else f"?{name}" for name in names]
        return f"{{ SELECT {' '.join(columns)} {{ {text} }} }}"

    def _format_early_filters(self, group: GroupGraphPattern, conditions: Conditions) -> Iterator[str]:
        for test in list_selective_tests(group):
            if frozenset(test.variables) in conditions:
                # If a BIND has failed, a later stage can still bind its variable. The original FILTER then decides.
                is_unbound = " || ".join(f"! BOUND ( ?{name} )" for name in sorted(test.variables))
                yield f"FILTER ( {is_unbound} || {self._rewriter.text_of(test)} )"

    def _format_stage(self, stage: Stage) -> str:
        match stage.method, stage.operand:
            case JoinMethod.NOT_EXISTS, Element(tree.OptionalPattern(group)):
                return f"FILTER NOT EXISTS {self._rewriter.text_of(group)}"
            case JoinMethod.NOT_EXISTS, Element(tree.Minus(group)):
                # A FILTER of the group itself would also see the variables of later stages.
                return f"LATERAL {{ FILTER NOT EXISTS {self._rewriter.text_of(group)} }}"
            case JoinMethod.EXISTS, JoinedExists(node):
                return f"LATERAL {{ FILTER EXISTS {self._exists_texts[node]} }}"
            case JoinMethod.HASH_JOIN, Element(tree.OptionalPattern(group)) as optional:
                if stage.inner_plans[0].stages:
                    self._rewriter.enclose_content(group, "", _BARRIER)
                return self._get_text(optional)
        if isinstance(stage.operand, list):
            text = " ".join(map(self._format_stage, stage.operand))
        else:
            text = self._format_operand(stage.operand, stage)
        if stage.method is JoinMethod.HASH_JOIN:
            return f"{_BARRIER} {{ {text} {_BARRIER} }}"  # the first barrier ends the left side
        if stage.method is JoinMethod.LOOKUPS:
            return f"LATERAL {{ {text} }}"
        return text

    def _format_operand(self, operand: Operand, stage: Stage) -> str:
        if isinstance(operand, FilterSeed):
            return operand.format_values()
        if isinstance(operand, JoinedExists):
            columns = " ".join(f"?{name}" for name in sorted(operand.variables))
            return f"{{ SELECT DISTINCT {columns} {self._exists_texts[operand.node]} }}"
        if not isinstance(operand, Pattern):
            return self._get_text(operand)
        triple = _reverse_search(operand.triple) if stage.is_backward else operand.triple
        text = self._pattern_rewriter.format_single_pattern(
            triple, operand.group, self._variable_by_blank_node.__getitem__
        )
        text = self._mark_graph_scan(operand, text, stage.known_variables)
        if not operand.needs_graph_keyword:
            return text
        name = operand.graph_name
        graph = name.text if isinstance(name, tree.Constant) else f"?{name}"
        return f"GRAPH {graph} {{ {text} }}"

    def _mark_graph_scan(self, pattern: Pattern, text: str, known_variables: Collection[str]) -> str:
        """Mark the text of a pattern for which Oxigraph may needlessly read much of the default graph."""
        subject, path, object_ = pattern.triple
        name = pattern.graph_name
        if self._scanned_storage is None or not isinstance(name, str) or not isinstance(path, tree.PredicatePath):
            return text
        if name in known_variables or not isinstance(subject, str) or subject in known_variables:
            return text
        has_constant = not (isinstance(path.predicate, str) and isinstance(object_, str))
        repeats_work = bool(known_variables) or (has_constant and self._scanned_storage is Storage.MEMORY)
        return GraphScan(text, name, repeats_work).format_marked()

    def _get_text(self, element: Element) -> str:
        return self._rewriter.text_between(*element.span)


def _reverse_search(triple: tree.Triple) -> tree.Triple:
    """Turn `?a :p+ ?b` into `?b (^:p)+ ?a`, because Oxigraph starts at the subject if it knows both ends."""
    subject, path, object_ = triple
    assert isinstance(path, tree.RepeatedPath)
    return object_, replace(path, path=tree.InversePath(path.path)), subject


def _list_exists_operands(plans: Iterable[GroupPlan]) -> Iterator[tree.Exists]:
    for plan in plans:
        yield from (operand.node for operand in list_operands(plan.stages) if isinstance(operand, JoinedExists))


def _list_joined_exists(
    plans: Iterable[GroupPlan],
) -> Iterator[tuple[tree.Exists, tuple[JoinedExists, GroupGraphPattern | None]]]:
    """Yield each EXISTS that is joined, with the WHERE clause whose rows it tests if it is outside that clause."""
    for plan in plans:
        for joined in (*plan.joined_exists, *(each for stage in plan.stages for each in stage.joined_exists)):
            yield joined.node, (joined, None)
        for joined in plan.exists_after_where:
            yield joined.node, (joined, plan.group)
