"""A broker returns each literal with the datatype that it was given, and computes with it."""

from __future__ import annotations

import json
from collections import Counter
from contextlib import ExitStack, closing
from urllib.parse import parse_qs

import httpx
import pyoxigraph
import pytest
from pyoxigraph import Literal, RdfFormat, parse
from support.following import rows, update, wait_until_caught_up
from support.geometries import GEO, wkt
from support.requirements import ASHRAE_DATA
from support.running import RunningBroker
from support.stub_endpoint import StubEndpoint

from triplewire.broker.values.namespaces import XSD
from triplewire.clients import cli

pytestmark = pytest.mark.slow

LATITUDE = "51.50735089999999999999"
READINGS = f"""
@prefix xsd: <{XSD}> .
<urn:a> <urn:value> "5"^^xsd:int ; <urn:time> "2027-01-05T10:00:00Z"^^xsd:dateTimeStamp .
<urn:b> <urn:value> "18446744073709551615"^^xsd:unsignedLong .
<urn:c> <urn:value> {LATITUDE}, 5 .
"""
VALUES_ABOVE_FOUR = "SELECT ?v { ?s <urn:value> ?v FILTER(?v > 4) }"


def count_datatypes(document, format_):
    quads = set(parse(document, format_))
    return Counter((quad.predicate, quad.object.datatype) for quad in quads if isinstance(quad.object, Literal))


@pytest.mark.needs_data("223p")
@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_an_ontology_keeps_its_datatypes_after_a_kill_and_on_a_follower(engine, tmp_path):
    document = (ASHRAE_DATA / "223p.ttl").read_bytes() + READINGS.encode()
    expected = count_datatypes(document, RdfFormat.TURTLE)

    def check(broker):
        for format_ in (RdfFormat.N_TRIPLES, RdfFormat.TURTLE):
            headers = {"Accept": format_.media_type}
            response = httpx.get(f"{broker.http}/rdf-graph-store?default", headers=headers)
            assert count_datatypes(response.content, format_) == expected
        assert rows(broker, VALUES_ABOVE_FOUR) == ["18446744073709551615", "5", "5", LATITUDE]

    with ExitStack() as stack:

        def start(name, *arguments):
            options = [f"--data={tmp_path / name}", f"--set=store.engine={engine}"]
            if name == "follower" and engine == "memory":
                options = []
            broker = RunningBroker.start(*options, *arguments, memory=False)
            stack.callback(broker.kill)
            return broker

        leader = start("leader")
        url = f"{leader.http}/rdf-graph-store?default"
        httpx.put(url, content=document, headers={"Content-Type": "text/turtle"}).raise_for_status()
        check(leader)
        leader.kill()
        leader = start("leader")
        check(leader)
        follower = start("follower", "--follow", leader.http)
        for operation in ("INSERT", "DELETE"):
            update(leader, f'{operation} DATA {{ <urn:c> <urn:value> "5"^^<{XSD}short> }}')
        wait_until_caught_up(leader, follower)
        check(follower)


def test_the_long_numbers_of_an_older_store_have_values(tmp_path):
    arguments = [f"--data={tmp_path}", "--set=store.engine=disk"]
    assert RunningBroker.start(*arguments, memory=False).stop() == 0
    pyoxigraph.Store(str(tmp_path / "store")).update(f"INSERT DATA {{ <urn:c> <urn:value> {LATITUDE} }}")
    position = json.loads((tmp_path / "store.json").read_text())
    del position["knows_long_numbers"]
    (tmp_path / "store.json").write_text(json.dumps(position))
    broker = RunningBroker.start(*arguments, memory=False)
    try:
        assert rows(broker, VALUES_ABOVE_FOUR) == [LATITUDE]
    finally:
        broker.kill()


def test_the_geometries_of_an_older_store_have_right_values(tmp_path):
    arguments = [f"--data={tmp_path}", "--set=store.engine=disk"]
    assert RunningBroker.start(*arguments, memory=False).stop() == 0
    collection = wkt("GEOMETRYCOLLECTION(LINESTRING(0 0, 1 0))")
    pyoxigraph.Store(str(tmp_path / "store")).update(f"{GEO} INSERT DATA {{ <urn:c> <urn:shape> {collection} }}")
    position = json.loads((tmp_path / "store.json").read_text())
    del position["knows_geometries"]
    (tmp_path / "store.json").write_text(json.dumps(position))
    broker = RunningBroker.start(*arguments, memory=False)
    try:
        query = f"{GEO} SELECT (ROUND(geof:length(?shape, uom:kilometre)) AS ?x) {{ ?s <urn:shape> ?shape }}"
        assert rows(broker, query) == ["111"]
    finally:
        broker.kill()


def test_a_service_gets_its_constants_as_they_were_written():
    with closing(StubEndpoint()) as endpoint, ExitStack() as stack:
        broker = RunningBroker.start('--set=sparql.service_hosts=["127.0.0.1"]')
        stack.callback(broker.kill)
        pattern = f'?s <urn:p> "5"^^<{XSD}int>, ?x VALUES ?y {{ "6"^^<{XSD}byte> }} FILTER(?x > 1)'
        assert rows(broker, f"SELECT ?x {{ SERVICE <{endpoint.url}> {{ {pattern} }} }}") == ["1"]
        *_, body = endpoint.asked[0]
        (query,) = parse_qs(body).get("query", [body])
        assert f'"5"^^<{XSD}int>' in query
        assert f'"6"^^<{XSD}byte>' in query
        assert "triplewire" not in query


def test_a_literal_of_a_service_equals_itself():
    with ExitStack() as stack:
        remote = RunningBroker.start()
        stack.callback(remote.kill)
        local = RunningBroker.start('--set=sparql.service_hosts=["127.0.0.1"]')
        stack.callback(local.kill)
        values = f'"7"^^xsd:int, "2027-01-05T10:00:00Z"^^xsd:dateTimeStamp, {LATITUDE}, "a"@en, <urn:x>'
        update(remote, f"INSERT DATA {{ <urn:k> <urn:n> {values}, 8 }}")
        update(local, f'INSERT DATA {{ <urn:k> <urn:n> {values}, "8"^^xsd:int }}')
        service = f"SERVICE <{remote.http}/query> {{ ?b <urn:n> ?n }}"
        assert len(rows(local, f"SELECT ?n {{ ?a <urn:n> ?n {service} }}")) == 5
        assert rows(local, f"SELECT ?n {{ ?a <urn:n> ?n FILTER NOT EXISTS {{ {service} }} }}") == ["8"]
        assert rows(local, f"SELECT ?n {{ {service} FILTER(?n > 6) }}") == [LATITUDE, "7", "8"]
        update(local, f"INSERT {{ ?b <urn:n> ?n }} WHERE {{ {service} }}")
        assert rows(local, "SELECT (COUNT(*) AS ?count) { ?a <urn:n> ?n }") == ["7"]


def test_a_service_in_a_lateral_shares_variables_with_the_left_side():
    with ExitStack() as stack:
        remote = RunningBroker.start()
        stack.callback(remote.kill)
        local = RunningBroker.start('--set=sparql.service_hosts=["*"]')  # a variable can name any host
        stack.callback(local.kill)
        update(remote, 'INSERT DATA { <urn:x> <urn:g> 1 ; <urn:n> "7"^^xsd:int . <urn:y> <urn:g> 2 ; <urn:n> 8 }')
        update(local, "INSERT DATA { <urn:a> <urn:g> 1 }")
        endpoint, pattern = f"<{remote.http}/query>", "{ ?x <urn:g> ?g ; <urn:n> ?n }"
        service = f"SERVICE {endpoint} {pattern}"
        for right in (service, f"OPTIONAL {{ {service} }}", f"SELECT ?g ?n {{ {service} }}", f"SERVICE ?e {pattern}"):
            where = f"<urn:a> <urn:g> ?g BIND({endpoint} AS ?e) LATERAL {{ {right} }}"
            assert rows(local, f"SELECT ?n {{ {where} }}") == ["7"]
            if "?e" not in right:
                update(local, "CLEAR SILENT GRAPH <urn:c>")
                update(local, f"INSERT {{ GRAPH <urn:c> {{ <urn:a> <urn:n> ?n }} }} WHERE {{ {where} }}")
                assert rows(local, 'SELECT (COUNT(*) AS ?c) { GRAPH <urn:c> { ?s ?p "7"^^xsd:int } }') == ["1"]


@pytest.mark.parametrize("engine", ["memory", "disk", "served"])
def test_loaded_and_served_files_keep_their_datatypes(engine, tmp_path):
    file = tmp_path / "readings.ttl"
    file.write_text(READINGS)
    if engine == "served":
        broker = RunningBroker.start(str(file))
    else:
        assert cli.run(["load", str(file), f"--data={tmp_path / 'data'}", f"--engine={engine}"]) == 0
        broker = RunningBroker.start(f"--data={tmp_path / 'data'}", memory=False)
    try:
        response = httpx.get(f"{broker.http}/rdf-graph-store?default", headers={"Accept": "text/turtle"})
        assert set(parse(response.content, RdfFormat.TURTLE)) == set(parse(READINGS, RdfFormat.TURTLE))
        assert len(rows(broker, VALUES_ABOVE_FOUR)) == 4
    finally:
        broker.kill()
