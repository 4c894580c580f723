"""Tests of `SparqlClient` and `AsyncSparqlClient` against a fake broker."""

import socket

import pytest
from pyoxigraph import Literal, NamedNode, Triple
from support.running import free_port

from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused, ConnectionLost, ProfileError
from triplewire.broker.model import Bindings, Query, Update
from triplewire.clients import AsyncSparqlClient, ClientSettings, Iri, Method, SparqlClient

INSERT = "INSERT DATA { <a:b> <a:c> 1, 2 . GRAPH <a:g> { <a:b> <a:c> 3 } }"
SELECT = "SELECT ?n { <a:b> <a:c> ?n } ORDER BY ?n"
SHORT_TIMEOUT = ClientSettings(timeout_s=0.2)


@pytest.fixture
def client(fake):
    with SparqlClient(fake.http) as client:
        yield client


@pytest.fixture
async def async_client(fake):
    async with AsyncSparqlClient(fake.http) as client:
        yield client


@pytest.mark.parametrize("method", [Method.POST, Method.URL_ENCODED_POST])
def test_query_returns_updated_data_with_direct_and_form_encoded_post(client, method):
    client.update(INSERT, method)

    assert client.query(SELECT, method) == Bindings(("n",), ((Literal(1),), (Literal(2),)))


def test_query_sent_with_http_get_returns_its_result(client):
    assert client.query("ASK {}", Method.GET) == Bindings(("boolean",), ((Literal(True),),))


def test_select_ask_and_construct_return_mappings_bool_and_triples(client):
    client.update(INSERT)

    assert client.select(SELECT) == [{"n": Literal(1)}, {"n": Literal(2)}]
    assert client.ask("ASK { <a:b> <a:c> 2 }") is True
    assert client.ask("ASK { <a:b> <a:c> 3 }") is False
    assert client.construct("CONSTRUCT WHERE { <a:b> <a:c> 1 }") == [
        Triple(NamedNode("a:b"), NamedNode("a:c"), Literal(1))
    ]


TEXT_WITH_SPARQL_SYNTAX = '" } ; DROP ALL #'


def test_python_values_are_substituted_as_escaped_terms_and_unknown_variable_raises(client):
    node = Iri("urn:a")
    client.update("INSERT DATA { ?s <urn:p> ?o }", values={"s": node, "o": TEXT_WITH_SPARQL_SYNTAX})
    client.update("INSERT DATA { ?s <urn:q> ?o }", values={"s": node, "o": 21.5})

    assert client.select("SELECT ?o { ?s <urn:p> ?o }", {"s": node}) == [{"o": Literal(TEXT_WITH_SPARQL_SYNTAX)}]
    assert client.rows("SELECT ?o { ?s <urn:q> ?o }", {"s": node}) == [{"o": 21.5}]
    assert client.ask("ASK { ?s <urn:p> ?o }", {"o": TEXT_WITH_SPARQL_SYNTAX})
    assert client.ask("ASK { ?s <urn:p> ?o }", {"s": "urn:a"})
    assert len(client.construct("CONSTRUCT WHERE { ?s <urn:p> ?o }", {"s": node})) == 1
    with pytest.raises(ProfileError, match=r"sensr.*sensor"):
        client.update("DELETE WHERE { ?sensor ?p ?o }", values={"sensr": node})


async def test_async_client_substitutes_python_values_for_variables_in_queries_and_updates(async_client):
    await async_client.update("INSERT DATA { <urn:a> <urn:p> ?o }", values={"o": TEXT_WITH_SPARQL_SYNTAX})
    assert await async_client.rows("SELECT ?o { ?s ?p ?o }", {"s": Iri("urn:a")}) == [{"o": TEXT_WITH_SPARQL_SYNTAX}]
    assert await async_client.ask("ASK { ?s ?p ?o }", {"o": TEXT_WITH_SPARQL_SYNTAX})
    assert await async_client.select("SELECT ?o { ?s ?p ?o }", {"o": 1}) == []
    assert await async_client.construct("CONSTRUCT WHERE { ?s ?p ?o }", {"o": 1}) == []


def test_select_ask_and_construct_methods_raise_for_a_query_of_another_form(client):
    with pytest.raises(BrokerMisbehaved):
        client.ask(SELECT)
    with pytest.raises(BrokerMisbehaved):
        client.select("CONSTRUCT WHERE { ?s ?p ?o }")
    with pytest.raises(BrokerMisbehaved):
        client.construct(SELECT)


def test_dataset_is_sent_as_url_parameters(client, fake):
    client.query(Query("ASK {}", ("http://g/1",)))
    client.update(Update("INSERT DATA {}", ("http://g/2",)))

    assert fake.requests[0]["params"] == {"default-graph-uri": ["http://g/1"]}
    assert fake.requests[1]["params"] == {"using-graph-uri": ["http://g/2"]}


def test_add_to_graph_writes_named_and_default_graph(client, fake):
    client.add_to_graph(b"<a:s> <a:p> 'o' .", "http://g/1")
    client.add_to_graph(b"<a:s> <a:p> 'o' .")

    assert client.ask("ASK { <a:s> <a:p> 'o' . GRAPH <http://g/1> { <a:s> <a:p> 'o' } }")
    assert fake.requests[1]["params"] == {"default": [""]}


def test_download_streams_results_in_requested_format(client):
    client.update(INSERT)

    with client.download(SELECT, "text/tab-separated-values") as chunks:
        assert b"".join(chunks) == b"?n\n1\n2\n"


def test_abandoned_download_releases_its_connection(client):
    with client.download(SELECT, "text/tab-separated-values"):
        pass

    assert client.ask("ASK {}")


def test_refusal_carries_code_status_and_description_of_broker(client):
    with pytest.raises(BrokerRefused) as refusal:
        client.query("SELEKT")

    assert (refusal.value.code, refusal.value.status) == ("parsing failed", 400)
    assert "expected" in refusal.value.description


def test_update_is_retried_while_broker_is_busy(client, fake):
    fake.replies.extend([(503, {"Retry-After": "0"}, b""), (429, {"Retry-After": "0"}, b"")])

    client.update(INSERT)

    assert [request["path"] for request in fake.requests] == ["/update"] * 3
    assert client.ask("ASK { <a:b> <a:c> 1 }")


def test_request_carries_bearer_token(fake):
    """RFC 6750, 2.1."""
    with SparqlClient(fake.http, authorization=lambda: "secret") as client:
        client.ask("ASK {}")

    assert fake.requests[0]["headers"]["Authorization"] == "Bearer secret"


def test_queries_and_updates_can_use_different_urls(fake):
    with SparqlClient(f"{fake.http}/sparql", f"{fake.http}/elsewhere/update") as client:
        client.ask("ASK {}")
        client.update("INSERT DATA {}")

    assert [request["path"] for request in fake.requests] == ["/sparql", "/elsewhere/update"]


def test_unreachable_broker_raises_connection_lost_with_url():
    port = free_port()
    with SparqlClient(f"http://127.0.0.1:{port}") as client:
        with pytest.raises(ConnectionLost, match=f"127.0.0.1:{port}"):
            client.ask("ASK {}")
        with pytest.raises(ConnectionLost):
            client.update("INSERT DATA {}")


def test_unresponsive_broker_raises_connection_lost_after_timeout():
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"http://127.0.0.1:{server.getsockname()[1]}"
        with (
            SparqlClient(url, settings=SHORT_TIMEOUT) as client,
            pytest.raises(ConnectionLost, match="in time"),
        ):
            client.ask("ASK {}")


def test_query_raises_after_connection_breaks_twice():
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(30)
        url = f"http://127.0.0.1:{server.getsockname()[1]}"
        with SparqlClient(url) as client:
            hang_up_twice = start_hanging_up_twice(server)
            with pytest.raises(ConnectionLost, match="broke"):
                client.ask("ASK {}")
            hang_up_twice.join()


def start_hanging_up_twice(server):
    import threading

    def run():
        for _ in range(2):
            connection, _ = server.accept()
            with connection:
                connection.recv(1000)

    thread = threading.Thread(target=run)
    thread.start()
    return thread


@pytest.mark.slow
async def test_async_client_can_update_upload_select_ask_construct_and_download(async_client, fake):
    await async_client.update(INSERT)
    await async_client.add_to_graph(b"<a:s> <a:p> 'o' .", "http://g/1")
    await async_client.add_to_dataset(b"GRAPH <http://g/2> { <a:s> <a:p> 'o' }")

    assert await async_client.select(SELECT) == [{"n": Literal(1)}, {"n": Literal(2)}]
    assert await async_client.ask("ASK { GRAPH <http://g/1> { <a:s> <a:p> 'o' } GRAPH <http://g/2> { ?s ?p ?o } }")
    assert await async_client.construct("CONSTRUCT WHERE { <a:b> <a:c> 1 }")
    async with async_client.download(SELECT, "text/tab-separated-values") as chunks:
        assert b"".join([chunk async for chunk in chunks]) == b"?n\n1\n2\n"
    with pytest.raises(BrokerRefused):
        await async_client.query("SELEKT")
    fake.replies.append((503, {"Retry-After": "0"}, b""))
    assert await async_client.ask("ASK {}")


async def test_async_client_raises_connection_lost_for_unreachable_broker():
    port = free_port()
    async with AsyncSparqlClient(f"http://127.0.0.1:{port}") as client:
        with pytest.raises(ConnectionLost, match=f"127.0.0.1:{port}"):
            await client.ask("ASK {}")
