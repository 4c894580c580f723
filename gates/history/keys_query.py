"""The evaluation of a query that selects keys, such as that in the parameter `keys`."""

from __future__ import annotations

from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import MalformedRequest, RequestTooLarge
from triplewire.broker.history.read.reading import MAX_ROWS
from triplewire.broker.model import Query, QueryForm
from triplewire.broker.wire.media import TSV_RESULTS_FORMAT, ResponseFormat

_MAX_RESULTS_BYTES = 32 * 1024 * 1024


async def evaluate_keys_query(scheduler: Scheduler, query: Query) -> bytes:
    """Evaluate a SELECT like any other query, and return its results as TSV.

    Raises:
        BrokerError: The query is invalid, is not a SELECT, or exceeds a limit.
    """
    results = await scheduler.query(query, _choose_format)
    tsv = bytearray()
    row_count = -1  # the first line is the header
    try:
        async for chunk in results.chunks():
            tsv += chunk
            row_count += chunk.count(b"\n")
            if row_count > MAX_ROWS or len(tsv) > _MAX_RESULTS_BYTES:
                raise RequestTooLarge(
                    f"the query in keys has more than {MAX_ROWS} rows or {_MAX_RESULTS_BYTES} bytes; "
                    "select fewer, or use SELECT DISTINCT"
                )
    finally:
        results.close()
    return bytes(tsv)


def _choose_format(form: QueryForm) -> ResponseFormat:
    if form is not QueryForm.SELECT:
        raise MalformedRequest("the query in keys must be a SELECT")
    return TSV_RESULTS_FORMAT
