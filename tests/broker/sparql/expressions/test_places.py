"""An expression has the value that the store gives it in a query, wherever it is written."""

from __future__ import annotations

import re
from collections import defaultdict
from itertools import cycle, islice
from random import Random

import pytest
from pyoxigraph import Literal, NamedNode, RdfFormat, Triple, serialize
from support.automation import triggers
from support.clocked import PROLOGUE
from support.examples import examples
from support.operands import NUMBERS, OTHERS, TERMS, TIMES
from support.stepped import item
from support.stores import EX, create_small_query_evaluator
from support.validation import ValidatingBroker

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import MalformedRequest
from triplewire.broker.model import Query
from triplewire.broker.sparql.expressions.table import FUNCTIONS
from triplewire.clients.streams.filters import make_ask_query_filter
from triplewire.gates.stream.filters.ask_filter import parse_ask_filter
from triplewire.gates.stream.filters.parsed_event import ParsedEvent

TEXTS = ["'a'", "'Hôtel 7'", "'urn:a'", "'a/../b'", "'12'", "'Europe/Rome'", "'en'", "'a'@en", ":a", "''"]
ORDINARY_NUMBERS = ["7", "-2", "21.5", "0.25", "1.8e0", "'7'^^xsd:int", "89014103211118510720"]
# For each kind of operands, its terms and the calls that take it. `#` is an operand, and `@` one of any kind.
FAMILIES = [
    (
        [*NUMBERS, *ORDINARY_NUMBERS * 5],
        """(# + #); (# - #); (# * #); (# / #); (# * # / #); (# - # + #); -(#); ABS(#); ROUND(#); CEIL(#); FLOOR(#);
        xsd:decimal(#); xsd:integer(#); xsd:int(#); xsd:double(#); xsd:float(#)""",
    ),
    (
        TIMES,
        """(# + #); (# - #); (# + 'PT90M'^^xsd:duration); (# * 2); ADJUST(#, 'Europe/Rome'); ADJUST(#, @); YEAR(#);
        MONTH(#); DAY(#); HOURS(#); MINUTES(#); SECONDS(#); TZ(#); TIMEZONE(#); xsd:date(#); xsd:time(#);
        xsd:dateTime(#); xsd:gYear(#)""",
    ),
    (
        [*OTHERS, *TEXTS * 3],
        """CONCAT(#, #); ('x' + #); IRI(#); ENCODE_FOR_URI(#); STRLEN(#); UCASE(#); SUBSTR(#, 2); STRAFTER(#, #);
        CONTAINS(#, #); REGEX(#, '^\\\\w'); REPLACE(#, 'a', '$0$0'); LANG(#); STRLANG(#, 'en'); STRDT(#, xsd:int);
        MD5(#); OBJECT(#); TRIPLE(:a, :p, @)""",
    ),
]
CALLS_OF_ANY_KIND = """STR(#); DATATYPE(#); COALESCE(#, @); IF(@, #, #); IF(# < #, #, @); (# = #); (# != @); (# <= #);
    (# > #); sameTerm(#, #); (# IN (#, @)); (# NOT IN (#)); !(#); (# < # || @); (# = # && # >= #); isNumeric(#);
    isLiteral(#); BOUND(?b); xsd:string(#); xsd:boolean(#)"""
ADDED_CALLS = [
    f"{function.name}({', '.join('#' * arity)})"
    for function in FUNCTIONS.values()
    if function.implementation
    for arity in function.arities
]
PLAIN_CALLS_PER_SEED = 4
OPERANDS = "?s :a ?a OPTIONAL { ?s :b ?b }"
OPERANDS_IN_RULE = "?s :a ?a { ?s :b ?b } UNION { ?s :lacks :b }"


def draw_expression(rng, terms, calls, depth):
    if not depth:
        constants = [term for term in terms if term and not term.startswith(("_:", "<<"))]
        return rng.choice(["?a", "?a", "?b", "?b", f"({rng.choice(constants)})"])
    call = rng.choice(rng.choices([calls.split(";"), CALLS_OF_ANY_KIND.split(";"), ADDED_CALLS], [6, 4, 1])[0])
    name, bracket, arguments = call.strip().partition("(")
    parts = [
        draw_expression(rng, terms if character == "#" else TERMS, calls, rng.randrange(depth))
        if character in "#@"
        else character
        for character in arguments
    ]
    return "".join([name, bracket, *parts])


def start_broker(directory, expressions):
    """Start a broker with a rule, two triggers and a shape for each expression."""
    rules, updates, shapes = [], {}, []
    for at, expression in enumerate(expressions):
        rules.append(f"CONSTRUCT {{ ?s :rule{at} ?v }} WHERE {{ {OPERANDS_IN_RULE} BIND({expression} AS ?v) }}")
        # A trigger subscribes to an ordinary BIND, but evaluates one with RAND() only when it runs.
        for name, value in ((f"trigger{at}", expression), (f"run{at}", f"IF(RAND() < 2, {expression}, 0)")):
            updates[name] = f"INSERT {{ ?s :{name} ?v }} WHERE {{ {OPERANDS} BIND({value} AS ?v) }}"
        where = f"{OPERANDS.replace('?s', '$this')} BIND({expression} AS ?value) FILTER(BOUND(?value))"
        select = Literal(f"{PROLOGUE} SELECT $this ?value {{ {where} }}")
        shapes.append(f":shape{at} sh:targetSubjectsOf :a ; sh:severity sh:Info ; sh:sparql [ sh:select {select} ] .")
    (directory / "rules.rq").write_text("\n".join(rules))
    inference = {"rules": [str(directory / "rules.rq")]}
    return ValidatingBroker(directory, "\n".join(shapes), inference=inference, triggers=triggers(**updates))


def read_values(broker, where):
    with broker.store.store_lock:
        rows = broker.fresh(Query(f"{PROLOGUE} PREFIX sh: <http://www.w3.org/ns/shacl#> SELECT ?s ?v {{ {where} }}"))
    return to_values(rows.elements())


def to_values(rows):
    values = defaultdict(set)
    for subject, value in rows:
        if value is not None:
            values[subject].add(value)
    return dict(values)


def list_values_by_place(broker, at, expression, subjects, subscription):
    """Return the values of an expression for each subject, by the place in which it is written."""
    where = f"{OPERANDS} BIND({expression} AS ?v)"
    broker.update(f"INSERT {{ ?s :update{at} ?v }} WHERE {{ {where} }}")
    small_queries, small_rows = create_small_query_evaluator(broker.store), []
    for subject in subjects:  # these take the fast paths if they can
        restricted = f"VALUES ?s {{ {subject} }} {where}"
        broker.update(f"INSERT {{ ?s :prepared{at} ?v }} WHERE {{ {restricted} }}")
        query = Query(f"{PROLOGUE} SELECT ?s ?v {{ {restricted} }}")
        results = small_queries.try_evaluate(query)
        with broker.store.store_lock:
            small_rows += (broker.store.evaluate(query) if results is None else results).rows
    writers = ("update", "prepared", "rule", "trigger", "run")
    report = f"GRAPH <urn:triplewire:report> {{ [] sh:sourceShape :shape{at} ; sh:focusNode ?s ; sh:value ?v }}"
    return {
        **{place: read_values(broker, f"?s :{place}{at} ?v") for place in writers},
        "small query": to_values(small_rows),
        "subscription": to_values(subscription.bag.elements()),
        "shape": read_values(broker, report),
    }


def check_filters(broker, expression, subjects, expected):
    """Check that the filters of the server and of a client pass just the event that has the expected value."""
    # Oxigraph's sameTerm tells a NaN from one with the other sign, although both are written alike.
    is_same = f"sameTerm({expression}, ?v) || ?v != ?v && STR({expression}) = 'NaN'"
    test = f"IF(BOUND(?v), {is_same}, COALESCE(isIRI({expression}), 'fails') = 'fails')"
    ask = f"{PROLOGUE} ASK {{ {OPERANDS} OPTIONAL {{ ?s :v ?v }} FILTER({test}) }}"
    filters = [make_ask_query_filter(ask)]
    if any(name in expression for name in ("CONCAT", "REPLACE", "ENCODE_FOR_URI", "TRIPLE")):
        with pytest.raises(MalformedRequest):
            parse_ask_filter(ask, LimitsConfig())
    else:
        server_filter = parse_ask_filter(ask, LimitsConfig())
        filters.append(lambda event: server_filter.accepts_event(ParsedEvent(event)))
    for subject in subjects:
        operands = [triple for triple in broker.read_graph() if triple.subject == subject]
        operands = [triple for triple in operands if triple.predicate.value in {f"{EX}a", f"{EX}b"}]
        for values, passes in ((expected.get(subject, ()), True), ([Literal("wrong")], False)):
            triples = [*operands, *(Triple(subject, NamedNode(f"{EX}v"), value) for value in values)]
            event = item("e", serialize(triples, format=RdfFormat.N_TRIPLES))
            assert [accepts(event) for accepts in filters] == [passes] * len(filters), (expression, triples)


def check_all_places(directory, expressions, rows):
    """Compare all places with a query, and return the query's values for each expression."""
    subjects = [NamedNode(f"{EX}s{number}") for number in range(len(rows))]
    triples = [f"{s} :a {a} ; {f':b {b}' if b else ':lacks :b'} ." for s, (a, b) in zip(subjects, rows, strict=True)]
    results = []
    with start_broker(directory, expressions) as broker:
        clauses = [f"{OPERANDS} BIND({expression} AS ?v)" for expression in expressions]
        subscriptions = [broker.subscribe(f"SELECT ?s ?v {{ {where} }}") for where in clauses]
        broker.update(f"INSERT DATA {{ {' '.join(triples)} }}")
        broker.settle()
        for at, expression in enumerate(expressions):
            expected = read_values(broker, clauses[at])
            for place, values in list_values_by_place(broker, at, expression, subjects, subscriptions[at]).items():
                for subject, row in zip(subjects, rows, strict=True):
                    assert values.get(subject) == expected.get(subject), (place, expression, row)
            if "IRI(" not in expression:  # a stream has no base IRI
                check_filters(broker, expression, subjects, expected)
            results.append([value for subject in subjects for value in expected.get(subject, ())])
    return results


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(examples(60)))
@pytest.mark.hypothesis
def test_random_expressions_have_the_same_values_in_all_places(seed, tmp_path):
    rng = Random(seed)
    terms, calls = FAMILIES[seed % len(FAMILIES)]
    expressions = [draw_expression(rng, terms, calls, rng.randint(1, 3)) for _ in range(5)]
    # Nested calls often fail, or leave Python. So the seeds also take turns at the plain calls.
    first = seed // len(FAMILIES) * PLAIN_CALLS_PER_SEED
    plain_calls = islice(cycle(calls.split(";")), first, first + PLAIN_CALLS_PER_SEED)
    expressions += [re.sub("[#@]", "?b", call.strip().replace("#", "?a", 1)) for call in plain_calls]
    pools = [terms] * 18 + [TERMS] * 4
    rows = [(rng.choice(list(filter(None, pool))), rng.choice([*pool, None])) for pool in pools]
    assert any(check_all_places(tmp_path, expressions, rows))


@pytest.mark.parametrize(
    ("expression", "operand", "expected"),
    [
        ("COALESCE(?a, ?b)", "'7'^^xsd:int", '"7"^^<http://www.w3.org/2001/XMLSchema#int>'),
        ("?a - 1", "89014103211118510720", '"89014103211118510719"^^<http://www.w3.org/2001/XMLSchema#decimal>'),
        ("?a * 1.8 + 32", "21.5", '"70.7"^^<http://www.w3.org/2001/XMLSchema#decimal>'),
        ("HOURS(ADJUST(?a, 'Europe/Rome'))", "'2026-07-01T10:00:00Z'^^xsd:dateTime", str(Literal(12))),
        ("<urn:triplewire:weekday>(?a)", "'2026-07-01T10:00:00Z'^^xsd:dateTimeStamp", str(Literal(3))),
    ],
)
def test_expression_has_the_right_value_in_all_places(expression, operand, expected, tmp_path):
    ((value,),) = check_all_places(tmp_path, [expression], [(operand, None)])
    assert str(value) == expected
