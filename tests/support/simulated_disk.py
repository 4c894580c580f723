"""A disk that can stall, kill its broker just before a sync, and lose power.

A power loss leaves the least that POSIX allows: each file as it was at its last sync, and each folder with the entries
of its last sync. `power.py` instead keeps a part of the unsynced bytes, but sees only the syncs of Python.
"""

from __future__ import annotations

import atexit
import contextlib
import functools
import shutil
import subprocess
import tempfile
import threading
from pathlib import Path

from .disk_copies import pretend_reboot
from .requirements import program, require_proc
from .waiting import wait_until

_BUILD_LOCK = threading.Lock()


@functools.cache
def _build_library():
    folder = Path(tempfile.mkdtemp(prefix="triplewire-disk-"))
    atexit.register(shutil.rmtree, folder)
    source = Path(__file__).with_suffix(".c")
    subprocess.run([program("gcc"), "-w", "-shared", "-fPIC", "-o", folder / "disk.so", source], check=True)
    return folder / "disk.so"


class SimulatedDisk:
    """The disk below `root`, for the programs that are started with `env`. Patterns are globs of absolute paths."""

    def __init__(self, root):
        require_proc()
        self._root = root.resolve()
        self._state = self._root / "synced"
        self._state.mkdir()
        with _BUILD_LOCK:
            library = _build_library()
        self.env = {"LD_PRELOAD": str(library), "DISK_ROOT": str(self._root), "DISK_STATE": str(self._state)}

    def kill_before_sync(self, pattern):
        """Kill the next process that is about to sync a matching file or folder."""
        (self._state / "kill").symlink_to(pattern)

    @contextlib.contextmanager
    def stall(self, pattern):
        """Hold up the matching syncs during the block. The pattern `stderr` holds up the writes to the log instead."""
        (self._state / "stall").symlink_to(pattern)
        try:
            yield
        finally:
            (self._state / "stall").unlink()

    def wait_until_stalled(self):
        wait_until((self._state / "stalled").exists)
        (self._state / "stalled").rmdir()

    def lose_power(self, *names):
        """Take the named folders of `root` back to their synced state. Their programs must have been killed."""
        keys = self._list_entries("root")
        for name in names:
            folder = self._root / name
            shutil.rmtree(folder)
            if name in keys:
                self._restore(keys[name], folder)
            for position_file in list(folder.rglob("store.json")):
                pretend_reboot(folder, position_file)

    def _read(self, key):
        path = self._state / key
        return path.read_bytes() if path.exists() else b""

    def _list_entries(self, key):
        lines = self._read(key).decode().splitlines()
        return {name: entry_key for entry_key, _, name in (line.partition(" ") for line in lines)}

    def _restore(self, key, path):
        if key.startswith("f"):
            path.write_bytes(self._read(key))
            return
        path.mkdir()
        for name, entry_key in self._list_entries(key).items():
            self._restore(entry_key, path / name)
