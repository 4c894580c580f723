"""Refusals whose comparisons fail, which must never let a call pass."""

import json
import operator
import random
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta

import pytest
from support.named_updates import PREFIX, RUNNER
from support.stores import embedded

from triplewire.broker.errors import ConfigError, RefusalUndecided, UpdateRefused
from triplewire.broker.model import Query, Update
from triplewire.gates.named_updates.errors import raise_redacted_if_sensitive

SAVE = "INSERT DATA { :call :saved true }"
PASSED, REFUSED, UNDECIDED = "passed", UpdateRefused.code, RefusalUndecided.code
OPERATORS = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
    "=": operator.eq,
    "!=": operator.ne,
}
NUMBER_TYPES = ["integer", "int", "unsignedByte", "long", "decimal", "float", "double"]
TIME_TYPES = ["date", "date", "dateTime", "dateTime", "dateTimeStamp", "time"]
# Each pattern matches if the comparison in place of TEST is true.
PATTERNS = [
    ":s :p ?o FILTER(TEST)",
    ":s :p ?o FILTER(!(!(TEST) && true))",
    ":s :p ?o BIND(TEST AS ?a) BIND(?a AS ?b) FILTER(?b)",
    ":s :p ?o OPTIONAL { :s :q ?absent } FILTER(?absent > 1 || TEST)",
    ":s :p ?o OPTIONAL { :s :q ?absent } FILTER(IF(BOUND(?absent), ?absent > 1, TEST))",
    "FILTER EXISTS { :s :p ?o FILTER(TEST) }",
    "FILTER NOT EXISTS { ?s :p [] FILTER NOT EXISTS { ?s :p ?o FILTER(TEST) } }",
    "OPTIONAL { :s :p ?o FILTER(TEST) } FILTER(BOUND(?o))",
    "{ SELECT (COUNT(*) AS ?n) { :s :p ?o FILTER(TEST) } } FILTER(?n > 0)",
    "{ SELECT (SUM(IF(TEST, 1, 0)) AS ?n) { :s :p ?o } } FILTER(?n > 0)",
    "SELECT ?o { :s :p ?o } GROUP BY ?o HAVING(TEST)",
]


def call(registry, data="", **values):
    store = embedded()
    store.apply_update(Update(f"{PREFIX} INSERT DATA {{ {data} }}"))
    try:
        store.apply_update(registry.bind("u", json.dumps(values), RUNNER))
    except (UpdateRefused, RefusalUndecided) as error:
        code = error.code
    else:
        return PASSED
    assert not store.evaluate(Query(f"{PREFIX} SELECT * {{ :call ?p ?o }}")).rows
    return code


def draw_value(rng, types):
    """Return a datatype, a text, and the number or the time that the text means."""
    datatype = rng.choice(types)
    if datatype in NUMBER_TYPES:
        number = rng.randrange(3)
        return datatype, str(number), number
    day = "2030-05-04" if datatype == "time" else f"2030-05-0{rng.choice('3445')}"
    time = rng.choice(["01:00:00", "10:00:00", "12:00:00", "22:30:00"])
    zone = rng.choice(["Z", "+02:00", "-11:30"] + [""] * (0 if datatype == "dateTimeStamp" else 3))
    text = {"date": day, "time": time}.get(datatype, f"{day}T{time}")
    return datatype, text + zone, datetime.fromisoformat(f"{day}T{time}{zone}")


def compare(left, symbol, right):
    """Return the result of a comparison, or None if it has none."""
    first, second = left[2], right[2]
    kinds = {"number" if each[0] in NUMBER_TYPES else each[0].removesuffix("Stamp") for each in (left, right)}
    if kinds == {"date"} or (kinds == {"date", "dateTime"} and first.date() != second.date()):
        return OPERATORS[symbol](first.date(), second.date())
    if len(kinds) > 1:
        return {"=": False, "!=": True}.get(symbol) if "number" in kinds else None
    if kinds != {"number"} and bool(first.tzinfo) != bool(second.tzinfo):
        first, second = (each.replace(tzinfo=each.tzinfo or UTC) for each in (first, second))
        if abs(first - second) <= timedelta(hours=14):
            return None
    return OPERATORS[symbol](first, second)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 20))])
def test_call_passes_only_if_the_comparison_is_false(define, seed):
    rng = random.Random(seed)
    for template in PATTERNS * 3:
        types = rng.choice([TIME_TYPES, TIME_TYPES, ["time"], NUMBER_TYPES + TIME_TYPES])
        values = {"?v": draw_value(rng, types), "?o": draw_value(rng, types)}
        left, right = rng.sample(list(values), 2)
        symbol = rng.choice(list(OPERATORS))
        pattern = template.replace("TEST", f"{left} {symbol} {right}")
        registry = define(SAVE, {"v": f"xsd:{values['?v'][0]}"}, {"why": pattern})
        outcome = call(registry, f':s :p "{values["?o"][1]}"^^xsd:{values["?o"][0]}', v=values["?v"][1])
        expected = {True: REFUSED, False: PASSED, None: UNDECIDED}[compare(values[left], symbol, values[right])]
        assert outcome == expected, (pattern, values)


@pytest.mark.parametrize(
    ("pattern", "data", "outcome"),
    [
        ("BIND(xsd:date(SUBSTR(STR(NOW()), 1, 10)) AS ?today) FILTER(?today < xsd:date(NOW()))", "", PASSED),
        ("BIND(xsd:date(SUBSTR(STR(NOW()), 1, 10)) AS ?today) FILTER(?today <= xsd:date(NOW()))", "", REFUSED),
        (":s :p ?o FILTER(NOW() > ?o)", ':s :p "2020-01-01"^^xsd:date', REFUSED),
        (":s :p ?o FILTER(NOW() > ?o)", ':s :p "2999-01-01"^^xsd:date', PASSED),
        (":s :p ?o FILTER(?o > 1)", ':s :p "5"', UNDECIDED),
        (":s :p ?max OPTIONAL { :s :q ?min } FILTER(!(3 <= ?max && 3 >= ?min))", ':s :p "5"', UNDECIDED),
        (":s :p ?o FILTER(?o > 1)", ':s :p "NaN"^^xsd:double', UNDECIDED),
        (":s :p ?o FILTER(?o > 1)", ':s :p "5", 5', REFUSED),
        (":s :p ?o FILTER(?o > 1) FILTER(ISNUMERIC(?o))", ':s :p "5"', PASSED),
        (":s :p ?o FILTER(COALESCE(?o > 1, false))", ':s :p "5"', PASSED),
        (":s :p ?o BIND(?o * 5 AS ?n) FILTER(?n > 1)", f":s :p {2**62}", UNDECIDED),
        (":s :p ?o BIND(?o * 5 AS ?n) FILTER(?n = 1)", f":s :p {2**62}", UNDECIDED),
        (":s :p ?o BIND(xsd:integer(?o) AS ?n) FILTER(BOUND(?n))", ':s :p "a"', PASSED),
        (":s :p ?a ; :q ?b FILTER(?a = ?b)", ":s :p :a, [] ; :q :b, 1, true", PASSED),
        (":s :p ?a ; :q ?b FILTER(?a = ?b)", ":s :p :a ; :q :a", REFUSED),
        (":s :p ?o FILTER(IF(EXISTS { _:b :p 0 }, ?o > 1, true))", ":s :p 0", PASSED),
        ("{ SELECT (SUM(?o) AS ?n) { :s :p ?o } } FILTER(COALESCE(?n, 0) > 9)", ':s :p 1, "50"', UNDECIDED),
        (":s :p ?o FILTER(?o > 1) FILTER NOT EXISTS { :s :p ?x FILTER(?x > 9) }", ':s :p "5"', UNDECIDED),
        ("FILTER NOT EXISTS { :s :p ?o FILTER(?o > 1) }", ':s :p "5"', REFUSED),
        ("OPTIONAL { :s :p ?o } BIND(?o + 1 AS ?n) FILTER(?n > 1 || !(?o < 1) || 1 > 2)", "", PASSED),
        ('OPTIONAL { :s :p ?o } FILTER(COALESCE(?o, 1) > "5")', "", UNDECIDED),
        ("{ SELECT (MAX(?o) AS ?n) { :s :p ?o } } FILTER(?n > 1)", "", PASSED),
        ("SELECT ?s { ?s :p ?o } GROUP BY ?s HAVING(SUM(?o) > 9)", ':s :p 1, "50"', UNDECIDED),
    ],
)
def test_only_a_failure_on_which_the_match_depends_stops_the_call(define, pattern, data, outcome):
    assert call(define(SAVE, refuse={"why": pattern}), data) == outcome


def test_absent_optional_value_passes(define):
    pattern = "OPTIONAL { VALUES ?day { ?v } } :s :p ?o FILTER(?day < ?o)"
    registry = define(SAVE, {"v": "xsd:date?"}, {"why": pattern})
    assert [call(registry, ":s :p 1", v=value) for value in (None, "2030-01-01")] == [PASSED, UNDECIDED]


def test_caller_learns_the_rule_but_no_stored_value(define):
    store = embedded()
    store.apply_update(Update(f'{PREFIX} INSERT DATA {{ :s :p "secret" }}'))
    update = define(SAVE, refuse={"Too large": ":s :p ?o FILTER(?o > 1)"}).bind("u", "{}", RUNNER)
    with pytest.raises(RefusalUndecided, match="Too large") as caught:
        store.apply_update(update)
    assert "secret" not in caught.value.description
    raise_redacted_if_sensitive(caught.value, update)


@pytest.mark.slow
@pytest.mark.parametrize(
    "condition",
    [
        "IF(" * 30 + "?a" + " = ?a, ?a, ?a)" * 30 + " > ?b",
        " || ".join(f"?a > ?b + {number}e0" for number in range(80)),
    ],
    ids=["nested", "long"],
)
def test_rule_that_is_too_complex_to_rewrite_is_refused(define, condition):
    with pytest.raises(ConfigError, match="Too large"):
        define(SAVE, refuse={"Too large": f":s :p ?a ; :q ?b FILTER({condition})"})


@pytest.mark.slow
@pytest.mark.parametrize("count", [5, 70, 30, 40, 45, 50, 55, 60])
def test_rule_is_either_refused_or_stops_a_call_whose_comparison_fails(define, count):
    condition = " && ".join(f"?a > ?v + {number}" for number in range(count))
    try:
        registry = define(SAVE, {"v": "xsd:integer"}, {"why": f":s :p ?a FILTER({condition})"})
    except ConfigError:
        assert count > 30
    else:
        assert call(registry, ':s :p "text"', v=1) == UNDECIDED


@pytest.mark.parametrize(
    ("pattern", "is_refused"),
    [
        (":s :q ?b OPTIONAL { :s :p ?a FILTER(?a >= 1) } FILTER(!BOUND(?a) && ?b > 1)", True),
        (":s :q ?b OPTIONAL { :s :p ?a FILTER(?a >= 1) } FILTER(!(BOUND(?a) || ?b <= 1))", True),
        (":s :q ?b OPTIONAL { :s :p ?a FILTER(?a >= 1) } FILTER(BOUND(?a))", False),
        (":s :q ?b OPTIONAL { :s :p ?a } FILTER(!BOUND(?a) || ?a > 1)", False),
        (":s :q ?b OPTIONAL { :s :p ?a FILTER(?a != :x) } FILTER(!BOUND(?a))", False),
        (":s :q ?b FILTER NOT EXISTS { :s :p ?a FILTER(?a >= 1) } FILTER(?b > 1)", False),
    ],
)
def test_comparison_that_bound_negates_is_refused(define, pattern, is_refused):
    with pytest.raises(ConfigError, match=r"updates\.u\.refuse") if is_refused else nullcontext():
        assert not define(SAVE, refuse={"why": pattern}).by_name["u"].warnings
