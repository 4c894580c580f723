"""An output: the changes in the results of a query go into a file, and from there to their receiver, in order.

The two sides do not wait for each other.  A receiver that is away costs nothing but room in the file, and when too much
waits there, not even that: the subscription ends, and what has changed until there is room again becomes one change.

What is sent are CloudEvents 1.0, whose data is a notification as a WebSocket carries it.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol, TypeVar

from triplewire.broker.errors import Overloaded, StoreError
from triplewire.broker.wire.results import encode_term
from triplewire.clients.protocol.backoff import Backoff
from triplewire.clients.protocol.closing import finished
from triplewire.clients.settings import ClientSettings
from triplewire.gates.subscribers.held_query import HeldQuery

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

    from triplewire.broker.config import LimitsConfig
    from triplewire.broker.engine.scheduler import Scheduler
    from triplewire.broker.model import Notification, Query, Row

    from .state import EventQueue

MEDIA_TYPE: Final = "application/json"
log = logging.getLogger("triplewire.gates.connectors")

_T = TypeVar("_T")
_GRACE_S = 2.0  # for the receiver's answer, when we are stopped
_LONGEST_WAIT_S = 3600.0  # that a receiver can ask for


@dataclass(frozen=True, slots=True)
class Change:
    """Rows that came and went; or, where it `is_whole`, all that there are now.

    A row is the text of its object in SPARQL Results JSON all the way from here on: so it can be compared, kept and sent
    without being read again.
    """

    vars: tuple[str, ...]
    added: Counter[str]
    removed: Counter[str]
    is_whole: bool = False

    @classmethod
    def of(cls, told: Notification) -> Change:
        """What a notification says; the first one of a subscription has the whole answer."""
        delta = told.delta
        added, removed = _texts(delta.vars, delta.added), _texts(delta.vars, delta.removed)
        return cls(delta.vars, added, removed, is_whole=not told.sequence)

    def __bool__(self) -> bool:
        return bool(self.added or self.removed)


def _texts(variables: tuple[str, ...], rows: Mapping[Row, int]) -> Counter[str]:
    names = [f"{json.dumps(name, ensure_ascii=False)}:" for name in variables]
    texts: Counter[str] = Counter()
    for row, count in rows.items():
        terms = zip(names, row, strict=True)
        bound = ",".join([name + encode_term(term) for name, term in terms if term is not None])
        texts["{" + bound + "}"] = count
    return texts


@dataclass(frozen=True, slots=True)
class Part:
    """As much of a change as one message has; `key` is the value that its rows share."""

    key: str | None
    removed: list[str] = field(default_factory=list)
    added: list[str] = field(default_factory=list)

    @property
    def type(self) -> str:
        """The attribute of that name, by which receivers choose."""
        if self.removed:
            return "triplewire.changed" if self.added else "triplewire.removed"
        return "triplewire.added"

    def body(self, variables: tuple[str, ...], spuid: str, sequence: int) -> bytes:
        """The notification."""
        head = json.dumps(variables, ensure_ascii=False)
        added, removed = (
            f'{{"head":{{"vars":{head}}},"results":{{"bindings":[{",".join(rows)}]}}}}'
            for rows in (self.added, self.removed)
        )
        return (
            f'{{"notification":{{"spuid":"{spuid}","sequence":{sequence},'
            f'"addedResults":{added},"removedResults":{removed}}}}}'
        ).encode()


def parts(change: Change, key: str, most_bytes: int) -> Iterator[Part]:
    """The change in messages: one for each value of the variable `key`, and none much larger than `most_bytes`.

    What a large one takes away comes first.  There is one message at least.
    """
    groups: dict[str | None, Part] = {}
    for row in change.removed.elements():
        value = _value(row, key) if key else None
        groups.setdefault(value, Part(value)).removed.append(row)
    for row in change.added.elements():
        value = _value(row, key) if key else None
        groups.setdefault(value, Part(value)).added.append(row)
    for group in groups.values() or (Part(None),):
        yield from _cut(group, most_bytes)


def _cut(whole: Part, most_bytes: int) -> Iterator[Part]:
    part, size = Part(whole.key), 0
    for place, row in enumerate((*whole.removed, *whole.added)):
        length = len(row.encode())
        if size and size + length > most_bytes:
            yield part
            part, size = Part(whole.key), 0
        (part.removed if place < len(whole.removed) else part.added).append(row)
        size += length
    yield part


def _value(row: str, variable: str) -> str | None:
    term = json.loads(row).get(variable)
    if term is None:
        return None
    value = term["value"]
    return value if isinstance(value, str) else json.dumps(value)  # of a triple term


class Event(NamedTuple):
    """A message that waits for its receiver; its `id` stays the same however often it is sent."""

    sequence: int
    id: str
    type: str
    time: str
    key: str | None
    body: bytes

    def attributes(self, source: str) -> dict[str, str]:
        """What CloudEvents says of it beside its data."""
        said = {"specversion": "1.0", "id": self.id, "source": source, "type": self.type, "time": self.time}
        return said if self.key is None else {**said, "partitionkey": self.key}


def size_of(events: Iterable[Event]) -> int:
    """The bytes of their data."""
    return sum(len(event.body) for event in events)


class Undelivered(Exception):
    """The receiver has not said that it has the events; it wants them after `retry_after_s` at the earliest."""

    def __init__(self, reason: str, retry_after_s: float = 0.0) -> None:
        super().__init__(reason)
        self.retry_after_s = retry_after_s


class Sink(Protocol):
    """Where an output sends, up to `at_once` events; connects when it has some, and again after each failure."""

    at_once: int

    async def send(self, events: Sequence[Event]) -> None:
        """Send them in their order, and return when the receiver has them all.

        Raises:
            Undelivered: it may have some of them; all are sent again.
        """

    async def close(self) -> None:
        """Let go of the connection."""


class Output(HeldQuery):
    """Sends what changes in the answer to `query` to its receiver."""

    def __init__(
        self,
        name: str,
        query: Query,
        between: tuple[EventQueue, Sink],
        scheduler: Scheduler,
        limits: LimitsConfig,
    ) -> None:
        """`between`: the queue that the changes go into, and the sink that it goes to."""
        super().__init__(f"the output {name}", query, scheduler, limits)
        self.sent = 0  # events
        self._undelivered = ""
        self._queue, self._sink = between
        self._come, self._room = asyncio.Event(), asyncio.Event()
        self._room.set()
        self._backoff = Backoff(ClientSettings())
        self._thread = ThreadPoolExecutor(1, f"output {name}")

    def health(self) -> dict[str, Any]:
        """What happens, and what is wrong."""
        return {
            "sent": self.sent,
            "waiting": self._queue.count,
            "waiting_bytes": self._queue.bytes,
            "trouble": self._undelivered or self.trouble,
        }

    async def run(self) -> None:
        """Until cancelled."""
        async with asyncio.TaskGroup() as both:
            both.create_task(super().run())
            both.create_task(self._deliver())

    async def close(self) -> None:
        """Let go of the receiver and of the file; what waits there is sent by the next run."""
        await self._sink.close()
        await self._beside(self._queue.close)
        self._thread.shutdown(wait=False)

    async def ready(self) -> None:
        """See `HeldQuery`."""
        await self._room.wait()

    async def take(self, notifications: list[tuple[Notification, bytes]]) -> None:
        """Put them into the file."""
        await self._beside(lambda: self._queue.take([Change.of(told) for told, _ in notifications]))
        self._come.set()
        if self._queue.is_full:
            self._room.clear()
            raise Overloaded(
                f"{self._queue.bytes:,} bytes wait to be sent: until half of them are, changes are put together"
            )

    async def _deliver(self) -> None:
        while True:
            self._come.clear()
            wait_s = 0.0
            try:
                while events := await self._beside(lambda: self._queue.first(self._sink.at_once)):
                    # Were we stopped between the two, the receiver would get them again.
                    await finished(self._pass_on(events), _GRACE_S)
            except Undelivered as error:
                wait_s = self._fails(str(error), error.retry_after_s)
            except StoreError as error:
                wait_s = self._fails(error.description, 0.0)
            if wait_s:
                await asyncio.sleep(wait_s)
            else:
                await self._come.wait()

    async def _pass_on(self, events: list[Event]) -> None:
        await self._sink.send(events)
        await self._beside(lambda: self._queue.drop(events))
        self.sent += len(events)
        self._works()

    def _works(self) -> None:
        if self._undelivered:
            log.warning("= %s: well again", self.name)
            self._undelivered = ""
        self._backoff.reset()
        if self._queue.has_room:
            self._room.set()

    def _fails(self, reason: str, retry_after_s: float) -> float:
        """How long to wait before it is tried again."""
        if reason != self._undelivered:  # once, and not each time
            log.warning("! %s: %.300s", self.name, reason)
        self._undelivered = reason
        return max(self._backoff.next_s(), min(retry_after_s, _LONGEST_WAIT_S))

    async def _beside(self, work: Callable[[], _T]) -> _T:
        """The file's work is done on its thread: a disk may take its time."""
        return await asyncio.get_running_loop().run_in_executor(self._thread, work)
