"""A random query with history clauses has the results of the same query with VALUES tables of all keys."""

from __future__ import annotations

import random
import re
from collections import Counter

import pytest
from support.examples import examples
from support.following import PREFIX
from support.running import RunningBroker
from support.value_histories import HTTP, OBSERVATIONS, backfill, update

pytestmark = pytest.mark.slow

NODES = [f":n{number}" for number in range(6)]
VARIABLES = ["?a", "?a", "?a", "?b", "?b", "?c"]
# One key is not in the dataset, and one node of the dataset has no points.
POINTS = [(f"n{number}", f"2020-01-0{day}T00:00:00Z", number % 3 + day) for number in range(1, 7) for day in (1, 2)]
CLAUSE_PATTERN = re.compile(r"CLAUSE\((\S+) (\S+)\)")


class QueryGenerator:
    def __init__(self, seed):
        self.choose = random.Random(seed).choice

    def draw_triple(self):
        predicate = self.choose([":p", ":p", ":q", ":q", "^:p", ":p/:q", ":p*", ":q+", "?p"])
        return f"{self.choose(VARIABLES)} {predicate} {self.choose([*VARIABLES, *NODES[:3], '[]'])} ."

    def draw_group(self, depth, *, needs_clause=False):
        elements = [self.draw_element(depth) for _ in range(self.choose([1, 1, 2]))]
        if needs_clause:
            elements = elements[: self.choose([0, 1, 1, 2, 2])]
            nested = self.draw_nested(depth, needs_clause=True) if depth else self.draw_clause()
            elements.insert(self.choose([0, 1, 2]), nested)
        return f"{{ {' '.join(elements)} }}"

    def draw_clause(self):
        return f"CLAUSE({self.choose(VARIABLES)} {self.choose(['?x', '?y'])})"

    def draw_element(self, depth):
        variable, node = self.choose(VARIABLES), self.choose(NODES)
        if depth and self.choose([True, False, False, False]):
            return self.draw_nested(depth)
        others = [
            self.draw_clause(),
            f"VALUES {variable} {{ {node} {self.choose([':n6', ':n2', 'UNDEF'])} }}",
            f"{{ BIND({node} AS {variable}) }}",
            f"FILTER({variable} != {node})",
            f"FILTER({variable} IN ({node}, :n1, :n6))",
            f"FILTER(!BOUND({self.choose([variable, '?x'])}))",
        ]
        return self.choose([self.draw_triple(), self.draw_triple(), self.choose(others)])

    def draw_nested(self, depth, *, needs_clause=False):
        group = self.draw_group(depth - 1, needs_clause=needs_clause)
        variable = self.choose(VARIABLES)
        return self.choose(
            [
                group,
                *[f"{keyword} {group}" for keyword in ("OPTIONAL", "MINUS", "FILTER EXISTS", "FILTER NOT EXISTS")],
                f"OPTIONAL {group}",
                f"BIND(EXISTS {group} AS ?e{self.choose(range(10**6))})",
                f"{group} UNION {self.draw_group(0)}",
                f"GRAPH {self.choose([':g1', '?g'])} {group}",
                f"{{ SELECT {self.choose(['*', f'DISTINCT {variable}', f'{variable} ?x'])} {group} }}",
                f"{{ SELECT {variable} {group} ORDER BY {variable} {self.choose(['LIMIT', 'OFFSET'])} 3 }}",
                f"{{ SELECT {variable} (COUNT(*) AS ?n{depth}) {group} GROUP BY {variable} }}",
                f"{{ SELECT (COUNT(*) AS ?n{depth}) {group} }}",
            ]
        )

    def draw_query(self):
        dataset = self.choose(["", "", "", "FROM :g1 FROM NAMED :g2", "FROM :g1 FROM :g2 FROM NAMED :g1"])
        where = self.draw_group(self.choose([0, 1, 1, 1, 2, 2]), needs_clause=True)
        if "EXISTS" in where:  # the standard does not define a BIND to a variable that EXISTS has substituted
            where = re.sub(r"BIND\((:\w+) AS (\?\w)\)", r"VALUES \2 { \1 }", where)
        return f"SELECT * {dataset} {where} {self.choose(['', '', '', 'VALUES ?a { :n1 :n2 }'])}"


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    broker = RunningBroker.start("--data", str(tmp_path_factory.mktemp("data")), *OBSERVATIONS, memory=False)
    backfill(broker, "observations", POINTS)
    choose = random.Random(0).choice
    for template in ("{}", "GRAPH :g1 {{ {} }}", "GRAPH :g2 {{ {} }}"):
        triples = " ".join(f"{choose(NODES)} {predicate} {choose(NODES)} ." for predicate in [":p", ":q"] * 5)
        update(broker, f"INSERT DATA {{ {template.format(triples)} }}")
    yield broker
    broker.stop()


def evaluate(broker, text):
    query = f"{PREFIX} PREFIX h: <urn:triplewire:history:> {text}"
    response = HTTP.post(f"{broker.http}/query", data={"query": query}, headers={"Accept": "text/csv"})
    return Counter(response.text.splitlines()) if response.is_success else response.status_code


def assert_equals_table(broker, template):
    rows = " ".join(f"(:{key} {value})" for key, _, value in POINTS)
    with_clauses = CLAUSE_PATTERN.sub(r"SERVICE h:observations { [] h:key \1 ; h:value \2 }", template)
    with_tables = CLAUSE_PATTERN.sub(rf"VALUES (\1 \2) {{ {rows} }}", template)
    expected = evaluate(broker, with_tables)
    assert evaluate(broker, with_clauses) == expected, template
    return expected


@pytest.mark.hypothesis
def test_random_query_equals_that_over_a_table_of_all_keys(broker):
    results = [assert_equals_table(broker, QueryGenerator(seed).draw_query()) for seed in range(examples(2000))]
    assert sum(isinstance(lines, Counter) and len(lines) > 1 for lines in results) > len(results) / 4


@pytest.mark.parametrize(
    "pattern",
    [
        "VALUES ?a { :n0 } { OPTIONAL { CLAUSE(?a ?x) } }",
        "OPTIONAL { CLAUSE(?a ?x) } VALUES ?a { :n0 }",
        "VALUES ?a { :n0 } { VALUES ?x { 1 9 } MINUS { CLAUSE(?a ?x) } }",
        "VALUES ?a { :n0 } { FILTER EXISTS { CLAUSE(?a ?x) } }",
        "VALUES ?a { :n5 } { SELECT ?a { CLAUSE(?a ?x) } ORDER BY ?a LIMIT 1 }",
        "VALUES ?a { :n5 } { SELECT ?x { CLAUSE(?a ?x) } }",
        "VALUES ?a { :n5 UNDEF } CLAUSE(?a ?x)",
        "SELECT (COUNT(*) AS ?n) { ?a :absent ?b CLAUSE(?a ?x) }",
        "SELECT (COUNT(*) AS ?n) { CLAUSE(?a ?x) } VALUES ?a { :n1 }",
        "GRAPH ?g { CLAUSE(?a ?x) }",
    ],
)
def test_pattern_that_must_not_narrow_keeps_its_results(broker, pattern):
    assert isinstance(assert_equals_table(broker, f"SELECT * {{ {pattern} }}"), Counter)
