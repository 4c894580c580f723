"""Which directory a command uses if it has no address."""

from __future__ import annotations

import socket
from pathlib import Path

import click
import pytest
from support.running import RunningBroker

from triplewire.broker.runtime.owner_file import OwnerFile
from triplewire.clients import cli
from triplewire.clients.commands.default_directory import check_default_directory_is_meant, find_default_directory

DIRECTORY = Path("triplewire-data")


@pytest.fixture
def port(tmp_path, monkeypatch):
    """Return a socket that stands in for the default port, and that does not listen yet."""
    monkeypatch.chdir(tmp_path)
    DIRECTORY.mkdir()
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield bound


def find(port, **options):
    url = click.Option(["--url"], default=f"http://127.0.0.1:{port.getsockname()[1]}")
    with click.Command("load", params=[url]).make_context("load", []):
        return find_default_directory(**options)


@pytest.mark.parametrize("entry", ["lock", "journal"], ids=["stopped", "restored"])
def test_stopped_broker_is_used_only_if_no_other_broker_listens(port, entry):
    (DIRECTORY / entry).touch()
    assert find(port) is None
    assert find(port, may_be_stopped=True) == DIRECTORY
    port.listen()
    assert find(port, may_be_stopped=True) is None


def test_address_in_a_directory_without_a_broker_is_ignored(port):
    with OwnerFile("http://elsewhere.example", "").publish(DIRECTORY):
        assert find(port) is None


def test_backup_does_not_take_a_leftover_directory_for_that_of_the_running_broker(port, capsys):
    url = f"http://127.0.0.1:{port.getsockname()[1]}"
    check_default_directory_is_meant(url)
    assert str(DIRECTORY) in capsys.readouterr().err
    port.listen()
    with pytest.raises(click.UsageError, match="--data"):
        check_default_directory_is_meant(url)


@pytest.mark.slow
def test_identity_without_a_url_logs_in_at_the_broker_of_the_folder(port, monkeypatch, tmp_path, capsys):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (tmp_path / "permissions.toml").write_text('[clients.ann]\nscopes = ["query", "update"]\nwrite = ["default"]\n')
    other_url = f"http://127.0.0.1:{port.getsockname()[1]}"
    for name in ("login", "update"):
        options = cli.cli.get_command(click.Context(cli.cli), name).params
        monkeypatch.setattr(next(option for option in options if option.name == "url"), "default", other_url)
    broker = RunningBroker.start("--secure", "--set=security.permissions=permissions.toml", memory=False)
    try:
        assert cli.run(["login", "--identity=ann"]) == 0
        assert cli.run(["update", "--identity=ann", "INSERT DATA {}"]) == 0
        # The command has the rights of the identity, and not those of the owner.
        assert cli.run(["update", "--identity=ann", "INSERT DATA { GRAPH <urn:g> { <urn:a> <urn:p> 1 } }"]) != 0
        assert "urn:g" in capsys.readouterr().err
        assert cli.run(["login", "--identity=ann", f"--url={other_url}"]) != 0
    finally:
        broker.stop()
