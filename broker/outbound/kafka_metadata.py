"""Fetching the ID and the partitions of a Kafka topic.

The ID distinguishes a topic from an earlier one with the same name. It requires version 10 of the Metadata API
(Kafka 2.8), which aiokafka does not implement.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from aiokafka.errors import for_code
from aiokafka.protocol.api import Request, RequestStruct, Response
from aiokafka.protocol.metadata import MetadataRequest_v4
from aiokafka.protocol.types import Boolean, CompactArray, CompactString, Int16, Int32, Int64, Schema

from .kafka import send_to_any_node

_TEXT = CompactString("utf-8")
_NODE_IDS = CompactArray(Int32)


class TopicMetadata(NamedTuple):
    """A topic's identity, and its partitions with and without a leader. `topic_id` is empty before Kafka 2.8."""

    cluster_id: str
    topic_id: str
    available_partitions: frozenset[int]
    offline_partitions: frozenset[int]


def _define_struct(**fields: Any) -> Any:
    return Schema(*fields.items(), tagged_fields=())


class _ResponseV10(Response):  # type: ignore[misc]  # aiokafka has no types
    API_KEY = 3
    API_VERSION = 10
    SCHEMA = _define_struct(
        throttle_time_ms=Int32,
        brokers=CompactArray(_define_struct(node_id=Int32, host=_TEXT, port=Int32, rack=_TEXT)),
        cluster_id=_TEXT,
        controller_id=Int32,
        topics=CompactArray(
            _define_struct(
                error_code=Int16,
                topic=_TEXT,
                id_high=Int64,
                id_low=Int64,
                is_internal=Boolean,
                partitions=CompactArray(
                    _define_struct(
                        error_code=Int16,
                        partition=Int32,
                        leader=Int32,
                        leader_epoch=Int32,
                        replicas=_NODE_IDS,
                        isr=_NODE_IDS,
                        offline_replicas=_NODE_IDS,
                    )
                ),
                authorized_operations=Int32,
            )
        ),
        authorized_operations=Int32,
    )


class _RequestV10(RequestStruct):  # type: ignore[misc]
    API_KEY = 3
    API_VERSION = 10
    RESPONSE_TYPE = _ResponseV10
    SCHEMA = _define_struct(
        topics=CompactArray(_define_struct(id_high=Int64, id_low=Int64, topic=_TEXT)),
        allow_auto_topic_creation=Boolean,
        include_cluster_authorized_operations=Boolean,
        include_topic_authorized_operations=Boolean,
    )


class _MetadataRequest(Request[MetadataRequest_v4 | _RequestV10]):  # type: ignore[misc]
    """A Metadata request in version 10 if Kafka supports it, or else 4. Like any consumer, it may create the topic."""

    API_KEY = 3

    def __init__(self, topic: str) -> None:
        self._topic = topic

    def build(self, request_struct_class: Any) -> Any:
        if request_struct_class is _RequestV10:
            return _RequestV10([(0, 0, self._topic)], True, False, False)
        return request_struct_class([self._topic], True)


async def fetch_topic_metadata(consumer: Any, topic: str) -> TopicMetadata:
    """Describe a topic through the connections of a started consumer.

    Raises:
        KafkaError: Kafka is unreachable, or the topic does not exist or may not be read.
    """
    response = (await send_to_any_node(consumer, _MetadataRequest(topic))).to_object()
    (description,) = response["topics"]
    if description["error_code"]:
        raise for_code(description["error_code"])(topic)
    id_parts = description.get("id_high", 0), description.get("id_low", 0)
    topic_id = b"".join(map(Int64.encode, id_parts)).hex() if any(id_parts) else ""
    partitions = frozenset(each["partition"] for each in description["partitions"])
    offline = frozenset(each["partition"] for each in description["partitions"] if each["leader"] < 0)
    return TopicMetadata(response["cluster_id"] or "", topic_id, partitions - offline, offline)
