"""Serving the gates under an ASGI server other than the broker's own, possibly below a path.

The gates expect paths without the mount point, and use the extensions in `asgi.py` to limit the memory of request
bodies and to drop a client. This module provides both with standard ASGI.
"""

from __future__ import annotations

import asyncio
from collections.abc import MutableMapping
from typing import Any

from triplewire.broker.config import LimitsConfig

from . import asgi
from .asgi import AsgiApplication, AsgiScope, Receive, Send
from .body_budget import RequestBodyMemoryBudget


class HostedGates:
    """An ASGI application that adapts each request, and passes it to the router or to the WebSocket gate."""

    def __init__(self, http: AsgiApplication, websocket: AsgiApplication, limits: LimitsConfig) -> None:
        self._applications = {"http": http, "websocket": websocket}
        self._body_budget = RequestBodyMemoryBudget(limits.bodies_bytes)
        self._open_calls: set[_AsgiCall] = set()

    async def __call__(self, scope: AsgiScope, receive: Receive, send: Send) -> None:
        """Serve one HTTP request or WebSocket connection."""
        call = _AsgiCall(receive, self._body_budget)
        self._open_calls.add(call)
        try:
            await call.run(self._applications[scope["type"]], _strip_mount_point(scope), send)
        finally:
            self._open_calls.remove(call)

    def abort_all(self) -> None:
        """End the requests and connections that are still open."""
        for call in self._open_calls:
            call.abort()


class _AsgiCall:
    """One call of an application. Aborting cancels the call, and a server drops the client of an unfinished call."""

    def __init__(self, receive: Receive, body_budget: RequestBodyMemoryBudget) -> None:
        self._receive = receive
        self._body_budget = body_budget
        self._reserved_bytes = 0
        self._cancel_scope = asyncio.timeout(None)
        self._has_ended = False

    async def run(self, application: AsgiApplication, scope: AsgiScope, send: Send) -> None:
        scope["extensions"] = {
            **(scope.get("extensions") or {}),
            asgi.ABORT_CONNECTION_EXTENSION: self.abort,
            asgi.RESERVE_BODY_BYTES_EXTENSION: self._reserve_body_bytes,
            asgi.BODY_DECODING_LOCK_EXTENSION: self._body_budget.body_decoding_lock,
        }

        async def receive() -> MutableMapping[str, Any]:
            return {"type": f"{scope['type']}.disconnect"} if self._has_ended else await self._receive()

        async def send_unless_aborted(event: MutableMapping[str, Any]) -> None:
            if not self._has_ended:  # a truncated response must not look complete
                await send(event)

        try:
            async with self._cancel_scope:
                await application(scope, receive, send_unless_aborted)
        except TimeoutError:
            if not self._cancel_scope.expired():
                raise
        finally:
            self._has_ended = True
            self._body_budget.reserved_bytes -= self._reserved_bytes

    def abort(self) -> None:
        if not self._has_ended:
            self._has_ended = True
            self._cancel_scope.reschedule(0)

    def _reserve_body_bytes(self, size: int) -> None:
        self._body_budget.reserve(size)
        self._reserved_bytes += size


def _strip_mount_point(scope: AsgiScope) -> AsgiScope:
    """Return a copy of `scope` whose `path` and `raw_path` do not include its `root_path`."""
    root_path = scope.get("root_path", "").rstrip("/")
    scope = {**scope, "root_path": root_path}
    if root_path and f"{scope['path']}/".startswith(f"{root_path}/"):
        scope["path"] = scope["path"].removeprefix(root_path) or "/"
        if raw_path := scope.get("raw_path"):
            # Count segments, because the raw path is percent-encoded.
            scope["raw_path"] = b"/" + b"/".join(raw_path.split(b"/")[root_path.count("/") + 1 :])
    return scope
