"""Requests that are answered as they come, without an ASGI call or a task.

Clients send the same head again and again with other bodies.  So all that follows from a head is worked out once: by
the router and by the gate of its path.  What is left for each request is to ask whether its token is still good, to count
it, and to do what its body says.  Whatever is wrong with a head is told by the longer way, through ASGI.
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
    """What `result` returns, or raises, once `done` is."""

    done: asyncio.Future[Any]
    result: Callable[[], _T]


class Waiting(Enum):
    """Whether a response may come `Later`."""

    NEVER = auto()
    ALONE = auto()  # the last request that came this way was of the same connection
    WITH_OTHERS = auto()  # what comes in one turn of the event loop is better done together


class Declined(Enum):
    """A request has to take the longer way; nothing has changed."""

    UNCOUNTED = auto()
    COUNTED = auto()  # by the quotas


class Operation(NamedTuple):
    """What a gate does with the bodies behind one head, for clients that have the `scope`.

    `answer` takes a body, who has sent it, and whether the reply may come `Later`.  It returns None where the request has
    to take the longer way, and nothing has changed; it raises what the sender is told.
    """

    scope: Scope
    answer: Callable[[bytes, Access, Waiting], Reply | Later[Reply] | None]


# Takes a body, its sender's address, and whether the response may come `Later`.
Answering: TypeAlias = "Callable[[bytes, str | None, Waiting], Written | Later[Written] | Declined]"


class Quick(Protocol):
    """An ASGI application that can answer some requests without being called."""

    def prepared(self, scope: AsgiScope) -> Answering | None:
        """What answers requests with this method, URL and headers, whoever sends them; None where that takes a call."""


class PreparedHead:
    """One head, with what its gate does."""

    def __init__(
        self,
        request: HttpRequest,
        operation: Operation,
        scope: Scope | None,
        authority: Authority,
        quotas: Quotas,
    ) -> None:
        """`scope` is what its path needs.  Raises Unauthorized where the token is not written as one."""
        self._request = request
        self._token = request.token() or ""
        self._needed = frozenset({operation.scope, scope or operation.scope})
        self._answer = operation.answer
        self._is_query = operation.scope is Scope.QUERY
        self._authority = authority
        self._quotas = quotas

    def answer(
        self, body: bytes, address: str | None, waiting: Waiting
    ) -> Written | Later[Written] | Declined:
        """See `Answering`."""
        # An authority that has to look closer at a token, or at there being none, may take its time
        access = self._authority.known(self._token)
        if access is None or not self._needed <= access.scopes:
            return Declined.UNCOUNTED
        try:
            if access.client or self._quotas.limits_addresses:
                reply = self._within_quotas(body, access, address, waiting)
            else:
                reply = self._answer(body, access, waiting)
        except Exception as error:  # noqa: BLE001 - it is told, and logged
            reply = reply_to(error, self._request, access.client or address)
        if reply is None:
            return Declined.COUNTED
        if isinstance(reply, Later):
            return Later(reply.done, partial(self._finished, reply, access.client or address))
        return written(self._request, reply)

    def _within_quotas(
        self, body: bytes, access: Access, address: str | None, waiting: Waiting
    ) -> Reply | Later[Reply] | None:
        quotas, client = self._quotas, access.client
        is_declined = False
        try:
            quotas.request("", address)
            quotas.request(client, None)
            if self._is_query:
                with quotas.holding("queries", client, address):
                    reply = self._answer(body, access, waiting)
            else:
                reply = self._answer(body, access, waiting)
            is_declined = reply is None
            return reply
        finally:
            if not is_declined:  # the longer way counts its bytes
                quotas.received(client, address, len(body))

    def _finished(self, later: Later[Reply], sender: str | None) -> Written:
        try:
            reply = later.result()
        except Exception as error:  # noqa: BLE001 - it is told, and logged
            reply = reply_to(error, self._request, sender)
        return written(self._request, reply)
