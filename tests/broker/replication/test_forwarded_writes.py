"""A forwarded write keeps the rights, the key and the author of its client."""

import json
from dataclasses import astuple

import httpx
import pytest
from support.cluster_clients import PERMISSIONS, assert_rights_apply_to_updates, log_in, register
from support.feeds import build_post_settings, encode_readings
from support.following import dataset, rows, wait_until_caught_up
from support.numbered_readings import format_overrides
from support.running import RunningBroker

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.model import (
    BatchCuts,
    ElementOutcome,
    GraphPrecondition,
    GraphStoreOperation,
    GraphStoreWrite,
    HistoryEditRequest,
    QuadCounts,
    Refusal,
    Update,
    UpdateResult,
)
from triplewire.broker.replication.write_format import decode_result, decode_write, encode_result, encode_write
from triplewire.broker.rights import ALL_RIGHTS, NO_RIGHTS, Rights
from triplewire.clients import cli

XSD = "http://www.w3.org/2001/XMLSchema#"
SENDER = {"idempotency_key": 'k"\\:1', "sender_client_id": "bob b:1", "request_digest": "0" * 32, "author": "Åsa"}


@pytest.mark.parametrize(
    "rights", [ALL_RIGHTS, NO_RIGHTS, Rights(frozenset({"", "urn:é"}), None, frozenset({"urn:w"}))]
)
def test_write_and_sender_survive_encoding(rights):
    for write in (
        Update("CLEAR\nALL", ("urn:a",), ("urn:b",), rights, **SENDER),
        Update("CLEAR ALL", rights=rights, is_trusted=True, refusals=(Refusal("full", "CLEAR DEFAULT"),)),
        GraphStoreWrite(GraphStoreOperation.MERGE, None, "<a:a> <a:a> <a:a> .\n", rights, True, **SENDER),
        GraphStoreWrite(GraphStoreOperation.DROP, "urn:w", "", rights, precondition=GraphPrecondition("", ["a"], [])),
    ):
        decoded = decode_write(encode_write(write))
        assert (decoded, decoded.author) == (write, write.author)


def test_result_survives_encoding():
    result = UpdateResult(
        was_graph_created=True,
        journal_sequence_number=7,
        was_already_applied=True,
        created_graph_iri="urn:g",
        expired_time_count=3,
        earlier_quad_counts=QuadCounts(1, 2),
        element_outcomes=[ElementOutcome.CHANGED, ElementOutcome.UNMATCHED],
        late_readings=[],
        deferral=BatchCuts([1, 2], True),
    )
    assert astuple(decode_result(encode_result(result))) == astuple(result)


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"[]",
        b'{"kind": "other"}',
        encode_write(Update("CLEAR ALL")).replace(b'"write": null, ', b""),
        encode_write(GraphStoreWrite(GraphStoreOperation.DROP, "no IRI")),
        encode_write(HistoryEditRequest("client key:1")),
    ],
)
def test_incomplete_or_invalid_write_is_refused(body):
    with pytest.raises(MalformedRequest):
        decode_write(body)


def search_journal(directory, capsys):
    capsys.readouterr()
    assert cli.run(["journal", "search", str(directory), "--format=json"]) == 0
    return [json.loads(line) for line in capsys.readouterr().out.splitlines()]


def start_follower(tmp_path, request):
    """Start a secured leader, and return its follower, which has an input that writes to the default graph."""
    (tmp_path / "permissions.toml").write_text(PERMISSIONS)
    secure = "--secure", f"--set=security.permissions={tmp_path}/permissions.toml"
    leader = RunningBroker.start(*secure, f"--data={tmp_path}/leader", memory=False)
    request.addfinalizer(leader.stop)
    follower = RunningBroker.start(
        *secure,
        f"--follow={leader.http}",
        f"--set=security.directory={tmp_path}/follower",
        "--set=follow.identity=peer",
        f"--set=follow.credentials={tmp_path}/credentials.json",
        *(f"--set={setting}" for setting in format_overrides("inputs", {"readings": build_post_settings()})),
        memory=False,
    )
    request.addfinalizer(follower.stop)
    return follower


@pytest.mark.slow
def test_leader_applies_posts_to_the_input_of_a_follower_with_the_rights_of_their_senders(tmp_path, request):
    follower = start_follower(tmp_path, request)

    def post_as(identity):
        headers = log_in(follower, register(follower, identity))
        return httpx.post(f"{follower.http}/inputs/readings", content=encode_readings(1, 2), headers=headers)

    assert post_as("sensor").status_code == 403
    assert post_as("operator").status_code == 200


@pytest.mark.slow
def test_leader_applies_forwarded_updates_with_the_rights_keys_and_names_of_their_clients(tmp_path, request, capsys):
    follower = start_follower(tmp_path, request)
    operator, sensor = (log_in(follower, register(follower, name)) for name in ("operator", "sensor"))
    assert_rights_apply_to_updates(follower, operator, sensor)

    def is_replayed(headers, number):
        form = {"update": f"INSERT DATA {{ GRAPH <urn:own> {{ <urn:s> <urn:n> {number} }} }}"}
        response = httpx.post(f"{follower.http}/update", data=form, headers=headers | {"Idempotency-Key": "shared"})
        return response.raise_for_status().json().get("replayed", False)

    assert [is_replayed(operator, 1), is_replayed(sensor, 2), is_replayed(sensor, 2)] == [False, False, True]
    assert [record["author"] for record in search_journal(tmp_path / "leader", capsys)[-2:]] == ["operator", "sensor"]


@pytest.mark.slow
def test_follower_forwards_a_large_document_with_blank_nodes(pair):
    follower = pair.follow()
    triples = "".join(f'<urn:s{number}> <urn:p> [ <urn:q> "0{number}"^^<{XSD}int> ] .\n' for number in range(2000))
    for broker, graph in (follower, "urn:a"), (pair.leader, "urn:b"):
        url = f"{broker.http}/rdf-graph-store?graph={graph}"
        assert httpx.put(url, content=triples, headers={"Content-Type": "text/turtle"}).status_code == 201
    wait_until_caught_up(pair.leader, follower)
    assert dataset(follower) == dataset(pair.leader)
    forwarded, direct = (
        rows(follower, f"SELECT ?s ?v {{ GRAPH <urn:{name}> {{ ?s ?p [ ?q ?v ] }} }}") for name in "ab"
    )
    assert forwarded == direct
    assert len(direct) == 2000
