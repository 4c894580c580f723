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
from .refusals import reply_to
from .request import HttpRequest
from .response import Reply, Written, written

_T = TypeVar("_T")


class Later(NamedTuple, Generic[_T]):
    """A response that is not ready yet. When `future` is done, `get_result` returns the response or raises an error."""

    done: asyncio.Future[Any]
    result: Callable[[], _T]


class Declined(Enum):
    """The result of a prepared handler that leaves the request to the general path, without having changed any data."""

    UNCOUNTED = auto()
    COUNTED = auto()  # the request was already counted against the rate limits


class Operation(NamedTuple):
    """A gate's operation for all requests that have the same head.

    Attributes:
        scope: The scope that the client needs.
        execute: Takes the request body, the client's access, and whether the request may be queued for the core
            thread. Returns the reply, or None, without having changed any data, if the request needs the general path.
            Exceptions become error responses.
    """

    scope: Scope
    answer: Callable[[bytes, Access, bool], Reply | Later[Reply] | None]


# Takes the request body, the client's address, and whether the request may be queued for the core thread.
Answering: TypeAlias = "Callable[[bytes, str | None, bool], Written | Later[Written] | Declined]"


class Quick(Protocol):
    """An ASGI application that can also serve some requests without an ASGI call."""

    def prepare(self, scope: AsgiScope) -> Answering | None:
        """Return a handler for requests with this method, URL and headers, or None if they need the general path.

        The handler is shared by all connections, so it must not depend on the client's address.
        """


class PreparedHead:
    """A request head with its prepared operation, to which it adds authorization, quotas and error responses."""

    def __init__(
        self,
        request: HttpRequest,
        operation: Operation,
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
        self._answer = operation.answer
        self._is_query = operation.scope is Scope.QUERY
        self._authority = authority
        self._quotas = quotas

    def answer(
        self, body: bytes, address: str | None, may_queue: bool
    ) -> Written | Later[Written] | Declined:
        """Serve one request that has this head, or decline it."""
        # Only cached tokens are accepted here, because verifying a new or missing token may take time.
        access = self._authority.known(self._token)
        if access is None or not self._required_scopes <= access.scopes:
            return Declined.UNCOUNTED
        try:
            if access.client or self._quotas.limits_addresses:
                reply = self._execute_within_quotas(body, access, address, may_queue)
            else:
                reply = self._answer(body, access, may_queue)
        except Exception as error:  # noqa: BLE001 - the error is logged and sent to the client
            reply = reply_to(error, self._request, access.client or address)
        if reply is None:
            return Declined.COUNTED
        if isinstance(reply, Later):
            return Later(reply.done, partial(self._encode_pending_reply, reply, access.client or address))
        return written(self._request, reply)

    def _execute_within_quotas(
        self, body: bytes, access: Access, address: str | None, may_queue: bool
    ) -> Reply | Later[Reply] | None:
        quotas, client = self._quotas, access.client
        is_declined = False
        try:
            quotas.request("", address)
            quotas.request(client, None)
            if self._is_query:
                with quotas.holding("queries", client, address):
                    reply = self._answer(body, access, may_queue)
            else:
                reply = self._answer(body, access, may_queue)
            is_declined = reply is None
            return reply
        finally:
            if not is_declined:  # the general path counts the bytes of a declined request
                quotas.received(client, address, len(body))

    def _encode_pending_reply(self, pending: Later[Reply], sender: str | None) -> Written:
        try:
            reply = pending.result()
        except Exception as error:  # noqa: BLE001 - the error is logged and sent to the client
            reply = reply_to(error, self._request, sender)
        return written(self._request, reply)
