"""Forking the broker safely: under the store lock, with only a socket inherited, and bound to the parent's lifetime.

A fork has only the thread that created it. Locks that other threads held stay locked, so the child's code
takes no lock that they could have held, and it exits with `os._exit`.
"""

from __future__ import annotations

import _thread
import contextlib
import ctypes
import faulthandler
import fcntl
import gc
import os
import resource
import signal
import socket
import sys
import threading
import time
import warnings
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NoReturn, Protocol

from triplewire.broker.errors import StoreError
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.runtime.threads import FairLock

from .query import CancelCheck
from .wire import CANCEL_CHECK_INTERVAL_S, END_OF_RESULTS_FRAME, ERROR_FRAME, ChannelClosed, FrameChannel

_PR_SET_PDEATHSIG = 1
_IGNORED_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
_ALL_SIGNALS = tuple(signal.valid_signals())
_LOW_PRIORITY_NICENESS = 10  # updates and notifications come before queries
_PARENT_CHECK_INTERVAL_S = 0.5
_NULL_DEVICE = "/dev/null"
INHERITED_FILE_FD = 4
# Resolved at import, because after a fork the dynamic loader's lock may be held forever.
_prctl = getattr(ctypes.CDLL(None), "prctl", None)
_FORK_LOCK = threading.Lock()
_EXIT_WAIT_AFTER_KILL_S = 1.0
# The exit status is available shortly after the socket closes. On a busy machine, the child's low priority makes
# that long.
_EXIT_STATUS_WAIT_S = 10.0


class ChildProcess(Protocol):
    """A child process, such as a `subprocess.Popen` or a `ForkedProcess`."""

    pid: int

    def poll(self) -> int | None:
        """Return the exit status, which is negative for a signal, or None if the process is still running."""

    def kill(self) -> None:
        """Kill the process, unless it has exited."""


class ForkedProcess:
    """A handle of a child process that `os.fork` created."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self._exit_status: int | None = None
        # Keeps one thread from reaping the process, which frees its ID for reuse, while another is about to kill
        # it.
        self._lock = threading.Lock()

    def poll(self) -> int | None:
        """Return the exit status, which is negative for a signal, or None if the process is still running."""
        with self._lock:
            return self._poll_unlocked()

    def kill(self) -> None:
        """Kill the process with SIGKILL, unless it has exited."""
        with self._lock:
            if self._poll_unlocked() is None:
                os.kill(self.pid, signal.SIGKILL)

    def _poll_unlocked(self) -> int | None:
        if self._exit_status is None:
            try:
                pid, status = os.waitpid(self.pid, os.WNOHANG)
            except ChildProcessError:  # other code has reaped it
                self._exit_status = 0
            else:
                if pid:
                    self._exit_status = os.waitstatus_to_exitcode(status)
        return self._exit_status


def wait_for_exit(process: ChildProcess, timeout_s: float = _EXIT_STATUS_WAIT_S) -> int | None:
    """Wait for a dying process and return its exit status, or None on timeout. Freeing much memory can take long."""
    deadline = time.monotonic() + timeout_s
    backoff = Backoff(0.0002, 0.01, jitter=False)
    while (status := process.poll()) is None and time.monotonic() < deadline:
        time.sleep(backoff.next_delay_s())
    return status


@contextlib.contextmanager
def acquire_lock_cancelably(lock: FairLock, check_canceled: CancelCheck) -> Iterator[None]:
    """Hold a lock for the block. While waiting for the lock, call `check_canceled`, which raises to give up."""
    while not lock.acquire(timeout=CANCEL_CHECK_INTERVAL_S):
        check_canceled()
    try:
        yield
    finally:
        lock.release()


def fork_child(
    child_main: Callable[[FrameChannel], object], file_fd: int | None = None
) -> tuple[ForkedProcess, socket.socket]:
    """Fork a child that runs `child_main` and exits.

    Return the child and a socket to it. The caller holds the store lock.

    The calling thread must outlive the child, because the kernel kills the child when that thread ends. Of
    the parent's open files, the child keeps only `file_fd`, as `INHERITED_FILE_FD`.

    Raises:
        StoreError: The system lacks the resources for another process.
    """
    parent_pid = os.getpid()
    try:
        parent_socket, child_socket = socket.socketpair()
    except OSError as error:
        raise StoreError(f"no process can be made: {error.strerror}") from error
    try:
        pid = _fork_without_gc()
    except OSError as error:
        parent_socket.close()
        child_socket.close()
        raise StoreError(f"no process can be made: {error.strerror}") from error
    if pid == 0:
        _run_child(parent_pid, parent_socket.detach(), child_socket.detach(), child_main, file_fd)
    child_socket.close()
    return ForkedProcess(pid), parent_socket


def _fork_without_gc() -> int:
    """Fork with the garbage collector disabled in the child, even while Python's own fork hooks run.

    The child must not finalize the parent's garbage: an on-disk store would wait forever for its threads.
    """
    with _FORK_LOCK, warnings.catch_warnings():
        # Python warns that forking a multithreaded process can deadlock. The module's docstring explains why this
        # is safe.
        warnings.simplefilter("ignore", DeprecationWarning)
        was_gc_enabled = gc.isenabled()
        parent_pid = os.getpid()
        gc.disable()
        try:
            return os.fork()
        finally:
            if was_gc_enabled and os.getpid() == parent_pid:
                gc.enable()


def _run_child(
    parent_pid: int,
    parent_fd: int,
    child_fd: int,
    child_main: Callable[[FrameChannel], object],
    file_fd: int | None,
) -> NoReturn:
    """Run `child_main` in the child and exit.

    This never returns, because the callers on the stack belong to the parent.
    """
    try:
        os.close(parent_fd)
        child_main(FrameChannel(detach_child_from_parent(child_fd, parent_pid, file_fd)))
    except BaseException:  # noqa: BLE001, S110 - the child has no way left to report an error
        pass
    finally:
        os._exit(1)


def detach_child_from_parent(socket_fd: int, parent_pid: int, file_fd: int | None = None) -> socket.socket:
    """Detach a child from the parent's files and signals, and return its socket. `file_fd` becomes `INHERITED_FILE_FD`.

    The child ignores the signals that a terminal or service manager sends to the whole process group. The
    parent stops its children when it is ready, by closing the socket or with SIGKILL.
    """
    bind_lifetime_to_parent(parent_pid)
    faulthandler.disable()
    for signal_number in _ALL_SIGNALS:
        if callable(signal.getsignal(signal_number)):
            signal.signal(signal_number, signal.SIG_DFL)
    for signal_number in _IGNORED_SIGNALS:
        signal.signal(signal_number, signal.SIG_IGN)
    signal.pthread_sigmask(signal.SIG_SETMASK, [])
    if file_fd is not None:
        # Move both descriptors out of the way first, because each may have the number that the other is to get.
        socket_fd, file_fd = (
            fcntl.fcntl(descriptor, fcntl.F_DUPFD, INHERITED_FILE_FD + 1) for descriptor in (socket_fd, file_fd)
        )
        os.dup2(file_fd, INHERITED_FILE_FD, inheritable=False)
    new_socket_fd = os.dup2(socket_fd, 3, inheritable=False) if socket_fd != 3 else socket_fd
    # Oxigraph writes to stderr when it panics. The broker's output must not get that.
    null_fd = os.open(_NULL_DEVICE, os.O_RDWR)
    for standard_fd in range(3):
        os.dup2(null_fd, standard_fd)
    # If the cause of a panic is a lack of memory, printing a backtrace can deadlock instead of ending the process.
    os.putenv("RUST_BACKTRACE", "0")
    os.closerange(4 if file_fd is None else INHERITED_FILE_FD + 1, _get_max_file_descriptor())
    _disable_core_dumps()
    _volunteer_for_oom_kill()
    return socket.socket(fileno=new_socket_fd)


def bind_lifetime_to_parent(parent_pid: int) -> None:
    """Have the kernel kill this process when the thread that forked it ends.

    Only Linux can do that. Elsewhere, a thread watches the parent process. Exit immediately if the parent has already
    ended.
    """
    if _prctl is not None:
        _prctl(_PR_SET_PDEATHSIG, int(signal.SIGKILL), 0, 0, 0)
    else:
        _thread.start_new_thread(_exit_when_orphaned, (parent_pid,))  # `threading` would take locks
    if os.getppid() != parent_pid:
        os._exit(0)


def lower_priority(pid: int) -> None:
    """Let a new child yield the processor to the broker and to other programs.

    Only root could undo this, so no update may ever wait for that child.
    """
    with contextlib.suppress(OSError):  # the child may have ended already
        os.setpriority(os.PRIO_PROCESS, pid, os.getpriority(os.PRIO_PROCESS, 0) + _LOW_PRIORITY_NICENESS)


def _exit_when_orphaned(parent_pid: int) -> None:
    """Exit the process when its parent has ended.

    This also works during a query, for which Oxigraph releases the GIL.
    """
    while os.getppid() == parent_pid:
        time.sleep(_PARENT_CHECK_INTERVAL_S)
    os._exit(0)


def _get_max_file_descriptor() -> int:
    """Return a number above all open descriptors. macOS has no hard limit, and closes a range one number at a time."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard != resource.RLIM_INFINITY and sys.platform != "darwin":
        return hard
    return max(int(path.name) for path in Path("/dev/fd").iterdir()) + 1


def _disable_core_dumps() -> None:
    """Disable core dumps, which would contain the whole store.

    A limit of 1 also stops dumps that are piped to a collector.
    """
    _, hard = resource.getrlimit(resource.RLIMIT_CORE)
    limit = 1 if hard == resource.RLIM_INFINITY else min(1, hard)
    resource.setrlimit(resource.RLIMIT_CORE, (limit, limit))


def _volunteer_for_oom_kill() -> None:
    """Ask the kernel to kill this process instead of the broker when memory runs out."""
    with contextlib.suppress(OSError):
        fd = os.open("/proc/self/oom_score_adj", os.O_WRONLY | os.O_CLOEXEC)
        try:
            os.write(fd, b"1000")
        finally:
            os.close(fd)


def run_job_in_forked_process(
    store_lock: FairLock,
    job: Callable[[], bytes],
    check_canceled: CancelCheck,
    file_fd: int | None = None,
    *,
    has_low_priority: bool = True,
    check_after_fork: CancelCheck | None = None,
) -> bytes:
    """Run `job` in a fork that is made with the store lock held, and return the job's result.

    The calling thread waits without holding a lock. `job` must follow the rules in child.py. It can use the
    open file `file_fd` as `INHERITED_FILE_FD`. Turn `has_low_priority` off if updates wait for the job.
    `check_after_fork` replaces `check_canceled` once the store lock is no longer needed.

    Raises:
        StoreError: The fork failed or died, or `job` raised an exception, whose message this error carries.
    """

    def child_main(channel: FrameChannel) -> None:
        try:
            frame = (END_OF_RESULTS_FRAME, job())
        except BaseException as error:  # noqa: BLE001 - every exception is reported to the parent
            frame = (ERROR_FRAME, f"{type(error).__name__}: {error}".encode(errors="backslashreplace"))
        channel.send(frame)

    with acquire_lock_cancelably(store_lock, check_canceled):
        process, parent_socket = fork_child(child_main, file_fd)
    if has_low_priority:
        lower_priority(process.pid)
    parent_socket.settimeout(CANCEL_CHECK_INTERVAL_S)
    channel = FrameChannel(parent_socket)
    try:
        kind, payload = channel.receive(check_after_fork or check_canceled)
    except ChannelClosed:
        raise StoreError(
            f"a process for work on the store died ({describe_exit_status(wait_for_exit(process))})"
        ) from None
    finally:
        channel.close()
        process.kill()
        wait_for_exit(process, _EXIT_WAIT_AFTER_KILL_S)
    if kind == ERROR_FRAME:
        raise StoreError(payload.decode())
    return payload


def describe_exit_status(status: int | None) -> str:
    """Describe a process's exit status for an error message."""
    if status is None:
        return "it does not end"
    if status >= 0:
        return f"exit status {status}"
    try:
        return signal.Signals(-status).name
    except ValueError:
        return f"signal {-status}"
