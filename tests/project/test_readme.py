"""The README is followed word for word, but for the ports and the installation."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import sysconfig
import time
from pathlib import Path
from typing import TYPE_CHECKING

import httpx
import pytest
from support.book_blocks import blocks_of, look_at

if TYPE_CHECKING:
    from support.running import RunningBroker

ROOT = Path(__file__).parents[2]
README = (ROOT / "README.md").read_text(encoding="utf-8")
BLOCKS = blocks_of(README)
TIMES = 3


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
        text = text.replace(". .venv/bin/activate\n", "").replace(
            "ws://localhost:9000/subscribe", fresh_broker.ws
        )
        return text.replace("http://localhost:8000", fresh_broker.http)

    return put


def test_the_shells_print_what_is_said(here, fresh_broker, tmp_path):
    """One subscribes, another one updates."""
    environment = os.environ | {
        "TRIPLEWIRE_URL": fresh_broker.http,
        "PATH": f"{sysconfig.get_path('scripts')}:{os.environ['PATH']}",
    }
    expected = output_after("triplewire update")
    subscribe = ["bash", "-c", f"exec {here(block('triplewire subscribe'))}"]
    with subprocess.Popen(
        subscribe, stdout=subprocess.PIPE, text=True, env=environment, cwd=tmp_path
    ) as process:
        _wait_for_subscription(fresh_broker)
        update = ["bash", "-ec", here(block("triplewire update"))]
        subprocess.run(update, check=True, env=environment, cwd=tmp_path, timeout=30)
        assert "".join(process.stdout.readline() for _ in expected.splitlines()) == expected
        process.terminate()


def _wait_for_subscription(broker: RunningBroker) -> None:
    deadline = time.monotonic() + 30
    while not httpx.get(f"{broker.http}/health").json()["subscriptions"]:
        assert time.monotonic() < deadline
        time.sleep(0.05)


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
            look_at(one.text)
    for target in re.findall(r"^make (\w+)", README, re.MULTILINE):
        assert re.search(rf"^{target}:", (ROOT / "Makefile").read_text(encoding="utf-8"), re.MULTILINE)


def test_it_is_short_and_its_links_lead_somewhere():
    """Also in the source package, where all these files are."""
    assert len(README.splitlines()) <= 100
    for link in re.findall(r"\]\(([^)#:]+)(?:#[^)]*)?\)", README):
        assert (ROOT / link).exists(), link
