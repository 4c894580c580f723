"""Derived literals and long numbers in expressions, aggregates and ORDER BY."""

from __future__ import annotations

import random
from decimal import Decimal

import pyoxigraph
import pytest
from pyoxigraph import Literal, NamedNode, Quad, RdfFormat, parse
from support.retyping import retype_at_random, to_base_term

from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.oxigraph.markers import add_markers
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.sort_keys import encode_term
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import RANGE_BY_DATATYPE

PREFIXES = {"": "urn:", "xsd": XSD}
PROLOGUE = Prologue.get_cached(None, PREFIXES)
LATITUDE = "51.50735089999999999999"
CHARGE = "0.0000000000000000001602176634"
COUNTER = '"18446744073709551615"^^xsd:unsignedLong'


def read_terms(text):
    document = f"PREFIX : <urn:> PREFIX xsd: <{XSD}> :s :p {text} ."
    return [quad.object for quad in parse(document, RdfFormat.TURTLE)] if text else [None]


def create_store(terms, store_class=OxigraphStore):
    store = store_class()
    store.extend(Quad(NamedNode(f"urn:s{index}"), NamedNode("urn:p"), term) for index, term in enumerate(terms))
    return store


def select(store, query):
    return [
        tuple(row) for row in run_translated_query(store, translate_query_for_oxigraph(query, PROLOGUE).build_text())
    ]


VALUES = read_terms(
    '0, 1, -3, 7, 120, 2.5, 1e1, "7", "a"@en, :iri, true, "PT1H"^^xsd:dayTimeDuration, "x"^^:other, '
    '"2027-01-05T10:00:00Z"^^xsd:dateTime, "2027-01-05T11:30:00.5+02:00"^^xsd:dateTime'
)
EXPRESSIONS = [
    *(f"?a {operator} ?b" for operator in ("=", "!=", "<", ">=", "+", "-", "*", "/", "&&", "||")),
    *(f"{function}(?a)" for function in "ABS ROUND YEAR SECONDS TZ TIMEZONE ISNUMERIC STR ISLITERAL ! - +".split()),  # noqa: SIM905
    *(f"xsd:{name}(?a)" for name in ("integer", "decimal", "double", "boolean", "string", "date", "byte")),
    "?a IN (1, ?b, :iri)",
    "?a NOT IN (7, 0)",
    "?a -3 * ?b",
    "IF(?a, ?b, ?a) + 1",
    "COALESCE(?none, (?a)) > 1",
    'SUBSTR("abcdefgh", ?a, ?b)',
    "OBJECT(TRIPLE(:s, :p, ?a)) < ?b",
    '"PT1M"^^xsd:dayTimeDuration + ?a',
    "EXISTS { ?x :p ?y FILTER(?y > ?a) }",
    "IF(RAND() < 2, ?a, ?b) * 0.1234567890123 * 0.1234567890123",
]


@pytest.mark.parametrize("expression", EXPRESSIONS)
@pytest.mark.parametrize("has_long_number", [False, True])
def test_derived_literals_compute_like_their_base(expression, has_long_number):
    query = f"SELECT ?s ?t ({expression} AS ?value) {{ ?s :p ?a . ?t :p ?b }}"
    expected = set(select(create_store(VALUES, pyoxigraph.Store), query))
    for seed in range(3):
        choose = random.Random(seed)
        store = create_store([retype_at_random(term, choose) for term in VALUES])
        if has_long_number:
            store.add(Quad(NamedNode("urn:s"), NamedNode("urn:other"), *read_terms(LATITUDE)))
        assert {tuple(map(to_base_term, row)) for row in select(store, query)} == expected


@pytest.mark.parametrize(
    ("values", "query", "expected"),
    [
        ('"5"^^xsd:int', "DATATYPE(?v)", "xsd:int"),
        ('"5"^^xsd:int', "DATATYPE(COALESCE(?v))", "xsd:int"),
        ('"5"^^xsd:int', "sameTerm(?v, 5)", "false"),
        ('"5"^^xsd:int', 'sameTerm(?v, "05"^^xsd:int)', "true"),
        ("5", '?v = "5"^^xsd:short', "true"),
        ("5", 'DATATYPE("5"^^xsd:short)', "xsd:short"),
        ("5", 'DATATYPE("5"^^<urn:x-triplewire:wrapped:urn:x>)', "<urn:x-triplewire:wrapped:urn:x>"),
        ("5", 'STRDT("07", xsd:byte)', '"7"^^xsd:byte'),
        ("xsd:byte", 'STRDT("7", ?v) + 1', "8"),
        ("5.5", "xsd:int(?v)", '"5"^^xsd:int'),
        ('"5"^^xsd:int', "?v + ?v", "10"),
        ('"5"^^xsd:int, "12"^^xsd:byte, 7.5', "MAX(?v)", '"12"^^xsd:byte'),
        ('"5"^^xsd:int, "12"^^xsd:byte, 17.5', "MAX(?v)", "17.5"),
        ('"5"^^xsd:int, "12"^^xsd:byte, "a"', "MIN(?v)", '"5"^^xsd:int'),
        ('"5"^^xsd:int, "12"^^xsd:byte', "MIN(COALESCE(?v))", '"5"^^xsd:int'),
        ('"5"^^xsd:int, "12"^^xsd:byte', "MAX(?v) - MIN(?v)", "7"),
        ('"5"^^xsd:int', "MAX(?none)", ""),
        ('"5"^^xsd:int, "5"^^xsd:int, 5', "SUM(DISTINCT ?v)", "10"),
        ('"5"^^xsd:int, 5', "COUNT(DISTINCT ?v)", "2"),
        ('<<( :s :p "5"^^xsd:int )>>', "?v = TRIPLE(:s, :p, 5)", "true"),
        ('<<( :z :p "9"^^xsd:int )>>, <<( :z :p 10 )>>', "MIN(?v)", '<<( :z :p "9"^^xsd:int )>>'),
        (LATITUDE, "?v > 51", "true"),
        (LATITUDE, "?v < 51.5073509", "true"),
        (LATITUDE, "?v = 51.5073509", "false"),
        (LATITUDE, f"?v = {LATITUDE}00", "true"),
        (LATITUDE, "ISNUMERIC(?v)", "true"),
        (LATITUDE, "ROUND(?v)", '"52"^^xsd:decimal'),
        (LATITUDE, "xsd:string(?v)", f'"{LATITUDE}"'),
        (f"{LATITUDE}, 1", "SUM(?v)", "52.507350899999999999"),
        (f"{LATITUDE}, 1", "MAX(?v)", LATITUDE),
        (f"{LATITUDE}, 51.5073509", "MAX(?v)", "51.5073509"),
        ("52", f"?v > {LATITUDE}", "true"),
        ("-52", f"?v < -{LATITUDE}", "true"),
        (CHARGE, "?v > 0", "true"),
        (CHARGE, "?v * 10000000000000000000.0", "1.602176634"),
        (COUNTER, "?v > 51", "true"),
        (COUNTER, "?v - 18446744073709551600", '"15"^^xsd:decimal'),
        (COUNTER, "?v * 1000 > 1e22", "true"),
        (", ".join([COUNTER] * 20), "SUM(?v) > 3.6e20", "true"),
        ("1234567890123456789012345", "?v = 1234567890123456789012346", "false"),
        ("1234567890123456789012345", "?v IN (1, 01234567890123456789012345)", "true"),
        ("10000000000000000001, 2", "SUM(?v)", '"10000000000000000003"^^xsd:decimal'),
        ("10000000000000000001, 2, 2", "SUM(DISTINCT ?v)", '"10000000000000000003"^^xsd:decimal'),
        ("10000000000000000001, 2", "SUM(IF(RAND() < 2, ?v, 0))", '"10000000000000000003"^^xsd:decimal'),
        ("10000000000000000001, 2", "AVG(?v)", "5000000000000000001.5"),
        ('"18446744073709551615"', "xsd:unsignedLong(?v)", COUNTER),
        (COUNTER, "xsd:unsignedLong(?v)", COUNTER),
        (COUNTER, "xsd:long(?v)", ""),
        ('"18446744073709551616"', "xsd:unsignedLong(?v)", ""),
        ('"89490200001234567891"', "xsd:integer(?v)", "89490200001234567891"),
        ('"89490200001234567891"', "xsd:integer(?v) - 89490200001234567890", '"1"^^xsd:decimal'),
        ('"89490200001234567891"', "xsd:integer(?v) = 89490200001234567892", "false"),
        ('"89490200001234567891", "5"', "MAX(xsd:integer(?v))", "89490200001234567891"),
        ('"8949020000123456789.1"', "xsd:integer(?v)", ""),
        (LATITUDE, "xsd:byte(?v)", '"51"^^xsd:byte'),
        (f"-{CHARGE}", "xsd:integer(?v)", "0"),
        ('"0.30000000000000004441"', "xsd:decimal(?v)", "0.300000000000000044"),
        *(
            (number, query, expected)
            for number in ('"300"^^xsd:byte', '"0"^^xsd:positiveInteger', '"99999999999999999999"^^xsd:long')
            for query, expected in (
                ("ISNUMERIC(?v)", "false"),
                (f"ISNUMERIC({number})", "false"),
                ("ISNUMERIC(SAMPLE(?v))", "false"),
                ("?v + 1", ""),
                ("?v * 2", ""),
                ("?v >= 0", ""),
                ("SUM(?v)", ""),
                ("xsd:integer(?v)", ""),
                ("?v = ?v", "true"),
            )
        ),
        ("48.85661400000000043065", "?v = 48.856614e0", "true"),
        ("48.85661400000000043065", "48.856614e0 + 0 != ?v", "false"),
        ("48.85661400000000043065", "?v IN (?none, 1, 48.856614e0)", "true"),
        ("48.85661400000000043065", "?v NOT IN (?none, 1)", ""),
        ("48.85661400000000043065", "?v = IF(RAND() < 2, 48.856614e0, 0)", "true"),
        ("48.85661400000000043065", f"?v IN ({', '.join(map(str, range(300)))}, 48.856614e0)", "true"),
        ('"5"^^xsd:int', f"?v IN ({', '.join(map(str, range(300)))})", "true"),
        (LATITUDE, f"?v IN ({', '.join(map(str, range(300)))})", "false"),
    ],
    ids=lambda text: text[:50],
)
def test_value(values, query, expected):
    rows = select(create_store(read_terms(values)), f"SELECT ({query} AS ?result) {{ ?s :p ?v }}")
    assert rows == [tuple(read_terms(expected))]


@pytest.mark.parametrize("datatype", RANGE_BY_DATATYPE)
def test_an_integer_is_a_number_exactly_within_its_range(datatype):
    low, high = RANGE_BY_DATATYPE[datatype]
    numbers = {
        sign * 2**bits + step for sign in (-1, 0, 1) for bits in (7, 8, 15, 16, 31, 32, 63, 64) for step in (-1, 0, 1)
    }
    store = create_store(Literal(str(number), datatype=NamedNode(datatype)) for number in numbers)
    rows = select(store, "SELECT ?v { ?s :p ?v FILTER(ISNUMERIC(?v)) }")
    assert {int(term.value) for (term,) in rows} == {number for number in numbers if low <= number <= high}


@pytest.mark.parametrize("direction", ["ASC", "DESC"])
def test_numbers_are_ordered_exactly(direction):
    terms = read_terms(
        f'{LATITUDE}, 51.5073509, 51.507350899999999999991, {CHARGE}, -{CHARGE}, 0, {COUNTER}, "9"^^xsd:int, 10, '
        f'9.5e0, "-70"^^xsd:byte, {10**30 + 1}, {10**30 + 2}, {-(10**30) - 1}, {-(10**30) - 2}, {10**500}'
    )
    expected = sorted(terms, key=lambda term: Decimal(term.value), reverse=direction == "DESC")
    rows = select(create_store(terms), f"SELECT ?v {{ ?s :p ?v }} ORDER BY {direction}(?v) ?s")
    assert [Decimal(term.value) for (term,) in rows] == [Decimal(term.value) for term in expected]
    assert sorted(terms, key=encode_term, reverse=direction == "DESC") == expected


def test_the_latest_time_can_be_joined():
    times = read_terms('"2027-01-05T10:00:00Z"^^xsd:dateTimeStamp, "2027-01-05T11:00:00+02:00"^^xsd:dateTimeStamp')
    query = "SELECT ?s { { SELECT (MAX(?t) AS ?latest) { ?x :p ?t } } ?s :p ?latest }"
    assert select(create_store(times), query) == [(NamedNode("urn:s0"),)]


def test_a_string_is_never_taken_for_a_mark():
    store = create_store(read_terms('"5"^^xsd:int, "7"^^xsd:int'))
    for limit, text in ((4, "a } FILTER(?v)"), (6, add_markers("variable_value", "?v"))):
        string = '"""{}"""'.format(text.replace('"""', '""\\"'))
        where = f"VALUES ?x {{ {string} }} ?s :p ?v FILTER(?v > {limit})"
        query = f"SELECT (COUNT(*) AS ?n) ?x {{ {where} }} GROUP BY ?x"
        assert select(store, query) == [(Literal(2 if limit == 4 else 1), Literal(text))]


@pytest.mark.parametrize("template", ["({} + 1)", "ABS({})", "xsd:decimal({})", "xsd:int({})", "({} * 1)"])
def test_deep_nesting_works(template):
    expression = "?v"
    for _ in range(40):
        expression = template.format(expression)
    ((value,),) = select(create_store(read_terms('"5"^^xsd:int')), f"SELECT ({expression} AS ?x) {{ ?s :p ?v }}")
    assert int(value.value) in (5, 45)
