"""Tests for commands that send a write and receive no response."""

import asyncio

import pytest
from support.cutting_proxy import CuttingProxy
from support.faulty_proxy import Fault, FaultyProxy
from support.running import free_port

from triplewire.clients import SparqlClient, cli
from triplewire.clients.commands import query
from triplewire.clients.commands.broker_requests import MAY_BE_APPLIED_NOTE

UPDATE = ["update", "INSERT DATA { <urn:s> <urn:p> [] }"]  # each application adds a triple


@pytest.fixture(autouse=True)
def _retry_at_once(monkeypatch):
    monkeypatch.setattr("triplewire.clients.protocol.flows._FIRST_RETRY_DELAY_S", 0.001)


@pytest.fixture(params=["update", "load"])
def write(request, tmp_path):
    (tmp_path / "data.nt").write_text("<urn:s> <urn:p> _:b .")
    return UPDATE if request.param == "update" else ["load", str(tmp_path / "data.nt")]


def get_port(server):
    return int(server.http.rpartition(":")[2])


def run_behind_proxy(server, arguments, *faults):
    remaining = iter(faults)
    with FaultyProxy(get_port(server), lambda: next(remaining, None)) as proxy:
        return cli.run([*arguments, "--url", proxy.url])


def count_triples(broker):
    with SparqlClient(broker.http) as client:
        return len(client.rows("SELECT * { ?s ?p ?o }"))


@pytest.mark.slow
@pytest.mark.parametrize("faults", [[Fault(502)], [Fault(504, forwards=True)] * 3], ids=["request", "responses"])
def test_write_is_applied_once_although_a_proxy_loses_its(empty_broker, write, faults, capsys):
    assert run_behind_proxy(empty_broker, write, *faults) == 0
    assert count_triples(empty_broker) == 1
    assert MAY_BE_APPLIED_NOTE not in capsys.readouterr().err


def test_write_is_applied_once_although_its_connection_breaks(empty_broker, write):
    async def run():
        async with CuttingProxy(lambda _: get_port(empty_broker)) as proxy:
            proxy.should_cut = lambda data: data.startswith(b"HTTP/") and not proxy.cut_count
            return await asyncio.to_thread(cli.run, [*write, "--url", proxy.url]), proxy.cut_count

    assert asyncio.run(run()) == (0, 1)
    assert count_triples(empty_broker) == 1


def test_repeated_update_shows_the_counts_of_the_first(empty_broker, monkeypatch, capsys):
    monkeypatch.setattr(query, "is_terminal", lambda: True)

    assert run_behind_proxy(empty_broker, UPDATE, Fault(504, forwards=True)) == 0
    assert capsys.readouterr().out == "1 added, 0 removed\n"


def test_write_is_not_repeated_at_a_server_that_ignores_keys(fake, write, capsys):
    assert run_behind_proxy(fake, write, Fault(504, forwards=True)) == cli.EXIT_REFUSED
    assert len(fake.store) == 1
    assert MAY_BE_APPLIED_NOTE in capsys.readouterr().err


@pytest.mark.parametrize("later_faults", [[Fault(502)] * 10, [None, Fault(404)]])
def test_write_is_left_in_doubt_if_the_broker_never_confirms_it(empty_broker, write, later_faults, capsys):
    assert run_behind_proxy(empty_broker, write, Fault(502, forwards=True), *later_faults) == cli.EXIT_REFUSED
    assert capsys.readouterr().err.count(MAY_BE_APPLIED_NOTE) == 1


def test_refusal_of_the_repeated_write_leaves_no_doubt(empty_broker, capsys):
    assert run_behind_proxy(empty_broker, ["update", "INSERT"], Fault(502, forwards=True)) == cli.EXIT_REFUSED
    error = capsys.readouterr().err
    assert "502" not in error
    assert MAY_BE_APPLIED_NOTE not in error


def test_write_that_never_left_leaves_no_doubt(write, capsys):
    assert cli.run([*write, "--url", f"http://127.0.0.1:{free_port()}"]) == cli.EXIT_UNREACHABLE
    assert MAY_BE_APPLIED_NOTE not in capsys.readouterr().err
