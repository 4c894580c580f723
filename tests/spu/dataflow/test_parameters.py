"""The index of parameters and thresholds finds every query that plain filtering finds, and few others."""

from __future__ import annotations

from collections import Counter
from functools import cache

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal, NamedNode, Store
from support.counting_core import CountingCore
from support.examples import examples

from triplewire.broker.sparql.tree import MIRRORED_OPERATORS
from triplewire.broker.values.namespaces import XSD
from triplewire.spu.dataflow.parameters import ParameterRow, ParameterTable, Threshold

ROOMS = [NamedNode("urn:hall"), NamedNode("urn:kitchen"), Literal(1), BlankNode("b")]


def typed(text, kind):
    """Return a literal with an XML Schema datatype."""
    return Literal(text, datatype=NamedNode(XSD + kind))


# Oxigraph can interpret this decimal, but `parse_number` cannot.
OVERLONG_DECIMAL = "1" + "0" * 19 + ".5"
# Numbers that are close, or equal in one datatype but not in another, and literals that are invalid or too long.
CLOSE_NUMBERS = [
    *(typed(text, "integer") for text in ("0", "-0", "1", "-1", "2", "10", "9007199254740993", "1" * 25)),
    *(typed(text, "decimal") for text in ("0.1", "1.0", "-1.5", "2.", "9007199254740992.5", "0." + "1" * 25)),
    *(typed(text, "decimal") for text in (OVERLONG_DECIMAL, "1." + "0" * 20, "-" + OVERLONG_DECIMAL)),
    *(typed(text, "double") for text in ("0", "1E-1", "1e0", "1.0000001", "9007199254740992", "1e300")),
    *(typed(text, "double") for text in ("INF", "-INF", "NaN", "-0.0", "-1.5", "0.99999999")),
    *(typed(text, "float") for text in ("0.1", "1", "16777217", "-1.5", "INF", "0", "1e-45", "3.4028235e38", "1e39")),
    *(typed(text, "double") for text in ("5e-324", "1e-40", "1e39")),
]
NON_NUMBERS = [
    None,
    NamedNode("urn:1"),
    BlankNode("b"),
    Literal("1"),
    Literal("1", language="en"),
    typed("x", "integer"),
]
numbers = st.one_of(
    st.sampled_from(CLOSE_NUMBERS),
    st.integers(-4, 4).map(lambda value: typed(str(value), "integer")),
    st.decimals(-4, 4, places=1).map(lambda value: typed(str(value), "decimal")),
    st.floats(-4, 4).map(lambda value: typed(repr(value), "double")),
)
values = st.one_of(numbers, numbers, numbers, st.sampled_from(NON_NUMBERS))
each_operator = pytest.mark.parametrize("operator", MIRRORED_OPERATORS)


@cache
def is_accepted(value, operator, threshold):
    """Let Oxigraph compare a value with a threshold."""
    return isinstance(value, Literal) and bool(Store().query(f"ASK {{ FILTER({value} {operator} {threshold}) }}"))


@settings(max_examples=examples(500), deadline=None, suppress_health_check=list(HealthCheck))
@given(
    st.sampled_from(list(MIRRORED_OPERATORS)),
    st.lists(st.tuples(st.sampled_from(ROOMS), numbers), min_size=1, max_size=30, unique=True),
    st.lists(values, min_size=1, max_size=6),
    st.data(),
)
def test_index_finds_every_accepting_row_once_after_additions_and_removals(operator, parameters, probes, data):
    table = ParameterTable(parameters[0])
    for admitted in parameters:
        table.admit(admitted)
    index = table.get_index((0,), Threshold(operator, 1))
    for toggled in [*parameters, *data.draw(st.lists(st.sampled_from(parameters), max_size=20))]:
        if toggled in table.rows:
            table.remove(table.rows[toggled])
        else:
            table.add(ParameterRow(toggled))
    for room in ROOMS:
        in_room = Counter(key for key in table.rows if key[0] == room)
        for value in probes:
            accepting = Counter(key for key in in_room if is_accepted(value, operator, key[1]))
            assert accepting <= Counter(row.values for row in index.find(room, value)) <= in_room
    for row in list(table.rows.values()):
        table.remove(row)
    assert not any(index.find(room) for room in ROOMS)


@pytest.mark.slow
@each_operator
@pytest.mark.parametrize(
    "where",
    ["?s :v ?v FILTER(?v OP #)", "?s :v ?v FILTER(# OP ?v)", "?s :v ?v ; :in ?r FILTER(?v OP # && ?v != 7)"],
)
def test_queries_with_nearly_equal_thresholds_get_the_rows_that_the_store_accepts(operator, where):
    core = CountingCore([":s :in :hall"])
    terms = [str(term) for term in (*CLOSE_NUMBERS, *NON_NUMBERS) if isinstance(term, Literal | NamedNode)]
    spuids = [
        core.subscribe(f"SELECT ?v {{ {where.replace('OP', operator).replace('#', term)} }}").spuid for term in terms
    ]
    assert core.registry.query_group_count < 5
    assert core.update(f"INSERT DATA {{ :s :v [], {', '.join(terms)} }}")
    core.assert_results_are_current()
    for spuid in spuids[::2]:
        core.unsubscribe(spuid)
    assert core.update(f"DELETE DATA {{ :s :v {', '.join(terms[::3])} }}")
    core.assert_results_are_current()


@pytest.mark.parametrize(
    ("operator", "value", "kind", "accepting_count"),
    [
        (">", "5", "integer", 5),
        (">", "5.5", "decimal", 6),
        (">", "5e0", "double", 5),
        (">", "1e9", "double", 2000),
        ("<=", "1995", "float", 5),
        ("=", "7", "decimal", 1),
    ],
)
def test_lookup_among_2000_thresholds_returns_at_most_one_that_rejects_the_value(
    operator, value, kind, accepting_count
):
    table = ParameterTable([Literal(0)])
    for number in range(2000):
        table.admit([Literal(number)])
        table.add(ParameterRow((Literal(number),)))
    rows = table.get_index((), Threshold(operator, 0)).find((), typed(value, kind))
    assert accepting_count <= len(rows) <= accepting_count + 1


def test_value_that_no_threshold_accepts_is_not_joined():
    core = CountingCore([":s :in :hall"])
    for number in range(30, 60):
        core.subscribe(f"SELECT ?r {{ ?s :in ?r ; :v ?v FILTER(?v > {number}) }}")
    assert not core.update("INSERT DATA { :s :v 20 }")
    assert core.store.lookups == 0
    assert len(core.update("INSERT DATA { :s :v 33 }")) == 3


def test_parameters_that_begin_to_vary_one_after_another_keep_their_queries_apart():
    core = CountingCore([":a :in :hall ; a :A . :b :in :attic ; a :A . :c :in :hall ; a :B"])
    variants = [(":hall", ":A", 0), (":attic", ":A", 0), (":hall", ":B", 0), (":hall", ":A", 3), (":A", ":hall", 0)]
    for value, (room, kind, threshold) in enumerate(variants, 1):
        core.subscribe(f"SELECT ?s ?v {{ ?s :in {room} ; a {kind} ; :v ?v FILTER(?v > {threshold}) }}")
        assert core.update(f"INSERT DATA {{ :a :v {value} . :b :v {value} . :c :v {value} }}")
        core.assert_results_are_current()
    assert core.registry.query_group_count == 1
