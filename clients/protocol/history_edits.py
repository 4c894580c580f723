"""The client side of the requests that change a history, as flows (see `flows.py`)."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sized
from dataclasses import dataclass
from datetime import datetime, tzinfo
from http import HTTPStatus
from typing import Any, TypedDict, TypeVar

from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused
from triplewire.broker.wire.media import TSV_RESULTS_FORMAT
from triplewire.jsap.forced_bindings import format_similar_or_all_names_hint

from .flows import HttpFlow, HttpRequestAction, HttpRequestFlows
from .histories import Parameters, Time, format_keys, format_time_options

T = TypeVar("T")


class DeletionOptions(TypedDict, total=False):
    """The keyword arguments that select the points to delete. `HistoryEditor.delete` describes them."""

    key: object
    start: Time | None
    end: Time | None
    timezone: tzinfo | str | None
    above: float | None
    below: float | None


@dataclass(frozen=True, slots=True)
class Deletion:
    """The result of deleting points.

    Attributes:
        deleted: The number of points.
        edit: The ID for `undo`, or None if nothing was changed.
        kept: The number of selected points that stay, because in a history of states they are present values.
    """

    deleted: int
    edit: str | None
    kept: int = 0


@dataclass(frozen=True, slots=True)
class Rename:
    """The result of renaming a key.

    Attributes:
        moved: The number of points that now have the new key.
        dropped: The number of points that were not moved, because the new key has a point at the same time. A history
            of states also drops the points that are later than the new key's present value.
        edit: The ID for `undo`, or None if nothing was changed.
    """

    moved: int
    dropped: int
    edit: str | None


@dataclass(frozen=True, slots=True)
class Backfill:
    """The result of adding points.

    Attributes:
        stored: The number of points that were stored.
        replaced: How many of those replaced a point with another value.
        expired: The number of points that were not stored, because they are older than the history's `max_age`.
        skipped: The number of points that a history of states did not store, because they are in the future or
            not before their key's present value.
        edits: The IDs for `undo` of the requests that stored points, oldest first.
        out_of_range: The number of points that were not stored, because they are outside the `range` of the inputs.
        unchanged: How many of the stored points the history already had, with the same value.
    """

    stored: int = 0
    replaced: int = 0
    expired: int = 0
    skipped: int = 0
    edits: tuple[str, ...] = ()
    out_of_range: int = 0
    unchanged: int = 0

    def __add__(self, other: Backfill) -> Backfill:
        return Backfill(
            self.stored + other.stored,
            self.replaced + other.replaced,
            self.expired + other.expired,
            self.skipped + other.skipped,
            self.edits + other.edits,
            self.out_of_range + other.out_of_range,
            self.unchanged + other.unchanged,
        )

    def describe_omissions(self) -> list[str]:
        """Return a sentence for each reason for which points were not stored."""
        counts = {
            "older than the history's max_age": self.expired,
            "in the future, or not before their key's present value": self.skipped,
            "outside the range that the history's inputs accept": self.out_of_range,
        }
        return [f"{count:,} points were not stored: they are {reason}" for reason, count in counts.items() if count]


@dataclass(frozen=True, slots=True)
class HistoryEdit:
    """A change of a history that can still be undone.

    Attributes:
        edit: The ID for `undo`.
        kind: `delete`, `rename` or `backfill`.
        time: When the change was made.
        points: The number of points that the edit deleted, moved, dropped or stored.
    """

    edit: str
    kind: str
    time: datetime
    points: int


class HistoryEditFlows:
    """A factory of flows that change the history at `url`. `HistoryEditor` describes each of them."""

    def __init__(self, requests: HttpRequestFlows, url: str) -> None:
        self._requests = requests
        self._url = url

    def delete(self, options: DeletionOptions, *, dry_run: bool) -> HttpFlow[Deletion]:
        """Delete the selected points."""
        known_options = tuple(DeletionOptions.__annotations__)
        for option in options:
            if option not in known_options:  # to ignore it would delete too much
                raise TypeError(f"unknown argument {option!r}{format_similar_or_all_names_hint(option, known_options)}")
        key = options.get("key")
        if isinstance(key, Mapping) and not key:
            raise ValueError("key names no variable; leave it out to delete from all keys")
        limits = {"above": options.get("above"), "below": options.get("below")}
        parameters = (
            *format_keys(key),
            *format_time_options(options),
            *((name, str(limit)) for name, limit in limits.items() if limit is not None),
            *_format_dry_run(dry_run),
        )
        call = HttpRequestAction("DELETE", self._url, parameters, is_safe_to_retry=dry_run)
        return self._request(call, lambda reply: Deletion(reply["deleted"], reply["edit"], reply["kept"]))

    def rename(self, key: object, new_key: object, *, dry_run: bool) -> HttpFlow[Rename]:
        """Move the points of a key to another key."""
        new_terms = new_key.values() if isinstance(new_key, Mapping) else [new_key]
        for terms in new_terms:
            if isinstance(terms, Sized) and (len(terms) == 0 or (isinstance(terms, list) and "" in terms)):
                raise ValueError("the new key is empty")
        new_parameters = ((f"new_{name}", text) for name, text in format_keys(new_key))
        parameters = (*format_keys(key), *new_parameters, *_format_dry_run(dry_run))
        call = HttpRequestAction("POST", f"{self._url}/rename", parameters, is_safe_to_retry=dry_run)
        return self._request(call, lambda reply: Rename(reply["moved"], reply["dropped"], reply["edit"]))

    def undo(self, edit: str) -> HttpFlow[int]:
        """Take back an edit, and return the number of restored or removed points."""
        call = HttpRequestAction("POST", f"{self._url}/undo", (("edit", edit),))
        return self._request(call, lambda reply: int(reply["restored"] + reply.get("removed", 0)))

    def list_edits(self) -> HttpFlow[list[HistoryEdit]]:
        """Fetch all edits that can be undone."""
        edits, before = yield from self.fetch_edit_page(None)
        while before is not None:
            page, before = yield from self.fetch_edit_page(before)
            edits += page
        return edits

    def fetch_edit_page(self, before: str | None) -> HttpFlow[tuple[list[HistoryEdit], str | None]]:
        """Fetch one page of edits, and the `before` of the next page if there is one."""
        parameters = () if before is None else (("before", before),)
        call = HttpRequestAction("GET", f"{self._url}/edits", parameters, is_safe_to_retry=True)
        return self._request(call, lambda reply: (list(map(_decode_edit, reply["edits"])), reply.get("next")))

    def upload(self, tsv: bytes) -> HttpFlow[Backfill]:
        """Add the points of a TSV document. If the broker finds it too large, send each half on its own."""
        call = HttpRequestAction("POST", self._url, (), {"content-type": TSV_RESULTS_FORMAT.media_type}, tsv)
        try:
            return (yield from self._request(call, _decode_backfill))
        except BrokerRefused as error:
            if error.status != HTTPStatus.REQUEST_ENTITY_TOO_LARGE:
                raise
            header, *rows = tsv.removesuffix(b"\n").split(b"\n")
            if len(rows) < 2:
                raise
        result = Backfill()
        for half in (rows[: len(rows) // 2], rows[len(rows) // 2 :]):
            result += yield from self.upload(b"\n".join([header, *half, b""]))
        return result

    def _request(self, call: HttpRequestAction, decode: Callable[[Any], T]) -> HttpFlow[T]:
        reply = yield from self._requests.request_or_raise(call, "application/json")
        try:
            return decode(json.loads(reply.body))
        except (ValueError, LookupError, TypeError) as error:
            raise BrokerMisbehaved(f"the response to {call.method} {call.url} is not the expected JSON") from error


def _format_dry_run(dry_run: bool) -> Parameters:
    return (("dry_run", "true"),) if dry_run else ()


def _decode_edit(member: Any) -> HistoryEdit:
    return HistoryEdit(member["edit"], member["kind"], datetime.fromisoformat(member["time"]), member["points"])


def _decode_backfill(reply: Any) -> Backfill:
    edits = (reply["edit"],) if reply["stored"] else ()
    return Backfill(
        reply["stored"],
        reply["replaced"],
        reply["expired"],
        reply["skipped"],
        edits,
        reply.get("out_of_range", 0),
        reply.get("unchanged", 0),
    )
