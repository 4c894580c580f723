"""Misbehaving raw clients of the stream `events`, in a separate process: `stream_storm.py HOST PORT SEED`.

The clients start after a line on standard input. When standard input ends, their counts are printed as JSON.

- CHURNERS consumers connect, stay for a random time, and leave by close or reset, some before the response.
- STUCK consumers never read. They reconnect now and then, because a connection dies with its worker.
- A publisher disconnects in the middle of an event: the only event of a POST, the second event of a POST, or the
  second event of a continuous POST.
"""

from __future__ import annotations

import asyncio
import json
import random
import socket
import struct
import sys
from collections import Counter
from typing import cast

import uvloop

CHURNERS, STAY_S = 1000, 4.0
STUCK, STUCK_S = 100, 20.0
CUT_EVERY_S = 0.25
ACCESS_PATHS = [
    "stream",
    "compressed",
    "priority",
    "long-polling",
    "stream?past-events-limit=20",
    "compressed?last-seen=x",
]


class DiscardingProtocol(asyncio.Protocol):
    """Protocol that discards all data, so that the kernel's buffers never fill."""

    def __init__(self) -> None:
        self.ended = asyncio.get_running_loop().create_future()

    def connection_lost(self, error: Exception | None) -> None:
        if not self.ended.done():
            self.ended.set_result(None)


class Storm:
    """All misbehaving clients, and the counts of their actions."""

    def __init__(self, host: str, port: int, seed: int) -> None:
        self.done: Counter[str] = Counter()
        self._address = host, port
        self._rng = random.Random(seed)
        self._cuts = 0

    async def run(self, stop: asyncio.Event) -> None:
        """Run the clients until `stop` is set."""
        tasks = [asyncio.create_task(self._churn()) for _ in range(CHURNERS)]
        tasks += [asyncio.create_task(self._stall()) for _ in range(STUCK)]
        tasks.append(asyncio.create_task(self._abort_publishes()))
        await stop.wait()
        for task in tasks:
            task.cancel()
        for result in await asyncio.gather(*tasks, return_exceptions=True):
            if isinstance(result, Exception):
                raise result

    async def _churn(self) -> None:
        await asyncio.sleep(self._rng.uniform(0, STAY_S))
        while True:
            transport: asyncio.Transport | None = None
            try:
                transport, protocol = await asyncio.get_running_loop().create_connection(
                    DiscardingProtocol, *self._address
                )
                await self._stay(transport, protocol)
            except OSError:
                self.done["refused"] += 1
                await asyncio.sleep(self._rng.uniform(0, 1))
            finally:
                if transport is not None:
                    transport.abort()

    async def _stay(self, transport: asyncio.Transport, protocol: DiscardingProtocol) -> None:
        path = self._rng.choice(ACCESS_PATHS)
        transport.write(f"GET /events/{path} HTTP/1.1\r\nHost: here\r\n\r\n".encode())
        stay_s = 0.0 if self._rng.random() < 0.1 else self._rng.expovariate(1 / STAY_S)
        done, _ = await asyncio.wait([protocol.ended], timeout=stay_s)
        self.done["thrown out" if done else "left"] += 1
        if self._rng.random() < 0.5:
            reset(transport)

    async def _stall(self) -> None:
        while True:
            stuck = socket.socket()
            stuck.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            stuck.setblocking(False)
            try:
                loop = asyncio.get_running_loop()
                await loop.sock_connect(stuck, self._address)
                path = self._rng.choice(ACCESS_PATHS[:3])
                await loop.sock_sendall(stuck, f"GET /events/{path} HTTP/1.1\r\nHost: here\r\n\r\n".encode())
                self.done["stuck"] += 1
                await asyncio.sleep(self._rng.uniform(0.5, 1.5) * STUCK_S)
            except OSError:
                await asyncio.sleep(self._rng.uniform(0, 1))
            finally:
                stuck.close()

    async def _abort_publishes(self) -> None:
        while True:
            await asyncio.sleep(CUT_EVERY_S)
            self._cuts += 1
            whole, half = item(f"whole-{self._cuts}"), item(f"half-{self._cuts}")
            half = half[: self._rng.randrange(1, len(half))]
            posts = {
                "publish": b"Content-Length: 100000\r\n\r\n" + half,
                "publish-cont": b"Transfer-Encoding: chunked\r\n\r\n" + chunk(whole) + chunk(half),
                "publish ": b"Content-Length: 100000\r\n\r\n" + item(f"half-a{self._cuts}") + half,
            }
            path, post = self._rng.choice([*posts.items()])
            head = f"POST /events/{path.strip()} HTTP/1.1\r\nHost: here\r\nContent-Type: application/ztreamy-"
            head += "stream\r\n" if "cont" in path else "event\r\n"
            try:
                transport, _ = await asyncio.get_running_loop().create_connection(DiscardingProtocol, *self._address)
            except OSError:
                continue
            transport.write(head.encode() + post)
            await asyncio.sleep(0.05)
            if self._rng.random() < 0.5:
                reset(transport)
            transport.abort()
            self.done["cut"] += 1


def item(event_id: str) -> bytes:
    """Encode an event in Ztreamy's wire format."""
    head = f"Event-Id: {event_id}\r\nSource-Id: storm\r\nSyntax: text/plain\r\nBody-Length: 200\r\n\r\n"
    return head.encode() + b"x" * 200


def chunk(data: bytes) -> bytes:
    """Encode data as an HTTP chunk."""
    return b"%x\r\n%b\r\n" % (len(data), data)


def reset(transport: asyncio.Transport) -> None:
    """Make the connection close with RST, as after a crash."""
    sock = cast("socket.socket", transport.get_extra_info("socket"))
    if sock is not None and not transport.is_closing():
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


async def main(host: str, port: int, seed: int) -> None:
    """Run the clients until standard input ends."""
    await asyncio.to_thread(sys.stdin.readline)
    stop = asyncio.Event()
    storm = Storm(host, port, seed)
    running = asyncio.create_task(storm.run(stop))
    await asyncio.to_thread(sys.stdin.read)
    stop.set()
    await running
    print(json.dumps(storm.done), flush=True)


if __name__ == "__main__":
    uvloop.run(main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3])))
