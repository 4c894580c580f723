"""Optional values, lists, and values that the store cannot compare."""

from __future__ import annotations

import json
from contextlib import nullcontext

import pytest
from support.named_updates import PREFIX, RUNNER
from support.stores import embedded

from triplewire.broker.errors import ConfigError, MalformedRequest, UpdateRefused
from triplewire.broker.model import Update

TAG = "INSERT { :s :tag ?tag ; :saved true } WHERE { OPTIONAL { VALUES ?tag { ?v } } }"
COMPARE = "INSERT { :s :p ?v } WHERE { FILTER(?v < ?w || ?v > ?w) }"


def apply(registry, data="", **values):
    store = embedded()
    store.apply_update(Update(f"{PREFIX} INSERT DATA {{ {data} }}"))
    return store.apply_update(registry.bind("u", json.dumps(values), RUNNER))


def list_objects(quads):
    return sorted(quad.object.value for quad in quads)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("type_", "values", "tags"),
    [
        ("xsd:date?", {}, []),
        ("xsd:date?", {"v": None}, []),
        ("xsd:date?", {"v": "2027-03-01"}, ["2027-03-01"]),
        ("xsd:string?", {"v": ""}, [""]),
        ("xsd:integer?", {"v": 0}, ["0"]),
        ("iri*", {}, []),
        ("iri*", {"v": []}, []),
        ("iri*", {"v": ":a"}, ["urn:x:a"]),
        ("iri*", {"v": [":a", {"type": "uri", "value": "urn:b"}, ":a"]}, ["urn:b", "urn:x:a"]),
        ("@en*", {"v": ["UNDEF", '" } } #']}, ["UNDEF", '" } } #']),
        ("xsd:string*", {"v": [f"{n:0500}" for n in range(1000)]}, [f"{n:0500}" for n in range(1000)]),
    ],
)
def test_each_given_value_becomes_a_row(define, type_, values, tags):
    assert list_objects(apply(define(TAG, {"v": type_}), **values).inserted) == sorted([*tags, "true"])


@pytest.mark.parametrize(
    ("type_", "value"),
    [
        *(("xsd:date?", value) for value in ("", "soon", ["2027-03-01"], [])),
        *(("iri*", [":a", value]) for value in ("UNDEF", None, 1, "relative", [":b"], {"type": "bnode", "value": "b"})),
        ("iri?", "UNDEF"),
        ("xsd:integer*", list(range(1001))),
    ],
)
def test_invalid_optional_value_is_refused_with_its_name(define, type_, value):
    with pytest.raises(MalformedRequest, match=r"\?v\b"):
        apply(define(TAG, {"v": type_}), v=value)


@pytest.mark.parametrize(
    "where",
    [
        "VALUES ?o { ?v } :s :p ?o",
        ":s :p ?o VALUES ?o { ?v }",
        ":s :p ?o FILTER(?o IN (?v))",
        ":s :p ?o FILTER(!(?o NOT IN (?v)))",
        ":s :p ?o FILTER EXISTS { VALUES ?each { ?v } FILTER(?each = ?o) }",
        "OPTIONAL { VALUES ?o { ?v } :s :p ?o }",
        "OPTIONAL { VALUES ?given { ?v } } BIND(COALESCE(?given, 0) AS ?o) :s :p ?o",
    ],
)
def test_absent_value_matches_nothing(define, where):
    registry = define(f"DELETE {{ :s :p ?o }} WHERE {{ {where} }}", {"v": "xsd:integer*"})
    deleted = [list_objects(apply(registry, ":s :p 1, 2, 3", v=value).deleted) for value in (None, [2], [1, 3], [])]
    assert deleted == [[], ["2"], ["1", "3"], []]


@pytest.mark.parametrize("update", [TAG, "INSERT DATA { :s :saved true }"])
def test_refusal_checks_each_value_of_a_list(define, update):
    registry = define(update, {"v": "iri*"}, {"unknown": "VALUES ?tag { ?v } FILTER NOT EXISTS { ?tag a :Tag }"})
    assert apply(registry)
    assert apply(registry, ":a a :Tag", v=[":a"])
    with pytest.raises(UpdateRefused):
        apply(registry, ":a a :Tag", v=[":a", ":b"])


@pytest.mark.parametrize(
    "where",
    [
        ":s :p ?o . ?o :p ?v",
        ":s :p ?o FILTER(?o = ?v)",
        "VALUES (?o ?n) { (?v 1) }",
        "VALUES ?o { <<( :s :p ?v )>> }",
        "OPTIONAL { VALUES ?o { ?v } } :s :p ?o",
        ":s :p ?o OPTIONAL { VALUES ?o { ?v } }",
        "OPTIONAL { VALUES ?name { ?v } } BIND(IRI(?name) AS ?o) :s :p ?o",
        "{} UNION { VALUES ?o { ?v } } FILTER NOT EXISTS { ?o :p 1 }",
    ],
)
def test_optional_value_is_not_allowed_where_it_could_be_a_wildcard(define, where):
    with pytest.raises(ConfigError, match=r"updates\.u\.update.*\?v\b"):
        define(f"DELETE {{ :s :p ?o }} WHERE {{ {where} }}", {"v": "iri?"})
    with pytest.raises(ConfigError, match=r"updates\.u\.refuse.*\?v\b"):
        define("CLEAR ALL", {"v": "iri?"}, {"why": where})


@pytest.mark.parametrize(
    ("type_", "other", "comparable", "incomparable"),
    [
        ("xsd:integer", 0, [2**63 - 1, -(2**63), "0" * 30 + "1", 2**63, "9" * 5000], ["NaN"]),
        ("xsd:unsignedLong", 0, [2**63 - 1, 2**63], [2**64]),
        ("xsd:decimal", 0, ["1.0000000000000000001", 10**30, 1e30], ["NaN"]),
        ("xsd:double", 0, ["INF", "1e999"], ["NaN", " NaN ", float("nan")]),
        ("xsd:float", 0, ["-INF"], ["NaN"]),
        (
            "xsd:dateTimeStamp",
            "2027-03-01T10:00:00Z",
            [f"2027-03-01T09:00:00.{'1' * 18}000Z", f"{'9' * 12}-03-01T09:00:00Z", f"-{'9' * 12}-03-01T09:00:00Z"],
            [f"2027-03-01T09:00:00.{'1' * 19}Z", f"{'9' * 13}-03-01T09:00:00Z", "2027-03-01T09:00:00"],
        ),
        ("xsd:dayTimeDuration", "PT1S", [f"P{'9' * 12}D"], [f"P{'9' * 20}D"]),
    ],
)
def test_compared_value_is_accepted_only_if_the_store_can_compare_it(define, type_, other, comparable, incomparable):
    registry = define(COMPARE, {"v": type_, "w": type_})
    for value in comparable:
        assert apply(registry, v=value, w=other), value
    for value in incomparable:
        with pytest.raises(MalformedRequest, match=r"\?v\b"):
            apply(registry, v=value, w=other)


@pytest.mark.parametrize(
    "pattern",
    [
        "FILTER NOT EXISTS { :s :p ?o FILTER(?o >= ?v) }",
        "FILTER(ABS(?y) > 1) BIND(?v AS ?x) BIND(-?x AS ?y)",
        "VALUES ?x { ?v } FILTER(?x NOT IN (1, 2))",
        ":s :p ?o BIND(?o + ?v AS ?sum)",
        "{ SELECT (?v AS ?x) {} } FILTER(?x != 1)",
    ],
)
def test_value_counts_as_compared_in_the_update_and_in_its_refusals(define, pattern):
    in_update = define(f"INSERT {{ :s :p 1 }} WHERE {{ {pattern} }}", {"v": "xsd:double"})
    for registry in (in_update, define("CLEAR ALL", {"v": "xsd:double"}, {"why": pattern})):
        with pytest.raises(MalformedRequest, match=r"\?v\b"):
            apply(registry, v="NaN")


def test_each_value_of_a_compared_list_is_checked(define):
    with pytest.raises(MalformedRequest, match=r"\?v\b"):
        apply(define(TAG, {"v": "xsd:double*"}, {"why": "VALUES ?x { ?v } FILTER(?x > 9)"}), v=[1, "NaN"])


def test_value_that_is_only_stored_can_be_any_of_its_type(define):
    update = "INSERT { :s :p ?v, ?id, ?at } WHERE { FILTER(?n > 0 && BOUND(?v)) }"
    registry = define(update, {"v": "xsd:double", "id": "xsd:integer", "at": "xsd:dateTime", "n": "xsd:integer"})
    assert len(apply(registry, v="NaN", id=10**30, at="2027-03-01T09:00:00", n=1).inserted) == 3
    assert registry.by_name["u"].warnings == []


@pytest.mark.parametrize(
    ("type_name", "pattern", "is_refused"),
    [
        ("xsd:dateTimeStamp", "?other <urn:slot> ?v", True),
        ("xsd:dateTimeStamp", "?other <urn:slot> ?taken FILTER(?taken = ?v)", False),
        ("iri", "?other <urn:slot> ?v", False),
    ],
)
def test_time_in_a_triple_pattern_of_a_refusal_is_refused(define, type_name, pattern, is_refused):
    with pytest.raises(ConfigError, match=r"updates\.u\.refuse") if is_refused else nullcontext():
        define("INSERT DATA { [] <urn:slot> ?v }", {"v": type_name}, {"taken": pattern})


def test_compared_time_that_may_lack_a_zone_gets_a_warning(define):
    (warning,) = define(COMPARE, {"v": "xsd:dateTime", "w": "xsd:dateTimeStamp"}).by_name["u"].warnings
    assert "?v" in warning
