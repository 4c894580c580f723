"""Tests for the limits and deadlines of the stream port's HTTP connections."""

from __future__ import annotations

import math
import socket

import pytest

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import Overloaded
from triplewire.gates.quotas import Quotas
from triplewire.gates.stream.accounts import LocalQuotaAccounts
from triplewire.gates.stream.port.connections import ConnectionRegistry


class Transport:
    """A transport with a given socket and peer address."""

    def __init__(self, opened, peer):
        self._extra_info = {"socket": opened, "peername": peer}

    def get_extra_info(self, name):
        return self._extra_info[name]


class FakeConnection:
    """A connection that records whether it was aborted."""

    quota_reservation = None
    client_address = None
    abort_deadline = math.inf
    was_cut = False

    def __init__(self, opened=None, peer=("127.0.0.1", 1)):
        self.transport = Transport(opened, peer)

    def abort(self):
        self.was_cut = True


def connections_of(**limits):
    config = LimitsConfig(**limits)
    return ConnectionRegistry(config, LocalQuotaAccounts(Quotas(config), config))


def test_connection_beyond_total_limit_is_rejected():
    registry = connections_of(sockets=2)
    first, second, third = FakeConnection(), FakeConnection(), FakeConnection()
    registry.add(first)
    registry.add(second)
    with pytest.raises(Overloaded):
        registry.add(third)
    assert (len(registry), registry.rejected_connection_count) == (3, 1)
    registry.remove(third)
    registry.remove(first)
    registry.remove(first)
    registry.add(FakeConnection())
    assert len(registry) == 2


def test_connection_over_the_socket_limit_of_its_ip_address_is_rejected_but_others_are_not():
    registry = connections_of(address_sockets=1)
    first = FakeConnection()
    registry.add(first)
    registry.add(FakeConnection(peer=("127.0.0.2", 1)))
    registry.add(FakeConnection(peer=""))
    registry.add(FakeConnection(peer=""))
    with pytest.raises(Overloaded):
        registry.add(FakeConnection())
    registry.remove(first)
    registry.add(FakeConnection())


def test_only_connections_past_their_deadline_are_aborted():
    registry = connections_of()
    late, early = FakeConnection(), FakeConnection()
    late.abort_deadline = 10.0
    registry.add(late)
    registry.add(early)
    registry.abort_connections_past_deadline(10.0)
    assert not late.was_cut
    registry.abort_connections_past_deadline(10.1)
    assert (late.was_cut, early.was_cut) == (True, False)
    registry.abort_all()
    assert early.was_cut


@pytest.mark.skipif(not hasattr(socket, "TCP_USER_TIMEOUT"), reason="Linux only")
@pytest.mark.parametrize(("send_s", "expected"), [(60.0, 60_000), (0.0, 0)])
def test_socket_gets_keepalive_and_user_timeout(send_s, expected):
    with socket.socket() as opened:
        connections_of(send_s=send_s).add(FakeConnection(opened))
        assert opened.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == expected
        assert opened.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
