"""The Parquet archives that releases wrote can be continued and queried."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.spark import shared_session

from triplewire.clients import cli

from .client import Client
from .releases import require_recordings, with_stored
from .relocation import move_archive
from .user import serve

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

ROOM = "http://example.org/room1"
PROPERTY = "http://example.org/now"


@pytest.fixture(scope="module")
def run_on_spark(tmp_path_factory):
    """Function that runs a command in this process, so that all commands use the shared Spark session."""
    require_recordings()  # before Spark starts
    session = shared_session(tmp_path_factory)

    def run(*arguments):
        assert cli.run([*arguments, "--master", session.sparkContext.master]) == 0

    return run


@with_stored("archive")
def test_archive_keeps_its_values_and_continues_with_the_journal(stored, run_on_spark, capsys):
    move_archive(Path.cwd())
    with serve("--data", "data") as broker:
        Client(broker.http).update(f"INSERT DATA {{ <{ROOM}> <{PROPERTY}> 1000 }}")
    run_on_spark("archive", "write", "--data", "data", "--out", "archive", "--once")

    selection = ["--subject", ROOM, "--predicate", PROPERTY, "--from", "2020-01-01", "--to", "2200-01-01"]
    run_on_spark("archive", "query", "--archive", "archive", *selection, "--format", "csv")
    *old_rows, new_row = capsys.readouterr().out.splitlines()
    stored.check("archived values", old_rows)
    stored.check("new value", new_row.split(",")[3:])
