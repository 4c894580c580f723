"""The two ways to start a reader process: a fork of the broker, or an interpreter that opens the store's files."""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from itertools import chain
from typing import Protocol

from pyoxigraph import Literal

from triplewire.broker.errors import MalformedRequest, StoreError
from triplewire.broker.model import QuadDelta
from triplewire.broker.runtime.threads import FairLock
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .backlog import UnsentDeltaBacklog, encode_deltas
from .child import ReaderProcessLoop
from .forking import acquire_lock_cancelably, fork_child, wait_for_exit
from .memory import AddressSpaceLimit
from .process import ReaderProcess
from .query import CancelCheck
from .store_copies import StoreCopier
from .wire import APPLY_DELTAS_FRAME, REOPEN_STORE_FRAME, Frame, FrameChannel

# The measured cost of sending a delta, and each of its quads, to a process, for both processes together.
_SECONDS_TO_SEND_DELTA = 3e-6
_SECONDS_TO_SEND_QUAD = 2e-6
_SECONDS_TO_SEND_LITERAL_CHAR = 40e-9  # per character of a literal, mostly with the GIL held
# A fork costs more than its own duration, because the broker then copies each page that it writes to.
_FORK_COST_TO_DURATION_RATIO = 2
_MIN_FORK_DURATION_S = 0.003
# The corresponding costs for an on-disk store: sending a quad, and starting a new process.
_SECONDS_PER_DISK_READER_QUAD = 30e-6
_SECONDS_TO_START_DISK_READER = 0.4


class ReaderProcessLauncher(Protocol):
    """A strategy for starting reader processes and keeping them up to date.

    If `shares_memory_with_parent` is true, the processes share the broker's memory, and copy the pages that they use.
    """

    shares_memory_with_parent: bool

    def start_process(
        self,
        memory_bytes: int,
        max_backlog_quads: int,
        register: Callable[[ReaderProcess], None],
        check_canceled: CancelCheck | None,
    ) -> None:
        """Start a reader process, and pass it to `register` before the store changes again, so it misses no write.

        If `check_canceled` is None, the caller already holds the store lock.

        Raises:
            StoreError: No process can be started.
        """

    def encode_missed_writes(self, process: ReaderProcess, deltas: list[QuadDelta]) -> tuple[Frame, ...] | None:
        """Encode the messages that apply `deltas` in a reader process, or return None if a new process is cheaper."""


class ForkedReaderProcessLauncher:
    """The launcher for an in-memory store, which forks the broker so that each process inherits the store."""

    shares_memory_with_parent = True

    def __init__(self, store_lock: FairLock, get_store: Callable[[], OxigraphStore]) -> None:
        self._store_lock = store_lock
        self._get_store = get_store
        self._last_fork_duration_s = _MIN_FORK_DURATION_S

    def start_process(
        self,
        memory_bytes: int,
        max_backlog_quads: int,
        register: Callable[[ReaderProcess], None],
        check_canceled: CancelCheck | None,
    ) -> None:
        """Fork a reader process, and register it while the store lock is held."""
        limit = AddressSpaceLimit(memory_bytes)

        def child_main(channel: FrameChannel) -> None:
            ReaderProcessLoop(channel, lambda: store, limit).serve()

        with (
            contextlib.nullcontext()
            if check_canceled is None
            else acquire_lock_cancelably(self._store_lock, check_canceled)
        ):
            store = self._get_store()
            started_at = time.perf_counter()
            process, connection = fork_child(child_main)
            self._last_fork_duration_s = max(_MIN_FORK_DURATION_S, time.perf_counter() - started_at)
            register(ReaderProcess(process, connection, UnsentDeltaBacklog(max_backlog_quads), memory_bytes))

    def encode_missed_writes(self, process: ReaderProcess, deltas: list[QuadDelta]) -> tuple[Frame, ...] | None:
        """Encode the message that applies `deltas` in a reader process, or return None if a new fork is cheaper."""
        del process
        return _encode_deltas_within_time_budget(
            deltas, _SECONDS_TO_SEND_QUAD, _FORK_COST_TO_DURATION_RATIO * self._last_fork_duration_s
        )


def _encode_deltas_within_time_budget(
    deltas: list[QuadDelta], quad_s: float, budget_s: float
) -> tuple[Frame, ...] | None:
    """Encode deltas as frames, or return None if sending them would take longer than `budget_s`."""
    changed = [quads for delta in deltas for quads in (delta.inserted, delta.deleted)]
    budget_s -= len(deltas) * _SECONDS_TO_SEND_DELTA + sum(map(len, changed)) * quad_s
    for quad in chain.from_iterable(changed):
        if budget_s < 0:
            break
        if isinstance(term := quad.object, Literal):
            budget_s -= len(term.value) * _SECONDS_TO_SEND_LITERAL_CHAR
    if budget_s < 0:
        return None
    try:
        return ((APPLY_DELTAS_FRAME, encode_deltas(deltas)),) if deltas else ()
    except MalformedRequest:  # a lenient parser admitted a term that can't be serialized
        return None


class DiskStoreReaderProcessLauncher:
    """The launcher for an on-disk store, which starts a new interpreter, because a fork would lack RocksDB's threads.

    Each process gets a private copy of the store's files (store_copies.py). It can then apply deltas itself, instead of
    spending 50 ms on reopening the broker's files after each. It reads those only if there is no space for a copy.
    """

    shares_memory_with_parent = False

    def __init__(self, copier: StoreCopier) -> None:
        self._copier = copier

    def start_process(
        self,
        memory_bytes: int,
        max_backlog_quads: int,
        register: Callable[[ReaderProcess], None],
        check_canceled: CancelCheck | None,
    ) -> None:
        """Start a reader process and register it. The process opens the files in the background."""
        folder = self._copier.make_copy_path()
        try:
            parent_socket, child_socket = socket.socketpair()
        except OSError as error:
            raise StoreError(f"no process can be made: {error.strerror}") from error
        arguments = [
            str(child_socket.fileno()),
            str(os.getpid()),
            str(memory_bytes),
            str(folder),
            str(self._copier.store_path),
        ]
        try:
            process = subprocess.Popen(  # noqa: S603 - runs this interpreter with one of our modules
                [sys.executable, "-P", "-m", "triplewire.broker.readers.disk_reader", *arguments],
                pass_fds=(child_socket.fileno(),),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            )
        except OSError as error:
            parent_socket.close()
            raise StoreError(f"no process can be made: {error.strerror}") from error
        finally:
            child_socket.close()
        try:
            with self._copier.copy(folder, check_canceled) as has_private_files:
                backlog = UnsentDeltaBacklog(max_backlog_quads if has_private_files else None)
                reader = ReaderProcess(
                    process, parent_socket, backlog, memory_bytes, folder if has_private_files else None
                )
                reader.open_store()
                register(reader)
        except BaseException:
            parent_socket.close()
            process.kill()
            wait_for_exit(process)
            raise

    def encode_missed_writes(self, process: ReaderProcess, deltas: list[QuadDelta]) -> tuple[Frame, ...] | None:
        """Encode a message that makes a reader process apply `deltas`, or reopen the broker's files if it reads those.

        Return None if starting a new process is cheaper.
        """
        if process.private_store_folder is None:
            return ((REOPEN_STORE_FRAME, b""),) if deltas else ()
        return _encode_deltas_within_time_budget(deltas, _SECONDS_PER_DISK_READER_QUAD, _SECONDS_TO_START_DISK_READER)
