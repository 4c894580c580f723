"""ZeroMQ: a process with a PUB socket that is fed through a PULL socket. libzmq uses one I/O thread."""

from __future__ import annotations

import importlib.util
import sys

from bench.fanout.processes import BUILD, free_port, start_server

from .peer import Address, Peer

_PROGRAM = """
import sys, zmq
context = zmq.Context()
context.set(zmq.MAX_SOCKETS, 1023)
source, publisher = context.socket(zmq.PULL), context.socket(zmq.PUB)
publisher.set(zmq.SNDHWM, 100000)
publisher.set(zmq.BACKLOG, 4096)
source.bind(f"tcp://127.0.0.1:{sys.argv[2]}")
publisher.bind(f"tcp://127.0.0.1:{sys.argv[1]}")
while True:
    publisher.send(source.recv(copy=False), copy=False)
"""


class ZeroMQ(Peer):
    """ZeroMQ server with one PUB socket."""

    name = "zeromq"

    @staticmethod
    def missing() -> str:
        return "" if importlib.util.find_spec("zmq") else "pyzmq is not installed (pip install --group bench)"

    def start(self) -> Address:
        port, publish_port = free_port(), free_port()
        command = [sys.executable, "-c", _PROGRAM, str(port), str(publish_port)]
        self._process = start_server(command, port, log=BUILD / "zeromq.log")
        return Address(pids=[self._process.pid], port=port, protocol="zeromq", sink="zeromq", publish_port=publish_port)
