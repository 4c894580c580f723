"""The update operation (SPARQL 1.1 Protocol, 2.2): form POST and direct POST; answered by 200 and JSON, as SEPA's."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Protocol

from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import MalformedRequest, MethodNotAllowed, UnsupportedMediaType
from triplewire.broker.model import QuadDelta, Request, Update, Updated
from triplewire.broker.rights import Access, Graphs, Scope
from triplewire.broker.wire.marked_text import MARK
from triplewire.broker.wire.results import count_quads, encode_quad_delta
from triplewire.gates.http.parameters import Parameters
from triplewire.gates.http.prepared import Later, Operation, Waiting
from triplewire.gates.http.request import FORM, HttpRequest
from triplewire.gates.http.response import JSON_TYPE, HttpResponse, Reply

from .idempotency import fingerprint_update, read_key, replay_headers
from .request_log import tell

SPARQL_UPDATE = "application/sparql-update"
_MAX_INLINE_FINGERPRINT_CHARS = 256 * 1024
METHODS = ("POST", "OPTIONS")
# isJson as SEPA's engine spells it; its clients look at the status alone
_DONE = b'{"response": {"body": "Update done", "isJson": false}}'
_REPLAYED = b'{"response": {"body": "Update done", "isJson": false}, "replayed": true}'
_DONE_FOR = b'{"response": {"body": "Update done, %d notifications", "isJson": false}}'


class Writes(Protocol):
    """Who carries out what writes: the scheduler, or a leader elsewhere."""

    async def submit(self, request: Request, *, bulk: bool = False) -> Updated | None:
        """Carry it out; raises BrokerError, and then nothing has changed."""


class UpdateGate:
    """Serves the update path."""

    def __init__(self, writes: Writes) -> None:
        self._writes = writes

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Carry out an update; answered when every subscription has been looked at.

        Raises:
            BrokerError: nothing has changed.
        """
        await self._carry_out(await read_update(request), request, response)

    async def form(self, form: Parameters, request: HttpRequest, response: HttpResponse) -> None:
        """Carry out the update that a form names; see `serve`."""
        await self._carry_out(update_of(form, request.access), request, response)

    def prepared(self, request: HttpRequest) -> Operation | None:
        """See `QuickGate`."""
        scheduler = self._writes
        if request.method != "POST" or request.is_bulk or not isinstance(scheduler, Scheduler):
            return None
        if request.media_type not in {SPARQL_UPDATE, FORM}:
            return None
        is_form, key, quads = request.media_type == FORM, read_key(request), _quads_wanted(request)
        using, using_named = _graphs(request.parameters())

        def answer(body: bytes, access: Access, waiting: Waiting) -> Reply | Later[Reply] | None:
            if is_form:
                update = update_of(request.form_in(body), access)
            else:
                update = Update(request.decoded(body).removeprefix(MARK), using, using_named, access.rights)
            if key is not None:
                update = key.attach(update, access, fingerprint_update(update))
            started = time.perf_counter()
            updated = scheduler.at_once(update)
            if updated is not None:
                return _build_response(updated, access.rights.read, quads, started)
            if waiting is Waiting.NEVER:
                return None
            done = scheduler.queue(update, is_alone=waiting is Waiting.ALONE)
            if isinstance(done, Updated):
                return _build_response(done, access.rights.read, quads, started)
            return Later(done, lambda: _build_response(done.result(), access.rights.read, quads, started))

        return Operation(Scope.UPDATE, answer)

    async def _carry_out(self, update: Update, request: HttpRequest, response: HttpResponse) -> None:
        request.access.need(Scope.UPDATE)
        key, quads = read_key(request), _quads_wanted(request)
        if key is not None:
            if len(update.sparql) > _MAX_INLINE_FINGERPRINT_CHARS:
                fingerprint = await asyncio.to_thread(fingerprint_update, update)
            else:
                fingerprint = fingerprint_update(update)
            update = key.attach(update, request.access, fingerprint)
        started = time.perf_counter()
        updated = await self._writes.submit(update, bulk=request.is_bulk)
        await response.send(*_build_response(updated, request.access.rights.read, quads, started))


def _build_response(
    updated: Updated | None, readable: Graphs, quads: Callable[[QuadDelta], str] | None, started: float
) -> Reply:
    """Build the response to an update, omitting graphs that the client may not read; see `_quads_wanted`."""
    assert updated is not None, "an update has a reply"
    delta, notified, took_ms = updated.delta, updated.notified, (time.perf_counter() - started) * 1e3
    if delta is None:
        tell("update ok %.1fms quads unknown, %d notifications", took_ms, notified)
    else:
        sizes = len(delta.inserted), len(delta.deleted)
        tell("update ok %.1fms +%d -%d quads, %d notifications", took_ms, *sizes, notified)
    # The number of notifications would reveal changes that the client may not read
    body = _DONE if readable is not None else _DONE_FOR % notified
    if updated.replayed:
        body = _REPLAYED
    headers = replay_headers(updated)
    if quads is not None and delta is not None:
        body = b'%b, "quads": %b}' % (body[:-1], quads(delta.seen_by(readable)).encode())
        headers.append(("Preference-Applied", "return=representation"))
    return Reply(200, JSON_TYPE, body, headers, told_sequence(updated, readable))


def told_sequence(updated: Updated, readable: Graphs) -> int | None:
    """Which record of the journal an update is, for those who follow it.

    There is one where the update changed something: whether it did is told to those only who may read every graph.
    """
    return updated.sequence if readable is None else None


def _quads_wanted(request: HttpRequest) -> Callable[[QuadDelta], str] | None:
    """How the answer shall carry the quads, if at all: `?quads` in the URL, or RFC 7240's `Prefer: return=representation`.

    With `?quads=count` it has their numbers only.

    Raises:
        MalformedRequest: the URL's parameters are wrong.
    """
    asked = request.parameters().one("quads")
    if (
        asked is None
        and "return=representation" not in (request.header("prefer") or "").replace(" ", "").lower()
    ):
        return None
    return count_quads if asked == "count" else encode_quad_delta


async def read_update(request: HttpRequest) -> Update:
    """The update of a request.

    Raises:
        MethodNotAllowed, UnsupportedMediaType, MalformedRequest: as the protocol has it.
    """
    if request.method != "POST":
        raise MethodNotAllowed(f"{request.method} is not a way to update; POST is", allow=METHODS)
    if request.media_type == SPARQL_UPDATE:
        return _dataset(await request.text(), request.parameters(), request.access)
    if request.media_type == FORM:
        return update_of(await request.form(), request.access)
    raise UnsupportedMediaType(
        f"an update is posted as {SPARQL_UPDATE} or {FORM}, not as {request.media_type or 'nothing'!s:.100}"
    )


def update_of(form: Parameters, access: Access) -> Update:
    """The update that a form names, for whoever has this access.

    Raises:
        MalformedRequest: there is none, or more than one.
    """
    sparql = form.one("update")
    if sparql is None:
        wrong = "; query belongs on the query path" if "query" in form else ""
        raise MalformedRequest(f"the parameter update is missing{wrong}")
    return _dataset(sparql, form, access)


def _dataset(sparql: str, graphs: Parameters, access: Access) -> Update:
    return Update(sparql.removeprefix(MARK), *_graphs(graphs), access.rights)


def _graphs(parameters: Parameters) -> tuple[tuple[str, ...], tuple[str, ...]]:
    return parameters.all("using-graph-uri"), parameters.all("using-named-graph-uri")
