"""`POST /updates/NAME`, which runs a named update with the values in a JSON object. GET lists its variables."""

from __future__ import annotations

import json

from triplewire.broker.errors import MethodNotAllowed, UnsupportedMediaType
from triplewire.broker.model import NamedCall
from triplewire.broker.wire.named_updates import MAX_VALUES_BYTES, NAMED_UPDATES_URL_PATH
from triplewire.gates.http.prepared import FastPathOperation
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import JSON_CONTENT_TYPE, HttpResponse
from triplewire.gates.named_updates.registry import NamedUpdates

from .update import UpdateGate

METHODS = ("GET", "POST", "OPTIONS")
_MEDIA_TYPE = "application/json"
_PARAMETERS = ("quads", "receipt", "idempotency-key")


class NamedUpdateGate:
    """The HTTP handler of the paths below /updates. It reads a call, which `update_gate` then applies."""

    def __init__(self, update_gate: UpdateGate, named_updates: NamedUpdates) -> None:
        self._named_updates = named_updates
        self._update_gate = update_gate

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Run the named update for POST, or list its variables for GET. Raise `BrokerError` if that fails."""
        named_update = self._named_updates.find(_read_name(request), request.client_access)  # before the body is read
        request.url_parameters().refuse_unknown(*_PARAMETERS)
        if request.method == "GET":
            signature = {"variables": named_update.variables}
            if named_update.optional_variables:
                signature["optional"] = named_update.optional_variables
            body = json.dumps(signature).encode()
            await response.send(200, JSON_CONTENT_TYPE, body, [("Cache-Control", "no-store")])
            return
        if request.method != "POST":
            raise MethodNotAllowed(f"{request.method} is not allowed for an update; use POST", allowed_methods=METHODS)
        if request.media_type != _MEDIA_TYPE:
            media_type = request.media_type or "nothing"
            raise UnsupportedMediaType(f"the values are posted as {_MEDIA_TYPE}, not as {media_type:.100}")
        body = await request.read_body((MAX_VALUES_BYTES, "the limit for the values of a named update"))
        await self._update_gate.serve_update(
            NamedCall(_read_name(request), request.decode_body(body)), request, response
        )

    def create_fast_path_operation(self, request: HttpRequest) -> FastPathOperation | None:
        """Return an operation that runs the update without ASGI, or None if the request needs `serve`."""
        apply = self._update_gate.create_fast_path_applier(request)
        if apply is None or request.media_type != _MEDIA_TYPE:
            return None
        request.url_parameters().refuse_unknown(*_PARAMETERS)
        name = _read_name(request)
        return FastPathOperation(
            None, lambda body, *arguments: apply(NamedCall(name, request.decode_body(body)), *arguments)
        )


def _read_name(request: HttpRequest) -> str:
    return request.path.partition(NAMED_UPDATES_URL_PATH)[2].strip("/")
