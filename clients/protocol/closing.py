"""How clients end: base classes that give one with a `close` method its `with` or `async with`.

The classes are no ABCs: their metaclass would clash with those of users' other base classes.
"""

from __future__ import annotations

from typing import Self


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
