"""Tests for the election of the writer."""

from __future__ import annotations

from types import SimpleNamespace

from triplewire.broker.replication.shared_writes import WriterElection

TOPIC = SimpleNamespace(topic_name="topic", server_display_url="nowhere")


def elect(members):
    """Run an election with the first member as the assignor, and return the names of the elected members."""
    metadata = {name: member.metadata(["topic"]) for name, member in members.items()}
    for name, assignment in next(iter(members.values())).assign(None, metadata).items():
        members[name].on_assignment(assignment)
    return [name for name, member in members.items() if member.is_elected]


def test_elected_writer_keeps_its_role_when_other_brokers_join():
    members = {"m": WriterElection(TOPIC, "http://m")}
    assert elect(members) == ["m"]
    members |= {"a": WriterElection(TOPIC, "http://a"), "z": WriterElection(TOPIC, "http://z")}
    assert elect(members) == ["m"]
    assert {member.writer_url for member in members.values()} == {"http://m"}


def test_former_writer_that_rejoins_does_not_displace_the_currently_elected_writer():
    old, new = WriterElection(TOPIC, "http://old"), WriterElection(TOPIC, "http://new")
    elect({"z": old, "a": new})
    changed = old.writer_changed_event
    assert elect({"a": new}) == ["a"]
    assert old.is_elected
    assert elect({"z": old, "a": new}) == ["a"]
    assert changed.is_set()
    assert (old.is_elected, old.writer_url) == (False, "http://new")
