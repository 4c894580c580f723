"""Updates for a dataset that several brokers share: carried out here, or by the one that writes.

Where that one is lost on the way, or there is none, an update is sent again.  It has a key, so it is carried out once.
"""

from __future__ import annotations

import asyncio
import hashlib
import secrets
import time
from dataclasses import replace
from typing import TYPE_CHECKING

import httpx

from triplewire.broker.errors import (
    BrokerError,
    EndpointError,
    NotTheWriter,
    OutcomeUnknown,
    Overloaded,
    ShuttingDown,
)
from triplewire.broker.model import Update

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from triplewire.broker.dataset.outgoing import Outgoing
    from triplewire.broker.engine.scheduler import Scheduler
    from triplewire.broker.model import Request, Updated

    from .election import Election
    from .forwarder import Forwarder

_AGAIN_S = 0.1
# What the writer answers when it has not done it
_NOT_DONE = frozenset({"not_the_writer", "shutting_down"})


class SharedWrites:
    """See `gates.sparql.update.Writes`."""

    def __init__(
        self,
        scheduler: Scheduler,
        outgoing: Outgoing,
        forwarder: Forwarder,
        timeout_s: float,
        caught_up: Callable[[float], Awaitable[None]],
    ) -> None:
        """`caught_up` waits until what the writer has carried out is here, too."""
        self.election: Election | None = None
        self._scheduler = scheduler
        self._outgoing = outgoing
        self._forwarder = forwarder
        self._timeout_s = timeout_s
        self._caught_up = caught_up
        self._lanes: list[_Lane] = []

    async def submit(self, request: Request, *, bulk: bool = False) -> Updated | None:
        """Have a write carried out by the broker that writes; while there is none, that is waited for.

        Raises:
            Overloaded: none has answered within follow.timeout_s.
            BrokerError: what the writer says.
        """
        if not isinstance(request, Update):
            return await self._carried_out(request, bulk=bulk)
        if request.key:
            return await self._carried_out(replace(request, key=shared_key(request.key)), bulk=bulk)
        lane = self._lanes.pop() if self._lanes else _Lane()
        try:
            return await self._carried_out(replace(request, key=lane.next()), bulk=bulk)
        finally:
            self._lanes.append(lane)

    async def _carried_out(self, request: Request, *, bulk: bool) -> Updated | None:
        until, is_first = time.monotonic() + self._timeout_s, True
        while True:
            try:
                updated = await self._tried(request, bulk=bulk)
            except ShuttingDown:
                raise
            except (Overloaded, EndpointError) as error:
                if not may_be_sent_again(request, error):
                    raise
                if time.monotonic() > until:
                    raise NotTheWriter(f"no broker writes at this moment: {error.description}") from error
            else:
                if not is_first and not self._outgoing.is_open:  # it may have been done the first time
                    await self._caught_up(self._timeout_s)
                return updated
            is_first = False
            await asyncio.sleep(_AGAIN_S)

    async def _tried(self, request: Request, *, bulk: bool) -> Updated | None:
        if self._outgoing.is_open:
            return await self._scheduler.submit(request, bulk=bulk)
        election = self.election
        if election is None or election.is_won or not election.writer:
            raise NotTheWriter("one is being elected")
        self._forwarder.lead(election.writer, shared=True)
        sent = asyncio.create_task(self._forwarder.submit(request, bulk=bulk))
        changed = asyncio.create_task(election.changed.wait())
        try:
            await asyncio.wait({sent, changed}, return_when=asyncio.FIRST_COMPLETED)
            if sent.done():
                return sent.result()
        finally:
            sent.cancel()
            changed.cancel()
        raise OutcomeUnknown("another broker writes since it was sent")

    async def close(self) -> None:
        """Let go of the connections."""
        await self._forwarder.close()


class _Lane:
    """Keys for updates that come one after another."""

    def __init__(self) -> None:
        self._name = secrets.token_hex(8)
        self._number = 0

    def next(self) -> str:
        self._number += 1
        return f"{self._name}:{self._number}"


def shared_key(key: str) -> str:
    """A key that is the same whichever broker it came to: that of a client and its own name in one."""
    if " " not in key:
        return key
    name, _, number = key.rpartition(":")
    return f"{hashlib.blake2b(name.encode(), digest_size=16).hexdigest()}:{number}"


def may_be_sent_again(request: Request, error: BrokerError) -> bool:
    """Whether that can't carry it out twice; only updates have keys."""
    if error.code in _NOT_DONE or isinstance(error.__cause__, httpx.ConnectError | httpx.ConnectTimeout):
        return True
    return isinstance(request, Update) and (
        error.code == "outcome_unknown" or isinstance(error, EndpointError)
    )
