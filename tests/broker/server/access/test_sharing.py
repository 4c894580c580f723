"""The address in sign-in links."""

from __future__ import annotations

import pytest

from triplewire.broker.config import Config, SecurityConfig, StreamGateConfig
from triplewire.broker.server.access.sharing import choose_host_name, find_page_url
from triplewire.broker.server.ports import ListeningAddresses

OWN_NAMES = ["localhost", "127.0.0.1", "::1", "laptop"]
ANY_ADDRESS = "0.0.0.0"  # nothing is bound


@pytest.mark.parametrize(
    ("listening_host", "names", "expected"),
    [
        (ANY_ADDRESS, OWN_NAMES, "laptop"),
        (ANY_ADDRESS, [*OWN_NAMES, "192.0.2.7"], "192.0.2.7"),
        ("192.0.2.7", [*OWN_NAMES, "192.0.2.7", "other"], "192.0.2.7"),
        ("192.0.2.7", ["example.org", "*.example.org"], "example.org"),
        ("127.0.0.1", [*OWN_NAMES, "192.0.2.7"], "127.0.0.1"),
        ("::", [], "localhost"),
    ],
)
def test_link_has_a_name_of_the_certificate_that_the_port_answers(listening_host, names, expected):
    assert choose_host_name(listening_host, names) == expected


def test_issuer_is_the_address_behind_a_proxy():
    config = Config(security=SecurityConfig(issuer="https://example.org/triplewire"))
    assert find_page_url(config, ListeningAddresses("127.0.0.1:8000", "")) == "https://example.org/triplewire/"


@pytest.mark.parametrize(
    ("stream_url", "page_url"),
    [
        ("https://example.org/triplewire", "https://example.org/triplewire/"),
        ("https://example.org:8444/streams", "https://example.org/"),
        ("https://example.org.test/streams", "https://example.org/"),
    ],
)
def test_link_has_the_prefix_of_the_streams_if_the_issuer_has_none(stream_url, page_url):
    config = Config(security=SecurityConfig(issuer="https://example.org"), stream=StreamGateConfig(url=stream_url))
    assert find_page_url(config, ListeningAddresses("127.0.0.1:8000", "")) == page_url
