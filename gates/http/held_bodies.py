"""The bound on the bodies of all requests together (limits.bodies_bytes)."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field

from triplewire.broker.errors import TooManyRequests


@dataclass(slots=True)
class Bodies:
    """The bodies of all requests that are not answered yet: each is within its limit, and many of them would be a lot.

    What has to be inflated or decoded piece by piece, waits for its `turn`: between the pieces of one body others have
    theirs, and those of many would add up.
    """

    most: int
    size: int = 0
    turn: asyncio.Lock = field(default_factory=asyncio.Lock)

    def hold(self, size: int) -> None:
        """So much more; a body that is alone is let through whatever its size.

        Raises:
            TooManyRequests: all together would be over `most`.
        """
        if self.size and self.size + size > self.most:
            raise TooManyRequests(
                f"the bodies of all requests together are over {self.most} bytes (limits.bodies_bytes)"
            )
        self.size += size
