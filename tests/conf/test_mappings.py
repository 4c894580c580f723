"""Tests of parsing topic mappings and indexing them from notifications."""

from __future__ import annotations

import pytest
from pyoxigraph import Literal, NamedNode
from support.applications import MONITORING

from triplewire.broker.errors import ProfileError
from triplewire.conf.monitoring.topics_manager import (
    TopicToObservationIndex,
    TopicToObservationMapping,
    parse_topic_mappings,
)
from triplewire.jsap import Profile

ENTRY = {"observation": "monitor:A", "unit": "unit:DegreeCelsius", "location": "monitor:Hall"}


def row(topic: str, observation: str) -> dict:
    return {"topic": Literal(topic), "observation": NamedNode(observation)}


def test_mappings_are_parsed_from_profile_in_order():
    profile = Profile.load(MONITORING)
    found = parse_topic_mappings(profile.extended)
    assert len(found) == 7
    assert found[0].topic == "office/room-1/temperature"
    for mapping in found:
        assert "Observation" in profile.update("ADD_OBSERVATION", mapping.to_sparql_bindings()).sparql


def test_mapping_label_defaults_to_topic():
    mapping = TopicToObservationMapping.from_jsap_entry("a/b", ENTRY, "")
    assert (mapping.label, mapping.comment) == ("a/b", "")


@pytest.mark.parametrize("name", ["observation", "unit", "location"])
def test_topic_mapping_without_a_required_key_raises_error_with_its_json_path(name):
    entry = {key: value for key, value in ENTRY.items() if key != name}
    with pytest.raises(ProfileError) as caught:
        parse_topic_mappings({"semantic-mappings": {"x": ENTRY, "a/b": entry}})
    assert caught.value.path == f"extended.semantic-mappings.a/b.{name}"


def test_topic_index_tracks_added_and_removed_mappings():
    topics = TopicToObservationIndex(Profile.load(MONITORING))
    topics.on_first_results([row("a", "urn:1"), row("b", "urn:2")])
    assert topics.get_observations("a") == (NamedNode("urn:1"),)
    topics.on_added([row("a", "urn:3")])
    assert set(topics.get_observations("a")) == {NamedNode("urn:1"), NamedNode("urn:3")}
    topics.on_removed([row("a", "urn:1"), row("b", "urn:2")])
    assert topics.get_observations("a") == (NamedNode("urn:3"),)
    assert topics.get_observations("b") == ()
