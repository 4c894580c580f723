"""Tests for the order in which servers are tried, and for the parameters sent to trackers."""

from triplewire.clients.protocol.flows import Reply
from triplewire.clients.streams.places import Places
from triplewire.clients.streams.settings import StreamSettings

TRACKER = "http://tracker/consume/events/compressed"
OTHER = "http://other/consume/events/compressed"
PLAIN = "http://plain/events/compressed"
RELAY = "http://relay:8002/events/compressed"


def places(*urls, relay=None, **settings):
    return Places(urls, StreamSettings(**settings), relay)


def redirected_route(servers, location=RELAY, **headers):
    route = next(servers.trails())
    route.follow(Reply(307, {"location": location, **headers}), ())
    return route


def urls(servers):
    return [route.url for route in servers.trails()]


def test_previous_relay_is_tried_after_first_url_and_before_others():
    servers = places(TRACKER, OTHER, TRACKER, PLAIN)
    assert urls(servers) == [TRACKER, OTHER, PLAIN]
    servers.reached(redirected_route(servers))
    assert servers.relay == RELAY
    assert urls(servers) == [TRACKER, RELAY, OTHER, PLAIN]
    servers.reached(redirected_route(servers, PLAIN))
    assert urls(servers) == [TRACKER, OTHER, PLAIN]


def test_previous_relay_keeps_its_token_permission():
    servers = places(TRACKER)
    servers.reached(redirected_route(servers))
    assert [route.shares_token for route in servers.trails()] == [True, True]
    servers = places(PLAIN)
    servers.reached(redirected_route(servers))
    assert [route.shares_token for route in servers.trails()] == [True, False]


def test_tracker_receives_region_and_failed_relays():
    servers = places(TRACKER, PLAIN, region="eu")
    first, plain = servers.trails()
    assert (servers.wishes(first), servers.wishes(plain)) == ((("region", "eu"),), ())
    servers.reached(redirected_route(servers, **{"triplewire-node": "r1"}))
    servers.lost()
    assert servers.wishes(first) == (("region", "eu"), ("avoid", "r1"))
    servers.failed(redirected_route(servers, "https://two/streams/events/compressed?a=b"))
    assert servers.wishes(first)[1:] == (("avoid", "r1"), ("avoid", "https://two/streams"))
    for number in range(100):
        servers.failed(redirected_route(servers, **{"triplewire-node": f"n{number}"}))
    assert [value for _, value in servers.wishes(first)[1:]] == [f"n{number}" for number in range(92, 100)]
    servers.reached(redirected_route(servers, "http://three/events/compressed"))
    assert servers.wishes(first) == (("region", "eu"),)


def test_avoided_relays_can_be_cleared():
    servers = places(TRACKER)
    servers.failed(redirected_route(servers))
    servers.avoid_none()
    assert servers.wishes(next(servers.trails())) == ()


def test_relay_counts_as_chosen_by_tracker_only_with_node_header():
    servers = places(TRACKER, PLAIN)
    assert not servers.is_named
    servers.reached(redirected_route(servers))
    assert not servers.is_named
    servers.reached(redirected_route(servers, **{"triplewire-node": "r1"}))
    assert servers.is_named
    servers.reached([*servers.trails()][1])
    assert servers.is_named, "this route is the previous relay"
    servers.reached([*servers.trails()][2])
    assert not servers.is_named


def test_configured_server_is_never_avoided():
    servers = places(PLAIN, TRACKER)
    plain, tracker = servers.trails()
    servers.reached(plain)
    servers.lost()
    servers.failed(plain)
    assert servers.wishes(tracker) == ()


def test_several_servers_are_detected_from_urls_redirects_and_state():
    assert not places(PLAIN).are_several
    assert not places(PLAIN, relay=PLAIN).are_several
    assert places(PLAIN, OTHER).are_several
    assert places(PLAIN, relay=RELAY).are_several
    servers = places(TRACKER)
    assert not servers.are_several
    servers.reached(redirected_route(servers))
    assert servers.are_several


def test_response_timeout_applies_only_to_trackers_and_relays():
    servers = places(TRACKER, PLAIN, tracker_s=3.0)
    servers.reached(redirected_route(servers))
    assert [servers.patience_s(route) for route in servers.trails()] == [3.0, 3.0, None]
