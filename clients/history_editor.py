"""Editors that delete, rename and add the points of one history, blocking and for asyncio."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Protocol, TypeVar, Unpack

from triplewire.clients.protocol.flows import HttpFlow
from triplewire.clients.protocol.history_edits import (
    Backfill,
    Deletion,
    DeletionOptions,
    HistoryEdit,
    HistoryEditFlows,
    Rename,
)

T = TypeVar("T")


class _EditRunner(Protocol):
    def __call__(self, create_flow: Callable[[HistoryEditFlows], HttpFlow[T]], /) -> T: ...


class _AsyncEditRunner(Protocol):
    def __call__(self, create_flow: Callable[[HistoryEditFlows], HttpFlow[T]], /) -> Awaitable[T]: ...


class HistoryEditor:
    """An editor of one history, as returned by a client's `edit_history`. It does not change the dataset.

    Each method raises `BrokerRefused` if the history does not exist, the arguments are invalid, or the client lacks the
    rights. After `ConnectionLost` the change may have been made, which `edits` shows.
    """

    def __init__(self, run: _EditRunner) -> None:
        self._run = run

    def delete(self, *, dry_run: bool = False, **options: Unpack[DeletionOptions]) -> Deletion:
        """Delete the points that satisfy all the given options.

        Args:
            dry_run: Only count the points.
            **options: Any of the following, but at least one of `key`, `start` and `end`.

        Keyword Args:
            key (object): A key, a list of keys, or a dict by variable, as in `SparqlClient.points`.
            start (datetime | date | str): The start of the period, inclusive.
            end (datetime | date | str): The end of the period, exclusive.
            timezone (ZoneInfo | str): The zone of times that have none. The default is UTC.
            above (float): Delete only numbers greater than this.
            below (float): Delete only numbers less than this.
        """
        return self._run(lambda flows: flows.delete(options, dry_run=dry_run))

    def rename(self, key: object, new_key: object, *, dry_run: bool = False) -> Rename:
        """Move the points of a key to another key. Where both have a point at one time, that of the new key stays.

        Args:
            key: The key. If it has several variables, a dict with a term for any of them.
            new_key: The new key, or a dict with the terms to replace. A plain string becomes the same kind of term as
                the one that it replaces.
            dry_run: Only count the points.
        """
        return self._run(lambda flows: flows.rename(key, new_key, dry_run=dry_run))

    def upload(self, tsv: bytes) -> Backfill:
        """Add the points of a TSV document, such as a page of `download_points`. Repeating it is harmless."""
        return self._run(lambda flows: flows.upload(tsv))

    def edits(self) -> list[HistoryEdit]:
        """Return the edits that can be undone, newest first."""
        return self._run(HistoryEditFlows.list_edits)

    def iter_edits(self) -> Iterator[HistoryEdit]:
        """Yield the same edits as `edits`, but fetch one page at a time. Do not undo edits during the iteration."""
        before = None
        while True:
            page, before = self._run(partial(HistoryEditFlows.fetch_edit_page, before=before))
            yield from page
            if before is None:
                return

    def undo(self, edit: str) -> int:
        """Take back the edit with this ID, and return the number of restored or removed points.

        For a backfill, this restores the points that were replaced, and removes those that were added.
        """
        return self._run(lambda flows: flows.undo(edit))


class AsyncHistoryEditor:
    """The asyncio version of `HistoryEditor`."""

    def __init__(self, run: _AsyncEditRunner) -> None:
        self._run = run

    async def delete(self, *, dry_run: bool = False, **options: Unpack[DeletionOptions]) -> Deletion:
        """Delete points. See `HistoryEditor.delete`."""
        return await self._run(lambda flows: flows.delete(options, dry_run=dry_run))

    async def rename(self, key: object, new_key: object, *, dry_run: bool = False) -> Rename:
        """Move the points of a key to another key. See `HistoryEditor.rename`."""
        return await self._run(lambda flows: flows.rename(key, new_key, dry_run=dry_run))

    async def upload(self, tsv: bytes) -> Backfill:
        """Add the points of a TSV document. See `HistoryEditor.upload`."""
        return await self._run(lambda flows: flows.upload(tsv))

    async def edits(self) -> list[HistoryEdit]:
        """Return the edits that can be undone, newest first."""
        return await self._run(HistoryEditFlows.list_edits)

    async def undo(self, edit: str) -> int:
        """Take back an edit, and return the number of restored or removed points. See `HistoryEditor.undo`."""
        return await self._run(lambda flows: flows.undo(edit))
