"""XPath's `math:` functions."""

from __future__ import annotations

import math
from itertools import product

import pytest
from support.clocked import PROLOGUE, ManualClockCore
from support.node_client import run_in_node
from support.running import RunningBroker
from support.waiting import wait_until

from triplewire.broker.errors import RequestError
from triplewire.broker.model import Query
from triplewire.clients import connect
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.explanation import explain_query

MATH = "PREFIX math: <http://www.w3.org/2005/xpath-functions/math#> "
NUMBERS = "0 -0 1 -1 0.5 -0.5 2 -2 3 -3 7.25 1000 -1001 1e-300 1e300 -1e300 INF -INF NaN".split()  # noqa: SIM905
# The Magnus formula. Published tables give 9.3 degrees for 20 degrees and 50 %, and 26.2 for 30 degrees and 80 %.
DEW_POINT = """?room <urn:temperature> ?t ; <urn:humidity> ?humidity
    BIND(math:log(?humidity / 100) + 17.62 * ?t / (243.12 + ?t) AS ?g)
    BIND(ROUND(10 * 243.12 * ?g / (17.62 - ?g)) / 10 AS ?dew)"""


def select(text):
    return list(ManualClockCore().fresh(Query(PROLOGUE + MATH + text)).elements())


def evaluate(expression):
    ((value,),) = select(f"SELECT ({expression} AS ?x) {{}}")
    assert value is None or value.datatype.value.endswith("#double")
    return None if value is None else float(value.value)


def test_values_equal_those_of_javascript():
    cases = []
    for name in ("exp", "exp10", "log", "log10", "sqrt", "sin", "cos", "tan", "asin", "acos", "atan", "pow", "atan2"):
        variables = ["?x", "?y"] if name in {"pow", "atan2"} else ["?x"]
        rows = list(product([f"'{number}'^^xsd:double" for number in NUMBERS], repeat=len(variables)))
        values = f"VALUES ({' '.join(variables)}) {{ {' '.join('(' + ' '.join(row) + ')' for row in rows)} }}"
        results = select(f"SELECT (math:{name}({', '.join(variables)}) AS ?v) {' '.join(variables)} {{ {values} }}")
        assert len(results) == len(rows)
        cases += [[name, *(term.value for term in result)] for result in results]
    source = """
      // Unlike IEEE 754 and XPath, JavaScript has no power of 1 or -1 for an exponent that is not finite.
      const pow = (x, y) => (x === 1 || (x === -1 && Math.abs(y) === Infinity) ? 1 : x ** y);
      for (const [name, ...texts] of cases) {
        const [actual, ...numbers] = texts.map(text => Number(text.replace("INF", "Infinity")));
        const expected = ({ pow, exp10: x => 10 ** x }[name] ?? Math[name])(...numbers);
        assert(Object.is(actual, expected) || Math.abs(actual / expected - 1) < 1e-15, `${name} ${texts} ${expected}`);
      }"""
    run_in_node(source, cases=cases)


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("math:pi()", math.pi),
        ("math:pow(2, 10)", 1024),
        ("math:sqrt(6.25)", 2.5),
        ("math:sqrt('16'^^xsd:int)", 4),
        ("math:log10(100000000000000000000000)", 23),
        ("math:pow('0.1'^^xsd:float, 1)", 0.10000000149011612),
        ("math:sqrt(math:pow(3, 2) + math:pow(4, 2))", 5),
        ("math:sqrt(SUM(4))", 2),
        ("math:sqrt('4')", None),
        ("math:sqrt(true)", None),
        ("math:sqrt(:four)", None),
        ("math:sqrt(?unbound)", None),
        ("math:sqrt('1_6'^^xsd:integer)", None),
        ("math:sqrt('400'^^xsd:byte)", None),
    ],
)
def test_arguments_are_numbers_of_any_datatype(expression, value):
    assert evaluate(expression) == value


@pytest.mark.parametrize("expression", ["math:log(8, 2)", "math:pow(2)", "math:ln(2)"])
def test_wrong_call_fails_the_request(expression):
    with pytest.raises(RequestError):
        evaluate(expression)


def test_incremental_subscriptions_that_differ_only_in_the_function_have_their_own_values():
    core = ManualClockCore()
    texts = [f"{MATH} SELECT ?v {{ ?s :p ?x BIND(math:{name}(?x) AS ?v) }}" for name in ("sqrt", "log10")]
    views = list(map(core.subscribe, texts))
    core.update("INSERT DATA { :a :p 100 , '10000'^^xsd:int , 'text' }")
    core.update("DELETE DATA { :a :p 'text' }")
    assert [{value.value for (value,) in view.bag} for view in views] == [{"10", "100"}, {"2", "4"}]
    assert explain_query(views[0].query, analyze_query).plan


@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_dew_point_in_queries_subscriptions_updates_alarms_and_inference(request, tmp_path, engine):
    (tmp_path / "dew.rq").write_text(f"{MATH} CONSTRUCT {{ ?room <urn:inferred> ?dew }} WHERE {{ {DEW_POINT} }}")
    (tmp_path / "broker.toml").write_text(f"""
        sparql.prefixes.math = "http://www.w3.org/2005/xpath-functions/math#"
        inference.rules = ["dew.rq"]
        [alarms.damp]
        query = '''SELECT ?room ?dew {{ {DEW_POINT} }}'''
        key = "room"
        when = "math:sqrt(?dew) > 5"
    """)
    arguments = [f"--config={tmp_path}/broker.toml", f"--data={tmp_path}/data", f"--set=store.engine={engine}"]
    broker = RunningBroker.start(*arguments, memory=False)
    request.addfinalizer(broker.kill)
    query = f"SELECT ?dew {{ {DEW_POINT} }}"
    with connect(broker.http) as client, client.live(query) as live:
        client.update("""INSERT DATA {
            <urn:hall> <urn:temperature> 20 ; <urn:humidity> 50 .
            <urn:bath> <urn:temperature> 30.0 ; <urn:humidity> 80 }""")
        client.update(f"INSERT {{ ?room <urn:stored> ?dew }} WHERE {{ {DEW_POINT} }}")
        for text in (query, "SELECT ?dew { ?room <urn:stored> ?dew }", "SELECT ?dew { ?room <urn:inferred> ?dew }"):
            assert sorted(row.dew for row in client.query(text)) == [9.3, 26.2]
        wait_until(lambda: sorted(row.dew for row in live.rows) == [9.3, 26.2])
        alarms = "SELECT (STR(?room) AS ?name) { ?alarm <urn:triplewire:about> ?room }"
        wait_until(lambda: [row.name for row in client.query(alarms)] == ["urn:bath"])
