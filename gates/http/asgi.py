"""ASGI types, and the extensions to ASGI that the HTTP port provides.

`HttpConnection` puts the following entries into `scope["extensions"]`. An application must work without any of them,
because it may run under another ASGI server, for example in a test.

`ABORT_CONNECTION_EXTENSION`: `abort() -> None`
    Reset the connection. ASGI has no way to fail a response that has started, and a truncated response must not look
    complete.

`RESERVE_BODY_BYTES_EXTENSION`: `reserve(size: int) -> None`
    Count `size` more bytes of the request body against `limits.bodies_bytes`, until the response is complete. Raises
    `TooManyRequests` if the limit is exceeded, and `ClientDisconnected` if the connection is closed.

`BODY_DECODING_LOCK_EXTENSION`: `asyncio.Lock`
    A lock shared by all connections, held while a body is decompressed or percent-decoded chunk by chunk.

`IS_BODY_COMPLETE_EXTENSION`: `is_body_complete() -> bool`
    Return whether the entire request body has been received, in which case reading it needs no timeout.

`SEND_COMPLETE_RESPONSE_EXTENSION`: `send(response: EncodedResponse) -> bool`
    Write the head and the body of a response in one system call. Returns False, having written nothing, if the
    application must send ASGI events instead.

`DISABLE_CHUNKING_EXTENSION`: `disable_chunking(size: int) -> None`
    Send the next `size` bytes of the response body without chunked encoding. Present only for HTTP/1.0, which has no
    chunks; the application calls it before every ASGI event.

`CHUNK_WRITER_EXTENSION`: `create_writer() -> ChunkWriter`
    Return a writer for the body of a streamed response that has started. Its writes may alternate with ASGI events.

Three more keys are set directly in the scope: `RATE_LIMIT_COUNTED_SCOPE_KEY` by the fast path,
`GRANTED_AUTHORITY_SCOPE_KEY` by `admission.py`, and `router.CLIENT_ACCESS_ASGI_KEY` by the router.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any, TypeAlias

from triplewire.broker.security.authority import Authority

AsgiScope: TypeAlias = MutableMapping[str, Any]
Receive: TypeAlias = Callable[[], Awaitable[MutableMapping[str, Any]]]
Send: TypeAlias = Callable[[MutableMapping[str, Any]], Awaitable[None]]
AsgiApplication: TypeAlias = Callable[[Any, Any, Any], Awaitable[None]]

ABORT_CONNECTION_EXTENSION = "triplewire.abort"
RESERVE_BODY_BYTES_EXTENSION = "triplewire.hold"
BODY_DECODING_LOCK_EXTENSION = "triplewire.decoding_lock"
IS_BODY_COMPLETE_EXTENSION = "triplewire.is_body_complete"
SEND_COMPLETE_RESPONSE_EXTENSION = "triplewire.send_complete_response"
DISABLE_CHUNKING_EXTENSION = "triplewire.disable_chunking"
CHUNK_WRITER_EXTENSION = "triplewire.chunk_writer"

# True if the fast path counted the request against the rate limits before it fell back to ASGI.
RATE_LIMIT_COUNTED_SCOPE_KEY = "triplewire.counted"
# The authority that replaces the broker's own for a client to which the host application has granted rights.
GRANTED_AUTHORITY_SCOPE_KEY = "triplewire.authority"


def choose_authority(scope: AsgiScope, token_authority: Authority) -> Authority:
    """Return the authority for a request: the host application's grant if there is one, or else `token_authority`."""
    authority: Authority = scope.get(GRANTED_AUTHORITY_SCOPE_KEY, token_authority)
    return authority


def get_extension(scope: AsgiScope, name: str) -> Any:
    """Return the ASGI extension called `name`, or None if the server does not provide it."""
    return scope.get("extensions", {}).get(name)
