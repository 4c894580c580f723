"""Tests for following redirects, and for which servers receive the token."""

from urllib.parse import urlencode

import pytest

from triplewire.broker.errors import BrokerRefused
from triplewire.broker.wire.items import PUBLISHED_EVENT_SIZE_LIMITS
from triplewire.clients.protocol.flows import HttpReply
from triplewire.clients.streams.servers import (
    MAX_REDIRECTS,
    Origin,
    RequestRedirectChain,
    TokenForwardingPolicy,
)

TRACKER = "https://tracker.example/consume/events/compressed"
STREAM = "https://host.example/events/compressed"
RELAY = "https://relay.example:8002/events/compressed"


def redirect_to(location, status=307, **headers):
    return HttpReply(status, {"location": location, **headers})


def new_route(url=TRACKER, *others, trusted=()):
    return RequestRedirectChain(url, TokenForwardingPolicy([url, *others], trusted))


@pytest.mark.parametrize("status", [301, 302, 303, 307, 308])
def test_following_a_redirect_stores_the_new_url_and_the_relay_id_from_its_header(status):
    route = new_route()
    assert (route.url, route.was_redirected, route.relay_id) == (TRACKER, False, "")
    route.follow_redirect(redirect_to(RELAY, status, **{"triplewire-node": "r1"}), ())
    assert (route.url, route.was_redirected, route.relay_id) == (RELAY, True, "r1")


def test_relative_location_is_resolved_and_fragment_removed():
    route = new_route()
    route.follow_redirect(redirect_to("../../events/stream?a=b#c"), ())
    assert route.url == "https://tracker.example/events/stream?a=b"


def test_only_query_parameters_the_consumer_sets_itself_are_stripped_from_redirect_url():
    route = new_route()
    route.follow_redirect(
        redirect_to(f"{RELAY}?source=a&last-seen=x&source=b&overlap=3&ask=ASK%7B%7D"),
        ("last-seen", "overlap"),
    )
    assert route.url == f"{RELAY}?source=a&source=b&ask=ASK%7B%7D"
    route = new_route()
    route.follow_redirect(redirect_to(f"{RELAY}?last-seen=x"), ())
    assert route.url == f"{RELAY}?last-seen=x"


@pytest.mark.parametrize(
    ("location", "why"),
    [
        ("", "Location"),
        ("ftp://h/events", "URL ftp"),
        ("https://", "circular"),  # resolves to the current URL
        ("https://h:99999/x", "invalid URL"),
        ("https://[::1/x", "invalid URL"),
        ("https://h/\x00", "Location"),
        ("https://h/ä", "Location"),
        ("https://h/" + "x" * 66_000, "Location"),
        ("https://user:secret@h/x", "password"),
        ("http://tracker.example/events/stream", "from https to http://tracker.example:80"),
        ("//relay.example/\x7f", "Location"),
        ("http:relay", "invalid URL"),
        ("javascript:alert(1)", "invalid URL"),
    ],
)
def test_unsafe_redirect_is_rejected_without_leaking_secrets(location, why):
    with pytest.raises(BrokerRefused, match=why) as caught:
        new_route().follow_redirect(redirect_to(location), ())
    assert TRACKER in str(caught.value)
    assert "secret" not in str(caught.value)
    assert (caught.value.code, caught.value.status) == ("bad_redirect", 307)


def test_location_with_longest_event_id_is_accepted():
    longest = urlencode({"last-seen": "é" * (PUBLISHED_EVENT_SIZE_LIMITS.max_header_bytes // 2)})
    route = new_route()
    route.follow_redirect(redirect_to(f"{RELAY}?{longest}&overlap=10"), ("last-seen", "overlap"))
    assert route.url == RELAY


@pytest.mark.parametrize(
    "url", ["HTTPS://tracker.example/consume/events/compressed", "hTTps://host.example/events/stream"]
)
def test_downgrade_to_http_is_rejected_in_any_letter_case(url):
    with pytest.raises(BrokerRefused, match=r"from https to http://relay\.example:80"):
        new_route(url).follow_redirect(redirect_to("HTTP://relay.example/events/stream"), ())


def test_relay_id_from_first_redirect_is_kept_after_a_rejected_or_further_redirect():
    route = new_route()
    with pytest.raises(BrokerRefused):
        route.follow_redirect(redirect_to("http://relay.example/events/stream", **{"triplewire-node": "r1"}), ())
    assert (route.url, route.was_redirected, route.relay_id) == (TRACKER, True, "r1")
    route = new_route()
    route.follow_redirect(redirect_to(RELAY, **{"triplewire-node": "r1"}), ())
    route.follow_redirect(redirect_to("https://other.example/events/stream"), ())
    assert route.relay_id == "r1"


def test_circular_redirect_is_rejected():
    route = new_route()
    route.follow_redirect(redirect_to(RELAY), ())
    with pytest.raises(BrokerRefused, match="circular"):
        route.follow_redirect(redirect_to(f"{TRACKER}?last-seen=a"), ("last-seen",))


def test_redirects_beyond_limit_are_rejected():
    route = new_route()
    for hop in range(MAX_REDIRECTS):
        route.follow_redirect(redirect_to(f"{RELAY}?hop={hop}"), ())
    with pytest.raises(BrokerRefused, match=f"more than {MAX_REDIRECTS} times"):
        route.follow_redirect(redirect_to(f"{RELAY}?hop=more"), ())


@pytest.mark.parametrize(
    ("url", "hops", "shared"),
    [
        (STREAM, ["https://host.example/other/stream"], True),  # the same server
        (STREAM, ["https://HOST.example:443/other/stream"], True),
        (STREAM, ["https://host.example:8443/events/stream"], False),  # another port
        (STREAM, [RELAY], False),
        (STREAM, [RELAY, "https://host.example/events/stream"], True),  # and back
        (STREAM, [RELAY, "https://third.example/events/stream"], False),
        (TRACKER, [RELAY], True),  # a tracker that the user named
        (TRACKER, [RELAY, "https://third.example/events/stream"], False),  # redirected by a relay
        (TRACKER, ["https://tracker.example/consume/events/stream", RELAY], True),
        (
            TRACKER,
            ["https://other.example/consume/events/stream", RELAY],
            False,
        ),  # a tracker that the user did not configure
        (STREAM, ["https://other.example/consume/events/stream", RELAY], False),
        ("http://tracker.example/consume/events/stream", ["http://relay.example/events/stream"], True),
        ("http://host.example/events/stream", ["https://host.example/events/stream"], False),
        (STREAM, ["https://trusted.example/events/stream"], True),
        (STREAM, ["http://trusted.example/events/stream"], None),
        ("http://host.example/events/stream", ["http://trusted.example/events/stream"], False),
        (STREAM, ["https://trusted.example:444/events/stream"], False),
    ],
)
def test_token_goes_only_to_configured_trusted_or_tracker_chosen_servers(url, hops, shared):
    route = new_route(url, trusted=["https://trusted.example"])
    assert route.may_send_token
    if shared is None:
        with pytest.raises(BrokerRefused, match="from https to http"):
            route.follow_redirect(redirect_to(hops[0]), ())
        return
    for hop in hops:
        route.follow_redirect(redirect_to(hop), ())
    assert route.may_send_token is shared


def test_token_is_sent_after_a_redirect_to_another_url_that_the_user_configured():
    route = RequestRedirectChain(STREAM, TokenForwardingPolicy([STREAM, RELAY]))
    route.follow_redirect(redirect_to(RELAY), ())
    assert route.may_send_token


@pytest.mark.parametrize(
    ("url", "why"),
    [
        ("host.example", "https URL"),
        ("ftp://h", "https URL"),
        ("https://", "https URL"),
        ("https://h:x", "[Pp]ort"),
    ],
)
def test_trusted_server_must_be_an_http_url(url, why):
    with pytest.raises(ValueError, match=why):
        TokenForwardingPolicy([STREAM], [url])


def test_origin_string_includes_port_and_ipv6_brackets():
    assert str(Origin.from_url("https://h/x")) == "https://h:443"
    assert str(Origin.from_url("http://[::1]:8001/x")) == "http://[::1]:8001"
