"""URLs of topics: `mqtt://user@host:1883/topic` and `kafka://host:9092,other:9092/topic`, over TLS `mqtts` and `kafka+ssl`.

All that stands behind the host is the topic, as it is written: `#`, `?` and `%` mean nothing else here.
"""

from __future__ import annotations

import re
import types
from collections.abc import Mapping
from typing import NamedTuple

from triplewire.broker.errors import ConfigError

# Whether it is over TLS, and the port that is meant where none is said.
_SCHEMES: Mapping[str, tuple[bool, int]] = types.MappingProxyType(
    {"mqtt": (False, 1883), "mqtts": (True, 8883), "kafka": (False, 9092), "kafka+ssl": (True, 9092)}
)
SCHEMES = tuple(_SCHEMES)
_HOST = re.compile(r"(\[[0-9A-Fa-f:.%]+\]|[^\[\]:/@\s]+)(?::(\d{1,5}))?")


class TopicAddress(NamedTuple):
    """Where a topic is; the hosts of a cluster are several."""

    scheme: str
    user: str
    hosts: tuple[tuple[str, int], ...]
    topic: str

    @classmethod
    def of(cls, url: str) -> TopicAddress:
        """The parts of such a URL.

        Raises:
            ConfigError: it is none, without the path of the setting.
        """
        scheme, _, rest = url.partition("://")
        place, _, topic = rest.partition("/")
        if scheme not in _SCHEMES or not place or not topic:
            raise ConfigError(f"must be like {SCHEMES[0]}://host/topic or {SCHEMES[2]}://host/topic")
        user, at, hosts = place.rpartition("@")
        if ":" in user:
            raise ConfigError("must have no password in it: its file is named by secret")
        if at and not user:
            raise ConfigError("has an @ and no user before it")
        found = []
        for written in hosts.split(","):
            match = _HOST.fullmatch(written)
            if match is None or int(match[2] or 1) not in range(1, 65_536):
                raise ConfigError(f"has {written!r:.100} where a host and its port were expected")
            found.append((match[1].strip("[]"), int(match[2] or _SCHEMES[scheme][1])))
        if scheme.startswith("mqtt") and len(found) > 1:
            raise ConfigError("has several hosts, and MQTT knows one")
        return cls(scheme, user, tuple(found), topic)

    @classmethod
    def of_journal(cls, servers: str, topic: str) -> TopicAddress:
        """That of `journal.kafka` and `journal.topic`; without a scheme, `kafka://` is meant.

        Raises:
            ConfigError: it is none.
        """
        scheme, _, place = servers.replace(" ", "").removesuffix("/").rpartition("://")
        if scheme not in {"", "kafka", "kafka+ssl"} or "/" in place:
            raise ConfigError("journal.kafka must be like host:9092,other:9092 or kafka+ssl://user@host:9093")
        try:
            return cls.of(f"{scheme or 'kafka'}://{place}/{topic}")
        except ConfigError as error:
            raise ConfigError(f"journal.kafka {error}") from error

    @property
    def is_tls(self) -> bool:
        """Whether the connection is over TLS."""
        return _SCHEMES[self.scheme][0]

    @property
    def is_mqtt(self) -> bool:
        """Whether it is a topic of MQTT; else it is Kafka's."""
        return self.scheme.startswith("mqtt")

    @property
    def shown(self) -> str:
        """For people: without the user."""
        hosts = ",".join(f"{host}:{port}" for host, port in self.hosts)
        return f"{self.scheme}://{hosts}/{self.topic}"
