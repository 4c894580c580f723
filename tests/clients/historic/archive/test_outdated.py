"""Tests of the updates that delete outdated rollup results, executed in a real store."""

from __future__ import annotations

import pytest
from pyoxigraph import Literal, NamedNode, Quad, Store

from triplewire.clients.historic.archive.rollups import (
    build_outdated_value_deletes,
    delete_outdated_rollup_values,
)
from triplewire.clients.historic.lexical import SOSA

RESULT = NamedNode(f"{SOSA}hasSimpleResult")


def example_iri(number):
    return NamedNode(f"http://example.org/{number}")


@pytest.mark.parametrize("graph", [None, "http://example.org/g"])
def test_batched_deletes_remove_only_outdated_statistics_from_the_target_graph(graph):
    at = [] if graph is None else [NamedNode(graph)]
    store = Store()
    remaining = {Quad(example_iri(number), RESULT, Literal(number / 4), *at) for number in range(1200)}
    remaining |= {
        Quad(example_iri("other"), RESULT, Literal(5), *at),
        Quad(example_iri(1), RESULT, Literal(5), NamedNode("http://example.org/elsewhere")),
        Quad(example_iri(1), NamedNode(f"{SOSA}madeBySensor"), Literal(5), *at),
    }
    store.extend(remaining)
    store.extend([Quad(example_iri(number), RESULT, Literal(99.5), *at) for number in (0, 700, 1199)])
    updates = list(
        build_outdated_value_deletes([(str(example_iri(number)), number / 4) for number in range(1200)], graph)
    )
    assert len(updates) == 3
    for update in updates:
        store.update(update)
    assert set(store) == remaining


def test_deletes_for_outdated_statistics_are_sent_through_the_sparql_client():

    class Client:
        def __init__(self):
            self.updates = []

        def update(self, text):
            self.updates.append(text)

    client = Client()
    delete_outdated_rollup_values(client, [], None)
    assert client.updates == []
    results = [("<http://example.org/1>", 1.0)]
    delete_outdated_rollup_values(client, results, None)
    assert client.updates == list(build_outdated_value_deletes(results, None))


def test_up_to_date_statistics_of_any_magnitude_are_not_deleted():
    store = Store()
    numbers = [1e300, 1e-7, -3.0, 0.1, 123456789.123]
    store.extend([Quad(example_iri(at), RESULT, Literal(number)) for at, number in enumerate(numbers)])
    before = set(store)
    for update in build_outdated_value_deletes(
        [(str(example_iri(at)), number) for at, number in enumerate(numbers)], None
    ):
        store.update(update)
    assert set(store) == before
