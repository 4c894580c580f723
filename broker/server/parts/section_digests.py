"""Digests of the sections for rules, triggers, connectors and the like, by which a reload or a cluster finds changes.

A digest covers what a section means: its settings, the contents of its files, and the prefixes that it uses. There are
two for each section. The *local* one covers everything, and never leaves the process. The *shared* one leaves out the
secrets, and whatever may differ between the machines of a cluster: paths, logins, timeouts and buffer sizes.

Brokers of different versions compare their shared digests. So these omit the settings that have their default
(`described_settings.py`).
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from triplewire.broker.config import Config, InputConfig, OutputConfig
from triplewire.broker.config.connector_kinds import MQTT
from triplewire.broker.config.described_settings import describe_settings
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.sparql.prologue import select_used_prefixes

_SECRET_FILE_SETTINGS = ("secret", "ca", "certificate", "certificate_key")
_LOCAL_SETTINGS = frozenset(
    {
        *_SECRET_FILE_SETTINGS,
        *("rules", "shapes", "jsap", "id", "directory"),  # the contents count instead
        *("sasl", "token_url", "token_scope", "sasl_extensions", "mqtt_version"),
        *("timeout_s", "not_found_s", "repeat_s", "max_lag_s", "max_silence_s"),
        *("batch", "in_flight", "waiting_bytes", "set_aside_bytes"),
    }
)
_USER_OR_QUERY_PATTERN = re.compile(r"(?<=://)[^/]*@|\?.*")


class SectionDigests:
    """The digests of one broker's sections, by names such as `inputs.sensors` and `inference`."""

    def __init__(self, config: Config) -> None:
        self.local: dict[str, str] = {}
        self.shared: dict[str, str] = {}
        self._config = config

    def add(
        self,
        name: str,
        section: Any,
        contents: object = None,
        *,
        sparql: Iterable[str] | None = None,
        is_shared: bool = True,
    ) -> None:
        """Compute the digests of a section.

        Args:
            name: The section's full name, which starts with its field in `Config`.
            section: The section's settings.
            contents: What the section has read from files, as a value for JSON.
            sparql: The texts that the section interprets with the settings in `[sparql]`, if any.
            is_shared: Whether all brokers on Kafka should have the same section.
        """
        assert hasattr(self._config, name.partition(".")[0]), f"{name} is not the full name of a section"
        settings = describe_settings(section)
        meaning = [contents, None if sparql is None else self._describe_sparql_context("\n".join(sparql))]
        secrets = [digest_file(settings[key]) for key in _SECRET_FILE_SETTINGS if key in settings]
        self.local[name] = _digest([settings, meaning, secrets])
        if not is_shared:
            return
        shared_settings = {key: value for key, value in settings.items() if key not in _LOCAL_SETTINGS}
        if isinstance(section, InputConfig | OutputConfig):
            shared_settings["url"] = _remove_secrets_from_url(section)
        if "headers" in shared_settings:  # their values are often tokens
            shared_settings["headers"] = sorted(shared_settings["headers"])
        self.shared[name] = _digest([shared_settings, meaning])

    def _describe_sparql_context(self, text: str) -> object:
        sparql = self._config.sparql
        return [sparql.base_iri, sparql.union_default_graph, select_used_prefixes(sparql.prefixes, text)]


@dataclass(frozen=True, slots=True)
class SectionChanges:
    """The enabled sections of two versions of the settings, by their full names such as `triggers.alarm`."""

    added: list[str]
    changed: list[str]
    removed: list[str]
    unchanged: frozenset[str]

    @classmethod
    def between(cls, old: Mapping[str, str], new: Mapping[str, str]) -> SectionChanges:
        """Compare the local digests of the sections."""
        unchanged = frozenset(name for name, digest in new.items() if old.get(name) == digest)
        return cls(
            added=[name for name in new if name not in old],
            changed=[name for name in new if name in old and name not in unchanged],
            removed=[name for name in old if name not in new],
            unchanged=unchanged,
        )

    def affect(self, *sections: str) -> bool:
        """Return whether anything is added, changed or removed under any of `sections`, such as `triggers`."""
        return any(name.partition(".")[0] in sections for name in (*self.added, *self.changed, *self.removed))


def digest_file(file: str) -> str:
    """Return a digest of a regular file's contents, or "" if it is unreadable. Reading a pipe would consume it."""
    path = Path(file)
    try:
        return hashlib.blake2b(path.read_bytes(), digest_size=16).hexdigest() if path.is_file() else ""
    except (OSError, ValueError):
        return ""


def _remove_secrets_from_url(connector: InputConfig | OutputConfig) -> object:
    if connector.kind is None or not connector.kind.has_topics:
        return _USER_OR_QUERY_PATTERN.sub("", connector.url)
    address = TopicAddress.parse(connector.url)
    return [connector.kind is MQTT, sorted(address.hosts), address.topic]


def _digest(value: object) -> str:
    return hashlib.blake2b(json.dumps(value, sort_keys=True).encode(), digest_size=16).hexdigest()
