"""Tests of which failures leave the outcome of a forwarded write unknown."""

from __future__ import annotations

import httpx
import pytest

from triplewire.broker.errors import (
    EndpointError,
    NotTheJournalWriter,
    Overloaded,
    TooManyRequests,
    UpdateOutcomeUnknown,
)
from triplewire.broker.replication.forwarder import leaves_outcome_unknown


def endpoint_error_from(cause):
    error = EndpointError("the leader can't be reached")
    error.__cause__ = cause
    return error


@pytest.mark.parametrize(
    ("error", "is_unknown"),
    [
        (NotTheJournalWriter("x"), False),
        (Overloaded("x", code="shutting_down"), False),
        (endpoint_error_from(httpx.ConnectError("x")), False),
        (endpoint_error_from(httpx.ReadError("x")), True),
        (UpdateOutcomeUnknown("x"), True),
        (TooManyRequests("x"), False),
    ],
)
def test_outcome_is_unknown_unless_the_write_was_surely_not_applied(error, is_unknown):
    assert leaves_outcome_unknown(error) is is_unknown
