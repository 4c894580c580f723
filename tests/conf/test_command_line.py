"""Tests of the example applications' broker options, exit codes and signal handling."""

from __future__ import annotations

import asyncio
import signal

import click
import pytest
from support.applications import CHAT, MONITORING

from triplewire.broker.errors import ConnectionLost
from triplewire.conf.command_line import (
    build_broker_address_overrides,
    build_jsap_endpoint_settings,
    run_command,
    run_until_done_or_signal,
)
from triplewire.jsap import Profile


def test_missing_url_option_gives_no_broker_address_overrides():
    assert build_broker_address_overrides(None) == {}


def test_url_option_sets_query_update_and_subscribe_addresses():
    profile = Profile.load(CHAT, overrides=build_broker_address_overrides("http://[::1]:8123/base/"))
    assert profile.query_url("USERS") == "http://[::1]:8123/base/query"
    assert profile.update_url("SEND") == "http://[::1]:8123/base/update"
    assert profile.subscribe_url("SENT") == "ws://[::1]:8123/base/subscribe"


def test_ws_option_sets_separate_subscribe_address():
    profile = Profile.load(
        CHAT,
        overrides=build_broker_address_overrides(
            "https://broker.example", "wss://broker.example:9443/secure/subscribe"
        ),
    )
    assert profile.update_url("SEND") == "https://broker.example:443/update"
    assert profile.subscribe_url("SENT") == "wss://broker.example:9443/secure/subscribe"


def test_broker_url_option_leaves_the_url_of_the_history_store_unchanged():
    profile = Profile.load(MONITORING, overrides=build_broker_address_overrides("https://broker.example"))
    assert profile.update_url("STORE_OBSERVATION") == "http://localhost:7878/update"


def test_overriding_the_history_store_url_leaves_the_broker_url_unchanged():
    members = {
        "updates.STORE_OBSERVATION.sparql11protocol": build_jsap_endpoint_settings(
            "https://store.example/repo/update", "update"
        )
    }
    profile = Profile.load(MONITORING, overrides=members)
    assert profile.update_url("STORE_OBSERVATION") == "https://store.example:443/repo/update"
    assert profile.update_url("UPDATE_VALUE") == "http://localhost:8000/update"


@pytest.mark.parametrize("url", ["broker", "ftp://broker", "http://"])
def test_invalid_broker_address_is_rejected(url):
    with pytest.raises(ValueError, match="http://"):
        build_broker_address_overrides(url)
    with pytest.raises(ValueError, match="http://"):
        build_jsap_endpoint_settings(url, "update")


@pytest.mark.parametrize(
    ("error", "code"),
    [(ConnectionLost("away"), 3), (ValueError("bad"), 1), (click.UsageError("what?"), 2), (None, 0)],
)
def test_expected_error_prints_one_line_and_sets_exit_code(monkeypatch, capsys, error, code):

    @click.command()
    def command() -> None:
        if error is not None:
            raise error

    monkeypatch.setattr("sys.argv", ["program"])
    assert run_command(command, "program") == code
    assert "Traceback" not in capsys.readouterr().err


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_signal_cancels_coroutine_and_exits_with_zero(number):
    tidied = []

    async def work() -> int:
        asyncio.get_running_loop().call_later(0.05, signal.raise_signal, number)
        try:
            await asyncio.sleep(30)
        finally:
            tidied.append(True)
        return 1

    assert run_until_done_or_signal(work()) == 0
    assert tidied == [True]
