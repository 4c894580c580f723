"""The stored form of a trigger's marks (`marks.py`), and the search for the mark of a solution.

A mark is one quad in `HANDLED_GRAPH`::

    <urn:triplewire:handled:trigger:NAME> <urn:triplewire:handled:update:DIGEST>
    <urn:triplewire:handled:DIGESTS>

The object has up to three digests, FULL-KEPT-ROUNDED, of the names and the values of the solution's variables. One that
does not apply is empty, and hyphens at the end are left out.

| digest | covers |
|---|---|
| FULL | the whole solution |
| KEPT | the solution without the values that a run replaces, if the update has such values |
| ROUNDED | the solution with its sums rounded (`rounding.py`), if it has sums of doubles or floats |

While a trigger has outdated marks, it also has a *link* for each of their subjects. That is a quad like a mark, whose
object is that subject. So those marks are still found if the trigger is edited or renamed again in the meantime.
"""

from __future__ import annotations

import json
from collections.abc import Container, Iterable, Sequence
from hashlib import blake2b
from typing import Any, NamedTuple, Protocol
from urllib.parse import quote

from pyoxigraph import Literal, NamedNode, Quad, Triple

from triplewire.broker.model import QuadMatcher, Row, Term
from triplewire.broker.model.derived_graphs import HANDLED_GRAPH

from .rounding import list_close_roundings, list_rows_with_adjacent_sums, round_row
from .trigger_update import TriggerUpdate

_PREFIX = f"{HANDLED_GRAPH.value}:"
_OWNER_PREFIX = f"{_PREFIX}trigger:"
_DIGEST_SEPARATOR = "-"
_encode_json = json.JSONEncoder(sort_keys=True, check_circular=False).encode


class DescribedTrigger(Protocol):
    """The part of a `Trigger` that decides the form of its marks."""

    section: str
    update: TriggerUpdate
    variables: tuple[str, ...]
    summed_columns: Sequence[int]


class Digests(NamedTuple):
    """The digests in the object of a mark."""

    full: str
    kept: str = ""
    rounded: str = ""

    @classmethod
    def of(cls, mark: Quad) -> Digests:
        """Read the digests of a stored quad, which a client may have written in any form."""
        text = term.value if isinstance(term := mark.object, NamedNode) else ""
        return cls(*text.removeprefix(_PREFIX).split(_DIGEST_SEPARATOR, 2))


def is_about_marks(row: Row) -> bool:
    """Check whether a solution has a term of a mark. A run for it would write another mark, and so never end."""
    return any(
        isinstance(term, NamedNode) and (term.value.startswith(_PREFIX) or term == HANDLED_GRAPH) for term in row
    )


def is_link(quad: Quad) -> bool:
    """Check whether a quad among the marks is a link."""
    return isinstance(term := quad.object, NamedNode) and term.value.startswith(_OWNER_PREFIX)


class MarkFormat:
    """The builder of one trigger's marks, whose subject is `owner`."""

    def __init__(self, trigger: DescribedTrigger) -> None:
        self._trigger = trigger
        query = trigger.update.query
        update_digest = _digest([trigger.update.text, query.default_graphs, query.named_graphs])
        self._predicate = NamedNode(f"{_PREFIX}update:{update_digest}")
        self.owner = NamedNode(f"{_OWNER_PREFIX}{quote(trigger.section.partition('.')[2], safe='')}")

    def build_mark(self, row: Row) -> Quad:
        """Return the mark of a solution."""
        return self._build_quad(self.compute_digests(row))

    def build_note(self, value: Term) -> Quad:
        """Return the note of a value that a run puts into solutions in place of another."""
        return self._build_quad(Digests(digest_term(value)))

    def build_link(self, former_owner: Term) -> Quad:
        """Return the link to a name that has outdated marks of the trigger."""
        return Quad(self.owner, self._predicate, former_owner, HANDLED_GRAPH)

    def _build_quad(self, digests: Digests) -> Quad:
        text = _DIGEST_SEPARATOR.join(digests).rstrip(_DIGEST_SEPARATOR)
        return Quad(self.owner, self._predicate, NamedNode(f"{_PREFIX}{text}"), HANDLED_GRAPH)

    def is_own(self, mark: Quad) -> bool:
        """Check whether a mark has the trigger's present name and update."""
        return mark.predicate == self._predicate and mark.subject == self.owner

    def compute_digests(self, row: Row) -> Digests:
        """Return the digests of a solution."""
        trigger = self._trigger
        replaced = trigger.update.replaced_variables
        kept = self.digest_row(row, replaced) if replaced else ""
        rounded_row = round_row(row, trigger.summed_columns) if trigger.summed_columns else None
        return Digests(self.digest_row(row), kept, "" if rounded_row is None else self.digest_row(rounded_row))

    def digest_row(self, row: Row, omitted_names: Container[str] = ()) -> str:
        """Return the digest of a solution, without some of its variables."""
        pairs = zip(self._trigger.variables, row, strict=True)
        return _digest(
            {name: _describe(term) for name, term in pairs if term is not None and name not in omitted_names}
        )

    def find_stored_marks(self, match_quads: QuadMatcher, active_owners: Container[object]) -> list[Quad]:
        """Return the marks with the trigger's name, and with its earlier names. Hold the store's lock.

        An earlier name is not among the `active_owners`. It has marks of the same update, or a link leads to it.
        """
        of_same_update = match_quads(None, self._predicate, None, HANDLED_GRAPH)
        owners: set[Any] = {mark.subject for mark in of_same_update}
        owners = {self.owner, *(owner for owner in owners if owner not in active_owners)}
        marks = [mark for owner in owners for mark in match_quads(owner, None, None, HANDLED_GRAPH)]
        linked_owners: set[Any] = {link.object for link in filter(is_link, marks)}
        for owner in linked_owners - owners:
            if owner not in active_owners:
                marks += match_quads(owner, None, None, HANDLED_GRAPH)
        return marks


class UnclaimedMarks:
    """Stored marks, each of which at most one solution can claim."""

    def __init__(self, marks: Iterable[Quad], mark_format: MarkFormat, summed_columns: Sequence[int]) -> None:
        self._format = mark_format
        self._summed_columns = summed_columns
        self._marks: dict[str, tuple[Quad, Digests]] = {}  # by the full digest
        self._duplicates: list[Quad] = []
        self._full_by_rounded: dict[str, list[str]] = {}
        self._unrounded_count = 0
        for mark in marks:
            digests = Digests.of(mark)
            if digests.full in self._marks:
                self._duplicates.append(mark)
                continue
            self._marks[digests.full] = mark, digests
            if digests.rounded:
                self._full_by_rounded.setdefault(digests.rounded, []).append(digests.full)
            else:
                self._unrounded_count += 1

    def __bool__(self) -> bool:
        return bool(self._marks or self._duplicates)

    def list_marks(self) -> list[Quad]:
        """Return the marks that no solution has claimed."""
        return [*(mark for mark, _ in self._marks.values()), *self._duplicates]

    def claim(self, full_digest: str) -> tuple[Quad, Digests] | None:
        """Remove and return the mark of exactly one solution, if there is one."""
        entry = self._marks.pop(full_digest, None)
        if entry is not None and not entry[1].rounded:
            self._unrounded_count -= 1
        return entry

    def claim_close(self, row: Row) -> tuple[Quad, Digests] | None:
        """Remove and return the mark of a solution that differs from `row` only in the last digits of its sums."""
        if not self._marks or not self._summed_columns:
            return None
        for rounded_row in list_close_roundings(row, self._summed_columns):
            for full_digest in self._full_by_rounded.get(self._format.digest_row(rounded_row), ()):
                if entry := self.claim(full_digest):
                    return entry
        if self._unrounded_count:  # versions up to 2.0 stored no rounded digest
            for adjacent_row in list_rows_with_adjacent_sums(row, self._summed_columns):
                if entry := self.claim(self._format.digest_row(adjacent_row)):
                    return entry
        return None


def digest_term(term: Term) -> str:
    """Return the digest that the note of a value has."""
    return _digest(_describe(term))


def _describe(term: Any) -> list[Any]:
    """Describe a term for a stored digest, which must not depend on how a version of Oxigraph spells the term."""
    if isinstance(term, Triple):
        return ["triple", *map(_describe, term)]
    if isinstance(term, Literal):
        direction = None if term.direction is None else term.direction.value
        return ["literal", term.value, term.datatype.value, term.language, direction]
    return ["iri" if isinstance(term, NamedNode) else "blank", term.value]


def _digest(value: object) -> str:
    return blake2b(_encode_json(value).encode(), digest_size=16).hexdigest()
