"""The planner's layer for expressions."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence

from triplewire.broker.model import Query
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.expressions.string_sums import XSD_STRING, find_concatenated_operands
from triplewire.broker.sparql.expressions.times import parse_fixed_duration
from triplewire.broker.sparql.workarounds.now_comparisons import (
    INSTANT_FUNCTION,
    find_differences,
    find_instant_operands,
)
from triplewire.broker.sparql.workarounds.time_arithmetic import flatten_sum
from triplewire.broker.values.namespaces import XSD
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.clock import (
    TIME_OF_DAY_CAST,
    LinearTimeExpression,
    find_calendar_time,
    find_now_comparison,
    find_time_threshold,
    to_linear_time_expression,
)
from triplewire.spu.analysis.occurrence import UnsupportedQuery
from triplewire.spu.dataflow.rules import (
    IN_LIST,
    NOW,
    Call,
    Compute,
    Equal,
    Expression,
    Filter,
    Item,
    Lookup,
    Slot,
    TimedCompute,
    TimeTest,
    ValuesSource,
    list_expression_slots,
    walk_expression,
)
from triplewire.spu.watch_list import WatchList, equals_only_itself

from .deadlines import reduce_to_summands
from .lists import ListConstant, find_membership
from .triples import Binding, Context, Fragment, TriplePlanner

_MAX_EXPRESSION_DEPTH = 32  # Python limits the nesting of brackets
_MAX_NODES_WITH_NOW = 64  # chained BINDs could double an expression each time
_TIME_OF_DAY_OPERATIONS = frozenset({"NOW", "+", "-", "ADJUST", TIME_OF_DAY_CAST, INSTANT_FUNCTION})


class ExpressionPlanner(TriplePlanner, ABC):
    """The planner layer for expressions. Its methods append the items that an expression needs to a given fragment.

    Attributes:
        aggregate_slots: The slots that hold the values of the aggregates which have been planned.
        time_aliases: For each variable such as ?limit in `BIND(NOW() - "PT5M"^^xsd:duration AS ?limit)`, its slot and
            its expression. The slot never gets a value. The planner substitutes the expression wherever the variable is
            used, so that NOW() occurs only in `TimeTest` and `TimedCompute` items.
        slots_without_value: The slots of those variables, also after an OPTIONAL or a UNION. No rule may use them.
    """

    def __init__(self, analysis: QueryAnalysis, query: Query) -> None:
        super().__init__(analysis, query)
        self.aggregate_slots: dict[tree.Expression, Slot] = {}
        self.time_aliases: dict[Slot, Expression] = {}
        self.slots_without_value: set[Slot] = set()
        self._alias_sums: dict[Slot, LinearTimeExpression] = {}
        self._timing = analysis.time_dependence
        self._calendar_constants: set[tree.Constant] = set()
        nodes = list(tree.walk(self.parsed.syntax_tree))
        self._instant_operands = find_instant_operands(nodes)
        self._differences = find_differences(nodes, self._instant_operands)

    @abstractmethod
    def plan_group(self, group: tree.GroupGraphPattern, context: Context) -> Fragment:
        """Plan a group graph pattern, for EXISTS."""

    def add_filter(self, expression: tree.Expression, fragment: Fragment, context: Context) -> None:
        """Keep only the solutions for which an expression is true."""
        for part in expression.conjuncts():
            condition = _refuse_now(self._convert(part, fragment, context))
            join = self._try_convert_to_join(condition, fragment)
            fragment.items.append(join or Filter(condition))

    def _try_convert_to_join(self, condition: Expression, fragment: Fragment) -> Item | None:
        """Turn a comparison with IRIs or strings into a join, which finds solutions and instances by an index."""
        match condition:
            case Call("=" | "SAMETERM", [left, right]):
                for operand, constant in ((left, right), (right, left)):
                    if isinstance(constant, int) and self._is_matched_by_term(constant):
                        return Equal(self._bind_to_slot(operand, fragment).slot, constant)
            case Call(name, [int(variable), int(list_slot)]) if name == IN_LIST:
                # Iterating over the list helps only if a pattern can then look the variable's value up.
                if Binding(variable, True) in fragment.scope.values() and self._is_matched_by_term(list_slot):
                    return Lookup(ValuesSource(), (list_slot, variable))
        return None

    def _is_matched_by_term(self, slot: Slot) -> bool:
        """Check whether a slot is a parameter for whose terms `=` means `sameTerm`."""
        value = self.parameters.get(slot)
        terms = [row[0] for row in value.rows] if isinstance(value, WatchList) else [value]
        return all(term is not None and equals_only_itself(term) for term in terms)

    def add_binding(self, name: str, expression: tree.Expression, fragment: Fragment, context: Context) -> None:
        """Bind a new variable to the value of an expression."""
        if name in fragment.scope:
            raise UnsupportedQuery(f"?{name} is assigned where it may already have a value")
        value = self._convert(expression, fragment, context)
        if NOW in walk_expression(value):
            if sum(1 for _ in walk_expression(value)) > _MAX_NODES_WITH_NOW:
                raise UnsupportedQuery("NOW()")
            fragment.scope[name] = Binding(slot := self.create_slot(name), False)
            self.time_aliases[slot] = value
            self.slots_without_value.add(slot)
            self._alias_sums[slot] = to_linear_time_expression(expression, self._find_alias_sums(fragment))
        else:
            binding = fragment.scope[name] = self._bind_to_slot(value, fragment, name)
            if self.slot_names.get(binding.slot) == "":
                self.slot_names[binding.slot] = name

    def plan_value(self, expression: tree.Expression, fragment: Fragment, context: Context) -> Binding:
        """Return the slot that has the value of an expression."""
        return self._bind_to_slot(_refuse_now(self._convert(expression, fragment, context)), fragment)

    def _bind_to_slot(self, value: Expression, fragment: Fragment, name: str = "") -> Binding:
        """Return a binding for an expression's value. If the expression is a call, add an item that computes it."""
        if isinstance(value, Call):
            fragment.items.append(Compute(slot := self.create_slot(name), value))
            return Binding(slot, False)
        return Binding(value, value in self.parameters or Binding(value, True) in fragment.scope.values())

    def _convert(self, expression: tree.Expression, fragment: Fragment, context: Context, depth: int = 0) -> Expression:
        """Convert an expression of the syntax tree. Each EXISTS and each comparison with NOW() becomes an item."""
        if expression in self._instant_operands:
            day = self._instant_operands[expression]
            parts = [expression] if day is None else [expression, day]
            arguments = [self._convert_as_written(part, fragment, context, depth + 1) for part in parts]
            return Call(INSTANT_FUNCTION, tuple(arguments))
        return self._convert_as_written(expression, fragment, context, depth)

    def _convert_as_written(
        self, expression: tree.Expression, fragment: Fragment, context: Context, depth: int
    ) -> Expression:
        if depth > _MAX_EXPRESSION_DEPTH:
            raise UnsupportedQuery("an expression that is nested too deeply")
        match expression:
            case tree.Variable(name):
                slot = fragment.get_slot(name)
                return self.time_aliases.get(slot, slot)
            case tree.Term(constant):
                is_fixed = self._is_fixed(constant)
                return self.add_constant(self.resolve(constant)) if is_fixed else self.add_parameter(constant)
            case tree.Exists(group, is_negated):
                target = self._plan_exists(group, fragment, context)
                return Call("!", (target,)) if is_negated else target
            case tree.FunctionCall(name) if name in tree.AGGREGATES:
                if expression not in self.aggregate_slots:
                    raise UnsupportedQuery("an aggregate in the wrong place")
                return self.aggregate_slots[expression]
        if (test := self._try_convert_to_list_test(expression, fragment, context, depth)) is not None:
            return test
        if operands := find_concatenated_operands(expression):
            datatype = self.add_constant(XSD_STRING)
            strings = [self._convert(operand, fragment, context, depth + 2) for operand in operands]
            return Call("CONCAT", tuple(Call("STRDT", (string, datatype)) for string in strings))
        if expression in self._differences:
            return self._convert_difference(expression, fragment, context, depth)
        return self._convert_call(expression, fragment, context, depth)

    def _convert_difference(
        self, expression: tree.Expression, fragment: Fragment, context: Context, depth: int
    ) -> Call:
        """Convert one of the `find_differences`, which is computed from instants if it has no value as written."""
        operators, summands = flatten_sum(expression)
        depth += len(operators) + 2
        values = [_refuse_now(self._convert(summand, fragment, context, depth)) for summand in summands]
        slots = [self._bind_to_slot(value, fragment).slot for value in values]
        day = self._differences[expression]
        day_slots = () if day is None else (slots[summands.index(day)],)
        instants = [Call(INSTANT_FUNCTION, (slot, *day_slots)) for slot in slots]
        return Call("COALESCE", (_build_chain(operators, slots), _build_chain(operators, instants)))

    def _convert_call(
        self, expression: tree.Expression, fragment: Fragment, context: Context, depth: int
    ) -> Expression:
        is_arithmetic = isinstance(expression, tree.BinaryOperationChain) and expression.operators[0] in "+-*/"
        depth += len(expression.children) - 1 if is_arithmetic else 1
        reads_calendar = self._fix_calendar_constants(expression, fragment)
        call = _build_call(expression, [self._convert(part, fragment, context, depth) for part in expression.children])
        if reads_calendar:
            # As the first item, the value can also restrict the rule of a `DeadlineStage`.
            fragment.items.insert(0, item := TimedCompute(self.create_slot(), call))
            return item.target
        if call.name in tree.COMPARISONS and NOW in walk_expression(call):
            return self._plan_time_test(call, expression, fragment)
        return call

    def _fix_calendar_constants(self, expression: tree.Expression, fragment: Fragment) -> bool:
        """Keep the zone or the unit of a part of NOW() from being a parameter. Return whether it is such a part."""
        if self._timing is None or not isinstance(expression, tree.FunctionCall):
            return False
        aliases = self._find_alias_sums(fragment)
        time = find_calendar_time(expression, aliases)
        if time is not None and time.zone is None:
            raise UnsupportedQuery("NOW() in a time zone that is no constant")
        if time is not None or (
            expression.name == "ADJUST" and to_linear_time_expression(expression, aliases).is_shifted_now
        ):
            self._calendar_constants.update(
                part.constant for part in expression.arguments if isinstance(part, tree.Term)
            )
        return time is not None

    def _is_fixed(self, constant: tree.Constant) -> bool:
        """Check whether a constant cannot be a parameter. Queries that share a clock must have the same deadlines."""
        if self._timing is None:
            return False
        return bool(constant.language_or_datatype_suffix) or constant in self._calendar_constants

    def _try_convert_to_list_test(
        self, expression: tree.Expression, fragment: Fragment, context: Context, depth: int
    ) -> Call | None:
        """Turn IN, NOT IN, or equalities that `||` joins into a test of one parameter that has all their constants."""
        membership = find_membership(expression)
        if membership is None or any(map(self._is_fixed, membership.constants)):
            return None
        uses_alias = any(fragment.get_slot(name) in self.time_aliases for name in membership.operand.variables)
        if uses_alias or "NOW" in membership.operand.called_function_names:
            return None
        operand = self._convert(membership.operand, fragment, context, depth + 1)
        rows = tuple((constant,) for constant in membership.constants)
        test = Call(IN_LIST, (operand, self.add_parameter(ListConstant(rows, is_set=True))))
        return Call("!", (test,)) if membership.is_negated else test

    def _plan_exists(self, group: tree.GroupGraphPattern, fragment: Fragment, context: Context) -> Slot:
        first = self.next_slot
        inner = self.plan_group(group, Context(dict(fragment.scope), context.graph_slot, context.graph_name, True))
        fragment.items.append(exists := self.create_exists(inner.items, first))
        return exists.target

    def _plan_time_test(self, call: Call, expression: tree.Expression, fragment: Fragment) -> Slot:
        assert self._timing is not None, "the query calls NOW()"
        aliases = self._find_alias_sums(fragment)
        is_stored = find_time_threshold(expression, aliases) in self._timing.time_thresholds
        if not is_stored:
            if not self._timing.has_computed_times:  # the analysis has taken two variables of the same name for one
                raise UnsupportedQuery("NOW()")
            return self._plan_computed_time_test(call, expression, fragment)
        timestamps = [slot for slot in list_expression_slots(call) if slot not in self.constants]
        if len(timestamps) != 1:
            raise UnsupportedQuery("NOW()")
        comparison = find_now_comparison(expression, aliases)
        fragment.items.append(test := TimeTest(self.create_slot(), timestamps[0], call, comparison))
        return test.target

    def _plan_computed_time_test(self, call: Call, expression: tree.Expression, fragment: Fragment) -> Slot:
        aliases = self._find_alias_sums(fragment)
        if any(map(_reads_time_of_day, call.arguments)):
            sides = tuple(self._bind_operands_beside_now(side, fragment) for side in call.arguments)
        elif all(to_linear_time_expression(side, aliases).zone is not None for side in expression.children):
            sides = tuple(self._reduce_to_sum(side, fragment, keeps_instant=True) for side in call.arguments)
        else:
            raise UnsupportedQuery("NOW()")
        comparison = Call(call.name, sides)
        if list(walk_expression(reduce_to_summands(comparison))).count(NOW) != 1:
            raise UnsupportedQuery("NOW()")
        fragment.items.append(test := TimedCompute(self.create_slot(), comparison))
        return test.target

    def _bind_operands_beside_now(self, value: Expression, fragment: Fragment) -> Expression:
        """Return a side of a comparison of the time of day, with a slot for each part that does not call NOW()."""
        if not isinstance(value, Call) or NOW not in walk_expression(value):
            return self._bind_to_slot(value, fragment).slot
        if value.name not in _TIME_OF_DAY_OPERATIONS:
            raise UnsupportedQuery("NOW()")
        return Call(value.name, tuple(self._bind_operands_beside_now(each, fragment) for each in value.arguments))

    def _reduce_to_sum(self, value: Expression, fragment: Fragment, *, keeps_instant: bool) -> Expression:
        """Return a sum of NOW() and slots that compares like an expression, and add the items for those slots.

        `keeps_instant` says that only the instant of the value matters. Its zone does if months may be added to it.
        """
        if NOW not in walk_expression(value):
            return self._bind_to_slot(value, fragment).slot
        match value:
            case Call("NOW"):
                return value
            case Call("ADJUST", [time, _]) if keeps_instant:
                return self._reduce_to_sum(time, fragment, keeps_instant=True)
            case Call(name, [time]) if name == f"<{XSD}dateTime>" and time == NOW:
                return time
            case Call("+" | "-" as name, [_, _] as operands):
                constants = (self.constants.get(operand) for operand in operands if isinstance(operand, int))
                keeps_instant &= any(parse_fixed_duration(constant) is not None for constant in constants)
                return Call(
                    name, tuple(self._reduce_to_sum(each, fragment, keeps_instant=keeps_instant) for each in operands)
                )
        raise UnsupportedQuery("NOW()")

    def _find_alias_sums(self, fragment: Fragment) -> dict[str, LinearTimeExpression]:
        """Return the sum for which each of a fragment's `time_aliases` stands."""
        return {name: self._alias_sums[slot] for name, (slot, _) in fragment.scope.items() if slot in self._alias_sums}


def _build_call(expression: tree.Expression, operands: list[Expression]) -> Call:
    match expression:
        case tree.UnaryOperation(name) | tree.FunctionCall(name) | tree.BinaryOperationChain(["&&" | "||" as name, *_]):
            return Call(name, tuple(operands))
    assert isinstance(expression, tree.BinaryOperationChain), "the other expressions have no operands"
    return _build_chain(expression.operators, operands)


def _build_chain(operators: Sequence[str], operands: Sequence[Expression]) -> Call:
    call = Call(operators[0], tuple(operands[:2]))
    for symbol, operand in zip(operators[1:], operands[2:], strict=True):
        call = Call(symbol, (call, operand))
    return call


def _reads_time_of_day(expression: Expression) -> bool:
    casts = (part for part in walk_expression(expression) if isinstance(part, Call) and part.name == TIME_OF_DAY_CAST)
    return any(NOW in walk_expression(cast) for cast in casts)


def _refuse_now(expression: Expression) -> Expression:
    if NOW in walk_expression(expression):
        raise UnsupportedQuery("NOW()")
    return expression
