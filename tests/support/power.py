"""Simulation of a power failure, which keeps a broker's synced data and an arbitrary part of the unsynced data.

The broker runs normally, except for one hook. Each completed `fsync` is recorded with the file's size when the call
began or, for a folder, with the names that it contained.
"""

from __future__ import annotations

import json
import shutil
from pathlib import Path

from .requirements import require_proc

HOOK = """
import json, os, stat, time

def noted(fd, real=os.fsync):
    path = os.readlink(f"/proc/self/fd/{fd}")
    found = os.fstat(fd)
    names = os.listdir(path) if stat.S_ISDIR(found.st_mode) else None
    real(fd)
    note = json.dumps([time.monotonic(), path, found.st_size, names]) + "\\n"
    log = os.open(os.environ["SYNCS"], os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.write(log, note.encode())
    os.close(log)

os.fsync = noted
"""


class PowerFailureSimulator:
    """Recorder of the fsync calls of a broker that is started with `env`."""

    def __init__(self, folder):
        require_proc()
        hook, self._notes = folder / "hook", folder / "syncs"
        hook.mkdir()
        (hook / "sitecustomize.py").write_text(HOOK)
        self.env = {"PYTHONPATH": str(hook), "SYNCS": str(self._notes)}

    def syncs(self):
        """Return the recorded fsync calls as (time, file, size or names), oldest first."""
        return [json.loads(line) for line in self._notes.read_text().splitlines()]

    def lost(self, data, copy, more=0):
        """Copy a data directory as a power failure would leave it, keeping `more` unsynced bytes of each file."""
        sizes, names = {}, {str(data): {path.name for path in data.iterdir()}}
        for _, path, size, listed in self.syncs():
            if listed is None:
                # A temporary file keeps its synced data when it is renamed.
                sizes[Path(path.replace(".draft", "")).relative_to(data)] = size
            else:
                names[path] = set(listed)
        for path in sorted(data.rglob("*")):
            place = path.relative_to(data)
            if path.is_dir():
                if path.name in names.get(str(path.parent), ()):
                    (copy / place).mkdir(parents=True)
            elif (copy / place).parent.is_dir() and place in sizes:
                content = path.read_bytes()
                (copy / place).write_bytes(content[: sizes[place] + more])
        return copy

    @staticmethod
    def forget(copy):
        shutil.rmtree(copy)
