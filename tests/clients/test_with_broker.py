"""Tests of the clients and the commands against a real broker."""

import asyncio
import json
import queue
import random
import subprocess
import sys
import textwrap
from urllib.parse import urlsplit

import pytest
from pyoxigraph import Literal, NamedNode
from support.running import RunningBroker

from triplewire.broker.errors import BrokerRefused
from triplewire.clients import (
    AsyncGenericClient,
    AsyncSparqlClient,
    AsyncSubscriber,
    ClientSettings,
    Consumer,
    GenericClient,
    Producer,
    SparqlClient,
    Subscriber,
    cli,
)

FAST_RECONNECT = ClientSettings(backoff_first_s=0.01, backoff_longest_s=0.1)
SELECT = "SELECT ?s ?n { ?s <http://example.org/n> ?n }"


@pytest.fixture
def client(broker):
    with SparqlClient(broker.http) as client:
        client.update("CLEAR ALL")
        yield client


@pytest.fixture
def live_profile(broker, profile):
    """Provide the profile, with the ports of the real broker."""
    document = json.loads(profile.read_text())
    document["sparql11protocol"]["port"] = urlsplit(broker.http).port
    document["sparql11seprotocol"]["availableProtocols"]["ws"]["port"] = urlsplit(broker.ws).port
    profile.write_text(json.dumps(document))
    return profile


def insert(subject, number):
    return f"INSERT DATA {{ <http://example.org/{subject}> <http://example.org/n> {number} }}"


@pytest.mark.slow
def test_readme_example_prints_notification(broker, client):
    script = textwrap.dedent(f"""
        from triplewire.clients import SparqlClient, Subscriber

        broker = SparqlClient("{broker.http}")
        with Subscriber("{broker.ws}") as subscriber:
            subscriber.subscribe(
                "SELECT ?room ?value {{ ?room <http://example.org/temperature> ?value }}",
                on_added=lambda rows: [print(f"{{row['room']}} now has {{row['value'].value}}") for row in rows],
            )
            broker.update("INSERT DATA {{ <http://example.org/kitchen> <http://example.org/temperature> 21 }}")
            input()
    """)

    with subprocess.Popen(
        [sys.executable, "-P", "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        seen = process.stdout.readline()
        process.communicate("\n", timeout=30)

    assert seen == "<http://example.org/kitchen> now has 21\n"
    assert process.returncode == 0


def test_select_ask_construct_and_csv_download_return_the_stored_data(client):
    client.update(insert("a", 1))
    client.add_to_graph(b"_:b <http://example.org/n> _:b .", "http://example.org/g")

    assert client.select(SELECT) == [{"s": NamedNode("http://example.org/a"), "n": Literal(1)}]
    assert client.ask("ASK { GRAPH <http://example.org/g> { ?b <http://example.org/n> ?b } }")
    assert len(client.construct("CONSTRUCT WHERE { ?s ?p ?o }")) == 1
    with client.download(SELECT, "text/csv") as chunks:
        assert b"".join(chunks).startswith(b"s,n\r\n")
    with pytest.raises(BrokerRefused) as refusal:
        client.query("SELEKT")
    assert refusal.value.status == 400


@pytest.mark.parametrize("at", ["ws", "http"])
def test_subscriber_receives_changes_on_both_the_websocket_port_and_the_http_port(broker, client, at):
    recorded = queue.Queue()
    url = broker.ws if at == "ws" else broker.http
    with Subscriber(url, settings=FAST_RECONNECT) as subscriber:
        live = subscriber.subscribe(SELECT, on_added=recorded.put, on_removed=recorded.put)
        client.update(insert("a", 1))
        assert recorded.get(timeout=30) == live.answer
        client.update("CLEAR ALL")
        assert len(recorded.get(timeout=30)) == 1
        assert live.answer == []
        subscriber.unsubscribe(live)
        client.update(insert("a", 2))
        assert recorded.empty()


def test_ask_and_construct_queries_can_be_subscribed(broker, client):
    recorded = queue.Queue()
    with Subscriber(broker.ws, settings=FAST_RECONNECT) as subscriber:
        ask = subscriber.subscribe("ASK { ?s ?p 1 }", on_added=recorded.put)
        graph = subscriber.subscribe("CONSTRUCT WHERE { ?s ?p ?o }")
        client.update(insert("a", 1))

        assert recorded.get(timeout=30) == ask.answer == [{"boolean": Literal(True)}]
        assert graph.vars == ("subject", "predicate", "object")


@pytest.mark.slow
async def test_thousands_of_subscriptions_share_one_websocket(broker):
    recorded = asyncio.Queue()
    async with (
        AsyncSubscriber(broker.ws, settings=FAST_RECONNECT) as subscriber,
        AsyncSparqlClient(broker.http) as client,
    ):
        await client.update("CLEAR ALL")
        subscriptions = await asyncio.gather(
            *(
                subscriber.subscribe(
                    f"SELECT ?n {{ <http://example.org/{number}> <http://example.org/n> ?n }}",
                    on_added=lambda rows, number=number: recorded.put_nowait((number, rows)),
                )
                for number in range(2000)
            )
        )
        await client.update(insert(1234, 7))
        async with asyncio.timeout(30):
            assert await recorded.get() == (1234, [{"n": Literal(7)}])
        await asyncio.gather(*(subscriber.unsubscribe(live) for live in subscriptions))
        assert recorded.empty()


def test_update_by_producer_notifies_consumer_and_generic_client_of_the_same_profile(live_profile, client):
    recorded = queue.Queue()
    with (
        Consumer(live_profile, "VALUES", on_added=recorded.put) as consumer,
        Producer(live_profile, "MEASURE") as producer,
        GenericClient(live_profile) as generic,
    ):
        consumer.subscribe(sensor="ex:two")
        generic.subscribe("SELECT ?s { ?s ex:value 8 }", on_added=recorded.put)
        producer.update(sensor="ex:two", value=8)

        assert {frozenset(recorded.get(timeout=30)[0]) for _ in range(2)} == {
            frozenset({"value"}),
            frozenset({"s"}),
        }
        assert generic.query("VALUES", sensor="ex:two").rows == ((Literal(8),),)


async def test_async_client_configured_by_a_profile_is_notified_of_its_own_update(live_profile, client):
    recorded = asyncio.Queue()
    async with AsyncGenericClient(live_profile) as generic:
        await generic.subscribe("VALUES", on_added=recorded.put)
        await generic.update("MEASURE", value=7)
        async with asyncio.timeout(30):
            assert await recorded.get() == [{"value": Literal(7)}]


@pytest.mark.slow
def test_subscription_continues_after_persistent_broker_restarts(tmp_path):
    data = ("--data", str(tmp_path))
    first = RunningBroker.start(*data, memory=False)
    port = ("--set", f"websocket.port={urlsplit(first.ws).port}")
    recorded = queue.Queue()
    subscriber = Subscriber(
        first.ws,
        settings=FAST_RECONNECT,
        rng=random.Random(1),
        on_disconnect=lambda _: recorded.put("disconnect"),
        on_reconnect=lambda _: recorded.put("reconnect"),
    )
    with subscriber:
        with SparqlClient(first.http) as client:
            client.update(insert("a", 1))
        live = subscriber.subscribe(
            SELECT, on_first_results=recorded.put, on_added=recorded.put, on_removed=recorded.put
        )
        assert len(recorded.get(timeout=30)) == 1
        assert first.stop() == 0
        assert recorded.get(timeout=30) == "disconnect"
        second = RunningBroker.start(*data, *port, memory=False)
        assert recorded.get(timeout=30) == "reconnect"
        with SparqlClient(second.http) as client:
            client.update(insert("b", 2))
            assert recorded.get(timeout=30) == [{"s": NamedNode("http://example.org/b"), "n": Literal(2)}]
            assert len(live.answer) == 2
        second.kill()
        assert recorded.get(timeout=30) == "disconnect"


@pytest.mark.slow
def test_rows_are_reported_as_removed_after_broker_restarts_empty():
    first = RunningBroker.start()
    port = ("--set", f"websocket.port={urlsplit(first.ws).port}")
    recorded = queue.Queue()
    with Subscriber(first.ws, settings=FAST_RECONNECT, rng=random.Random(1)) as subscriber:
        with SparqlClient(first.http) as client:
            client.update(insert("a", 1))
        live = subscriber.subscribe(SELECT, on_removed=recorded.put)
        first.kill()
        second = RunningBroker.start(*port)

        assert recorded.get(timeout=30) == [{"s": NamedNode("http://example.org/a"), "n": Literal(1)}]
        assert live.answer == []
    second.stop()


@pytest.mark.slow
def test_load_command_preserves_blank_nodes_across_graphs_and_batches(broker, client, tmp_path, capsys):
    ring = "".join(f"_:b{n} <http://example.org/next> _:b{(n + 1) % 500} .\n" for n in range(500))
    (tmp_path / "ring.nt").write_text(ring)
    (tmp_path / "graphs.trig").write_text("<a:s> <a:p> _:b . GRAPH <a:g> { _:b <a:p> 1 }")

    files = [str(tmp_path / "ring.nt"), str(tmp_path / "graphs.trig")]
    assert cli.run(["load", "--url", broker.http, "--batch-bytes", "2000", *files]) == 0

    assert client.select("SELECT (COUNT(*) AS ?n) { ?a <http://example.org/next>+ ?a }") == [{"n": Literal(500)}]
    assert client.ask("ASK { <a:s> <a:p> ?b GRAPH <a:g> { ?b <a:p> 1 } }")


@pytest.mark.slow
def test_broker_serves_directory_written_by_load_command(tmp_path):
    (tmp_path / "a.ttl").write_text("<a:s> <a:p> 1 .")
    assert cli.run(["load", "--data", str(tmp_path / "data"), str(tmp_path / "a.ttl")]) == 0
    running = RunningBroker.start("--data", str(tmp_path / "data"), memory=False)

    with SparqlClient(running.http) as client:
        assert client.ask("ASK { <a:s> <a:p> 1 }")
    assert running.stop() == 0


def test_query_and_subscribe_commands_print_updated_rows_and_exit_with_1_on_bad_sparql(broker, client, capsys):
    assert cli.run(["update", "--url", broker.http, insert("a", 1)]) == 0
    assert cli.run(["query", "--url", broker.http, SELECT]) == 0
    assert cli.run(["subscribe", "--url", broker.http, "--count", "0", SELECT]) == 0

    out = capsys.readouterr().out
    assert "?s\t?n\n<http://example.org/a>\t1\n" in out
    assert "#\t?s\t?n\n+\t<http://example.org/a>\t" in out
    assert cli.run(["query", "--url", broker.http, "SELEKT"]) == 1
    assert cli.run(["subscribe", "--url", broker.http, "SELEKT"]) == 1


@pytest.mark.parametrize("name", ["json", "xml", "csv", "tsv"])
def test_query_command_prints_select_results_as_json_xml_csv_or_tsv(broker, client, capsysbinary, name):
    assert cli.run(["query", "--url", broker.http, "--format", name, SELECT]) == 0
    assert capsysbinary.readouterr().out


@pytest.mark.parametrize("name", ["turtle", "ntriples", "rdfxml", "jsonld", "nquads", "trig"])
def test_query_command_prints_construct_results_in_each_rdf_format(broker, client, capsysbinary, name):
    client.update(insert("a", 1))

    assert cli.run(["query", "--url", broker.http, "--format", name, "CONSTRUCT WHERE { ?s ?p ?o }"]) == 0
    assert b"http://example.org/" in capsysbinary.readouterr().out
