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

from .codegen import Compiler, JoinFunction, JoinItem
from .parameters import ParameterRow
from .rules import (
    INSTANCE,
    Body,
    Deadlines,
    Distinct,
    Exists,
    Lookup,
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

_T = TypeVar("_T")


class _DeltaTerm:
    """One summand of a rule's change: a join that starts at the changed rows of one item.

    Attributes:
        start: The slots to which a changed row gives values.
        read_start: A function that returns the changed rows.
        keys: The change keys without which `read_start` has no rows.
        join_items: The other items of the join.
        function: The compiled join for all instances.
        function_for_instance: The compiled join for one instance, which the caller prepends to each changed row.
        function_to_instances: The part of the join that finds the instances which a changed row can affect.
    """

    def __init__(
        self, start: Sequence[Slot], read_start: Callable[[Run], WeightedRows], keys: Iterable[Hashable]
    ) -> None:
        self.start = start
        self.read_start = read_start
        self.keys = keys
        self.join_items: list[JoinItem] = []
        self.function: JoinFunction | None = None
        self.function_for_instance: JoinFunction | None = None
        self.function_to_instances: JoinFunction | None = None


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
        self._terms = list(self._list_terms(body, context))
        for term in self._terms:
            for key in term.keys:
                self.terms_by_key.setdefault(key, []).append(term)

    def compile_ahead(self) -> Iterator[None]:
        """Compile the functions that `compute` needs for all instances, and yield after each."""
        for term in self._terms:
            term.function = term.function or self._compiler.compile_join(term.start, term.join_items, self.head)
            yield
        for item, candidates in self._nested_sums:
            self._compiler.compile_body(item, tuple(candidates.head))
            yield from candidates.compile_ahead()

    def compute(self, run: Run) -> RowChanges:
        """Run the terms whose tables have changed, and return the sum of their rows."""
        out: RowChanges = {}
        for term in self._terms_by_changed_keys.get(run.changed_keys) or self.find_changed_terms(run):
            rows = term.read_start(run)
            if not rows:
                continue
            if run.instance is None:
                term.function = term.function or self._compiler.compile_join(term.start, term.join_items, self.head)
                term.function(run, rows, out)
            else:
                self._run_for_instance(term, run, rows, out)
        return out

    def compute_slices(self, run: Run, slices: Iterable[TermSlice]) -> RowChanges:
        """Run slices of terms for `run.instance`, and return the sum of their rows."""
        out: RowChanges = {}
        for term, rows in slices:
            self._run_for_instance(term, run, term.read_start(run) if rows is None else rows, out)
        return out

    def find_changed_terms(self, run: Run) -> list[_DeltaTerm]:
        """Return the terms whose tables have changed."""
        terms = self._terms_by_changed_keys.get(run.changed_keys)
        if terms is None:
            terms = list(dict.fromkeys(term for key in run.changed_keys for term in self.terms_by_key.get(key, ())))
            if len(self._terms_by_changed_keys) < _MAX_REMEMBERED_KEY_SETS:
                self._terms_by_changed_keys[run.changed_keys] = terms
        return terms

    def _run_for_instance(self, term: _DeltaTerm, run: Run, rows: WeightedRows, out: RowChanges) -> None:
        run.budget.spend(len(rows))
        term.function_for_instance = term.function_for_instance or self._compiler.compile_join(
            (INSTANCE, *term.start), term.join_items, self.head
        )
        term.function_for_instance(run, [((run.instance, *row), weight) for row, weight in rows], out)

    def _list_terms(self, body: Body, context: Sequence[JoinItem]) -> Iterator[_DeltaTerm]:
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
                    yield from self._list_terms(branch, join_items)
            elif (term := self._create_term(item, join_items)) is not None:
                term.join_items = join_items
                yield term

    def _create_term(
        self, item: Lookup | Exists | Distinct | TimeTest | TimedCompute, join_items: Sequence[JoinItem]
    ) -> _DeltaTerm | None:
        compiler = self._compiler
        match item:
            case Lookup(QuadSource() | PathSource() as source, slots):
                table = compiler.get_table(item)
                return _DeltaTerm(slots, lambda _: table.read_changes(), [compiler.tables[source]])
            case Lookup(OperatorSource(number), slots):
                return _DeltaTerm((INSTANCE, *slots), lambda run: run.changes[number], [number])
            case TimeTest(target, timestamp):
                return _DeltaTerm((timestamp, target), partial(_find_time_changes, compiler, item), [DUE_TIMESTAMPS])
            case TimedCompute(target, _, None):
                return _DeltaTerm((target,), partial(_find_calendar_changes, compiler, item), [DUE_TIMESTAMPS])
            case TimedCompute(target, _, Deadlines(number, slots)):
                return _DeltaTerm((INSTANCE, *slots, target), partial(_find_due_changes, compiler, item), [number])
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
                return _DeltaTerm(
                    start, partial(_find_flips, compiler, item, inputs, candidates), candidates.terms_by_key
                )
        return None  # VALUES never changes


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
        self._functions_by_key_length: dict[int, JoinFunction] = {}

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
        if term.function_to_instances is None:
            join_items = [
                join_item._replace(is_required=isinstance(join_item.item, ParameterLookup))
                for join_item in term.join_items
            ]
            term.function_to_instances = self._compiler.compile_join(term.start, join_items, (INSTANCE,))
        join = term.function_to_instances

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

    def evaluate(self, run: Run, instance: ParameterRow, key: Row = (), limit: RowLimit | None = None) -> RowChanges:
        """Return the rule's current rows for one instance. With `limit`, stop after that many rows.

        A non-empty `key` filters the rows by their first columns.
        """
        functions = self._functions_by_key_length
        if len(key) not in functions:
            join_items = [JoinItem(item, NEW) for item in self._body]
            functions[len(key)] = self._compiler.compile_join(self._head[: 1 + len(key)], join_items, self._head)

        def find_rows(run: Run) -> RowChanges:
            rows: RowChanges = {} if limit is None else _LimitedRows(limit)
            run.evaluated_rows = rows
            with suppress(_LimitReached):
                functions[len(key)](run, [((instance, *key), 1)], rows)
            return rows

        return _repeat_until_complete(find_rows, run)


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
