"""Writes a Python function of nested loops for a join.

This is the function for a changed value in `SELECT ?s ?v { ?s a :Sensor ; :value ?v }`, with readable names:

    def join(run, rows, out):
        instances = parameters.find(())
        spend(len(rows))
        for (s, v), weight in rows:
            if sensor not in types[NEW][s]: continue
            for instance in instances:
                key = (instance, s, v); out[key] = out.get(key, 0) + weight

No text of a query reaches the code. Terms, tables and functions are objects in its namespace, with numbered names.
"""

from __future__ import annotations

import math
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache, partial
from itertools import count
from types import CodeType
from typing import Any, NamedTuple, TypeAlias

from triplewire.broker.model import Term
from triplewire.broker.sparql.expressions.certain import BOOLEANS
from triplewire.broker.sparql.tree import MIRRORED_OPERATORS
from triplewire.spu.instances import ParameterValue
from triplewire.spu.units.unit import StateUnavailable

from .detours import Detour, find_detour
from .expression_code import ExpressionWriter, create_store_function
from .join_order import RDF_TYPE, JoinOrder
from .parameters import ParameterTable, Threshold
from .paths.index import MergedTable, PathIndex
from .paths.table import PathTable
from .rules import (
    IN_LIST,
    INSTANCE,
    Body,
    Call,
    ChangedRowsSource,
    Compute,
    Distinct,
    Equal,
    Exists,
    Expression,
    Filter,
    GraphMode,
    Item,
    Lookup,
    OperatorSource,
    ParameterLookup,
    Plan,
    QuadSource,
    Slot,
    Source,
    TimedCompute,
    TimeTest,
    Union,
    ValuesSource,
    list_expression_slots,
    list_inner_bodies,
    walk_expression,
)
from .run import NEW, Run, WeightedRows
from .tables import QuadTable, WeightedRowIndexes, list_candidates
from .timed_functions import TimedFunction, create_time_test, create_timed_function
from .windows import WindowIndex

# Adds the rows of a join's head to `out`, for the solutions that extend the given weighted rows.
JoinFunction: TypeAlias = Callable[[Run, WeightedRows, dict[tuple[Any, ...], int]], None]
# Takes a run, a state of the dataset and the values of some slots, and yields the values of the other slots.
BodyFunction: TypeAlias = Callable[..., Iterator[tuple[Any, ...]]]

_MAX_NESTED_LOOPS = 16  # Python allows 20 in one function
_MAX_INDENTATION = 90  # and 100 levels of indentation
_EXPRESSION_NODES_PER_STEP = 4
_MAX_UNCOMPARED_BUCKET_SIZE = 4  # reading another bucket from the store would cost more than it can save
_STATE_ARGUMENT = "state"


class JoinTooComplex(StateUnavailable):
    """A join has no order in which its items can run, or is nested more deeply than Python allows."""


class JoinItem(NamedTuple):
    """An item of a join that is being compiled.

    Attributes:
        item: The item.
        state: `OLD`, `NEW`, or the name of the generated function's argument that holds one of them.
        is_required: Whether the join must include the item. Other items are included only while a slot of the join's
            result has no value.
    """

    item: Item
    state: int | str
    is_required: bool = True


class _Route(NamedTuple):
    """The join of a detour (`detours.py`).

    Attributes:
        given: The slots whose values the join takes.
        join_items: The join_items that lead from there to the slots `targets`.
        targets: The slots for whose distinct values the join_items `checks` run.
        checks: The join_item whose matches the detour finds, or nothing if the caller checks the values itself.
        columns: The slots of a match.
        is_bucket: Whether a match with one column is a bare value.
    """

    given: Sequence[Slot]
    join_items: Sequence[JoinItem]
    targets: Sequence[Slot]
    checks: Sequence[JoinItem]
    columns: Sequence[Slot]
    is_bucket: bool


class Compiler:
    """The compiler of one plan's joins.

    The functions contain `parameters.common_values` as constants, so they become invalid when a further parameter
    varies.
    """

    def __init__(
        self,
        plan: Plan,
        parameters: ParameterTable,
        tables: Mapping[Source, QuadTable | PathTable],
        windows: Mapping[Lookup, WindowIndex],
        paths: Mapping[Lookup, PathIndex | MergedTable],
    ) -> None:
        self.plan = plan
        self.parameters = parameters
        self.tables = tables
        self.windows = windows
        self._paths = paths
        self.order = JoinOrder(plan, parameters)
        self._namespace: dict[str, Any] = {"__builtins__": {"min": min, "len": len, "next": next, "set": set}}
        self._object_names: dict[int, str] = {}
        self._body_functions: dict[tuple[int, tuple[Slot, ...]], BodyFunction] = {}
        self._time_tests: dict[TimeTest, Callable[[Run, int, Term | None], Term | None]] = {}
        self._timed_functions: dict[Call, TimedFunction] = {}
        self._uncompiled_detours: list[Detour] = []
        common_values = {plan.parameters[position]: term for position, term in parameters.common_values.items()}
        self.constants: dict[Slot, ParameterValue | None] = {**dict(plan.constants), **common_values}
        self.constant_names = {slot: self.name_object(term) for slot, term in self.constants.items()}

    def name_object(self, value: object) -> str:
        """Return the name by which generated code finds an object."""
        name = self._object_names.setdefault(id(value), f"g{len(self._object_names)}")
        self._namespace[name] = value
        return name

    def get_table(self, lookup: Lookup) -> QuadTable | PathTable | PathIndex | MergedTable:
        """Return the table of a lookup, or the index that takes its place."""
        index = self._paths.get(lookup) if self._paths else None
        return index or self.tables[lookup.source]

    def compile_join(self, start: Sequence[Slot], join_items: Iterable[JoinItem], head: Sequence[Slot]) -> JoinFunction:
        """Return a function that joins weighted rows with `join_items`, and adds up the resulting rows of `head`.

        Each input row has one value for each slot in `start`. Raises JoinTooComplex.
        """
        writer = _FunctionWriter(self, "run, rows, out")
        writer.write("spend(len(rows))")
        writer.write_loop(start, "rows", is_free=True, suffix=", weight")
        return self._finish_join(writer, join_items, head)

    def compile_join_from(
        self, origin: JoinItem, changed_rows: Lookup, join_items: Iterable[JoinItem], head: Sequence[Slot]
    ) -> JoinFunction:
        """Return a function like that of `compile_join`, which starts at the item `origin` and looks the rows up.

        `changed_rows` has the slots of those rows, and `join_items` are the other items. Raises JoinTooComplex.
        """
        writer = _FunctionWriter(self, "run, rows, out")
        writer.write_origin(origin, changed_rows)
        return self._finish_join(writer, [JoinItem(changed_rows, NEW), *join_items], head)

    def _finish_join(self, writer: _FunctionWriter, items: Iterable[JoinItem], head: Sequence[Slot]) -> JoinFunction:
        writer.write_items(items, head)
        writer.write(f"key = {writer.format_row(head)}; out[key] = out.get(key, 0) + weight")
        return self._define(writer.finish("{}"))  # type: ignore[no-any-return]  # the code has this signature

    def compile_body(self, item: Union | Exists | Distinct, given: tuple[Slot, ...]) -> BodyFunction:
        """Return a generator function for the solutions of the bodies that are nested in an item.

        The function takes a run, a state of the dataset, and the values of the slots `given`. For each solution, it
        yields the values of the other slots in `item.slots`, except for constants. Raises JoinTooComplex.
        """
        if (id(item), given) not in self._body_functions:
            wanted = [slot for slot in item.slots if slot not in given and slot not in self.constants]
            branches = [self._compile_branch(body, given, wanted) for body in list_inner_bodies(item)]
            self._body_functions[id(item), given] = branches[0] if len(branches) == 1 else _concatenate(branches)
        return self._body_functions[id(item), given]

    def _compile_branch(self, body: Body, given: Sequence[Slot], wanted: Sequence[Slot]) -> BodyFunction:
        writer = self._start_generator(given)
        writer.write_items([JoinItem(item, _STATE_ARGUMENT) for item in body], wanted)
        writer.write(f"yield {writer.format_row(wanted)}")
        return self._define(writer.finish("yield from {}"))  # type: ignore[no-any-return]  # the code has this signature

    def create_detour(self, route: _Route) -> Detour:
        """Return a detour, which is compiled by `compile_detours` or when it is first needed."""
        detour = Detour(partial(self._compile_route, route))
        self._uncompiled_detours.append(detour)
        return detour

    def compile_detours(self) -> Iterator[None]:
        """Compile the detours of the functions that exist so far, and yield after each."""
        while self._uncompiled_detours:
            self._uncompiled_detours.pop().compile()
            yield

    def _compile_route(self, route: _Route) -> Callable[..., Iterator[Any]] | None:
        """Return the generator function of a detour, or None if the route's items cannot run by themselves."""
        writer = self._start_generator(route.given)
        try:
            writer.write_route(route)
        except JoinTooComplex:
            return None
        return self._define(writer.finish("yield from {}"))  # type: ignore[no-any-return]  # the code has this signature

    def _start_generator(self, given: Sequence[Slot]) -> _FunctionWriter:
        names = {slot: f"a{position}" for position, slot in enumerate(given)}
        writer = _FunctionWriter(self, ", ".join(["run", _STATE_ARGUMENT, *names.values()]))
        writer.names.update(names)
        return writer

    def _define(self, code: str) -> Any:
        exec(_compile_code(code), self._namespace)  # noqa: S102 - see the module's docstring
        return self._namespace.pop("join")

    def get_time_test(self, item: TimeTest) -> Callable[[Run, int, Term | None], Term | None]:
        """Return the function that computes a comparison with NOW(), from a state and a timestamp."""
        if item not in self._time_tests:
            arguments: list[Expression] = [item.timestamp, Call("NOW", ())]
            function = create_store_function(item.expression, arguments, self.plan.base_declaration)
            constants = dict(self.plan.constants)
            durations = [constants[slot] for slot in arguments[2:] if not isinstance(slot, Call)]
            self._time_tests[item] = create_time_test(
                item.comparison, lambda run, timestamp, now: function(run, timestamp, now, *durations)
            )
        return self._time_tests[item]

    def get_timed_function(self, item: TimedCompute) -> TimedFunction:
        """Return the function that computes an expression with NOW(), from a state and the values of its slots."""
        if item.expression not in self._timed_functions:
            self._timed_functions[item.expression] = create_timed_function(item.expression)
        return self._timed_functions[item.expression]

    def close(self) -> None:
        """Free the compiled functions, which would otherwise wait for the garbage collector."""
        self._namespace.clear()
        self._uncompiled_detours.clear()


@lru_cache(maxsize=1024)  # plans that differ only in their predicates have the same code
def _compile_code(code: str) -> CodeType:
    return compile(code, "<join>", "exec")


def _concatenate(branches: Sequence[BodyFunction]) -> BodyFunction:
    def find_solutions(*arguments: Any) -> Iterator[tuple[Any, ...]]:
        for branch in branches:
            yield from branch(*arguments)

    return find_solutions


class _FunctionWriter:
    """A writer of the source code of one generated function. Each loop encloses all lines that are written after it.

    Attributes:
        names: The Python variable of each slot that has a value at the current line.
    """

    def __init__(self, compiler: Compiler, arguments: str) -> None:
        self._compiler = compiler
        self._order = compiler.order
        self._name_object = compiler.name_object
        self.names = dict(compiler.constant_names)
        self._new_names = (f"v{number}" for number in count())
        self._expressions = ExpressionWriter(
            self.names, compiler.name_object, self._new_names, compiler.plan.base_declaration
        )
        self._lines = [f"def join({arguments}):", " budget = run.budget; spend = budget.spend"]
        self._indentation = 1
        self._loop_count = 0
        self._inner_function_calls: list[tuple[int, str]] = []
        self._items: list[JoinItem] = []
        self._has_checked_thresholds = False
        self._is_detour = False

    def write(self, line: str) -> None:
        self._lines.append(" " * self._indentation + line)

    def finish(self, call_format: str) -> str:
        """Return the code. `call_format` makes a statement from the call of an inner function."""
        calls = [" " * depth + call_format.format(f"{name}()") for depth, name in reversed(self._inner_function_calls)]
        return "\n".join([*self._lines, *calls])

    def format_row(self, slots: Iterable[Slot]) -> str:
        return f"({''.join(f'{self.names[slot]},' for slot in slots)})"

    def _format_key(self, slots: Sequence[Slot]) -> str:
        return self.names[slots[0]] if len(slots) == 1 else self.format_row(slots)

    def _write_skip_if(self, condition: str) -> None:
        self.write(f"if {condition}: {'continue' if self._loop_count else 'return'}")

    def _assign(self, slot: Slot, name: str) -> None:
        """Give a slot the value that `name` holds, or compare the two if it has one."""
        if slot in self.names:
            self._write_skip_if(f"{self.names[slot]} != {name}")
        else:
            self.names[slot] = name

    def _write_value(self, slot: Slot, code: str) -> None:
        name = next(self._new_names)
        self.write(f"{name} = {code}")
        self._assign(slot, name)

    def write_loop(
        self,
        slots: Sequence[Slot | None],
        rows: str,
        *,
        is_bucket: bool = False,
        is_free: bool = False,
        suffix: str = "",
    ) -> None:
        """Write the header of a loop that gives values to slots, or compares the values of slots that have one.

        Args:
            slots: The slot for each column of a row, or None to ignore the column.
            rows: The code for the rows.
            is_bucket: Whether a row with one column is a bare value and not a tuple, as in an index's bucket.
            is_free: Whether the iterations do not count as steps of the budget.
            suffix: Code for further loop variables, such as ", weight".
        """
        if self._loop_count == _MAX_NESTED_LOOPS:
            # The remaining loops go into an inner function. `finish` writes its call.
            function = next(self._new_names)
            self._inner_function_calls.append((self._indentation, function))
            self.write(f"def {function}():")
            self._indentation += 1
            self._loop_count = 0
        names = [next(self._new_names) for _ in slots]
        target = names[0] if is_bucket and len(names) == 1 else f"({''.join(f'{name},' for name in names)})"
        self.write(f"for {target}{suffix} in {rows}:")
        self._indentation += 1
        self._loop_count += 1
        if not is_free:
            self.write("budget.countdown -= 1")
            self.write("if budget.countdown < 0: spend(0)")
        for slot, name in zip(slots, names, strict=True):
            if slot is not None:
                self._assign(slot, name)

    def write_items(self, join_items: Iterable[JoinItem], wanted: Sequence[Slot]) -> None:
        """Write the required items, and as many of the others as it takes to give the slots `wanted` their values."""
        self._items = list(join_items)
        while any(join_item.is_required for join_item in self._items) or not all(slot in self.names for slot in wanted):
            if not self._items:
                raise JoinTooComplex("the join cannot be compiled")
            self._check_thresholds_early()
            position, cost = self._order.choose([join_item.item for join_item in self._items], self.names.keys())
            if cost == math.inf or self._indentation > _MAX_INDENTATION:
                raise JoinTooComplex("the join cannot be compiled")
            self._write_item(self._items.pop(position))

    def write_origin(self, origin: JoinItem, changed_rows: Lookup) -> None:
        """Write a loop over the instances, and then the first item of a join that looks its input rows up."""
        self.write(f"rows = {self._name_object(WeightedRowIndexes)}(rows, budget)")
        instances = f"{self._format_instances({})} if run.instance is None else (run.instance,)"
        self.write_loop([INSTANCE], f"({instances})", is_bucket=True)
        self._write_parameter_lookup()
        self._write_skip_if(f"not {self._format_changed_rows(changed_rows)}")  # all have the constants of others
        self._write_item(origin)

    def _format_changed_rows(self, lookup: Lookup) -> str:
        known = tuple(position for position, slot in enumerate(lookup.slots) if slot in self.names)
        return f"rows[{known}].get({self._format_key([lookup.slots[position] for position in known])}, ())"

    def _write_item(self, join_item: JoinItem) -> None:
        match item := join_item.item:
            case Lookup():
                self._write_lookup(join_item, item)
            case ParameterLookup():
                self._write_parameter_lookup()
            case Equal(left, right):
                known, other = (left, right) if left in self.names else (right, left)
                self._assign(other, self.names[known])
            case Filter(Call(name, [operand, int(list_slot)])) if name == IN_LIST and list_slot not in self.names:
                self._write_cost(operand)
                self._write_list_search(list_slot, None, self._expressions.write_value(operand))
                self._write_item(join_item)
            case Filter(expression):
                self._write_cost(expression)
                self._write_skip_if(f"not {self._expressions.write_truth(expression)}")
            case Compute(target, expression):
                self._write_cost(expression)
                self._write_value(target, self._expressions.write_value(expression))
            case TimeTest() | TimedCompute():
                self._write_timed_item(join_item, item)
            case Union() | Exists() | Distinct():
                self._write_nested_item(join_item, item)

    def _write_timed_item(self, join_item: JoinItem, item: TimeTest | TimedCompute) -> None:
        if isinstance(item, TimeTest):
            function, slots = self._name_object(self._compiler.get_time_test(item)), [item.timestamp]
        else:
            function = self._name_object(self._compiler.get_timed_function(item))
            slots = list_expression_slots(item.expression)
        arguments = ", ".join(["run", str(join_item.state), *(self.names[slot] for slot in slots)])
        self._write_value(item.target, f"{function}({arguments})")

    def _write_cost(self, expression: Expression) -> None:
        if steps := sum(1 for _ in walk_expression(expression)) // _EXPRESSION_NODES_PER_STEP:
            self.write(f"spend({steps})")

    def _write_nested_item(self, join_item: JoinItem, item: Union | Exists | Distinct) -> None:
        given = tuple(slot for slot in item.slots if slot in self.names and slot not in self._compiler.constants)
        wanted = [slot for slot in item.slots if slot not in self.names]
        arguments = ", ".join(["run", str(join_item.state), *(self.names[slot] for slot in given)])
        solutions = f"{self._name_object(self._compiler.compile_body(item, given))}({arguments})"
        if isinstance(item, Exists):
            self._write_value(item.target, f"{self._name_object(BOOLEANS)}[next({solutions}, None) is not None]")
        elif isinstance(item, Union):
            self.write_loop(wanted, self._add_detour(solutions, join_item, wanted))
        elif wanted:
            self.write_loop(wanted, f"set({solutions})")
        else:
            self._write_skip_if(f"next({solutions}, None) is None")

    # --- tables -------------------------------------------------------------------------------------------------

    def _write_lookup(self, join_item: JoinItem, lookup: Lookup) -> None:
        source, slots = lookup.source, lookup.slots
        known = [position for position, slot in enumerate(slots) if slot in self.names]
        unknown = [slot for slot in slots if slot not in self.names]
        if isinstance(source, ChangedRowsSource):
            self.write_loop(slots, self._format_changed_rows(lookup), suffix=", weight")
        elif isinstance(source, ValuesSource):
            self._write_list_join(slots[0], slots[1:])
        elif isinstance(source, OperatorSource):
            self._write_bag_loop(
                f"{self.names[INSTANCE]}.state.operators[{source.number}]", slots, f"{join_item.state}, "
            )
        elif not unknown and _has_distinct_rows(source):
            known.remove(1)
            self._write_skip_if(f"{self.names[slots[1]]} not in {self._format_bucket(join_item, known)}")
        elif self._is_selective_lookup(join_item, unknown) and (
            others := [other for other in self._items if self._is_selective_lookup(other, unknown)]
        ):
            # Several lookups can find the same term, and any of them may have very many matches. So the code iterates
            # over the smallest bucket, and all these lookups remain as items that check the term.
            candidates = self._format_candidates([join_item, *others])
            self.write_loop(unknown, self._add_detour(candidates, join_item, unknown, others), is_bucket=True)
            self._items.append(join_item._replace(is_required=True))
        elif isinstance(source, QuadSource):
            self.write_loop(
                unknown, self._add_detour(self._format_bucket(join_item, known), join_item, unknown), is_bucket=True
            )
        else:
            self.write_loop(unknown, self._format_bucket(join_item, known), is_bucket=True)

    def _write_bag_loop(self, bag: str, slots: Sequence[Slot], first_arguments: str = "") -> None:
        """Write a loop over the matching rows of an operator or a list."""
        known = tuple(position for position, slot in enumerate(slots) if slot in self.names)
        rows = f"{bag}.find({first_arguments}{known}, {self.format_row(slots[position] for position in known)})"
        self.write_loop([None if position in known else slot for position, slot in enumerate(slots)], rows)

    def _is_selective_lookup(self, join_item: JoinItem, unknown: list[Slot]) -> bool:
        """Check whether an item goes from one end of a pattern to the other, and `unknown` has that end and its graph.

        A lookup of the members of a class does not count, because it is expected to find too many.
        """
        item = join_item.item
        return (
            isinstance(item, Lookup)
            and isinstance(item.source, QuadSource)
            and [slot for slot in item.slots if slot not in self.names] == unknown
            and (item.slots[0] in self.names) != (item.slots[1] in self.names)
            and (item.source.predicate is not None or item.slots[2] in self.names)
            and (item.source.predicate != RDF_TYPE or item.slots[0] in self.names)
        )

    def _format_candidates(self, join_items: Sequence[JoinItem]) -> str:
        """Return code for the smallest bucket of several lookups. The size of a large bucket is unknown."""
        first, *others = (self._format_bucket(join_item, known=None) for join_item in join_items)
        buckets = ", ".join([first, *others])
        candidates = f"{self._name_object(list_candidates)}(run.budget, {buckets})"
        sources = [join_item.item.source for join_item in join_items if isinstance(join_item.item, Lookup)]
        if not all(_has_distinct_rows(source) for source in sources):
            return candidates
        smallest = next(self._new_names)
        self.write(f"{smallest} = {first}")
        self.write(f"if len({smallest}) > {_MAX_UNCOMPARED_BUCKET_SIZE}: {smallest} = min({buckets}, key=len)")
        return f"({smallest} if len({smallest}) < {sys.maxsize} else {candidates})"

    def _format_bucket(self, join_item: JoinItem, known: Sequence[int] | None) -> str:
        """Return code for the bucket whose key has the columns `known`, or all that have values if that is None."""
        assert isinstance(join_item.item, Lookup)
        slots = join_item.item.slots
        positions = tuple([at for at, slot in enumerate(slots) if slot in self.names] if known is None else known)
        table_views = self._compiler.get_table(join_item.item).get_views(positions)
        window = self._compiler.windows.get(join_item.item)
        views = self._name_object(table_views if window is None else window.narrow_views(positions, table_views))
        return f"{views}[{join_item.state}][{self._format_key([slots[position] for position in positions])}]"

    # --- detours ------------------------------------------------------------------------------------------------

    def _add_detour(
        self, matches: str, join_item: JoinItem, columns: Sequence[Slot], compared: Sequence[JoinItem] = ()
    ) -> str:
        """Return code that narrows an item's `matches` if the remaining items have a detour, or else `matches` itself.

        If the item's bucket was `compared` with those of other items, `matches` are only distinct candidates.
        """
        if self._is_detour:  # detours within detours would multiply the code
            return matches
        # A lookup in the same bucket is no shorter, such as that of a second resident of one country.
        excluded = {self._identify_bucket(other.item) for other in (join_item, *compared)} - {None}
        others = [other for other in self._items if self._identify_bucket(other.item) not in excluded]
        others = [other for other in others if not _reads_changed_rows(other.item)]  # only the join itself has those
        items = [other.item for other in others]
        for target in columns:
            if positions := find_detour(self._order, target, items, self.names.keys()):
                break
        else:
            return matches
        join_items = [others[position]._replace(is_required=False) for position in positions]
        slots = {slot for other in (join_item, *join_items) for slot in self._order.get_slots(other.item)}
        given = [slot for slot in self.names if slot in slots and slot not in self._compiler.constants]
        targets, checks = (columns, []) if compared else ([target], [join_item._replace(is_required=True)])
        route = _Route(given, join_items, targets, checks, columns, is_bucket=isinstance(join_item.item, Lookup))
        narrow = self._name_object(self._compiler.create_detour(route).narrow)
        return f"{narrow}({', '.join([matches, 'run', str(join_item.state), *(self.names[slot] for slot in given)])})"

    def _identify_bucket(self, item: Item) -> tuple[Source, tuple[str | None, ...]] | None:
        """Return a lookup's table and the names of its known columns, or None for any other item."""
        return (item.source, tuple(map(self.names.get, item.slots))) if isinstance(item, Lookup) else None

    def write_route(self, route: _Route) -> None:
        """Write the body of a detour's generator function."""
        self._is_detour = True
        kept_slots = {*self.names, *route.targets}
        self.write("seen = set()")
        self.write_items(route.join_items, route.targets)
        self._write_skip_if(f"{self.format_row(route.targets)} in seen")
        self.write(f"seen.add({self.format_row(route.targets)})")
        # The check runs once for each candidate, so it must not depend on the values through which that was found.
        for slot in self.names.keys() - kept_slots:
            del self.names[slot]
        self.write_items(route.checks, route.columns)
        self.write(f"yield {self._format_key(route.columns) if route.is_bucket else self.format_row(route.columns)}")

    # --- parameters ---------------------------------------------------------------------------------------------

    def _write_list_join(self, list_slot: Slot, slots: Sequence[Slot]) -> None:
        if list_slot not in self.names:
            columns = tuple(position for position, slot in enumerate(slots) if slot in self.names)
            self._write_list_search(list_slot, columns, self.format_row(slots[position] for position in columns))
        self._write_bag_loop(self.names[list_slot], slots)

    def _write_list_search(self, list_slot: Slot, columns: tuple[int, ...] | None, key: str) -> None:
        """Write a loop over the instances' lists that may match a key. `get_list_index` explains `columns`."""
        index = self._compiler.parameters.get_list_index(self._order.varying_positions[list_slot], columns)
        self.write_loop([list_slot], f"{self._name_object(index)}.find({key})", is_bucket=True)

    def _write_parameter_lookup(self) -> None:
        """Write a loop over the matching instances unless `INSTANCE` is known, and read their varying parameters."""
        varying = self._order.varying_positions
        known = {} if INSTANCE in self.names else {slot: at for slot, at in varying.items() if slot in self.names}
        if INSTANCE not in self.names and not varying:
            self._lines.insert(1, f" instances = {self._format_instances({})}")  # at most one, for all rows
            self.write_loop([INSTANCE], "instances", is_bucket=True, is_free=True)
        elif INSTANCE not in self.names:
            # Passing a row to the instances that an index has found is free, because their subscribers want it.
            is_indexed = bool(known) or self._find_threshold() is not None
            self.write_loop([INSTANCE], self._format_instances(known), is_bucket=True, is_free=is_indexed)
        for slot, position in varying.items():
            if slot not in known:
                self._write_value(slot, f"{self.names[INSTANCE]}.values[{position}]")

    def _format_instances(self, known: Mapping[Slot, int]) -> str:
        threshold, value = self._find_threshold() or (None, "None")
        index = self._name_object(self._compiler.parameters.get_index(tuple(known.values()), threshold))
        return f"{index}.find({self._format_key(list(known))}, {value})"

    def _find_threshold(self) -> tuple[Threshold, str] | None:
        """Find a remaining filter that compares a known value with a varying parameter. Return it and the value."""
        varying = self._order.varying_positions
        for join_item in self._items:
            match join_item.item:
                case Filter(Call(name, [int(left), int(right)])) if name in MIRRORED_OPERATORS:
                    for symbol, value, parameter in ((name, left, right), (MIRRORED_OPERATORS[name], right, left)):
                        if value in self.names and parameter in varying and parameter not in self.names:
                            return Threshold(symbol, varying[parameter]), self.names[value]
        return None

    def _check_thresholds_early(self) -> None:
        """Write a test that skips a value which no instance's threshold accepts, before further lookups are made.

        This applies only if that threshold is the single parameter that varies.
        """
        if self._has_checked_thresholds or INSTANCE in self.names or len(self._order.varying_positions) != 1:
            return
        has_parameters = any(isinstance(join_item.item, ParameterLookup) for join_item in self._items)
        has_lookups = any(isinstance(join_item.item, Lookup) for join_item in self._items)
        if has_parameters and has_lookups and self._find_threshold() is not None:
            self._has_checked_thresholds = True
            self._write_skip_if(f"not {self._format_instances({})}")


def _reads_changed_rows(item: Item) -> bool:
    return isinstance(item, Lookup) and isinstance(item.source, ChangedRowsSource)


def _has_distinct_rows(source: Source) -> bool:
    """Check whether a table has each quad at most once, so that a membership test can replace a loop."""
    return isinstance(source, QuadSource) and source.mode is not GraphMode.UNION
