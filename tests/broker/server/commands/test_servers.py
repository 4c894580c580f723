"""A port in use is named, with the option that chooses another."""

from __future__ import annotations

import socket

import pytest

from triplewire.clients import cli


@pytest.fixture
def taken():
    """Two ports that are in use."""
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        yield one.getsockname()[1], other.getsockname()[1]


def test_serve_exits_with_an_error_that_lists_every_port_already_in_use(taken, capsys):
    ports = ["--http-port", str(taken[0]), "--ws-port", str(taken[1]), "--stream-port", "0"]
    assert cli.run(["serve", "--memory", *ports]) == 1
    stderr = capsys.readouterr().err
    assert f"ports {taken[0]}, {taken[1]} are in use, perhaps by another broker: --http-port, --ws-port" in stderr


def test_tracker_and_relay_commands_exit_with_an_error_naming_the_option_of_a_port_in_use(taken, capsys):
    assert cli.run(["tracker", "--port", str(taken[0])]) == 1
    assert f"port {taken[0]} is in use, perhaps by another broker: --port takes" in capsys.readouterr().err
    relay = ["relay", "--tracker", "http://127.0.0.1:1", "--stream", "news", "--stream-port", str(taken[1])]
    assert cli.run([*relay, "--link-port", "0"]) == 1
    assert "--stream-port takes another number" in capsys.readouterr().err
