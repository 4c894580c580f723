"""The /explain path, which describes how a subscription to a query would be evaluated.

The query is sent in the same ways as to the query operation. The paths below /explain derive diagnostic queries from
the text of a query or an update.

Those two paths serve the web interface. They parse up to 200,000 characters, and neither read nor change data.

/explain/patterns takes a query, with the scope `query`. The page counts the resulting patterns to answer "Why no
rows?". A span is a pair of offsets in the query, in code points. The response has these members:

- `steps`: The required triple patterns and the other elements of the WHERE clause, with filters last in their group.
  Each has a `kind`, a `label`, its `variables`, and `so_far`, the graph pattern up to and including the step. A triple
  pattern has `terms`, `predicates` and a `graph`, each with `text` and `span`. A step with a UNION, an OPTIONAL or an
  EXISTS lists the triple patterns inside it in `alternatives`.
- `truncated`: Whether steps after the first 40 were left out.
- `base`, `dataset`: The BASE declaration and the FROM clauses.
- `where_span`: The span inside the braces of the WHERE clause.
- `modifiers`: The keywords outside the WHERE clause that can remove rows, such as HAVING.
- `names`: Up to 200 IRIs that the query expects in the data. Each has its `text`, `span`, `role`, the IRI of its
  `graph`, and `is_required`, which is false inside OPTIONAL and negations.

/explain/removals takes an update in the same ways as /update, with the scope `update`. The client sends the resulting
queries to /query, without dataset parameters. They count neither a quad that the update deletes and inserts again, nor
the effects of triggers. The response has these members:

- `can_remove`: Whether any operation deletes. If not, the other members are absent.
- `count_query`: A query for the `count` of removed quads. No row means 0.
- `quads_query`: A query for their `subject`, `predicate`, `object` and `graph`, which is "" for the default graph. The
  client can append a LIMIT.
- `caveats`: Sentences that say why the count is only an estimate. For example, an operation depends on an earlier one,
  inference is on, or the client may not read all graphs.
- `replaces`: The number of properties that the update's text deletes and sets again, or 0 if it deletes anything else.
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
        query = await read_query(request, other_parameters=())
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
