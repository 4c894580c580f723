"""The start and end of a process's overlay node. test_relay.py covers its health and metrics pages."""

from __future__ import annotations

import pytest

from triplewire.broker.config import Config
from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import ConfigError, ShuttingDown
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.broker.server.streams.overlay_node import MonitoredRelayNode

pytestmark = pytest.mark.slow


def make_overlay_node(**settings):
    config = Config(relay=RelayConfig(trackers=("http://127.0.0.1:9",), port=0, **settings))
    return MonitoredRelayNode(config, None, AllowAllAuthority(), lambda: {"status": "ok"})


async def test_unreadable_ca_file_raises_an_error_that_names_the_setting():
    with pytest.raises(ConfigError, match=r"relay\.ca: .*nothing\.pem"):
        make_overlay_node(ca="nothing.pem")


async def test_starting_a_relay_node_returns_the_configured_peer_url_or_else_its_listening_url():
    overlay = make_overlay_node(node="n1")
    try:
        assert await overlay.start("http://127.0.0.1:8001") == f"ws://127.0.0.1:{overlay.relay_node.port}/links"
        assert overlay.relay_node.health()["node"] == "n1"
    finally:
        await overlay.relay_node.close()
    await overlay.relay_node.close()
    with pytest.raises(ShuttingDown):
        await overlay.relay_node.wait_until_allowed_to_publish("news")
    configured = make_overlay_node(links_at="wss://here.example:1/links")
    try:
        assert await configured.start("") == "wss://here.example:1/links"
    finally:
        await configured.relay_node.close()
