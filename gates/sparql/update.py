"""The update operation (SPARQL 1.1 Protocol, 2.2): form POST and direct POST; answered by 200 and JSON, as SEPA's."""

from __future__ import annotations

import logging
import re
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Protocol

from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import MalformedRequest, MethodNotAllowed, UnsupportedMediaType
from triplewire.broker.model import Update
from triplewire.broker.rights import Scope
from triplewire.broker.telemetry.logs import tell
from triplewire.broker.wire.marked_text import MARK
from triplewire.broker.wire.results import count_quads, encode_quad_delta
from triplewire.gates.http.request import FORM, MAY_WAIT
from triplewire.gates.http.response import JSON_TYPE, SEQUENCE, Later, Reply

if TYPE_CHECKING:
    from triplewire.broker.model import Request, Updated
    from triplewire.broker.rights import Access, Graphs
    from triplewire.gates.http.parameters import Parameters
    from triplewire.gates.http.request import HttpRequest
    from triplewire.gates.http.response import HttpResponse

log = logging.getLogger("triplewire.gates.sparql")

SPARQL_UPDATE = "application/sparql-update"
KEY = "Idempotency-Key"
_KEY = re.compile(r'"?([A-Za-z0-9_.~-]{1,64}:[0-9]{1,18})"?', re.ASCII)
METHODS = ("POST", "OPTIONS")


class Writes(Protocol):
    """Who carries out what writes: the scheduler, or a leader elsewhere."""

    async def submit(self, request: Request, *, bulk: bool = False) -> Updated | None:
        """Carry it out; raises BrokerError, and then nothing has changed."""


class UpdateGate:
    """Serves the update path."""

    def __init__(self, writes: Writes, *, for_others: bool = False) -> None:
        """With `for_others`, its clients are brokers, whose keys are those of their own clients."""
        self._writes = writes
        self._for_others = for_others

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Carry out an update; answered when every subscription has been looked at.

        Raises:
            BrokerError: nothing has changed.
        """
        await self._carry_out(await read_update(request), request, response)

    async def form(self, form: Parameters, request: HttpRequest, response: HttpResponse) -> None:
        """Carry out the update that a form names; see `serve`."""
        await self._carry_out(update_of(form, request.access), request, response)

    def at_once(self, request: HttpRequest, body: bytes) -> Reply | Later[Reply] | None:
        """See `QuickGate`."""
        scheduler, head = self._writes, request.head
        if request.method != "POST" or head.is_bulk or not isinstance(scheduler, Scheduler):
            return None
        if head.media_type == SPARQL_UPDATE:
            update = _dataset(request.decoded(body), head.parameters, request.access)
        elif head.media_type == FORM:
            update = update_of(request.form_in(body), request.access)
        else:
            return None
        update = self._keyed(update, request)
        request.access.need(Scope.UPDATE)
        started = time.perf_counter()
        updated = scheduler.at_once(update)
        if updated is not None:
            return _told(request, updated, started)
        if MAY_WAIT not in request.scope:
            return None
        done = scheduler.queue(update)
        return Later(done, lambda: _told(request, done.result(), started))

    async def _carry_out(self, update: Update, request: HttpRequest, response: HttpResponse) -> None:
        request.access.need(Scope.UPDATE)
        update = self._keyed(update, request)
        started = time.perf_counter()
        updated = await self._writes.submit(update, bulk=request.is_bulk)
        await response.send(*_told(request, updated, started))

    def _keyed(self, update: Update, request: HttpRequest) -> Update:
        """The update with the key that its sender gave it, which is this client's alone.

        Raises:
            MalformedRequest: the key is not a name and a number.
        """
        written = request.header("idempotency-key")
        if written is None:
            return update
        found = _KEY.fullmatch(written)
        if found is None:
            raise MalformedRequest(
                f"the Idempotency-Key {written!r:.100} is not NAME:NUMBER, as 3f2a9c:17; a name's numbers rise"
            )
        client = "" if self._for_others else request.access.client
        return replace(update, key=f"{client} {found[1]}" if client else found[1])


def _told(request: HttpRequest, updated: Updated | None, started: float) -> Reply:
    """What the sender of an update is told."""
    assert updated is not None, "an update has a reply"
    delta = updated.delta
    tell(
        log,
        "update ok %.1fms %s, %d notifications",
        (time.perf_counter() - started) * 1e3,
        "quads unknown" if delta is None else f"+{len(delta.inserted)} -{len(delta.deleted)} quads",
        updated.notified,
    )
    readable = request.access.rights.read
    # How many others heard of it would tell of what the sender may not read
    told = "" if readable is not None else f", {updated.notified} notifications"
    # isJson as SEPA's engine spells it; its clients look at the status alone
    body = f'{{"response": {{"body": "Update done{told}", "isJson": false}}}}'
    headers = sequence_header(updated, readable)
    if delta is not None and wants_quads(request):
        seen = delta.seen_by(readable)
        is_counted = request.parameters().one("quads") == "count"
        body = f'{body[:-1]}, "quads": {count_quads(seen) if is_counted else encode_quad_delta(seen)}}}'
        headers.append(("Preference-Applied", "return=representation"))
    return Reply(200, JSON_TYPE, body.encode(), headers)


def sequence_header(updated: Updated, readable: Graphs) -> list[tuple[str, str]]:
    """Which record of the journal an update is, for those who follow it.

    There is one where the update changed something: whether it did is told to those only who may read every graph.
    """
    if updated.sequence is None or readable is not None:
        return []
    return [(SEQUENCE, str(updated.sequence))]


def wants_quads(request: HttpRequest) -> bool:
    """Whether the answer shall carry the quads: `?quads` in the URL, or RFC 7240's `Prefer: return=representation`.

    With `?quads=count` it has their numbers only.
    """
    prefer = request.header("prefer")
    if prefer is not None and "return=representation" in prefer.replace(" ", "").lower():
        return True
    return "quads" in request.parameters()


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
    using, using_named = graphs.all("using-graph-uri"), graphs.all("using-named-graph-uri")
    return Update(sparql.removeprefix(MARK), using, using_named, access.rights)
