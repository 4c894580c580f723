"""The syntax of MQTT topic filters."""

from __future__ import annotations

import re

_SHARED_SUBSCRIPTION_PREFIX = re.compile(r"^\$(?:share/[^/]+|queue|exclusive)/")


def strip_shared_subscription_prefix(topic: str) -> str:
    """Return a topic filter without the prefix of a shared subscription (MQTT 5, 4.8.2, or one of EMQX's)."""
    return _SHARED_SUBSCRIPTION_PREFIX.sub("", topic)
