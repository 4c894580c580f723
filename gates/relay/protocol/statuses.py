"""The JSON messages between a node and a tracker: the node's status, and the tracker's instructions.

::

    PUT /nodes/{node}
        {"instance","number","region","links_at","streams_at","capacity","carries":[..],
         "streams":{S:{"epoch","counter","neighbours":{node: rtt_ms|null},"consumers","publishes","key","proof"}}}
    200 {"epoch","heartbeat_s",
         "streams":{S:{"counter","neighbours":[{"node","links_at","ticket"}],"certificate","p99_ms","refused","nodes"}}}

Each message carries the complete state, not a change, so the next message makes up for a lost one. The names of the
dataclass fields are the JSON keys.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Annotated, Any

from pydantic import BeforeValidator, Field, StrictBool, ValidationInfo

from triplewire.broker.errors import MalformedRequest, ProtocolError

from .documents import (
    NodeId,
    NonNegativeJsonInt,
    ShortIdentifierStr,
    StreamName,
    build_pattern_validator,
    build_predicate_validator,
    build_required_fields_validator,
    build_url_validator,
    parse_json_into_dataclass,
)

_NODE_STATUS_JSON_KEYS = (
    "instance",
    "number",
    "region",
    "links_at",
    "streams_at",
    "capacity",
    "carries",
    "streams",
)


@dataclass(frozen=True, slots=True)
class TrackerMessageLimits:
    """Maximum number of streams in one message, and of neighbors in one stream."""

    max_streams: int = 1000
    max_neighbors_per_stream: int = 64


def _build_length_validator(get_limit: Callable[[TrackerMessageLimits], int]) -> BeforeValidator:
    """Build a validator that checks a collection's length against `TrackerMessageLimits` before reading its entries."""

    def validate(value: object, info: ValidationInfo) -> object:
        assert isinstance(info.context, TrackerMessageLimits)
        limit = get_limit(info.context)
        if isinstance(value, list | dict) and len(value) > limit:
            raise ValueError(f"expected at most {limit} entries")
        return value

    return BeforeValidator(validate)


_STREAM_COUNT_VALIDATOR = _build_length_validator(lambda limits: limits.max_streams)
_NEIGHBOR_COUNT_VALIDATOR = _build_length_validator(lambda limits: limits.max_neighbors_per_stream)
_LinkUrl = Annotated[str, build_url_validator("ws", "wss")]
_SignedToken = Annotated[str, Field(max_length=8192)]
_RoundTripMs = Annotated[float, Field(strict=True, ge=0, le=60_000)]
_RegionLabel = Annotated[
    str, build_pattern_validator("[^\x00-\x1f\x7f\ud800-\udfff]{0,64}", "at most 64 printable characters")
]
_Base64PublicKey = Annotated[
    str,
    build_pattern_validator(r"([A-Za-z0-9_-]{43})?", "an Ed25519 public key (32 bytes in unpadded base64url) or ''"),
]
_Base64Signature = Annotated[
    str,
    build_pattern_validator(r"([A-Za-z0-9_-]{86})?", "an Ed25519 signature (64 bytes in unpadded base64url) or ''"),
]


@dataclass(frozen=True, slots=True)
class NodeStreamStatus:
    """A node's report to its tracker on one stream that it has joined: its links, consumers and publishing key.

    Attributes:
        epoch: Epoch of the newest instructions that the node has applied; empty before the first.
        counter: Counter of those instructions; 0 before the first.
        neighbours: Round-trip time in ms to each linked neighbor, or 0 if it is not measured yet. None marks an
            assigned neighbor that is unreachable. A neighbor that the node is still dialing is left out.
        consumers: Number of the stream's consumers at the node.
        publishes: Whether the node publishes in the stream.
        key: Public key of the node's own chain; empty if the node does not publish.
        proof: Signature that proves possession of the private key; empty if the node does not publish.
    """

    epoch: ShortIdentifierStr = ""
    counter: NonNegativeJsonInt = 0
    neighbours: Annotated[Mapping[NodeId, _RoundTripMs | None], _NEIGHBOR_COUNT_VALIDATOR] = field(default_factory=dict)
    consumers: NonNegativeJsonInt = 0
    publishes: StrictBool = False
    key: _Base64PublicKey = ""
    proof: _Base64Signature = field(default="", repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeStatus:
    """A node's complete report to its tracker, which also serves as the node's heartbeat.

    Attributes:
        node: ID of the node.
        instance: Random name of the node's process, which changes at every start.
        region: Label of the node's location.
        links_at: URL at which the node accepts links.
        streams_at: Base URL of the node's stream port; empty if the node serves no consumers.
        capacity: Maximum number of consumers that the node wants.
        streams: Report on each stream that the node has joined.
        carries: Streams that the node would join for a consumer. Consumers are sent there if no node has joined.
        number: Sequence number from 1, so that a late status changes nothing; 0 if the node does not count.
    """

    node: NodeId
    instance: Annotated[
        ShortIdentifierStr, build_predicate_validator(bool, "a name that is different for each process")
    ]
    region: _RegionLabel = ""
    links_at: _LinkUrl
    streams_at: Annotated[str, build_url_validator("http", "https", allow_empty=True)] = ""
    capacity: NonNegativeJsonInt
    streams: Annotated[
        Mapping[StreamName, Annotated[NodeStreamStatus, build_required_fields_validator("neighbours")]],
        _STREAM_COUNT_VALIDATOR,
    ]
    carries: Annotated[tuple[StreamName, ...], _STREAM_COUNT_VALIDATOR] = ()
    number: NonNegativeJsonInt = 0

    def encode(self) -> bytes:
        """Return the body of `PUT /nodes/{node}`."""
        return _encode_json({name: getattr(self, name) for name in _NODE_STATUS_JSON_KEYS})

    @classmethod
    def parse(cls, node: str, body: bytes, limits: TrackerMessageLimits) -> NodeStatus:
        """Parse the body of `PUT /nodes/{node}`.

        Raises:
            MalformedRequest: The status is invalid. The message names the field and what was expected.
        """
        try:
            status = parse_json_into_dataclass(cls, body, context=limits, node=node)
        except ProtocolError as error:
            raise MalformedRequest(str(error)) from error
        for name, stream in status.streams.items():
            if node in stream.neighbours:
                raise MalformedRequest(f"streams.{name}.neighbours.{node}: a node cannot be its own neighbor")
            if bool(stream.key) != bool(stream.proof):
                raise MalformedRequest(f"streams.{name}.proof: expected both a key and a proof, or neither")
        return status


@dataclass(frozen=True, slots=True)
class NeighborContact:
    """A node to link with: its ID, its link URL, and the ticket that permits the link."""

    node: NodeId
    links_at: _LinkUrl
    ticket: _SignedToken = field(repr=False)

    def to_json(self) -> dict[str, str]:
        """Return the neighbor as a JSON object."""
        return _to_json_object(self)

    @classmethod
    def parse(cls, body: bytes | str) -> NeighborContact:
        """Parse a tracker's response that names one node.

        Raises:
            ProtocolError: The response is invalid. The message names the field and what was expected.
        """
        return parse_json_into_dataclass(cls, body)


@dataclass(frozen=True, slots=True)
class StreamInstructions:
    """A tracker's complete instructions to one node for one stream, such as which neighbors to link with.

    Attributes:
        counter: Sequence number of the instructions within the tracker's epoch.
        neighbours: Nodes to link with.
        certificate: Certificate of the node's chain; empty if the node has none.
        p99_ms: Estimated 99th percentile of the delay between two nodes; 0 if it is not known yet.
        refused: Reason why the node may not join the stream; empty if it may.
        nodes: Number of nodes in the stream. It tells a node without neighbors whether it is alone or unreachable.
    """

    counter: NonNegativeJsonInt
    neighbours: Annotated[tuple[NeighborContact, ...], _NEIGHBOR_COUNT_VALIDATOR] = ()
    certificate: _SignedToken = field(default="", repr=False)
    p99_ms: Annotated[float, Field(strict=True, ge=0, le=1e6)] = 0.0
    refused: Annotated[str, Field(max_length=1000)] = ""
    nodes: NonNegativeJsonInt = 0


_InstructionsWithRequiredFields = Annotated[
    StreamInstructions, build_required_fields_validator("neighbours", "certificate", "p99_ms", "refused")
]


@dataclass(frozen=True, slots=True)
class TrackerInstructions:
    """A tracker's response to a status, with instructions for each of the node's streams.

    A stream on which the tracker has not decided yet is left out, and the node keeps its links in that stream.
    """

    epoch: ShortIdentifierStr
    heartbeat_s: Annotated[float, Field(strict=True, ge=0, le=3600)]
    streams: Annotated[Mapping[StreamName, _InstructionsWithRequiredFields], _STREAM_COUNT_VALIDATOR]

    def encode(self) -> bytes:
        """Return the instructions as one line of JSON, for a response body or a server-sent event."""
        return _encode_json(self)

    @classmethod
    def parse(cls, body: bytes | str, limits: TrackerMessageLimits) -> TrackerInstructions:
        """Parse a tracker's instructions.

        Raises:
            ProtocolError: The instructions are invalid. The message names the field and what was expected.
        """
        return parse_json_into_dataclass(cls, body, context=limits)


def _encode_json(document: object) -> bytes:
    return json.dumps(document, separators=(",", ":"), allow_nan=False, default=_to_json_object).encode()


def _to_json_object(instance: Any) -> dict[str, Any]:
    """Return the fields of a dataclass in order. Unlike `asdict`, this does not copy nested values."""
    return {name: getattr(instance, name) for name in instance.__slots__}
