"""Who writes: the one who did, as long as it takes part."""

from __future__ import annotations

from types import SimpleNamespace

from triplewire.broker.replication.shared_writes import Election

TOPIC = SimpleNamespace(name="topic", server="nowhere")


def elect(members):
    """An election among those, held by the first."""
    told = {name: member.metadata(["topic"]) for name, member in members.items()}
    for name, assignment in next(iter(members.values())).assign(None, told).items():
        members[name].on_assignment(assignment)
    return [name for name, member in members.items() if member.is_won]


def test_the_writer_stays():
    """However many come; all know its URL."""
    members = {"m": Election(TOPIC, "http://m")}
    assert elect(members) == ["m"]
    members |= {"a": Election(TOPIC, "http://a"), "z": Election(TOPIC, "http://z")}
    assert elect(members) == ["m"]
    assert {member.writer for member in members.values()} == {"http://m"}


def test_who_wakes_up_as_a_writer_is_none():
    """It was elected before the other one was; and it is told that things have changed."""
    old, new = Election(TOPIC, "http://old"), Election(TOPIC, "http://new")
    elect({"z": old, "a": new})
    changed = old.changed
    assert elect({"a": new}) == ["a"]
    assert old.is_won
    assert elect({"z": old, "a": new}) == ["a"]
    assert changed.is_set()
    assert (old.is_won, old.writer) == (False, "http://new")
