"""Reading the request body in FastAPI routes, with the same reader and limits as in the gates."""

from __future__ import annotations

from starlette.requests import ClientDisconnect, Request

from triplewire.broker.errors import UnsupportedMediaType

from .request import BodyReader, ClientDisconnected


async def read_starlette_body(request: Request, max_bytes: int, timeout_s: float, setting: str = "") -> bytes:
    """Read the complete, uncompressed body of a Starlette request.

    Args:
        request: The request.
        max_bytes: Maximum size of the body.
        timeout_s: Maximum time for the body to arrive.
        setting: The name of the setting behind the maximum size, for the error message.

    Raises:
        UnsupportedMediaType: The body has a content coding.
        ClientDisconnect: The client disconnected.
        BrokerError: The body exceeds a limit; see `BodyReader.read`.
    """
    if request.headers.get("content-encoding", "identity").strip().lower() != "identity":
        raise UnsupportedMediaType("Content-Encoding is not supported here; send the body uncompressed")
    try:
        return await BodyReader(request.scope, request.receive, max_bytes, setting).read(timeout_s)
    except ClientDisconnected as error:
        raise ClientDisconnect from error
