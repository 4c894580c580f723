"""Tests for the election of the writer."""

from __future__ import annotations

from triplewire.broker.config import JournalConfig
from triplewire.broker.replication.election import WriterElection
from triplewire.broker.replication.topic import TopicPosition
from triplewire.clients.kafka.journal import KafkaJournalTopics


def candidate(url, generation=0, sequence=0):
    topics = KafkaJournalTopics(JournalConfig(kafka="unused"))
    election = WriterElection(topics, lambda: TopicPosition(generation, sequence))
    election.join(url)
    return election


def elect(members):
    """Run an election with the first member as the assignor, and return the names of the elected members."""
    metadata = {name: member.metadata(["topic"]) for name, member in members.items()}
    for name, assignment in next(iter(members.values())).assign(None, metadata).items():
        members[name].on_assignment(assignment)
    return [name for name, member in members.items() if member.is_elected]


def test_elected_writer_keeps_its_role_when_other_brokers_join():
    members = {"m": candidate("http://m")}
    assert elect(members) == ["m"]
    members |= {"a": candidate("http://a"), "z": candidate("http://z")}
    assert elect(members) == ["m"]
    assert {member.writer_url for member in members.values()} == {"http://m"}


def test_former_writer_that_rejoins_does_not_displace_the_currently_elected_writer():
    old, new = candidate("http://old"), candidate("http://new")
    elect({"z": old, "a": new})
    changed = old.writer_changed_event
    assert elect({"a": new}) == ["a"]
    assert old.is_elected
    assert elect({"z": old, "a": new}) == ["a"]
    assert changed.is_set()
    assert (old.is_elected, old.writer_url) == (False, "http://new")


def test_members_learn_the_latest_record_of_the_newest_generation():
    members = {"a": candidate("a", 0, 90), "b": candidate("b", 1, 7), "c": candidate("c", 1, 5)}
    elect(members)
    assert members["c"].known_sequence == 7


def test_brokers_that_resign_take_turns_and_a_single_one_is_elected_again():
    members = {name: candidate(name) for name in "abc"}
    writers = elect(members)
    for _ in range(5):
        members[writers[-1]].resign()
        writers += elect(members)
    assert writers == [*"cbacba"]
    assert elect(members) == ["a"]
    members["a"].resign()
    assert elect({"a": members["a"]}) == ["a"]
