"""Digests by which two brokers recognize a connector that both have, without revealing the secrets in its URL."""

from __future__ import annotations

import hashlib
import json
import re
import socket

from triplewire.broker.config.connectors import InputConfig, OutputConfig

from .names import ConnectorName

_USER_PATTERN = re.compile(r"(?<=://)[^/]*@")
_LOOPBACK_URL_PATTERN = re.compile(r"[^/]*//(localhost|127\.[0-9.]+|\[::1\])[:/].*", re.IGNORECASE)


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
    return [
        hashlib.blake2b(json.dumps([name.section, url, machine, identity]).encode(), digest_size=16).hexdigest()
        for identity in (name.name, work)
    ]
