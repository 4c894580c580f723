"""The /prefixes path, from which the web interface and the commands learn how the broker reads a prefixed name."""

from __future__ import annotations

import json
from collections.abc import Callable

from triplewire.broker.errors import MethodNotAllowed
from triplewire.broker.rights import Scope
from triplewire.broker.values.namespaces import STANDARD_PREFIXES
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import JSON_CONTENT_TYPE, HttpResponse

PREFIXES_URL_PATH = "/prefixes"
METHODS = ("GET", "HEAD", "OPTIONS")


class PrefixesGate:
    """The HTTP handler of /prefixes. It calls `get_prefixes` for each request, because a reload can add prefixes."""

    def __init__(self, get_prefixes: Callable[[], dict[str, str]]) -> None:
        self._get_prefixes = get_prefixes

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond with the namespace of each prefix that queries and updates need not declare.

        Raises:
            MethodNotAllowed: The method is neither GET nor HEAD.
        """
        if request.method not in METHODS:
            raise MethodNotAllowed(f"{request.method} is not allowed for {PREFIXES_URL_PATH}", allowed_methods=METHODS)
        request.url_parameters().refuse_unknown()
        prefixes = self._get_prefixes()
        access = request.client_access
        if access.is_anonymous and not (Scope.QUERY in access.scopes and access.rights.readable_graphs is None):
            # The operator's own namespaces would tell the public what the hidden graphs are about.
            prefixes = dict(entry for entry in prefixes.items() if entry in STANDARD_PREFIXES.items())
        body = json.dumps({"prefixes": prefixes}).encode()
        await response.send(200, JSON_CONTENT_TYPE, body, [("Cache-Control", "no-store")])
