"""The interface between the HTTP fast path and the gates. `fast_path.py` has the theory of operation.

For each distinct request head, the router and the gate of its path prepare a handler once. For each request, the
handler only checks that the login is still valid, counts the request against the quotas, and executes the body. An
invalid head gets no handler, so the general path reports its error.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from enum import Enum, auto
from functools import partial
from typing import Any, Generic, NamedTuple, Protocol, TypeAlias, TypeVar

from triplewire.broker.rights import Access, Scope
from triplewire.gates.quotas import Quotas

from .asgi import AsgiScope
from .error_replies import log_and_build_error_reply
from .logins import CachedAccessLookup
from .request import HttpRequest
from .response import EncodedResponse, UnencodedHttpReply, encode_response

_T = TypeVar("_T")


class PendingHttpResponse(NamedTuple, Generic[_T]):
    """A response that is not ready yet.

    When `future` is done, `get_response` returns the response or raises an error.
    """

    future: asyncio.Future[Any]
    get_response: Callable[[], _T]


class FastPathRefusal(Enum):
    """A handler's answer that it cannot serve a request directly, so the ASGI application must serve it.

    The handler has changed no data. The value says whether the request was already counted against the rate limits.
    """

    NOT_COUNTED_AGAINST_RATE_LIMIT = auto()
    COUNTED_AGAINST_RATE_LIMIT = auto()  # the request was already counted against the rate limits


class FastPathOperation(NamedTuple):
    """A function that runs the SPARQL query or update in a request without ASGI, and the token scope it requires.

    It is built from a request's URL and headers, and reused for all requests that repeat them.

    Attributes:
        required_token_scope: The scope that the client needs, or None if the function checks that.
        execute_request_body: Takes the request body, the client's access, whether the request may be queued for the
            core thread, and the value that replaces that of the head's Idempotency-Key, if any. Returns the reply, or
            None, without having changed any data, if the request needs the general path. Exceptions become error
            responses.
    """

    required_token_scope: Scope | None
    execute_request_body: Callable[
        [bytes, Access, bool, str | None], UnencodedHttpReply | PendingHttpResponse[UnencodedHttpReply] | None
    ]


# Takes the arguments of `FastPathOperation.execute_request_body`, with the client's address in place of its access.
FastPathRequestHandler: TypeAlias = Callable[
    [bytes, str | None, bool, str | None], EncodedResponse | PendingHttpResponse[EncodedResponse] | FastPathRefusal
]


class FastPathApplication(Protocol):
    """An ASGI application that can also serve some requests without an ASGI call."""

    def create_fast_path_handler(self, scope: AsgiScope) -> FastPathRequestHandler | None:
        """Return a handler that serves requests with this method, URL and headers without ASGI, or else None.

        The handler is shared by all connections, so it must not depend on the client's address.
        """


class AuthorizingFastPathHandler:
    """A handler that checks a request's login and quotas, then runs its query or update without going through ASGI.

    It is built once from a request's URL and headers, and reused for all requests that repeat them.

    It also converts exceptions to error responses.
    """

    def __init__(
        self,
        request: HttpRequest,
        operation: FastPathOperation,
        route_scope: Scope | None,
        find_access: CachedAccessLookup,
        quotas: Quotas,
    ) -> None:
        """Serve `operation` to the clients that `find_access` knows. `route_scope` is the path's scope, if any."""
        self._request = request
        self._find_access = find_access
        self._required_token_scopes = frozenset(filter(None, (operation.required_token_scope, route_scope)))
        self._execute_request_body = operation.execute_request_body
        self._is_sparql_query = operation.required_token_scope is Scope.QUERY
        self._quotas = quotas

    def serve_request(
        self, body: bytes, address: str | None, may_queue: bool, key_header: str | None
    ) -> EncodedResponse | PendingHttpResponse[EncodedResponse] | FastPathRefusal:
        """Authorize and execute one request body, or decline so that the ASGI application serves the request."""
        # Only cached logins are accepted here, because verifying a new one may take time.
        access = self._find_access(address)
        if access is None or not self._required_token_scopes <= access.scopes:
            return FastPathRefusal.NOT_COUNTED_AGAINST_RATE_LIMIT
        # The general path has further checks for an anonymous update, and turns its refusal into a challenge.
        if access.client_id and not self._is_sparql_query and access.is_anonymous:
            return FastPathRefusal.NOT_COUNTED_AGAINST_RATE_LIMIT
        try:
            if access.client_id or self._quotas.has_ip_address_limits:
                reply = self._execute_within_quotas(body, access, address, may_queue, key_header)
            else:
                reply = self._execute_request_body(body, access, may_queue, key_header)
        except Exception as error:  # noqa: BLE001 - the error is logged and sent to the client
            reply = log_and_build_error_reply(error, self._request, access.client_id or address)
        if reply is None:
            return FastPathRefusal.COUNTED_AGAINST_RATE_LIMIT
        if isinstance(reply, PendingHttpResponse):
            return PendingHttpResponse(
                reply.future, partial(self._encode_pending_reply, reply, access.client_id or address)
            )
        return encode_response(self._request, reply)

    def _execute_within_quotas(
        self, body: bytes, access: Access, address: str | None, may_queue: bool, key_header: str | None
    ) -> UnencodedHttpReply | PendingHttpResponse[UnencodedHttpReply] | None:
        quotas = self._quotas
        client = access.client_id
        is_declined = False
        try:
            quotas.count_request("", address)
            quotas.count_request(client, None)
            if self._is_sparql_query:
                with quotas.hold_resource("queries", client, address):
                    reply = self._execute_request_body(body, access, may_queue, key_header)
            else:
                reply = self._execute_request_body(body, access, may_queue, key_header)
            is_declined = reply is None
            return reply
        finally:
            if not is_declined:  # the general path counts the bytes of a declined request
                quotas.count_received_bytes(client, address, len(body))

    def _encode_pending_reply(
        self, pending: PendingHttpResponse[UnencodedHttpReply], sender: str | None
    ) -> EncodedResponse:
        try:
            reply = pending.get_response()
        except Exception as error:  # noqa: BLE001 - the error is logged and sent to the client
            reply = log_and_build_error_reply(error, self._request, sender)
        return encode_response(self._request, reply)
