"""Every workaround applies however an expression is spelled, and wherever it is evaluated."""

from __future__ import annotations

import os
from contextlib import closing, suppress
from random import Random

import pytest
from support.automation import READER_PROCESSES, AutomatedBroker
from support.counting_core import CountingCore
from support.deep_expressions import (
    BRACKETS,
    UNCOPYABLE,
    VARIABLES,
    Undetermined,
    draw_expression,
    draw_row,
    evaluate,
    parse_value,
    spell,
)
from support.examples import examples
from support.plans import find_label
from support.running import RunningBroker
from support.sparql import Sparql
from support.stores import PROLOGUE, ask, embedded
from support.subscriber import Subscriber, values
from support.value_histories import history_arguments, read_points, update
from support.waiting import wait_until

from triplewire.broker.model import Query, Update
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.validation import check_syntax
from triplewire.broker.values.namespaces import STANDARD_PREFIXES

pytestmark = pytest.mark.timeout(0 if "TRIPLEWIRE_EXAMPLES" in os.environ else 300)

NAMES = [name for names in VARIABLES.values() for name in names]
READING = ":m :a 900e0 ; :b 1100e0 ; :d 'PT1H'^^xsd:dayTimeDuration ; :t '2026-05-04T10:00:00Z'^^xsd:dateTime"
PATTERN = "?s :a ?a ; :b ?b ; :d ?d ; :t ?t"
# Expressions whose value is 3600000 for the reading.
JOULES = [
    "xsd:integer((?a + ?b) / 2 * 3600)",
    "xsd:integer(((?a + ?b) / 2) * 3600)",
    f"xsd:integer({'(' * 8}(?a + ?b){' * 1)' * 8} * 1800)",
    "xsd:integer(240000e0 * HOURS(?d + ?d + ?d + ?d + ?d + ?t))",
    "xsd:integer(STRBEFORE(REPLACE('3600000', '(.+)', CONCAT('$1_', STR(xsd:integer((?a + ?b) * 2)))), '_'))",
]
RANDOM_JOULES = "xsd:decimal((?a + ?b) * 1800 + 0 * RAND())"


@pytest.mark.slow
@pytest.mark.hypothesis
def test_brackets_and_uncopyable_operands_do_not_change_a_value():
    store, count, checked = embedded(), examples(1000), 0
    for seed in range(count):
        rng = Random(f"spellings {seed}")
        expression, rows = draw_expression(rng), [draw_row(rng) for _ in range(3)]
        texts = [spell(expression), spell(expression, rng), spell(expression, rng, BRACKETS + UNCOPYABLE)]
        columns = " ".join(f"({text} AS ?value{number})" for number, text in enumerate(texts))
        data = " ".join(f"({n} {' '.join(row.get(name, 'UNDEF') for name in NAMES)})" for n, row in enumerate(rows))
        results = store.evaluate(Query(f"SELECT ?n {columns} {{ VALUES (?n {' '.join(NAMES)}) {{ {data} }} }}")).rows
        assert len(results) == len(rows)
        for number, plain, *others in results:
            row = rows[int(number.value)]
            assert others == [plain, plain], (seed, texts, row)
            with suppress(Undetermined):
                assert repr(parse_value(plain)) == repr(evaluate(expression, row)), (seed, texts[0], row)
                checked += plain is not None
    assert checked > 2 * count


@pytest.mark.slow
@pytest.mark.hypothesis
def test_notification_has_the_value_of_the_query():
    core, count, incremental = CountingCore(), examples(400), 0
    pattern = "?s :row ?n " + " ".join(f"OPTIONAL {{ ?s :{name[1:]} {name} }}" for name in NAMES)

    def insert(subject, row):
        return f"INSERT DATA {{ {subject} :row 1 ; {' ; '.join(f':{name[1:]} {term}' for name, term in row.items())} }}"

    with closing(core.store):
        for seed in range(count):
            rng = Random(f"notifications {seed}")
            text = f"SELECT ?s ({spell(draw_expression(rng), rng.choice([rng, None]))} AS ?value) {{ {pattern} }}"
            incremental += find_label(text) != "whole"
            core.update(f"CLEAR DEFAULT ; {insert(':initial', draw_row(rng))}")
            spuid = core.subscribe(text).spuid
            core.update(f"DELETE WHERE {{ :initial ?p ?o }} ; {insert(':later', draw_row(rng))}")
            core.assert_results_are_current()
            core.unsubscribe(spuid)
    assert incremental > 0.9 * count


@pytest.mark.quick_cases(14)
@pytest.mark.parametrize("joules", [*JOULES[2:], RANDOM_JOULES])
@pytest.mark.parametrize(
    "query",
    [
        "SELECT (SUM(JOULES) AS ?v) { PATTERN }",
        "SELECT (SUM(JOULES) * COUNT(DISTINCT IF(JOULES = 3600000, ?s, 1 / 0)) AS ?v) { PATTERN }",
        "SELECT (GROUP_CONCAT(DISTINCT JOULES) AS ?v) { PATTERN }",
        "SELECT ?v { PATTERN } GROUP BY (JOULES AS ?v)",
        "SELECT (3600000 AS ?v) { PATTERN } HAVING(MAX(JOULES) = 3600000)",
        "SELECT ?v { PATTERN VALUES ?v { 3599999 3600000 } } ORDER BY ABS(JOULES - ?v) LIMIT 1",
        "SELECT ?v { VALUES ?v { 3599999 3600000 } FILTER EXISTS { PATTERN FILTER(JOULES = ?v) } }",
    ],
)
def test_workarounds_apply_in_every_clause(query, joules):
    store, text = embedded(), query.replace("JOULES", joules).replace("PATTERN", PATTERN)
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ {READING} }}"))
    check_syntax(PROLOGUE + text, Prologue.get_cached(None, STANDARD_PREFIXES), update=False)
    assert ask(store, text) == ["3600000"]


@pytest.mark.parametrize("joules", [JOULES[2], RANDOM_JOULES])
@pytest.mark.parametrize("before", ["", "INSERT DATA { :x :y 1 } ; "], ids=["alone", "second operation"])
def test_update_has_the_value_of_the_query(before, joules):
    store = embedded()
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ {READING} }}"))
    where = f"SELECT (SUM({joules}) * COUNT(DISTINCT {joules}) AS ?v) {{ {PATTERN} }}"
    store.apply_update(Update(f"{PROLOGUE} {before} INSERT {{ :m :joules ?v }} WHERE {{ {where} }}"))
    assert ask(store, "SELECT ?v { :m :joules ?v }") == ["3600000"]


@pytest.mark.parametrize("scheduler", [{"reader_isolation": "thread"}, READER_PROCESSES], ids=["thread", "process"])
def test_trigger_has_the_value_of_the_query(scheduler):
    """A BIND with RAND() is cut off from the trigger's pattern, and evaluated on its own."""
    triggers = {
        f"t{number}": {"update": f"INSERT {{ :j{number} :joules ?v }} WHERE {{ {PATTERN} BIND({joules} AS ?v) }}"}
        for number, joules in enumerate([*JOULES, RANDOM_JOULES])
    }
    with AutomatedBroker(triggers=triggers, scheduler=scheduler) as broker:
        broker.update(f"INSERT DATA {{ {READING} }}")
        broker.advance()
        assert broker.select("SELECT ?v { ?s :joules ?v }") == ["3600000"] * len(triggers)


@pytest.mark.slow
def test_history_and_subscription_through_a_remote_store_have_the_value_of_the_query(tmp_path):
    queries = [f"SELECT ?s ({joules} AS ?v) {{ {PATTERN} }}" for joules in JOULES]
    histories = [word for number, query in enumerate(queries) for word in history_arguments(f"h{number}", query)]
    broker = RunningBroker.start("--data", str(tmp_path), *histories, memory=False)
    front = RunningBroker.start(
        f"--set=store.query_endpoint={broker.http}/query", f"--set=store.update_endpoint={broker.http}/update"
    )
    try:
        with Sparql(broker.http) as sparql, Subscriber(front.ws) as client:
            for query in queries:
                client.subscribe(PROLOGUE + query)
            update(front, f"INSERT DATA {{ {READING} }}")
            for number, query in enumerate(queries):
                assert [row["v"] for row in sparql.rows(PROLOGUE + query)] == ["3600000"]
                assert [row["v"] for row in values(client.notification()["addedResults"])] == ["3600000"]
                wait_until(lambda name=f"h{number}": read_points(broker, name))
                assert [point[-1] for point in read_points(broker, f"h{number}")] == ["3600000"]
    finally:
        front.stop()
        broker.stop()


def test_failed_operand_does_not_take_the_value_of_the_row_before():
    query = "SELECT ?n (xsd:decimal(?v + 0 * RAND()) AS ?i) { VALUES (?n ?v) { (1 3.6e6) (2 'n/a') (3 UNDEF) (4 2) } }"
    assert ask(embedded(), query) == ["1 3600000", "2 -", "3 -", "4 2"]


def test_random_operand_is_evaluated_once():
    """Two evaluations could disagree on whether the operand is a number, and so reach Oxigraph's own cast."""
    rows = f"VALUES ?n {{ {' '.join(map(str, range(200)))} }}"
    query = f"SELECT DISTINCT (xsd:integer(IF(RAND() < 0.5, 3.6e6, '1')) AS ?i) {{ {rows} }}"
    assert ask(embedded(), query) == ["1", "3600000"]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("opening", "closing"),
    [
        ("xsd:integer(1e0 * ", ")"),
        ("COALESCE(?zero + ", ")"),
        ("REPLACE('a', '(a)', STR(", "))"),
        ("xsd:decimal(1 * COALESCE(?zero + ", "))"),
    ],
)
def test_expression_at_the_limit_of_nesting_has_its_value(opening, closing):
    depth = 196 // len(closing)
    query = f"SELECT ({opening * depth}?v{closing * depth} AS ?value) {{ VALUES (?v ?zero) {{ (3.6e6 0) }} }}"
    assert ask(embedded(), query) == ["3600000"]
