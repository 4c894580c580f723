"""Tests that mypy and pyright can check programs that use the client library."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from support.book_blocks import parse_fenced_blocks
from support.npm import install_npm_packages

from triplewire.clients.callbacks import CALLBACK_NAMES

ROOT = Path(__file__).parents[2]
TYPING_LINKS = ROOT / "build" / "typing"
# The blocks of these pages are signatures and fragments, and no programs.
SKIPPED_PAGES = ("reference/python.md", "use/spark.md")
# A checker must report exactly the lines that end with `# wrong`.
PROGRAM = """
from datetime import datetime, timedelta
from decimal import Decimal

import numpy
from pyoxigraph import NamedNode, Triple

from triplewire.clients import Aggregator, AsyncAggregator, AsyncConsumer, AsyncGenericClient, Callbacks, Consumer
from triplewire.clients import GenericClient, Profile, ProfileError, Solution, Subscriber, Text, connect
from triplewire.jsap import UNDEF

def show(rows: list[Solution]) -> None:
    term = rows[0]["sensor"]
    print(term.subject if isinstance(term, Triple) else term, rows[0]["sensor"].value)
    print(rows[0]["sensor"].valeu)  # wrong

def count(number: int) -> None: ...

class Display(Consumer):
    def on_added(self, rows: list[Solution]) -> None: ...

async def main(profile: Profile, client: GenericClient, async_client: AsyncGenericClient) -> ProfileError | None:
    async with connect("building.jsap") as app:
        async for change in app.follow("ROOMS", key="room"):
            for old, new in change.modified:
                if new.co2 > old.co2:
                    await app.update("RAISE_ALARM", room=new.room, at=change.time)
    with connect("building.jsap", outbx="a") as blocking:  # wrong
        blocking.follow("ROOMS", key=5)  # wrong
        for each in blocking.follow("ROOMS"):
            print(each.modifed)  # wrong
    Aggregator(profile, "Q", "U", alias="a", on_added=show)
    client.subscribe("Q", {}, "alias", on_added=show, a="a", b=1, c=Decimal(1), d=[1], e=None, f=Text("a", "en"))
    client.subscribe("Q", a=datetime.now(), b=timedelta(), c=NamedNode("urn:a"), d=UNDEF, e=numpy.int64(1), f={1})
    client.subscribe("Q").rowz  # wrong
    (await async_client.subscribe("Q", a=1)).rows
"""
CALLS = (
    "Callbacks({})",
    'Consumer(profile, "Q", {})',
    'AsyncConsumer(profile, "Q", {})',
    'Aggregator(profile, "Q", "U", {})',
    'AsyncAggregator(profile, "Q", "U", {})',
    'Subscriber().subscribe("Q", {})',
    'client.subscribe("Q", {})',
    'await async_client.subscribe("Q", {})',
)


def build_program():
    lines = [PROGRAM]
    for call in CALLS:
        lines += [f"    {call.format(f'{name}=Callbacks().{name}')}" for name in sorted(CALLBACK_NAMES)]
        lines += [f"    {call.format(wrong)}  # wrong" for wrong in ("on_add=show", "on_added=3", "on_added=count")]
    return "\n".join([*lines, "    return None\n"])


def write_documented_programs(folder):
    for page in (ROOT / "README.md", *(ROOT / "docs").rglob("*.md")):
        if any(map(page.match, SKIPPED_PAGES)):
            continue
        for number, block in enumerate(parse_fenced_blocks(page.read_text(encoding="utf-8"))):
            if block.language == "python" and "triplewire" in block.text:
                name = re.sub(r"\W", "_", f"{page.parent.name}_{page.stem}_{number}")
                (folder / f"{name}.py").write_text(block.text, encoding="utf-8")
                if block.title == "holds.py":  # the guide's test imports it
                    (folder / block.title).write_text(block.text, encoding="utf-8")


def run_mypy(folder):
    """Run mypy in strict mode, except that it allows functions without annotations, and return its output."""
    command = [
        *(sys.executable, "-m", "mypy", "--config-file=", "--explicit-package-bases", "--follow-imports=silent"),
        *("--strict", "--allow-untyped-defs", "--allow-incomplete-defs", "--allow-untyped-calls"),
        "--disable-error-code=import-untyped",
        *("--cache-dir", ROOT / ".mypy_cache" / "applications", "."),
    ]
    environment = os.environ | {"MYPYPATH": str(TYPING_LINKS)}
    return subprocess.run(command, capture_output=True, text=True, env=environment, cwd=folder, check=False).stdout


def run_pyright(folder):
    (folder / "pyrightconfig.json").write_text(json.dumps({"extraPaths": [str(TYPING_LINKS)]}))
    packages = install_npm_packages("pyright", Path(__file__).parent / "pyright")
    command = [packages / "node_modules" / ".bin" / "pyright", "--pythonpath", sys.executable]
    return subprocess.run(command, capture_output=True, text=True, cwd=folder, check=False).stdout


@pytest.mark.slow
@pytest.mark.timeout(400)
@pytest.mark.parametrize("run_checker", [run_mypy, run_pyright])
def test_checker_accepts_documented_programs_and_rejects_misspellings(tmp_path, run_checker):
    write_documented_programs(tmp_path)
    assert list(tmp_path.glob("live_profile_*.py"))
    program = build_program()
    (tmp_path / "program.py").write_text(program)
    output = run_checker(tmp_path)
    errors = set(re.findall(r"(\w+\.py):(\d+)(?::\d+ -|:) error", output))
    lines = enumerate(program.splitlines(), 1)
    assert errors == {("program.py", str(number)) for number, line in lines if line.endswith("# wrong")}, output
