"""A leader's and a follower's data directory with a wholesaler's orders, on the disk engine.

Both take long to build. So a folder keeps them together with what they cost, and a later run reuses them.
"""

from __future__ import annotations

import gzip
import json
import math
import os
import shutil
import subprocess
import time
from pathlib import Path
from typing import NamedTuple

from bench.measured_broker import EXECUTABLE
from support.benchmarks import call_in_subprocess
from support.tpch import PROLOGUE
from support.tpch.data import TRIPLES_PER_ORDER, generate_triples


class Cost(NamedTuple):
    """What one step took. `memory_mb` is the peak resident memory of its main process."""

    wall_s: float
    cpu_s: float
    memory_mb: float


class WholesaleFolder:
    """The directories of about `triple_count` triples."""

    def __init__(self, parent: Path, triple_count: int) -> None:
        self.order_count = math.ceil(triple_count / TRIPLES_PER_ORDER)
        self._path = parent / f"wholesale-{triple_count}"
        self._path.mkdir(parents=True, exist_ok=True)
        self.leader = self._path / "leader"
        self.follower = self._path / "follower"

    def build_once(self, directory: Path, build) -> Cost:
        """Return the cost of building a directory. Call `build`, which returns that cost, unless an earlier run has."""
        cost_file = directory.with_suffix(".json")
        if not cost_file.exists():
            shutil.rmtree(directory, ignore_errors=True)
            cost_file.write_text(json.dumps(build()._asdict()))
        return Cost(**json.loads(cost_file.read_text()))

    def load(self) -> Cost:
        """Write the triples as compressed Turtle, and load that file into the leader's directory."""
        file = self._path / "orders.ttl.gz"
        call_in_subprocess(_write_turtle, file, self.order_count)  # a command's peak memory starts at its parent's
        try:
            return measure_command("load", str(file), f"--data={self.leader}", "--engine=disk")
        finally:
            file.unlink()

    def measure_leader_mb(self) -> float:
        """Return the size of the leader's directory, in which several links to one file count once."""
        sizes = {status.st_ino: status.st_size for status in map(Path.stat, self.leader.rglob("*"))}
        return sum(sizes.values()) / 2**20


def _write_turtle(file, order_count):
    with gzip.open(file, "wt", compresslevel=1, encoding="utf-8") as stream:
        stream.write(PROLOGUE)
        stream.writelines(generate_triples(order_count))


def measure_command(*arguments: str) -> Cost:
    """Run a command of `triplewire`."""
    started_at = time.monotonic()
    with subprocess.Popen([EXECUTABLE, *arguments]) as process:
        _, status, usage = os.wait4(process.pid, 0)
    assert status == 0
    return Cost(time.monotonic() - started_at, usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024)
