"""The changes that disconnected subscribers miss, stored and merged once for all subscribers of a query.

All subscribers of a query receive the same delta objects. Those that are disconnected share a *chain* of positions, in
which each position holds the change that leads to the next. A subscriber holds two positions: the one before the first
delta that it missed, and the one after the last. A further delta only moves the second one step ahead.

    A leaves                 B and C leave                                now
       o ----- 40 deltas, merged ----- o ----- 7 deltas, merged ----- o ----- newest delta ----- o

A position that nobody holds is removed, and the changes on its two sides are merged. So replaced values cancel out, and
a chain's length depends on the number of its subscribers, not on that of the updates. Only the newest delta stays
unmerged, because a subscriber that has just left finds the chain through it.

Rows can also cancel out across positions, so the chain gives only an upper bound of what a subscriber has missed. If a
send queue needs the exact number, or a subscriber receives other deltas than the rest, that subscriber leaves the chain
and merges its own changes. All of this runs on the event loop.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from weakref import WeakValueDictionary

from triplewire.broker.model import BindingsDelta
from triplewire.broker.model.coalescing import CoalescedDelta


def count_changed_rows(delta: BindingsDelta) -> int:
    """Return the number of distinct rows that a delta adds or removes."""
    return len(delta.added) + len(delta.removed)


class _Position:
    """A point in a chain of changes.

    Attributes:
        change: The change that leads to the next position, or None if there is none.
        row_offset: A number that rises along the chain by at least the rows of each change.
        holder_count: How many ranges of missed changes start or end here.
        combinations: The combined changes that start here, by their end and the IDs of the deltas that precede them.
            Each entry holds those deltas, so that their IDs are not reused.
    """

    __slots__ = ("__weakref__", "change", "combinations", "holder_count", "next", "previous", "row_offset")

    def __init__(self) -> None:
        self.previous: _Position | None = None
        self.next: _Position | None = None
        self.change: BindingsDelta | CoalescedDelta | None = None
        self.row_offset = 0
        self.holder_count = 0
        self.combinations: dict[_Position, dict[tuple[int, ...], tuple[BindingsDelta, Sequence[BindingsDelta]]]] = {}

    def append(self, delta: BindingsDelta) -> None:
        """Extend the chain, which must end here, by a delta."""
        self.change = delta
        _positions_by_delta_id[id(delta)] = self
        self.link(_Position(), count_changed_rows(delta))

    def link(self, following: _Position, row_count: int) -> None:
        """Continue the chain, which must end here, with `following` and the positions after it."""
        self.next = following
        following.previous = self
        shift = self.row_offset + row_count - following.row_offset
        position: _Position | None = following
        while position is not None:
            position.row_offset += shift
            position = position.next
        if self.previous is not None:
            self.previous.remove_if_unused()

    def release(self) -> None:
        """Give up one hold on this position."""
        self.holder_count -= 1
        if not self.holder_count:
            self.remove_if_unused()

    def remove_if_unused(self) -> None:
        """Take this position out of its chain, unless it is held or precedes the newest delta."""
        previous, following = self.previous, self.next
        if self.holder_count or (previous and following and not following.next):
            return
        change = self.change
        self.previous = self.next = self.change = None
        self.combinations.clear()
        if following is not None:
            following.previous = previous
        if previous is not None:
            previous.next = following
        if previous is not None and following is not None:
            previous.merge(change)
        elif previous is not None:
            previous.change = None
            previous.remove_if_unused()
        elif following is not None:
            following.remove_if_unused()

    def merge(self, change: BindingsDelta | CoalescedDelta | None) -> None:
        """Merge a later change into this position's."""
        if change is None:
            return
        if not isinstance(self.change, CoalescedDelta):
            self.change = _coalesce(change.vars, [self.change])
        self.change.add(change.net_delta() if isinstance(change, CoalescedDelta) else change)
        # Near the end of the chain, where each update is merged, rows that have cancelled out stop counting.
        following = self.next
        if following is not None and following.next is not None and following.next.next is None:
            shift = self.row_offset + len(self.change) - following.row_offset
            following.row_offset += shift
            following.next.row_offset += shift


# The position before a delta. An entry is outdated if the position's change is no longer that delta.
_positions_by_delta_id: WeakValueDictionary[int, _Position] = WeakValueDictionary()


class MissedChanges:
    """The changes of one subscription's results since its connection was lost. Call `discard` before dropping it.

    Attributes:
        max_row_count: An upper bound of the rows in the net change. It is exact after `stop_sharing`.
    """

    __slots__ = ("_end", "_is_sharing", "_own_changes", "_start", "_vars", "max_row_count")

    def __init__(self, variables: tuple[str, ...]) -> None:
        self._vars = variables
        self._own_changes: CoalescedDelta | None = None
        self._start: _Position | None = None
        self._end: _Position | None = None
        self._is_sharing = True
        self.max_row_count = 0

    def add(self, delta: BindingsDelta) -> None:
        """Record a delta that the query's other subscribers receive now too."""
        position = self._find_position_before(delta) if self._is_sharing else None
        if position is None:
            self.stop_sharing()
            self.add_own(delta)
            return
        if self._start is None:
            self._start = position
            position.holder_count += 1
        previous_end = self._end
        end = self._end = position.next
        assert end is not None
        end.holder_count += 1
        if previous_end is not None:
            previous_end.release()
        self.max_row_count = len(self._own_changes or ()) + end.row_offset - self._start.row_offset

    def add_own(self, delta: BindingsDelta) -> None:
        """Record a delta without sharing it, such as one that the other subscribers have received long ago."""
        if self._own_changes is None:
            self._own_changes = CoalescedDelta(self._vars)
        self.max_row_count -= len(self._own_changes)
        self._own_changes.add(delta)
        self.max_row_count += len(self._own_changes)

    def count_rows(self) -> int:
        """Return the exact number of rows in the net change."""
        return count_changed_rows(self.combine()) if self._is_sharing else self.max_row_count

    def combine(self, earlier_deltas: Sequence[BindingsDelta] = ()) -> BindingsDelta:
        """Return the net change of `earlier_deltas` and the missed changes.

        Subscribers that have missed the same deltas get the same object, which is thus encoded and compressed once.
        """
        changes = (*earlier_deltas, self._own_changes)
        if self._start is None or self._end is None or self._own_changes:
            return _coalesce(self._vars, (*changes, *self._iterate_shared_changes())).net_delta()
        if self._end not in self._start.combinations:
            self._start.combinations = {self._end: {}}  # the others are outdated
        combinations = self._start.combinations[self._end]
        key = tuple(map(id, earlier_deltas))
        if key not in combinations:
            delta = _coalesce(self._vars, (*changes, *self._iterate_shared_changes())).net_delta()
            combinations[key] = delta, earlier_deltas
        return combinations[key][0]

    def stop_sharing(self) -> None:
        """Merge all changes for this subscription alone from now on, so that `max_row_count` is exact."""
        if self._is_sharing:
            delta = self.combine()
            self.discard()
            self._is_sharing = False
            self.add_own(delta)

    def discard(self) -> None:
        """Forget all changes, and release the shared ones."""
        for position in (self._start, self._end):
            if position is not None:
                position.release()
        self._start = self._end = self._own_changes = None
        self.max_row_count = 0

    def _find_position_before(self, delta: BindingsDelta) -> _Position | None:
        """Return the position from which `delta` leads on, or None if the chain continues with another change."""
        end = self._end
        if end is not None and end.next is not None:
            position = end if end.change is not None else end.next
            return position if position.change is delta else None
        known = _positions_by_delta_id.get(id(delta))
        if known is not None and known.change is delta:
            if end is None:
                return known
            # A subscriber that has just left was notified first, and has started a chain. Join the two.
            if known.previous is None and known.next is not end and known.next and known.next.next is None:
                end.link(known, 0)
                return known
        position = end or _Position()
        position.append(delta)
        return position

    def _iterate_shared_changes(self) -> Iterator[BindingsDelta | CoalescedDelta | None]:
        position = self._start
        while position is not None and position is not self._end:
            yield position.change
            position = position.next


def _coalesce(variables: tuple[str, ...], changes: Iterable[BindingsDelta | CoalescedDelta | None]) -> CoalescedDelta:
    net_change = CoalescedDelta(variables)
    for change in changes:
        if change:
            net_change.add(change.net_delta() if isinstance(change, CoalescedDelta) else change)
    return net_change
