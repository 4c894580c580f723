"""Construction of endpoint URLs from a profile's protocol settings."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import ProfileError
from triplewire.jsap.endpoints import Endpoint, build_http_endpoint, build_subscribe_endpoint, parse_port


@pytest.mark.parametrize(
    ("protocol", "expected"),
    [
        ({}, Endpoint("http://h:8000/sparql", "URL_ENCODED_POST", "JSON")),
        ({"protocol": "jena_api"}, Endpoint("http://h:8000/sparql", "URL_ENCODED_POST", "JSON")),
        ({"protocol": "https"}, Endpoint("https://h:443/sparql", "URL_ENCODED_POST", "JSON")),
        (
            {"protocol": "http", "port": 80, "query": {"path": "/q", "method": "get", "format": "XML"}},
            Endpoint("http://h:80/q", "GET", "XML"),
        ),
        (
            {"port": "8001", "query": {"path": "secure/query"}},
            Endpoint("http://h:8001/secure/query", "URL_ENCODED_POST", "JSON"),
        ),
        ({"query": {"method": "URLENCODED_POST"}}, Endpoint("http://h:8000/sparql", "URL_ENCODED_POST", "JSON")),
        ({"query": {"path": "/query "}}, Endpoint("http://h:8000/query", "URL_ENCODED_POST", "JSON")),
    ],
)
def test_http_endpoint_fills_in_default_port_path_and_method_and_normalizes_the_path(protocol, expected):
    assert build_http_endpoint("query", protocol, "h") == expected


@pytest.mark.parametrize(
    ("protocol", "expected"),
    [
        ({}, "ws://h:9000/subscribe"),
        ({"protocol": "wss"}, "wss://h:443/subscribe"),
        ({"protocol": "ws", "availableProtocols": {"ws": {"port": 1, "path": "s"}}}, "ws://h:1/s"),
        (
            {"protocol": "wss", "availableProtocols": {"wss": {"port": 9443, "path": "/secure/s "}}},
            "wss://h:9443/secure/s",
        ),
        (
            {"protocol": "mine", "availableProtocols": {"mine": {"scheme": "wss", "port": 2}}},
            "wss://h:2/subscribe",
        ),
        ({"protocol": "mine", "availableProtocols": {"mine": {}}}, "ws://h:9000/subscribe"),
        ({"protocol": "ws", "availableProtocols": {"wss": {"port": 5}}}, "ws://h:9000/subscribe"),
    ],
)
def test_subscribe_url_takes_scheme_port_and_path_from_the_selected_protocol_entry(protocol, expected):
    assert build_subscribe_endpoint(protocol, "h").url == expected


@pytest.mark.parametrize(
    ("host", "expected"), [("::1", "[::1]"), ("[::1]", "[::1]"), ("10.0.0.1", "10.0.0.1"), (" h ", "h")]
)
def test_host_is_stripped_and_ipv6_address_is_bracketed(host, expected):
    assert build_http_endpoint("query", {}, host).url == f"http://{expected}:8000/sparql"


@pytest.mark.parametrize("host", [None, "", " "])
def test_missing_host_raises_profile_error(host):
    with pytest.raises(ProfileError, match="host: no host is given"):
        build_http_endpoint("update", {}, host)
    with pytest.raises(ProfileError, match="host: no host is given"):
        build_subscribe_endpoint({}, host)


@pytest.mark.parametrize("host", ["http://h", "h/x", "u@h", "a b"])
def test_host_with_url_characters_is_rejected(host):
    with pytest.raises(ProfileError, match="not the name of a host"):
        build_http_endpoint("update", {}, host)


@pytest.mark.parametrize("port", ["x", 0, -1, 65536, True, [], {}])
def test_invalid_port_is_rejected(port):
    with pytest.raises(ProfileError, match=r"x\.port: .* is not a port"):
        parse_port(port, "x")


def test_unavailable_protocol_or_wrong_scheme_is_rejected():
    with pytest.raises(ProfileError, match="'mine' is not one of the availableProtocols"):
        build_subscribe_endpoint({"protocol": "mine", "availableProtocols": {"ws": {}}}, "h")
    with pytest.raises(ProfileError, match="expected ws or wss, not 'http'"):
        build_subscribe_endpoint({"availableProtocols": {"ws": {"scheme": "http"}}}, "h")
