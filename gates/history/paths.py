"""The path of histories, and a handler that also serves a broker without any."""

from __future__ import annotations

from collections.abc import Callable, Collection

from triplewire.broker.errors import Forbidden, MethodNotAllowed, NotFound
from triplewire.broker.rights import Scope
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import JSON_CONTENT_TYPE, HttpResponse
from triplewire.gates.http.router import HttpPathHandler

HISTORY_URL_PATH = "/history"
METHODS = ("GET", "HEAD", "POST", "DELETE", "OPTIONS")
_URL_READ_METHODS = ("GET", "HEAD", "OPTIONS")
_FORM_READ_METHODS = ("POST", "OPTIONS")


def read_history_name(request: HttpRequest, readable_names: Collection[str]) -> str | None:
    """Return the name in the path of a request, or None if it asks for the list of histories.

    Raises:
        MethodNotAllowed: The request does not read.
        NotFound: The name is not one of `readable_names`.
    """
    name, methods = _parse_read_path(request)
    if request.method not in methods:
        raise MethodNotAllowed(f"{request.method} is not allowed for a history", allowed_methods=methods)
    if name and name not in readable_names:
        alternatives = f"there are {', '.join(readable_names)}" if readable_names else "there are none"
        raise NotFound(f"there is no history {name!r:.100} that this client may read; {alternatives}")
    return name or None


def _parse_read_path(request: HttpRequest) -> tuple[str, tuple[str, ...]]:
    """Return the name of the history that a request would read, and the methods with which its path reads."""
    path = request.path.partition(HISTORY_URL_PATH)[2].strip("/")
    name = path.removesuffix("/query")
    return name, _URL_READ_METHODS if name == path else _FORM_READ_METHODS


class OptionalHistoryGate:
    """The HTTP handler of /history. `get_gate` returns the real one, or None while the broker has no histories."""

    def __init__(self, get_gate: Callable[[], HttpPathHandler | None]) -> None:
        self._get_gate = get_gate

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Pass the request on. Without a gate, respond with an empty list, or raise as `read_history_name` does."""
        name, methods = _parse_read_path(request)
        is_read = request.method in methods and "/" not in name
        if request.client_access.is_anonymous and not is_read:
            raise Forbidden("callers without a login can only read histories")
        if (gate := self._get_gate()) is not None:
            await gate.serve(request, response)
            return
        if request.method in {"POST", "DELETE"} and not is_read:
            raise NotFound("this broker has no histories")
        request.client_access.require_scope(Scope.QUERY)
        read_history_name(request, ())
        await response.send(200, JSON_CONTENT_TYPE, b'{"histories": []}')
