"""Tests of where the MCP server sends its requests."""

from __future__ import annotations

import pytest

from triplewire.clients.application import JsapRequestBuilder
from triplewire.clients.mcp.broker_client import BrokerRequestBuilder, default_streams_url
from triplewire.clients.protocol.flows import Method
from triplewire.jsap.profile import Profile

PROFILE = Profile.of(
    {
        "host": "profile.example",
        "namespaces": {"ex": "http://example.org/"},
        "sparql11protocol": {
            "protocol": "http",
            "port": 8000,
            "query": {"path": "/q", "method": "GET", "format": "JSON"},
            "update": {"path": "/u", "method": "URL_ENCODED_POST", "format": "JSON"},
        },
        "sparql11seprotocol": {"protocol": "ws", "availableProtocols": {"ws": {"port": 9000, "path": "/s"}}},
        "queries": {"Q": {"sparql": "SELECT * { ?s ex:p ?o }"}},
    }
)


def test_without_profile_requests_go_to_query_update_and_subscribe_paths_of_broker_url():
    routing = BrokerRequestBuilder("http://b:1", None, "")
    assert routing.build_query("ASK {}").url == "http://b:1/query"
    assert routing.build_update("CLEAR ALL").url == "http://b:1/update"
    assert routing.build_subscription("ASK {}").url == "ws://b:1/subscribe"


def test_requests_go_to_the_endpoints_in_the_profile_if_no_broker_url_is_given():
    routing = BrokerRequestBuilder(None, JsapRequestBuilder(PROFILE), "")
    assert (routing.build_query("Q").url, routing.build_query("Q").http_method) == (
        "http://profile.example:8000/q",
        Method.GET,
    )
    assert routing.build_update("CLEAR ALL").url == "http://profile.example:8000/u"
    assert routing.build_subscription("Q").url == "ws://profile.example:9000/s"
    assert "PREFIX ex: <http://example.org/>" in routing.build_query("ASK { ?s ex:p 1 }").operation.sparql


def test_url_overrides_profile_endpoints():
    routing = BrokerRequestBuilder("http://b:1", JsapRequestBuilder(PROFILE), "")
    assert (routing.build_query("Q").url, routing.build_query("Q").http_method) == (
        "http://b:1/query",
        Method.POST,
    )
    assert routing.build_update("CLEAR ALL").url == "http://b:1/update"
    assert routing.build_subscription("Q").url == "ws://b:1/subscribe"


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("http://b:8000", "http://b:8001"),
        ("https://b:8443/query", "https://b:8444"),
        ("http://[::1]:8000", "http://[::1]:8001"),
    ],
)
def test_default_streams_url_has_the_broker_host_and_port_8001_or_8444_for_https(url, expected):
    assert default_streams_url(url) == expected
