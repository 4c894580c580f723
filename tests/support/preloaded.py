"""Fast startup of the project's programs by forking from a process that has already imported everything.

A fresh `triplewire serve` needs seconds of CPU time, mostly for imports; a forked one needs a tenth of that. It is
still a separate process with its own sockets, files, environment and signals. At its exit, it waits for its threads
and runs its `atexit` handlers, but does not free its modules. If the tests run on several workers, its queries do not
get a low priority.

`Popen` and `run` work like those in `subprocess`. They start a process normally if it cannot be forked: commands other
than `python -P -m MODULE`, environments that configure the interpreter or the linker (`PYTHON...`, `LD_...`), and
commands started by a thread in another network namespace. Without /proc, as on macOS, nothing is forked.
"""

from __future__ import annotations

import atexit
import inspect
import json
import os
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

from .processes import has_proc

_COMMAND = [sys.executable, "-P", "-m"]
_PLAIN = {"preexec_fn": None, "pass_fds": (), "start_new_session": False, "process_group": -1, "umask": -1}
_LARGEST = 128 * 1024  # bytes per message to the fork server
_parameters = inspect.signature(subprocess.Popen._execute_child)


class Popen(subprocess.Popen):
    """Variant of `subprocess.Popen` that forks from the preloaded process when possible."""

    _preloaded = None

    def _execute_child(self, *arguments, **named):
        given = _parameters.bind(self, *arguments, **named).arguments
        environment = dict(os.environ if given["env"] is None else given["env"])
        command = [] if isinstance(given["args"], str | bytes | os.PathLike) else [*map(str, given["args"])]
        if (
            not has_proc()
            or command[:3] != _COMMAND
            or given["shell"]
            or any(given.get(name, value) != value for name, value in _PLAIN.items())
            or _interpreter_variables(environment) != _interpreter_variables(os.environ)
            or _network_namespace("thread-self") != _network_namespace("self")
        ):
            super()._execute_child(*arguments, **named)
            return
        streams = [given[name] for name in ("p2cread", "c2pwrite", "errwrite")]
        self._preloaded = _get_fork_server()
        self.pid = self._preloaded.ask(
            {"argv": command[3:], "env": environment, "cwd": str(Path(given["cwd"] or ".").resolve())},
            [number if stream == -1 else stream for number, stream in enumerate(streams)],
        )
        self._child_created = True
        self._close_pipe_fds(
            *(given[name] for name in ("p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite"))
        )

    def _internal_poll(self, _deadstate=None, **_):
        if self._preloaded is None:
            return super()._internal_poll(_deadstate)
        # Like the base class, but waits through the fork server. The way to override this differs between Python
        # versions.
        if self.returncode is None and self._waitpid_lock.acquire(blocking=False):
            try:
                pid, status = self._preloaded.waitpid(self.pid, os.WNOHANG)
                if pid == self.pid:
                    self._handle_exitstatus(status)
            except OSError:
                self.returncode = 0 if _deadstate is None else _deadstate
            finally:
                self._waitpid_lock.release()
        return self.returncode

    def __exit__(self, kind, value, trace):
        if kind is not None:  # otherwise a failing test might wait forever
            self.kill()
        super().__exit__(kind, value, trace)

    def _try_wait(self, wait_flags):
        if self._preloaded is None:
            return super()._try_wait(wait_flags)
        return self._preloaded.waitpid(self.pid, wait_flags)


def run(command, *, input=None, capture_output=False, timeout=None, check=False, **more):  # noqa: A002 - as there
    """Run a command like `subprocess.run`, forking from the preloaded process when possible."""
    if capture_output:
        more |= {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    if input is not None:
        more["stdin"] = subprocess.PIPE
    with Popen(command, **more) as process:
        try:
            output, errors = process.communicate(input, timeout)
        except BaseException:
            process.kill()
            raise
    done = subprocess.CompletedProcess(command, process.returncode, output, errors)
    if check:
        done.check_returncode()
    return done


class _ForkServerConnection:
    """Connection to the fork server, which exits when the connection closes."""

    def __init__(self):
        self._lock = threading.Lock()
        self._socket, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        program = Path(__file__).with_name("preloading.py")
        with theirs:
            self._process = subprocess.Popen(
                [sys.executable, "-P", str(program), str(theirs.fileno())], pass_fds=[theirs.fileno()]
            )
        atexit.register(self.close)

    def ask(self, message, files=()):
        """Send a message and file descriptors to the fork server, and return its reply."""
        content = json.dumps(message).encode()
        assert len(content) < _LARGEST, "too long a command line or environment"
        with self._lock:
            socket.send_fds(self._socket, [content], files)
            return json.loads(self._socket.recv(_LARGEST))

    def waitpid(self, pid, flags):
        """Wait for a forked process through the fork server, because `os.waitpid` only works on direct children."""
        while not (ended := tuple(self.ask({"wait": pid})))[0] and not flags & os.WNOHANG:
            time.sleep(0.002)
        return ended

    def close(self):
        self._socket.close()
        self._process.wait()


_only = []
_making = threading.Lock()


def _get_fork_server():
    with _making:
        if not _only:
            _only.append(_ForkServerConnection())
        return _only[0]


def _interpreter_variables(environment):
    return {name: value for name, value in environment.items() if name.startswith(("PYTHON", "LD_"))}


def _network_namespace(whose):
    return Path(f"/proc/{whose}/ns/net").readlink()
