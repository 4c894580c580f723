"""Tests that a forwarded write is retried only if it cannot be applied twice."""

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
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite, Update
from triplewire.broker.replication.shared_writes import is_safe_to_retry

UPDATE, WRITE = Update("CLEAR ALL", idempotency_key="a:1"), GraphStoreWrite(GraphStoreOperation.DROP, None)


def endpoint_error_from(cause):
    error = EndpointError("the leader can't be reached")
    error.__cause__ = cause
    return error


@pytest.mark.parametrize(
    ("error", "update", "write"),
    [
        (NotTheJournalWriter("x"), True, True),
        (Overloaded("x", code="shutting_down"), True, True),
        (endpoint_error_from(httpx.ConnectError("x")), True, True),
        (endpoint_error_from(httpx.ReadError("x")), True, False),
        (UpdateOutcomeUnknown("x"), True, False),
        (TooManyRequests("x"), False, False),
    ],
)
def test_write_without_an_idempotency_key_is_retried_only_if_it_was_surely_not_applied(error, update, write):
    assert is_safe_to_retry(UPDATE, error) is update
    assert is_safe_to_retry(WRITE, error) is write


def test_graph_write_with_an_idempotency_key_is_safe_to_retry_after_an_unknown_outcome():
    assert is_safe_to_retry(
        GraphStoreWrite(GraphStoreOperation.DROP, None, idempotency_key="a:1"), UpdateOutcomeUnknown("x")
    )
