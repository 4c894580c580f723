"""The limit on the total size of all request bodies in memory (limits.bodies_bytes)."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field

from triplewire.broker.errors import TooManyRequests


@dataclass(slots=True)
class RequestBodyMemoryBudget:
    """The memory budget that the bodies of all unfinished requests share.

    Attributes:
        max_bytes: Maximum total size of the bodies.
        reserved_bytes: Current total size of the bodies.
        body_decoding_lock: Held while a body is decompressed or decoded in chunks. Other requests are served between
            the chunks of one body, but the chunks of many bodies would add up to a long delay.
    """

    max_bytes: int
    reserved_bytes: int = 0
    body_decoding_lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    def reserve(self, size: int) -> None:
        """Count `size` more bytes of a request body against the budget. Any size is allowed if the budget is unused.

        Raises:
            TooManyRequests: The total would exceed `max_bytes`.
        """
        if self.reserved_bytes and self.reserved_bytes + size > self.max_bytes:
            raise TooManyRequests(
                f"the bodies of all requests together are over {self.max_bytes} bytes (limits.bodies_bytes)"
            )
        self.reserved_bytes += size
