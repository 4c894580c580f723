"""Digests by which two brokers recognize a connector that both have, without revealing the secrets in its URL."""

from __future__ import annotations

import hashlib
import json
import re
import socket

from triplewire.broker.config.connector_kinds import POST
from triplewire.broker.config.connectors import InputConfig, OutputConfig

from .names import ConnectorName

_USER_PATTERN = re.compile(r"(?<=://)[^/]*@")
_LOOPBACK_URL_PATTERN = re.compile(r"[^/]*//(localhost|127\.[0-9.]+|\[::1\])[:/].*", re.IGNORECASE)
FEED_ID_PREFIX = "feed:"


def identify_feed(url: str) -> str:
    """Return a name for a feed that reveals no secret, and that stays the same if its login or its query changes."""
    address = _USER_PATTERN.sub("", url, 1).partition("?")[0]
    return FEED_ID_PREFIX + hashlib.blake2b(address.encode(), digest_size=8).hexdigest()


def compute_fingerprints(name: ConnectorName, config: OutputConfig | InputConfig) -> list[str]:
    """Return a connector's fingerprints. Two connectors that share one would duplicate each other's messages.

    One fingerprint covers the URL and the connector's name, and the other the URL and its query or update. So two
    brokers still recognize a connector if only one of them has renamed it, or has edited its SPARQL. An input with a
    shared MQTT subscription has no fingerprints.
    """
    url = _USER_PATTERN.sub("", config.url, 1)
    if isinstance(config, InputConfig) and url.split("/")[3:4] == ["$share"]:
        return []  # the MQTT server gives each message to only one of the subscribers (MQTT 5, 4.8.2)
    machine = socket.gethostname() if _LOOPBACK_URL_PATTERN.fullmatch(f"{url}/") else ""
    sparql = config.query if isinstance(config, OutputConfig) else config.update
    work = [sparql.split(), config.id, sorted(config.bindings.items())]
    if isinstance(config, InputConfig) and config.is_short_form:
        work = [config.sensor, config.each, config.property_, sorted(config.values)]
    # Posts to another name are other messages, whatever the update is.
    identities = [name.name] if config.kind is POST else [name.name, work]
    return [
        hashlib.blake2b(json.dumps([name.section, url, machine, identity]).encode(), digest_size=16).hexdigest()
        for identity in identities
    ]
