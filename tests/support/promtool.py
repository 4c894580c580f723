"""Wrapper for promtool, the Prometheus checker from the Debian package `prometheus`."""

from __future__ import annotations

import subprocess

from .requirements import program


def promtool(*arguments: str, given: str = "") -> tuple[int, str]:
    """Run promtool, and return its exit status and output."""
    done = subprocess.run(
        [program("promtool"), *arguments],
        input=given,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=300,
        check=False,
    )
    return done.returncode, done.stdout
