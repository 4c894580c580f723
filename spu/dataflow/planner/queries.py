"""The planner's layer for whole queries and sub-SELECTs, which adds the operators."""

from __future__ import annotations

from collections.abc import Container, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from pyoxigraph import Literal

from triplewire.broker.model import Query
from triplewire.broker.sparql import tree
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.occurrence import UnsupportedQuery
from triplewire.spu.analysis.reasons import FullEvaluationReason
from triplewire.spu.dataflow.operators.ranked_window import MAX_POSITION, WindowSpec
from triplewire.spu.dataflow.operators.sources import CHOOSING_AGGREGATES, Grouping, SelectSource
from triplewire.spu.dataflow.operators.totals import name_aggregate_function
from triplewire.spu.dataflow.roots.rules import is_answered_by_one_search
from triplewire.spu.dataflow.rules import (
    AggregateStage,
    AskStage,
    Call,
    ConstructStage,
    Distinct,
    DistinctStage,
    Equal,
    Filter,
    Item,
    Link,
    Lookup,
    OperatorSource,
    PathSource,
    Plan,
    QuadSource,
    RankingStage,
    Repetition,
    Rule,
    SliceStage,
    Slot,
    Stage,
    list_slots,
    walk_items,
)
from triplewire.spu.instances import QueryTemplateInstance

from .deadlines import plan_deadlines
from .groups import GroupPlanner, join_exists
from .lists import ListConstant
from .triples import Binding, Context, Fragment, check_size
from .windows import mark_windows

_ESTIMATED_OPERATOR_ROWS = 500
# The analysis reports these features too, but the dataflow has operators for them.
_PLANNED_REASONS = frozenset(
    {
        FullEvaluationReason.DESCRIBE,
        FullEvaluationReason.GROUP_CONCAT,
        FullEvaluationReason.REDUCED,
        FullEvaluationReason.SAMPLE,
        FullEvaluationReason.SLICE,
        FullEvaluationReason.UNGROUPED_AGGREGATE,
    }
)


class PlannedQuery(NamedTuple):
    """A query's plan, and what the query has of its own.

    Attributes:
        plan: The plan, which other queries can share.
        instance: The query's parameters and the names of its columns.
        parameters: The constants in the text that are the parameters.
        sources: For each stage, the part of the query from which the store computes its state.
        slot_names: The variable that each slot was created for.
    """

    plan: Plan
    instance: QueryTemplateInstance
    parameters: tuple[tree.Constant | ListConstant, ...]
    sources: tuple[SelectSource, ...]
    slot_names: dict[Slot, str]


def plan_query(analysis: QueryAnalysis, spelling: Query | None = None) -> PlannedQuery:
    """Plan an analyzed query. The planner does not check that the store would accept the query.

    `spelling` is an equivalent query whose text is planned instead, such as one with its prefixed names expanded.

    Raises:
        UnsupportedQuery: The query needs full evaluation, for the reason in the message.
    """
    if reasons := [reason.value for reason in analysis.full_evaluation_reasons if reason not in _PLANNED_REASONS]:
        raise UnsupportedQuery(": ".join(filter(None, [", ".join(reasons), analysis.analysis_failure_reason])))
    if analysis.syntax_extensions:
        raise UnsupportedQuery("a triple term")
    timing = analysis.time_dependence
    if timing is not None and not timing.has_predictable_change_times:
        raise UnsupportedQuery("NOW()")
    try:
        return _QueryPlanner(analysis, spelling or analysis.query).plan()
    except ValueError as error:
        raise UnsupportedQuery(f"an invalid constant: {error}") from error
    except RecursionError:
        raise UnsupportedQuery("the query is nested too deeply") from None


@dataclass(slots=True)
class _Solutions:
    """The solutions of a SELECT so far. The slots from `first_slot` on were created for it."""

    fragment: Fragment
    context: Context
    source: SelectSource
    first_slot: Slot

    @property
    def graph_slots(self) -> tuple[Slot, ...]:
        """Inside `GRAPH ?g`, the slot that keeps the solutions of different graphs apart."""
        return tuple(slot for slot in self.context.graph_slots if slot >= 0)

    @property
    def can_feed_row_stage(self) -> bool:
        """Whether the rows of the SELECT have columns, and can be computed from its WHERE clause alone."""
        is_nested = self.context.outer or self.graph_slots or self.source.select.has_trailing_values
        return bool(self.source.columns) and not is_nested


class _QueryPlanner(GroupPlanner):
    """The last layer of the planner, which collects the plan's stages. An object plans a single query."""

    def __init__(self, analysis: QueryAnalysis, query: Query) -> None:
        super().__init__(analysis, query)
        self._query = query
        self._columns = tuple(variable.value for variable in analysis.projected_variables)
        self._stages: list[Stage] = []
        self._sources: list[SelectSource] = []
        self._selects = [node for node in tree.walk(self.parsed.syntax_tree) if isinstance(node, tree.Select)]
        self._arbitrary_choice = next(filter(None, map(_name_arbitrary_choice, self._selects)), "")

    def plan(self) -> PlannedQuery:
        select = self.parsed.syntax_tree
        # SPARQL does not promise that the order of a sub-SELECT survives. But it does in Oxigraph, and applications
        # rely on that, for example to concatenate values in order. The operators would choose regardless of it.
        for part in self._selects:
            if (choice := _name_arbitrary_choice(part)) and _has_ordered_sub_select(part):
                raise UnsupportedQuery(f"{choice} over a sub-SELECT with ORDER BY")
        if select.form == "SELECT":
            if not self._columns and not self.create_source(None, Context()).graphs.is_single_graph:
                # The store then adds an unbound column (`broker/sparql/workarounds/datasets.py`).
                raise UnsupportedQuery("SELECT * without variables, over several default graphs")
            fragment = self._plan_select(select, self._columns, Context())
            output = self._create_rule(fragment, list(map(fragment.get_slot, self._columns)))
        elif select.is_aggregate or (select.has_limit_or_offset and (select.form != "CONSTRUCT" or select.order_by)):
            raise UnsupportedQuery(f"{select.form} with aggregates, LIMIT or OFFSET")
        else:
            plan_form = {"ASK": self._plan_ask, "CONSTRUCT": self._plan_construct, "DESCRIBE": self._plan_describe}
            output = plan_form[select.form](self._plan_where(select, Context()))
        plan = Plan(
            tuple(self._stages),
            output,
            tuple(self.parameters),
            tuple(self.constants.items()),
            self.parsed.prologue.base_declaration,
        )
        instance = QueryTemplateInstance(tuple(self.parameters.values()), self._columns)
        return PlannedQuery(plan, instance, tuple(self.parameter_slots), tuple(self._sources), self.slot_names)

    def _plan_where(self, select: tree.Select, context: Context) -> _Solutions:
        first, source = self.next_slot, SelectSource(self._query, self.parsed, select, context.graph_name)
        return _Solutions(self.plan_group(select.where, context), context, source, first)

    def _create_rule(self, fragment: Fragment, head: Sequence[Slot]) -> Rule:
        """Return the rule for a fragment, and append the stages that its comparisons with NOW() need to the plan."""
        check_size(fragment.items)
        slots = {*head, *(slot for item in walk_items(fragment.items) for slot in list_slots(item))}
        if not slots.isdisjoint(self.slots_without_value):
            raise UnsupportedQuery("NOW()")
        body, stages = plan_deadlines(tuple(fragment.items), len(self._stages))
        self._stages += stages
        # The store is never asked for the rows of these stages.
        self._sources += [SelectSource(self._query, self.parsed, self.parsed.syntax_tree, None)] * len(stages)
        return join_exists(Rule(mark_windows(body), tuple(head)))

    def _add_stage(self, stage: Stage, solutions: _Solutions, slots: Sequence[Slot], row_count: int) -> None:
        """Append a stage to the plan, and replace the items of `solutions` with a lookup of its rows into `slots`."""
        key_count = stage.key_count if isinstance(stage, AggregateStage) else len(slots)
        solutions.fragment.items = [Lookup(OperatorSource(len(self._stages), key_count, row_count), tuple(slots))]
        self._stages.append(stage)
        self._sources.append(solutions.source)

    # --- SELECT -------------------------------------------------------------------------------------------------

    def plan_sub_select(self, select: tree.Select, context: Context) -> Fragment:
        if select.star_text_span is None:
            columns = [column.variable for column in select.columns]
        else:
            in_scope = tree.variables_in_scope(select.where)
            columns = [name for name in self.parsed.variable_names(select.star_text_span[0]) if name in in_scope]
        outer = {name: binding for name, binding in context.outer.items() if name in columns}
        # Oxigraph's optimizer takes such a variable for bound, although the sub-SELECT hides the outer value.
        if any(_tests_if_bound(node, context.outer.keys() - columns) for node in tree.walk(select)):
            raise UnsupportedQuery("BOUND in a sub-SELECT, of a variable that also occurs outside EXISTS")
        is_in_each_graph = isinstance(context.graph_name, str)
        if is_in_each_graph and context.graph_name not in columns:
            context = context._replace(graph_name="")
        if select.has_limit_or_offset and (context.is_in_exists or is_in_each_graph):
            raise UnsupportedQuery("LIMIT or OFFSET inside EXISTS or GRAPH ?g")
        if context.graph_slot is not None and any(part.exists_patterns for part in select.expressions_outside_where):
            raise UnsupportedQuery("EXISTS in the columns of a sub-SELECT inside GRAPH")
        if not select.is_aggregate:
            return self._plan_select(select, columns, context._replace(outer=outer))
        if is_in_each_graph and (context.graph_name or not select.has_group_by):
            raise UnsupportedQuery("an aggregate inside GRAPH ?g that has no GROUP BY, or uses ?g")
        fragment = self._plan_select(select, columns, context._replace(outer={}))
        if not all(name in select.group_by_variables and fragment.scope[name].is_certain for name in outer):
            raise UnsupportedQuery("an aggregate inside EXISTS that depends on the outer solution")
        return fragment

    def _plan_select(self, select: tree.Select, columns: Sequence[str], context: Context) -> Fragment:
        if len(set(columns)) < len(columns):
            raise UnsupportedQuery("a repeated column")
        if select.having and not select.has_grouping:
            raise UnsupportedQuery("HAVING without GROUP BY or an aggregate; write FILTER instead")
        solutions = self._plan_where(select, context)
        fragment = solutions.fragment
        if select.is_aggregate:
            grouping = find_grouping(select, with_sort_keys=self._is_ranking(select))
            total, total_scope = self._extract_overall_aggregate(fragment, grouping)
            self._add_aggregates(solutions, grouping)
            fragment.items += total
            fragment.scope |= total_scope
        self._add_columns_and_having(select, fragment, context)
        solutions.source = replace(solutions.source, columns=tuple(columns), grouping=None)
        if self._is_ranking(select):
            self._add_ranking(solutions)
        elif select.has_limit_or_offset:
            self._add_slice(solutions)
        elif select.distinct:
            self._add_distinct(solutions)
        elif select.reduced:
            self._add_reduced(solutions)
        return Fragment(fragment.items, {name: fragment.scope[name] for name in columns if name in fragment.scope})

    def _is_ranking(self, select: tree.Select) -> bool:
        """Check whether an operator must apply the ORDER BY of a SELECT.

        Without LIMIT or OFFSET, only the initial results have an order, which usually comes from the store. But the
        store cannot sort rows that it would not have chosen.
        """
        sorts_chosen_rows = self._arbitrary_choice and select is self.parsed.syntax_tree
        return bool(select.order_by and (select.has_limit_or_offset or sorts_chosen_rows))

    def _extract_overall_aggregate(
        self, fragment: Fragment, grouping: Grouping
    ) -> tuple[list[Item], dict[str, Binding]]:
        """Remove the lookup of a sub-SELECT that aggregates without GROUP BY, if it can be joined after the grouping.

        Such a sub-SELECT has one row, such as a grand total. It can be moved if its columns are not joined with
        anything, and serve only as group keys or as arguments of MIN or MAX. A change of its row then costs one step
        for each group instead of one for each solution. This method removes those keys and calls from `grouping`.

        Returns:
            The removed item and the bindings of the removed keys. Both are empty if nothing can be moved.
        """
        for total in fragment.items:
            if not (isinstance(total, Lookup) and isinstance(total.source, OperatorSource)) or total.source.key_count:
                continue
            others = [item for item in fragment.items if item is not total]
            scope = {name: binding for name, binding in fragment.scope.items() if binding.slot in total.slots}
            keys = [(name, expression) for name, expression in grouping.keys if expression or name not in scope]
            extremes = {call: name for call in grouping.calls if (name := _find_extreme_variable(call)) in scope}
            calls = [call for call in grouping.calls if call not in extremes]
            rest = [*calls, *(expression for _, expression in grouping.keys if expression is not None)]
            is_used = any(part.exists_patterns or not scope.keys().isdisjoint(part.variables) for part in rest)
            is_joined = any(slot in total.slots for item in walk_items(others) for slot in list_slots(item))
            if keys and scope and not is_used and not is_joined:
                key_scope = {name: scope[name] for name, _ in grouping.keys if name in scope}
                fragment.items, grouping.keys, grouping.calls = others, keys, calls
                self.aggregate_slots.update({call: scope[name].slot for call, name in extremes.items()})
                return [total], key_scope
        return [], {}

    def _add_columns_and_having(self, select: tree.Select, fragment: Fragment, context: Context) -> None:
        """Plan the computed columns. A condition of HAVING comes before them, unless it names one."""
        computed_names = {column.variable for column in select.columns if column.expression is not None}
        on_columns = [condition for condition in select.having if condition.variables & computed_names]
        for condition in select.having:
            if condition not in on_columns:
                self.add_filter(condition, fragment, context)
        for column in select.columns:
            if column.expression is not None:
                self.add_binding(column.variable, column.expression, fragment, context)
        for condition in on_columns:
            if condition.exists_patterns:  # the store does not show the columns to those patterns
                raise UnsupportedQuery("HAVING with both EXISTS and the name of a column")
            self.add_filter(condition, fragment, context)

    def _add_aggregates(self, solutions: _Solutions, grouping: Grouping) -> None:
        fragment, context = solutions.fragment, solutions.context
        keys = []
        for name, expression in grouping.keys:
            if name and expression is not None:
                self.add_binding(name, expression, fragment, context)
            keys.append(
                self.plan_value(tree.Variable(name) if name or not expression else expression, fragment, context)
            )
        arguments = [self.plan_value(argument, fragment, context).slot for argument in grouping.arguments]
        rule = self._create_rule(fragment, [*solutions.graph_slots, *(key.slot for key in keys), *arguments])
        calls = tuple((name_aggregate_function(call), grouping.find_argument(call)) for call in grouping.calls)
        separators = tuple(map(self._find_separator, grouping.calls))
        key_slots = [self.create_slot(name) for name, _ in grouping.keys]
        self.aggregate_slots.update({call: self.create_slot() for call in grouping.calls})
        solutions.source = replace(solutions.source, grouping=grouping)
        self._add_stage(
            AggregateStage(rule, len(solutions.graph_slots) + len(keys), calls, separators),
            solutions,
            [*solutions.graph_slots, *key_slots, *(self.aggregate_slots[call] for call in grouping.calls)],
            _ESTIMATED_OPERATOR_ROWS if keys else 1,
        )
        fragment.scope = {
            name: Binding(slot, key.is_certain)
            for (name, _), slot, key in zip(grouping.keys, key_slots, keys, strict=True)
            if name
        }

    def _find_separator(self, call: tree.FunctionCall) -> str:
        if call.separator is None:
            return " "
        separator = self.resolve(call.separator)
        assert isinstance(separator, Literal), "the grammar requires a string"
        return separator.value

    def _add_distinct(self, solutions: _Solutions) -> None:
        """Plan DISTINCT, as a `Distinct` item that stores nothing or as an operator that counts each row's solutions.

        The item looks up a row's other solutions after each change. That is cheap if a column is the subject of a
        pattern, because a subject has few solutions. An object, such as a class or a status, can have any number.
        So can a sensor with the events of a window, and the end of a path, unless one search has all its terms.
        """
        fragment, columns = solutions.fragment, solutions.source.columns
        slots = list(map(fragment.get_slot, columns))
        body = tuple(fragment.items)
        subjects = {item.slots[0] for item in body if isinstance(item, Lookup) and isinstance(item.source, QuadSource)}
        variables = {slot for slot in slots if slot >= 0}
        if not solutions.can_feed_row_stage or variables & subjects or is_answered_by_one_search(body, variables):
            distinct = Distinct(body, self.list_shared_slots([body], solutions.first_slot, slots))
            has_window = mark_windows((distinct,)) != (distinct,)
            if not (has_window and solutions.can_feed_row_stage):
                fragment.items = [distinct]
                return
        self._add_row_stage(DistinctStage(self._create_rule(fragment, slots)), solutions, _ESTIMATED_OPERATOR_ROWS)

    def _add_reduced(self, solutions: _Solutions) -> None:
        """Plan REDUCED like DISTINCT. It always takes an operator, because the store keeps some of the duplicates."""
        if not solutions.can_feed_row_stage:
            raise UnsupportedQuery("REDUCED inside EXISTS or GRAPH ?g, with a final VALUES, or without variables")
        rule = self._create_rule(solutions.fragment, list(map(solutions.fragment.get_slot, solutions.source.columns)))
        self._add_row_stage(DistinctStage(rule, is_reduced=True), solutions, _ESTIMATED_OPERATOR_ROWS)

    def _add_slice(self, solutions: _Solutions) -> None:
        fragment, window = solutions.fragment, _find_window(solutions)
        rule = self._create_rule(fragment, list(map(fragment.get_slot, solutions.source.columns)))
        self._add_row_stage(SliceStage(rule, window), solutions, _estimate_row_count(window))

    def _add_ranking(self, solutions: _Solutions) -> None:
        fragment, select, columns = solutions.fragment, solutions.source.select, solutions.source.columns
        window, sort_keys = _find_window(solutions), [key.expression for key in select.order_by]
        never_bound = {name for key in sort_keys for name in key.variables if name not in fragment.scope}
        hidden_keys = [key for key in select.order_by if not key.expression.is_function_of({*columns, *never_bound})]
        if window.is_distinct and hidden_keys:
            sort_keys = self._group_by_columns(solutions, hidden_keys)
        sort_slots = [self.plan_value(key, fragment, solutions.context).slot for key in sort_keys]
        rule = self._create_rule(fragment, [*map(fragment.get_slot, columns), *sort_slots])
        self._add_row_stage(RankingStage(rule, window), solutions, _estimate_row_count(window))

    def _group_by_columns(self, solutions: _Solutions, hidden_keys: Sequence[tree.SortKey]) -> list[tree.Expression]:
        """Plan DISTINCT with a sort key that is not a column, by grouping. Return the sort keys to use instead.

        In `SELECT DISTINCT ?s {...} ORDER BY DESC(?t) LIMIT 5`, each ?s has the position of its first solution. So the
        query is planned like `GROUP BY ?s ORDER BY DESC(MAX(?t))`.

        If one solution has no value for the key, neither has the aggregate. That is right in ascending order, where
        such a solution comes first. In descending order, the key must be certain to have a value.
        """
        select, columns = solutions.source.select, solutions.source.columns
        hidden_key, *other_keys = hidden_keys
        value = hidden_key.expression
        binding = solutions.fragment.scope.get(value.name) if isinstance(value, tree.Variable) else None
        if hidden_key.descending:
            has_extreme = binding is not None and binding.is_certain
        else:
            has_extreme = value.is_function_of(value.variables)
        has_plain_columns = not select.is_aggregate and not any(column.expression for column in select.columns)
        if other_keys or not has_plain_columns or not has_extreme:
            feature = "LIMIT" if select.has_limit_or_offset else self._arbitrary_choice
            raise UnsupportedQuery(f"DISTINCT with {feature}, and sort keys that are not among the columns")
        call = tree.FunctionCall("MAX" if hidden_key.descending else "MIN", (value,))
        self._add_aggregates(solutions, Grouping([(name, None) for name in columns], [call]))
        return [call if key is hidden_key else key.expression for key in select.order_by]

    def _add_row_stage(self, stage: Stage, solutions: _Solutions, row_count: int) -> None:
        """Add an operator whose rows have the columns of the SELECT."""
        fragment = solutions.fragment
        fragment.scope = {
            name: Binding(self.create_slot(name), name in fragment.scope and fragment.scope[name].is_certain)
            for name in solutions.source.columns
        }
        self._add_stage(stage, solutions, [binding.slot for binding in fragment.scope.values()], row_count)

    # --- other query forms --------------------------------------------------------------------------------------

    def _plan_ask(self, solutions: _Solutions) -> Rule:
        if solutions.source.select.has_trailing_values:
            raise UnsupportedQuery("ASK with a final VALUES")
        result = self.create_slot("boolean")
        self._add_stage(AskStage(self._create_rule(solutions.fragment, ())), solutions, [result], 1)
        return self._create_rule(solutions.fragment, [result])

    def _plan_construct(self, solutions: _Solutions) -> Rule:
        fragment, template = solutions.fragment, solutions.source.select.construct_template
        assert template is not None, "the query is a CONSTRUCT"
        names = self.parsed.variable_names(template.start_offset, template.end_offset)
        if solutions.source.select.has_limit_or_offset:
            solutions.source = replace(solutions.source, columns=tuple(names))
            self._add_slice(solutions)
        numbered = {f"?{name}": f"?{number}" for number, name in enumerate(names)}
        tokens = tuple(
            numbered.get(text, text)
            for offset, text in zip(self.parsed.token_start_offsets, self.parsed.normalized_token_texts, strict=True)
            if template.start_offset <= offset < template.end_offset
        )
        rule, triple = self._create_rule(fragment, list(map(fragment.get_slot, names))), self._create_triple_slots()
        self._add_stage(ConstructStage(rule, tokens), solutions, triple, _ESTIMATED_OPERATOR_ROWS)
        return self._create_rule(fragment, triple)

    def _plan_describe(self, solutions: _Solutions) -> Rule:
        """Plan the triples of the described resources, and of the blank nodes that those lead to, like Oxigraph."""
        fragment, select = solutions.fragment, solutions.source.select
        targets = [
            fragment.get_slot(target) if isinstance(target, str) else self.add_parameter(target)
            for target in (fragment.scope if select.star_text_span else select.describe_targets)
        ]
        resource = self.create_slot("resource")
        branches = [[Equal(resource, target)] for target in targets]
        if not branches:
            raise UnsupportedQuery("DESCRIBE without a resource")
        fragment.items += branches[0] if len(targets) == 1 else [self.create_union(branches, resource, [resource])]
        quads = self.create_source(None, solutions.context)
        to_blank_nodes = PathSource(Repetition(Link(replace(quads, has_only_blank_objects=True)), False, True), False)
        subject, predicate, object_ = triple = self._create_triple_slots()
        is_itself = [Equal(resource, subject)]
        is_blank_node: list[Item] = [Filter(Call("ISBLANK", (subject,))), Lookup(to_blank_nodes, (resource, subject))]
        subjects = self.create_union([is_itself, is_blank_node], self.next_slot, ())
        body = (*fragment.items, subjects, Lookup(quads, (subject, object_, predicate)))
        fragment.items = [Distinct(body, self.list_shared_slots([body], solutions.first_slot, triple))]
        return self._create_rule(fragment, triple)

    def _create_triple_slots(self) -> list[Slot]:
        return list(map(self.create_slot, self._columns))


def _name_arbitrary_choice(select: tree.Select) -> str:
    """Return the feature of a SELECT whose result in the store depends on the order of the solutions, or ""."""
    if select.has_limit_or_offset and not select.order_by:
        return "LIMIT or OFFSET without ORDER BY"
    return "REDUCED" if select.reduced else min(select.functions_outside_where & CHOOSING_AGGREGATES, default="")


def _has_ordered_sub_select(select: tree.Select) -> bool:
    return any(isinstance(node, tree.Select) and node.order_by for node in tree.walk(select.where))


def _find_window(solutions: _Solutions) -> WindowSpec:
    select = solutions.source.select
    if not solutions.can_feed_row_stage:
        feature = "LIMIT or OFFSET" if select.has_limit_or_offset else "ORDER BY of freely chosen rows"
        raise UnsupportedQuery(
            f"{feature} {'with a final VALUES' if solutions.source.columns else 'without variables'}"
        )
    start = 0 if select.offset is None else _parse_position(select.offset)
    end = start + (MAX_POSITION if select.limit is None else _parse_position(select.limit))
    return WindowSpec(tuple(key.descending for key in select.order_by), start, end, select.distinct or select.reduced)


def _estimate_row_count(window: WindowSpec) -> int:
    return min(window.end - window.start, _ESTIMATED_OPERATOR_ROWS)


def find_grouping(select: tree.Select, *, with_sort_keys: bool) -> Grouping:
    """Return the keys and the aggregates of a SELECT. Raises UnsupportedQuery."""
    if select.star_text_span is not None:
        raise UnsupportedQuery("SELECT * with aggregates")
    keys: list[tuple[str, tree.Expression | None]] = []
    for key in select.group_by:
        name, expression = (key.variable, key.expression) if isinstance(key, tree.Column) else ("", key)
        if isinstance(expression, tree.Variable) and name in {"", expression.name}:
            name, expression = expression.name, None
        if (name, expression) not in keys:
            keys.append((name, expression))
    outputs = [*(column.expression for column in select.columns if column.expression), *select.having]
    outputs += [key.expression for key in select.order_by if with_sort_keys]
    parts = [part for output in outputs for part in output.subexpressions()]
    calls = [part for part in parts if isinstance(part, tree.FunctionCall) and part.name in tree.AGGREGATES]
    if any(call.distinct and not call.arguments for call in calls):
        raise UnsupportedQuery("COUNT(DISTINCT *)")
    return Grouping(keys, calls)


def _find_extreme_variable(call: tree.FunctionCall) -> str:
    """Return the variable of which a call is the MIN or MAX, or ""."""
    argument = call.arguments[0] if call.name in {"MIN", "MAX"} else None
    return argument.name if isinstance(argument, tree.Variable) else ""


def _tests_if_bound(node: tree.TreeNode, names: Container[str]) -> bool:
    return (
        isinstance(node, tree.FunctionCall) and node.name == "BOUND" and any(name in names for name in node.variables)
    )


def _parse_position(constant: tree.Constant) -> int:
    return int(min(float(constant.text), MAX_POSITION))  # `int` alone refuses thousands of digits
