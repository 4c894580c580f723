"""A system clock that a test sets for the programs that it starts, through libfaketime."""

from __future__ import annotations

from pathlib import Path

from .requirements import missing

# Python sleeps until a monotonic deadline, which libfaketime 0.9.10 turns into an invalid one.
_SLEEP_HOOK = """
import select, time

def sleep(seconds):
    select.select([], [], [], seconds)

time.sleep = sleep
"""


class WrongClock:
    """The offset in the file `path`. Programs that get the variables `env` follow it at once."""

    def __init__(self, path):
        library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
        if library is None:
            missing("libfaketime")
        self._path = path
        hook = path.with_suffix(".hook")
        hook.mkdir(exist_ok=True)
        (hook / "sitecustomize.py").write_text(_SLEEP_HOOK)
        self.env = {
            "PYTHONPATH": str(hook),
            "LD_PRELOAD": str(library),
            "FAKETIME_TIMESTAMP_FILE": str(path),
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "FAKETIME_FORCE_MONOTONIC_FIX": "0",  # otherwise threads spin while they wait for the GIL
            "NO_FAKE_STAT": "1",
        }
        self.set("+0")

    def set(self, offset):
        """Set the offset from the true time, such as `+10y`."""
        draft = self._path.with_suffix(".draft")
        draft.write_text(offset)
        draft.replace(self._path)
