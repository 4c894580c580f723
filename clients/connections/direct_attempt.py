"""The state of an update that a blocking caller sends on its own thread (`direct_sender.py`)."""

from __future__ import annotations

import asyncio
import time
from dataclasses import dataclass, field

from triplewire.clients.protocol.direct.interrupter import RequestInterrupter
from triplewire.clients.protocol.flows import HttpReply, UpdateReceipt


@dataclass(slots=True)
class DirectAttempt:
    """The state that the caller and the sender share.

    Attributes:
        number: The update's sequence number in the outbox.
        url: The update's URL.
        is_cancelled: Whether the sender has given up the caller's request, so that it must not leave any more.
        response: After the adoption, how the caller's request has ended.
        result: After the adoption, the final outcome of the update.
    """

    number: int = 0
    url: str = ""
    started_at: float = field(default_factory=time.monotonic)
    interrupter: RequestInterrupter = field(default_factory=RequestInterrupter)
    is_cancelled: bool = False
    response: asyncio.Future[HttpReply | Exception] | None = None
    result: asyncio.Future[UpdateReceipt] | None = None

    def cancel(self) -> None:
        """End the caller's request, or keep it from leaving."""
        # The caller's thread attaches its socket before it reads the flag, so one of the two always takes effect.
        self.is_cancelled = True
        self.interrupter.interrupt()

    def set_response(self, response: HttpReply | Exception) -> None:
        """Give the sender the end of an adopted request, unless it has stopped waiting. Call this on the event loop."""
        if self.response is not None and not self.response.done():
            self.response.set_result(response)

    async def wait_for_response(self) -> HttpReply:
        """Return the response to an adopted request, or raise its error."""
        assert self.response is not None
        try:
            response = await self.response
        except asyncio.CancelledError:
            self.cancel()
            raise
        if isinstance(response, Exception):
            raise response
        return response
