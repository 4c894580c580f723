"""A TCP proxy on this machine that delays, splits and cuts its connections at random."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from random import Random


class CuttingProxy:
    """A proxy for the port that `choose_port` returns for the first bytes of each connection.

    Attributes:
        should_cut: Decides for each chunk, in either direction, whether the connection ends in the middle of it.
        is_flowing: An event that holds up all traffic while it is clear.
    """

    def __init__(self, choose_port, seed=0, *, max_delay_s=0.0, cut_probability=0.0):
        self._choose_port = choose_port
        self._rng = Random(seed)
        self._max_delay_s = max_delay_s
        self._connections = set()
        self.should_cut = lambda _: self._rng.random() < cut_probability
        self.cut_count = 0
        self.is_flowing = asyncio.Event()
        self.is_flowing.set()

    async def __aenter__(self):
        self._server = await asyncio.start_server(self._accept, "127.0.0.1", 0)
        self.url = f"http://127.0.0.1:{self._server.sockets[0].getsockname()[1]}"
        return self

    async def __aexit__(self, *_):
        self._server.close()
        for task in self._connections:
            task.cancel()
        await asyncio.gather(*self._connections, return_exceptions=True)

    def _accept(self, reader, writer):
        task = asyncio.create_task(self._serve(reader, writer))
        task.add_done_callback(lambda _: writer.transport.abort())
        self._connections.add(task)

    async def _serve(self, client_reader, client_writer):
        with suppress(OSError):
            first_bytes = await client_reader.read(65536)
            reader, writer = await asyncio.open_connection("127.0.0.1", self._choose_port(first_bytes))
            try:
                await asyncio.gather(
                    self._forward(client_reader, writer, first_bytes), self._forward(reader, client_writer)
                )
            finally:
                writer.transport.abort()

    async def _forward(self, reader, writer, data=b""):
        with suppress(OSError):
            while (data := data or await reader.read(65536)) and not writer.is_closing():
                await self.is_flowing.wait()
                middle = self._rng.randrange(len(data))
                writer.write(data[:middle])
                await asyncio.sleep(self._rng.uniform(0, self._max_delay_s))
                if self.should_cut(data):
                    self.cut_count += 1
                    break
                writer.write(data[middle:])
                data = b""
        writer.close()
