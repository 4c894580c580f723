"""Tests for listening sockets that several processes share."""

from __future__ import annotations

import socket

import pytest

from triplewire.gates.stream.port.connections import bind_socket, bind_sockets


def close_all(sockets):
    for opened in sockets:
        opened.close()


def test_all_addresses_of_a_host_get_the_same_port():
    sockets = bind_sockets("localhost", 0)
    assert len({opened.getsockname()[1] for opened in sockets}) == 1
    close_all(sockets)


def test_port_bound_as_shared_can_be_bound_again_only_by_another_shared_socket():
    (reserved,) = bind_sockets("127.0.0.1", 0, shared=True)
    worker = bind_socket(reserved.family, reserved.getsockname(), shared=True)
    worker.listen()
    with socket.create_connection(reserved.getsockname(), 2) as client:
        accepted, address = worker.accept()
        assert address == client.getsockname()
        accepted.close()
    with pytest.raises(OSError, match="in use"):
        bind_socket(reserved.family, reserved.getsockname())
    close_all([reserved, worker])
