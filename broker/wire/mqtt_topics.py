"""The syntax of MQTT topic filters."""

from __future__ import annotations

import re
from itertools import zip_longest

_SHARED_SUBSCRIPTION_PREFIX = re.compile(r"^\$(?:share/[^/]+|queue|exclusive)/")


def strip_shared_subscription_prefix(topic: str) -> str:
    """Return a topic filter without the prefix of a shared subscription (MQTT 5, 4.8.2, or one of EMQX's)."""
    return _SHARED_SUBSCRIPTION_PREFIX.sub("", topic)


def filters_overlap(first: str, second: str) -> bool:
    """Return whether a topic can match both filters. A Kafka topic counts as a filter without wildcards."""
    for levels in zip_longest(*(strip_shared_subscription_prefix(each).split("/") for each in (first, second))):
        if "#" in levels:  # it also matches the parent level (MQTT 5, 4.7.1.2)
            return True
        if None in levels or ("+" not in levels and levels[0] != levels[1]):
            return False
    return True
