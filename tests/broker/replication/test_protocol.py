"""Brokers with different protocols refuse each other, and never diverge. The other broker is version 1.2.0."""

from __future__ import annotations

from types import SimpleNamespace

import httpx
import pytest
from support import requirements
from support.checkout import ROOT, extract_source
from support.disk_copies import list_disk_options
from support.following import dataset, rows, update, wait_until_caught_up
from support.running import RunningBroker, free_port
from support.sharing import send_update, wait_for_same_dataset
from support.waiting import wait_until

from triplewire.broker.errors import ProtocolMismatch
from triplewire.broker.replication.topic import TopicPosition, create_protocol_marker, read_next_record
from triplewire.broker.wire.peers import PROTOCOL, UPGRADE_ADVICE

LAST_COMMIT_WITHOUT_PROTOCOL = "700f7ba6"
DERIVED_LITERAL = '"5"^^<http://www.w3.org/2001/XMLSchema#int>'  # which version 1.2.0 would store as an xsd:integer
VALUES = "SELECT ?o { :a :p ?o }"


@pytest.fixture(scope="module")
def old_environment(tmp_path_factory):
    if not (ROOT / ".git").exists():
        requirements.missing("the project's Git history")
    package = extract_source(LAST_COMMIT_WITHOUT_PROTOCOL, tmp_path_factory.mktemp("old"))
    return {"PYTHONPATH": str(package.parent)}


def list_problems(broker):
    return str(httpx.get(f"{broker.http}/health").json()["problems"])


def test_reader_passes_the_marks_of_its_own_protocol_and_stops_at_a_later_one():
    key, value = create_protocol_marker()
    assert read_next_record(SimpleNamespace(topic="t", key=key, value=value), TopicPosition()) is None
    later = value.replace(f"protocol {PROTOCOL}".encode(), b"protocol 10")
    with pytest.raises(ProtocolMismatch):
        read_next_record(SimpleNamespace(topic="t", key=key, value=later), TopicPosition())


@pytest.mark.slow
def test_old_follower_is_refused_and_continues_from_its_files_after_its_upgrade(pair, tmp_path, old_environment):
    port = free_port()
    leader_options = f"--data={tmp_path}/leader", f"--set=http.port={port}"
    follower_options = f"--follow=http://127.0.0.1:{port}", *list_disk_options(tmp_path / "copy")

    def start(options, env=None):
        pair.brokers.append(RunningBroker.start(*options, env=env, memory=False))
        return pair.brokers[-1]

    leader = start(leader_options, old_environment)
    follower = start(follower_options, old_environment)
    update(follower, "INSERT DATA { :a :p 1 }")
    leader.stop()
    leader = start(leader_options)
    update(leader, f"INSERT DATA {{ :a :p {DERIVED_LITERAL} }}")

    wait_until(lambda: UPGRADE_ADVICE in follower.log)
    conditional = {"Content-Type": "text/turtle", "If-None-Match": "*"}
    for response in (
        send_update(follower, "INSERT DATA { :a :p 2 }"),
        httpx.put(f"{follower.http}/rdf-graph-store?graph=urn:g", content="<a:a> <a:a> 1 .", headers=conditional),
    ):
        assert (response.status_code, response.json()["error"]) == (503, ProtocolMismatch.code)
    assert rows(follower, VALUES) == ["1"]

    follower.stop()
    follower = start(follower_options)
    assert dataset(follower) == dataset(leader)
    assert rows(leader, VALUES) == ["1", "5"]


@pytest.mark.slow
def test_follower_neither_replicates_nor_writes_to_an_old_leader(pair, tmp_path, old_environment):
    update(pair.leader, "INSERT DATA { :a :p 1 }")
    follower = pair.follow()
    wait_until_caught_up(pair.leader, follower)
    pair.leader.stop()
    options = f"--data={tmp_path}/old", f"--set=http.port={httpx.URL(pair.leader.http).port}"
    pair.brokers.append(RunningBroker.start(*options, env=old_environment, memory=False))

    wait_until(lambda: UPGRADE_ADVICE in follower.log)
    assert send_update(follower, "INSERT DATA { :a :p 2 }").status_code >= 500
    assert rows(follower, VALUES) == ["1"]
    assert rows(pair.brokers[-1], VALUES) == []


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_topic_has_one_protocol_at_a_time_and_keeps_its_records(sharing, tmp_path, old_environment):
    sharing.configure("follow.timeout_s=3")
    old = sharing.start(data=tmp_path / "copy", env=old_environment)
    wait_until(lambda: send_update(old, "INSERT DATA { :a :p 1 }").is_success)

    new = sharing.start()
    wait_until(lambda: UPGRADE_ADVICE in list_problems(new))
    assert UPGRADE_ADVICE in send_update(new, "INSERT DATA { :a :p 2 }").json()["error_description"]

    sharing.brokers.remove(old)
    old.stop()
    wait_until(lambda: send_update(new, f"INSERT DATA {{ :a :p {DERIVED_LITERAL} }}").is_success)
    with pytest.raises(RuntimeError, match=UPGRADE_ADVICE):
        sharing.start(data=tmp_path / "copy", env=old_environment)
    sharing.start(data=tmp_path / "copy")
    wait_for_same_dataset(sharing.brokers)
    assert rows(new, VALUES) == ["1", "5"]

    # A new snapshot replaces the writer's first mark.
    httpx.post(f"{new.http}/journal/republish", timeout=120).raise_for_status()
    with pytest.raises(RuntimeError, match=UPGRADE_ADVICE):
        sharing.start(env=old_environment)
