"""The options of `triplewire relay --tracker URL --stream S` become settings."""

from __future__ import annotations

import pytest
from support.identity_provider import OPEN_PERMISSIONS

from triplewire.broker.server import relay as relaying
from triplewire.clients import cli

TRACKER = "http://127.0.0.1:8003"


@pytest.fixture
def started(monkeypatch):
    """The settings that relays were started with."""
    for name in ("TRIPLEWIRE_IDENTITY", "TRIPLEWIRE_TOKEN", "TRIPLEWIRE_URL", "TRIPLEWIRE_CA"):
        monkeypatch.delenv(name, raising=False)
    found = []
    monkeypatch.setattr(relaying, "run", found.append)
    return found


def test_relay_options_override_the_settings_file_and_the_set_option_is_applied_too(started, tmp_path):
    file = tmp_path / "relay.toml"
    file.write_text('[relay]\nregion = "Rome"\nlinger_s = 3\n[streams."a.b"]\noverlay = true\n')
    ca = tmp_path / "ca.pem"
    ca.touch()
    line = (
        f"relay --config {file} --tracker {TRACKER} --tracker http://127.0.0.1:9 --stream news --stream c.d --node r1"
        " --region Oslo --stream-port 0 --link-port 7 --streams-at https://here:1 --links-at wss://here:2/links"
        f" --identity relay-1 --url http://broker:8000 --ca {ca} --set relay.linger_s=4"
    )
    assert cli.run(line.split()) == 0
    (config,) = started
    relay = config.relay
    assert relay.trackers == (TRACKER, "http://127.0.0.1:9")
    assert {name for name, stream in config.streams.items() if stream.overlay} == {"news", "c.d", "a.b"}
    assert (relay.node, relay.region, relay.port, relay.linger_s) == ("r1", "Oslo", 7, 4)
    assert (relay.streams_at, relay.links_at) == ("https://here:1", "wss://here:2/links")
    assert (relay.identity, relay.login, relay.ca) == ("relay-1", "http://broker:8000", str(ca))
    assert (config.stream.host, config.stream.port) == ("127.0.0.1", 0)
    assert not config.security.enabled


def test_relay_started_without_the_identity_option_has_no_login_url(started):
    assert cli.run(["relay", "--tracker", TRACKER, "--stream", "news"]) == 0
    assert (started[0].relay.identity, started[0].relay.login) == ("", "")


def test_relay_on_a_non_loopback_address_is_refused_until_authentication_and_tls_are_set(started, capsys):
    arguments = ["relay", "--tracker", TRACKER, "--stream", "news", "--host", "192.0.2.1"]
    assert cli.run(arguments) == cli.EXIT_USAGE
    assert "without authentication" in capsys.readouterr().err
    arguments += ["--secure", "--set", "security.provider=https://broker:8443", "--set", OPEN_PERMISSIONS]
    assert cli.run(arguments) == cli.EXIT_USAGE
    assert "tls.host" in capsys.readouterr().err
    assert cli.run([*arguments, "--set", "tls.certificate=c.pem", "--set", "tls.key=k.pem"]) == 0
    (config,) = started
    assert (config.relay.host, config.tls.host, config.stream.host) == ("192.0.2.1", "192.0.2.1", "127.0.0.1")
    assert config.security.enabled


@pytest.mark.parametrize(
    ("arguments", "why"),
    [
        ([], "--tracker and --stream"),
        (["--tracker", TRACKER, "--stream", "news", "--token", "t"], "trackers know an --identity"),
        (["--tracker", TRACKER, "--stream", "news", "--insecure"], "trackers know an --identity"),
        (["--stream", "news"], "relay.trackers"),
        (["--tracker", "ftp://x", "--stream", "news"], "relay.trackers"),
        (["--tracker", TRACKER, "--stream", "a/b"], "the name"),
    ],
)
def test_invalid_relay_options_are_refused(started, capsys, arguments, why):
    assert cli.run(["relay", *arguments]) == cli.EXIT_USAGE
    assert why in capsys.readouterr().err
    assert not started
