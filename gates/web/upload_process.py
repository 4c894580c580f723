"""Reading of what the web interface uploads, in a separate process for each request.

Parsing in a thread would hold the GIL, could take any amount of memory, and could not be stopped when the client
leaves. The process runs a module in a temporary folder that has the request's files. It writes its result to
`response.json`, or a refusal to `error.json`, as an object with the member `error` and an optional `code`.
"""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from triplewire.broker.errors import DeadlineExceeded, EngineError, MalformedRequest, TooManyRequests
from triplewire.gates.http.request import ClientDisconnected, HttpRequest

_MAX_PROCESSES: Final = 4
_POLL_INTERVAL_S: Final = 0.02


class UploadReader:
    """A runner of a limited number of processes of one module.

    Args:
        module: The name of the module that the processes run.
        timeout_s: The time after which a process is killed.
        command: The command that does the same work without limits, for the message of a timeout.
    """

    def __init__(self, module: str, *, timeout_s: float, command: str) -> None:
        self._module = module
        self._timeout_s = timeout_s
        self._command = command
        self._process_count = 0

    async def read(self, request: HttpRequest, files: Mapping[str, bytes]) -> bytes:
        """Run the module on `files`, which are given by their paths in its folder, and return its response.

        Raises:
            BrokerError: The process refuses the files, takes too long or fails, or too many processes are running.
            ClientDisconnected: The client has left. The process is then killed.
        """
        if self._process_count >= _MAX_PROCESSES:
            raise TooManyRequests(f"the broker is already reading {_MAX_PROCESSES} files: try again")
        with request.reserve_client_quota("queries"):
            is_canceled = threading.Event()
            reading = asyncio.ensure_future(asyncio.to_thread(self._read_in_process, files, is_canceled))
            self._process_count += 1
            reading.add_done_callback(self._release_process)
            disconnect = asyncio.ensure_future(request.wait_for_disconnect())
            try:
                await asyncio.wait((reading, disconnect), return_when=asyncio.FIRST_COMPLETED)
            finally:
                is_canceled.set()
                disconnect.cancel()
        if not reading.done():
            raise ClientDisconnected
        return reading.result()

    def _release_process(self, reading: asyncio.Future[bytes]) -> None:
        self._process_count -= 1
        if not reading.cancelled():
            reading.exception()  # Otherwise asyncio logs the error of a client that has left.

    def _read_in_process(self, files: Mapping[str, bytes], is_canceled: threading.Event) -> bytes:
        try:
            with tempfile.TemporaryDirectory(prefix="triplewire-upload-") as folder_name:
                folder = Path(folder_name)
                for name, content in files.items():
                    (folder / name).parent.mkdir(exist_ok=True)
                    (folder / name).write_bytes(content)
                self._run_process(folder, is_canceled)
                if (folder / "error.json").exists():
                    refusal = json.loads((folder / "error.json").read_bytes())
                    raise MalformedRequest(refusal["error"], code=refusal.get("code", "unreadable_file"))
                return (folder / "response.json").read_bytes()
        except OSError as error:
            raise EngineError(f"the broker can't read uploaded files: {error.strerror}") from error

    def _run_process(self, folder: Path, is_canceled: threading.Event) -> None:
        deadline = time.monotonic() + self._timeout_s
        with subprocess.Popen(  # noqa: S603 - the module is a constant of the broker
            [sys.executable, "-P", "-m", self._module],
            cwd=folder,
            # TMPDIR has the unpacked files of a killed process removed too. openpyxl imports NumPy if it is installed,
            # whose threads would use up the process's address space.
            env={**os.environ, "TMPDIR": str(folder), "OPENBLAS_NUM_THREADS": "1"},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
        ) as process:
            while process.poll() is None:
                if is_canceled.wait(_POLL_INTERVAL_S) or time.monotonic() > deadline:
                    process.kill()
                    raise DeadlineExceeded(f"reading the file took over {self._timeout_s:.0f} s: use `{self._command}`")
        if process.returncode:
            raise EngineError(f"the process that read the file ended with status {process.returncode}; see the log")
