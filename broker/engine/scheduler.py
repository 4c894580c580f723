"""The one way in: a bounded FIFO with one core thread behind it, and reader threads for queries beside it.

Small updates that find nobody before them are carried out at once, on the event loop; with a journal, it waits a moment
for the core thread instead.

Above this file everything is asyncio, below it nothing is.  Gates submit nouns and await replies; what a request means
for subscribers goes into their outboxes in the order the core made it, whether or not the sender still waits.
"""

from __future__ import annotations

import asyncio
import logging
import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, replace
from functools import partial
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING, TypeVar

from triplewire.broker.config import LimitsConfig, SchedulerConfig
from triplewire.broker.errors import (
    BrokerError,
    DeadlineExceeded,
    EngineError,
    Overloaded,
    ShuttingDown,
    StoreError,
    TooManyRequests,
    without_frames,
)
from triplewire.broker.model import (
    BackgroundResults,
    Bindings,
    Done,
    Leave,
    Notification,
    Outcome,
    Query,
    Replay,
    Request,
    Resume,
    Resumed,
    Subscribe,
    SubscriberId,
    Task,
    Tick,
    Update,
    Updated,
)
from triplewire.broker.runtime.threads import Workers, run_side_by_side
from triplewire.broker.store.embedded import Store
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.tracing import COURSE, Course

from .alarm import Alarm
from .answer import Answer, call_on
from .core import Core
from .inboxes import Inboxes
from .resumable import LostConnections, SendQueue

if TYPE_CHECKING:
    from triplewire.broker.readers.question import Choose


log = logging.getLogger("triplewire.broker.scheduler")

_R = TypeVar("_R")
_T = TypeVar("_T")

# So long the event loop stands back for the core: for one request, and for all of one turn.
_EACH_S, _TURN_S = 0.001, 0.01


@dataclass(slots=True)
class _Job:
    request: Request
    future: asyncio.Future[Updated | None]
    admitted: float
    deadline: float
    # Of what comes after the core's part; what it led to is delivered all the same
    failure: BrokerError | None = None
    returns_to: SubscriberId | None = None  # whose subscription it takes over
    course: Course | None = None  # where it is traced


@dataclass(slots=True)
class Statistics:
    """Counters since the start."""

    updates: int = 0
    queries: int = 0
    subscribes: int = 0
    refused: int = 0
    failed: int = 0
    notifications: int = 0


class Scheduler:
    """Admits requests, keeps their order, and hands out what they lead to.

    Must be made and used on one event loop.
    """

    def __init__(self, core: Core, store: Store, config: SchedulerConfig, limits: LimitsConfig) -> None:
        self._core = core
        self._store = store
        self._config = config
        self._limits = limits
        self._loop = asyncio.get_running_loop()
        self._admitted = 0
        self.away = LostConnections(limits, self._loop, lambda subscriber: self._enqueue(Leave(subscriber)))
        self._inboxes = Inboxes(limits.sockets, self.away)
        # What is enqueued is counted on the event loop, what has begun on the core thread.
        self._enqueued = self._begun = 0
        self._bulk: deque[_Job] = deque()
        self._arrived: list[tuple[_Job, bool]] = []  # in this turn of the event loop, and whether it is bulk
        self._closing = False
        self._stopped = False
        self._busy_since: float | None = None
        self._answered_at = 0.0
        self._answers: set[Answer] = set()
        self._finished: deque[tuple[_Job, Outcome | BrokerError]] = deque()
        self._is_woken = False
        self._idle = asyncio.Event()
        self._idle.set()
        self.statistics = Statistics()
        self.waited = metrics.seconds("core_wait_seconds", "From a request's admission to its turn")
        self.worked = metrics.seconds("core_work_seconds", "The core's work on one request")
        self.answered = metrics.seconds("update_seconds", "From an update's admission to its reply")
        self._lane = Workers(1, "core")
        # Between the core and the answers, where those wait for the disk.
        self._handled: deque[tuple[_Job, Outcome | BrokerError]] = deque()
        self._syncer = Workers(1, "sync") if store.answers_when_synced else None
        # Where updates are for the core thread only because a journal's disk may stall, one that is alone is waited for.
        self._waits_for_one = self._syncer is None and store.sequence is not None
        self._alone: SimpleQueue[Outcome | BrokerError] = SimpleQueue()
        self._readers = Workers(config.readers, "reader")
        self._evaluators = Workers(config.evaluators, "evaluator")
        # Work that the core has given away, and subscribes that it answers with what comes of it.
        self._tasks: set[Task] = set()
        self._later: dict[int, _Job] = {}
        self._slow: dict[object, _Job] = {}  # writes that go on in the store
        self._alarm = Alarm(self._loop, lambda: core.next_tick, self._enqueue)

    @property
    def waiting(self) -> int:
        """Requests admitted and not yet answered."""
        return self._admitted

    @property
    def is_crowded(self) -> bool:
        """Whether half as many requests wait for the core as may."""
        return 2 * (self._admitted - self._elsewhere) >= self._config.queue_size

    @property
    def reading(self) -> int:
        """Queries that run or wait for a reader thread."""
        return len(self._answers)

    @property
    def subscribers(self) -> int:
        """Connections that can hold subscriptions."""
        return len(self._inboxes)

    def busy_s(self) -> float:
        """How long the core has been at its present request, in seconds; 0 where it has none."""
        since = self._busy_since
        return 0.0 if since is None else time.monotonic() - since

    def unanswered_s(self) -> float:
        """For how long requests have waited while none was answered, in seconds; 0 where none waits for the core."""
        return time.monotonic() - self._answered_at if self._admitted > self._elsewhere else 0.0

    @property
    def _elsewhere(self) -> int:
        """Requests that don't wait for the core."""
        return len(self._later) + len(self._slow)

    def join(self, inbox: SendQueue) -> SubscriberId:
        """A new subscriber, whose messages go into `inbox`.

        Raises:
            TooManyRequests: limits.sockets is reached.
        """
        if self._closing:
            raise ShuttingDown("the broker is shutting down")
        return self._inboxes.add(inbox)

    def leave(self, subscriber: SubscriberId, *, lost: bool = False) -> None:
        """The connection is gone: nothing more is sent, its subscriptions end in their turn.  Never refused.

        Where it was `lost`, those that can be resumed go on for limits.resume_s.
        """
        inbox = self._inboxes.remove(subscriber)
        if inbox is None or self._stopped:
            return
        kept = inbox.lose() if lost and not self._closing else frozenset()
        if kept:
            self.away.wait_for(subscriber, inbox, kept)
        else:
            self.away.forget(subscriber)
        self._enqueue(Leave(subscriber, kept))

    async def submit(self, request: Request, *, bulk: bool = False) -> Updated | None:
        """Give a request its place in the FIFO and wait for its reply.

        What it leads to is delivered even when the waiting task is cancelled.  A `bulk` request lets all others go
        first, for scheduler.bulk_wait_s at most.

        Raises:
            TooManyRequests: scheduler.queue_size requests wait already.
            DeadlineExceeded: it waited scheduler.timeout_s without its turn coming, and was not carried out.
            BrokerError: what the core says of it.
        """
        self._admit(request)
        if isinstance(request, Subscribe) and request.resume is not None:
            return await self._return(request, request.resume)
        if isinstance(request, Update) and not bulk:
            updated = self.at_once(request)
            if updated is not None:
                return updated
        return await self._enqueue(request, bulk=bulk)

    def queue(self, update: Update, *, is_alone: bool = False) -> Updated | asyncio.Future[Updated | None]:
        """`submit` without a task, for an update that was not carried out `at_once`; it and its future raise the same.

        One that `is_alone` does not wait for others to come with it, and has its reply now if the core needs just a moment.
        """
        self._admit(update)
        if not is_alone or not self._waits_for_one or self._admitted > len(self._later):
            return self._enqueue(update)
        began = self._busy_since = time.monotonic()
        self._lane.submit(partial(self._run_alone, update))
        try:
            outcome = self._alone.get(timeout=_EACH_S)
        except Empty:  # from here on it is a request as any other
            job = _Job(update, self._loop.create_future(), began, began + self._config.timeout_s)
            self._count_in()
            self._lane.submit(lambda: self._ran(job, self._alone.get(), began))
            return job.future
        self._busy_since = None
        return self._replied(outcome, began)

    def _admit(self, request: Request) -> None:
        if self._closing:
            raise ShuttingDown("the broker is shutting down")
        # What is worked out beside the core for subscribers keeps nobody else from it
        pending = self._admitted - (0 if isinstance(request, Subscribe) else len(self._later))
        if pending >= self._config.queue_size:
            self.statistics.refused += 1
            raise TooManyRequests(f"Too many pending requests: {pending} (scheduler.queue_size)")

    def at_once(self, update: Update) -> Updated | None:
        """Carry out an update here, while nobody else wants the core; None where it is not surely short.

        To hand it over to the core thread and back would take longer than most updates do.

        Raises:
            BrokerError: what the core says of it.
        """
        if self._admitted > len(self._later) or self._closing or COURSE.get() is not None:
            return None
        began = time.monotonic()
        outcome = self._tried(update, self._core.at_once)
        return None if outcome is None else self._replied(outcome, began)

    def _replied(self, outcome: Outcome | BrokerError, began: float) -> Updated:
        """Hand out what comes of an update that had no place in the FIFO.  Raises its error."""
        took = time.monotonic() - began
        self.waited.observe(0.0)
        self.worked.observe(took)
        if isinstance(outcome, BrokerError):
            self.statistics.failed += 1
            raise outcome
        if outcome.messages:
            self._inboxes.put_all(outcome.messages, None)
            self.statistics.notifications += len(outcome.messages)
        self.statistics.updates += 1
        self.answered.observe(took)
        if outcome.aside is not None:
            self._put_aside(outcome.aside)
        self._alarm.set()
        assert outcome.reply is not None, "an update of the embedded store has one"
        return outcome.reply

    def _return(self, request: Subscribe, resume: Resume) -> asyncio.Future[Updated | None]:
        """A client is back, perhaps before it was missed."""
        owner = self.away.owner(resume.spuid, request.client)
        if owner is None or resume.sequence is None:
            return self._enqueue(replace(request, resume=None))
        if owner != request.subscriber:
            self.leave(owner, lost=True)
            inbox = self.away.inbox(owner)
            if inbox is not None and inbox.reaches(resume.spuid, resume.sequence):
                self.away.hold(owner)
                return self._enqueue(request, returns_to=owner)
        return self._enqueue(replace(request, resume=Resume(resume.spuid, None)))

    def replay(self, change: Replay) -> asyncio.Future[Updated | None]:
        """Give a change of elsewhere its place; never refused, never too late: the caller bounds how many wait."""
        return self._enqueue(change)

    def _enqueue(
        self, request: Request, *, bulk: bool = False, returns_to: SubscriberId | None = None
    ) -> asyncio.Future[Updated | None]:
        now = time.monotonic()
        job = _Job(
            request,
            self._loop.create_future(),
            now,
            now + self._config.timeout_s,
            returns_to=returns_to,
            course=COURSE.get(),
        )
        if job.course is not None:
            job.course.go_on()
        self._give_place(job, bulk=bulk)
        return job.future

    def _give_place(self, job: _Job, *, bulk: bool = False) -> None:
        self._count_in()
        if not self._arrived:
            if run_side_by_side():  # the core works while the loop reads the next request
                self._to_core(job, bulk=bulk)
                return
            self._loop.call_soon(self._hand_over)
        self._arrived.append((job, bulk))

    def _count_in(self) -> None:
        if self._admitted == self._elsewhere:
            self._answered_at = time.monotonic()
        self._admitted += 1
        self._idle.clear()

    def _hand_over(self) -> None:
        """Give the core what has come in one turn of the event loop, and wait for it while its requests are short.

        Two threads that both work pass Python's lock back and forth at each call of the system, which costs more than a
        small request.  A disk that stalls, or a request that takes long, holds up the loop for a moment only.
        """
        arrived, self._arrived = self._arrived, []
        is_quick = self.busy_s() < _EACH_S
        for job, bulk in arrived:
            self._to_core(job, bulk=bulk)
        if is_quick:
            done = threading.Lock()
            done.acquire()
            self._is_woken = True
            self._lane.submit(done.release)
            until = time.monotonic() + _TURN_S
            while not done.acquire(timeout=_EACH_S):
                if self.busy_s() >= _EACH_S or time.monotonic() >= until:
                    break
            self._deliver()

    def _to_core(self, job: _Job, *, bulk: bool) -> None:
        if bulk:
            self._bulk.append(job)
            self._lane.submit(self._run_bulk)
        else:
            self._enqueued += 1
            self._lane.submit(partial(self._run_next, job))

    async def query(self, query: Query, choose: Choose, *, compress: bool = False) -> Answer:
        """The answer to a query, its first bytes already there; close it when done.

        A large answer comes in gzip where `compress` is set.

        Raises:
            TooManyRequests: scheduler.reader_queue_size queries wait already.
            BrokerError: the query can't be evaluated, or no format suits.
        """
        answer = Answer(
            self._limits.query_s,
            wait_s=self._config.timeout_s,
            limit_bytes=self._limits.answer_bytes,
            compress=compress,
        )
        self._read(answer, lambda: self._store.answer(query, choose, answer.sink))
        self.statistics.queries += 1
        await answer.started()
        return answer

    def look_up(self, query: Query) -> Bindings | None:
        """The answer to a query that takes one look into the store; None where it takes more, or somebody is at it."""
        if self._closing:
            return None
        began = time.monotonic()
        found = self._store.look_up(query)
        if found is not None:
            self.statistics.queries += 1
            metrics.QUERY_SECONDS.observe(time.monotonic() - began)
        return found

    async def has_graph(self, graph: str) -> bool:
        """Whether a named graph is there.

        Raises:
            BrokerError: see `query`.
        """
        found: list[bool] = []
        answer = Answer(self._limits.query_s, wait_s=self._config.timeout_s)
        self._read(answer, lambda: found.append(self._store.has_graph(graph, answer.sink.check)))
        await answer.finished()
        return found[0]

    def _read(self, answer: Answer, work: Callable[[], None]) -> None:
        if self._closing:
            raise ShuttingDown("the broker is shutting down")
        if len(self._answers) >= self._config.readers + self._config.reader_queue_size:
            self.statistics.refused += 1
            raise TooManyRequests(
                f"Too many pending queries: {len(self._answers)} (scheduler.reader_queue_size)"
            )
        self._answers.add(answer)
        self._idle.clear()
        began = time.monotonic()
        answer.when_done(lambda: self._read_done(answer, began))
        self._readers.submit(lambda: answer.run(work))

    def _read_done(self, answer: Answer, began: float) -> None:
        metrics.QUERY_SECONDS.observe(time.monotonic() - began)
        self._answers.discard(answer)
        self._check_idle()

    def _check_idle(self) -> None:
        if not self._admitted and not self._answers:
            self._idle.set()

    def _run_next(self, job: _Job) -> None:
        """On the core thread."""
        self._begun += 1
        self._run(job)

    def _run_bulk(self) -> None:
        """On the core thread, once for each bulk request, and again after those that it let go first."""
        if (
            self._enqueued > self._begun
            and time.monotonic() < self._bulk[0].admitted + self._config.bulk_wait_s
        ):
            self._lane.submit(self._run_bulk)
        else:
            self._run(self._bulk.popleft())

    def _run(self, job: _Job) -> None:
        """On the core thread."""
        began = self._busy_since = time.monotonic()
        if job.course is not None:
            job.course.done("wait")
        self._ran(job, self._handle(job), began)

    def _run_alone(self, update: Update) -> None:
        """On the core thread."""
        self._alone.put(self._tried(update, self._core.handle))

    def _ran(self, job: _Job, outcome: Outcome | BrokerError, began: float) -> None:
        self._busy_since = None
        self.waited.observe(began - job.admitted)
        self.worked.observe(time.monotonic() - began)
        if self._syncer is not None:
            self._handled.append((job, outcome))
            self._syncer.submit(self._sync)
            return
        self._finished.append((job, outcome))
        self._have_delivered()

    def _have_delivered(self) -> None:
        """Wake the event loop, unless it is about to look anyway."""
        if not self._is_woken:
            self._is_woken = True
            call_on(self._loop, self._deliver)

    def _sync(self) -> None:
        """On the syncing thread: one sync for all that the core did while the last one ran."""
        count = len(self._handled)
        if not count:
            return
        failure: BrokerError | None = None
        try:
            self._store.sync()
        except Overloaded as error:  # what was written here is taken back: another broker writes
            failure = without_frames(error)
        except Exception as error:  # whatever it is, those who wait are told, and the next ones are synced
            log.log(logging.ERROR, "! syncing: %s", error, exc_info=not isinstance(error, StoreError))
            failure = without_frames(
                StoreError(f"it was written, but may not outlive a loss of power: {error}")
            )
        for _ in range(count):
            job, outcome = self._handled.popleft()
            if job.course is not None:
                job.course.done("sync")
            if (
                isinstance(outcome, Outcome)
                and outcome.reply is not None
                and not isinstance(job.request, Replay)
            ):
                job.failure = failure
            self._finished.append((job, outcome))
        self._have_delivered()

    def _handle(self, job: _Job) -> Outcome | BrokerError:
        if time.monotonic() > job.deadline and not isinstance(job.request, Leave | Replay | Done | Tick):
            return DeadlineExceeded(
                f"the request waited more than {self._config.timeout_s} s (scheduler.timeout_s)"
            )
        if job.course is None:
            return self._tried(job.request, self._core.handle)
        return self._tried(job.request, partial(self._core.handle, course=job.course))

    def _tried(self, request: _R, work: Callable[[_R], _T]) -> _T | BrokerError:
        """What the core makes of a request, or why it was not carried out."""
        try:
            return work(request)
        except BrokerError as error:
            if isinstance(error, EngineError):
                # A disk that is full needs no traceback, time and again.
                known = isinstance(error, StoreError)
                log.log(logging.ERROR, "! %s: %s", type(request).__name__, error, exc_info=not known)
            return without_frames(error)
        except MemoryError:
            log.error("! %s: out of memory", type(request).__name__)  # noqa: TRY400 - where, does not matter
            return StoreError("there is not enough memory for it; it was not carried out")
        except BaseException:  # a panic inside Oxigraph is one; the core goes on
            log.exception("! %s", type(request).__name__)
            return EngineError("internal error: the request was not carried out")

    def _deliver(self) -> None:
        """On the event loop: messages into outboxes, then the sender's reply, in the core's order."""
        self._is_woken = False  # before anything is taken: what comes from now on may be missed
        while self._finished:
            job, outcome = self._finished.popleft()
            if isinstance(job.request, Done) and job.request.task in self._slow:
                self._is_done()
                job = self._slow.pop(job.request.task)  # whose outcome it is
            if job.returns_to is not None:
                self.away.release(job.returns_to)
                job.returns_to = None
            if isinstance(outcome, BrokerError):
                self._is_done()
                self._fail(job, outcome)
                continue
            if outcome.writing is not None:
                self._slow[outcome.writing] = job
                outcome.writing.add_done_callback(partial(call_on, self._loop, self._carried_out))
            elif isinstance(job.request, Subscribe) and not outcome.messages:
                self._later[id(job.request)] = job
            else:
                self._is_done()
                self._tell(job, outcome)
            if outcome.aside is not None:
                self._put_aside(outcome.aside)
        self._alarm.set()

    def _is_done(self) -> None:
        self._admitted -= 1
        self._answered_at = time.monotonic()
        self._check_idle()

    def _tell(self, job: _Job, outcome: Outcome) -> None:
        if isinstance(job.request, Subscribe):
            if not self._answered(job, job.request, outcome):
                return
        else:
            self._inboxes.put_all(outcome.messages, job.course)
        self.statistics.notifications += len(outcome.messages)
        if outcome.reply is not None:
            self.statistics.updates += 1
            self.answered.observe(time.monotonic() - job.admitted)
        self.statistics.subscribes += isinstance(job.request, Subscribe)
        if job.failure is not None:
            self._fail(job, job.failure)
        elif not job.future.cancelled():
            job.future.set_result(outcome.reply)

    def _put_aside(self, aside: BackgroundResults) -> None:
        """What comes of work beside the core, and what is to be done there."""
        # First results come before what has changed since
        for request, answer in aside.answers:
            job = self._later.pop(id(request))
            self._is_done()
            if isinstance(answer, BrokerError):
                self._fail(job, answer)
            else:
                self._tell(job, Outcome(messages=((request.subscriber, answer),)))
        for subscriber, message in aside.messages:
            self._inboxes.put(subscriber, message)
        self.statistics.notifications += len(aside.messages)
        for task in aside.work:
            self._tasks.add(task)
            self._evaluators.submit(partial(self._carry_out, task))

    def _carry_out(self, task: Task) -> None:
        """On an evaluating thread."""
        if self._closing:
            task.abandon()
        task.run()
        call_on(self._loop, self._carried_out, task)

    def _carried_out(self, task: Task | Future[bool]) -> None:
        if not isinstance(task, Future):
            self._tasks.discard(task)
        if not self._stopped:
            self._enqueue(Done(task))

    def _fail(self, job: _Job, error: BrokerError) -> None:
        self.statistics.failed += 1
        if not job.future.cancelled():
            job.future.set_exception(error)
            job.future.exception()  # a sender that has gone leaves it unread

    def _answered(self, job: _Job, request: Subscribe, outcome: Outcome) -> bool:
        """The answer to a subscribe; False where the request has gone back into the FIFO, to begin anew."""
        ((subscriber, message),) = outcome.messages
        if isinstance(message, Resumed):
            change = self.away.hand_over(message.spuid, message.sequence)
            if change is None:
                job.request, job.returns_to = replace(request, resume=Resume(message.spuid, None)), None
                self._give_place(job)
                return False
            message = Notification(message.spuid, message.alias, message.sequence + 1, change)
        elif request.resume is not None:
            self.away.ended(request.resume.spuid)
        self._inboxes.put(subscriber, message, begins=request if request.resumable else None)
        return True

    async def close(self, drain_s: float = 10.0) -> None:
        """Refuse what is new, finish what is admitted, stop the threads."""
        self._closing = True
        self._alarm.stop()
        for task in self._tasks:
            task.abandon()
        try:
            await asyncio.wait_for(self._idle.wait(), drain_s)
        except TimeoutError:
            log.warning("! %d requests and %d queries were not finished", self._admitted, len(self._answers))
        for answer in list(self._answers):
            answer.close()
        self._inboxes.close()
        self._stopped = True
        self._lane.stop()
        self._readers.stop()
        self._evaluators.stop()
        await asyncio.to_thread(self._lane.join, 1.0)
        if self._syncer is not None:
            self._syncer.stop()
            await asyncio.to_thread(self._syncer.join, 1.0)
