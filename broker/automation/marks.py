"""The marks by which a trigger remembers its handled solutions across restarts, reloads and takeovers.

Theory of operation. A solution that still holds after its run has a *mark*, which is one quad in `HANDLED_GRAPH`::

    <urn:triplewire:handled:trigger:NAME> <urn:triplewire:handled:update:DIGEST> <urn:triplewire:handled:DIGEST>

The object identifies the names and the values of the solution's variables. The mark is part of the run's own write, so
it is exactly as durable as the run, and it reaches followers and backups with it. A run that certainly removes its own
solution needs none (`run_effects.py`).

The runner deletes the mark of a solution that has gone *before any other write*, because that write could bring the
solution back. So a journal can end with a mark whose solution is gone, but never with an old mark for a new solution.

While a trigger runs, its solutions in memory are the authority, and the marks follow them. The marks are read only
when the trigger subscribes, and after a client has changed their graph, as by loading a dump.

After a start, NOW() can be held at a time before the last runs (`engine/clock_hold.py`). A mark without a solution then
*waits* for the end of the hold, which may bring its solution. `lapses.py` finds the marks that time has outdated.

Marks belong to the trigger's name, so an edited trigger keeps them. They stay when the trigger is removed, because a
start with the wrong settings must not repeat every run. A trigger also takes over those of a removed trigger with the
same update, which is how it keeps them when it is renamed.

A run that replaces a time also changes solutions, which stay handled (`trigger.py`). Those get their marks in the next
write. To bridge the gap, the run leaves a *note* of the new value, and the object of each mark ends with a second
digest, which leaves out the values that can be replaced.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Container, Iterable, Sequence
from hashlib import blake2b
from itertools import islice
from typing import Any, NamedTuple, Protocol, TypeAlias
from urllib.parse import quote

from pyoxigraph import Literal, NamedNode, Quad, Triple

from triplewire.broker.model import QuadMatcher, Row, Term
from triplewire.broker.model.derived_graphs import HANDLED_GRAPH

from .retry import RetrySchedule
from .trigger_update import TriggerUpdate

_PREFIX = f"{HANDLED_GRAPH.value}:"
_DIGEST_SEPARATOR = "-"
MAX_MARKS_PER_WRITE = 10_000

_RowFilter: TypeAlias = Callable[[set[Row]], set[Row]]


class _Trigger(Protocol):
    """The part of a `Trigger` that its marks follow."""

    section: str
    update: TriggerUpdate
    variables: tuple[str, ...]

    @property
    def rows(self) -> Collection[Row]: ...

    def is_done(self, row: Row) -> bool: ...

    def skip_run(self, row: Row) -> None: ...


class MarkChanges(NamedTuple):
    """A write of marks: the solutions that gain and lose their mark, and any further quads."""

    added: dict[Row, Quad]
    removed: dict[Row, Quad]
    obsolete: Sequence[Quad] = ()
    notes: Sequence[Quad] = ()

    @property
    def deleted(self) -> list[Quad]:
        """The quads to delete."""
        return [*self.removed.values(), *self.obsolete]

    @property
    def inserted(self) -> list[Quad]:
        """The quads to insert afterwards."""
        return [*self.added.values(), *self.notes]


def is_about_marks(row: Row) -> bool:
    """Check whether a solution has a term of a mark. A run for it would write another mark, and so never end."""
    return any(
        isinstance(term, NamedNode) and (term.value.startswith(_PREFIX) or term == HANDLED_GRAPH) for term in row
    )


class Marks:
    """The stored marks of one trigger, and the changes that they need. A `match_quads` argument needs the store's lock.

    Attributes:
        owner: The subject of the marks.
        must_read: Whether the dataset may have other marks than this object has written.
        retry: The schedule for another attempt, if the marks could not be written.
    """

    def __init__(self, trigger: _Trigger) -> None:
        self._trigger = trigger
        query = trigger.update.query
        update_digest = _digest([trigger.update.text, query.default_graphs, query.named_graphs])
        self._predicate = NamedNode(f"{_PREFIX}update:{update_digest}")
        self.owner = NamedNode(f"{_PREFIX}trigger:{quote(trigger.section.partition('.')[2], safe='')}")
        self.must_read = False
        self.retry = RetrySchedule(f"storing the handled solutions of {trigger.section}")
        self._marked_rows: set[Row] = set()
        self._rows_to_mark: set[Row] = set()
        self._rows_to_unmark: set[Row] = set()
        self._obsolete_quads: set[Quad] = set()
        self._waiting_quads: dict[str, Quad] = {}  # by the digest of the solution

    def reset(self) -> None:
        """Forget which marks are stored."""
        self.must_read = False
        self.retry.reset()
        for entries in (self._marked_rows, self._rows_to_mark, self._rows_to_unmark, self._obsolete_quads):
            entries.clear()
        self._waiting_quads.clear()

    @property
    def is_waiting(self) -> bool:
        """Whether some marks wait for solutions that the end of a hold may bring."""
        return bool(self._waiting_quads)

    def begin_waiting(self) -> None:
        """Keep the marks that `read` has found no solution for."""
        self._waiting_quads = {_read_digests(quad)[0]: quad for quad in self._obsolete_quads}
        self._obsolete_quads.difference_update(self._waiting_quads.values())

    def end_waiting(self) -> None:
        """Give up the marks whose solutions have not come."""
        self._obsolete_quads.update(self._waiting_quads.values())
        self._waiting_quads.clear()

    def _apply_waiting_mark(self, row: Row) -> None:
        mark = self._build_mark(row)
        if (stored := self._waiting_quads.pop(_read_digests(mark)[0], None)) is None:
            return
        self._trigger.skip_run(row)
        if stored == mark:
            self._marked_rows.add(row)
        else:
            self._obsolete_quads.add(stored)

    @property
    def change_count(self) -> int:
        """The number of quads that have yet to be inserted or deleted."""
        return len(self._rows_to_mark) + len(self._rows_to_unmark) + len(self._obsolete_quads)

    def follow(self, rows: Iterable[Row]) -> None:
        """Note the changes that the marks of these solutions need, after the solutions have changed their state."""
        for row in rows:
            if self._waiting_quads and row in self._trigger.rows:
                self._apply_waiting_mark(row)
            self._rows_to_mark.discard(row)
            self._rows_to_unmark.discard(row)
            if not self._trigger.is_done(row):
                if row in self._marked_rows:
                    self._rows_to_unmark.add(row)
            elif row not in self._marked_rows:
                self._rows_to_mark.add(row)
        if not self.change_count:
            self.retry.reset()

    def read(self, match_quads: QuadMatcher, active_owners: Container[object], find_lapsed: _RowFilter) -> None:
        """Let the solutions with a stored mark count as handled, and note the changes that the stored marks need.

        `active_owners` has the `owner` of each trigger in the settings. `find_lapsed` returns those of the marked
        solutions that have gone and come back since their run.
        """
        stored = set(match_quads(self.owner, None, None, HANDLED_GRAPH))
        of_same_update = match_quads(None, self._predicate, None, HANDLED_GRAPH)
        stored.update(quad for quad in of_same_update if quad.subject not in active_owners)
        known_rows = self._marked_rows.copy()  # if one of these is pending, then it has gone and come back
        self.reset()
        if stored:
            self._compare(stored, known_rows, find_lapsed)
        self.follow(self._trigger.rows)

    def _compare(self, stored: set[Quad], known_rows: Container[Row], find_lapsed: _RowFilter) -> None:
        stored_digests = [_read_digests(quad) for quad in stored]
        full_digests = {full for full, _ in stored_digests}
        kept_digests = {kept for _, kept in stored_digests}
        self._obsolete_quads = stored.copy()
        handled_rows = set()
        for row in self._trigger.rows:
            mark = self._build_mark(row)
            full, kept = _read_digests(mark)
            was_replaced = bool(kept) and kept in kept_digests and self._has_noted_value(row, full_digests)
            if (full in full_digests or was_replaced) and row not in known_rows:
                handled_rows.add(row)
            if mark in stored:
                self._marked_rows.add(row)
                self._obsolete_quads.discard(mark)
        for row in handled_rows - find_lapsed(handled_rows & self._marked_rows):
            self._trigger.skip_run(row)

    def _has_noted_value(self, row: Row, stored_digests: Container[str]) -> bool:
        return any(
            _digest(_describe_term(term)) in stored_digests
            for name, term in zip(self._trigger.variables, row, strict=True)
            if term is not None and name in self._trigger.update.replaced_variables
        )

    def plan_changes(self) -> MarkChanges:
        """Return the next write that brings the marks up to date. New marks come before those that they replace."""
        added = self._build_marks(islice(self._rows_to_mark, MAX_MARKS_PER_WRITE))
        removed = self._build_marks(islice(self._rows_to_unmark, MAX_MARKS_PER_WRITE - len(added)))
        obsolete = list(islice(self._obsolete_quads, MAX_MARKS_PER_WRITE - len(added) - len(removed)))
        return MarkChanges(added, removed, obsolete)

    def plan_run(self, remaining_rows: Collection[Row], replacing_values: Iterable[Term]) -> MarkChanges:
        """Return the changes to write together with some runs.

        Args:
            remaining_rows: The solutions of those runs that may hold afterwards.
            replacing_values: The new values that the runs put into solutions in place of others.
        """
        changes = self.plan_changes()
        for row in remaining_rows:
            changes.removed.pop(row, None)
        changes.added.update(self._build_marks(remaining_rows))
        return changes._replace(notes=[self._build_quad(_digest(_describe_term(term))) for term in replacing_values])

    def record_write(self, changes: MarkChanges) -> None:
        """Note that the dataset has some changes. Their write may have changed the solutions again."""
        self._marked_rows.difference_update(changes.removed)
        self._marked_rows.update(changes.added)
        self._obsolete_quads.difference_update(changes.obsolete, changes.added.values())
        self._obsolete_quads.update(changes.notes)
        self.retry.reset()
        self.follow([*changes.removed, *changes.added])

    def _build_marks(self, rows: Iterable[Row]) -> dict[Row, Quad]:
        return {row: self._build_mark(row) for row in rows}

    def _build_mark(self, row: Row) -> Quad:
        pairs = zip(self._trigger.variables, row, strict=True)
        values = {name: _describe_term(term) for name, term in pairs if term is not None}
        replaced = self._trigger.update.replaced_variables
        if not replaced:
            return self._build_quad(_digest(values))
        kept_values = {name: value for name, value in values.items() if name not in replaced}
        return self._build_quad(f"{_digest(values)}{_DIGEST_SEPARATOR}{_digest(kept_values)}")

    def _build_quad(self, digests: str) -> Quad:
        return Quad(self.owner, self._predicate, NamedNode(f"{_PREFIX}{digests}"), HANDLED_GRAPH)


def _read_digests(mark: Quad) -> tuple[str, str]:
    """Return the digest of a mark's whole solution, and that without the replaceable values or an empty string."""
    text = mark.object.value if isinstance(mark.object, NamedNode) else ""
    full, _, kept = text.removeprefix(_PREFIX).partition(_DIGEST_SEPARATOR)
    return full, kept


def _describe_term(term: Any) -> list[Any]:
    """Describe a term for a stored digest, which must not depend on how a version of Oxigraph spells the term."""
    if isinstance(term, Triple):
        return ["triple", *map(_describe_term, term)]
    if isinstance(term, Literal):
        direction = None if term.direction is None else term.direction.value
        return ["literal", term.value, term.datatype.value, term.language, direction]
    return ["iri" if isinstance(term, NamedNode) else "blank", term.value]


def _digest(value: object) -> str:
    return blake2b(json.dumps(value, sort_keys=True).encode(), digest_size=16).hexdigest()
