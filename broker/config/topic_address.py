"""Parse topic URLs such as `mqtt://user@host:1883/topic` and `kafka://host:9092,other:9092/topic`.

The schemes for TLS are `mqtts` and `kafka+ssl`. Everything after the host is the literal topic: `#`, `?` and `%` have
no special meaning.
"""

from __future__ import annotations

import re
import types
from collections.abc import Mapping
from typing import NamedTuple

from triplewire.broker.errors import ConfigError
from triplewire.broker.runtime.addresses import format_address
from triplewire.broker.values.redaction import redact_url_credentials

from .connector_kinds import MQTT

# For each scheme: whether it uses TLS, and its default port.
_TLS_AND_DEFAULT_PORT_BY_SCHEME: Mapping[str, tuple[bool, int]] = types.MappingProxyType(
    {"mqtt": (False, 1883), "mqtts": (True, 8883), "kafka": (False, 9092), "kafka+ssl": (True, 9092)}
)
TOPIC_URL_SCHEMES = tuple(_TLS_AND_DEFAULT_PORT_BY_SCHEME)
_HOST_AND_PORT = re.compile(r"(\[[0-9A-Fa-f:.%]+\]|[^\[\]:/@\s]+)(?::(\d{1,5}))?")


class TopicAddress(NamedTuple):
    """The location of an MQTT or Kafka topic. A Kafka cluster can have several hosts."""

    scheme: str
    user: str
    hosts: tuple[tuple[str, int], ...]
    topic: str

    @classmethod
    def parse(cls, url: str) -> TopicAddress:
        """Parse a topic URL.

        Raises:
            ConfigError: The URL is invalid. The caller must prefix the message with the name of the setting.
        """
        scheme, _, rest = url.partition("://")
        authority, _, topic = rest.partition("/")
        if scheme not in _TLS_AND_DEFAULT_PORT_BY_SCHEME or not authority or not topic:
            raise ConfigError(
                f"must be like {TOPIC_URL_SCHEMES[0]}://host/topic or {TOPIC_URL_SCHEMES[2]}://host/topic"
            )
        user, at, hosts = authority.rpartition("@")
        if redact_url_credentials(url) != url or ":" in user:
            raise ConfigError("must not contain a password: put it into a file, and name that in `secret`")
        if at and not user:
            raise ConfigError("has an @ and no user before it")
        addresses = []
        for host_and_port in hosts.split(","):
            match = _HOST_AND_PORT.fullmatch(host_and_port)
            if match is None or int(match[2] or 1) not in range(1, 65_536):
                raise ConfigError(f"has {host_and_port!r:.100} where a host and its port were expected")
            addresses.append((match[1].strip("[]"), int(match[2] or _TLS_AND_DEFAULT_PORT_BY_SCHEME[scheme][1])))
        if scheme in MQTT.schemes and len(addresses) > 1:
            raise ConfigError("has several hosts, but MQTT allows only one")
        return cls(scheme, user, tuple(addresses), topic)

    @classmethod
    def from_kafka_journal_settings(cls, servers: str, topic: str) -> TopicAddress:
        """Parse the settings `journal.kafka` and `journal.topic`. The scheme defaults to `kafka://`.

        Raises:
            ConfigError: The settings are invalid.
        """
        scheme, _, authority = servers.replace(" ", "").removesuffix("/").rpartition("://")
        if scheme not in {"", "kafka", "kafka+ssl"} or "/" in authority:
            raise ConfigError("journal.kafka must be like host:9092,other:9092 or kafka+ssl://user@host:9093")
        try:
            return cls.parse(f"{scheme or 'kafka'}://{authority}/{topic}")
        except ConfigError as error:
            raise ConfigError(f"journal.kafka {error}") from error

    @property
    def is_tls(self) -> bool:
        """Whether the connection uses TLS."""
        return _TLS_AND_DEFAULT_PORT_BY_SCHEME[self.scheme][0]

    @property
    def display_url(self) -> str:
        """The URL without the user, for logs and status pages."""
        hosts = ",".join(format_address(host, port) for host, port in self.hosts)
        return f"{self.scheme}://{hosts}/{self.topic}"
