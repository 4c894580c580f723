"""Tests of encoding and validating statuses and instructions."""

from __future__ import annotations

import json
import re
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.any_json import any_json
from support.simulated_nodes import make_node_status

from triplewire.broker.errors import MalformedRequest, ProtocolError
from triplewire.gates.relay.protocol.statuses import (
    NeighborContact,
    NodeStatus,
    NodeStreamStatus,
    StreamInstructions,
    TrackerInstructions,
    TrackerMessageLimits,
)

LIMITS = TrackerMessageLimits(max_streams=8, max_neighbors_per_stream=8)

words = st.text("abcXYZ019_-", min_size=1, max_size=12)
nodes = st.from_regex(r"[A-Za-z0-9_-][A-Za-z0-9_.-]{0,10}", fullmatch=True)
counts = st.integers(0, 2**53 - 1)
stream_names = st.from_regex(r"[A-Za-z0-9_-]{2,10}", fullmatch=True).filter(
    lambda name: name not in {"streams", "secure"}
)
stream_statuses = st.builds(
    NodeStreamStatus,
    epoch=st.just("") | words,
    counter=counts,
    neighbours=st.dictionaries(nodes.map("peer-".__add__), st.none() | st.floats(0, 60_000), max_size=8),
    consumers=counts,
    publishes=st.booleans(),
)
published = st.builds(
    replace,
    stream_statuses,
    key=st.from_regex(r"[A-Za-z0-9_-]{43}", fullmatch=True),
    proof=st.from_regex(r"[A-Za-z0-9_-]{86}", fullmatch=True),
)
statuses = st.builds(
    make_node_status,
    node=nodes,
    instance=words,
    region=st.text(st.characters(blacklist_categories=["Cc", "Cs"]), max_size=64),
    capacity=counts,
    streams_at=st.sampled_from(["", "http://h", "https://h.example:1/under/a/proxy", "http://[::1]:8001"]),
    number=counts,
    carries=st.lists(stream_names, max_size=8).map(tuple),
    streams=st.dictionaries(stream_names, stream_statuses | published, max_size=8),
)


@pytest.mark.slow
@given(statuses)
def test_status_round_trips(status):
    assert NodeStatus.parse(status.node, status.encode(), LIMITS) == status


neighbours = st.builds(
    NeighborContact,
    nodes,
    st.sampled_from(["ws://a:1/links", "wss://[2001:db8::1]/x/links"]),
    st.text(max_size=40),
)
instructions = st.builds(
    TrackerInstructions,
    words,
    st.floats(0, 3600),
    st.dictionaries(
        stream_names,
        st.builds(
            StreamInstructions,
            counts,
            st.lists(neighbours, max_size=8).map(tuple),
            st.text(max_size=40),
            st.floats(0, 1e6),
            st.text(max_size=40),
            counts,
        ),
        max_size=8,
    ),
)


@pytest.mark.slow
@given(instructions)
def test_instructions_round_trip_on_one_line(sent):
    body = sent.encode()
    assert b"\n" not in body
    assert TrackerInstructions.parse(body, LIMITS) == sent
    assert TrackerInstructions.parse(body.decode(), LIMITS) == sent


def test_repr_of_instructions_hides_tickets_and_certificates():
    instructions = TrackerInstructions(
        "e", 3.0, {"S": StreamInstructions(1, (NeighborContact("n", "ws://h", "tkt"),), "crt")}
    )
    assert "tkt" not in repr(instructions)
    assert "crt" not in repr(instructions)


def test_neighbor_contact_round_trips_through_json_and_rejects_a_non_websocket_url():
    neighbour = NeighborContact("n", "ws://h:1/links", "t")
    assert NeighborContact.parse(json.dumps(neighbour.to_json())) == neighbour
    with pytest.raises(ProtocolError, match=r"^links_at: expected a URL"):
        NeighborContact.parse(b'{"node": "n", "links_at": "http://h", "ticket": ""}')


def status_with_field(path, value):
    """Return an encoded status whose field at `path` is set to `value`, or removed if that is `...`."""
    document = json.loads(make_node_status("n", streams={"S": NodeStreamStatus("e", 1, {"m": 1.0})}).encode())
    *parent_path, last = path
    parent = document
    for name in parent_path:
        parent = parent[name]
    if value is ...:
        del parent[last]
    else:
        parent[last] = value
    return json.dumps(document).encode()


@pytest.mark.parametrize(
    ("path", "value", "expected_error"),
    [
        (["instance"], ..., "instance: is required"),
        (["instance"], "", "instance: expected"),
        (["instance"], 7, "instance: input should be a valid string, not 7"),
        (["instance"], "a b", "instance: expected"),
        (["number"], -1, "number: input should be"),
        (["number"], 1.5, "number: input should be"),
        (["number"], True, "number: input should be"),
        (["number"], 2**53, "number: input should be"),
        (["region"], "a\nb", "region: expected"),
        (["region"], "x" * 65, "region: expected"),
        (["region"], "\ud800", "region: expected"),
        (["links_at"], "http://h", "links_at: expected a URL (ws, wss)"),
        (["links_at"], "ws://", "links_at: expected a URL"),
        (["links_at"], "ws://user@h", "links_at: expected a URL"),
        (["links_at"], "ws://h?x=1", "links_at: expected a URL"),
        (["links_at"], "ws://h:99999", "links_at: expected a URL"),
        (["links_at"], "ws://h:0", "links_at: expected a URL"),
        (["links_at"], "ws://[::1", "links_at: expected a URL"),
        (["links_at"], "ws://h/" + "x" * 300, "links_at: expected a URL"),
        (["links_at"], ..., "links_at: is required"),
        (["links_at"], "", "links_at: expected a URL"),
        (["capacity"], ..., "capacity: is required"),
        (["capacity"], "1", "capacity: input should be a valid integer"),
        (["streams"], ..., "streams: is required"),
        (["streams", "S", "neighbours"], ..., "streams.S.neighbours: is required"),
        (["carries"], {}, "carries: expected a JSON array"),
        (["carries"], "S", "carries: expected a JSON array"),
        (["streams_at"], "ftp://h", "streams_at: expected a URL (http, https)"),
        (["streams_at"], "http://h\r\nX: y", "streams_at: expected a URL"),
        (["capacity"], "many", "capacity: input should be a valid integer"),
        (["carries"], ["S", ".."], "carries[1]: expected a stream name"),
        (["carries"], ["S"] * 9, "carries: expected at most 8"),
        (["streams"], [], "streams: expected a JSON object"),
        (["streams", "a/b"], {}, "streams.a/b: expected a stream name"),
        (["streams", "S"], 1, "streams.S: expected a JSON object"),
        (["streams", "S", "counter"], None, "streams.S.counter: input should be"),
        (["streams", "S", "key"], "A" * 42, "streams.S.key: expected an Ed25519 public key"),
        (["streams", "S", "key"], "A" * 43, "streams.S.proof: expected both"),
        (["streams", "S", "proof"], "A" * 86, "streams.S.proof: expected both"),
        (["streams", "S", "proof"], "A" * 85, "streams.S.proof: expected an Ed25519 signature"),
        (["streams", "S", "publishes"], 1, "streams.S.publishes: input should be a valid boolean"),
        (["streams", "S", "consumers"], -1, "streams.S.consumers: input should be"),
        (["streams", "S", "neighbours"], ["m"], "streams.S.neighbours: expected a JSON object"),
        (["streams", "S", "neighbours", "n"], 1, "streams.S.neighbours.n: a node cannot"),
        (["streams", "S", "neighbours", "a b"], 1, "streams.S.neighbours.a b: expected a node ID"),
        (["streams", "S", "neighbours", "m"], -0.1, "streams.S.neighbours.m: input should be"),
        (["streams", "S", "neighbours", "m"], "1", "streams.S.neighbours.m: input should be"),
        (["streams", "S", "neighbours", "m"], 60_001, "streams.S.neighbours.m: input should be"),
        (["streams", "S", "neighbours", "m"], float("nan"), "streams.S.neighbours.m: input should be"),
        (["streams", "S", "neighbours", "m"], float("inf"), "streams.S.neighbours.m: input should be"),
        (["streams", "S", "neighbours", "m"], False, "streams.S.neighbours.m: input should be"),
        (["streams", "S", "neighbours", "m"], 10**400, "streams.S.neighbours.m: input should be"),
    ],
)
def test_invalid_status_error_names_the_field(path, value, expected_error):
    with pytest.raises(MalformedRequest, match="^" + re.escape(expected_error)):
        NodeStatus.parse("n", status_with_field(path, value), LIMITS)


@pytest.mark.parametrize(
    ("body", "expected_error"),
    [
        (b"", "the body is not JSON"),
        (b"\xff", "the body is not JSON"),
        (b"[]", "the body: expected a JSON object, not an array"),
        (b'"\\ud800"', "the body: expected a JSON object"),
        (b"[" * 100_000, "the JSON is nested too deeply"),
        (b"[" + b"[]," * 60_000 + b"1]", "the JSON has more than"),
    ],
)
def test_body_that_is_not_a_small_json_object_is_refused(body, expected_error):
    with pytest.raises(MalformedRequest, match="^" + re.escape(expected_error)):
        NodeStatus.parse("n", body, LIMITS)


def test_too_many_streams_or_neighbors_are_refused():
    many = {f"s{number}": NodeStreamStatus() for number in range(9)}
    with pytest.raises(MalformedRequest, match=r"^streams: expected at most 8"):
        NodeStatus.parse("n", make_node_status("n", streams=many).encode(), LIMITS)
    crowd = {"S": NodeStreamStatus(neighbours={f"m{number}": 1.0 for number in range(9)})}
    with pytest.raises(MalformedRequest, match=r"^streams\.S\.neighbours: expected at most 8"):
        NodeStatus.parse("n", make_node_status("n", streams=crowd).encode(), LIMITS)


@pytest.mark.parametrize("node", ["", ".", "..", "a/b", "a b", "x" * 65, "é"])
def test_invalid_node_id_is_refused(node):
    with pytest.raises(MalformedRequest, match=r"^node: expected a node ID"):
        NodeStatus.parse(node, make_node_status("n").encode(), LIMITS)


@pytest.mark.parametrize("name", ["counter", "neighbours", "certificate", "p99_ms", "refused"])
def test_stream_instructions_without_a_required_field_are_refused(name):
    document = json.loads(TrackerInstructions("e", 3.0, {"S": StreamInstructions(1)}).encode())
    del document["streams"]["S"][name]
    with pytest.raises(ProtocolError, match=rf"^streams\.S\.{name}: is required"):
        TrackerInstructions.parse(json.dumps(document), LIMITS)


def test_optional_fields_get_defaults_and_unknown_fields_are_ignored():
    """Older and newer nodes send such statuses. The node ID comes from the URL, never from the body."""
    body = b'{"node":"x","instance":"i","links_at":"ws://h/","capacity":1,"streams":{"S":{"neighbours":{},"new":1}}}'
    expected = NodeStatus(node="n", instance="i", links_at="ws://h", capacity=1, streams={"S": NodeStreamStatus()})
    assert NodeStatus.parse("n", body, LIMITS) == expected


def test_error_message_for_a_json_key_with_a_lone_surrogate_is_encodable_as_utf8():
    with pytest.raises(MalformedRequest) as raised:
        NodeStatus.parse("n", status_with_field(["streams", "\ud800"], {}), LIMITS)
    assert str(raised.value).encode().startswith(b"streams.")


json_values = any_json(words)
FIELD_PATHS = [
    [name]
    for name in (
        "instance",
        "number",
        "region",
        "links_at",
        "streams_at",
        "capacity",
        "carries",
        "streams",
    )
] + [
    ["streams", "S"],
    *[["streams", "S", name] for name in ("epoch", "counter", "neighbours", "consumers", "publishes", "key", "proof")],
    ["streams", "S", "neighbours", "m"],
]


def error_message(read, body, error):
    """Return the message of the error that parsing `body` raises, or None."""
    try:
        read(body)
    except error as raised:
        return str(raised)
    return None


@given(st.sampled_from(FIELD_PATHS), json_values)
def test_any_json_in_any_field_gives_a_status_or_an_encodable_error(path, value):
    body = status_with_field(path, value)
    message = error_message(lambda body: NodeStatus.parse("n", body, LIMITS), body, MalformedRequest)
    if message is None:
        status = NodeStatus.parse("n", body, LIMITS)
        assert NodeStatus.parse("n", status.encode(), LIMITS) == status
    else:
        assert message.encode()
        assert len(message) < 500


@given(json_values)
def test_any_json_as_stream_instructions_is_parsed_or_raises_protocol_error(value):
    body = json.dumps({"epoch": "e", "heartbeat_s": 3, "streams": {"S": value}})
    message = error_message(lambda body: TrackerInstructions.parse(body, LIMITS), body, ProtocolError)
    assert message is None or message.startswith("streams.S")
