"""Where reader processes come from: copies of this process, or new ones that open the files."""

from __future__ import annotations

import contextlib
import os
import secrets
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from itertools import chain
from pathlib import Path
from typing import Protocol

import pyoxigraph
from pyoxigraph import Literal

from triplewire.broker.errors import MalformedRequest, StoreError
from triplewire.broker.model import QuadDelta
from triplewire.broker.runtime.threads import FairLock

from .backlog import Backlog, encode_change
from .child import Child
from .forking import fork, held
from .memory import MemoryLimit
from .process import ReaderProcess
from .question import Check
from .wire import CHANGES, REOPEN, Channel, Frame

# Measured: what a change and a quad of it cost, on both sides together.
_DELTA_S = 3e-6
_QUAD_S = 2e-6
_CHARACTER_S = 40e-9  # of a literal; Python's lock is held for most of it
# A fork costs more than its own time: the broker then copies each page that it writes to.
_FORK_FACTOR = 2
_FORK_LEAST_S = 0.003
# The same on disk, where a new process takes this long.
_DISK_QUAD_S, _OPEN_S = 30e-6, 0.4
# Beside the store's own: each process has a folder there.
FOLDER = "readers"


class Source(Protocol):
    """Makes reader processes; those that share the broker's memory copy what they look at."""

    shares_memory: bool

    def start(
        self, memory_bytes: int, pending: int, join: Callable[[ReaderProcess], None], check: Check | None
    ) -> None:
        """Make a process and hand it to `join` before anything is written that it does not see.

        Without `check` the caller holds `quiet`.

        Raises:
            StoreError: none can be made.
        """

    def catch_up(self, process: ReaderProcess, deltas: list[QuadDelta]) -> tuple[Frame, ...] | None:
        """What a process must be sent that has not seen these changes; None where a new one is the better way."""


class ForkedStore:
    """A store in memory; each process is a copy of this one."""

    shares_memory = True

    def __init__(self, quiet: FairLock, store: Callable[[], pyoxigraph.Store]) -> None:
        """`quiet` is held by whoever uses the store in this process."""
        self._quiet = quiet
        self._store = store
        self._fork_s = _FORK_LEAST_S

    def start(
        self, memory_bytes: int, pending: int, join: Callable[[ReaderProcess], None], check: Check | None
    ) -> None:
        """See `Source`."""
        limit = MemoryLimit(memory_bytes)

        def run(channel: Channel) -> None:
            Child(channel, lambda: store, limit).serve()

        with contextlib.nullcontext() if check is None else held(self._quiet, check):
            store = self._store()
            began = time.perf_counter()
            process, end = fork(run)
            self._fork_s = max(_FORK_LEAST_S, time.perf_counter() - began)
            join(ReaderProcess(process, end, Backlog(pending), memory_bytes))

    def catch_up(self, process: ReaderProcess, deltas: list[QuadDelta]) -> tuple[Frame, ...] | None:
        """See `Source`."""
        del process
        return _changes(deltas, _QUAD_S, _FORK_FACTOR * self._fork_s)


def _changes(deltas: list[QuadDelta], quad_s: float, within_s: float) -> tuple[Frame, ...] | None:
    """What tells a process of them; None where that would take longer."""
    changed = [quads for delta in deltas for quads in (delta.inserted, delta.deleted)]
    within_s -= len(deltas) * _DELTA_S + sum(map(len, changed)) * quad_s
    for quad in chain.from_iterable(changed):
        if within_s < 0:
            break
        if isinstance(term := quad.object, Literal):
            within_s -= len(term.value) * _CHARACTER_S
    if within_s < 0:
        return None
    try:
        return ((CHANGES, encode_change(deltas)),) if deltas else ()
    except MalformedRequest:  # a lenient reader let in what no text can name
        return None


class OpenedStore:
    """A store on disk; each process is a new one that opens files, as a copy can't have RocksDB's threads.

    It has files of its own: Oxigraph's backup, which are links and take 10 ms.  So it can be told of changes, where it
    would take 50 ms to open the broker's files after each of them.  These are read where there is no room.
    """

    shares_memory = False

    def __init__(self, path: Path, quiet: FairLock, store: Callable[[], pyoxigraph.Store]) -> None:
        """`store` is in the files at `path`; `quiet` is held by whoever writes into it."""
        self._path = path
        self._quiet = quiet
        self._store = store

    def start(
        self, memory_bytes: int, pending: int, join: Callable[[ReaderProcess], None], check: Check | None
    ) -> None:
        """See `Source`.  The process opens the files at its first question, which comes after `join`."""
        folder = self._path.with_name(FOLDER) / secrets.token_hex(8)
        try:
            ours, its = socket.socketpair()
        except OSError as error:
            raise StoreError(f"no process can be made: {error.strerror}") from error
        arguments = [str(its.fileno()), str(os.getpid()), str(memory_bytes), str(folder), str(self._path)]
        try:
            process = subprocess.Popen(  # noqa: S603 - this interpreter and a module of ours
                [sys.executable, "-P", "-m", "triplewire.broker.readers.opened", *arguments],
                pass_fds=(its.fileno(),),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            )
        except OSError as error:
            ours.close()
            raise StoreError(f"no process can be made: {error.strerror}") from error
        finally:
            its.close()
        with contextlib.nullcontext() if check is None else held(self._quiet, check):
            has_own = self._back_up(folder)
            backlog = Backlog(pending if has_own else None)
            join(ReaderProcess(process, ours, backlog, memory_bytes, folder if has_own else None))

    def _back_up(self, folder: Path) -> bool:
        """Whether there are files for one process alone now."""
        store = self._store()  # where there is none, the files can't be believed either
        try:
            folder.parent.mkdir(exist_ok=True)
            store.backup(str(folder))
        except OSError:  # no room, or no descriptor
            shutil.rmtree(folder, ignore_errors=True)
            return False
        return True

    def catch_up(self, process: ReaderProcess, deltas: list[QuadDelta]) -> tuple[Frame, ...] | None:
        """See `Source`."""
        if process.folder is None:
            return ((REOPEN, b""),) if deltas else ()
        return _changes(deltas, _DISK_QUAD_S, _OPEN_S)
