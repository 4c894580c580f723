"""The README's examples run as written, except for the ports and the installation."""

from __future__ import annotations

import re
import shlex
import signal
import subprocess
import sys
import sysconfig

import pytest
from support.book_blocks import check_shell_block
from support.checkout import ROOT
from support.readme import BLOCKS, README, find_block, output_after, run_shell_example

from triplewire.clients import connect


def test_shell_example_prints_the_documented_output(fresh_broker, tmp_path):
    run_shell_example(fresh_broker, tmp_path, sysconfig.get_path("scripts"))


@pytest.mark.slow
def test_python_example_prints_the_initial_results_and_then_changes_until_ctrl_c(fresh_broker):
    code = find_block("from triplewire.clients").replace("http://localhost:8000", fresh_broker.http)
    expected = output_after("from triplewire.clients")
    insert = shlex.split(find_block("triplewire update"))[-1]
    # A test run in the background passes on an ignored SIGINT.
    code = f"import signal; signal.signal(signal.SIGINT, signal.default_int_handler)\n{code}"
    command = [sys.executable, "-P", "-u", "-c", code]
    with connect(fresh_broker.http) as app:
        app.update(insert)
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            try:
                assert process.stdout.readline() == expected
                app.update(insert.replace("INSERT", "DELETE"))
                assert process.stdout.readline() == "live []\n"
                process.send_signal(signal.SIGINT)
                assert process.wait(60) == 0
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
