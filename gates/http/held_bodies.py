"""The limit on the total size of all request bodies in memory (limits.bodies_bytes)."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field

from triplewire.broker.errors import TooManyRequests


@dataclass(slots=True)
class Bodies:
    """The memory budget that the bodies of all unfinished requests share.

    Attributes:
        max_bytes: Maximum total size of the bodies.
        reserved_bytes: Current total size of the bodies.
        decoding_lock: Held while a body is decompressed or decoded in chunks. Other requests are served between
            the chunks of one body, but the chunks of many bodies would add up to a long delay.
    """

    most: int
    size: int = 0
    turn: asyncio.Lock = field(default_factory=asyncio.Lock)

    def hold(self, size: int) -> None:
        """Reserve `size` more bytes. The reservation always succeeds if no bytes are reserved yet.

        Raises:
            TooManyRequests: The total would exceed `max_bytes`.
        """
        if self.size and self.size + size > self.most:
            raise TooManyRequests(
                f"the bodies of all requests together are over {self.most} bytes (limits.bodies_bytes)"
            )
        self.size += size
