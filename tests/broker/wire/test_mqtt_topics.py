"""Tests for MQTT topic filters."""

from __future__ import annotations

from itertools import product

from paho.mqtt.client import topic_matches_sub

from triplewire.broker.wire.mqtt_topics import filters_overlap


def list_paths(levels):
    return ["/".join(path) for length in (1, 2, 3) for path in product(levels, repeat=length)]


def test_filters_overlap_exactly_if_paho_matches_a_topic_with_both():
    topics = list_paths("ab")
    filters = [path for path in list_paths("ab+#") if "#" not in path[:-1]]
    matches = {each: {topic for topic in topics if topic_matches_sub(each, topic)} for each in filters}
    for first, second in product(filters, repeat=2):
        assert filters_overlap(first, f"$share/group/{second}") == bool(matches[first] & matches[second])
