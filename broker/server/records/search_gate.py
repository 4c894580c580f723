"""The route behind `triplewire journal search`. `broker/journal/search.py` defines its request and response."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from functools import partial

from triplewire.broker.journal.feed import RECORDS_MEDIA_TYPE
from triplewire.broker.journal.search import RecordSearch, encode_page
from triplewire.broker.server.parts.part import PartContext
from triplewire.broker.wire.records import SEARCH_SUBPATH
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse

from .reading import JournalView, RequestLock, check_request


class RecordSearchGate:
    """The HTTP handler that searches the journal. A follower forwards the request to its leader."""

    def __init__(self, context: PartContext) -> None:
        self._context = context
        self._request_lock = RequestLock()

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond with one page of records.

        Raises:
            Gone: The search starts at a record that is no longer retained.
        """
        check_request(request, self._context)
        search = RecordSearch.decode(await request.read_body())
        if (leader := self._context.replication.leader_forwarder) is not None:
            page = await leader.ask(SEARCH_SUBPATH, search.encode(), is_long=True)
        else:
            async with self._request_lock.enter():
                page = await self._read_page(search)
        await response.send(200, RECORDS_MEDIA_TYPE, page)

    async def _read_page(self, search: RecordSearch) -> bytes:
        view = await JournalView.open(self._context)
        # Later pages end at the same record, so that the search ends even while updates continue.
        last = view.last_sequence if search.up_to is None else min(search.up_to, view.last_sequence)
        search = replace(search, up_to=last)
        storage = self._context.engine.require_embedded_store().dataset.persistent_storage
        first, since_ms = 0, search.since_ms or 0
        if storage is not None:
            first = await asyncio.to_thread(search.find_first_sequence, storage.directory)
        elif search.after is not None:
            first, since_ms = search.after + 1, 0
        return await view.read(first, last, since_ms, partial(encode_page, search))
