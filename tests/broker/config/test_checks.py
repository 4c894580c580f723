"""Settings that conflict, or that would expose the broker."""

from __future__ import annotations

import pytest
from support.identity_provider import OPEN_PERMISSIONS

from triplewire.broker.config import load
from triplewire.broker.errors import ConfigError


@pytest.mark.parametrize(
    ("overrides", "wrong"),
    [
        (["http.host=0.0.0.0"], "http.host"),
        (["websocket.host=192.0.2.1"], "websocket.host"),
        (["tls.certificate=c.pem"], "tls.key"),
        (["tls.certificate=c.pem", "tls.key=k.pem", "tls.host=0.0.0.0"], "security.enabled"),
        (["security.enabled=true"], "security.directory"),
        (
            ["security.enabled=true", "security.directory=d", "http.host=0.0.0.0"],
            "security.tokens_without_tls",
        ),
        (
            ["security.enabled=true", "security.directory=d", "security.registration=pattern"],
            "identity_pattern",
        ),
        (["security.registration=anybody"], "listed, pattern, open, closed"),
    ],
)
def test_insecure_network_settings_are_refused(overrides, wrong):
    with pytest.raises(ConfigError, match=wrong):
        load(environment={}, overrides=overrides)


@pytest.mark.parametrize(
    "overrides",
    [
        ["http.host=0.0.0.0", "security.open_to_network=true"],
        ["http.host=::1", "websocket.host=localhost"],
        [
            "security.enabled=true",
            "security.directory=d",
            "tls.certificate=c",
            "tls.key=k",
            "tls.host=0.0.0.0",
        ],
        [
            "security.enabled=true",
            "security.directory=d",
            "http.host=0.0.0.0",
            "security.tokens_without_tls=true",
        ],
        ["security.enabled=true", "security.provider=https://id.example.org", OPEN_PERMISSIONS],
    ],
)
def test_secured_or_local_listeners_are_accepted(overrides):
    assert load(environment={}, overrides=overrides)


TRACKED = "relay.trackers=http://127.0.0.1:8003"


@pytest.mark.parametrize(
    ("overrides", "wrong"),
    [
        (["relay.trackers=8003"], r"relay\.trackers "),
        (["relay.links_at=http://x"], r"relay\.links_at "),
        (["relay.streams_at=ws://x"], r"relay\.streams_at "),
        (["relay.node=a b"], r"relay\.node must be"),
        (["relay.ping_s=6"], r"relay\.ping_s must be .* less than relay\.silent_s"),
        (["relay.dial_s=0"], r"relay\.dial_s"),
        (["relay.identity=me"], r"relay\.login"),
        (["relay.chains=0"], r"relay\.chains must be at least 1"),
        (["streams.events.overlay=true"], r"streams\.events\.overlay .* relay\.trackers"),
        (
            [TRACKED, "streams.a.kind=join", "streams.a.of=events", "streams.a.overlay=true"],
            r"streams\.a\.overlay .* join",
        ),
        ([TRACKED, "relay.host=192.0.2.1"], r"relay\.host .* without authentication"),
        (
            [
                TRACKED,
                "relay.host=192.0.2.1",
                "security.enabled=true",
                "security.provider=https://id.example.org",
                OPEN_PERMISSIONS,
            ],
            r"relay\.host .* plain text",
        ),
        ([TRACKED, "relay.host=0.0.0.0", "security.open_to_network=true"], r"relay\.links_at must say"),
        ([TRACKED, "stream.host=0.0.0.0", "security.open_to_network=true"], r"relay\.streams_at must say"),
    ],
)
def test_invalid_relay_settings_are_refused(overrides, wrong):
    with pytest.raises(ConfigError, match=wrong):
        load(environment={}, overrides=overrides)


@pytest.mark.parametrize(
    "overrides",
    [
        ["relay.host=192.0.2.1"],  # no trackers, no port
        [TRACKED, "streams.events.overlay=true"],
        [
            TRACKED,
            "relay.host=0.0.0.0",
            "tls.host=::",
            "relay.links_at=wss://here.example:8002/links",
            "relay.streams_at=https://here.example:8444",
            "tls.certificate=c",
            "tls.key=k",
            "security.enabled=true",
            "security.provider=https://id.example.org",
            OPEN_PERMISSIONS,
        ],
    ],
)
def test_local_or_secured_relay_settings_are_accepted(overrides):
    load(environment={}, overrides=overrides)


def test_identity_provider_needs_a_permissions_file():
    with pytest.raises(ConfigError, match=r"security\.permissions"):
        load(overrides=["security.enabled=true", "security.provider=https://id.example.org"], environment={})
