"""The README's code blocks."""

from __future__ import annotations

import os
import subprocess

import httpx

from .book_blocks import parse_fenced_blocks
from .checkout import ROOT
from .waiting import TIMEOUT_S, wait_until

README = (ROOT / "README.md").read_text(encoding="utf-8")
BLOCKS = parse_fenced_blocks(README)


def find_block(fragment: str) -> str:
    """Return the only code block that contains `fragment`."""
    (text,) = (candidate.text for candidate in BLOCKS if fragment in candidate.text)
    return text


def output_after(fragment: str) -> str:
    """Return the output block after the code block that contains `fragment`."""
    indexes = [index for index, candidate in enumerate(BLOCKS) if fragment in candidate.text]
    return next(candidate.text for candidate in BLOCKS[indexes[0] :] if candidate.language == "text")


def run_shell_example(broker, folder, scripts, **variables):
    """Check the example's output in a folder that has `.venv`, as after `make run`, without activating it."""
    (folder / ".venv").mkdir()
    (folder / ".venv" / "bin").symlink_to(scripts)
    environment = os.environ | variables | {"TRIPLEWIRE_URL": broker.http, "PATH": os.defpath}
    expected = output_after("triplewire update")
    subscribe = ["bash", "-c", f"exec {find_block('triplewire subscribe')}"]
    with subprocess.Popen(subscribe, stdout=subprocess.PIPE, text=True, env=environment, cwd=folder) as process:
        try:
            wait_until(lambda: httpx.get(f"{broker.http}/health", timeout=TIMEOUT_S).json()["subscriptions"])
            update = ["bash", "-ec", find_block("triplewire update")]
            subprocess.run(update, check=True, env=environment, cwd=folder, timeout=TIMEOUT_S)
            assert "".join(process.stdout.readline() for _ in expected.splitlines()) == expected
        finally:
            process.terminate()
