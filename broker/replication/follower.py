"""A broker that has its dataset from another: a snapshot first, then each change as it was made there.

It waits for a leader that is not there yet, as after both machines have lost power.  What else can go wrong, and what
comes of it: a lost or silent connection is made anew, from the record after the last one that was carried out.  Where the leader does not keep that record any more, or has given its number to another change,
a new snapshot is fetched, and the difference to what is here is carried out as one change: subscribers hear of it like
of any other.  Meanwhile queries are answered from what there is.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import tempfile
import time
from collections import deque
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import IO, Any

import httpx
import pyoxigraph

from triplewire.broker.config import FollowConfig, PathsConfig
from triplewire.broker.dataset.copying import bring_forward, difference
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import BrokerError, BrokerRefused, ClientError, StoreError
from triplewire.broker.journal.feed import Beat, FeedParser, SnapshotHead, load_snapshot, record_of
from triplewire.broker.journal.quad_lines import WRITER
from triplewire.broker.journal.record import Frame
from triplewire.broker.model import Replay, Updated
from triplewire.broker.runtime.backoff import Backoff
from triplewire.gates.journal_feed import EPOCH, WRITER_FIELD

from .forwarder import Arrivals
from .leader import leader_auth, leader_client

log = logging.getLogger("triplewire.broker.replication")

MAX_RETRY_DELAY_S = 5.0
_SPOOL_BYTES = 16 * 1024 * 1024
_GONE = 410
_TIMEOUT = 408
_SILENT_S = 3.0  # beats come more often


@dataclass(slots=True)
class Following:
    """How it goes; times are of the leader's clock, in ms since 1970."""

    connected: bool = False
    sequence: int = 0
    time_ms: int = 0
    leader_sequence: int = 0
    leader_time_ms: int = 0
    heard_at: float = 0.0
    snapshots: int = 0
    connections: int = 0

    @property
    def lag_s(self) -> float:
        """How far behind: 0 where all that the leader told of is here, and it told of something just now."""
        silent = time.monotonic() - self.heard_at
        behind = self.leader_time_ms - self.time_ms if self.sequence < self.leader_sequence else 0
        return max(0.0, behind / 1000) + (silent if silent > _SILENT_S or not self.connected else 0.0)

    def told(self, leader: str) -> dict[str, Any]:
        """The same for operators."""
        return {
            "leader": leader,
            "connected": self.connected,
            "sequence": self.sequence,
            "leader_sequence": self.leader_sequence,
            "lag_s": round(self.lag_s, 3),
            "snapshots": self.snapshots,
            "connections": self.connections,
        }


@dataclass(slots=True)
class _Fetched:
    """A dataset of the leader's; `quads` is their number."""

    store: pyoxigraph.Store
    quads: int
    sequence: int
    epoch: str


class LeaderGone(Exception):
    """The connection ended, or never was; it is made anew."""


class LeaderRefuses(LeaderGone):
    """It answers, and will not be followed: asking again is of no use before somebody has changed something."""


class OutOfReach(Exception):
    """The leader does not have what follows on what is here."""


class Follower:
    """Carries out the leader's changes through the scheduler; made on the event loop."""

    def __init__(self, config: FollowConfig, paths: PathsConfig, dataset: Dataset) -> None:
        self.state = Following()
        self.trouble = ""  # why it did not follow the last time
        self._config = config
        self._journal = f"{config.url.rstrip('/')}{paths.journal}"
        self._dataset = dataset
        self._epoch = ""
        self.auth = leader_auth(config, paths)
        self._http = leader_client(config, httpx.Timeout(config.timeout_s, read=config.silence_s), self.auth)
        self.arrivals = Arrivals()

    async def begin(self) -> None:
        """Fill the dataset with a snapshot, as soon as the leader has one; before anybody has asked.

        Raises:
            StoreError: the leader has nothing to follow, or not for this broker.
        """
        backoff = Backoff(max_s=MAX_RETRY_DELAY_S)
        while True:
            try:
                found = await self._fetch()
                break
            except LeaderRefuses as error:
                raise StoreError(f"{self._journal} can't be followed: {error}") from error
            except (LeaderGone, OutOfReach) as error:
                self._failed(f"waiting for it: {error}")
            await asyncio.sleep(backoff.next_s())
        self._dataset.adopt(found.store, found.quads, found.sequence)
        self._at(found)
        log.info("= %s: begun with %d quads, record %d", self._config.url, found.quads, found.sequence)

    async def run(self, scheduler: Scheduler) -> None:
        """Follow until cancelled."""
        backoff = Backoff(max_s=MAX_RETRY_DELAY_S)
        while True:
            heard = self.state.heard_at
            try:
                await self._follow(scheduler)
                continue
            except (LeaderGone, OutOfReach, BrokerError, OSError) as error:
                self._failed(str(error))
            except Exception as error:  # an error of ours must not end it without a word
                self.trouble = repr(error)
                log.exception("! %s can't be followed", self._config.url)
            finally:
                self.state.connected = False
            if self.state.heard_at != heard:
                backoff.reset()
            await asyncio.sleep(backoff.next_s())

    def _failed(self, trouble: str) -> None:
        if trouble != self.trouble:
            log.warning("= %s: %s", self._config.url, trouble)
        self.trouble = trouble

    async def _follow(self, scheduler: Scheduler) -> None:
        """Until the connection ends; a new snapshot where the leader does not have what follows on what is here."""
        try:
            await self._go_on(scheduler)
        except OutOfReach as reason:
            self._failed(str(reason))
            await self._leap(scheduler)

    async def _go_on(self, scheduler: Scheduler) -> None:
        async with self._records(self._epoch, self.state.sequence) as response:
            self._epoch = response.headers.get(EPOCH, "")
            self.state.connected = True
            self.state.connections += 1
            if self.trouble:
                log.info("= %s: followed again from record %d on", self._config.url, self.state.sequence)
                self.trouble = ""
            await self._take(response, scheduler)
        raise LeaderGone("the leader ended the connection")

    @contextlib.asynccontextmanager
    async def _records(self, epoch: str, after: int) -> AsyncIterator[httpx.Response]:
        parameters = {"epoch": epoch, "after": str(after)}
        try:
            async with self._http.stream("GET", self._journal, params=parameters) as response:
                if response.status_code == _GONE:
                    raise OutOfReach(await _reason(response))
                await _check(response)
                yield response
        except httpx.HTTPError as error:
            raise LeaderGone(f"the connection broke: {error!r:.200}") from error
        except ClientError as error:
            raise _without_token(error) from error
        except (ValueError, SyntaxError) as error:
            raise LeaderGone(f"the leader's bytes are not to be understood: {error}") from error

    async def _take(self, response: httpx.Response, scheduler: Scheduler) -> None:
        parser = FeedParser(self._config.record_bytes)
        writer = response.headers.get(WRITER_FIELD, WRITER)
        waiting: deque[tuple[Frame, asyncio.Future[Updated | None]]] = deque()
        try:
            async for data in response.aiter_raw():
                self.state.heard_at = time.monotonic()
                for item in parser.feed(data):
                    if isinstance(item, Beat):
                        self.state.leader_sequence = max(self.state.leader_sequence, item.sequence)
                        self.state.leader_time_ms = item.time_ms
                        continue
                    change = Replay(record_of(item, writer).delta(), item.sequence)
                    self.state.leader_sequence = max(self.state.leader_sequence, item.sequence)
                    self.state.leader_time_ms = max(self.state.leader_time_ms, item.time_ms)
                    waiting.append((item, scheduler.replay(change)))
                    if len(waiting) > self._config.waiting:
                        await self._done(waiting, self._config.waiting // 2)
                await self._done(waiting, 0)
        finally:
            # Those that are under way are carried out, or refused because one before them was.
            await asyncio.gather(*(future for _, future in waiting), return_exceptions=True)
            for frame, future in waiting:
                if future.done() and not future.cancelled() and future.exception() is None:
                    self._carried_out(frame.sequence, frame.time_ms, future.result())

    async def _done(self, waiting: deque[tuple[Frame, asyncio.Future[Updated | None]]], left: int) -> None:
        while len(waiting) > left:
            frame, future = waiting[0]
            updated = await asyncio.shield(future)
            waiting.popleft()
            self._carried_out(frame.sequence, frame.time_ms, updated)

    def _carried_out(self, sequence: int, time_ms: int, updated: Updated | None) -> None:
        self.state.sequence, self.state.time_ms = sequence, time_ms
        self.arrivals.came(sequence, updated)

    async def _leap(self, scheduler: Scheduler) -> None:
        found = await self._fetch()
        delta = await asyncio.to_thread(difference, self._dataset.store, found.store)
        await scheduler.replay(Replay(delta, found.sequence, leap=True))
        self._at(found)
        log.info(
            "= %s: leapt to record %d, +%d -%d quads",
            self._config.url,
            found.sequence,
            len(delta.inserted),
            len(delta.deleted),
        )

    def _at(self, found: _Fetched) -> None:
        self._epoch = found.epoch
        self.state.snapshots += 1
        self.state.sequence = self.state.leader_sequence = found.sequence
        self.state.heard_at = time.monotonic()
        self.arrivals.leapt(found.sequence)

    async def _fetch(self) -> _Fetched:
        """The leader's dataset of now: a snapshot, brought forward by the records behind it."""
        head, store = await self._snapshot()
        found = _Fetched(store, head.quads, head.sequence, head.epoch)
        async with self._records(head.epoch, head.sequence) as response:
            parser = FeedParser(self._config.record_bytes)
            writer = response.headers.get(WRITER_FIELD, WRITER)
            async for data in response.aiter_raw():
                items = parser.feed(data)
                frames = [item for item in items if not isinstance(item, Beat)]
                deltas = [record_of(frame, writer).delta() for frame in frames]
                found.quads += await asyncio.to_thread(bring_forward, store, deltas)
                if frames:
                    found.sequence = frames[-1].sequence
                if len(frames) < len(items):  # the first beat: all that there was has come
                    return found
        raise LeaderGone("the leader ended the connection")

    async def _snapshot(self) -> tuple[SnapshotHead, pyoxigraph.Store]:
        with tempfile.SpooledTemporaryFile(max_size=_SPOOL_BYTES) as file:
            try:
                async with self._http.stream("GET", f"{self._journal}/snapshot") as response:
                    await _check(response)
                    async for data in response.aiter_raw():
                        file.write(data)
            except httpx.HTTPError as error:
                raise LeaderGone(f"no snapshot came: {error!r:.200}") from error
            except ClientError as error:
                raise _without_token(error) from error
            except OSError as error:
                raise LeaderGone(
                    f"no room for its snapshot in {tempfile.gettempdir()}: {error.strerror}"
                ) from error
            file.seek(0)
            try:
                return await asyncio.to_thread(_loaded, file)
            except (ValueError, SyntaxError, OSError) as error:
                raise LeaderGone(f"the snapshot is not to be understood: {error}") from error

    async def close(self) -> None:
        """Let go of the connections."""
        await self._http.aclose()

    def health(self) -> dict[str, Any]:
        """The state, for operators."""
        return self.state.told(self._config.url)


def _loaded(file: IO[bytes]) -> tuple[SnapshotHead, pyoxigraph.Store]:
    store = pyoxigraph.Store()
    return load_snapshot(file, store), store


async def _check(response: httpx.Response) -> None:
    """Raises LeaderRefuses or LeaderGone where it is no success."""
    if not response.is_success:
        kind = LeaderRefuses if response.is_client_error and response.status_code != _TIMEOUT else LeaderGone
        raise kind(await _reason(response))


def _without_token(error: ClientError) -> LeaderGone:
    kind = LeaderRefuses if isinstance(error, BrokerRefused) and error.status < 500 else LeaderGone
    return kind(f"there is no token for it: {error}")


async def _reason(response: httpx.Response) -> str:
    body = (await response.aread())[:300].decode("utf-8", "replace")
    return f"{response.status_code} {body}"
