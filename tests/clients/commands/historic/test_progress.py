"""Tests of the progress bar of the `history` commands."""

import io
import sys

from support.waiting import wait_until

from triplewire.broker.runtime import progress
from triplewire.clients.commands.historic.progress import progress_bar


class FakeTerminal(io.StringIO):
    """Text buffer that claims to be a terminal."""

    def isatty(self) -> bool:
        return True


def test_progress_bar_writes_nothing_without_terminal(capsys):
    with progress_bar("loading", 10, "quads") as update:
        update(5)
    assert capsys.readouterr().err == ""


def test_long_work_prints_lines_without_terminal(monkeypatch):
    monkeypatch.setattr(progress, "PRINTED_LINE_INTERVAL_S", 0.01)
    monkeypatch.setattr(sys, "stderr", output := io.StringIO())
    with progress_bar("loading", 789, "quads") as update:
        update(500)
        update(456)
        wait_until(lambda: "456 of 789" in output.getvalue())


def test_progress_bar_shows_percentage_and_rate_after_resume_and_restart(monkeypatch):
    monkeypatch.setattr(sys, "stderr", FakeTerminal())
    with progress_bar("loading", 1000, "quads") as update:
        for done in (500, 700, 0, 400, 1000):
            update(done)
        terminal = sys.stderr
    assert "loading" in terminal.getvalue()
    assert "100%" in terminal.getvalue()
    assert "quads/s" in terminal.getvalue()
