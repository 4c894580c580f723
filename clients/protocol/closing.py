"""How clients end: base classes that give one with a `close` method its `with` or `async with`, and work that ends first.

The classes are no ABCs: their metaclass would clash with those of users' other base classes.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Self, TypeVar

if TYPE_CHECKING:
    from collections.abc import Awaitable


T = TypeVar("T")


class Closing:
    """Closed at the end of a `with`."""

    def close(self) -> None:
        """Close the connections."""
        raise NotImplementedError

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncClosing:
    """Closed at the end of an `async with`."""

    async def close(self) -> None:
        """Close the connections."""
        raise NotImplementedError

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


async def finished(work: Awaitable[T], within_s: float | None = None) -> T:
    """What comes of `work`.  Where we are cancelled meanwhile, it may end first, for as long as `within_s`."""
    task = asyncio.ensure_future(work)
    try:
        return await asyncio.shield(task)
    except asyncio.CancelledError:
        await asyncio.wait({task}, timeout=within_s)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        raise
