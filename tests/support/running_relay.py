"""Relay subprocess for overlay tests."""

from __future__ import annotations

import re
from dataclasses import dataclass

import httpx

from .running_program import RunningProgram, start_program
from .waiting import TIMEOUT_S


@dataclass
class RunningRelay(RunningProgram):
    """`triplewire relay` process on free ports.

    `streams` and `links` are the base URLs of its stream and link ports.
    """

    streams: str
    links: str

    @classmethod
    def start(
        cls, *arguments: str, streams: tuple[str, ...] = ("news",), env: dict[str, str] | None = None
    ) -> RunningRelay:
        """Start the relay and wait until it is ready. If it exits instead, raise RuntimeError with its output."""
        command = ["--stream-port", "0", "--link-port", "0"]
        for name in streams:
            command += ["--stream", name]
        found = start_program("relay", *command, *arguments, env=env)
        streams_at, links = (
            next(m.group(1) for line in found.lines if (m := re.search(pattern, line)))
            for pattern in (r"^streams .*?(http://[^/\s]+)", r"^links +(wss?://[^/\s]+)")
        )
        return cls(*found, streams_at, links)

    @property
    def pages(self) -> str:
        """Base URL of the relay's health and metrics endpoints."""
        return "http" + self.links.removeprefix("ws")

    def figures(self) -> dict[str, float]:
        """Fetch the relay's metrics by name."""
        return fetch_metrics(f"{self.pages}/metrics")


def fetch_metrics(url: str) -> dict[str, float]:
    """Fetch a metrics page, and return the values of its unlabeled metrics by name."""
    page = httpx.get(url, timeout=TIMEOUT_S)
    assert page.status_code == 200, page.text
    lines = [line.split(" ") for line in page.text.splitlines() if not line.startswith("#")]
    return {name: float(value) for name, value in lines if "{" not in name}
