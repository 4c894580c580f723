"""The /alarms path, which tells users without the scope `admin` what the alarm rules watch."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from typing import Any, TypeAlias

from triplewire.broker.errors import MethodNotAllowed
from triplewire.broker.rights import Rights
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import JSON_CONTENT_TYPE, HttpResponse

ALARMS_URL_PATH = "/alarms"
METHODS = ("GET", "HEAD", "OPTIONS")

# Returns the counts that a client with these rights may read, by the name of the rule.
AlarmCounter: TypeAlias = Callable[[Rights], Awaitable[dict[str, dict[str, Any]]]]


class AlarmRulesGate:
    """The HTTP handler of /alarms."""

    def __init__(self, count_alarms: AlarmCounter) -> None:
        self._count_alarms = count_alarms

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond with the counts of each rule. Raise `MethodNotAllowed` for other methods than GET and HEAD."""
        if request.method not in METHODS:
            raise MethodNotAllowed(f"{request.method} is not allowed for {ALARMS_URL_PATH}", allowed_methods=METHODS)
        request.url_parameters().refuse_unknown()
        body = json.dumps({"rules": await self._count_alarms(request.client_access.rights)}).encode()
        await response.send(200, JSON_CONTENT_TYPE, body, [("Cache-Control", "no-store")])
