"""Pitfalls of incremental evaluation: the dataflow avoids each one, and the equivalence check detects each mistake.

A trap consists of a query, updates, and a mistake: a patch that makes the dataflow wrong in a plausible way.
The comparison with `NaiveSpu` must pass without the patch and fail with it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, replace
from types import SimpleNamespace

import pytest
from pyoxigraph import BlankNode, DefaultGraph, Literal
from support.equivalence import CheckedCore, NotificationMismatch
from support.stores import PROLOGUE

from triplewire.broker.model import Query, Update
from triplewire.spu.analysis import algebra, shape_analysis
from triplewire.spu.analysis.reasons import FullEvaluationReason
from triplewire.spu.dataflow import codegen, deltas, program, rules
from triplewire.spu.dataflow.operators.aggregate import AggregateOperator
from triplewire.spu.dataflow.operators.ask import AskOperator
from triplewire.spu.dataflow.operators.distinct import DistinctOperator
from triplewire.spu.dataflow.planner.groups import GroupPlanner
from triplewire.spu.dataflow.planner.queries import _QueryPlanner
from triplewire.spu.dataflow.planner.triples import Binding, Fragment
from triplewire.spu.dataflow.run import NEW
from triplewire.spu.dataflow.tables import QuadTable
from triplewire.spu.query_index import AffectedQueryIndex


@dataclass(frozen=True)
class Trap:
    """A query with updates that expose one mistake. `label` is the query's label in the metrics."""

    name: str
    mistake: Callable[[pytest.MonkeyPatch], None]
    label: str
    query: str
    updates: tuple[str, ...]
    union: bool = False


@pytest.fixture(autouse=True)
def _no_analysis_is_kept():
    shape_analysis.analyze_query_shape.cache_clear()
    yield
    shape_analysis.analyze_query_shape.cache_clear()


# --- mistakes ---------------------------------------------------------------------------------------------------


def _map_changed_rows(monkeypatch, convert_term=lambda term: term, convert_weight=lambda weight: weight):
    """Convert the terms and weights that the rules find, before equal rows cancel out."""
    compute = deltas.CompiledRule.compute_changes

    def wrong(*arguments):
        changes = Counter()
        for row, weight in compute(*arguments).items():
            changes[tuple(map(convert_term, row))] += convert_weight(weight)
        return changes

    monkeypatch.setattr(deltas.CompiledRule, "compute_changes", wrong)


def treat_bags_as_sets(monkeypatch):
    """Report each changed row at most once."""
    _map_changed_rows(monkeypatch, convert_weight=lambda weight: max(-1, min(1, weight)))


def treat_unbound_as_empty_string(monkeypatch):
    _map_changed_rows(monkeypatch, lambda term: Literal("") if term is None else term)


def treat_blank_nodes_as_equal(monkeypatch):
    _map_changed_rows(monkeypatch, lambda term: BlankNode("b") if isinstance(term, BlankNode) else term)


def pass_outer_values_into_optional(monkeypatch):
    """Let the inner parts of an OPTIONAL see the variables before it, as nested loops would."""
    add = GroupPlanner._add_optional
    monkeypatch.setattr(
        GroupPlanner,
        "_add_optional",
        lambda self, group, fragment, context: add(self, group, fragment, context._replace(outer=dict(fragment.scope))),
    )


def assume_minus_shares_a_variable(monkeypatch):
    """Treat every MINUS as NOT EXISTS of a compatible solution."""
    visit = algebra.TriplePatternCollector._visit_group_element

    def visit_without_reason(self, element, result, context, given):
        visit(self, element, result, context, given)
        result.full_evaluation_reasons.pop(FullEvaluationReason.DISJOINT_MINUS, None)

    def add_minus(self, group, fragment, context):
        first, compatible = self.next_slot, Fragment([], dict(fragment.scope))
        self._join(compatible, self.plan_group(group, context), first)
        exists = self.create_exists(compatible.items, first)
        fragment.items += [exists, rules.Filter(rules.Call("!", (exists.target,)))]

    monkeypatch.setattr(algebra.TriplePatternCollector, "_visit_group_element", visit_without_reason)
    monkeypatch.setattr(GroupPlanner, "_add_minus", add_minus)


def assume_optional_variables_are_bound(monkeypatch):
    """Join on a variable by equality, even if some solutions do not bind it."""
    unite = GroupPlanner._unite

    def wrong(*arguments):
        union = unite(*arguments)
        return Fragment(union.items, {name: Binding(binding.slot, True) for name, binding in union.scope.items()})

    monkeypatch.setattr(GroupPlanner, "_unite", wrong)


def _map_candidates(monkeypatch, convert):
    """Convert the values for which an OPTIONAL is tested for having gained or lost its match."""
    find = deltas._find_flips

    def wrong(compiler, item, inputs, candidates, scope):
        converted = SimpleNamespace(compute=lambda scope: convert(list(candidates.compute(scope))))
        return find(compiler, item, inputs, converted, scope)

    monkeypatch.setattr(deltas, "_find_flips", wrong)


def keep_unmatched_rows(monkeypatch):
    """Add the rows of an OPTIONAL's first match, without removing the row that had no match."""
    _map_candidates(monkeypatch, lambda _: [])


def drop_blank_node_candidates(monkeypatch):
    """Ignore candidates with blank nodes, which a query cannot name."""
    _map_candidates(monkeypatch, lambda rows: [row for row in rows if BlankNode not in set(map(type, row))])


def leak_instance_column(monkeypatch):
    """Send the hidden first column of a rule to subscribers."""
    group = program._group_by_instance
    monkeypatch.setattr(
        program, "_group_by_instance", lambda changes: group({(row[0], *row): count for row, count in changes.items()})
    )


def sort_star_columns(monkeypatch):
    """Order the columns of `SELECT *` alphabetically, as Oxigraph does."""
    plan = _QueryPlanner.plan

    def wrong(self):
        self._columns = tuple(sorted(self._columns))
        return plan(self)

    monkeypatch.setattr(_QueryPlanner, "plan", wrong)


def join_only_with_new_state(monkeypatch):
    """Report a solution once for each of its changed quads."""
    monkeypatch.setattr(deltas, "JoinItem", lambda item, _: codegen.JoinItem(item, NEW))


def assume_removed_solution_was_last(monkeypatch):
    """Forget all solutions of an ASK whenever one is removed."""
    compute = AskOperator._compute_change

    def wrong(self, changes, inputs):
        return compute(self, [(row, weight if weight > 0 else -self._count) for row, weight in changes], inputs)

    monkeypatch.setattr(AskOperator, "_compute_change", wrong)


def ignore_distinct(monkeypatch):
    """Treat every solution as a row."""
    monkeypatch.setattr(deltas, "_find_flips", lambda _c, _i, _s, solutions, scope: solutions.compute(scope).items())


def ignore_distinct_counts(monkeypatch):
    """Pass on every change of a row's count."""
    monkeypatch.setattr(DistinctOperator, "_compute_change", lambda _, changes, __: dict(changes))


def ignore_vanished_groups(monkeypatch):
    """Update only the groups that still have solutions."""
    update = AggregateOperator._try_update_group

    def wrong(self, key, group, solutions, inputs):
        old_row, is_updated = group.row, update(self, key, group, solutions, inputs)
        group.row = group.row or old_row
        return is_updated

    monkeypatch.setattr(AggregateOperator, "_try_update_group", wrong)


def keep_empty_groups(monkeypatch):
    """Keep a group without solutions, with a count of 0."""
    update = AggregateOperator._try_update_group

    def wrong(self, key, group, solutions, inputs):
        update(self, key, group, solutions, inputs)
        group.row = self._plan.compute_row(key, group, inputs.spend)
        return True

    monkeypatch.setattr(AggregateOperator, "_try_update_group", wrong)


def ignore_having(monkeypatch):
    monkeypatch.setattr(_QueryPlanner, "add_filter", lambda *_: None)


def keep_stale_caches(monkeypatch):
    """Leave the cached lookups as they were before a write."""
    monkeypatch.setattr(QuadTable, "update_caches", lambda *_: None)


def count_triple_once_per_graph(monkeypatch):
    """Report every changed quad, although FROM merges the graphs into one."""
    monkeypatch.setattr(QuadTable, "_merge_changes", lambda _, changes: changes)


def ignore_empty_graphs(monkeypatch):
    """Ignore graphs that are created or dropped without quads."""
    touched = AffectedQueryIndex.find_affected_queries
    monkeypatch.setattr(
        AffectedQueryIndex,
        "find_affected_queries",
        lambda self, delta, _: touched(self, replace(delta, created_graphs=frozenset(), dropped_graphs=frozenset())),
    )


def join_within_one_graph(monkeypatch):
    """Look up only the stored default graph, even if the default graph is a union."""
    match = QuadTable.match_quads
    monkeypatch.setattr(
        QuadTable,
        "match_quads",
        lambda *arguments: (quad for quad in match(*arguments) if quad.graph_name == DefaultGraph()),
    )


# --- traps ------------------------------------------------------------------------------------------------------

JOINED, KEYED, COUNTED, GROUPED, FULL = "joined", "keyed", "counted", "grouped", "whole"
TRAPS = [
    Trap(
        "bags_not_sets",
        treat_bags_as_sets,
        JOINED,
        "SELECT ?v { [] :p ?v }",
        ("INSERT DATA { :a :p 1 . :b :p 1 }", "DELETE DATA { :a :p 1 }"),
    ),
    Trap(
        "unbound_is_not_bound",
        treat_unbound_as_empty_string,
        KEYED,
        "SELECT ?s ?n { ?s :p ?v OPTIONAL { ?s :q ?n } }",
        ("INSERT DATA { :a :p 1 }", "INSERT DATA { :a :q '' }"),
    ),
    Trap(
        "blank_nodes_by_identity",
        treat_blank_nodes_as_equal,
        JOINED,
        "SELECT ?o { :a :p ?o }",
        (
            "INSERT DATA { :a :p _:x }",
            "DELETE { :a :p ?o } INSERT { :a :p _:new } WHERE { :a :p ?o }",
        ),
    ),
    Trap(
        "optional_not_well_designed",
        pass_outer_values_into_optional,
        KEYED,
        "SELECT * { ?x :p ?y OPTIONAL { ?z :q ?w OPTIONAL { ?w :r ?x } } }",
        ("INSERT DATA { :z :q :w . :w :r :b }", "INSERT DATA { :a :p 1 }"),
    ),
    Trap(
        "first_match_replaces_unmatched_row",
        keep_unmatched_rows,
        KEYED,
        "SELECT ?n { ?s :p ?v OPTIONAL { ?s :q ?n } }",
        ("INSERT DATA { :a :p 1 . :b :p 2 ; :q 3 }", "INSERT DATA { :a :q 2 }"),
    ),
    Trap(
        "hidden_columns_are_not_sent",
        leak_instance_column,
        KEYED,
        "SELECT ?n { ?s :p ?v OPTIONAL { ?s :q ?n } }",
        ("INSERT DATA { :a :p 1 . :b :p 2 ; :q 3 }", "INSERT DATA { :a :q 2 }"),
    ),
    Trap(
        "blank_node_gains_a_match",
        drop_blank_node_candidates,
        KEYED,
        "SELECT ?s ?n { ?s :p ?v OPTIONAL { ?s :q ?n } }",
        ("INSERT DATA { _:x :p 1 }", "INSERT { ?s :q 2 } WHERE { ?s :p 1 }"),
    ),
    Trap(
        "star_is_in_order_of_appearance",
        sort_star_columns,
        JOINED,
        "SELECT * { ?z :p ?a }",
        ("INSERT DATA { :a :p 1 }",),
    ),
    Trap(
        "optional_variable_may_be_unbound",
        assume_optional_variables_are_bound,
        KEYED,
        "SELECT ?s ?n { ?s :p ?v OPTIONAL { ?s :q ?n } ?t :r ?n }",
        ("INSERT DATA { :a :p 1 . :t :r 2, 3 }", "INSERT DATA { :a :q 2 }"),
    ),
    Trap(
        "two_quads_of_one_row_joined",
        join_only_with_new_state,
        JOINED,
        "SELECT ?s ?o { ?s :p ?m . ?m :q ?o }",
        ("INSERT DATA { :a :p :m . :m :q 1 }",),
    ),
    Trap(
        "two_quads_of_one_row_with_optional",
        join_only_with_new_state,
        KEYED,
        "SELECT ?s ?o { ?s :p ?m . ?m :q ?o OPTIONAL { ?o :r ?z } }",
        ("INSERT DATA { :a :p :m . :m :q :o }",),
    ),
    Trap(
        "ask_with_other_rows_left",
        assume_removed_solution_was_last,
        COUNTED,
        "ASK { ?s :p ?v }",
        ("INSERT DATA { :a :p 1 . :b :p 1 }", "DELETE DATA { :a :p 1 }", "DELETE DATA { :b :p 1 }"),
    ),
    Trap(
        "distinct_with_other_derivations_left",
        ignore_distinct,
        KEYED,
        "SELECT DISTINCT ?s { ?s :p ?v }",
        ("INSERT DATA { :a :p 1, 2 }", "DELETE DATA { :a :p 1 }", "DELETE DATA { :a :p 2 }"),
    ),
    Trap(
        "group_that_goes",
        ignore_vanished_groups,
        GROUPED,
        "SELECT ?s (SUM(DISTINCT ?v) AS ?n) { ?s :p ?v } GROUP BY ?s",
        ("INSERT DATA { :a :p 1 , 2 . :b :p 3 }", "DELETE DATA { :a :p 1 }", "DELETE WHERE { :a ?p ?o }"),
    ),
    Trap(
        "group_that_having_hides",
        ignore_having,
        GROUPED,
        "SELECT ?s (SUM(DISTINCT ?v) AS ?n) { ?s :p ?v } GROUP BY ?s HAVING(COUNT(*) > 1)",
        ("INSERT DATA { :a :p 1 , 2 . :b :p 3 }", "DELETE DATA { :a :p 1 }", "INSERT DATA { :a :p 7 }"),
    ),
    Trap(
        "group_that_is_counted_and_goes",
        keep_empty_groups,
        COUNTED,
        "SELECT ?s (COUNT(?v) AS ?n) { ?s :p ?v } GROUP BY ?s",
        ("INSERT DATA { :a :p 1 , 2 }", "DELETE WHERE { :a ?p ?o }", "INSERT DATA { :a :p 1 }"),
    ),
    Trap(
        "graph_without_a_quad",
        ignore_empty_graphs,
        FULL,
        "SELECT ?g { GRAPH ?g { } }",
        ("CREATE GRAPH :new", "DROP GRAPH :new", "INSERT DATA { GRAPH :g { :a :p 1 } }", "DROP GRAPH :g"),
    ),
    Trap(
        "minus_that_shares_no_variable",
        assume_minus_shares_a_variable,
        KEYED,
        "SELECT ?s { ?s :p ?v MINUS { OPTIONAL { ?s :q ?y } } }",
        ("INSERT DATA { :b :p 1 }", "INSERT DATA { :a :p 1 }", "INSERT DATA { :a :q 1 }"),
    ),
    Trap(
        "one_triple_in_two_graphs",
        join_within_one_graph,
        JOINED,
        "SELECT ?s ?o { ?s :p ?m . ?m :q ?o }",
        (
            "INSERT DATA { GRAPH :g { :a :p :m . :m :q 1 } }",
            "INSERT DATA { GRAPH :h { :a :p :m } }",
            "DELETE DATA { GRAPH :g { :a :p :m } }",
            "INSERT DATA { :m :q 1 }",
            "CLEAR GRAPH :h",
        ),
        union=True,
    ),
    Trap(
        "distinct_that_is_counted",
        ignore_distinct_counts,
        COUNTED,
        "SELECT DISTINCT ?v { ?s :p ?v }",
        ("INSERT DATA { :a :p 1 }", "INSERT DATA { :b :p 1 }", "DELETE DATA { :a :p 1 }", "DELETE DATA { :b :p 1 }"),
    ),
    Trap(
        "cached_lookup_that_changes",
        keep_stale_caches,
        JOINED,
        "SELECT ?s ?o { ?s :p ?m . ?m :q ?o }",
        ("INSERT DATA { :a :p :m }", "INSERT DATA { :m :q 1 }", "INSERT DATA { :b :p :m }"),
    ),
    Trap(
        "one_triple_in_two_merged_graphs",
        count_triple_once_per_graph,
        JOINED,
        "SELECT ?s FROM :g FROM :h { ?s :p ?o }",
        ("INSERT DATA { GRAPH :g { :a :p 1 } }", "INSERT DATA { GRAPH :h { :a :p 1 } }", "CLEAR GRAPH :g"),
    ),
]
each_trap = pytest.mark.parametrize("trap", TRAPS, ids=lambda trap: trap.name)


def run_trap(trap: Trap, label: str | None = None) -> None:
    """Subscribe to a trap's query, and compare with `NaiveSpu` after each update."""
    judged = CheckedCore(union=trap.union)
    assert judged.take(Query(PROLOGUE + trap.query))
    if label is not None:
        (kind,) = [entry.kind for entry in judged._checked_queries.values()]
        assert kind.unit == label, kind
    for text in trap.updates:
        assert judged.take(Update(PROLOGUE + text))
    assert judged.tally.pairs.total() == len(trap.updates)
    assert judged.tally.changed.total() > 0


@each_trap
def test_incremental_evaluation_agrees_with_full_reevaluation_on_known_pitfalls(trap):
    run_trap(trap)


@each_trap
def test_comparison_with_full_reevaluation_detects_each_injected_incremental_bug(trap, monkeypatch):
    trap.mistake(monkeypatch)
    with pytest.raises(NotificationMismatch):
        run_trap(trap, trap.label)
