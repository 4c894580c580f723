import threading

import pytest

from triplewire.clients.streams.filters import any_of, build_filters, event_quads, make_triple_pattern_filter
from triplewire.clients.streams.new_items import new_item

TURTLE = b'@prefix ex: <http://example.org/> . ex:s a ex:Sensor ; ex:value 3 ; ex:same ex:s ; ex:name "n"@en .'


def turtle(body=TURTLE, source="s", syntax="text/turtle", **fields):
    return new_item(source, syntax, body, **fields)


def passing(item, *given):
    return all(passes(item) for passes in build_filters(given))


@pytest.mark.parametrize(
    ("name", "value", "passes"),
    [
        ("source", "s", True),
        ("source", "t", False),
        ("ask", "ASK { ?s ?p ?v FILTER(1 / ?v * 0.3 = 0.1) }", True),
        ("application", "a", True),
        ("application", "", False),
        ("event-type", "T", True),
        ("event-type", "t", False),
        ("vocabulary", "http://example.org/", True),
        ("vocabulary", "http://www.w3.org/2001/XMLSchema#int", True),
        ("vocabulary", "http://example.com/", False),
        ("triple", "* * *", True),
        ("triple", "?s ?p ?s", True),
        ("triple", "?s <http://example.org/value> ?s", False),
        ("triple", "* a <http://example.org/Sensor>", True),
        ("triple", '* <http://example.org/name> "n"@en', True),
        ("triple", '* <http://example.org/name> "n"', False),
        ("triple", "<http://example.org/s> * 3", True),
        ("ask", "ASK { ?s <http://example.org/value> ?v FILTER(?v > 2) }", True),
        ("ask", "ASK { ?s <http://example.org/value> ?v FILTER(?v > 3) }", False),
    ],
)
def test_header_vocabulary_triple_and_ask_filters_pass_only_matching_events(name, value, passes):
    assert passing(turtle(event_type="T", application_id="a"), (name, value)) is passes


def test_filters_of_the_same_kind_are_combined_with_or_and_different_kinds_with_and():
    item = turtle(event_type="T")

    assert passing(item, ("source", "x"), ("source", "s"))
    assert passing(item, ("triple", "* * 7"), ("triple", "* * 3"))
    assert passing(item, ("ask", "ASK { <x:> ?p ?o }"), ("ask", "ASK {}"))
    assert passing(item, ("source", "s"), ("event-type", "T"))
    assert not passing(item, ("source", "s"), ("event-type", "U"))
    assert passing(item)


@pytest.mark.parametrize(
    "item",
    [
        turtle(b"no turtle"),
        turtle(syntax="text/plain"),
        turtle(b"[" * 5000 + b"]" * 5000, syntax="application/ld+json"),
        turtle(b""),
    ],
)
def test_event_without_valid_rdf_fails_all_rdf_filters(item):
    for delivered in (("vocabulary", "http"), ("triple", "* * *"), ("ask", "ASK {}")):
        assert not passing(item, delivered)


@pytest.mark.parametrize(
    ("syntax", "body"),
    [
        ("application/n-triples", b"<http://e/s> <http://e/p> <http://e/o> ."),
        ("text/n3", b"<http://e/s> <http://e/p> <http://e/o> ."),
        ("text/turtle; charset=utf-8", b"<http://e/s> <http://e/p> <http://e/o> ."),
        ("application/ld+json", b'{"@id": "http://e/s", "http://e/p": {"@id": "http://e/o"}}'),
        ("application/n-quads", b"<http://e/s> <http://e/p> <http://e/o> <http://e/g> ."),
    ],
)
def test_rdf_filters_pass_matching_events_in_every_rdf_syntax(syntax, body):
    item = turtle(body, syntax=syntax)

    assert passing(item, ("triple", "<http://e/s> <http://e/p> <http://e/o>"), ("vocabulary", "http://e/"))
    assert passing(item, ("ask", "ASK { <http://e/s> ?p ?o }"))


@pytest.mark.parametrize(
    ("name", "value", "why"),
    [
        ("sources", "s", "source, application"),
        ("triple", "a b", "not a triple pattern"),
        ("triple", "* * * } SELECT * {", "not a triple pattern"),
        ("ask", "ASK {", "not SPARQL"),
        ("ask", "SELECT * {}", "must be an ASK"),
    ],
)
def test_invalid_filter_is_rejected_when_built(name, value, why):
    with pytest.raises(ValueError, match=why):
        build_filters([(name, value)])


def test_custom_filter_can_remember_earlier_events_to_pass_only_the_first_per_source():
    known = set()

    def first(item):
        new = item.source_id not in known
        known.add(item.source_id)
        return new

    passes = any_of(lambda _: False, first)
    assert [passes(turtle(source=source)) for source in "aab"] == [True, False, True]


def test_body_is_parsed_once_for_all_filters():
    item = turtle()
    assert event_quads(item) is event_quads(item)
    assert len(event_quads(turtle(b""))) == 0
    assert len(event_quads(item)) == 4


def test_triple_pattern_filter_gives_the_same_result_on_concurrent_threads():
    item, results = turtle(), []
    passes = make_triple_pattern_filter("* * 3")
    threads = [threading.Thread(target=lambda: results.append(passes(item))) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert results == [True] * 4
