"""Sort keys compare like the values from which they are made."""

from __future__ import annotations

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal, NamedNode, Store, Triple

from triplewire.broker.values.namespaces import XSD
from triplewire.broker.wire.sort_keys import SortColumn, encode_key_part, encode_sort_key, find_sort_columns


def typed(datatype, *texts):
    return [Literal(text, datatype=NamedNode(XSD + datatype)) for text in texts]


def literals(datatype, texts):
    return texts.map(lambda text: typed(datatype, text)[0])


def zoned(values):
    return st.builds(lambda value, zone: value.isoformat() + zone, values, st.sampled_from(["Z", "+14:00", "-03:30"]))


IRI = NamedNode("urn:a")
TEXTS = st.text("\0\1\2 aB\xe9\uffff\U0001f600", max_size=4)
KINDS = [
    st.builds(Literal, TEXTS, language=st.sampled_from([None, "de", "en", "en-gb"])),
    st.integers(-(2**63), 2**63 - 1).map(Literal) | literals("decimal", st.decimals(-99, 99, places=3).map(str)),
    st.floats(allow_nan=False).map(Literal) | st.integers(-9, 9).map(Literal),
    st.booleans().map(Literal) | st.none() | st.just(IRI),
    literals("dateTime", zoned(st.datetimes())),
    literals("date", zoned(st.dates())),
    literals("time", zoned(st.times())),
    literals("gYear", st.integers(1000, 20_000).map("-{}".format)),
    literals("dayTimeDuration", st.from_regex(r"-?P[0-9]DT[0-9]{1,2}H[0-9]\.[0-9]S", fullmatch=True)),
]
ROWS = st.tuples(st.sampled_from(KINDS), st.sampled_from(KINDS)).flatmap(lambda kinds: st.lists(st.tuples(*kinds)))


@given(ROWS, st.tuples(st.sampled_from(["ASC", "DESC"]), st.sampled_from(["ASC", "DESC"])))
def test_keys_sort_rows_as_the_store_does(rows, directions):
    values = " ".join(f"({index} {a or 'UNDEF'} {b or 'UNDEF'})" for index, (a, b) in enumerate(rows))
    query = f"SELECT ?i {{ VALUES (?i ?a ?b) {{ {values} }} }} ORDER BY {directions[0]}(?a) {directions[1]}(?b) ?i"
    columns = [SortColumn(position, direction == "DESC") for position, direction in enumerate(directions)]
    by_keys = sorted(range(len(rows)), key=lambda index: encode_sort_key(rows[index], columns))
    assert by_keys == [int(solution["i"].value) for solution in Store().query(query)]


def test_terms_of_different_kinds_have_a_total_order():
    ascending = [
        None,
        BlankNode("b"),
        IRI,
        *typed("double", "-INF", "-1e9999", "1e-9999"),
        *typed("int", "9", "+010"),
        *typed("float", "INF"),
        *typed("date", "-0044-03-15", "2026-01-01"),
        *typed("dateTime", "2026-01-01T12:00:00"),
        *typed("gYear", "2027"),
        *typed("duration", "P27D", "P1M", "P1Y"),
        *typed("date", "2026-02-30"),
        Literal("5"),
        *typed("integer", "9" * 5000),
        *typed("double", "NaN"),
        Triple(IRI, IRI, Literal(9)),
        Triple(IRI, IRI, Literal(10)),
    ]
    for lower, higher in pairwise(ascending):
        assert encode_key_part(lower, False) < encode_key_part(higher, False)
        assert encode_key_part(lower, True) > encode_key_part(higher, True)


@pytest.mark.parametrize("variables", [(), ("a",), ("_triplewire_sort0_asc", "a"), ("a", "_triplewire_sort0_asc_b")])
def test_other_variables_are_not_sort_columns(variables):
    assert find_sort_columns(variables) == ()
