"""The route on which a leader, or the writer on Kafka, takes the writes that other brokers forward."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import replace

from pyoxigraph import RdfFormat

from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.journal.line_sets import QuadLines
from triplewire.broker.model import GraphStoreWrite, HistoryEditRequest, Update, UpdateResult
from triplewire.broker.rdf_files.documents import RdfDocument, to_asserted_nquads, to_ntriples
from triplewire.broker.update.document_lines import can_skip_parsing, read_document_lines
from triplewire.gates.http.error_replies import log_and_build_error_reply
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import JSON_CONTENT_TYPE, HttpResponse
from triplewire.gates.sparql.conditional import DigestReader
from triplewire.gates.sparql.request_log import log_request

from .peer_gate import require_forwarder
from .write_format import decode_write, encode_bundle_outcome, encode_result

_MAX_EVENT_LOOP_DECODE_BYTES = 256 * 1024
_UNUSED_BASE = "urn:triplewire:"  # N-Triples and N-Quads have no relative IRIs


class ForwardedWriteGate:
    """The HTTP handler that applies a forwarded write with the rights of its original client.

    A write is never forwarded again. The forwarding broker hides what its client may not learn from the result.

    Args:
        scheduler: Applies the writes.
        digests: Prepares the conditions of Graph Store writes.
        check_edit: Takes the edit of a history, and raises `BrokerError` if this broker's history would ignore it.
    """

    def __init__(self, scheduler: Scheduler, digests: DigestReader, check_edit: Callable[[str], None]) -> None:
        self._scheduler = scheduler
        self._digests = digests
        self._check_edit = check_edit

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Apply the write, and respond with its result."""
        require_forwarder(request)
        body = await request.read_body()
        if len(body) > _MAX_EVENT_LOOP_DECODE_BYTES:
            write = await asyncio.to_thread(decode_write, body)
        else:
            write = decode_write(body)
        del body
        if isinstance(write, list):
            await response.send(200, JSON_CONTENT_TYPE, await self._apply_bundle(write, request))
            return
        started_at = time.perf_counter()
        if isinstance(write, GraphStoreWrite):
            result = await self._apply_graph_write(write, request)
        else:
            if isinstance(write, HistoryEditRequest):
                self._check_edit(write.text)
            result = await self._scheduler.submit(write, bulk=request.is_low_priority)
        assert result is not None
        log_request("forwarded write", started_at, ", %d notifications", result.notification_count)
        await response.send(200, JSON_CONTENT_TYPE, encode_result(result))

    async def _apply_bundle(self, updates: list[Update], request: HttpRequest) -> bytes:
        started_at = time.perf_counter()
        outcome = await self._scheduler.submit_bundle(updates, bulk=request.is_low_priority)
        log_request("forwarded bundle", started_at, ", %d updates", len(outcome.results))
        if outcome.error is not None:
            log_and_build_error_reply(outcome.error, request, request.client_access.client_id or request.client_address)
        # The forwarding broker needs the counts for the receipts, and may have dropped a delta by the time of the last.
        for index, (result, update) in enumerate(zip(outcome.results, updates, strict=False)):
            if result.delta is not None and not result.was_already_applied:
                counts = result.delta.count_quads(update.rights.readable_graphs)
                outcome.results[index] = replace(result, earlier_quad_counts=counts)
        return encode_bundle_outcome(outcome)

    async def _apply_graph_write(self, write: GraphStoreWrite, request: HttpRequest) -> UpdateResult | None:
        write, quads = await asyncio.to_thread(_read_document, write, request.limits.nesting)
        write = await self._digests.prepare_write(replace(write, prepared_quads=quads))
        result = await self._scheduler.submit(write, bulk=request.is_low_priority)
        if quads is not None:
            await asyncio.to_thread(quads.clear)  # freeing millions of lines would block the event loop
        return result


def _read_document(write: GraphStoreWrite, max_depth: int) -> tuple[GraphStoreWrite, QuadLines | None]:
    """Check the text of a write as the Graph Store checks an upload. Return it, and the lines of a large text."""
    if write.is_whole_dataset:
        format_, convert = RdfFormat.N_QUADS, to_asserted_nquads
    else:
        format_, convert = RdfFormat.N_TRIPLES, to_ntriples
    documents = [RdfDocument(write.triples.encode(), format_)]
    write = replace(write, triples=convert(documents, _UNUSED_BASE, max_depth))
    return write, read_document_lines(write) if can_skip_parsing(documents, write.triples) else None
