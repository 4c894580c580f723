"""The path of histories, and its handler on a broker that has none."""

from __future__ import annotations

from collections.abc import Collection

from triplewire.broker.errors import MethodNotAllowed, NotFound
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import JSON_CONTENT_TYPE, HttpResponse

HISTORY_URL_PATH = "/history"
METHODS = ("GET", "HEAD", "OPTIONS")


def read_history_name(request: HttpRequest, readable_names: Collection[str]) -> str | None:
    """Return the name in the path of a request, or None if it asks for the list of histories.

    Raises:
        MethodNotAllowed: The request does not read.
        NotFound: The name is not one of `readable_names`.
    """
    if request.method not in METHODS:
        raise MethodNotAllowed(f"{request.method} is not allowed for a history", allowed_methods=METHODS)
    name = request.path.partition(HISTORY_URL_PATH)[2].strip("/")
    if name and name not in readable_names:
        alternatives = f"there are {', '.join(readable_names)}" if readable_names else "there are none"
        raise NotFound(f"there is no history {name!r:.100} that this client may read; {alternatives}")
    return name or None


class NoHistoriesGate:
    """The HTTP handler of /history on a broker without histories."""

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond with an empty list, or raise as `read_history_name` does."""
        read_history_name(request, ())
        await response.send(200, JSON_CONTENT_TYPE, b'{"histories": []}')
