"""The options of `triplewire tracker`."""

from __future__ import annotations

import pytest
from support.identity_provider import OPEN_PERMISSIONS

from triplewire.broker.server import tracker
from triplewire.clients import cli


@pytest.fixture
def run(monkeypatch):
    """A function that runs the command, and returns its settings and exit code."""
    started = []
    monkeypatch.setattr(tracker, "run", started.append)

    def call(*arguments):
        code = cli.run(["tracker", *arguments])
        return started[-1] if started else None, code

    return call


def test_tracker_options_override_the_settings_file(run, tmp_path):
    file = tmp_path / "conf.toml"
    file.write_text("[tracker]\nport = 1\ndegree = 6\n[log]\nlevel = 'DEBUG'\n")
    config, code = run(
        "--config", str(file), "--host", "::1", "--port", "0", "--data", "here", "--set", "tracker.nodes=7"
    )  # fmt: skip
    assert code == 0
    settings = config.tracker
    assert (settings.host, settings.port, settings.data, settings.degree, settings.nodes) == (
        "::1",
        0,
        "here",
        6,
        7,
    )
    assert config.log.level == "DEBUG"
    assert not config.security.enabled


def test_tracker_listens_on_loopback_by_default(run):
    config, code = run()
    assert (code, config.tracker.host, config.tracker.port, config.tracker.data) == (0, "127.0.0.1", 8003, "")


def test_secure_option_enables_authentication(run):
    config, code = run("--secure", "--set", "security.provider=http://broker:8000", "--set", OPEN_PERMISSIONS)
    assert code == 0
    assert config.security.enabled


def test_tracker_may_listen_on_all_interfaces_with_tls_and_auth_or_with_open_to_network(run):
    assert run("--host", "0.0.0.0", "--set", "security.open_to_network=true")[1] == 0
    secured = [
        "--secure",
        "--set",
        "security.provider=http://p",
        "--set",
        OPEN_PERMISSIONS,
        "--set",
        "tls.certificate=c",
        "--set",
        "tls.key=k",
    ]
    assert run("--host", "0.0.0.0", *secured)[1] == 0


@pytest.mark.parametrize(
    ("arguments", "expected_error"),
    [
        (["--host", "0.0.0.0"], "tracker.host = '0.0.0.0' opens the broker to the network"),
        (["--host=0.0.0.0", "--secure", "--set=security.provider=http://p", "--set", OPEN_PERMISSIONS], "plain text"),
        (["--secure"], "security.enabled needs"),
        (["--set", "tracker.degree=1"], "tracker.degree must be 2 to 32, not 1"),
        (["--set", "tracker.choice=best"], "tracker.choice must be one of detour, uniform"),
        (["--set", "tracker.heartbeat_s=9"], "tracker.heartbeat_s must be more than 0, and less than tracker.silent_s"),
        (["--set", "tracker.collect_s=1"], "tracker.collect_s must be at least tracker.heartbeat_s, or 0"),
        (["--set", "tracker.debounce_s=2"], "tracker.debounce_s must not be more"),
        (["--set", "tracker.ticket_s=10"], "tracker.ticket_s must be at least four times"),
        (["--set", "tracker.same_region_ms=0"], "tracker.same_region_ms must be more than 0"),
        (["--set", "tracker.identity=me"], "tracker.identity needs tracker.registry"),
        (["--set", "tracker.nodes=0"], "tracker.nodes must be at least 1"),
        (["--set", "tracker.nothing=1"], "tracker.nothing is not a setting"),
        (["--set", "tracker.port=many"], "tracker.port"),
    ],
)  # fmt: skip
def test_invalid_tracker_settings_are_refused_by_name(run, capsys, arguments, expected_error):
    config, code = run(*arguments)
    assert (config, code) == (None, 2)
    stderr = capsys.readouterr().err
    assert expected_error in stderr
    assert len(stderr.splitlines()) == 1
