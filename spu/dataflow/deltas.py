"""The computation of a rule's change, as a sum of joins. The package's docstring has the formula.

In this module, a *term* is a summand of that formula, and not an RDF term. Each term starts at the changed rows of one
item of the rule's body. It joins them with the earlier items in the new state, and the later items in the old state.

- A lookup starts at the changed rows of its table. For a path with an index, only the rows of its roots are found.
- A union changes by the changes of its branches, so it contributes the terms of each branch.
- EXISTS and DISTINCT change for the values with which their body gains its first solution or loses its last. The terms
  of that body give the candidate values, and each candidate is tested in the old and the new state. If the body needs
  values from the rest of the rule, as for `NOT EXISTS { … FILTER(?later > ?time) }`, those terms also join as many of
  the rule's other items as it takes to get the values.
- A comparison with NOW() starts at the timestamps that are *due*, which are those whose result may have changed. If
  its time is computed, it starts at the due rows of an operator (`planner/deadlines.py`).
- A function of the calendar starts at its old and its new value.

A term can go the wrong way. A link near the top of a tree leads down to all its leaves, although the query asks only
for the few of one owner. So a term that takes many steps is raced against *rivals* (`Budget.race`). Each rival starts
at one of the rule's constants, and looks the changed rows up when it gets to them.

A *change key* names something that has changed: it is a table object, the number of an operator, or `DUE_TIMESTAMPS`.
Only the terms for the keys in `Run.changed_keys` run. A term is compiled ahead (`compile_queue`), or else when it is
first needed.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property, partial
from typing import Any, NamedTuple, TypeAlias, TypeVar

from pyoxigraph import NamedNode

from triplewire.broker.errors import BrokerError
from triplewire.broker.model import Row
from triplewire.broker.model.alarm_terms import is_key_property
from triplewire.broker.sparql.expressions.certain import BOOLEANS

from .codegen import Compiler, JoinFunction, JoinItem, JoinTooComplex
from .parameters import ParameterRow
from .rules import (
    INSTANCE,
    Body,
    ChangedRowsSource,
    Deadlines,
    Distinct,
    Exists,
    Lookup,
    MergedSource,
    OperatorSource,
    ParameterLookup,
    PathSource,
    QuadSource,
    Rule,
    Slot,
    TimedCompute,
    TimeTest,
    Union,
    list_expression_slots,
)
from .run import DUE_TIMESTAMPS, NEW, OLD, STEPS_PER_CHECK, Run, WeightedRows

# The weight of each changed row. A row starts with the `ParameterRow` of its instance, and then has the head. If a
# sensor's value goes from 20 to 21, the changes are `{(instance, sensor, 20): -1, (instance, sensor, 21): 1}`. Weights
# that cancel out stay in the dictionary as zero.
RowChanges: TypeAlias = dict[tuple[Any, ...], int]

_MAX_REMEMBERED_KEY_SETS = 16
_FREE_STEPS_PER_ROW = 32  # for each row that a join is given or must yield; enough for a few lookups in the store

_T = TypeVar("_T")


class _Join:
    """A join that extends given rows. Its functions are compiled when they are first needed.

    Args:
        compiler: The compiler of the plan.
        start: The slots to which a given row gives values.
        join_items: The items of the join.
        head: The slots of the rows that the join yields.
        yields_candidates: Whether the caller only tests those rows, so that a rival may yield fewer.
    """

    def __init__(
        self,
        compiler: Compiler,
        start: Sequence[Slot],
        join_items: Sequence[JoinItem],
        head: Sequence[Slot],
        *,
        yields_candidates: bool = False,
    ) -> None:
        self._compiler = compiler
        self._given_rows = Lookup(ChangedRowsSource(), tuple(start))
        self._join_items = join_items
        self._head = head
        self._yields_candidates = yields_candidates
        self._has_given_candidates = yields_candidates and set(head) <= set(start)

    @cached_property
    def function(self) -> JoinFunction:
        """The join for all instances."""
        return self._compiler.compile_join(self._given_rows.slots, self._join_items, self._head)

    @cached_property
    def function_to_instances(self) -> JoinFunction:
        """The part of the join that finds the instances which a given row can affect."""
        join_items = [
            join_item._replace(is_required=isinstance(join_item.item, ParameterLookup))
            for join_item in self._join_items
        ]
        return self._compiler.compile_join(self._given_rows.slots, join_items, (INSTANCE,))

    @cached_property
    def _function_for_instance(self) -> JoinFunction:
        return self._compiler.compile_join((INSTANCE, *self._given_rows.slots), self._join_items, self._head)

    @cached_property
    def _origins(self) -> list[JoinItem]:
        order, plan = self._compiler.order, self._compiler.plan
        fixed = {INSTANCE, *plan.parameters, *self._compiler.constants}
        known = {*fixed, *self._given_rows.slots}
        items = [join_item for join_item in self._join_items if not order.get_slots(join_item.item) <= known]
        origins = [join_item for join_item in items if order.is_origin(join_item.item, fixed)]
        origins.sort(key=lambda join_item: order.estimate(join_item.item, fixed))
        return origins[1:] if known == fixed else origins  # a join that is given no variable starts at the first

    @cached_property
    def _rival_functions(self) -> list[JoinFunction]:
        functions = []
        if self._has_given_candidates:  # their tests stop at the first match, whereas the join finds all
            functions.append(self._compiler.compile_join(self._given_rows.slots, (), self._head))
        for origin in self._origins:
            others = [join_item for join_item in self._join_items if join_item is not origin]
            with suppress(JoinTooComplex):
                functions.append(self._compiler.compile_join_from(origin, self._given_rows, others, self._head))
        return functions

    def run(self, run: Run, rows: WeightedRows, limit: RowLimit | None = None) -> RowChanges:
        """Return the rows of the head, for `run.instance` or for all instances."""

        def collect(function: JoinFunction, rows: WeightedRows, out: RowChanges) -> RowChanges:
            with suppress(_LimitReached):
                function(run, rows, out)
            return out

        create_output: Callable[[], RowChanges] = dict if limit is None else partial(_LimitedRows, limit)
        out = run.evaluated_rows = create_output()
        if run.instance is None:
            work = partial(collect, self.function, rows, out)
        else:
            run.budget.spend(len(rows))
            own_rows = [((run.instance, *row), weight) for row, weight in rows]
            work = partial(collect, self._function_for_instance, own_rows, out)
        if not (self._origins or self._has_given_candidates):
            return work()
        return run.budget.race(
            work,
            lambda: [partial(collect, function, rows, create_output()) for function in self._rival_functions],
            # A candidate is no result, and its tests will cost further steps.
            lambda: _FREE_STEPS_PER_ROW * (len(rows) + (-len(out) if self._yields_candidates else len(out))),
        )


class _DeltaTerm(NamedTuple):
    """One summand of a rule's change: a join that starts at the changed rows of one item.

    Attributes:
        read_start: A function that returns the changed rows.
        join: The join of those rows with the other items.
    """

    read_start: Callable[[Run], WeightedRows]
    join: _Join


class _Start(NamedTuple):
    """The changed rows of one item: their slots, their reader, and the change keys without which there are none."""

    slots: Sequence[Slot]
    read: Callable[[Run], WeightedRows]
    keys: Iterable[Hashable]


class TermSlice(NamedTuple):
    """A term with some of the rows at which it starts, or with all if `rows` is None."""

    term: _DeltaTerm
    rows: WeightedRows | None


class _TermSum:
    """The terms whose sum is the change of a body. Each term yields rows with values for the slots `head`.

    `context` is empty for a rule's own body. For a nested body, it has the other items of the enclosing bodies.
    """

    def __init__(self, compiler: Compiler, body: Body, context: Sequence[JoinItem], head: Sequence[Slot]) -> None:
        self._compiler = compiler
        self.head = head
        self._terms_by_changed_keys: dict[tuple[Hashable, ...], list[_DeltaTerm]] = {}
        self.terms_by_key: dict[Hashable, list[_DeltaTerm]] = {}
        self._nested_sums: list[tuple[Exists | Distinct, _TermSum]] = []
        self._terms: list[_DeltaTerm] = []
        for start, join_items in self._list_starts(body, context):
            join = _Join(compiler, start.slots, join_items, head, yields_candidates=bool(context))
            self._terms.append(term := _DeltaTerm(start.read, join))
            for key in start.keys:
                self.terms_by_key.setdefault(key, []).append(term)

    def compile_ahead(self) -> Iterator[None]:
        """Compile the functions that `compute` needs for all instances, and yield after each."""
        for term in self._terms:
            _ = term.join.function
            yield
        for item, candidates in self._nested_sums:
            self._compiler.compile_body(item, tuple(candidates.head))
            yield from candidates.compile_ahead()

    def compute(self, run: Run) -> RowChanges:
        """Run the terms whose tables have changed, and return the sum of their rows."""
        out: RowChanges = {}
        for term in self._terms_by_changed_keys.get(run.changed_keys) or self.find_changed_terms(run):
            if rows := term.read_start(run):
                out = _add_rows(out, term.join.run(run, rows))
        return out

    def compute_slices(self, run: Run, slices: Iterable[TermSlice]) -> RowChanges:
        """Run slices of terms for `run.instance`, and return the sum of their rows."""
        out: RowChanges = {}
        for term, rows in slices:
            out = _add_rows(out, term.join.run(run, term.read_start(run) if rows is None else rows))
        return out

    def find_changed_terms(self, run: Run) -> list[_DeltaTerm]:
        """Return the terms whose tables have changed."""
        terms = self._terms_by_changed_keys.get(run.changed_keys)
        if terms is None:
            terms = list(dict.fromkeys(term for key in run.changed_keys for term in self.terms_by_key.get(key, ())))
            if len(self._terms_by_changed_keys) < _MAX_REMEMBERED_KEY_SETS:
                self._terms_by_changed_keys[run.changed_keys] = terms
        return terms

    def _list_starts(self, body: Body, context: Sequence[JoinItem]) -> Iterator[tuple[_Start, list[JoinItem]]]:
        for position, item in enumerate(body):
            if not isinstance(item, Lookup | Union | Exists | Distinct | TimeTest | TimedCompute):
                continue
            before, after = body[:position], body[position + 1 :]
            join_items = [
                *(JoinItem(other, NEW) for other in before),
                *(JoinItem(other, OLD) for other in after),
                *context,
            ]
            if isinstance(item, Union):
                for branch in item.branches:
                    yield from self._list_starts(branch, join_items)
            elif (start := self._create_start(item, join_items)) is not None:
                yield start, join_items

    def _create_start(
        self, item: Lookup | Exists | Distinct | TimeTest | TimedCompute, join_items: Sequence[JoinItem]
    ) -> _Start | None:
        compiler = self._compiler
        match item:
            case Lookup(QuadSource() | PathSource() as source, slots):
                table = compiler.get_table(item)
                return _Start(slots, lambda _: table.read_changes(), [compiler.tables[source]])
            case Lookup(MergedSource(tests_absence=False), slots):
                table = compiler.get_table(item)
                return _Start(slots, lambda _: table.read_changes(), [table])
            case Lookup(OperatorSource(number), slots):
                return _Start((INSTANCE, *slots), lambda run: run.changes[number], [number])
            case TimeTest(target, timestamp):
                return _Start((timestamp, target), partial(_find_time_changes, compiler, item), [DUE_TIMESTAMPS])
            case TimedCompute(target, _, None):
                return _Start((target,), partial(_find_calendar_changes, compiler, item), [DUE_TIMESTAMPS])
            case TimedCompute(target, _, Deadlines(number, slots)):
                return _Start((INSTANCE, *slots, target), partial(_find_due_changes, compiler, item), [number])
            case Exists() | Distinct():
                inputs = tuple(slot for slot in item.slots if slot not in compiler.constants)
                needs_instance = any(slot < 0 for slot in inputs)
                context = [
                    join_item._replace(is_required=_rules_out_most(join_item.item, needs_instance=needs_instance))
                    for join_item in join_items
                ]
                candidates = _TermSum(compiler, item.body, context, inputs)
                self._nested_sums.append((item, candidates))
                start = (*inputs, item.target) if isinstance(item, Exists) else inputs
                return _Start(start, partial(_find_flips, compiler, item, inputs, candidates), candidates.terms_by_key)
        return None  # VALUES never changes


def _add_rows(total: RowChanges, rows: RowChanges) -> RowChanges:
    """Return the sum of two changes, which can be either argument."""
    if not total:
        return rows
    for row, weight in rows.items():
        total[row] = total.get(row, 0) + weight
    return total


def _rules_out_most(item: object, *, needs_instance: bool) -> bool:
    """Check whether joining an item spares the tests of most candidates: those without an instance, or an alarm."""
    match item:
        case Lookup(QuadSource(predicate=NamedNode() as predicate)):
            return is_key_property(predicate)
    return needs_instance and isinstance(item, ParameterLookup)


def _find_flips(
    compiler: Compiler, item: Exists | Distinct, inputs: tuple[Slot, ...], candidates: _TermSum, run: Run
) -> WeightedRows:
    """Return the changed rows of an EXISTS or DISTINCT item.

    Those are the values of `inputs` for which the item's body has gained its first solution or lost its last. For
    EXISTS, each gives two rows, which end with the old result (weight -1) and the new result (weight 1).
    """
    changes: list[tuple[tuple[Any, ...], int]] = []
    candidate_rows = candidates.compute(run)
    if not candidate_rows:
        return changes
    find_solutions = compiler.compile_body(item, inputs)
    for values in candidate_rows:
        old = next(find_solutions(run, OLD, *values), None) is not None
        new = next(find_solutions(run, NEW, *values), None) is not None
        if old != new and isinstance(item, Distinct):
            changes.append((values, new - old))
        elif old != new:
            changes += [((*values, BOOLEANS[old]), -1), ((*values, BOOLEANS[new]), 1)]
    return changes


def _find_time_changes(compiler: Compiler, item: TimeTest, run: Run) -> WeightedRows:
    """Return the changed rows `(timestamp, result)` of a comparison with NOW()."""
    test, changes = compiler.get_time_test(item), []
    for (timestamp,), _ in run.changes[DUE_TIMESTAMPS]:
        old, new = test(run, OLD, timestamp), test(run, NEW, timestamp)
        if old != new:
            changes += [((timestamp, old), -1), ((timestamp, new), 1)]
    return changes


def _find_calendar_changes(compiler: Compiler, item: TimedCompute, run: Run) -> WeightedRows:
    """Return the old and the new value of a function of the calendar, unless they are the same."""
    compute = compiler.get_timed_function(item)
    constants = [compiler.constants[slot] for slot in list_expression_slots(item.expression)]
    old, new = compute(run, OLD, *constants), compute(run, NEW, *constants)
    return [] if old == new else [((old,), -1), ((new,), 1)]


def _find_due_changes(compiler: Compiler, item: TimedCompute, run: Run) -> WeightedRows:
    """Return the due rows for which a comparison of a computed time has flipped, each with its old and new result."""
    assert item.deadlines is not None
    compute, changes = compiler.get_timed_function(item), []
    columns = [1 + item.deadlines.slots.index(slot) for slot in list_expression_slots(item.expression)]
    for row, _ in run.changes[item.deadlines.stage_number]:
        operands = [row[column] for column in columns]
        old, new = compute(run, OLD, *operands), compute(run, NEW, *operands)
        if old != new:
            changes += [((*row, old), -1), ((*row, new), 1)]
    return changes


class RowLimit(NamedTuple):
    """The number of rows after which a rule stops. With `is_distinct`, further copies of a row do not count."""

    row_count: int
    is_distinct: bool = False


class _LimitReached(Exception):
    """A join has found enough rows."""


class _LimitedRows(RowChanges):
    """The output of a join that adds one copy of a row at a time. It stops the join at a limit."""

    def __init__(self, limit: RowLimit) -> None:
        self._limit = limit
        self._copy_count = 0

    def __setitem__(self, row: tuple[Any, ...], count: int) -> None:
        super().__setitem__(row, count)
        self._copy_count += 1
        if (len(self) if self._limit.is_distinct else self._copy_count) >= self._limit.row_count:
            raise _LimitReached


class CompiledRule:
    """A rule that can run. Its methods change no operator, so they can be repeated after an error.

    Except for `split_changes`, the methods raise BrokerError if the budget is used up or the store fails.
    """

    def __init__(self, compiler: Compiler, rule: Rule) -> None:
        self._compiler = compiler
        self._body: Body = (*rule.body, _PARAMETER_LOOKUP)
        self._head = (INSTANCE, *rule.head)
        self._evaluations: dict[tuple[int, int], _Join] = {}  # by the length of the key, and the state

    @cached_property
    def _terms(self) -> _TermSum:
        return _TermSum(self._compiler, self._body, (), self._head)

    def compile_ahead(self) -> Iterator[None]:
        """Compile the functions that `compute_changes` needs for all instances, and yield after each."""
        return self._terms.compile_ahead()

    def compute_changes(self, run: Run, instance: ParameterRow | None = None) -> RowChanges:
        """Return the change of the rule's rows that `run.changed_keys` cause, for one instance or for all."""
        run.instance = instance
        return _repeat_until_complete(self._terms.compute, run)

    def split_changes(self, run: Run) -> tuple[list[TermSlice], dict[ParameterRow, list[TermSlice]]]:
        """Divide the work of `compute_changes` by instance, for `compute_slices`.

        Returns:
            The slices that every instance must run, and the further slices of each instance. A changed row is in the
                former unless a few steps suffice to find the instances that it can affect.
        """
        run.instance = None
        common_slices: list[TermSlice] = []
        own_slices: dict[ParameterRow, list[TermSlice]] = {}
        for term in self._terms.find_changed_terms(run):
            try:
                rows = _repeat_until_complete(term.read_start, run)
                rows_by_instance = self._group_by_reached_instance(term, rows, run)
            except BrokerError:
                common_slices.append(TermSlice(term, None))
                continue
            for instance, own_rows in rows_by_instance.items():
                slices = common_slices if instance is None else own_slices.setdefault(instance, [])
                slices.append(TermSlice(term, own_rows))
        return common_slices, own_slices

    def _group_by_reached_instance(
        self, term: _DeltaTerm, rows: WeightedRows, run: Run
    ) -> Mapping[ParameterRow | None, WeightedRows]:
        """Group a term's changed rows by the instances that they can affect, or under None if those are unknown."""
        join = term.join.function_to_instances

        def find_instances(row: tuple[Any, ...]) -> RowChanges | None:
            instances: RowChanges = {}
            run.missing_values.clear()
            join(run, [(row, 1)], instances)
            return None if run.missing_values else instances

        rows_by_instance: dict[ParameterRow | None, list[tuple[tuple[Any, ...], int]]] = {}
        for row, weight in rows:
            instances = run.budget.attempt(STEPS_PER_CHECK, partial(find_instances, row))
            for (instance,) in [(None,)] if instances is None else instances:
                rows_by_instance.setdefault(instance, []).append((row, weight))
        return rows_by_instance

    def compute_slices(self, run: Run, instance: ParameterRow, slices: Sequence[TermSlice]) -> RowChanges:
        """Return the change of the rule's rows for one instance, from the slices that `split_changes` gave it."""
        run.instance = instance
        return _repeat_until_complete(partial(self._terms.compute_slices, slices=slices), run)

    def evaluate(
        self, run: Run, instance: ParameterRow, key: Row = (), limit: RowLimit | None = None, state: int = NEW
    ) -> RowChanges:
        """Evaluate the rule for one instance against one state of the dataset, and return its rows.

        `limit` is the number of rows after which to stop. A non-empty `key` filters the rows by their first columns.
        """
        if (len(key), state) not in self._evaluations:
            join_items = [JoinItem(item, state) for item in self._body]
            start = self._head[1 : 1 + len(key)]
            self._evaluations[len(key), state] = _Join(self._compiler, start, join_items, self._head)

        run.instance, join = instance, self._evaluations[len(key), state]
        return _repeat_until_complete(partial(join.run, rows=[(key, 1)], limit=limit), run)


_PARAMETER_LOOKUP = ParameterLookup()


def _repeat_until_complete(compute: Callable[[Run], _T], run: Run) -> _T:
    """Call `compute` until it needs no value that the store has yet to compute, and return its last result.

    `StoreFunction` postpones most of its queries, and returns None meanwhile. This function sends those in batches.
    """
    run.missing_values.clear()
    while True:
        result = compute(run)
        if not run.missing_values:
            return result
        missing_values, run.missing_values = run.missing_values, {}
        for function, rows in missing_values.items():
            function.ask(run, rows)
