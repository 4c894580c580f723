"""The interface between the HTTP fast path and the gates. `fast_path.py` has the theory of operation.

For each distinct request head, the router and the gate of its path prepare a handler once. For each request, the
handler only checks that the token is still valid, counts the request against the quotas, and executes the body. An
invalid head gets no handler, so the general path reports its error.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from enum import Enum, auto
from functools import partial
from typing import Any, Generic, NamedTuple, Protocol, TypeAlias, TypeVar

from triplewire.broker.rights import Access, Scope
from triplewire.broker.security.authority import Authority
from triplewire.gates.quotas import Quotas

from .asgi import AsgiScope
from .error_replies import report_error
from .request import HttpRequest
from .response import EncodedResponse, GateReply, encode_response

_T = TypeVar("_T")


class PendingResult(NamedTuple, Generic[_T]):
    """A response that is not ready yet. When `future` is done, `get_result` returns the response or raises an error."""

    future: asyncio.Future[Any]
    get_result: Callable[[], _T]


class Declined(Enum):
    """The result of a prepared handler that leaves the request to the general path, without having changed any data."""

    UNCOUNTED = auto()
    COUNTED = auto()  # the request was already counted against the rate limits


class PreparedOperation(NamedTuple):
    """A gate's operation for all requests that have the same head.

    Attributes:
        scope: The scope that the client needs.
        execute: Takes the request body, the client's access, and whether the request may be queued for the core
            thread. Returns the reply, or None, without having changed any data, if the request needs the general path.
            Exceptions become error responses.
    """

    scope: Scope
    execute: Callable[[bytes, Access, bool], GateReply | PendingResult[GateReply] | None]


# Takes the request body, the client's address, and whether the request may be queued for the core thread.
PreparedHandler: TypeAlias = (
    "Callable[[bytes, str | None, bool], EncodedResponse | PendingResult[EncodedResponse] | Declined]"
)


class FastPathApplication(Protocol):
    """An ASGI application that can also serve some requests without an ASGI call."""

    def prepare(self, scope: AsgiScope) -> PreparedHandler | None:
        """Return a handler for requests with this method, URL and headers, or None if they need the general path.

        The handler is shared by all connections, so it must not depend on the client's address.
        """


class PreparedHead:
    """A request head with its prepared operation, to which it adds authorization, quotas and error responses."""

    def __init__(
        self,
        request: HttpRequest,
        operation: PreparedOperation,
        route_scope: Scope | None,
        authority: Authority,
        quotas: Quotas,
    ) -> None:
        """Read the token from the head. `route_scope` is the scope that the path requires, if any.

        Raises:
            Unauthorized: The Authorization header is malformed.
        """
        self._request = request
        self._token = request.token() or ""
        self._required_scopes = frozenset({operation.scope, route_scope or operation.scope})
        self._execute = operation.execute
        self._is_query = operation.scope is Scope.QUERY
        self._authority = authority
        self._quotas = quotas

    def handle(
        self, body: bytes, address: str | None, may_queue: bool
    ) -> EncodedResponse | PendingResult[EncodedResponse] | Declined:
        """Serve one request that has this head, or decline it."""
        # Only cached tokens are accepted here, because verifying a new or missing token may take time.
        access = self._authority.cached_access(self._token)
        if access is None or not self._required_scopes <= access.scopes:
            return Declined.UNCOUNTED
        try:
            if access.client or self._quotas.has_address_limits:
                reply = self._execute_within_quotas(body, access, address, may_queue)
            else:
                reply = self._execute(body, access, may_queue)
        except Exception as error:  # noqa: BLE001 - the error is logged and sent to the client
            reply = report_error(error, self._request, access.client or address)
        if reply is None:
            return Declined.COUNTED
        if isinstance(reply, PendingResult):
            return PendingResult(
                reply.future, partial(self._encode_pending_reply, reply, access.client or address)
            )
        return encode_response(self._request, reply)

    def _execute_within_quotas(
        self, body: bytes, access: Access, address: str | None, may_queue: bool
    ) -> GateReply | PendingResult[GateReply] | None:
        quotas, client = self._quotas, access.client
        is_declined = False
        try:
            quotas.count_request("", address)
            quotas.count_request(client, None)
            if self._is_query:
                with quotas.hold("queries", client, address):
                    reply = self._execute(body, access, may_queue)
            else:
                reply = self._execute(body, access, may_queue)
            is_declined = reply is None
            return reply
        finally:
            if not is_declined:  # the general path counts the bytes of a declined request
                quotas.count_bytes(client, address, len(body))

    def _encode_pending_reply(self, pending: PendingResult[GateReply], sender: str | None) -> EncodedResponse:
        try:
            reply = pending.get_result()
        except Exception as error:  # noqa: BLE001 - the error is logged and sent to the client
            reply = report_error(error, self._request, sender)
        return encode_response(self._request, reply)
