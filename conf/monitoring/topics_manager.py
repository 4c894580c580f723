"""Mappings from reading names to observations, written by `TopicMappingManager`, read by `TopicToObservationIndex`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping as AbstractMapping
from dataclasses import asdict, dataclass
from typing import Any

from pyoxigraph import Literal, NamedNode

from triplewire.broker.errors import ProfileError
from triplewire.clients import AsyncGenericClient, ClientSettings, Solution
from triplewire.clients.protocol.closing import AsyncClosing
from triplewire.jsap import Profile
from triplewire.jsap.json_members import get_object, get_string, join_dotted_path

from .services import MonitoringConsumer

MAPPINGS_JSAP_KEY_PATH = "extended.semantic-mappings"


@dataclass(frozen=True, slots=True)
class TopicToObservationMapping:
    """A mapping from the name of a sensor reading, by default its MQTT topic, to the observation that it updates.

    IRIs may be prefixed names from the profile.
    """

    topic: str
    observation: str
    unit: str
    location: str
    label: str
    comment: str = ""

    @classmethod
    def from_jsap_entry(cls, topic: str, entry: AbstractMapping[str, Any], path: str) -> TopicToObservationMapping:
        """Parse an entry of `semantic-mappings`. The label defaults to the topic.

        Raises:
            ProfileError: A member is missing or is not a string.
        """
        iris = {name: get_string(entry, name, path) for name in ("observation", "unit", "location")}
        missing = [name for name, value in iris.items() if not value]
        if missing:
            raise ProfileError(join_dotted_path(path, missing[0]), "missing")
        return cls(
            topic,
            **{name: value or "" for name, value in iris.items()},
            label=get_string(entry, "label", path) or topic,
            comment=get_string(entry, "comment", path) or "",
        )

    def to_sparql_bindings(self) -> dict[str, object]:
        """Return the mapping's fields as values for the variables of the ADD_OBSERVATION update."""
        return {**asdict(self)}


def parse_topic_mappings(extended: AbstractMapping[str, Any]) -> list[TopicToObservationMapping]:
    """Parse the topic mappings in the `extended` member of a profile.

    Raises:
        ProfileError: A mapping is invalid.
    """
    entries = get_object(extended, "semantic-mappings", "extended")
    return [
        TopicToObservationMapping.from_jsap_entry(
            topic, get_object(entries, topic, MAPPINGS_JSAP_KEY_PATH), f"{MAPPINGS_JSAP_KEY_PATH}.{topic}"
        )
        for topic in entries
    ]


class TopicToObservationIndex(MonitoringConsumer):
    """Live index from reading names to observations, kept current by a subscription to TOPICS."""

    def __init__(self, profile: Profile, settings: ClientSettings | None = None) -> None:
        super().__init__(profile, "TOPICS", settings=settings)
        self._observations_by_topic: defaultdict[str, set[NamedNode]] = defaultdict(set)

    def get_observations(self, name: str) -> tuple[NamedNode, ...]:
        """Return the observations mapped to a reading name: usually one, or none if the name is not mapped yet."""
        return tuple(self._observations_by_topic.get(name, ()))

    def on_added(self, rows: list[Solution]) -> None:
        """Index the mappings from reading names to observations that the subscription reports as added."""
        for row in rows:
            match row:
                case {"topic": Literal(value=topic), "observation": NamedNode() as observation}:
                    self._observations_by_topic[topic].add(observation)

    def on_removed(self, rows: list[Solution]) -> None:
        """Drop the mappings from reading names to observations that the subscription reports as removed."""
        for row in rows:
            match row:
                case {"topic": Literal(value=topic), "observation": NamedNode() as observation}:
                    self._observations_by_topic[topic].discard(observation)
                    if not self._observations_by_topic[topic]:
                        del self._observations_by_topic[topic]


class TopicMappingManager(AsyncClosing):
    """Client that adds and removes topic mappings. A running adapter is notified of each change immediately."""

    def __init__(self, profile: Profile, settings: ClientSettings | None = None) -> None:
        self._profile = profile
        self._broker_client = AsyncGenericClient(profile, settings=settings)

    async def add_all_profile_mappings(self) -> int:
        """Add every mapping in the profile, and return their number.

        Raises:
            ProfileError: A mapping is invalid, in which case none is added.
            ClientError: The broker is unreachable or rejects the update.
        """
        profile_mappings = parse_topic_mappings(self._profile.extended)
        for mapping in profile_mappings:
            await self.add_mapping(mapping)
        return len(profile_mappings)

    async def add_mapping(self, mapping: TopicToObservationMapping) -> None:
        """Add a mapping, or replace the description of its observation while preserving the current value.

        Raises:
            ProfileError: The mapping contains an invalid IRI.
            ClientError: The broker is unreachable or rejects the update.
        """
        await self._broker_client.update("ADD_OBSERVATION", mapping.to_sparql_bindings())

    async def remove_observation(self, observation: str) -> None:
        """Remove an observation with its mapping and its value. Raises the same exceptions as `add_mapping`."""
        await self._broker_client.update("REMOVE_OBSERVATION", observation=observation)

    async def close(self) -> None:
        """Close the connections."""
        await self._broker_client.close()
