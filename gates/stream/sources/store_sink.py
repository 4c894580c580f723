"""Sink that stores the RDF of a stream's events in a graph, by ordinary updates.

A publisher gets its response when the stream accepts its events. They are stored afterwards, in order and many per
update. Until then the history retains them, and publishers wait once `MAX_UNSTORED_EVENTS` events are waiting. A write
is retried for as long as the store is failing. An event that is malformed, or that the store refuses, is skipped and
reported, but remains in the stream.

**Copies.** A sink only adds triples, unless it keeps a copy of a CONSTRUCT subscription's results (`sparql.py`). Then
the initial results replace the graph. A removal begins an update, which includes the additions that follow it, so a
value is replaced in one step. An event that a client has published to this broker never enters a copy, because the
right to publish must not include removals.

**Crashes.** A persistent stream records in a checkpoint how far the store has confirmed, and resumes there at the next
start. A crash between the update and the checkpoint stores one batch twice. That has the same result
(`event_triples.py`); only triples that another client deleted in between would reappear. A stream that is not
persistent loses its backlog along with its history.
"""

from __future__ import annotations

import asyncio
import enum
import hashlib
import logging
import time
from collections.abc import Collection, Sequence
from functools import partial
from typing import NamedTuple

from triplewire.broker.errors import BrokerError, MalformedRequest
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite, Update
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.runtime.problems import join_problems
from triplewire.broker.telemetry.losses import LossReport
from triplewire.broker.wire.gap_markers import GAP_EVENT_TYPE
from triplewire.broker.wire.items import Item
from triplewire.gates.connectors.inputs.refusals import is_broker_trouble
from triplewire.gates.sparql.update import WriteExecutor
from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.feed import Feed, FeedWrapper, PublishEventsResult
from triplewire.gates.stream.filters.parsed_event import is_rdf_event
from triplewire.gates.stream.stream import BacklogFull

from .checkpoint import ReaderCheckpoint
from .copy_state import CopyState
from .event_triples import parse_event_triples, run_parser, skolemize_by_label, skolemize_by_order
from .reader import ReplayReader
from .sparql import FIRST_EVENT_TYPE, REMOVAL_EVENT_TYPE, is_graph_change

log = logging.getLogger("triplewire.gates.stream")

MAX_UNSTORED_EVENTS = 1000
# So many events without any RDF are a problem. A stream may well mix other events with its RDF.
MAX_EVENTS_BEFORE_FIRST_RDF = 100
_AUTHOR = "streams"
_MAX_EVENTS_PER_STORE_UPDATE = 100
_MAX_RETRY_DELAY_S = 5.0
_MAX_UNREPORTED_RETRYING_S = 2.0


class _Action(enum.Enum):
    ADD = enum.auto()
    REMOVE = enum.auto()
    REPLACE = enum.auto()


_COPY_ACTIONS_BY_EVENT_TYPE = {FIRST_EVENT_TYPE: _Action.REPLACE, REMOVAL_EVENT_TYPE: _Action.REMOVE}


class _Change(NamedTuple):
    """The N-Triples of one event, and what the event does with them."""

    event_id: str
    triples: str
    action: _Action = _Action.ADD


class _Stopped(Exception):
    """The stream has ended while the store was failing."""


class StoreSink(FeedWrapper):
    """A wrapper of a stream that also stores the RDF of each event in the graph `target_graph_iri`.

    After a restart, a persistent stream continues after the event that `checkpoint` records. `published_stream_ids` are
    the Source-Ids of the streams through which clients' events can get here. With `copy_state`, the graph is a copy.
    """

    def __init__(
        self,
        feed: Feed,
        target_graph_iri: str,
        graph_writer: WriteExecutor,
        max_depth: int,
        checkpoint: ReaderCheckpoint | None = None,
        *,
        published_stream_ids: Collection[str] = (),
        copy_state: CopyState | None = None,
    ) -> None:
        super().__init__(feed)
        self.reader = ReplayReader(feed, checkpoint)
        self.stored_event_count = 0
        self.copy_state = copy_state
        self._target_graph_iri = target_graph_iri
        self._graph_writer = graph_writer
        self._max_depth = max_depth
        self._is_persistent = checkpoint is not None
        self._published_stream_ids = frozenset(published_stream_ids)
        self._max_unstored_events = min(MAX_UNSTORED_EVENTS, max(1, feed.config.max_history_events // 2))
        self._losses = LossReport("streams")
        self._write_problem = ""
        self._has_had_rdf = any(is_rdf_event(entry.event) for entry in feed.history)
        self._other_event_count = 0
        self._other_syntax = ""

    @property
    def unstored_event_count(self) -> int:
        """The number of accepted events whose RDF still waits to be stored."""
        return self.reader.unread_event_count

    @property
    def failed_event_count(self) -> int:
        """The number of events that were malformed, or that the store refused."""
        return self._losses.count

    @property
    def problem(self) -> str:
        """The reason why events are not stored, or "" if there is none."""
        if not self._has_had_rdf and self._other_event_count >= MAX_EVENTS_BEFORE_FIRST_RDF:
            return f"store_graph has found no RDF in any event; the last had the Syntax {self._other_syntax:.100}"
        return join_problems((self._write_problem, self._losses.describe_problem()))

    async def publish(self, events: Sequence[Item], publisher: str) -> PublishEventsResult:
        """Publish events to the stream, or raise `BacklogFull` if too many earlier events still wait to be stored."""
        if self.unstored_event_count >= self._max_unstored_events and not self.closed:
            raise BacklogFull(f"{self.unstored_event_count} events of {self.name} wait to be stored")
        return await self._wrapped_feed.publish(events, publisher)

    async def run(self) -> None:
        """Store the RDF of the stream's events in the target graph, in order, until the stream ends."""
        # The reader records a batch in its checkpoint when the next is requested, and so only after it is stored.
        async for entries in self.reader.iter_entry_batches(_MAX_EVENTS_PER_STORE_UPDATE):
            try:
                await self._store_entries(entries)
            except _Stopped:
                return

    async def _store_entries(self, entries: Sequence[StreamEntry]) -> None:
        """Store events in as few updates as possible. Only the first change of an update can remove triples."""
        group: list[_Change] = []
        for entry in entries:
            change = await self._read_change(entry)
            if change is not None:
                if change.action is not _Action.ADD:
                    await self._store_changes(group)
                    group = []
                group.append(change)
            elif self.copy_state is not None and entry.event.command is None:
                # Initial results that precede the gap must be recorded before it, or they would seem to repair it.
                await self._store_changes(group)
                group = []
                self.copy_state.record_gap()
        await self._store_changes(group)

    async def _read_change(self, entry: StreamEntry) -> _Change | None:
        """Return what an event changes in the graph, or None if its body is not valid RDF."""
        event = entry.event
        if not is_rdf_event(event):
            if event.command is None and event.event_type != GAP_EVENT_TYPE:
                self._other_event_count += 1
                self._other_syntax = event.syntax
            return None
        self._has_had_rdf = True
        try:
            return await run_parser(partial(self._parse_change, entry), event)
        except BrokerError as error:
            self._record_skipped_event(event.event_id, error)
            return None

    def _parse_change(self, entry: StreamEntry) -> _Change | None:
        event = entry.event
        triples = parse_event_triples(event, self._target_graph_iri, self._max_depth)
        is_from_query = is_graph_change(event) and self._published_stream_ids.isdisjoint(event.aggregator_ids)
        if self.copy_state is not None:
            if not is_from_query:
                raise MalformedRequest('store_mode = "copy" takes only the events of a CONSTRUCT or DESCRIBE query')
            action = _COPY_ACTIONS_BY_EVENT_TYPE.get(event.event_type or "", _Action.ADD)
            return _Change(event.event_id, skolemize_by_label(triples, self.name), action)
        if not triples:
            return None
        if is_from_query:
            return _Change(event.event_id, skolemize_by_label(triples, self.name))
        return _Change(event.event_id, skolemize_by_order(triples, self._build_event_key(entry)))

    def _build_event_key(self, entry: StreamEntry) -> str:
        """Return a text that is the same whenever this event is stored, and differs for an event that reuses its ID."""
        event = entry.event
        if self._is_persistent:
            return f"{entry.event_number} {entry.accepted_at!r} {event.event_id} {self.name} {self.source_id}"
        # After a restart, this stream takes a publisher's retry for a new event.
        return f"{hashlib.sha256(event.body).hexdigest()} {event.event_id} {self.name} {event.source_id}"

    async def _store_changes(self, changes: Sequence[_Change]) -> None:
        """Apply changes in one update. If the store refuses that, apply them singly, and skip the refused ones."""
        if not changes:
            return
        try:
            await self._submit_with_retry(self._build_write(changes))
        except BrokerError as error:
            if len(changes) == 1:
                self._record_skipped_event(changes[0].event_id, error)
                if self.copy_state is not None:
                    self.copy_state.record_gap()
            else:
                for change in changes:
                    await self._store_changes([change])
        else:
            self.stored_event_count += len(changes)
            if self.copy_state is not None:
                if changes[0].action is _Action.REPLACE:
                    self.copy_state.record_results(changes[0].event_id)
                for change in changes:
                    self.copy_state.record_change(change.event_id)

    def _build_write(self, changes: Sequence[_Change]) -> GraphStoreWrite | Update:
        graph = self._target_graph_iri
        added = "".join([change.triples for change in changes if change.action is not _Action.REMOVE])
        if changes[0].action is _Action.REPLACE:
            return GraphStoreWrite(GraphStoreOperation.REPLACE, graph, added, is_internal=True, author=_AUTHOR)
        if changes[0].action is _Action.ADD:
            return GraphStoreWrite(GraphStoreOperation.MERGE, graph, added, is_internal=True, author=_AUTHOR)
        text = f"DELETE DATA {{ GRAPH <{graph}> {{\n{changes[0].triples}}} }}"
        if added:
            text += f" ;\nINSERT DATA {{ GRAPH <{graph}> {{\n{added}}} }}"
        return Update(text, is_internal=True, author=_AUTHOR)

    async def _submit_with_retry(self, write: GraphStoreWrite | Update) -> None:
        """Submit a write until the store applies or refuses it.

        Raises:
            BrokerError: The store refuses the write because of its content.
            _Stopped: The store is failing, and the stream has ended.
        """
        started_at = time.monotonic()
        backoff = Backoff(max_s=_MAX_RETRY_DELAY_S, jitter=False)
        try:
            while True:
                try:
                    await self._graph_writer.submit(write)
                except BrokerError as error:
                    if not is_broker_trouble(error):
                        raise
                    if self.closed:
                        raise _Stopped from error
                    if time.monotonic() - started_at >= _MAX_UNREPORTED_RETRYING_S:
                        self._report_failing_store(error)
                    await asyncio.sleep(backoff.next_delay_s())
                else:
                    return
        finally:
            self._write_problem = ""

    def _report_failing_store(self, error: BrokerError) -> None:
        problem = f"its events wait to be stored: {error.description:.300}"
        if not self._write_problem:
            log.warning("%s: %s", self.name, problem)
        self._write_problem = problem

    def _record_skipped_event(self, event_id: str, error: BrokerError) -> None:
        loss = f"the event {event_id:.60} was not stored: {error.description:.300}"
        self._losses.record(f"streams.{self.reader.feed.name}", loss, is_ongoing=True)
