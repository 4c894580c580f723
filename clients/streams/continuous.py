"""Publishing without waiting for each answer: one POST in chunks, which is ended and answered now and then.

`AsyncContinuousPublisher` works on an event loop; `ContinuousPublisher` is the same, on a thread of its own.

Items are gathered for `buffering_s`, then sent as one chunk.  The server says that it has taken them at the end of the
POST, which is after `post_items`, `post_bytes` or `post_s`, or when `flush` asks for it.  Until then they are kept
here; where the answer does not come, all of the POST is sent again under the same ids, of which the server passes
over those that it has.  So nothing is lost, and nothing comes twice while the ids are in the server's history.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from contextlib import suppress

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.wire.items import Item, encode_item
from triplewire.clients.protocol.authorization import Authorization, source_of
from triplewire.clients.protocol.closing import AsyncClosing, Closing
from triplewire.clients.protocol.flows import BUSY, Reply, refused, wait_s
from triplewire.clients.protocol.loop_thread import LoopThread
from triplewire.clients.settings import create_backoff

from .addresses import published_url
from .chunked_post import Answered, ChunkedPost
from .settings import StreamSettings

# One for all publishers of the process.
_LOOP = LoopThread()
_STREAM = "application/ztreamy-stream"


class SendBuffer:
    """What a continuous publisher still owes: items as bytes, in the order in which they were published.  No I/O.

    They wait, go into a POST, and are forgotten when it has been answered; numbers count all items since the beginning.
    """

    def __init__(self, settings: StreamSettings) -> None:
        self._most_waiting = settings.waiting_items
        self._most_items = settings.post_items
        self._most_bytes = settings.post_bytes
        self._waiting: deque[bytes] = deque()
        self._posted: list[bytes] = []
        self._posted_bytes = 0
        self.published = 0
        self.taken = 0
        self.wanted = 0  # up to which item somebody waits for an answer

    @property
    def is_crowded(self) -> bool:
        """Whether no more can wait."""
        return len(self._waiting) >= self._most_waiting

    @property
    def is_idle(self) -> bool:
        """Whether nothing is owed."""
        return self.published == self.taken

    @property
    def is_hungry(self) -> bool:
        """Whether nothing waits for a POST."""
        return not self._waiting

    @property
    def is_full(self) -> bool:
        """Whether the POST has to end, and be answered, before there can be more."""
        return len(self._posted) >= self._most_items or self._posted_bytes >= self._most_bytes

    @property
    def is_asked(self) -> bool:
        """Whether somebody waits for the answer to the POST, and all that this is about is in it."""
        return self.taken < self.wanted <= self.taken + len(self._posted)

    def put(self, wire: bytes) -> None:
        """One more that waits."""
        self._waiting.append(wire)
        self.published += 1

    def take(self) -> bytes:
        """What waits goes into the POST, as far as there is room: the bytes to be sent."""
        begin = len(self._posted)
        while self._waiting and not self.is_full:
            wire = self._waiting.popleft()
            self._posted.append(wire)
            self._posted_bytes += len(wire)
        return b"".join(self._posted[begin:])

    def again(self) -> bytes:
        """All of the POST, to be sent once more."""
        return b"".join(self._posted)

    def answered(self) -> None:
        """The POST has been taken."""
        self.taken += len(self._posted)
        self._posted.clear()
        self._posted_bytes = 0


class AsyncContinuousPublisher(AsyncClosing):
    """Sends items to one stream in the background.

    What can't be sent now is tried again, with growing waits and without an end, while at most `waiting_items` wait.
    An error of ours (4xx) ends it: every later call raises it.
    """

    def __init__(
        self, url: str, *, settings: StreamSettings | None = None, authorization: Authorization | None = None
    ) -> None:
        self._settings = settings or StreamSettings()
        self._url = published_url(url, "publish-cont")
        self._source = source_of(authorization)
        self._backoff = create_backoff(self._settings)
        self._outgoing = SendBuffer(self._settings)
        self._work = asyncio.Event()  # for the sender: there is more to send, or somebody wants an answer
        # For the others: less waits, more has been taken, or it has ended
        self._progress = asyncio.Condition()
        self._task: asyncio.Task[None] | None = None
        self._error: Exception | None = None  # what ended it
        self._lost: ConnectionLost | None = None  # why the last attempt failed
        self._refused_token: str | None = None

    @property
    def unanswered(self) -> int:
        """How many items were published and not yet taken, as far as is known here."""
        return self._outgoing.published - self._outgoing.taken

    async def publish(self, *items: Item) -> None:
        """Have them sent in their order; waits while too many wait already.

        Raises:
            BrokerRefused: the server took no items of ours; what was published and not flushed may be lost.
        """
        if self._task is None:
            self._task = asyncio.ensure_future(self._run())
        for item in items:
            if self._outgoing.is_crowded:
                await self._until(lambda: not self._outgoing.is_crowded)
            self._raise()
            self._outgoing.put(encode_item(item))
            self._work.set()

    async def flush(self, timeout_s: float | None = None) -> None:
        """Return when all that was published so far has been taken.

        Raises:
            BrokerRefused: as `publish`.
            ConnectionLost: it was not taken in time.  It is still tried.
        """
        wanted = self._outgoing.wanted = self._outgoing.published
        self._work.set()
        try:
            async with asyncio.timeout(timeout_s):
                await self._until(lambda: self._outgoing.taken >= wanted)
        except TimeoutError as error:
            why = f": {self._lost}" if self._lost is not None else ""
            raise ConnectionLost(f"{self.unanswered} items were not taken in time{why}") from error
        self._raise()

    async def close(self, timeout_s: float | None = None) -> None:
        """Flush, and end; what was not taken in `timeout_s`, or the settings' own, is given up.

        Raises:
            BrokerRefused: as `publish`.
            ConnectionLost: it was not taken in time.
        """
        try:
            await self.flush(self._settings.timeout_s if timeout_s is None else timeout_s)
        finally:
            if self._task is not None:
                self._task.cancel()
                await asyncio.wait([self._task])

    async def _until(self, reached: Callable[[], bool]) -> None:
        async with self._progress:
            await self._progress.wait_for(lambda: reached() or self._error is not None)

    async def _tell(self) -> None:
        async with self._progress:
            self._progress.notify_all()

    def _raise(self) -> None:
        if self._error is not None:
            raise self._error

    async def _run(self) -> None:
        try:
            while True:
                while self._outgoing.is_idle:
                    await self._work.wait()
                    self._work.clear()
                await self._attempt()
        except Exception as error:  # noqa: BLE001 - whoever waits is told, whatever it was
            self._error = error
            await self._tell()

    async def _attempt(self) -> None:
        """One POST with what has no answer yet, and what comes meanwhile."""
        try:
            reply = await self._post()
        except ConnectionLost as error:
            self._lost = error
            await asyncio.sleep(self._backoff.next_s())
            return
        if reply is None:
            return
        if 200 <= reply.status < 300:
            self._outgoing.answered()
            self._backoff.reset()
            self._refused_token = self._lost = None
            await self._tell()
            return
        self._lost = ConnectionLost(str(refused(reply)))
        asked_s = wait_s(reply, 0, self._settings) if "retry-after" in reply.headers else 0.0
        await asyncio.sleep(asked_s + self._backoff.next_s())

    async def _post(self) -> Reply | None:
        """The answer, None where it should be tried at once with another token.

        Raises:
            BrokerRefused: it will not be better next time.
            ConnectionLost: it may.
        """
        refused_token = self._refused_token
        token = self._source.known(refused_token) or await self._source.token_async(refused_token)
        headers = {"Content-Type": _STREAM, "Accept": "application/json, */*;q=0.1"}
        if token.text is not None:
            headers["Authorization"] = f"Bearer {token.text}"
        post = await ChunkedPost.open(self._url, headers, self._settings)
        try:
            with suppress(Answered):
                await self._send_all(post)
            reply = await post.finish(self._settings.timeout_s)
        finally:
            await post.close()
        if reply.status == 401 and token.text is not None and refused_token is None:
            self._refused_token = token.text
            return None
        if reply.status < 200 or (300 <= reply.status < 500 and reply.status not in BUSY):
            raise refused(reply)
        return reply

    async def _send_all(self, post: ChunkedPost) -> None:
        """What an attempt before had, and then what comes, until the POST has to be answered."""
        loop = asyncio.get_running_loop()
        ends_at = loop.time() + self._settings.post_s
        data = self._outgoing.again() + self._outgoing.take()
        while True:
            if data:
                await post.send(data)
                await self._tell()
            if self._outgoing.is_full or self._outgoing.is_asked:
                return
            try:
                async with asyncio.timeout_at(ends_at):
                    await self._gather()
            except TimeoutError:
                return
            data = self._outgoing.take()

    async def _gather(self) -> None:
        """Wait for items, and a little longer for others, unless somebody waits for them to be taken."""
        self._work.clear()
        while self._outgoing.is_hungry and not self._outgoing.is_asked:
            await self._work.wait()
            self._work.clear()
        if self._outgoing.wanted <= self._outgoing.taken:
            await asyncio.sleep(self._settings.buffering_s)


class ContinuousPublisher(Closing):
    """`AsyncContinuousPublisher` for blocking code; threads may share it."""

    def __init__(
        self, url: str, *, settings: StreamSettings | None = None, authorization: Authorization | None = None
    ) -> None:
        self._publisher = AsyncContinuousPublisher(url, settings=settings, authorization=authorization)

    @property
    def unanswered(self) -> int:
        """As `AsyncContinuousPublisher.unanswered`."""
        return self._publisher.unanswered

    def publish(self, *items: Item) -> None:
        """As `AsyncContinuousPublisher.publish`."""
        _LOOP.run(self._publisher.publish(*items))

    def flush(self, timeout_s: float | None = None) -> None:
        """As `AsyncContinuousPublisher.flush`."""
        _LOOP.run(self._publisher.flush(timeout_s))

    def close(self, timeout_s: float | None = None) -> None:
        """As `AsyncContinuousPublisher.close`."""
        _LOOP.run(self._publisher.close(timeout_s))
