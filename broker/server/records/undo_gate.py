"""The route behind `triplewire undo`.

The broker keeps no state between a preview and its confirmation. The confirmation names the last record that the
preview covered, and the same records give the same plan (`broker/journal/undo_plan.py`). Only the leader, or the writer
on Kafka, can apply that plan (`broker/update/undo.py`), so other brokers forward both requests.
"""

from __future__ import annotations

import asyncio
import json
import uuid
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from triplewire.broker.config import Config
from triplewire.broker.errors import Conflict, Forbidden, Gone
from triplewire.broker.journal.authors import Author
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.journal.undo_plan import UndoPlan
from triplewire.broker.model import Update
from triplewire.broker.replication.peer_gate import is_from_peer
from triplewire.broker.replication.write_format import attach_sender, decode_message, encode_message, encode_sender
from triplewire.broker.rights import Scope
from triplewire.broker.server.parts.part import PartContext
from triplewire.broker.update.undo import PendingUndo
from triplewire.broker.wire.records import UNDO_SUBPATH, UndoRequest
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import JSON_CONTENT_TYPE, HttpResponse
from triplewire.gates.sparql.idempotency import (
    attach_idempotency_key,
    compute_request_fingerprint,
    read_idempotency_key,
)

from .histories import HistoryInfo, describe_histories
from .reading import JournalView, RequestLock, check_request
from .undo_responses import describe_outcome, describe_plan

if TYPE_CHECKING:
    from triplewire.broker.replication.forwarder import UpdateForwarder


class UndoGate:
    """The HTTP handler that previews and applies an undo. `get_config` returns the current settings."""

    def __init__(self, context: PartContext, get_config: Callable[[], Config]) -> None:
        self._context = context
        self._get_config = get_config
        self._request_lock = RequestLock()

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond with the preview, or apply the undo and respond with its outcome.

        Raises:
            Conflict: The journal does not have the record yet, or the record is not a change of the dataset.
            Gone: The record is no longer retained.
            BrokerError: The core refused the undo, as it can refuse any update.
        """
        check_request(request, self._context)
        undo, update = await _read_request(request)
        replication = self._context.replication
        if replication.leader_forwarder is not None:
            body = await _forward(replication.leader_forwarder, undo, update)
        elif replication.cluster is not None and not is_from_peer(request):
            body = await self._call_writer(undo, update)
        else:
            body = await self._execute(undo, update)
        await response.send(200, JSON_CONTENT_TYPE, body)

    async def _call_writer(self, undo: UndoRequest, update: Update | None) -> bytes:
        assert self._context.replication.cluster is not None
        if update is not None and not update.idempotency_key:  # the undo is repeated if the writer changes
            update = replace(update, idempotency_key=uuid.uuid4().hex, request_digest=_fingerprint(undo))
        return await self._context.replication.cluster.replica.write_router.call_writer(
            lambda _: self._execute(undo, update),
            lambda forwarder: _forward(forwarder, undo, update),
        )

    async def _execute(self, undo: UndoRequest, update: Update | None) -> bytes:
        async with self._request_lock.enter():
            histories = await asyncio.to_thread(describe_histories, self._get_config())
            plan = await self._make_plan(undo, histories)
            if update is None:
                document = await asyncio.to_thread(describe_plan, plan, undo.limit, histories)
            else:
                document = await self._apply(plan, update, undo.limit)
            await asyncio.to_thread(plan.clear)
        return json.dumps(document).encode()

    async def _make_plan(self, undo: UndoRequest, histories: list[HistoryInfo]) -> UndoPlan:
        view = await JournalView.open(self._context)
        last = view.last_sequence if undo.as_of is None else undo.as_of
        if (newest := max(undo.sequence, last)) > view.last_sequence:
            raise Conflict(f"there is no record {newest}: the journal ends with record {view.last_sequence}")

        def plan_undo(records: Iterator[JournalRecord]) -> UndoPlan:
            reading_predicates = [history.predicates for history in histories if history.has_readings]
            plan = UndoPlan(next(records), undo.on_conflict, reading_predicates)
            for record in records:
                plan.add_later_record(record)
            plan.resolve_conflicts()
            return plan

        try:
            return await view.read(undo.sequence, last, 0, plan_undo)
        except Gone as error:
            raise Gone(
                f"record {undo.sequence} cannot be undone, because it is pruned (journal.keep_s, journal.keep_bytes) "
                f"or unreadable: {error.description}. A backup may still have the earlier data"
            ) from error

    async def _apply(self, plan: UndoPlan, update: Update, limit: int) -> dict[str, Any]:
        pending = PendingUndo(plan)
        listeners = self._context.engine.require_embedded_store().dataset.pre_write_listeners
        author = Author(update.author, plan.sequence).format()
        try:
            # The listener gets exactly the writes that the view lacks.
            view = await JournalView.open(self._context, partial(pending.listen, listeners))
            await view.read(plan.last_sequence + 1, view.last_sequence, plan.last_time_ms, pending.track_records)
            result = await self._context.engine.scheduler.submit(
                replace(update, author=author, planner=pending.compute_delta)
            )
        finally:
            pending.close()
        assert result is not None
        return await asyncio.to_thread(describe_outcome, pending, result, limit)


async def _read_request(request: HttpRequest) -> tuple[UndoRequest, Update | None]:
    """Return the undo and, if it is confirmed, its update without a plan.

    Raises:
        RequestError: The body is malformed, or the client lacks the rights.
    """
    body = await request.read_body()
    access = request.client_access
    update = Update("", author=access.author)
    if is_from_peer(request):
        with decode_message(body) as (head, body):
            update = attach_sender(update, head)
    undo = UndoRequest.decode(body)
    if undo.as_of is None:
        return undo, None
    access.require_scope(Scope.UPDATE)
    if access.rights.writable_graphs is not None:
        raise Forbidden("an undo can change any graph, so this client needs the right to write them all")
    if (key := read_idempotency_key(request)) is not None:
        update = attach_idempotency_key(update, key, access, _fingerprint(undo))
    return undo, update


async def _forward(forwarder: UpdateForwarder, undo: UndoRequest, update: Update | None) -> bytes:
    content = encode_message(encode_sender(update or Update("")), undo.encode())
    if update is None:
        return await forwarder.ask(UNDO_SUBPATH, content, is_long=True)
    forwarder.check_may_forward()
    return await forwarder.ask_to_write(UNDO_SUBPATH, content, is_long=True)


def _fingerprint(undo: UndoRequest) -> str:
    return compute_request_fingerprint(("undo", str(undo.sequence), undo.on_conflict, str(undo.as_of)))
