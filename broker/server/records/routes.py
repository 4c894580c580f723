"""The routes for search and undo. Their gates are imported on first use, because most brokers never need them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from triplewire.broker.config import Config
from triplewire.broker.replication.peer_gate import METHODS
from triplewire.broker.rights import Scope
from triplewire.broker.server.parts.part import PartContext
from triplewire.broker.wire.records import SEARCH_SUBPATH, UNDO_SUBPATH
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse
from triplewire.gates.http.router import HttpPathHandler, Router


class _LazyGate:
    def __init__(self, create_gate: Callable[[], HttpPathHandler]) -> None:
        self._create_gate = create_gate
        self._gate: HttpPathHandler | None = None

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        request.url_parameters().refuse_unknown()
        if self._gate is None:
            gate = await asyncio.to_thread(self._create_gate)
            self._gate = self._gate or gate  # another request may have been faster
        await self._gate.serve(request, response)


def add_record_routes(router: Router, context: PartContext, get_config: Callable[[], Config]) -> None:
    """Add the routes, which respond with an error if there is no journal. `get_config` returns the current settings."""

    def create_search_gate() -> HttpPathHandler:
        from .search_gate import RecordSearchGate

        return RecordSearchGate(context)

    def create_undo_gate() -> HttpPathHandler:
        from .undo_gate import UndoGate

        return UndoGate(context, get_config)

    base = context.config.paths.journal
    search_gate = context.gate_wrappers.wrap_write_gate(_LazyGate(create_search_gate))
    router.add_route(base + SEARCH_SUBPATH, search_gate, METHODS, Scope.ADMIN)
    undo_gate = context.gate_wrappers.wrap_write_gate(_LazyGate(create_undo_gate))
    router.add_route(base + UNDO_SUBPATH, undo_gate, METHODS, Scope.ADMIN)
