"""Faye, the Bayeux server for Node.js that Ztreamy's paper compares with. It is installed under build/ on first use."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from bench.fanout.processes import BUILD, free_port, start_server

from .peer import Address, Peer

_VERSION = "1.4.3"
_FOLDER = BUILD / "node"
# The connect request stays open for the whole run: over WebSockets, its response carries no events.
_SERVER = """
const http = require('http'), faye = require('faye');
const server = http.createServer();
new faye.NodeAdapter({mount: '/faye', timeout: 3600}).attach(server);
server.listen({port: Number(process.argv[2]), host: '127.0.0.1', backlog: 4096});
"""


class Faye(Peer):
    """Faye server with one channel."""

    name = "faye"

    @staticmethod
    def missing() -> str:
        if shutil.which("node") is None:
            return "Node.js is not installed"
        if (_FOLDER / "node_modules" / "faye").is_dir():
            return ""
        return _install()

    def start(self) -> Address:
        port = free_port()
        program = Path(_FOLDER) / "server.js"
        program.write_text(_SERVER)
        self._process = start_server(["node", str(program), str(port)], port, log=BUILD / "faye.log")
        return Address(
            pids=[self._process.pid],
            port=port,
            protocol="faye",
            sink="faye",
            path="/faye",
            publish_path="/faye",
        )


def _install() -> str:
    """Install Faye. Return the reason for a failure, or an empty string."""
    if shutil.which("npm") is None:
        return "npm is not installed"
    _FOLDER.mkdir(parents=True, exist_ok=True)
    command = ["npm", "install", "--no-audit", "--no-fund", "--prefix", str(_FOLDER), f"faye@{_VERSION}"]
    try:
        result = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    except subprocess.TimeoutExpired:
        return f"npm did not fetch faye@{_VERSION} within 120 s"
    return "" if result.returncode == 0 else f"npm did not fetch faye@{_VERSION}: {result.stderr[-300:]}"
