"""SEPA's /echo endpoint, which shows a request as it reached the broker, including any changes by proxies."""

from __future__ import annotations

import json

from triplewire.broker.errors import RequestTooLarge

from .request import HttpRequest
from .response import JSON_CONTENT_TYPE, HttpResponse

ECHO_URL_PATH = "/echo"
METHODS = ("GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS")
_MAX_BODY_BYTES = 64 * 1024
# A proxy may add its own credentials, which its clients must not see.
_HEADERS_NOT_ECHOED = frozenset({"authorization", "cookie", "proxy-authorization"})


class EchoGate:
    """The HTTP handler of /echo, which returns a description of the request that it received."""

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond with the method, headers and body of the request as JSON.

        Raises:
            RequestTooLarge: The body exceeds 64 KiB.
        """
        body = await request.read_body()
        if len(body) > _MAX_BODY_BYTES:
            raise RequestTooLarge(f"{ECHO_URL_PATH} accepts at most {_MAX_BODY_BYTES} bytes")
        names = dict.fromkeys(name.decode("latin-1") for name, _ in request.scope["headers"])
        description = {
            "method": request.method,
            "protocol": "HTTP",
            "headers": {name: request.header(name) for name in names if name not in _HEADERS_NOT_ECHOED},
            "body": body.decode("utf-8", "replace"),
        }
        await response.send(200, JSON_CONTENT_TYPE, json.dumps(description).encode())
