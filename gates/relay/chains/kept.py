"""The parcels that a node keeps for neighbours that missed them: the newest of all chains, bounded by bytes and by age.

The newest parcel of a chain stays longer, as long as there is room: who was away and is given it knows by its signature that
there was something before it.  That of a chain that begins here stays in any case.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import deque
from dataclasses import dataclass
from operator import attrgetter

from triplewire.gates.relay.protocol.parcels import Parcel

_first = attrgetter("parcel.first")
_last = attrgetter("parcel.last")
_added_at = attrgetter("added_at")


@dataclass(slots=True, eq=False)
class _Entry:
    parcel: Parcel
    added_at: float
    forgotten: bool = False


class _Shelf:
    """One chain's parcels by their numbers, none of which overlap; what has gone at the front is cleared away now and then."""

    __slots__ = ("entries", "start")

    def __init__(self) -> None:
        self.entries: list[_Entry] = []
        self.start = 0

    def __len__(self) -> int:
        return len(self.entries) - self.start

    def put(self, entry: _Entry) -> bool:
        """Whether it was put there: not where one of its numbers is there already."""
        parcel, entries = entry.parcel, self.entries
        if not len(self) or entries[-1].parcel.last < parcel.first:
            entries.append(entry)
            return True
        at = bisect_left(entries, parcel.first, lo=self.start, key=_last)
        if entries[at].parcel.first <= parcel.last:
            return False
        entries.insert(at, entry)
        return True

    def drop(self, entry: _Entry) -> None:
        if self.entries[self.start] is not entry:
            del self.entries[bisect_left(self.entries, entry.parcel.first, lo=self.start, key=_first)]
            return
        self.start += 1
        if self.start > len(self):
            del self.entries[: self.start]
            self.start = 0

    def between(self, first: int, last: int) -> list[Parcel]:
        begin = bisect_left(self.entries, first, lo=self.start, key=_last)
        end = bisect_right(self.entries, last, lo=begin, key=_first)
        return [entry.parcel for entry in self.entries[begin:end]]

    def head(self, since: float | None) -> tuple[int, int] | None:
        begin = self.start
        if since is not None:
            # They are in the order of their numbers, which is that of time but for those that came late: near enough.
            begin = bisect_left(self.entries, since, lo=begin, key=_added_at)
            if begin == len(self.entries):
                return None
        return self.entries[begin].parcel.first, self.entries[-1].parcel.last


class Kept:
    """The newest parcels of all chains: at most `most_bytes`, as on the wire, and none that is older than `seconds` but the last of its chain.

    Times are of one clock that never goes back, in seconds.
    """

    def __init__(self, most_bytes: int, seconds: float) -> None:
        self._most_bytes = most_bytes
        self._seconds = seconds
        self._entries: deque[_Entry] = deque()  # in the order in which they came
        self._shelves: dict[bytes, _Shelf] = {}
        # The last ones of their chains: they are too old, and stay while there is room
        self._lasts: dict[bytes, _Entry] = {}
        self._own: set[bytes] = set()
        self.size = 0  # of what is kept, in bytes as on the wire
        self._forgotten = 0  # of the entries: they go when they come up, or are too many

    def __len__(self) -> int:
        return len(self._entries) - self._forgotten + len(self._lasts)

    def add(self, parcel: Parcel, now: float, *, own: bool = False) -> None:
        """Keep it, unless one of its numbers is kept already, or it alone is too much; the oldest go to make room.

        The last one of an `own` chain is never too much.
        """
        if own:
            self._own.add(parcel.chain)
        if own or len(parcel.data) <= self._most_bytes:
            self._put(_Entry(parcel, now))
        self.expire(now)

    def between(self, chain: bytes, first: int, last: int) -> list[Parcel]:
        """The parcels that have one of these numbers, in order."""
        shelf = self._shelves.get(chain)
        return shelf.between(first, last) if shelf is not None else []

    def head(self, chain: bytes, since: float | None = None) -> tuple[int, int] | None:
        """The first and the last number that is kept of a chain, or that came at the time `since` or later; None where none is.

        Between them some may be missing.
        """
        shelf = self._shelves.get(chain)
        return shelf.head(since) if shelf is not None else None

    def recent(self, chain: bytes, since: float) -> int | None:
        """The first number of what came then or later, but for a last one that may go as soon as the next comes."""
        head, last = self.head(chain, since), self._lasts.get(chain)
        return head[0] if head is not None and (last is None or last.parcel.first != head[0]) else None

    def forget(self, chain: bytes) -> None:
        """Keep nothing more of a chain."""
        shelf = self._shelves.pop(chain, None)
        if shelf is None:
            return
        self._own.discard(chain)
        last = self._lasts.pop(chain, None)
        for entry in shelf.entries[shelf.start :]:
            self.size -= len(entry.parcel.data)
            if entry is not last:
                entry.forgotten = True
                self._forgotten += 1
        if self._forgotten > len(self._entries) // 2:
            self._entries = deque(entry for entry in self._entries if not entry.forgotten)
            self._forgotten = 0

    def expire(self, now: float) -> None:
        """Let go of what is over the bounds; `add` does this for itself."""
        oldest = now - self._seconds
        while self._entries and self._entries[0].added_at < oldest:
            entry = self._entries.popleft()
            if entry.forgotten:
                self._forgotten -= 1
            elif self._is_last(entry):
                self._lasts[entry.parcel.chain] = entry
            else:
                self._drop(entry)
        while self.size > self._most_bytes and (least := self._least()) is not None:
            self._drop(least)

    def _least(self) -> _Entry | None:
        """What goes first to make room, which is taken out here."""
        for chain in self._lasts:
            if chain not in self._own:
                return self._lasts.pop(chain)
        while self._entries:
            entry = self._entries.popleft()
            if entry.forgotten:
                self._forgotten -= 1
            elif entry.parcel.chain not in self._own or not self._is_last(entry):
                return entry
            else:
                self._lasts[entry.parcel.chain] = entry
        return None

    def _is_last(self, entry: _Entry) -> bool:
        return self._shelves[entry.parcel.chain].entries[-1] is entry

    def _drop(self, entry: _Entry) -> None:
        self.size -= len(entry.parcel.data)
        shelf = self._shelves[entry.parcel.chain]
        shelf.drop(entry)
        if not len(shelf):
            del self._shelves[entry.parcel.chain]

    def _put(self, entry: _Entry) -> None:
        shelf = self._shelves.get(entry.parcel.chain)
        if shelf is None:
            shelf = self._shelves[entry.parcel.chain] = _Shelf()
        if shelf.put(entry):
            self._entries.append(entry)
            self.size += len(entry.parcel.data)
            before = self._lasts.get(entry.parcel.chain)
            if before is not None and not self._is_last(before):
                self._drop(self._lasts.pop(entry.parcel.chain))


class Unreplicated:
    """What was published here that nobody else may have, from which item of the own chain on: the next who comes is given it.

    There was no neighbour; or the last ones may have been dead for as long as that takes to be noticed.  Of what is
    `kept`, what is not older than `kept_s`; a neighbour that is gone may have had nothing for `silent_s`.  Times are of
    one clock that never goes back, in seconds.
    """

    def __init__(self, kept: Kept, kept_s: float, silent_s: float) -> None:
        self._kept = kept
        self._kept_s = kept_s
        self._silent_s = silent_s
        self._from: tuple[bytes, int] | None = None
        self._given: tuple[bytes, int] | None = None  # to somebody, at that time
        self._given_at = 0.0

    def __bool__(self) -> bool:
        """Whether there is such a thing."""
        return self._from is not None

    def published(self, parcel: Parcel) -> None:
        """This one, while nobody was there."""
        if self._from is None:
            self._from = parcel.chain, parcel.first

    def give(self, now: float) -> list[Parcel]:
        """All of it, as somebody is there."""
        if self._from is None:
            return []
        chain, first = self._given = self._from
        self._from, self._given_at = None, now
        oldest, newest = self._kept.head(chain, now - self._kept_s) or (1, 0)
        return self._kept.between(chain, max(first, oldest), newest)

    def left(self, own: bytes | None, now: float) -> None:
        """The last neighbour is gone; `own` is the chain that is published here."""
        since = now - self._silent_s
        if self._from is not None or own is None:
            return
        if self._given is not None and self._given[0] == own and self._given_at >= since:
            self._from = self._given
        elif (head := self._kept.head(own, since)) is not None:
            self._from = own, head[0]

    def forget(self, chain: bytes) -> None:
        """It is over."""
        if self._from is not None and self._from[0] == chain:
            self._from = None
