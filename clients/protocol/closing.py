"""Base classes that turn a client with a `close` method into a context manager.

They are not ABCs, because that metaclass could conflict with those of a user's other base classes.
"""

from __future__ import annotations

from typing import Self


class Closing:
    """A mixin that calls `close` at the end of a `with` block."""

    def close(self) -> None:
        """Close the connections."""
        raise NotImplementedError

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncClosing:
    """A mixin that awaits `close` at the end of an `async with` block."""

    async def close(self) -> None:
        """Close the connections."""
        raise NotImplementedError

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
