"""The instance index finds the same template instances for a row as checking each instance does."""

from __future__ import annotations

from collections import Counter

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal, NamedNode, Store, Variable
from support.examples import examples

from triplewire.broker.namespaces import XSD
from triplewire.spu.analysis.analysis import NumericCondition
from triplewire.spu.instances import QueryTemplateInstance, TemplateInstanceIndex
from triplewire.spu.numbers import COMPARISON_OPERATORS, compare_number

COLUMN_INDEXES = {"v": 0, "room": 1, "w": 2, "kind": 3}
V, W = Variable("v"), Variable("w")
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
    *(typed(text, "float") for text in ("0.1", "1", "16777217", "-1.5", "INF")),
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
conditions = st.builds(
    NumericCondition, st.sampled_from([V, V, V, W]), st.sampled_from(list(COMPARISON_OPERATORS)), numbers
)
cases = st.builds(
    QueryTemplateInstance,
    st.sampled_from([(room,) for room in ROOMS]),
    st.just((V,)),
    st.sampled_from([("v",), ("value",)]),
    st.one_of(st.just(()), *(st.tuples(*[conditions] * count) for count in (1, 1, 2, 3))),
)
values = st.one_of(numbers, numbers, numbers, st.sampled_from(NON_NUMBERS))
rows = st.tuples(values, st.sampled_from([*ROOMS, ROOMS[0], None]), values, st.none())


def row_belongs_to(row, instance):
    """Check by the definition, without an index, whether a row belongs to an instance."""
    return row[COLUMN_INDEXES["room"]] == instance.parameter_values[0] and all(
        compare_number(row[COLUMN_INDEXES[item.variable.value]], item.operator, item.threshold)
        for item in instance.numeric_conditions
    )


def matching_instances(index, row, places=None):
    """Return the instances that the index finds for a row, and check that it finds each only once."""
    counted = Counter(index.find_instances_for_row(row, COLUMN_INDEXES if places is None else places))
    assert set(counted.values()) <= {1}
    return set(counted)


@settings(max_examples=examples(250), deadline=None, suppress_health_check=list(HealthCheck))
@given(
    st.lists(cases, min_size=1, max_size=30, unique=True),
    st.data(),
    st.lists(rows, min_size=1, max_size=12),
)
def test_index_finds_exactly_the_matching_instances_after_additions_and_removals(instances, data, test_rows):
    index, expected = TemplateInstanceIndex(["room"]), set()
    for instance in [*instances, *data.draw(st.lists(st.sampled_from(instances), max_size=20))]:
        if instance in expected:
            index.remove(instance)
            expected.discard(instance)
        else:
            index.add(instance)
            expected.add(instance)
    for row in test_rows:
        assert matching_instances(index, row) == {instance for instance in expected if row_belongs_to(row, instance)}
    for instance in data.draw(st.permutations(sorted(expected, key=str))):
        index.remove(instance)
    assert not any(matching_instances(index, row) for row in test_rows)
    assert not index._instances_by_parameter_values


@settings(max_examples=examples(300), deadline=None, suppress_health_check=list(HealthCheck))
@given(
    st.sampled_from(list(COMPARISON_OPERATORS)),
    st.lists(numbers, min_size=1, max_size=40, unique=True),
    values,
)
def test_many_thresholds_on_one_column_match_exactly(operator, thresholds, value):
    index = TemplateInstanceIndex(["room"])
    instances = [
        QueryTemplateInstance((ROOMS[0],), (V,), ("v",), (NumericCondition(V, operator, item),)) for item in thresholds
    ]
    for instance in instances:
        index.add(instance)
    row = (value, ROOMS[0], None, None)
    assert matching_instances(index, row) == {
        instance for instance in instances if compare_number(value, operator, instance.numeric_conditions[0].threshold)
    }
    for instance in instances[::2]:
        index.remove(instance)
    rest = {
        instance
        for instance in instances[1::2]
        if compare_number(value, operator, instance.numeric_conditions[0].threshold)
    }
    assert matching_instances(index, row) == rest


@pytest.mark.parametrize("operator", COMPARISON_OPERATORS)
@pytest.mark.parametrize("value", ["3", "3.0", "3e0", "-3", "0.1", "1e-1", "9007199254740993", "9007199254740992e0"])
def test_index_of_numeric_filters_finds_the_filters_that_oxigraph_evaluates_to_true(operator, value):
    texts = ["-3", "-2.5", "0", "0.1", "1e-1", "2", "3", "3.0", "3e0", "3.1", "31e-1", "9007199254740992.0"]
    texts += ["9007199254740993", "9007199254740993e0", "1e20"]
    index, written, empty = TemplateInstanceIndex([]), {}, Store()
    for text in texts:
        number = next(iter(empty.query(f"SELECT ({text} AS ?n) {{}}")))["n"]
        instance = QueryTemplateInstance((), (V,), (text,), (NumericCondition(V, operator, number),))
        index.add(instance)
        written[instance] = text
    (row,) = empty.query(f"SELECT ({value} AS ?n) {{}}")
    said = {text for text in texts if empty.query(f"ASK {{ FILTER({value} {operator} {text}) }}")}
    assert {written[instance] for instance in matching_instances(index, (row["n"], None, None, None))} == said


@pytest.mark.parametrize("operator", COMPARISON_OPERATORS)
def test_index_of_numeric_filters_agrees_with_direct_comparison_for_nearly_equal_numbers(operator):
    index = TemplateInstanceIndex([])
    instances = [
        QueryTemplateInstance((), (V,), ("v",), (NumericCondition(V, operator, item),)) for item in CLOSE_NUMBERS
    ]
    for instance in instances:
        index.add(instance)
    for value in [*CLOSE_NUMBERS, *NON_NUMBERS]:
        expected = {
            instance
            for instance in instances
            if compare_number(value, operator, instance.numeric_conditions[0].threshold)
        }
        assert matching_instances(index, (value, None, None, None)) == expected, value


def test_index_finds_a_satisfied_filter_whose_decimal_threshold_is_too_long_to_sort():
    index = TemplateInstanceIndex([])
    first, second = (
        QueryTemplateInstance((), (V,), (name,), (NumericCondition(V, ">", typed(OVERLONG_DECIMAL, "decimal")),))
        for name in ("v", "value")
    )
    row = (typed("1e300", "double"), None, None, None)
    index.add(first)
    index.add(second)
    assert matching_instances(index, row) == {first, second}
    index.remove(first)
    assert matching_instances(index, row) == {second}
    index.remove(second)
    assert not matching_instances(index, row)


def test_index_returns_unfiltered_query_for_any_row_and_filtered_query_only_if_row_passes():
    index = TemplateInstanceIndex([])
    plain, high = (
        QueryTemplateInstance((), (V,), ("v",)),
        QueryTemplateInstance((), (V,), ("v",), (NumericCondition(V, ">", typed("30", "integer")),)),
    )
    index.add(plain)
    index.add(high)
    assert matching_instances(index, (typed("31", "integer"), None, None, None)) == {plain, high}
    assert matching_instances(index, (typed("30", "integer"), None, None, None)) == {plain}
    index.remove(plain)
    assert matching_instances(index, (typed("31", "integer"), None, None, None)) == {high}


def test_index_finds_the_query_for_a_row_by_column_name_regardless_of_column_order():
    index = TemplateInstanceIndex(["room", "kind"])
    instance = QueryTemplateInstance((ROOMS[0], Literal("k")), (V,), ("v",))
    index.add(instance)
    assert matching_instances(index, (None, ROOMS[0], None, Literal("k"))) == {instance}
    assert not matching_instances(index, (None, Literal("k"), None, ROOMS[0]))
    assert matching_instances(index, (Literal("k"), ROOMS[0]), {"kind": 0, "room": 1}) == {instance}


@pytest.mark.parametrize(
    ("value", "kind", "expected"),
    [
        ("5", "integer", 5),
        ("5.5", "decimal", 6),
        ("5e0", "double", 5),
        ("1e9", "double", 2000),
        ("NaN", "double", 0),
    ],
)
def test_lookup_among_2000_numeric_filters_compares_at_most_one_threshold_individually(
    monkeypatch, value, kind, expected
):
    compared = []

    def counted(*test_rows):
        compared.append(test_rows)
        return compare_number(*test_rows)

    monkeypatch.setattr("triplewire.spu.instances.compare_number", counted)
    index = TemplateInstanceIndex([])
    for number in range(2000):
        index.add(QueryTemplateInstance((), (V,), ("v",), (NumericCondition(V, ">", typed(str(number), "integer")),)))
    assert len(matching_instances(index, (typed(value, kind), None, None, None))) == expected
    assert len(compared) <= 1
