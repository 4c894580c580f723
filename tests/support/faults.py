"""Real faults for brokers in processes of their own: full disks, no descriptors, wrong clocks; and when they are over."""

from __future__ import annotations

import contextlib
import os
import re
import resource
import subprocess
import time
from pathlib import Path

import httpx
import pytest

# Guards against a hang while a test waits for a broker to recover.
SOON_S = 30.0


@contextlib.contextmanager
def small_disk(folder, megabytes):
    """A file system of that size in `folder`, until the block ends."""
    folder.mkdir()
    command = ["mount", "-t", "tmpfs", "-o", f"size={megabytes}m", "tmpfs", folder]
    if os.geteuid() or subprocess.run(command, check=False).returncode:
        pytest.skip("no small file system can be mounted here: only root may")
    try:
        yield folder
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


def fill(disk, left=0):
    """A file that takes all room but so many bytes; unlink it to give it back."""
    filler = disk / "filler"
    free = os.statvfs(disk)
    with contextlib.suppress(OSError):  # somebody else was faster
        filler.write_bytes(bytes(max(0, free.f_bavail * free.f_bsize - left)))
    return filler


@contextlib.contextmanager
def no_descriptors(pid, spare=0):
    """The process can open so many more files, until the block ends."""
    soft, hard = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    most = max(int(each.name) for each in Path(f"/proc/{pid}/fd").iterdir()) + 1
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (most + spare, hard))
    try:
        yield
    finally:
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (soft, hard))


class Asking:
    """Talks to a broker over one connection, which a broker without descriptors still serves."""

    def __init__(self, broker, timeout=30):
        self._http = httpx.Client(base_url=broker.http, timeout=timeout)
        self.health()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._http.close()

    def update(self, text):
        return self._http.post("/update", data={"update": text})

    def insert(self, number, size=0):
        """Whether a numbered triple was acknowledged."""
        value = f"{number} {os.urandom(size // 2).hex()}"
        return self.update(f"INSERT DATA {{ <urn:n{number}> <urn:p> '{value}' }}").is_success

    def numbers(self):
        """Those that are there."""
        answer = self._http.get("/query", params={"query": "SELECT ?s { ?s <urn:p> ?o }"})
        answer.raise_for_status()
        rows = answer.json()["results"]["bindings"]
        return {int(row["s"]["value"].removeprefix("urn:n")) for row in rows}

    def health(self):
        return self._http.get("/health").json()

    def problems(self):
        return self.health()["problems"].keys()


def until(condition, within_s=SOON_S, what=lambda: "it does not hold"):
    """Wait until it holds; how long it took."""
    began = time.monotonic()
    while not condition():
        assert time.monotonic() - began < within_s, f"after {within_s} s: {what()}"
        time.sleep(0.05)
    return time.monotonic() - began


def tracebacks(broker):
    """The messages of its log that have one."""
    return [
        message
        for message in re.split(r"^(?=\d{4}-\d\d-\d\d )", broker.log, flags=re.MULTILINE)
        if "Traceback" in message
    ]


def leftovers(folder):
    """What was to go and is still there."""
    return [
        path for path in Path(folder).rglob("*") if path.suffix in {".draft", ".kept"} or "tmp" in path.name
    ]
