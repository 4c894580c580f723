"""The /explain path, which describes how a subscription to a query would be evaluated.

The query is sent in the same ways as to the query operation. The paths below /explain derive diagnostic queries from
the text of a query or an update.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from typing import Any, Generic, TypeVar

from triplewire.broker.model import Query
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse

from .query import read_query

EXPLAIN_URL_PATH = "/explain"
PATTERNS_URL_PATH = "/explain/patterns"
REMOVALS_URL_PATH = "/explain/removals"
METHODS = ("GET", "HEAD", "POST", "OPTIONS")

_OperationT = TypeVar("_OperationT")


class ExplainGate:
    """The HTTP handler of /explain, which describes how a subscription to a query would be evaluated.

    `explain_query` returns that description as a JSON object.
    """

    def __init__(self, explain_query: Callable[[Query], Awaitable[dict[str, Any]]]) -> None:
        self._explain_query = explain_query

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond with JSON that says how a subscription is evaluated, and which quad patterns affect it.

        The object has the fields of `QueryExplanation`.

        The object also has `next` if the passing of time alone can change the results.

        Raises:
            BrokerError: The request is not a valid query request, or the query is too complex.
        """
        query = await read_query(request)
        with request.reserve_client_quota("queries"):
            explanation = await self._explain_query(query)
        await response.send(200, "application/json", json.dumps(explanation, ensure_ascii=False).encode())


class TextExplanationGate(Generic[_OperationT]):
    """The HTTP handler of a path that describes a query or an update without running it.

    `read_operation` extracts the operation from a request. `explain_operation` returns a JSON object, and is called in
    a thread.
    """

    def __init__(
        self,
        read_operation: Callable[[HttpRequest], Awaitable[_OperationT]],
        explain_operation: Callable[[_OperationT], dict[str, Any]],
    ) -> None:
        self._read_operation = read_operation
        self._explain_operation = explain_operation

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond with the description as JSON.

        Raises:
            BrokerError: The request is invalid, or its text is too complex.
        """
        operation = await self._read_operation(request)
        with request.reserve_client_quota("queries"):
            explanation = await asyncio.to_thread(self._explain_operation, operation)
        await response.send(200, "application/json", json.dumps(explanation).encode())
