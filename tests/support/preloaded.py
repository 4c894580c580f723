"""Programs of the project without their start: forked from a process that has imported everything.

A fresh `triplewire serve` needs seconds of processor time, nearly all of it for imports; a forked one a tenth.  It is a process
of its own all the same, with its own sockets, files, environment and signals, and it ends as any Python does.

`Popen` and `run` are used like those of `subprocess`.  What can't be forked is started as usual: other programs than
`python -P -m MODULE`, environments that speak to the interpreter or the linker (`PYTHON...`, `LD_...`), and what a thread
in another network namespace starts.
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

_COMMAND = [sys.executable, "-P", "-m"]
_PLAIN = {"preexec_fn": None, "pass_fds": (), "start_new_session": False, "process_group": -1, "umask": -1}
_LARGEST = 128 * 1024  # of a message to the preloaded process
_parameters = inspect.signature(subprocess.Popen._execute_child)


class Popen(subprocess.Popen):
    """Started from the preloaded process where that can be."""

    _preloaded = None

    def _execute_child(self, *arguments, **named):
        given = _parameters.bind(self, *arguments, **named).arguments
        environment = dict(os.environ if given["env"] is None else given["env"])
        command = [] if isinstance(given["args"], str | bytes | os.PathLike) else [*map(str, given["args"])]
        if (
            command[:3] != _COMMAND
            or given["shell"]
            or any(given.get(name, value) != value for name, value in _PLAIN.items())
            or _for_the_interpreter(environment) != _for_the_interpreter(os.environ)
            or _network("thread-self") != _network("self")
        ):
            super()._execute_child(*arguments, **named)
            return
        streams = [given[name] for name in ("p2cread", "c2pwrite", "errwrite")]
        self._preloaded = _preloaded()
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
        # As there, but for who is asked; how that is told to it differs between versions of Python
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
        if kind is not None:  # else what failed would wait for it, perhaps for ever
            self.kill()
        super().__exit__(kind, value, trace)

    def _try_wait(self, wait_flags):
        if self._preloaded is None:
            return super()._try_wait(wait_flags)
        return self._preloaded.waitpid(self.pid, wait_flags)


def run(command, *, input=None, capture_output=False, timeout=None, check=False, **more):  # noqa: A002 - as there
    """As `subprocess.run`."""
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


class _Preloaded:
    """The connection to the process that forks; it ends when the connection does."""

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
        """Send it with these files, and give the answer."""
        content = json.dumps(message).encode()
        assert len(content) < _LARGEST, "too long a command line or environment"
        with self._lock:
            socket.send_fds(self._socket, [content], files)
            return json.loads(self._socket.recv(_LARGEST))

    def waitpid(self, pid, flags):
        """As `os.waitpid`, which can wait for own children only."""
        while not (ended := tuple(self.ask({"wait": pid})))[0] and not flags & os.WNOHANG:
            time.sleep(0.002)
        return ended

    def close(self):
        self._socket.close()
        self._process.wait()


_only = []
_making = threading.Lock()


def _preloaded():
    with _making:
        if not _only:
            _only.append(_Preloaded())
        return _only[0]


def _for_the_interpreter(environment):
    return {name: value for name, value in environment.items() if name.startswith(("PYTHON", "LD_"))}


def _network(whose):
    return Path(f"/proc/{whose}/ns/net").readlink()
