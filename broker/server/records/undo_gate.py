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
from typing import Any

from triplewire.broker.config import Config
from triplewire.broker.errors import Conflict, Forbidden, Gone
from triplewire.broker.journal.authors import Author
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.journal.undo_plan import UndoPlan
from triplewire.broker.model import Update
from triplewire.broker.rights import Scope
from triplewire.broker.server.parts.part import PartContext
from triplewire.broker.update.undo import PendingUndo
from triplewire.broker.wire.records import UNDO_SUBPATH, UndoRequest
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import JSON_CONTENT_TYPE, HttpResponse
from triplewire.gates.sparql.authors import identify_author
from triplewire.gates.sparql.idempotency import compute_request_fingerprint, read_idempotency_key

from .histories import HistoryInfo, describe_histories
from .reading import JournalView, RequestLock, check_request
from .undo_responses import describe_outcome, describe_plan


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
        undo = UndoRequest.decode(await request.read_body())
        update = None if undo.as_of is None else _build_update(undo, request)
        replication = self._context.replication
        if replication.leader_forwarder is not None:
            body = await replication.leader_forwarder.post_long_request(UNDO_SUBPATH, undo.encode(), update)
        elif replication.cluster is not None and not undo.for_writer:
            body = await self._call_writer(undo, update)
        else:
            body = await self._execute(undo, update)
        await response.send(200, JSON_CONTENT_TYPE, body)

    async def _call_writer(self, undo: UndoRequest, update: Update | None) -> bytes:
        assert self._context.replication.cluster is not None
        if update is not None and not update.idempotency_key:  # the undo is repeated if the writer changes
            update = replace(update, idempotency_key=uuid.uuid4().hex, request_digest=_fingerprint(undo))
        content = replace(undo, for_writer=True).encode()
        return await self._context.replication.cluster.replica.write_router.call_writer(
            lambda _: self._execute(undo, update),
            lambda forwarder: forwarder.post_long_request(UNDO_SUBPATH, content, update),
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


def _build_update(undo: UndoRequest, request: HttpRequest) -> Update:
    """Return the update for a confirmed undo, without its plan. Raise `Forbidden` if the client lacks the rights."""
    access = request.client_access
    access.require_scope(Scope.UPDATE)
    if access.rights.writable_graphs is not None:
        raise Forbidden("an undo can change any graph, so this client needs the right to write them all")
    update = Update("", author=identify_author(request))
    key = read_idempotency_key(request)
    return update if key is None else key.attach_to_write_request(update, access, _fingerprint(undo))


def _fingerprint(undo: UndoRequest) -> str:
    return compute_request_fingerprint(("undo", str(undo.sequence), undo.on_conflict, str(undo.as_of)))
