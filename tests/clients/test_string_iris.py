"""Tests that the clients, but not the broker, take a plain string as an IRI where a literal could never match."""

from __future__ import annotations

import json

import pytest

from triplewire.clients import (
    AsyncSparqlClient,
    Consumer,
    GenericClient,
    Producer,
    ProfileError,
    SparqlClient,
)
from triplewire.clients.testing import embedded_broker

SET = """DELETE { GRAPH ?g { ?d ?p ?old } } INSERT { GRAPH ?g { ?d ?p ?t } }
         WHERE { OPTIONAL { GRAPH ?g { ?d ?p ?old } } }"""
GET = "SELECT ?t { GRAPH ?g { ?d ?p ?t } }"
PLACE = {"g": "urn:g", "d": "urn:d", "p": "urn:p"}
PROFILE = {
    "updates": {
        "SET": {"sparql": SET, "forcedBindings": {"g": {}, "d": {"type": "literal"}, "p": {}, "t": {}}},
        "CLEAR": {"sparql": "DELETE { ?s ?p ?o } WHERE { ?d ?p ?o . ?s ?p ?o }", "forcedBindings": {"d": {}}},
    },
    "queries": {"GET": {"sparql": GET, "forcedBindings": {"g": {}, "d": {}, "p": {}}}},
}


@pytest.fixture
def profile_path(tmp_path):
    path = tmp_path / "own.jsap"
    path.write_text(json.dumps(PROFILE))
    return path


def test_connection_binds_strings_as_iris(tmp_path):
    with embedded_broker() as broker, broker.connect(outbox=tmp_path / "outbox") as app:
        changes = app.follow(GET, PLACE)
        assert next(changes).rows == []
        app.update(SET, PLACE, t="urn:first")
        assert type(next(changes).added[0].t) is str
        app.send(SET, PLACE, t="sent")
        assert next(changes).rows == [{"t": "sent"}]
        with app.batch() as batch:
            batch.add(SET, PLACE, t="a")
            batch.add(SET, PLACE, d="urn:e", t="b")
        for call in (app.update, app.send):
            with pytest.raises(ProfileError, match=r"\?d\b"):
                call(SET, PLACE, d="hall", t="c")
        assert app.query(f"{GET} ORDER BY ?t", PLACE, d=["urn:d", "urn:e"]) == [{"t": "a"}, {"t": "b"}]


async def test_clients_of_profiles_and_of_plain_sparql_bind_strings_as_iris(profile_path):
    with embedded_broker() as broker:
        profile = broker.profile(profile_path)
        with Producer(profile, "SET") as producer:
            assert producer.update_many([PLACE | {"t": "a"}, PLACE | {"d": "urn:e", "t": "b"}]).added == 2
        with Consumer(profile, "GET") as consumer, GenericClient(profile) as generic:
            assert len(consumer.subscribe(PLACE).rows) == len(generic.query("GET", PLACE).rows) == 1
        with SparqlClient(broker.url) as client:
            assert client.update(SET, values=PLACE | {"t": "c"}).removed == 1
        async with AsyncSparqlClient(broker.url) as client:
            assert await client.rows(GET, PLACE) == [{"t": "c"}]


def test_named_update_of_the_broker_keeps_the_declared_type(profile_path):
    with (
        embedded_broker(updates__clear__jsap=profile_path, updates__clear__id="CLEAR") as broker,
        broker.connect(profile_path) as app,
    ):
        app.update("INSERT DATA { <urn:d> <urn:p> 1 }")
        assert app.run("clear", d="urn:d").removed == 0
        assert app.update("CLEAR", d="urn:d").removed == 1
