"""Broker and Oxigraph subprocesses for tests over real sockets."""

from __future__ import annotations

import contextlib
import os
import random
import re
import socket
import subprocess
import time
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import cycle
from pathlib import Path

import psutil

from .checkout import ROOT
from .processes import find_children
from .running_program import RunningProgram, start_program
from .waiting import TIMEOUT_S


def _list_own_ports() -> list[int]:
    """Return this test worker's share of the ports, shuffled. A server can take seconds to bind its port."""
    worker_number = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    worker_count = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    ports = list(range(20_000 + worker_number, 32_000, worker_count))
    random.Random().shuffle(ports)
    return ports


_PORTS = cycle(_list_own_ports())


def free_port() -> int:
    """Find an unused port below the ephemeral range, so that no outgoing connection takes it while a server starts."""
    while True:
        port = next(_PORTS)
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port


def is_listening(port: int) -> bool:
    """Return whether a local port accepts connections."""
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def _names_data_directory(arguments: Sequence[object], environment: dict[str, str]) -> bool:
    """Return whether the arguments, a settings file among them or the environment set `store.data`."""
    texts = [*map(str, arguments), *environment]
    files = [Path(text.removeprefix("--config=")) for text in texts if text.endswith(".toml")]
    texts += [file.read_text(encoding="utf-8", errors="replace") for file in files if file.is_file()]
    return any(re.search(r"--data|STORE__DATA|\bdata\"? *=", text) for text in texts)


@dataclass
class RunningBroker(RunningProgram):
    """`triplewire serve` process on free ports.

    `http` is the base URL, `ws` the WebSocket subscribe URL, and `streams` the base URL of the stream port. `https`,
    `wss` and `streams_tls` are their TLS counterparts, which are "" without a certificate.
    """

    http: str
    ws: str
    https: str = ""
    wss: str = ""
    streams: str = ""
    streams_tls: str = ""

    @classmethod
    def start(
        cls,
        *arguments: str,
        env: dict[str, str] | None = None,
        memory: bool = True,
        executable: str | None = None,
    ) -> RunningBroker:
        """Start the broker and wait until it is ready. If it exits instead, raise RuntimeError with its output.

        With `memory=False`, the arguments say where the dataset is. If they name no data directory, the broker gets the
        default one only in a test that has left the checkout.
        """
        memory = memory or (Path.cwd() == ROOT and not _names_data_directory(arguments, env or {}))
        command = ["--http-port", "0", "--ws-port", "0", "--stream-port", "0", "--set", "tls.stream_port=0"]
        command += ["--memory", *arguments] if memory else [*arguments]
        found = start_program("serve", *command, env=env, executable=executable)
        http, ws, https, wss, streams, streams_tls = (
            next((m.group(1) for line in found.lines if (m := re.search(pattern, line))), "")
            for pattern in (
                r"(http://[^/\s]+)",
                r"(ws://\S+)",
                r"^tls .*?(https://[^/\s]+)",
                r"(wss://\S+)",
                r"^streams .*?(http://[^/\s]+)",
                r"^streams .*?(https://[^/\s]+)",
            )
        )
        return cls(*found, http, ws, https, wss, streams, streams_tls)

    def list_children(self, module: str) -> list[psutil.Process]:
        """Return the broker's living child processes whose command line names a module."""
        return find_children(self.process.pid, module)


@dataclass
class RunningOxigraph:
    """`oxigraph serve` process that acts as the remote SPARQL endpoint.

    Without a location, it stores data in memory.
    """

    process: subprocess.Popen[bytes]
    url: str

    @classmethod
    def start(cls, location: str | None = None, port: int = 0) -> RunningOxigraph:
        import sysconfig

        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(("127.0.0.1", port))
            port = probe.getsockname()[1]
        program = Path(sysconfig.get_path("scripts")) / "oxigraph"
        process = subprocess.Popen(
            [
                str(program),
                "serve",
                "--bind",
                f"127.0.0.1:{port}",
                *(["--location", location] if location else []),
            ],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            try:
                socket.create_connection(("127.0.0.1", port), timeout=1).close()
                break
            except OSError:
                if time.monotonic() > deadline or process.poll() is not None:
                    process.kill()
                    raise
                time.sleep(0.05)
        return cls(process, f"http://127.0.0.1:{port}")

    @property
    def query(self) -> str:
        return f"{self.url}/query"

    @property
    def update(self) -> str:
        return f"{self.url}/update"

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(30)
