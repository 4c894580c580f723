"""The rule by which an input or a history counts as dropping most of what it gets."""

from __future__ import annotations

from collections import deque

_RECENT_ITEM_COUNT = 100
_MIN_ALARMING_DROPS = 5  # among the few items just after a start, fewer may be chance
_ALARMING_CONSECUTIVE_DROPS = 10


class DropShare:
    """The share of dropped items in the last groups, such as messages, that together have at least 100 items.

    One thread records, and any thread may read the properties.
    """

    def __init__(self) -> None:
        self._groups: deque[tuple[int, int]] = deque()
        self._item_count = self._dropped_count = self._consecutive_count = 0

    @property
    def is_dropping_most(self) -> bool:
        """Whether most of the recent items were dropped, or the last few groups completely."""
        alarming_count = max(_MIN_ALARMING_DROPS, self._item_count // 2 + 1)
        return self._dropped_count >= alarming_count or self._consecutive_count >= _ALARMING_CONSECUTIVE_DROPS

    @property
    def is_empty(self) -> bool:
        """Whether no item has been counted."""
        return not self._item_count

    def record(self, item_count: int, dropped_count: int) -> None:
        """Count a group of items that have arrived together."""
        if not item_count:
            return
        self._groups.append((item_count, dropped_count))
        self._item_count += item_count
        self._dropped_count += dropped_count
        self._consecutive_count = self._consecutive_count + 1 if dropped_count == item_count else 0
        while self._item_count - self._groups[0][0] >= _RECENT_ITEM_COUNT:
            old_item_count, old_dropped_count = self._groups.popleft()
            self._dropped_count -= old_dropped_count
            self._item_count -= old_item_count
