"""Base class of the servers under test, with their delivery modes and addresses."""

from __future__ import annotations

import os
import shutil
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from bench.fanout.processes import stop_server

if TYPE_CHECKING:
    import subprocess


@dataclass(frozen=True)
class Mode:
    """Delivery mode: the batch window, and whether batches are compressed."""

    window_s: float = 0.0
    deflate: bool = False

    def __str__(self) -> str:
        window = f" {self.window_s:g} s" if self.window_s else ""
        return f"{'deflate' if self.deflate else 'plain'}{window}"


PLAIN, WINDOW, DEFLATE = Mode(), Mode(0.5), Mode(0.5, deflate=True)


@dataclass(frozen=True)
class Address:
    """Ports, paths, protocols and process IDs of a running server."""

    pids: list[int]
    port: int
    protocol: str
    sink: str
    path: str = ""
    publish_path: str = ""
    publish_port: int = 0
    host: str = "127.0.0.1"


class Peer:
    """Server under test, with its delivery mode and number of processes."""

    name = ""
    modes: tuple[Mode, ...] = (PLAIN,)
    supports_workers = False  # whether it can use several processes, and so exceed the open-file limit of one

    def __init__(self, mode: Mode, processes: int = 1) -> None:
        self.mode, self.processes = mode, processes
        self._process: subprocess.Popen[bytes] | None = None
        self._folder: tempfile.TemporaryDirectory[str] | None = None

    @staticmethod
    def missing() -> str:
        """Return the reason why the server cannot run here, or an empty string."""
        raise NotImplementedError

    def start(self) -> Address:
        """Start the server and wait until it listens.

        Raises:
            RuntimeError: The server did not start. The message includes its output.
        """
        raise NotImplementedError

    def stop(self) -> None:
        """Stop the server and remove its files."""
        if self._process is not None:
            stop_server(self._process)
        if self._folder is not None:
            self._folder.cleanup()

    def _configured(self, text: str) -> str:
        """Write a configuration file to a temporary folder, and return its path."""
        self._folder = self._folder or tempfile.TemporaryDirectory(prefix=f"fanout-{self.name}-")
        path = Path(self._folder.name) / "server.conf"
        path.write_text(text)
        return str(path)


def program(name: str) -> str | None:
    """Find a server's executable, also in the sbin folders."""
    return shutil.which(name, path=f"/usr/sbin:/usr/local/sbin:{os.environ.get('PATH', '')}")
