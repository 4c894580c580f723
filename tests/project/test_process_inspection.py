"""The helpers that inspect processes tolerate a process that exits during the inspection."""

from __future__ import annotations

import os
import subprocess
import sys

import psutil
import pytest
from support import preloaded
from support.processes import find_children, has_exited
from support.waiting import wait_until


@pytest.mark.parametrize("is_reaped", [True, False], ids=["gone", "zombie"])
def test_child_that_exits_after_being_listed_is_left_out(monkeypatch, is_reaped):
    list_children = psutil.Process.children

    def list_children_then_end_cat(process, **options):
        children = list_children(process, **options)
        cat.stdin.close()
        wait_until(lambda: has_exited(cat.pid))
        if is_reaped:
            cat.wait()
        return children

    with subprocess.Popen(["cat", "-u", "-"], stdin=subprocess.PIPE) as cat:
        assert [child.pid for child in wait_until(lambda: find_children(os.getpid(), "cat -u -"))] == [cat.pid]
        assert not has_exited(cat.pid)
        monkeypatch.setattr(psutil.Process, "children", list_children_then_end_cat)
        assert find_children(os.getpid(), "cat -u -") == []
    assert has_exited(cat.pid)


def test_without_proc_a_program_starts_as_a_plain_child(monkeypatch):
    monkeypatch.setattr(preloaded, "has_proc", lambda: False)
    with preloaded.Popen([sys.executable, "-P", "-m", "base64"], stdin=subprocess.PIPE) as process:
        assert psutil.Process(process.pid).ppid() == os.getpid()
    assert process.returncode == 0
