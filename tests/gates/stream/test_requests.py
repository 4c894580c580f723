"""Tests for parsing the head of a request on the stream port."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import MalformedRequest, NotFound, Unauthorized
from triplewire.gates.stream.formats import LDJSON_FORMAT, SSE_FORMAT, ZTREAMY_WIRE_FORMAT
from triplewire.gates.stream.requests import StreamRequest, parse_accept_encoding


def request(path="/events/stream", query="", version="1.1", **headers):
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    return StreamRequest("GET", path, query, named, version, True)


@pytest.mark.parametrize(
    ("path", "stream", "access"),
    [
        ("/events/stream", "events", "stream"),
        ("/a.b-c_D/publish-cont", "a.b-c_D", "publish-cont"),
        ("/%65vents/long-polling", "events", "long-polling"),
    ],
)
def test_path_is_split_into_stream_and_endpoint(path, stream, access):
    assert request(path).parse_stream_and_endpoint() == (stream, access)


@pytest.mark.parametrize("path", ["/", "//stream", "/stream", "/a/b/stream", "/a/stream/", "/a/next", "*"])
def test_path_without_valid_endpoint_raises_not_found(path):
    with pytest.raises(NotFound):
        request(path).parse_stream_and_endpoint()


@pytest.mark.parametrize(
    ("query", "last_seen", "limit"),
    [
        ("", None, None),
        ("last-seen=a%20b", "a b", None),
        ("last-seen=", None, None),
        ("last-seen=x&past-events-limit=0", "x", 0),
        ("past-events-limit=20", None, 20),
        ("past-events-limit=", None, None),
    ],
)
def test_last_seen_and_limit_are_parsed_and_empty_means_absent(query, last_seen, limit):
    assert request(query=query).replay_parameters()[:4] == (last_seen, limit, None, None)


@pytest.mark.parametrize(
    ("overlap", "seconds"),
    [("", None), ("0", 0.0), ("10", 10.0), ("2.5", 2.5), ("61", 60.0), ("9" * 9, 60.0)],
)
def test_overlap_url_parameter_is_parsed_as_seconds_and_capped_at_60(overlap, seconds):
    assert request(query=f"last-seen=x&overlap={overlap}").replay_parameters()[:4] == ("x", None, seconds, None)


@pytest.mark.parametrize(
    ("away", "seconds"), [("", None), ("0", 0.0), ("2.5", 2.5), ("86400", 86400.0), ("9" * 9, 999_999_999.0)]
)
def test_away_url_parameter_is_parsed_as_seconds(away, seconds):
    assert request(query=f"last-seen=x&away={away}").replay_parameters()[:4] == ("x", None, None, seconds)


@pytest.mark.parametrize("name", ["overlap", "away"])
@pytest.mark.parametrize("seconds", ["-1", "x", "nan", "inf", "1e3", "1.", ".5", "٣", "1,5", "9" * 10])
def test_overlap_or_away_parameter_that_is_not_a_number_of_seconds_is_rejected(name, seconds):
    """Ignoring it could lose events."""
    with pytest.raises(MalformedRequest, match=f"{name} must be a number of seconds"):
        request(query=f"{name}={seconds}").replay_parameters()


def test_last_event_id_header_overrides_last_seen():
    """An EventSource reconnects to its original URL."""
    assert request(query="last-seen=1", last_event_id="2").replay_parameters().last_seen_event_id == "2"


@pytest.mark.parametrize("limit", ["-1", "x", "1.5", "٣", "9" * 20])
def test_invalid_past_events_limit_parameter_raises_not_found(limit):
    """Ztreamy responds with 404."""
    with pytest.raises(NotFound):
        request(query=f"past-events-limit={limit}").replay_parameters()


def test_url_parameters_for_resuming_and_polling_are_not_treated_as_event_filters():
    asked = request(query="source=a&last-seen=1&overlap=5&away=9&source=b&non-blocking=1&event-type=T")
    assert asked.filter_parameters() == (("source", "a"), ("source", "b"), ("event-type", "T"))
    assert asked.is_non_blocking_poll
    assert not request(query="non-blocking=0").is_non_blocking_poll
    with pytest.raises(MalformedRequest):
        request(query="&".join(["a=b"] * 101)).filter_parameters()


@pytest.mark.parametrize(
    ("accept", "form"),
    [
        ("", ZTREAMY_WIRE_FORMAT),
        ("*/*", ZTREAMY_WIRE_FORMAT),
        ("application/x-ldjson", LDJSON_FORMAT),
        ("text/html, application/x-ldjson;q=0.5", LDJSON_FORMAT),
        ("text/event-stream", SSE_FORMAT),
    ],
)
def test_accept_header_selects_wire_format(accept, form):
    assert request(accept=accept).requested_wire_format() is form


def test_request_accepts_json_or_gzip_only_if_its_accept_headers_ask_for_it():
    assert request(accept="application/json, text/javascript, */*; q=0.01").accepts_json
    assert not request(accept="*/*").accepts_json
    assert request(accept_encoding="gzip").accepts_gzip
    assert not request(accept_encoding="identity").accepts_gzip
    assert not request(accept_encoding="gzip;q=0, *").accepts_gzip


@pytest.mark.parametrize(
    ("header", "found"),
    [
        ("deflate;q=1, identity;q=0.5", {"deflate": 1.0, "identity": 0.5}),
        ("GZIP ; Q=0.5", {"gzip": 0.5}),
        ("a;q=2, b;q=-1, c;q=x, d;q=nan, ,;", {}),
        ("a;x=y;q=0.3", {"a": 0.3}),
    ],
)
def test_accept_encoding_weights_are_parsed_and_invalid_ones_ignored(header, found):
    assert parse_accept_encoding(header) == found


def test_only_bearer_authorization_yields_a_token():
    assert request(authorization="bearer abc").bearer_token() == "abc"
    assert request(authorization="Basic abc").bearer_token() is None
    assert request().bearer_token() is None
    with pytest.raises(Unauthorized):
        request(authorization="Bearer a b").bearer_token()


def socket(query="", **headers):
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    return StreamRequest("GET", "/events/stream", query, named, "1.1", keep_alive=False, is_websocket=True)


def test_only_websocket_may_pass_token_in_url():
    assert socket("access_token=a.b~c").bearer_token() == "a.b~c"
    assert (
        socket(
            "last-seen=1&access_token=abc",
        ).filter_parameters()
        == ()
    )
    assert socket(authorization="Bearer abc").bearer_token() == "abc"
    assert socket().bearer_token() is None
    assert request(query="access_token=abc").bearer_token() is None


@pytest.mark.parametrize("query", ["access_token=", "access_token=a%20b", "access_token=a%0d%0ab"])
def test_malformed_url_token_is_rejected(query):
    with pytest.raises(Unauthorized):
        socket(query).bearer_token()


def test_token_in_both_header_and_url_is_rejected():
    """RFC 6750, 2 forbids using two methods at once."""
    with pytest.raises(Unauthorized, match="not in both"):
        socket("access_token=abc", authorization="Bearer abc").bearer_token()
