"""Pitfalls of incremental evaluation: the SPUs avoid each one, and the equivalence check detects each mistake.

A trap consists of a query, updates, and a mistake: a patch that makes an SPU or the analysis wrong in a plausible way.
The comparison with `NaiveSpu` must pass without the patch and fail with it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, replace

import pytest
from pyoxigraph import BlankNode, Literal
from support.equivalence import CheckedCore, NotificationMismatch
from support.stores import PROLOGUE

from triplewire.broker.model import BindingsDelta, Query, Update
from triplewire.spu.analysis import algebra, rewriting
from triplewire.spu.analysis import shape_analysis as templates
from triplewire.spu.analysis.analysis import KeyRestrictedQuery, QueryAnalysis
from triplewire.spu.analysis.occurrence import GraphSet
from triplewire.spu.analysis.reasons import FullEvaluationReason
from triplewire.spu.lookups.evaluator import LookupEvaluator
from triplewire.spu.query_index import AffectedQueryIndex
from triplewire.spu.units import joined, template
from triplewire.spu.units.grouped import AggregateQuerySpu
from triplewire.spu.units.joined import ChangedRowJoinFinder
from triplewire.spu.units.keyed import KeyedChangedRowFinder
from triplewire.spu.units.template import QueryTemplateSpu


@dataclass(frozen=True)
class Trap:
    """A query with updates that expose one mistake. `unit` is the start of the name of the SPU that must serve it."""

    name: str
    mistake: Callable[[pytest.MonkeyPatch], None]
    unit: str
    query: str
    updates: tuple[str, ...]
    union: bool = False


@pytest.fixture(autouse=True)
def _no_analysis_is_kept():
    templates.analyze_query_shape.cache_clear()
    yield
    templates.analyze_query_shape.cache_clear()


# --- mistakes ---------------------------------------------------------------------------------------------------


def treat_bags_as_sets(monkeypatch):
    """Report each changed row at most once."""
    after = ChangedRowJoinFinder.after_write

    def wrong(self, delta, dataset):
        return tuple(Counter(dict.fromkeys(rows, 1)) for rows in after(self, delta, dataset))

    monkeypatch.setattr(ChangedRowJoinFinder, "after_write", wrong)


def _map_found_terms(monkeypatch, finder_class, convert):
    """Patch a row finder to convert each term of its rows before they are compared."""
    after = finder_class.after_write

    def wrong(self, delta, dataset):
        added, removed = [
            Counter(tuple(map(convert, row)) for row in rows.elements()) for rows in after(self, delta, dataset)
        ]
        return added - removed, removed - added

    monkeypatch.setattr(finder_class, "after_write", wrong)


def treat_unbound_as_empty_string(monkeypatch):
    _map_found_terms(monkeypatch, KeyedChangedRowFinder, lambda term: Literal("") if term is None else term)


def treat_blank_nodes_as_equal(monkeypatch):
    _map_found_terms(
        monkeypatch,
        ChangedRowJoinFinder,
        lambda term: BlankNode("b") if isinstance(term, BlankNode) else term,
    )


def allow_unsafe_keys(monkeypatch):
    """Substitute any certain variable, even if a part of the query in which it may be unbound then sees it bound."""
    monkeypatch.setattr(
        QueryAnalysis,
        "reorder_joins_from_variables",
        lambda _, query, __: KeyRestrictedQuery(query, None),
    )
    monkeypatch.setattr(
        templates,
        "_find_substitutable_variables",
        lambda _, result, __: {name for name in result.always_bound_variables if not name.startswith("_:")},
    )


def allow_keys_for_any_minus(monkeypatch):
    """Assume that both sides of a MINUS always share a variable."""
    allow_unsafe_keys(monkeypatch)
    element = algebra.TriplePatternCollector._visit_group_element

    def wrong(self, element_, result, context, given):
        element(self, element_, result, context, given)
        result.full_evaluation_reasons.pop(FullEvaluationReason.DISJOINT_MINUS, None)

    monkeypatch.setattr(algebra.TriplePatternCollector, "_visit_group_element", wrong)


def allow_uncertain_keys(monkeypatch):
    """Use variables as keys even if some solutions do not bind them."""
    monkeypatch.setattr(algebra.GroupPatternAnalysis, "restrict_key_variables", lambda *_: None)
    monkeypatch.setattr(
        templates, "_find_substitutable_variables", lambda _, result, __: set(result.in_scope_variables)
    )


def omit_key_columns(monkeypatch):
    """Do not add the keys to the columns of the evaluated query."""
    monkeypatch.setattr(QueryAnalysis, "select_with_key_columns", lambda self, _: self.query)


def leak_key_columns(monkeypatch):
    """Send the added key columns to subscribers."""
    monkeypatch.setattr(template, "make_row_projector", lambda *_: lambda row: row)


def drop_blank_node_keys(monkeypatch):
    """Ignore key values with blank nodes, which VALUES cannot express."""
    keys_of = KeyedChangedRowFinder._find_affected_key_bindings

    def wrong(self, delta, dataset):
        result = keys_of(self, delta, dataset)
        return result and [keys for keys in result if not any(isinstance(term, BlankNode) for term in keys.values())]

    monkeypatch.setattr(KeyedChangedRowFinder, "_find_affected_key_bindings", wrong)


def sort_star_columns(monkeypatch):
    """Order the columns of `SELECT *` alphabetically, as Oxigraph does."""
    columns = rewriting.result_columns
    monkeypatch.setattr(rewriting, "result_columns", lambda select, visible: columns(select, tuple(sorted(visible))))


def count_rows_per_changed_quad(monkeypatch):
    """Report a solution once for each of its changed quads."""
    steps = joined._plan_join_steps
    monkeypatch.setattr(
        joined,
        "_plan_join_steps",
        lambda *args: tuple(step._replace(skips_changed_quads=False) for step in steps(*args)),
    )


def count_rows_per_key(monkeypatch):
    """Report a row once for each key value that it agrees with."""

    def wrong(self, dataset):
        bag = Counter()
        for keys in self._affected_key_bindings:
            query, as_values = self._get_query_for_key_variables(tuple(keys))
            answer = dataset.evaluate(query, [keys], as_values)
            self.column_indexes = {name: index for index, name in enumerate(answer.vars)}
            bag.update(answer.rows)
        return bag

    monkeypatch.setattr(KeyedChangedRowFinder, "_evaluate_affected_rows", wrong)


def assume_removed_row_was_last(monkeypatch):
    """Make an ASK false whenever a row is removed."""

    def wrong(self, instance, _, *, has_added_rows):
        query, old_result = self._ask_results[instance]
        self._ask_results[instance] = query, has_added_rows
        before, after = (Literal(old_result),), (Literal(has_added_rows),)
        return BindingsDelta(("boolean",), Counter([after]) - Counter([before]), Counter([before]) - Counter([after]))

    monkeypatch.setattr(QueryTemplateSpu, "_update_ask_result", wrong)


def ignore_distinct(monkeypatch):
    """Treat every solution as a row."""
    monkeypatch.setattr(QueryAnalysis, "has_one_row_per_solution", property(lambda _: True))


def ignore_vanished_groups(monkeypatch):
    """Update only the groups that the store still returns."""
    now = AggregateQuerySpu._reevaluate_groups

    def wrong(self, instance, keys, dataset):
        return {key: group for key, group in now(self, instance, keys, dataset).items() if group.result_rows}

    monkeypatch.setattr(AggregateQuerySpu, "_reevaluate_groups", wrong)


def keep_empty_groups(monkeypatch):
    """Keep a group without solutions, with a count of 0."""
    tell = AggregateQuerySpu._compute_group_row

    def wrong(self, instance, key, group, measures):
        size = group.solution_count
        group.solution_count = size or 1
        tell(self, instance, key, group, measures)
        group.solution_count = size

    monkeypatch.setattr(AggregateQuerySpu, "_compute_group_row", wrong)


def ignore_empty_graphs(monkeypatch):
    """Ignore graphs that are created or dropped without quads."""
    touched = AffectedQueryIndex.find_affected_queries
    monkeypatch.setattr(
        AffectedQueryIndex,
        "find_affected_queries",
        lambda self, delta, _: touched(self, replace(delta, created_graphs=frozenset(), dropped_graphs=frozenset())),
    )


def join_within_one_graph(monkeypatch):
    """Join only within the changed quad's graph, even if the default graph is a union."""
    monkeypatch.setattr(GraphSet, "is_single_graph", property(lambda self: self.graph_variable is None))


# --- traps ------------------------------------------------------------------------------------------------------

TEMPLATE = QueryTemplateSpu.__name__.removesuffix("Spu")
JOINED, KEYED = (
    f"{TEMPLATE} of {ChangedRowJoinFinder.__name__}",
    f"{TEMPLATE} of {KeyedChangedRowFinder.__name__}",
)
GROUPED = "AggregateQuery"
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
        allow_unsafe_keys,
        KEYED,
        "SELECT * { ?x :p ?y OPTIONAL { ?z :q ?w OPTIONAL { ?w :r ?x } } }",
        ("INSERT DATA { :z :q :w . :w :r :b }", "INSERT DATA { :a :p 1 }"),
    ),
    Trap(
        "hidden_keys_are_projected",
        omit_key_columns,
        KEYED,
        "SELECT ?n { ?s :p ?v OPTIONAL { ?s :q ?n } }",
        ("INSERT DATA { :a :p 1 . :b :p 2 ; :q 3 }", "INSERT DATA { :a :q 2 }"),
    ),
    Trap(
        "hidden_keys_are_not_sent",
        leak_key_columns,
        KEYED,
        "SELECT ?n { ?s :p ?v OPTIONAL { ?s :q ?n } }",
        ("INSERT DATA { :a :p 1 . :b :p 2 ; :q 3 }", "INSERT DATA { :a :q 2 }"),
    ),
    Trap(
        "values_carry_no_blank_nodes",
        drop_blank_node_keys,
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
        "keys_are_certain",
        allow_uncertain_keys,
        KEYED,
        "SELECT ?s ?n { ?s :p ?v OPTIONAL { ?s :q ?n } }",
        ("INSERT DATA { :a :p 1 }", "INSERT DATA { :a :q 2 }"),
    ),
    Trap(
        "two_quads_of_one_row_joined",
        count_rows_per_changed_quad,
        JOINED,
        "SELECT ?s ?o { ?s :p ?m . ?m :q ?o }",
        ("INSERT DATA { :a :p :m . :m :q 1 }",),
    ),
    Trap(
        "two_quads_of_one_row_keyed",
        count_rows_per_key,
        KEYED,
        "SELECT ?s ?o { ?s :p ?m . ?m :q ?o OPTIONAL { ?o :r ?z } }",
        ("INSERT DATA { :a :p :m . :m :q :o }",),
    ),
    Trap(
        "ask_with_other_rows_left",
        assume_removed_row_was_last,
        JOINED,
        "ASK { ?s :p ?v }",
        ("INSERT DATA { :a :p 1 . :b :p 1 }", "DELETE DATA { :a :p 1 }", "DELETE DATA { :b :p 1 }"),
    ),
    Trap(
        "distinct_with_other_derivations_left",
        ignore_distinct,
        TEMPLATE,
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
        ignore_vanished_groups,
        GROUPED,
        "SELECT ?s (SUM(DISTINCT ?v) AS ?n) { ?s :p ?v } GROUP BY ?s HAVING(COUNT(*) > 1)",
        ("INSERT DATA { :a :p 1 , 2 . :b :p 3 }", "DELETE DATA { :a :p 1 }", "INSERT DATA { :a :p 7 }"),
    ),
    Trap(
        "group_that_is_counted_and_goes",
        keep_empty_groups,
        GROUPED,
        "SELECT ?s (COUNT(?v) AS ?n) { ?s :p ?v } GROUP BY ?s",
        ("INSERT DATA { :a :p 1 , 2 }", "DELETE WHERE { :a ?p ?o }", "INSERT DATA { :a :p 1 }"),
    ),
    Trap(
        "graph_without_a_quad",
        ignore_empty_graphs,
        "",
        "SELECT ?g { GRAPH ?g { } }",
        ("CREATE GRAPH :new", "DROP GRAPH :new", "INSERT DATA { GRAPH :g { :a :p 1 } }", "DROP GRAPH :g"),
    ),
    Trap(
        "minus_that_shares_no_variable",
        allow_keys_for_any_minus,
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
]
each_trap = pytest.mark.parametrize("trap", TRAPS, ids=lambda trap: trap.name)


def run_trap(trap: Trap, unit: str | None = None) -> None:
    """Subscribe to a trap's query, and compare with `NaiveSpu` after each update."""
    judged = CheckedCore(union=trap.union)
    assert judged.take(Query(PROLOGUE + trap.query))
    if unit is not None:
        (kind,) = [entry.kind for entry in judged._checked_queries.values()]
        assert kind.unit.startswith(unit), kind
    for text in trap.updates:
        assert judged.take(Update(PROLOGUE + text))
    assert judged.tally.pairs.total() == len(trap.updates)
    assert judged.tally.changed.total() > 0


@each_trap
def test_incremental_evaluation_agrees_with_full_reevaluation_on_known_pitfalls(trap):
    run_trap(trap)


@each_trap
def test_comparison_with_full_reevaluation_detects_each_injected_incremental_bug(trap, monkeypatch):
    # Lookups have checks of their own, which would hide some mistakes of the analysis.
    monkeypatch.setattr(LookupEvaluator, "try_evaluate", lambda *_: None)
    trap.mistake(monkeypatch)
    with pytest.raises(NotificationMismatch):
        run_trap(trap, trap.unit)
