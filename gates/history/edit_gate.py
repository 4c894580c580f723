"""The requests that change a history: `DELETE` and `POST /history/NAME`, and `rename`, `undo` and `edits` below it.

A request becomes one edit, or for a backfill one for each part. An edit goes to the journal like an update, so a
follower forwards it to its leader, and a replica on Kafka to the writer. The response is sent when this broker's own
history has applied the record. A dry run bypasses the journal, and goes directly into the history's queue.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
import secrets
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Any, TypeVar

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import (
    BrokerError,
    MalformedRequest,
    MethodNotAllowed,
    NotFound,
    TooManyRequests,
    UnsupportedMediaType,
    UpdateOutcomeUnknown,
)
from triplewire.broker.history.edit.edits import Edit, EditKind, encode_arguments, encode_backfill_chunks
from triplewire.broker.history.history import History
from triplewire.broker.history.points import Value
from triplewire.broker.history.read.edit_list import list_edits
from triplewire.broker.history.read.reading import ReadDeadline, open_snapshot
from triplewire.broker.model import HistoryEditRequest
from triplewire.broker.rights import GraphSet, Rights, Scope
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import JSON_CONTENT_TYPE, HttpResponse
from triplewire.gates.http.router import HttpPathHandler
from triplewire.gates.sparql.update import WriteExecutor

from .backfill_rows import BackfillParser
from .csv_terms import StoredTerms
from .edit_requests import parse_dry_run, plan_deletion, plan_rename
from .paths import HISTORY_URL_PATH

_T = TypeVar("_T")

_TSV_MEDIA_TYPE, _CSV_MEDIA_TYPE = "text/tab-separated-values", "text/csv"
_MAX_PENDING_REQUESTS = 8  # each may hold a body and its points
_OUTCOME_TIMEOUT_S = 300.0
_UNBOUNDED = (-math.inf, math.inf)


class HistoryEditGate:
    """The HTTP handler of /history, which passes the requests that read to `read_gate`. Call `close` at the end."""

    def __init__(
        self,
        read_gate: HttpPathHandler,
        get_histories: Callable[[], Mapping[str, History]],
        get_write_executor: Callable[[], WriteExecutor],
        limits: LimitsConfig,
    ) -> None:
        self._read_gate = read_gate
        self._get_histories = get_histories
        self._get_write_executor = get_write_executor
        self._timeout_s = limits.query_s
        self._thread = ThreadPoolExecutor(1, "history-editor")
        self._pending_request_count = 0
        self._handlers: dict[tuple[str, str], Callable[[HttpRequest, History], Awaitable[dict[str, Any]]]] = {
            ("DELETE", ""): self._delete,
            ("POST", ""): self._backfill,
            ("POST", "rename"): self._rename,
            ("POST", "undo"): self._undo,
            ("GET", "edits"): self._list_edits,
        }

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Apply an edit and respond with its counts, or let the other gate respond.

        Raises:
            BrokerError: The request is invalid or not permitted, or the edit cannot be written.
        """
        name, _, action = request.path.partition(HISTORY_URL_PATH)[2].strip("/").partition("/")
        handler = self._handlers.get((request.method, action)) if name else None
        if handler is None:
            if action and (methods := tuple(method for method, other in self._handlers if other == action)):
                raise MethodNotAllowed(f"{request.method} is not allowed; use {methods[0]}", allowed_methods=methods)
            request.client_access.require_scope(Scope.QUERY)
            await self._read_gate.serve(request, response)
            return
        request.client_access.require_scope(Scope.UPDATE)
        history = self._find_editable_history(name, request.client_access.rights)
        if self._pending_request_count >= _MAX_PENDING_REQUESTS:
            raise TooManyRequests("too many edits of histories are waiting")
        self._pending_request_count += 1
        try:
            with request.reserve_client_quota("queries"):
                document = await handler(request, history)
        finally:
            self._pending_request_count -= 1
        await response.send(200, JSON_CONTENT_TYPE, json.dumps(document).encode(), [("Cache-Control", "no-store")])

    def _find_editable_history(self, name: str, rights: Rights) -> History:
        """Return the history `name`. Raise `NotFound` if the client may not read it, and `Forbidden` if not edit it."""
        history = self._get_histories().get(name)
        if history is None or not history.is_readable_with(rights):
            raise NotFound(f"there is no history {name!r:.100} that this client may read")
        history.file.check_edit(_create_edit(history, rights, EditKind.DELETE))
        return history

    async def _delete(self, request: HttpRequest, history: History) -> dict[str, Any]:
        return await self._plan_and_apply(request, history, EditKind.DELETE, plan_deletion)

    async def _rename(self, request: HttpRequest, history: History) -> dict[str, Any]:
        return await self._plan_and_apply(request, history, EditKind.RENAME, plan_rename)

    async def _plan_and_apply(
        self, request: HttpRequest, history: History, kind: EditKind, plan: Callable[..., object]
    ) -> dict[str, Any]:
        parameters = request.url_parameters()
        is_dry_run = parse_dry_run(parameters)
        if await request.read_body():  # to ignore a form could change too many points
            raise MalformedRequest("this request takes its parameters in the URL, and no body")
        arguments = await self._run(lambda: encode_arguments(plan(history, parameters, ReadDeadline(self._timeout_s))))
        edit = _create_edit(history, request.client_access.rights, kind, arguments)
        counts = await self._apply(history, edit, is_dry_run=is_dry_run)
        return {**counts, "edit": None if is_dry_run or counts.get("deleted") == 0 else edit.id}

    async def _undo(self, request: HttpRequest, history: History) -> dict[str, Any]:
        parameters = request.url_parameters()
        parameters.refuse_unknown("edit")
        edit_id = parameters.get_single("edit")
        if not edit_id:
            raise MalformedRequest(
                f"the parameter edit is missing; see {HISTORY_URL_PATH}/{history.definition.name}/edits"
            )
        arguments = encode_arguments({"edit": edit_id, "removes_added": True})
        return await self._apply(history, _create_edit(history, request.client_access.rights, EditKind.UNDO, arguments))

    async def _list_edits(self, request: HttpRequest, history: History) -> dict[str, Any]:
        request.url_parameters().refuse_unknown("before")
        before = request.url_parameters().get_single("before")
        return await self._run(lambda: list_edits(history, self._timeout_s, before))

    async def _backfill(self, request: HttpRequest, history: History) -> dict[str, Any]:
        request.url_parameters().refuse_unknown()
        if request.media_type not in {_TSV_MEDIA_TYPE, _CSV_MEDIA_TYPE}:
            raise UnsupportedMediaType(f"the points must be {_TSV_MEDIA_TYPE} or {_CSV_MEDIA_TYPE}")
        body, is_csv = await request.read_body(), request.media_type == _CSV_MEDIA_TYPE
        parts, omitted_counts = await self._run(lambda: _prepare_backfill(history, body, is_csv=is_csv))
        edit = _create_edit(history, request.client_access.rights, EditKind.BACKFILL)
        counts = Counter(stored=0, replaced=0, expired=0, skipped=0)
        counts.update(omitted_counts)
        # One part at a time, so that a backfill takes little of the history's queue.
        for number, arguments in enumerate(parts):
            counts.update(await self._apply(history, replace(edit, chunk=number, arguments=arguments)))
        return {**counts, "edit": edit.id if parts else None}

    async def _apply(self, history: History, edit: Edit, *, is_dry_run: bool = False) -> dict[str, int]:
        """Send an edit to the journal, and return its counts when this broker's history has applied it."""
        with history.writer.expect_edit(edit) as future:
            if is_dry_run:
                history.writer.add_dry_run(edit)
            else:
                await self._get_write_executor().submit(HistoryEditRequest(edit.encode()), bulk=True)
            try:
                outcome = await asyncio.wait_for(asyncio.wrap_future(future), _OUTCOME_TIMEOUT_S)
            except TimeoutError:
                raise UpdateOutcomeUnknown("the edit is queued, but the history has not applied it yet") from None
        if isinstance(outcome, BrokerError):
            raise outcome
        return outcome

    async def _run(self, work: Callable[[], _T]) -> _T:
        return await asyncio.get_running_loop().run_in_executor(self._thread, work)

    def close(self) -> None:
        """Cancel the work that waits for the gate's thread, and wait for the work in progress."""
        self._thread.shutdown(cancel_futures=True)


def _create_edit(history: History, rights: Rights, kind: EditKind, arguments: str = "") -> Edit:
    return Edit(
        history=history.definition.name,
        id=secrets.token_hex(8),
        kind=kind,
        graphs=_intersect(rights.readable_graphs, rights.writable_graphs),
        key_column_count=len(history.definition.key_columns),
        has_time=history.definition.time_index is not None,
        arguments=arguments,
    )


def _intersect(left: GraphSet, right: GraphSet) -> GraphSet:
    return right if left is None else left if right is None else left & right


def _prepare_backfill(history: History, body: bytes, *, is_csv: bool) -> tuple[list[str], dict[str, int]]:
    """Return the arguments of a backfill's records, and the numbers of omitted points by their reason."""
    definition = history.definition
    has_time = definition.time_index is not None
    parser = BackfillParser(definition.key_columns, has_time=has_time, is_csv=is_csv)
    with open_snapshot(history, ReadDeadline(_OUTCOME_TIMEOUT_S)) if is_csv else contextlib.nullcontext() as snapshot:
        values_by_key = parser.parse(body, None if snapshot is None else StoredTerms(snapshot))
    expired_count = 0
    if has_time and (max_age_us := history.writer.max_age_us):  # without `time`, an old value may still hold
        cutoff_us = history.clock.read_ns() // 1000 - max_age_us
        for key, values in values_by_key.items():
            values_by_key[key] = {time_us: value for time_us, value in values.items() if time_us >= cutoff_us}
            expired_count += len(values) - len(values_by_key[key])
    omitted_counts = {"expired": expired_count}
    if definition.value_ranges:
        omitted_counts["out_of_range"] = _remove_out_of_range(values_by_key, definition.value_ranges)
    return list(encode_backfill_chunks(values_by_key)), omitted_counts


def _remove_out_of_range(values_by_key: dict[str, dict[int, Value]], ranges: Mapping[str, tuple[float, float]]) -> int:
    """Remove the numbers that the history's inputs would refuse as live readings, and return their count."""
    count = 0
    for key, values in values_by_key.items():
        bounds = ranges.get(key.rpartition("\t")[2], _UNBOUNDED)
        if bounds != _UNBOUNDED:
            lowest, highest = bounds
            for time_us, (_, number, _) in list(values.items()):
                if number is not None and (number < lowest or number > highest):
                    del values[time_us]
                    count += 1
    return count
