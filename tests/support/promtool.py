"""Prometheus' own checker, from Debian's package `prometheus`."""

from __future__ import annotations

import subprocess

from .requirements import program


def promtool(*arguments: str, given: str = "") -> tuple[int, str]:
    """Its exit status, and all that it says."""
    done = subprocess.run(
        [program("promtool"), *arguments],
        input=given,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=30,
        check=False,
    )
    return done.returncode, done.stdout
