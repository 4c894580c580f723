"""The README is followed word for word, but for the ports and the installation."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import sysconfig
from pathlib import Path

import httpx
import pytest
from support.book_blocks import blocks_of, look_at
from support.faults import until

ROOT = Path(__file__).parents[2]
README = (ROOT / "README.md").read_text(encoding="utf-8")
BLOCKS = blocks_of(README)
TIMES = 2


def block(beginning: str) -> str:
    """The one block that has this text."""
    (found,) = (one.text for one in BLOCKS if beginning in one.text)
    return found


def output_after(beginning: str) -> str:
    """The output that stands behind that block."""
    places = [place for place, one in enumerate(BLOCKS) if beginning in one.text]
    return next(one.text for one in BLOCKS[places[0] :] if one.language == "text")


@pytest.fixture
def here(fresh_broker):
    """Puts the broker's addresses in the place of the default ones."""

    def put(text: str) -> str:
        text = text.replace("ws://localhost:9000/subscribe", fresh_broker.ws)
        return text.replace("http://localhost:8000", fresh_broker.http)

    return put


def test_shell_example_prints_the_documented_output(fresh_broker, tmp_path):
    """The commands run in a folder that has `.venv`, as after `make run`, without activating it."""
    (tmp_path / ".venv").mkdir()
    (tmp_path / ".venv" / "bin").symlink_to(sysconfig.get_path("scripts"))
    environment = os.environ | {"TRIPLEWIRE_URL": fresh_broker.http, "PATH": os.defpath}
    expected = output_after("triplewire update")
    subscribe = ["bash", "-c", f"exec {block('triplewire subscribe')}"]
    with subprocess.Popen(
        subscribe, stdout=subprocess.PIPE, text=True, env=environment, cwd=tmp_path
    ) as process:
        try:
            until(lambda: httpx.get(f"{fresh_broker.http}/health", timeout=30).json()["subscriptions"])
            update = ["bash", "-ec", block("triplewire update")]
            subprocess.run(update, check=True, env=environment, cwd=tmp_path, timeout=30)
            assert "".join(process.stdout.readline() for _ in expected.splitlines()) == expected
        finally:
            process.terminate()


def test_the_program_prints_the_same_each_time(here):
    """Also when it is run again at the same broker."""
    code, expected = here(block("from triplewire.clients")), output_after("from triplewire.clients")
    for _ in range(TIMES):
        run = subprocess.run(
            [sys.executable, "-P", "-c", code], capture_output=True, text=True, timeout=30, check=True
        )
        assert run.stdout == expected


def test_other_commands_are_there():
    """Their options, and make's targets."""
    for one in BLOCKS:
        if one.language == "sh":
            look_at(one.text.replace(".venv/bin/", ""))
    for target in re.findall(r"^make (\w+)", README, re.MULTILINE):
        assert re.search(rf"^{target}:", (ROOT / "Makefile").read_text(encoding="utf-8"), re.MULTILINE)


def test_links_lead_to_existing_files():
    """Also in the source package, where all these files are."""
    for link in re.findall(r"\]\(([^)#:]+)(?:#[^)]*)?\)", README):
        assert (ROOT / link).exists(), link
