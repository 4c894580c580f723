"""Well-behaved stream consumers in a separate process: `stream_followers.py URL COUNT LAST_SEEN`.

The consumers use the plain, compressed and priority paths in turn, and resume after a lost connection. Standard input
gives the ID of the last event. Once all consumers have that event, or after a minute, a summary is printed as JSON.
"""

from __future__ import annotations

import asyncio
import json
import sys
from contextlib import suppress

from triplewire.broker.errors import ConnectionLost
from triplewire.clients.streams import AsyncStreamConsumer
from triplewire.clients.streams.settings import StreamSettings

PATHS = ["stream", "compressed", "priority"]
SETTINGS = StreamSettings(backoff_longest_s=2.0)
TIMEOUT_S = 60.0


class RecordingConsumer:
    """Consumer that records event IDs, gaps and reconnections."""

    def __init__(self, url: str, number: int, last_seen: str) -> None:
        path = PATHS[number % len(PATHS)]
        self.ids: list[str] = []
        self.gaps = 0
        self.reconnects = 0
        self._consumer = AsyncStreamConsumer(
            f"{url}/{path}",
            settings=SETTINGS,
            last_seen=last_seen,
            compressed=path == "compressed",
            on_gap=self._on_gap,
            on_reconnect=self._on_reconnect,
        )
        self._task = asyncio.create_task(self._consume())

    def _on_gap(self, _: object) -> None:
        self.gaps += 1

    def _on_reconnect(self) -> None:
        self.reconnects += 1

    async def _consume(self) -> None:
        async for item in self._consumer:
            self.ids.append(item.event_id)

    async def close(self) -> None:
        """Close the consumer, and raise its error if it failed earlier."""
        if self._task.done():
            self._task.result()
        self._task.cancel()
        with suppress(asyncio.CancelledError, ConnectionLost):
            await self._task
        await self._consumer.close()


def summarize(followers: list[RecordingConsumer]) -> dict[str, object]:
    """Return the first consumer's event IDs, the consumers that differ from it, and the totals."""
    first = followers[0].ids
    return {
        "ids": first,
        "others": [n for n, follower in enumerate(followers) if follower.ids != first],
        "twice": sum(len(follower.ids) - len(set(follower.ids)) for follower in followers),
        "gaps": sum(follower.gaps for follower in followers),
        "reconnects": sum(follower.reconnects for follower in followers),
    }


async def main(url: str, count: int, last_seen: str) -> None:
    """Consume until every consumer has the last event."""
    followers = [RecordingConsumer(url, number, last_seen) for number in range(count)]
    last = (await asyncio.to_thread(sys.stdin.readline)).strip()
    with suppress(TimeoutError):
        async with asyncio.timeout(TIMEOUT_S):
            while not all(follower.ids and follower.ids[-1] == last for follower in followers):
                await asyncio.sleep(0.05)
    print(json.dumps(summarize(followers)), flush=True)
    for follower in followers:
        await follower.close()


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], int(sys.argv[2]), sys.argv[3]))
