"""In a comparison with NOW(), a date counts as the start of its day, and a value without a zone as UTC."""

from __future__ import annotations

import pytest
from pyoxigraph import Literal, NamedNode
from support.automation import AutomatedBroker, triggers
from support.clocked import SECOND, START, ManualClockCore

from triplewire.broker.sparql.workarounds.now_comparisons import INSTANT_FUNCTION, convert_to_instant
from triplewire.broker.values.namespaces import XSD
from triplewire.spu.row_queries import RowQuery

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
    names = ["date", "dateTime", "gYear", "time", "duration", "string"]
    terms = [Literal(text, datatype=NamedNode(XSD + name)) for text in texts for name in names]
    query = RowQuery(f"SELECT ?term ({INSTANT_FUNCTION}(?term) AS ?instant) {{}}", ["term"])
    for term, instant in query.evaluate((term,) for term in [*terms, NamedNode("urn:x")]):
        assert convert_to_instant(term) == instant
