"""In a comparison with NOW(), a date counts as the start of its day, and a value without a zone as UTC."""

from __future__ import annotations

import pytest
from pyoxigraph import Literal, NamedNode
from support.automation import AutomatedBroker, triggers
from support.clocked import SECOND, START, ManualClockCore

from triplewire.broker.sparql.expressions.rows import RowEvaluator
from triplewire.broker.sparql.workarounds.now_comparisons import INSTANT_FUNCTION, convert_to_instant
from triplewire.broker.values.namespaces import XSD

MIDNIGHT = START + 16 * 3600 * SECOND  # 2027-01-16T00:00:00Z
SPELLINGS_OF_MIDNIGHT = [
    '"2027-01-16"^^xsd:date',
    '"2027-01-16Z"^^xsd:date',
    '"2027-01-16T00:00:00"^^xsd:dateTime',
    '"2027-01-16T01:00:00+01:00"^^xsd:dateTimeStamp',
]
DATA = " ".join(
    f':s{index} :due {text} ; :grace "PT6H"^^xsd:duration .' for index, text in enumerate(SPELLINGS_OF_MIDNIGHT)
)
DATA += ' :text :due "2020-01-01T00:00:00Z" ; :grace "PT6H"^^xsd:duration .'
SIX_HOURS = '"PT6H"^^xsd:duration'


@pytest.mark.parametrize("is_stored_first", [False, True])
@pytest.mark.parametrize(
    ("condition", "hours"),
    [
        ("FILTER(?due <= NOW())", 0),
        ("FILTER(!(NOW() < ?due))", 0),
        (f"FILTER(?due + {SIX_HOURS} <= NOW())", 6),
        (f"FILTER(?due <= NOW() + {SIX_HOURS})", -6),
        (f"FILTER(NOW() - ?due >= {SIX_HOURS})", 6),
        ("FILTER(?due + ?grace <= NOW())", 6),
        ("FILTER(NOW() - ?due >= ?grace)", 6),
        ("FILTER(COALESCE(?none, ?due) <= NOW())", 0),
        ('FILTER(?due <= ADJUST(NOW(), "Europe/Rome"))', 0),
        ("BIND(NOW() AS ?now) BIND(?now - ?grace AS ?limit) FILTER(?due <= ?limit)", 6),
        (f"BIND(NOW() - ?due AS ?age) FILTER(?age >= {SIX_HOURS})", 6),
        ("FILTER(?due = xsd:date(NOW()))", 0),
        ("BIND(xsd:date(NOW()) AS ?today) FILTER(?due IN (?today))", 0),
        (f"{{ SELECT ?s {{ ?s :due ?t }} GROUP BY ?s HAVING(MAX(?t) + {SIX_HOURS} <= NOW()) }}", 6),
    ],
)
def test_results_change_at_the_moment(condition, hours, is_stored_first):
    clocked = ManualClockCore(every_s=10**6)
    if is_stored_first:
        clocked.update(f"INSERT DATA {{ {DATA} }}")
    subscription = clocked.subscribe(f"SELECT ?s {{ ?s :due ?due ; :grace ?grace {condition} }}")
    clocked.update(f"INSERT DATA {{ {DATA} }}")
    for delay_ns, count in ((-1, 0), (0, len(SPELLINGS_OF_MIDNIGHT))):
        clocked.pass_to(MIDNIGHT + hours * 3600 * SECOND + delay_ns)
        assert len(subscription.bag) == count
        assert subscription.bag == clocked.fresh(subscription.query)


def follow(pattern, data, every_s=10**6):
    """Subscribe to `?v`, and return a function that gives its values at an hour, as a query has them too."""
    clocked = ManualClockCore(every_s=every_s)
    subscription = clocked.subscribe(f"SELECT ?v {{ {pattern} }}")
    clocked.update(f"INSERT DATA {{ {data} }}")

    def read_values(hours):
        clocked.pass_to(MIDNIGHT + hours * 3600 * SECOND)
        assert subscription.bag == clocked.fresh(subscription.query)
        return sorted(term.value for (term,) in subscription.bag.elements() if term is not None)

    return read_values


@pytest.mark.parametrize(
    ("zone", "offset", "hours"), [("Europe/Rome", "+01:00", -1), ("America/New_York", "-05:00", 5)]
)
@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        ("FILTER(?d < TODAY)", [0, 0, 1]),
        ("FILTER(?d = TODAY)", [0, 1, 0]),
        ("FILTER(TODAY < ?d)", [1, 0, 0]),
        ("BIND(TODAY AS ?today) FILTER(?d IN (?today))", [0, 1, 0]),
        ("FILTER(?grace + TODAY = ?d)", [1, 0, 0]),
        ("FILTER(?d + ?grace = TODAY)", [0, 0, 1]),
    ],
)
def test_a_value_without_a_zone_is_local_beside_a_local_date(zone, offset, hours, condition, expected):
    values = ['"2027-01-16"^^xsd:date', f'"2027-01-16{offset}"^^xsd:date', '"2027-01-16T00:00:00"^^xsd:dateTime']
    values.append(f'"2027-01-16T00:00:00{offset}"^^xsd:dateTime')
    condition = condition.replace("TODAY", f'xsd:date(ADJUST(NOW(), "{zone}"))')
    data = f':s :due {", ".join(values)} ; :grace "P1D"^^xsd:duration'
    read_values = follow(f"?v :due ?d ; :grace ?grace {condition}", data)
    assert [len(read_values(hours + delay)) / len(values) for delay in (-1, 0, 24)] == expected


@pytest.mark.parametrize("pattern", ["?s :due ?v", 'VALUES ?v { "2027-01-16"^^xsd:date }'])
def test_a_variable_of_now_can_also_be_bound_to_a_date(pattern):
    union = f"{{ BIND(NOW() AS ?v) }} UNION {{ {pattern} }} FILTER(?v < NOW())"
    read_values = follow(union, ':s :due "2027-01-16"^^xsd:date', every_s=10)
    assert read_values(-1) == []
    assert read_values(1) == ["2027-01-16"]


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("xsd:date(NOW()) - ?d", "P2D"),
        ("?d - xsd:date(NOW())", "-P2D"),
        ("xsd:date(NOW()) - ?time", "PT12H"),
        ('xsd:date(ADJUST(NOW(), "Europe/Rome")) - ?d', "P2D"),
        ('xsd:date(ADJUST(NOW(), "Europe/Rome")) - ?time', "PT11H"),
        ("(xsd:date(NOW()) - ?d) + ?grace", "P3D"),
        ("?grace + xsd:date(NOW()) - ?d", "P3D"),
        ('(xsd:date(NOW()) - ?d) / "P1D"^^xsd:duration', "2"),
        ("COALESCE(?done, NOW()) - ?d", "P2DT6H"),
        ("COALESCE(?time, NOW()) - ?d", "P1DT12H"),
        ("xsd:date(NOW()) - ?grace", "2027-01-15Z"),
        ("xsd:date(NOW()) + ?grace", "2027-01-17Z"),
    ],
)
def test_a_difference_with_now_has_a_value_outside_a_comparison(expression, expected):
    data = ':s :due "2027-01-14"^^xsd:date ; :at "2027-01-15T12:00:00Z"^^xsd:dateTime ; :grace "P1D"^^xsd:duration'
    read_values = follow(f"?s :due ?d ; :at ?time ; :grace ?grace BIND({expression} AS ?v)", data, every_s=10)
    assert read_values(6) == [expected]


NEW_YEAR_H = 350 * 24  # from MIDNIGHT to 2028-01-01T00:00:00Z


@pytest.mark.parametrize("is_stored_first", [False, True])
@pytest.mark.parametrize("condition", ["?due <= NOW()", "?due + ?grace <= NOW() + ?grace", "NOW() - ?due >= ?grace"])
def test_a_year_or_a_month_counts_as_its_start(condition, is_stored_first):
    values = "'2028'^^xsd:gYear, '2028Z'^^xsd:gYear, '2028-01'^^xsd:gYearMonth, '2028-01-05:00'^^xsd:gYearMonth"
    update = f"INSERT DATA {{ :s :due {values}, '2028', 2028 ; :grace 'PT0S'^^xsd:dayTimeDuration }}"
    clocked = ManualClockCore(every_s=10**9)
    if is_stored_first:
        clocked.update(update)
    subscription = clocked.subscribe(f"SELECT ?due {{ ?s :due ?due ; :grace ?grace FILTER({condition}) }}")
    clocked.update(update)
    for hours, delay_ns, count in ((0, -1, 0), (0, 0, 3), (5, -1, 3), (5, 0, 4)):
        clocked.pass_to(MIDNIGHT + (NEW_YEAR_H + hours) * 3600 * SECOND + delay_ns)
        assert len(subscription.bag) == count
        assert subscription.bag == clocked.fresh(subscription.query)


@pytest.mark.parametrize(("now", "hours"), [("NOW()", 0), ("ADJUST(NOW(), 'Europe/Rome')", -1)])
@pytest.mark.parametrize(
    ("datatype", "text"),
    [("gYear", "2028"), ("gYearMonth", "2028-01"), ("gMonth", "--01"), ("gMonthDay", "--01-01"), ("gDay", "---01")],
)
def test_a_part_of_now_equals_a_value_without_a_zone_from_its_start(datatype, text, now, hours):
    read_values = follow(f"?s :at ?v FILTER(xsd:{datatype}({now}) = ?v)", f":s :at '{text}'^^xsd:{datatype}", 10**9)
    assert read_values(NEW_YEAR_H + hours - 1) == []
    assert read_values(NEW_YEAR_H + hours) == [text]


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("?opens <= xsd:time(NOW()) && xsd:time(NOW()) < ?closes", "true"),
        ("xsd:time(NOW()) < '13:00:00'^^xsd:time", "true"),
        ("xsd:gYear(NOW()) = '2027'^^xsd:gYear", "true"),
        ("xsd:gMonthDay(NOW()) < '--01-17'^^xsd:gMonthDay", "true"),
        ("?closes - xsd:time(NOW())", "PT7H"),
        ("?closes - xsd:time(ADJUST(NOW(), 'Europe/Rome'))", "PT6H"),
    ],
)
def test_a_part_of_now_has_a_value_beside_one_without_a_zone(expression, expected):
    data = ":shop :opens '01:00:00'^^xsd:time ; :closes '09:00:00'^^xsd:time"
    assert follow(f"?s :opens ?opens ; :closes ?closes BIND({expression} AS ?v)", data, every_s=10)(2) == [expected]


def test_an_update_finds_an_old_date():
    with AutomatedBroker() as broker:
        broker.update('INSERT DATA { :a :due "2020-01-01"^^xsd:date . :b :due "2999-01-01"^^xsd:date }')
        broker.update("DELETE { ?s :due ?due } WHERE { ?s :due ?due FILTER(?due < NOW()) }")
        assert broker.select("SELECT ?s { ?s :due ?due }") == ["b"]


def test_a_trigger_runs_when_the_day_begins():
    update = "INSERT { ?s :late ?age } WHERE { ?s :due ?due FILTER(?due <= NOW()) BIND(NOW() - ?due AS ?age) }"
    with AutomatedBroker(triggers=triggers(overdue=update)) as broker:
        broker.update('INSERT DATA { :a :due "2027-01-15"^^xsd:date . :b :due "2027-01-16"^^xsd:date }')
        broker.advance(16 * 3600 - 1)
        assert broker.select("SELECT ?s ?age { ?s :late ?age }") == ["a PT8H"]
        broker.advance(1)
        assert broker.select("SELECT ?s ?age { ?s :late ?age }") == ["a PT8H", "b PT0S"]


def test_a_date_that_is_not_compared_stays_a_date():
    with AutomatedBroker() as broker:
        query = 'SELECT (DATATYPE(xsd:date(NOW()) - "P1D"^^xsd:duration) = xsd:date AS ?is_date) {}'
        assert broker.select(query) == ["true"]


def test_python_converts_as_the_translation_does():
    texts = ["2027-01-16", "2027-01-16-05:00", "-0044-03-15", "12027-01-16Z", "2027-02-30", "2027", "10:00:00", "PT1H"]
    texts += ["2027-01-16T10:00:00", "2027-01-16T10:00:00.5", "2027-01-16T10:00:00+02:00"]
    texts += ["2027-05:00", "2027-05", "-0044Z", "10:00:00-05:00", "--01-16", "--01", "--01-05:00", "---16"]
    names = ["date", "dateTime", "gYear", "gYearMonth", "gMonthDay", "gMonth", "gDay", "time", "duration", "string"]
    terms = [Literal(text, datatype=NamedNode(XSD + name)) for text in texts for name in names]
    terms.append(NamedNode("urn:x"))
    evaluator = RowEvaluator(f"BIND({INSTANT_FUNCTION}(?term) AS ?instant)", ["term"], ["instant"])
    assert evaluator.evaluate([(term,) for term in terms]) == [(convert_to_instant(term),) for term in terms]
