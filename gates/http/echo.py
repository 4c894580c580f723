"""A request as it came here, as SEPA's /echo has it: what a client sends, and what proxies make of it."""

from __future__ import annotations

import json

from triplewire.broker.errors import RequestTooLarge

from .request import HttpRequest
from .response import JSON_TYPE, HttpResponse

PATH = "/echo"
METHODS = ("GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS")
_MOST_BYTES = 64 * 1024
# A proxy may add its own, which its clients are not to know
_SECRET = frozenset({"authorization", "cookie", "proxy-authorization"})


class EchoGate:
    """Serves the path."""

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Answer with the request.  Raises RequestTooLarge."""
        body = await request.body()
        if len(body) > _MOST_BYTES:
            raise RequestTooLarge(f"{PATH} takes {_MOST_BYTES} bytes")
        names = dict.fromkeys(name.decode("latin-1") for name, _ in request.scope["headers"])
        told = {
            "method": request.method,
            "protocol": "HTTP",
            "headers": {name: request.header(name) for name in names if name not in _SECRET},
            "body": body.decode("utf-8", "replace"),
        }
        await response.send(200, JSON_TYPE, json.dumps(told).encode())
