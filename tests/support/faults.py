"""Real faults for broker processes, such as full disks, no file descriptors and wrong clocks, and recovery checks."""

from __future__ import annotations

import contextlib
import os
import re
import resource
import subprocess
from pathlib import Path

import httpx

from support.requirements import not_permitted
from support.waiting import TIMEOUT_S

from .requirements import require_proc


def small_disk(folder, megabytes):
    """Mount a file system of the given size at `folder` for the duration of the block."""
    return _mount(folder, "-t", "tmpfs", "-o", f"size={megabytes}m", "tmpfs")


def bind_mount(source, folder):
    """Create two folders, and mount the first at the second for the duration of the block."""
    source.mkdir()
    return _mount(folder, "--bind", source)


@contextlib.contextmanager
def _mount(folder, *options):
    folder.mkdir(parents=True)
    command = ["mount", *options, folder]
    if os.geteuid() or subprocess.run(command, check=False).returncode:
        not_permitted("permission to mount a file system")
    try:
        yield folder
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


def fill_disk(disk, left=0):
    """Create a file that leaves only `left` bytes free. Delete the file to free the space."""
    filler = disk / "filler"
    free = os.statvfs(disk)
    with contextlib.suppress(OSError):  # another writer filled the disk first
        filler.write_bytes(bytes(max(0, free.f_bavail * free.f_bsize - left)))
    return filler


@contextlib.contextmanager
def limit_file_descriptors(pid, spare=0):
    """Allow a process to open only `spare` more files for the duration of the block."""
    require_proc()
    soft, hard = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    most = max(int(each.name) for each in Path(f"/proc/{pid}/fd").iterdir()) + 1
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (most + spare, hard))
    try:
        yield
    finally:
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (soft, hard))


class SingleConnectionClient:
    """Client that reuses one connection, which a broker without free file descriptors can still serve."""

    def __init__(self, broker, timeout=TIMEOUT_S):
        self._http = httpx.Client(base_url=broker.http, timeout=timeout)
        self.health()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._http.close()

    def update(self, text):
        return self._http.post("/update", data={"update": text})

    def insert(self, number, size=0):
        """Insert a numbered triple, and return whether the broker acknowledged it."""
        value = f"{number} {os.urandom(size // 2).hex()}"
        return self.update(f"INSERT DATA {{ <urn:n{number}> <urn:p> '{value}' }}").is_success

    def numbers(self):
        """Return the numbers of the triples in the store."""
        answer = self._http.get("/query", params={"query": "SELECT ?s { ?s <urn:p> ?o }"})
        answer.raise_for_status()
        rows = answer.json()["results"]["bindings"]
        return {int(row["s"]["value"].removeprefix("urn:n")) for row in rows}

    def health(self):
        return self._http.get("/health").json()

    def problems(self):
        return self.health()["problems"].keys()


def logged_tracebacks(broker):
    """Return the broker's log messages that contain a traceback."""
    return [
        message
        for message in re.split(r"^(?=\d{4}-\d\d-\d\d )", broker.log, flags=re.MULTILINE)
        if "Traceback" in message
    ]


def find_leftover_files(folder):
    """List the files in `folder` that should have been deleted."""
    return [path for path in Path(folder).rglob("*") if path.suffix in {".draft", ".kept"} or "tmp" in path.name]
