"""Tests for the Secure Event Protocol's messages: transcripts of real clients, round trips, and invalid input."""

from __future__ import annotations

import json
from collections import Counter
from contextlib import suppress
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal, NamedNode
from support.examples import examples

from triplewire.broker.errors import BrokerRefused, ProtocolError
from triplewire.broker.model import (
    BindingsDelta,
    Failure,
    Notification,
    Query,
    SubscriptionResumePoint,
    Unsubscribed,
)
from triplewire.broker.wire.subscribe import (
    InvalidClientMessageError,
    RenewTokenMessage,
    SubscribeMessage,
    TokenRenewedMessage,
    UnsubscribeMessage,
    decode_broker_message,
    decode_client_message,
    decode_failure,
    encode_broker_message,
    encode_broker_message_bytes,
    encode_client_message,
    failure_to_exception,
    json_to_utf8,
)

GOLDEN = Path(__file__).parent / "golden"
SPUID = "sepa://subscription/8e7c1f2a-7f5e-4a53-9df1-0d9d4a4e7a10"
INTEGER = "^^<http://www.w3.org/2001/XMLSchema#integer>"


def golden(name):
    """Load the transcripts in a golden file as pytest parameters."""
    results = json.loads((GOLDEN / f"{name}.json").read_text(encoding="utf-8"))
    return [pytest.param(entry, id=entry["name"]) for entry in results]


def parse_term(text):
    """Parse the subset of N-Triples terms that the transcripts use."""
    if text is None:
        return None
    if text.startswith("<"):
        return NamedNode(text[1:-1])
    if text.startswith("_:"):
        return BlankNode(text[2:])
    value, _, tag = text[1:].rpartition('"')
    return Literal(int(value)) if tag == INTEGER else Literal(value, language=tag[1:])


def expected_client_message(entry):
    """Build the message that a client's transcript should decode to."""
    if "unsubscribe" in entry:
        return UnsubscribeMessage(**entry["unsubscribe"])
    value = entry["subscribe"]
    query = Query(value["sparql"], tuple(value["default_graphs"]), tuple(value["named_graphs"]))
    return SubscribeMessage(query, value["alias"], value["authorization"])


def expected_broker_message(entry):
    """Build the message that a broker's transcript should decode to."""
    if "unsubscribed" in entry:
        return Unsubscribed(**entry["unsubscribed"])
    if "failure" in entry:
        return Failure(**entry["failure"])
    reported = entry["notification"]
    added, removed = (
        Counter(tuple(parse_term(text) for text in row) for row in reported[side]) for side in ("added", "removed")
    )
    delta = BindingsDelta(tuple(reported["vars"]), added, removed)
    return Notification(reported["spuid"], reported["alias"], reported["sequence"], delta)


@pytest.mark.parametrize("entry", golden("client"))
def test_recorded_messages_of_sepa_clients_decode_to_the_expected_requests(entry):
    """The transcripts are from sepy, sepa-js and the Java clients."""
    noun = expected_client_message(entry)
    assert decode_client_message(entry["text"]) == noun
    assert decode_client_message(encode_client_message(noun)) == noun


@pytest.mark.parametrize("entry", golden("refused"))
def test_invalid_client_message_is_rejected_with_an_error_code_and_its_subscription_alias(entry):
    with pytest.raises(InvalidClientMessageError) as caught:
        decode_client_message(entry["text"])
    assert (caught.value.code, caught.value.alias) == (entry["code"], entry["alias"])
    assert str(caught.value)


@pytest.mark.parametrize("entry", golden("broker"))
def test_broker_messages_encode_to_and_decode_from_their_recorded_json(entry):
    noun = expected_broker_message(entry)
    assert encode_broker_message(noun) == entry["text"]
    assert decode_broker_message(entry["text"]) == noun
    assert decode_broker_message(entry["text"].encode()) == noun


def test_empty_object_as_added_or_removed_results_is_decoded_as_no_rows():
    full = '{"head":{"vars":["x"]},"results":{"bindings":[{"x":{"type":"bnode","value":"b"}}]}}'
    for added, removed in ((full, "{}"), ("{}", full)):
        reported = decode_broker_message(
            f'{{"notification":{{"spuid":"s","sequence":1,"addedResults":{added},"removedResults":{removed}}}}}'
        )
        assert isinstance(reported, Notification)
        assert reported.delta.vars == ("x",)
        assert sum((reported.delta.added + reported.delta.removed).values()) == 1


@pytest.mark.parametrize(
    ("document", "failure"),
    [
        ({"error": "x"}, Failure("x", 500, "")),
        ({"error": {"body": "b", "code": 400}}, Failure("{'body': 'b', 'code': 400}", 500, "")),
        ({"error": "x", "status_code": "400", "alias": 1, "spuid": 2}, Failure("x", 500, "")),
        (
            {"error": "x", "status_code": 400, "error_description": "d", "alias": "a", "spuid": "s"},
            Failure("x", 400, "d", "a", "s"),
        ),
    ],
)
def test_error_message_without_status_or_description_decodes_to_500_and_empty_text(document, failure):
    assert decode_failure(document) == failure
    assert decode_broker_message(json.dumps(document)) == failure


def test_error_message_converts_to_an_exception_with_its_code_status_and_description():
    error = failure_to_exception(Failure("parsing failed", 400, "line 1"))
    assert isinstance(error, BrokerRefused)
    assert (error.code, error.status, error.description) == ("parsing failed", 400, "line 1")
    assert "line 1" in str(error)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "[]",
        "null",
        "{}",
        '{"notification":null}',
        '{"notification":[]}',
        '{"notification":"spuid"}',
        '{"notification":{"spuid":"s","sequence":1}}',
        '{"notification":{"sequence":1,"addedResults":{},"removedResults":{}}}',
        '{"notification":{"spuid":"s","sequence":"one","addedResults":{},"removedResults":{}}}',
        '{"notification":{"spuid":"s","sequence":NaN,"addedResults":{},"removedResults":{}}}',
        '{"notification":{"spuid":"s","sequence":1,"addedResults":[1],"removedResults":{}}}',
        '{"unsubscribed":null}',
        '{"unsubscribed":"spuid"}',
        '{"unsubscribed":{}}',
    ],
)
def test_malformed_broker_message_raises_protocol_error(text):
    with pytest.raises(ProtocolError):
        decode_broker_message(text)


def test_infinite_sequence_number_raises_protocol_error():
    with pytest.raises(ProtocolError):
        decode_broker_message('{"notification":{"spuid":"s","sequence":1e999,"addedResults":{},"removedResults":{}}}')


# Round trips

words = st.text(min_size=1)
graphs = st.lists(words, max_size=2).map(tuple)
tokens = st.none() | st.from_regex(r"[A-Za-z0-9._~+/-]{1,20}=*", fullmatch=True)
client_messages = st.one_of(
    st.builds(SubscribeMessage, st.builds(Query, st.text(), graphs, graphs), st.none() | words, tokens),
    st.builds(
        SubscribeMessage,
        st.builds(Query, st.text()),
        st.none() | words,
        tokens,
        st.just(value=True),
        st.none() | st.builds(SubscriptionResumePoint, st.text(), st.integers()),
    ),
    st.builds(UnsubscribeMessage, st.text(), st.none() | words, tokens),
)
bags = st.dictionaries(
    st.tuples(st.none() | st.text().map(Literal), st.none() | st.integers().map(Literal)),
    st.integers(1, 3),
    max_size=3,
).map(Counter)
deltas = st.builds(lambda before, after: BindingsDelta.between(("x", "y"), before, after), bags, bags)
broker_messages = st.one_of(
    st.builds(Notification, st.text(), st.none() | st.text(), st.integers(0), deltas),
    st.builds(Unsubscribed, st.text()),
    st.builds(Failure, st.text(), st.integers(100, 599), st.text(), st.none() | words, st.none() | words),
)


@given(client_messages)
def test_client_messages_round_trip(message):
    assert decode_client_message(encode_client_message(message)) == message


@given(broker_messages)
def test_broker_messages_round_trip(message):
    text = encode_broker_message(message)
    assert decode_broker_message(text) == message
    assert decode_broker_message(text.encode()) == message


@pytest.mark.parametrize(
    ("resume_json", "resumable", "resume"),
    [
        ("{}", True, None),
        ('{"spuid":"s","sequence":3}', True, SubscriptionResumePoint("s", 3)),
        ('{"spuid":"s"}', True, None),
        ('{"spuid":"s","sequence":"3"}', True, None),
        ('{"spuid":"s","sequence":true}', True, None),
        ('{"spuid":1,"sequence":3}', True, None),
        ("null", False, None),
        ("true", False, None),
        ("[]", False, None),
    ],
)
def test_subscribe_is_resumable_if_resume_is_an_object_and_has_a_position_if_that_is_valid(
    resume_json, resumable, resume
):
    message = decode_client_message(f'{{"subscribe":{{"sparql":"ASK {{}}","resume":{resume_json}}}}}')
    assert isinstance(message, SubscribeMessage)
    assert (message.is_resumable, message.resume_point) == (resumable, resume)


@pytest.mark.parametrize(
    ("text", "data"),
    [
        ('{"alias":"plain"}', b'{"alias":"plain"}'),
        ('{"alias":"ქართული 😀"}', '{"alias":"ქართული 😀"}'.encode()),
        ('{"alias":"\ud800"}', b'{"alias":"\\ud800"}'),
        ('{"alias":"é\udfffé"}', '{"alias":"é\\udfffé"}'.encode()),
    ],
)
def test_lone_surrogate_is_encoded_as_json_escape(text, data):
    """A client must recognize its own alias, which UTF-8 cannot encode."""
    assert json_to_utf8(text) == data


@pytest.mark.parametrize("message", [Unsubscribed("\ud800"), Failure("c", 400, "\ud800", "\udfff")])
def test_lone_surrogate_round_trips_in_every_message_type(message):
    delta = BindingsDelta(("x",), Counter([(Literal("é"),)]), Counter())
    reported = Notification("s", "\ud800", 1, delta)

    assert decode_broker_message(encode_broker_message_bytes(message)) == message
    assert decode_broker_message(encode_broker_message_bytes(reported)) == reported


# Invalid input

MEMBERS = [
    "subscribe",
    "unsubscribe",
    "notification",
    "unsubscribed",
    "error",
    "sparql",
    "spuid",
    "alias",
    "sequence",
    "addedResults",
    "removedResults",
    "default-graph-uri",
    "authorization",
    "x",
]
json_texts = st.recursive(
    st.none() | st.booleans() | st.floats() | st.integers() | st.text(st.characters()),
    lambda inner: (
        st.lists(inner, max_size=3)
        | st.dictionaries(
            st.sampled_from(MEMBERS),
            inner,
            max_size=5,
        )
    ),
    max_leaves=10,
).map(json.dumps)


@settings(max_examples=examples(300))
@given(st.text(st.characters()) | json_texts)
def test_arbitrary_client_text_gives_message_or_message_error(text):
    with suppress(InvalidClientMessageError):
        assert isinstance(decode_client_message(text), SubscribeMessage | UnsubscribeMessage)


@settings(max_examples=examples(300))
@given(st.text(st.characters()) | st.binary() | json_texts.filter(lambda text: "Infinity" not in text))
def test_arbitrary_broker_text_gives_message_or_protocol_error(text):
    with suppress(ProtocolError):
        assert isinstance(decode_broker_message(text), Notification | Unsubscribed | Failure)


@pytest.mark.parametrize(
    "text", ["[" * 100_000, '{"subscribe":' * 100_000, '{"subscribe":{"sparql":"x","y":' + "[" * 100_000]
)
def test_deeply_nested_client_message_is_rejected(text):
    with pytest.raises(InvalidClientMessageError, match="nested too deeply") as caught:
        decode_client_message(text)
    assert caught.value.code == "JsonParseException"


def test_deeply_nested_broker_message_raises_protocol_error():
    with pytest.raises(ProtocolError):
        decode_broker_message('{"notification":' * 100_000)


def test_lone_surrogates_are_decoded_unchanged():
    value = decode_client_message('{"subscribe":{"sparql":"ASK {} # \\ud800","alias":"\\udc00"}}')
    assert value == SubscribeMessage(Query("ASK {} # \ud800"), "\udc00")
    with pytest.raises(InvalidClientMessageError) as caught:
        decode_client_message('{"\\ud800":{},"alias":"\\udc00"}')
    assert caught.value.alias == "\udc00"
    assert str(caught.value).encode(), "the description can be sent"


def test_escaped_surrogate_pair_decodes_to_one_character():
    value = decode_client_message('{"subscribe":{"sparql":"ASK {} # \\ud83d\\uDE00","alias":"\\ud83d\\ude00"}}')
    assert value == SubscribeMessage(Query("ASK {} # \U0001f600"), "\U0001f600")


def test_client_message_with_a_5000_digit_integer_is_rejected_as_invalid_json():
    """Python does not parse integers with more than 4,300 digits."""
    with pytest.raises(InvalidClientMessageError, match="not JSON"):
        decode_client_message('{"subscribe":{"sparql":"ASK {}","timeout":' + "9" * 5000 + "}}")


@pytest.mark.parametrize(
    ("text", "token", "alias"),
    [
        ('{"renew":{"authorization":"Bearer a.b.c"}}', "a.b.c", None),
        ('{"renew":{"authorization":"bearer a.b.c","alias":"x"}}', "a.b.c", "x"),
        ('{"renew":{"alias":null},"authorization":"a.b.c"}', "a.b.c", None),
        ('{"renew":{}}', None, None),
    ],
)
def test_token_of_a_renew_message_is_read_from_inside_or_beside_the_renew_object(text, token, alias):
    assert decode_client_message(text) == RenewTokenMessage(token, alias)


@pytest.mark.parametrize("body", ["7", "null", '"Bearer x"', "[]"])
def test_token_renewal_message_that_is_not_an_object_is_rejected_with_its_alias(body):
    with pytest.raises(InvalidClientMessageError) as refused:
        decode_client_message(f'{{"renew":{body},"alias":"x"}}')

    assert (refused.value.code, refused.value.alias) == ("Exception", "x")


@pytest.mark.parametrize(
    "message", [RenewTokenMessage("a.b.c"), RenewTokenMessage("a.b.c", "x"), RenewTokenMessage(None)]
)
def test_token_renewal_request_round_trips_through_json(message):
    assert decode_client_message(encode_client_message(message)) == message


@pytest.mark.parametrize(
    "message", [TokenRenewedMessage(5), TokenRenewedMessage(0, 'x"\ud800'), TokenRenewedMessage(None)]
)
def test_token_renewal_response_round_trips_through_json(message):
    assert decode_broker_message(encode_broker_message(message)) == message


@pytest.mark.parametrize("body", ["null", "{}", '{"expires_in":"x"}', '{"expires_in":[]}'])
def test_malformed_renew_response_raises_protocol_error(body):
    with pytest.raises(ProtocolError):
        decode_broker_message(f'{{"renewed":{body}}}')


def test_message_repr_does_not_contain_token():
    messages = (
        RenewTokenMessage("secret"),
        SubscribeMessage(Query("ASK {}"), authorization="secret"),
        UnsubscribeMessage("s", authorization="secret"),
    )
    assert "secret" not in repr(messages)


@pytest.mark.parametrize(
    ("member", "named"),
    [({}, ("urn:g",)), ({"named-graph-uri": None}, ("urn:g",)), ({"named-graph-uri": []}, ())],
)
def test_subscription_without_named_graph_uri_uses_its_default_graphs_as_named_graphs(member, named):
    """SEPA applications expect this unless they send an empty list."""
    text = json.dumps({"subscribe": {"sparql": "ASK {}", "default-graph-uri": "urn:g", **member}})
    assert decode_client_message(text).query == Query("ASK {}", ("urn:g",), named)
