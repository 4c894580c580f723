"""Tests that mypy can check programs that use the client library."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest
from support.book_blocks import parse_fenced_blocks

ROOT = Path(__file__).parents[2]
DOCUMENTED_PROGRAMS = {"use/programs.md": "heater.py", "use/streams.md": "consume.py"}
ASYNC_PROGRAM = """
from triplewire.clients import connect

async def main() -> None:
    async with connect("building.jsap") as app:
        async for change in app.follow("ROOMS", key="room"):
            for old, new in change.modified:
                if new.co2 > old.co2:
                    await app.update("RAISE_ALARM", room=new.room, at=change.time)
"""
ILL_TYPED_PROGRAM = """
from triplewire.clients import connect

with connect("building.jsap", outbx="a") as app:
    for change in app.follow("ROOMS", key=5):
        change.modifed
"""


def run_mypy(folder):
    """Run mypy in strict mode on the files of a folder, and return its output."""
    command = [
        sys.executable,
        "-m",
        "mypy",
        "--strict",
        "--config-file=",
        "--explicit-package-bases",
        *sorted(path.name for path in folder.glob("*.py")),
    ]
    environment = os.environ | {"MYPYPATH": str(ROOT / "build" / "typing")}
    return subprocess.run(
        [*command, "--cache-dir", str(ROOT / ".mypy_cache" / "applications")],
        capture_output=True, text=True, env=environment, cwd=folder, check=False,
    ).stdout  # fmt: skip


@pytest.mark.slow
@pytest.mark.timeout(400)
def test_mypy_accepts_documented_programs_and_rejects_misspellings(tmp_path):
    for page, title in DOCUMENTED_PROGRAMS.items():
        blocks = parse_fenced_blocks((ROOT / "docs" / page).read_text(encoding="utf-8"))
        programs = {block.title: block.text for block in blocks}
        (tmp_path / title).write_text(programs[title], encoding="utf-8")
    (tmp_path / "asynchronous.py").write_text(ASYNC_PROGRAM)
    (tmp_path / "wrong.py").write_text(ILL_TYPED_PROGRAM)
    output = run_mypy(tmp_path)
    assert "in 1 file (checked 4 source files)" in output, output
    assert "wrong.py:" in output
    assert all(name in output for name in ("outbx", '"key"', "modifed")), output
