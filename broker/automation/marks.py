"""The marks by which a trigger remembers its handled solutions across restarts, reloads and takeovers.

Theory of operation. A solution that still holds after its run has a *mark*, which is one quad with digests of that
solution (`mark_format.py`). The mark is part of the run's own write, so it is exactly as durable as the run, and it
reaches followers and backups with it. A run that certainly removes its own solution needs none (`run_effects.py`).

The runner deletes the mark of a solution that has gone *before any other write*, because that write could bring the
solution back. So a journal can end with a mark whose solution is gone, but never with an old mark for a new solution.

While a trigger runs, its solutions in memory are the authority, and the marks follow them. The marks are read only
when the trigger subscribes, and after a client has changed their graph, as by loading a dump.

After a start, NOW() can be held at a time before the last runs (`engine/clock_hold.py`). A mark without a solution then
*waits* for the end of the hold, which may bring its solution. `lapses.py` finds the marks that time has made void.

Marks belong to the trigger's name, so an edited trigger keeps them. They stay when the trigger is removed, because a
start with the wrong settings must not repeat every run. A trigger also takes over those of a removed trigger with the
same update, which is how it keeps them when it is renamed. A mark with an earlier name or update is *outdated*. It
stays valid, and is rewritten in a clock tick, a few at a time, so that updates need not wait for that.

A run that replaces a time also changes solutions, which stay handled (`trigger.py`). Those get their marks in the next
write. To bridge the gap, the run leaves a *note* of the new value, and each mark has a second
digest, which leaves out the values that can be replaced.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Iterable, Sequence
from itertools import filterfalse, islice
from typing import NamedTuple, Protocol, TypeAlias

from pyoxigraph import Quad

from triplewire.broker.model import QuadMatcher, Row, Term

from .mark_format import DescribedTrigger, Digests, MarkFormat, UnclaimedMarks, digest_term, is_link
from .retry import RetrySchedule

MAX_MARKS_PER_WRITE = 10_000
_MAX_REWRITTEN_MARKS_PER_WRITE = 500

_RowFilter: TypeAlias = Callable[[set[Row]], set[Row]]


class _Trigger(DescribedTrigger, Protocol):
    """The part of a `Trigger` that its marks follow."""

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
    links: Sequence[Quad] = ()

    @property
    def deleted(self) -> list[Quad]:
        """The quads to delete."""
        return [*self.removed.values(), *self.obsolete]

    @property
    def inserted(self) -> list[Quad]:
        """The quads to insert afterwards."""
        return [*self.added.values(), *self.notes, *self.links]


class Marks:
    """The stored marks of one trigger, and the changes that they need. A `match_quads` argument needs the store's lock.

    Attributes:
        owner: The subject of the marks.
        must_read: Whether the dataset may have other marks than this object has written.
        retry: The schedule for another attempt, if the marks could not be written.
    """

    def __init__(self, trigger: _Trigger) -> None:
        self._trigger = trigger
        self._format = MarkFormat(trigger)
        self.owner = self._format.owner
        self.must_read = False
        self.retry = RetrySchedule(f"storing the handled solutions of {trigger.section}")
        self._marked_rows: set[Row] = set()
        self._rows_to_mark: set[Row] = set()
        self._rows_to_unmark: set[Row] = set()
        self._obsolete_quads: set[Quad] = set()
        self._outdated_marks: dict[Row, Quad] = {}  # of some marked rows
        self._links: set[Quad] = set()
        self._unwritten_links: set[Quad] = set()
        self._waiting_marks: UnclaimedMarks | None = None

    def reset(self) -> None:
        """Forget which marks are stored."""
        self.must_read = False
        self.retry.reset()
        for entries in (self._marked_rows, self._rows_to_mark, self._rows_to_unmark, self._obsolete_quads):
            entries.clear()
        self._outdated_marks.clear()
        self._links.clear()
        self._unwritten_links.clear()
        self._waiting_marks = None

    @property
    def is_waiting(self) -> bool:
        """Whether some marks wait for solutions that the end of a hold may bring."""
        return bool(self._waiting_marks)

    def begin_waiting(self) -> None:
        """Keep the marks that `read` has found no solution for."""
        self._waiting_marks = UnclaimedMarks(self._obsolete_quads, self._format, self._trigger.summed_columns)
        self._obsolete_quads.clear()

    def end_waiting(self) -> None:
        """Give up the marks whose solutions have not come."""
        if self._waiting_marks is not None:
            self._obsolete_quads.update(self._waiting_marks.list_marks())
            self._waiting_marks = None
            self._drop_unneeded_links()

    def _apply_waiting_mark(self, marks: UnclaimedMarks, row: Row) -> None:
        if row in self._marked_rows:
            return
        digests = self._format.compute_digests(row)
        if entry := marks.claim(digests.full) or marks.claim_close(row):
            self._trigger.skip_run(row)
            self._adopt(row, digests, *entry)

    def _adopt(self, row: Row, digests: Digests, mark: Quad, stored_digests: Digests) -> None:
        self._marked_rows.add(row)
        if digests != stored_digests or not self._format.is_own(mark):
            self._outdated_marks[row] = mark

    @property
    def change_count(self) -> int:
        """The number of quads that have yet to be inserted or deleted."""
        row_count = len(self._rows_to_mark) + len(self._rows_to_unmark)
        return row_count + len(self._obsolete_quads) + len(self._unwritten_links)

    @property
    def needs_write(self) -> bool:
        """Whether a change is due, or some marks are outdated."""
        return bool(self.change_count or self._outdated_marks)

    def follow(self, rows: Iterable[Row]) -> None:
        """Note the changes that the marks of these solutions need, after the solutions have changed their state."""
        for row in rows:
            if self._waiting_marks and row in self._trigger.rows:
                self._apply_waiting_mark(self._waiting_marks, row)
            self._rows_to_mark.discard(row)
            self._rows_to_unmark.discard(row)
            if not self._trigger.is_done(row):
                if row in self._marked_rows:
                    self._rows_to_unmark.add(row)
            elif row not in self._marked_rows:
                self._rows_to_mark.add(row)
        if not self.needs_write:
            self.retry.reset()

    def read(self, match_quads: QuadMatcher, active_owners: Container[object], find_lapsed: _RowFilter) -> None:
        """Let the solutions with a stored mark count as handled, and note the changes that the stored marks need.

        `active_owners` has the `owner` of each trigger in the settings. `find_lapsed` returns those of the marked
        solutions that have gone and come back since their run.
        """
        stored = self._format.find_stored_marks(match_quads, active_owners)
        known_rows = self._marked_rows.copy()  # if one of these is pending, then it has gone and come back
        self.reset()
        settled_rows = self._compare(stored, known_rows, find_lapsed) if stored else set()
        self.follow(row for row in self._trigger.rows if row not in settled_rows)

    def _compare(self, stored: list[Quad], known_rows: set[Row], find_lapsed: _RowFilter) -> set[Row]:
        """Match the solutions with the stored marks. Return the solutions that are now both done and marked."""
        stored_links = set(filter(is_link, stored))
        marks = UnclaimedMarks(filterfalse(is_link, stored), self._format, self._trigger.summed_columns)
        unmarked_rows = {}
        for row in self._trigger.rows:
            digests = self._format.compute_digests(row)
            if entry := marks.claim(digests.full):
                self._adopt(row, digests, *entry)
            else:
                unmarked_rows[row] = digests
        for row, digests in unmarked_rows.items():  # only now, so that none takes the exact mark of another
            if entry := marks.claim_close(row):
                self._adopt(row, digests, *entry)
        unclaimed = marks.list_marks()
        outdated = [*self._outdated_marks.values(), *filterfalse(self._format.is_own, unclaimed)]
        self._links = set(map(self._format.build_link, {mark.subject for mark in outdated}))
        self._unwritten_links = self._links - stored_links
        self._obsolete_quads = {*unclaimed, *(stored_links - self._links)}
        handled_rows = self._marked_rows - known_rows
        handled_rows -= find_lapsed(handled_rows)
        replaced_rows = self._find_replaced_rows(unmarked_rows, stored) - known_rows
        for row in (*handled_rows, *replaced_rows):
            self._trigger.skip_run(row)
        return handled_rows

    def _find_replaced_rows(self, digests_by_row: dict[Row, Digests], stored: list[Quad]) -> set[Row]:
        """Return the solutions that differ from handled ones only by a value of which a run has left a note."""
        if not digests_by_row or not self._trigger.update.replaced_variables:
            return set()
        stored_digests = [Digests.of(mark) for mark in stored]
        full_digests = {digests.full for digests in stored_digests}
        kept_digests = {digests.kept for digests in stored_digests}
        return {
            row
            for row, digests in digests_by_row.items()
            if digests.kept in kept_digests and self._has_noted_value(row, full_digests)
        }

    def _has_noted_value(self, row: Row, stored_digests: Container[str]) -> bool:
        return any(
            digest_term(term) in stored_digests
            for name, term in zip(self._trigger.variables, row, strict=True)
            if term is not None and name in self._trigger.update.replaced_variables
        )

    def plan_changes(self) -> MarkChanges:
        """Return the next write that brings the marks up to date. New marks come before those that they replace."""
        added = self._build_marks(islice(self._rows_to_mark, MAX_MARKS_PER_WRITE))
        removed = {
            row: self._outdated_marks.get(row) or self._format.build_mark(row)
            for row in islice(self._rows_to_unmark, MAX_MARKS_PER_WRITE - len(added))
        }
        obsolete = list(islice(self._obsolete_quads, MAX_MARKS_PER_WRITE - len(added) - len(removed)))
        return MarkChanges(added, removed, obsolete, links=list(self._unwritten_links))

    def plan_rewrite(self) -> MarkChanges:
        """Return a write that replaces some outdated marks. No other change may be due."""
        rows = list(islice(self._outdated_marks, _MAX_REWRITTEN_MARKS_PER_WRITE))
        return MarkChanges(self._build_marks(rows), {}, [self._outdated_marks[row] for row in rows])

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
        return changes._replace(notes=[self._format.build_note(term) for term in replacing_values])

    def record_write(self, changes: MarkChanges) -> None:
        """Note that the dataset has some changes. Their write may have changed the solutions again."""
        if self._outdated_marks:
            for row in changes.removed:
                self._outdated_marks.pop(row, None)
            for row in changes.added:
                if (mark := self._outdated_marks.pop(row, None)) is not None:
                    self._obsolete_quads.add(mark)
        self._marked_rows.difference_update(changes.removed)
        self._marked_rows.update(changes.added)
        self._obsolete_quads.difference_update(changes.obsolete, changes.added.values())
        self._obsolete_quads.update(changes.notes)
        self._unwritten_links.difference_update(changes.links)
        self._drop_unneeded_links()
        self.retry.reset()
        self.follow([*changes.removed, *changes.added])

    def _drop_unneeded_links(self) -> None:
        if self._links and not (self._outdated_marks or self._waiting_marks or self._unwritten_links):
            self._obsolete_quads.update(self._links)
            self._links.clear()

    def _build_marks(self, rows: Iterable[Row]) -> dict[Row, Quad]:
        return {row: self._format.build_mark(row) for row in rows}
