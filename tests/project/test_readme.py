"""The README's examples run as written, except for the ports and the installation."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
import sysconfig

import httpx
from support.book_blocks import check_shell_block
from support.checkout import ROOT
from support.readme import BLOCKS, README, find_block, output_after
from support.waiting import wait_until

from triplewire.clients import connect


def test_shell_example_prints_the_documented_output(fresh_broker, tmp_path):
    """The commands run in a folder that has `.venv`, as after `make run`, without activating it."""
    (tmp_path / ".venv").mkdir()
    (tmp_path / ".venv" / "bin").symlink_to(sysconfig.get_path("scripts"))
    environment = os.environ | {"TRIPLEWIRE_URL": fresh_broker.http, "PATH": os.defpath}
    expected = output_after("triplewire update")
    subscribe = ["bash", "-c", f"exec {find_block('triplewire subscribe')}"]
    with subprocess.Popen(subscribe, stdout=subprocess.PIPE, text=True, env=environment, cwd=tmp_path) as process:
        try:
            wait_until(lambda: httpx.get(f"{fresh_broker.http}/health", timeout=30).json()["subscriptions"])
            update = ["bash", "-ec", find_block("triplewire update")]
            subprocess.run(update, check=True, env=environment, cwd=tmp_path, timeout=30)
            assert "".join(process.stdout.readline() for _ in expected.splitlines()) == expected
        finally:
            process.terminate()


def test_python_example_prints_the_initial_results_and_then_changes(fresh_broker):
    code = find_block("from triplewire.clients").replace("http://localhost:8000", fresh_broker.http)
    expected = output_after("from triplewire.clients")
    insert = shlex.split(find_block("triplewire update"))[-1]
    command = [sys.executable, "-P", "-u", "-c", code]
    with connect(fresh_broker.http) as app:
        app.update(insert)
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            try:
                assert process.stdout.readline() == expected
                app.update(insert.replace("INSERT", "DELETE"))
                assert process.stdout.readline() == expected.replace("+", "-")
            finally:
                process.terminate()


def test_documented_options_and_make_targets_exist():
    for candidate in BLOCKS:
        if candidate.language == "sh":
            check_shell_block(candidate.text.replace(".venv/bin/", ""))
    for target in re.findall(r"^make (\w+)", README, re.MULTILINE):
        assert re.search(rf"^{target}:", (ROOT / "Makefile").read_text(encoding="utf-8"), re.MULTILINE)


def test_links_and_images_lead_to_existing_files():
    links = re.findall(r"\]\(([^)#:]+)(?:#[^)]*)?\)", README)
    images = re.findall(r'<img src="([^"]+)"', README)
    for link in links + images:
        assert (ROOT / link).exists(), link
