"""Tests of how endpoints are derived from a URL."""

import pytest

from triplewire.clients.protocol.addresses import EndpointUrls, to_websocket_url


@pytest.mark.parametrize("url", ["http://localhost:8000", "http://localhost:8000/"])
def test_base_url_gives_default_query_update_subscribe_graph_store_and_oauth_urls(url):
    assert EndpointUrls.from_url(url) == EndpointUrls(
        query="http://localhost:8000/query",
        update="http://localhost:8000/update",
        subscribe="ws://localhost:8000/subscribe",
        graph_store="http://localhost:8000/rdf-graph-store",
        oauth_register="http://localhost:8000/oauth/register",
        oauth_token="http://localhost:8000/oauth/token",
        oauth_revoke="http://localhost:8000/oauth/revoke",
    )


def test_endpoint_paths_are_appended_to_a_url_path_that_ends_with_a_slash():
    endpoints = EndpointUrls.from_url("https://example.org/events/")

    assert endpoints.query == "https://example.org/events/query"
    assert endpoints.subscribe == "wss://example.org/events/subscribe"


def test_url_path_without_trailing_slash_is_used_as_is_for_queries_and_updates():
    endpoints = EndpointUrls.from_url("https://example.org/sparql")

    assert endpoints.query == endpoints.update == "https://example.org/sparql"
    assert endpoints.subscribe == "wss://example.org/subscribe"


@pytest.mark.parametrize("url", ["localhost:8000", "ftp://example.org", "http://", "", "/query"])
def test_non_http_url_raises_value_error(url):
    with pytest.raises(ValueError, match="http://"):
        EndpointUrls.from_url(url)


@pytest.mark.parametrize(
    ("url", "socket"),
    [
        ("ws://localhost:9000/subscribe", "ws://localhost:9000/subscribe"),
        ("ws://localhost:9000", "ws://localhost:9000/subscribe"),
        ("wss://example.org/events/", "wss://example.org/events/subscribe"),
        ("http://localhost:8000", "ws://localhost:8000/subscribe"),
        ("https://example.org/secure/subscribe?a=b", "wss://example.org/secure/subscribe?a=b"),
    ],
)
def test_websocket_url_keeps_given_path_and_defaults_to_subscribe(url, socket):
    assert to_websocket_url(url) == socket


def test_websocket_url_without_scheme_raises_value_error():
    with pytest.raises(ValueError, match="ws://"):
        to_websocket_url("localhost:9000")
