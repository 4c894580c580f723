"""An update for several brokers is sent again where that can't carry it out twice."""

from __future__ import annotations

import httpx
import pytest

from triplewire.broker.errors import EndpointError, NotTheWriter, OutcomeUnknown, Overloaded, TooManyRequests
from triplewire.broker.model import GraphEdit, GraphWrite, Update
from triplewire.broker.replication.shared_writes import may_be_sent_again

UPDATE, WRITE = Update("CLEAR ALL", key="a:1"), GraphWrite(GraphEdit.DROP, None)


def refused_by(cause):
    error = EndpointError("the leader can't be reached")
    error.__cause__ = cause
    return error


@pytest.mark.parametrize(
    ("error", "update", "write"),
    [
        (NotTheWriter("x"), True, True),
        (Overloaded("x", code="shutting_down"), True, True),
        (refused_by(httpx.ConnectError("x")), True, True),
        (refused_by(httpx.ReadError("x")), True, False),
        (OutcomeUnknown("x"), True, False),
        (TooManyRequests("x"), False, False),
    ],
)
def test_what_is_sent_again(error, update, write):
    """Without a key only what was surely not done."""
    assert may_be_sent_again(UPDATE, error) is update
    assert may_be_sent_again(WRITE, error) is write


def test_graph_write_with_a_key_is_sent_again():
    assert may_be_sent_again(GraphWrite(GraphEdit.DROP, None, key="a:1"), OutcomeUnknown("x"))
