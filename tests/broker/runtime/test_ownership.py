"""The commands that root runs leave a service's directories to the service's user."""

import os
from pathlib import Path

import pytest
from support.requirements import not_permitted
from support.running import RunningBroker

from triplewire.broker.runtime.ownership import hand_over_new_files, watch_directory
from triplewire.clients import cli

OWNER = (61234, 61235)


@pytest.fixture
def data(tmp_path, monkeypatch):
    if os.geteuid() != 0:
        not_permitted("root, to give files to another user")
    monkeypatch.chdir(tmp_path)
    Path("site.nt").write_text("<urn:a> <urn:b> <urn:c> .")
    Path("readings.csv").write_text("sensor,time,value\na,2026-01-01T00:00:00Z,1.5\na,2026-01-01T01:00:00Z,2.5\n")
    Path("private").mkdir()
    Path("data").symlink_to("private")  # as systemd does for a dynamic user
    os.chown("private", *OWNER)
    return Path("private")


def list_owners(folder):
    return {(path.stat().st_uid, path.stat().st_gid) for path in folder.rglob("*")}


@pytest.mark.parametrize(
    "commands",
    [
        ["load site.nt --data data", "export --data data all.nq", "backup copy --data data", "verify data"],
        ["load site.nt --data other", "restore other --data data"],
        [
            "import draft readings.csv --out mapping.toml",
            "import readings.csv --mapping mapping.toml --data data --no-spark",
        ],
    ],
)
def test_commands(data, commands):
    for command in commands:
        assert cli.run(command.split()) == 0
    assert list_owners(data) == {OWNER}


@pytest.mark.slow
@pytest.mark.parametrize(
    "arguments",
    ["--data=data --repair --secure", "--data=data --set=store.engine=disk", "--secure --set=security.directory=data"],
)
def test_broker(data, arguments):
    assert RunningBroker.start(*arguments.replace("=data", f"={data.resolve()}").split(), memory=False).stop() == 0
    assert list_owners(data) == {OWNER}


def test_interrupted_command_hands_over_only_what_it_has_created_inside(data):
    @hand_over_new_files()
    def run_command():
        watch_directory(data)
        (data / "new").touch()
        watch_directory(data)
        (data / "second_name").hardlink_to(data / "new")
        (data / "earlier").rename(data / "renamed")
        (data / "file_link").symlink_to("../readings.csv")
        (data / "folder_link").symlink_to("../outside")
        (data / "hard_link").hardlink_to("site.nt")
        raise KeyboardInterrupt

    Path("outside/folder").mkdir(parents=True)
    (data / "earlier").touch()
    with pytest.raises(KeyboardInterrupt):
        run_command()
    assert {path.name for path in data.iterdir() if path.stat().st_uid != 0} == {"new", "second_name"}
    assert Path("outside/folder").stat().st_uid == 0
