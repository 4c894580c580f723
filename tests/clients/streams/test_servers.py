"""Tests for the order in which servers are tried, and for the parameters sent to trackers."""

from triplewire.clients.protocol.flows import HttpReply
from triplewire.clients.streams.servers import StreamServerSelector
from triplewire.clients.streams.settings import StreamSettings

TRACKER = "http://tracker/consume/events/compressed"
OTHER = "http://other/consume/events/compressed"
PLAIN = "http://plain/events/compressed"
RELAY = "http://relay:8002/events/compressed"


def places(*urls, relay=None, **settings):
    return StreamServerSelector(urls, StreamSettings(**settings), relay)


def redirected_route(servers, location=RELAY, **headers):
    route = next(servers.iter_servers_to_try())
    route.follow_redirect(HttpReply(307, {"location": location, **headers}), ())
    return route


def urls(servers):
    return [route.url for route in servers.iter_servers_to_try()]


def test_previous_relay_is_tried_after_first_url_and_before_others():
    servers = places(TRACKER, OTHER, TRACKER, PLAIN)
    assert urls(servers) == [TRACKER, OTHER, PLAIN]
    servers.record_connection_success(redirected_route(servers))
    assert servers.current_relay_url == RELAY
    assert urls(servers) == [TRACKER, RELAY, OTHER, PLAIN]
    servers.record_connection_success(redirected_route(servers, PLAIN))
    assert urls(servers) == [TRACKER, OTHER, PLAIN]


def test_reconnect_to_previous_relay_sends_token_only_if_a_tracker_redirected_there():
    servers = places(TRACKER)
    servers.record_connection_success(redirected_route(servers))
    assert [route.may_send_token for route in servers.iter_servers_to_try()] == [True, True]
    servers = places(PLAIN)
    servers.record_connection_success(redirected_route(servers))
    assert [route.may_send_token for route in servers.iter_servers_to_try()] == [True, False]


def test_tracker_request_names_the_region_and_the_recently_failed_relays_to_avoid():
    servers = places(TRACKER, PLAIN, region="eu")
    first, plain = servers.iter_servers_to_try()
    assert (servers.tracker_query_parameters(first), servers.tracker_query_parameters(plain)) == (
        (("region", "eu"),),
        (),
    )
    servers.record_connection_success(redirected_route(servers, **{"triplewire-node": "r1"}))
    servers.record_disconnect()
    assert servers.tracker_query_parameters(first) == (("region", "eu"), ("avoid", "r1"))
    servers.record_connection_failure(redirected_route(servers, "https://two/streams/events/compressed?a=b"))
    assert servers.tracker_query_parameters(first)[1:] == (("avoid", "r1"), ("avoid", "https://two/streams"))
    for number in range(100):
        servers.record_connection_failure(redirected_route(servers, **{"triplewire-node": f"n{number}"}))
    assert [value for _, value in servers.tracker_query_parameters(first)[1:]] == [
        f"n{number}" for number in range(92, 100)
    ]
    servers.record_connection_success(redirected_route(servers, "http://three/events/compressed"))
    assert servers.tracker_query_parameters(first) == (("region", "eu"),)


def test_clearing_avoided_relays_removes_them_from_the_tracker_request():
    servers = places(TRACKER)
    servers.record_connection_failure(redirected_route(servers))
    servers.clear_avoided_relays()
    assert servers.tracker_query_parameters(next(servers.iter_servers_to_try())) == ()


def test_relay_counts_as_chosen_by_tracker_only_if_the_redirect_has_a_node_id_header():
    servers = places(TRACKER, PLAIN)
    assert not servers.was_relay_chosen_by_tracker
    servers.record_connection_success(redirected_route(servers))
    assert not servers.was_relay_chosen_by_tracker
    servers.record_connection_success(redirected_route(servers, **{"triplewire-node": "r1"}))
    assert servers.was_relay_chosen_by_tracker
    servers.record_connection_success([*servers.iter_servers_to_try()][1])
    assert servers.was_relay_chosen_by_tracker, "this route is the previous relay"
    servers.record_connection_success([*servers.iter_servers_to_try()][2])
    assert not servers.was_relay_chosen_by_tracker


def test_failed_server_that_the_user_configured_is_not_reported_to_tracker_as_one_to_avoid():
    servers = places(PLAIN, TRACKER)
    plain, tracker = servers.iter_servers_to_try()
    servers.record_connection_success(plain)
    servers.record_disconnect()
    servers.record_connection_failure(plain)
    assert servers.tracker_query_parameters(tracker) == ()


def test_has_several_servers_is_true_with_two_urls_a_saved_relay_or_after_a_redirect():
    assert not places(PLAIN).has_several_servers
    assert not places(PLAIN, relay=PLAIN).has_several_servers
    assert places(PLAIN, OTHER).has_several_servers
    assert places(PLAIN, relay=RELAY).has_several_servers
    servers = places(TRACKER)
    assert not servers.has_several_servers
    servers.record_connection_success(redirected_route(servers))
    assert servers.has_several_servers


def test_short_response_timeout_applies_to_trackers_and_relays_but_not_to_plain_servers():
    servers = places(TRACKER, PLAIN, tracker_s=3.0)
    servers.record_connection_success(redirected_route(servers))
    assert [servers.response_timeout_s(route) for route in servers.iter_servers_to_try()] == [3.0, 3.0, None]
