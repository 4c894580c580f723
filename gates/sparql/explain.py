"""The /explain path, which describes how a subscription to a query would be evaluated.

The query is sent in the same ways as to the query operation.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from typing import Any

from triplewire.broker.model import Query
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse

from .query import read_query

EXPLAIN_URL_PATH = "/explain"
METHODS = ("GET", "HEAD", "POST", "OPTIONS")


class ExplainGate:
    """The HTTP handler of /explain, which describes how a subscription to a query would be evaluated.

    `explain` returns that description as a JSON object.
    """

    def __init__(self, explain: Callable[[Query], Awaitable[dict[str, Any]]]) -> None:
        self._explain_query = explain

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond with JSON that says how a subscription is evaluated, and which quad patterns affect it.

        The object is `{"followed": description, "touched_by": [pattern, ...]}`.

        The object also has `next` if the passing of time alone can change the results.

        Raises:
            BrokerError: The request is not a valid query request, or the query is too complex.
        """
        query = await read_query(request)
        with request.reserve_client_quota("queries"):
            explanation = await self._explain_query(query)
        await response.send(200, "application/json", json.dumps(explanation, ensure_ascii=False).encode())
