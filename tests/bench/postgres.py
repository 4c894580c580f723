"""A PostgreSQL server with its default settings, and the clients that a benchmark needs."""

from __future__ import annotations

import os
import re
import shutil
import socket
import struct
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path

from support.requirements import missing
from support.running import free_port

_PROTOCOL_VERSION = 3 << 16
_READY_FOR_QUERY = b"Z\0\0\0\5I"


class Postgres:
    """A running server, whose programs are in the folder `programs`."""

    def __init__(self, programs, port):
        self._programs = programs
        self._port = port
        self.url = f"postgresql://postgres@127.0.0.1:{port}/postgres"

    def execute(self, sql):
        self._run("psql", "--set=ON_ERROR_STOP=1", input=sql)

    def measure_rate(self, script, client_count, seconds):
        """Run a script of pgbench as prepared statements, and return the transactions per second."""
        options = f"--client={client_count}", f"--time={seconds}", "--protocol=prepared", "--no-vacuum", "--file=-"
        return float(re.search(r"tps = ([\d.]+)", self._run("pgbench", *options, "postgres", input=script))[1])

    def listen(self, channel):
        """Return a socket that receives the notifications of a channel."""
        connection = socket.create_connection(("127.0.0.1", self._port), 30)
        startup = struct.pack("!i", _PROTOCOL_VERSION) + b"user\0postgres\0\0"
        for kind, body in ((b"", startup), (b"Q", f"LISTEN {channel}\0".encode())):
            connection.sendall(kind + struct.pack("!i", len(body) + 4) + body)
            response = b""
            while not response.endswith(_READY_FOR_QUERY):
                chunk = connection.recv(65536)
                assert chunk, response
                response += chunk
        return connection

    def _run(self, program, *options, **arguments):
        command = [self._programs / program, "--host=127.0.0.1", f"--port={self._port}", "-Upostgres", *options]
        return subprocess.run(command, capture_output=True, text=True, check=True, **arguments).stdout


@contextmanager
def run_postgres():
    """Run a new server for the duration of the block."""
    candidates = [*filter(None, [shutil.which("initdb")]), *sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))]
    programs = Path(candidates[-1]).parent if candidates else missing("the program initdb of PostgreSQL")
    user = "nobody" if os.geteuid() == 0 else None  # PostgreSQL refuses to run as root.
    port = free_port()
    with tempfile.TemporaryDirectory() as folder:
        if user is not None:
            shutil.chown(folder, user)

        def run(program, *options):
            command = [programs / program, f"--pgdata={folder}/data", *options]
            subprocess.run(command, cwd=folder, user=user, stdout=subprocess.DEVNULL, check=True)

        run("initdb", "--username=postgres", "--auth=trust")
        run("pg_ctl", "start", f"--options=-p {port} -h 127.0.0.1 -k {folder}")
        try:
            yield Postgres(programs, port)
        finally:
            run("pg_ctl", "stop")
