"""A feed of present state is planned by what has changed, with the result of running `before` and all elements."""

from __future__ import annotations

import json
import random
from datetime import UTC, datetime
from unittest import mock

import pytest
from support.automation import AutomatedBroker
from support.stores import EX

from triplewire.broker.config import Config, SparqlConfig
from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.model import Elements
from triplewire.broker.replication.write_format import decode_write, encode_write
from triplewire.broker.store.planning import UpdatePlanning
from triplewire.broker.update.combined import build_element_update
from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter
from triplewire.gates.connectors.message import InputMessage

CALL = "?call :trip ?trip ; :sequence ?n"
UPDATES = [
    f"INSERT {{ GRAPH :live {{ ?call :delay ?delay ; a :Live . ?trip a :Running }} }} WHERE {{ {CALL} }}",
    f"INSERT {{ GRAPH :live {{ ?call :expected ?e }} }} WHERE {{ {CALL} ; :planned ?p BIND(?p * 60 + ?delay AS ?e) }}",
    "WITH :live INSERT { ?trip :late ?delay, ?n } WHERE { FILTER NOT EXISTS { GRAPH :closed { ?trip ?any [] } } } ; "
    "INSERT DATA { GRAPH :live { ?trip a :Running } }",
]


def create_converter(update=UPDATES[0], before="CLEAR SILENT GRAPH :live"):
    config = InputConfig(
        url="http://127.0.0.1/trips",
        each="$.trips[*].calls[*]",
        before=before,
        update=update,
        bindings={"trip": "$parent.id"},
        types={"trip": f"{EX}{{}}", "n": "xsd:integer", "delay": "xsd:integer?"},
    )
    return MessageToUpdateConverter("inputs.a", config, Config(sparql=SparqlConfig(prefixes={"": EX})))


def convert(converter, delays_by_trip):
    trips = [
        {"id": trip, "calls": [{"n": n, "delay": delay} for n, delay in delays]}
        for trip, delays in delays_by_trip.items()
    ]
    converted = converter.convert(InputMessage("", json.dumps({"trips": trips}).encode(), datetime.now(UTC)))
    before = None if converted.is_incomplete_snapshot else converted.before
    return Elements(converted.updates, before, feed_graph=converted.feed_graph)


def apply(broker, elements):
    with broker.store.store_lock:
        return broker.store.apply_update(build_element_update(elements))


def describe_call(trip, n, planned=0):
    return f":{trip}{n} :trip :{trip} ; :sequence {n} ; :planned {planned} ."


def draw_other_write(rng):
    trip, n = rng.choice("abc"), rng.randrange(3)
    action = rng.choice(["INSERT", "DELETE"])
    return rng.choice(
        [
            f"{action} DATA {{ {describe_call(trip, n, rng.randrange(2))} }}",
            f"{action} DATA {{ GRAPH :live {{ :{trip}{n} :delay {rng.randrange(3)} }} }}",
            f"{action} DATA {{ GRAPH :live {{ :{trip} a {rng.choice([':Running', ':Trip'])} }} }}",
            f"{action} DATA {{ GRAPH :closed {{ :{trip} :because {n} }} }}",
            f"{action} DATA {{ :Running rdfs:subClassOf :Trip . :delay rdfs:domain :Live }}",
            f"{action} DATA {{ :{trip} :name {n} }}",
            "DROP SILENT GRAPH :live",
        ]
    )


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize("seed", range(18))
def test_documents_and_other_writes_give_the_dataset_of_the_general_path(seed):
    rng = random.Random(seed)
    settings = UPDATES[seed % 3], rng.choice(["CLEAR SILENT GRAPH :live", "DROP SILENT GRAPH :live"])
    inference = {"rules": ["rdfs-plus"], "graphs": [f"{EX}live"]} if seed % 2 else {}
    converter = create_converter(*settings)
    with AutomatedBroker(inference=inference) as fast, AutomatedBroker(inference=inference) as general:
        document = {}
        writes = [f"INSERT DATA {{ {' '.join(describe_call(trip, n) for trip in 'abc' for n in range(2))} }}"]
        for _ in range(40):
            for write in writes:
                fast.update(write)
                general.update(write)
            writes = [draw_other_write(rng) for _ in range(rng.choice([0, 0, 1, 2]))]
            trip = rng.choice("abc")
            document[trip] = [(rng.randrange(3), rng.choice([0, 1, 2, None])) for _ in range(rng.randrange(4))]
            if rng.random() < 0.1:
                document = {}
            must_match = rng.random() < 0.3  # so that some plans are not written
            elements = convert(converter, document)._replace(must_match=must_match)
            assert elements.feed_graph is not None
            plain = convert(create_converter(*settings), document)._replace(must_match=must_match, feed_graph=None)
            if elements.updates or elements.before:
                assert apply(fast, elements).element_outcomes == apply(general, plain).element_outcomes
            assert fast.quads == general.quads
            assert set(fast.store.dataset.store.named_graphs()) == set(general.store.dataset.store.named_graphs())


@pytest.fixture
def broker():
    with AutomatedBroker() as running:
        running.update(f"INSERT DATA {{ {' '.join(describe_call(trip, n) for trip in 'abc' for n in range(3))} }}")
        yield running


def count_planned(broker, elements):
    plan = UpdatePlanning.plan_with_effects
    with mock.patch.object(UpdatePlanning, "plan_with_effects", autospec=True, side_effect=plan) as spy:
        apply(broker, elements)
    return sum(call.args[2].sparql.count("INSERT") for call in spy.call_args_list)


def test_only_changed_elements_are_planned_until_a_write_touches_what_they_read(broker):
    converter = create_converter()
    document = {trip: [(n, 0) for n in range(3)] for trip in "abc"}
    assert count_planned(broker, convert(converter, document)) == 9
    document["a"][1] = 1, 60
    broker.update("INSERT DATA { :a :name 'A' GRAPH :other { :a0 :sequence 7 } }")
    assert count_planned(broker, convert(converter, document)) == 1
    del document["b"]
    assert count_planned(broker, convert(converter, document)) == 0
    broker.update("DELETE DATA { :a1 :sequence 1 }")
    assert count_planned(broker, convert(converter, document)) == 6
    assert broker.select("SELECT ?call { GRAPH :live { ?call :delay [] } }") == ["a0", "a2", "c0", "c1", "c2"]


def test_inferred_triple_that_someone_else_asserts_is_only_inferred_after_the_next_poll():
    converter = create_converter()
    with AutomatedBroker(inference={"rules": ["rdfs-plus"], "graphs": [f"{EX}live"]}) as broker:
        broker.update(f"INSERT DATA {{ {describe_call('a', 0)} :Running rdfs:subClassOf :Trip }}")
        for _ in range(2):
            apply(broker, convert(converter, {"a": [(0, 0)]}))
        expected = broker.quads
        broker.update("INSERT DATA { GRAPH :live { :a a :Trip } }")
        assert broker.quads != expected
        apply(broker, convert(converter, {"a": [(0, 0)]}))
        assert broker.quads == expected


def test_unchanged_element_keeps_its_update():
    converter = create_converter()
    first = convert(converter, {"a": [(0, 0), (1, 0)]}).updates
    second = convert(converter, {"a": [(0, 0), (1, 5)]}).updates
    assert [one is other for one, other in zip(first, second, strict=True)] == [True, False]


@pytest.mark.parametrize("is_forwarded", [False, True])
def test_faulty_document_changes_values_and_removes_nothing_else(broker, is_forwarded):
    update = (
        f"INSERT {{ GRAPH :live {{ ?call :delay ?delay . ?trip :call ?call . :feed :has ?trip }} }} WHERE {{ {CALL} }}"
    )
    converter = create_converter(update)

    def poll(document):
        elements = convert(converter, document)
        if is_forwarded:
            elements = decode_write(encode_write(build_element_update(elements))).elements
        apply(broker, elements)
        return broker.select("SELECT ?s ?o { GRAPH :live { ?s ?p ?o } }")

    assert poll({"a": [(0, 1), (1, 1)]}) == ["a a0", "a a1", "a0 1", "a1 1", "feed a"]
    assert poll({"a": [(0, "late")], "b": [(0, 2)]}) == [
        *("a a0", "a a1", "a0 1", "a1 1"),
        *("b b0", "b0 2", "feed a", "feed b"),
    ]
    assert poll({"a": [(0, "late"), (2, 3)], "b": [(0, 4)]}) == [
        *("a a0", "a a1", "a a2", "a0 1", "a1 1", "a2 3"),
        *("b b0", "b0 4", "feed a", "feed b"),
    ]
    assert poll({"b": [(0, 4)]}) == ["b b0", "b0 4", "feed b"]


INSERT = "INSERT { GRAPH :live { ?trip :at ?n, ?delay } }"


@pytest.mark.parametrize(
    "settings",
    [
        {"before": "DELETE WHERE { GRAPH :live { ?s :delay ?o } }"},
        {"before": "CLEAR SILENT GRAPH :live ; CLEAR SILENT GRAPH :other"},
        {"before": "CLEAR SILENT GRAPH :other"},
        {"update": "INSERT { ?trip :at ?n, ?delay } WHERE {}"},
        {"update": "INSERT { GRAPH ?trip { ?trip :at ?n, ?delay } } WHERE {}"},
        {"update": "INSERT { GRAPH :live { [] :at ?trip, ?n, ?delay } } WHERE {}"},
        {"update": f"DELETE {{ ?trip :at ?n }} {INSERT} WHERE {{}}"},
        {"update": f"{INSERT} USING :live WHERE {{ ?trip :at ?other }}"},
        {"update": f"WITH :live {INSERT} WHERE {{ ?trip :at ?other }}"},
        {"update": f"{INSERT} WHERE {{ FILTER NOT EXISTS {{ GRAPH :live {{ ?trip :at [] }} }} }}"},
        {"update": f"{INSERT} WHERE {{ GRAPH ?g {{ ?trip a :Trip }} }}"},
        {"update": f"{INSERT} WHERE {{ GRAPH :open {{}} }}"},
        {"update": f"{INSERT} WHERE {{ ?trip :ends ?end FILTER(?end > NOW()) }}"},
        {"update": f"{INSERT} WHERE {{ {{ SELECT (RAND() AS ?r) {{}} }} FILTER(?r < 0.5) }}"},
    ],
)
def test_elements_that_depend_on_more_than_other_graphs_take_the_general_path(settings):
    assert convert(create_converter(**settings), {"a": [(0, 0)]}).feed_graph is None
