"""Finds out which logged imports a copy of a dataset has, after a move to another disk or a restore.

A copy has a new ID, which no record of the log names. But it has the history of its origin up to some moment. So the
newest import that has left a line in the copy marks that moment, and the copy has all earlier imports into the same
origin too, even if their values were replaced since. The records of these imports get the copy's ID. This happens
before the first import or undo changes the copy, and from then on the log alone is right again.

An import that has added nothing leaves no trace. If it directly follows that moment, the copy counts as having it,
because an undo then keeps its readings instead of removing them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain, islice, takewhile
from typing import Final
from urllib.parse import urlsplit

from pyoxigraph import Quad

from .corrections import HAS_RESULT, NUMERIC_VALUE, SIMPLE_RESULT, UNIT
from .import_log import ImportRecord
from .stored_readings import QuadLookup, batch_readings, fetch_subjects, parse_lines

_VALUE_PREDICATES: Final = (SIMPLE_RESULT, HAS_RESULT, NUMERIC_VALUE)


def recognize_imports(
    all_records: Sequence[ImportRecord],
    lookup: QuadLookup,
    dataset_id: str,
    destination: str,
    subject: ImportRecord | None = None,
) -> None:
    """Add a dataset's ID to the records of the imports that it has from its origin.

    If the log knows the dataset already, search only the imports into the other datasets of `subject`, which is about
    to be undone or repeated. Version 1.1.0 recorded imports into a copy without this search.

    Raises:
        ClientError: The broker did not answer a query.
    """
    records = [record for record in all_records if not record.history]
    known = [record for record in records if dataset_id in record.read_dataset_ids()]
    unknown = [record for record in records if dataset_id not in record.read_dataset_ids()]
    origins = set(subject.read_dataset_ids() if subject else ())
    related_ids = {record.id for record in unknown if origins.intersection(record.read_dataset_ids())}
    candidates = [record for record in unknown if record.id in related_ids or not known]
    if not dataset_id or not candidates or lookup.is_empty():
        return
    # Another broker can have received the same readings, so the likely origin comes first.
    server = _strip_path(destination)
    candidates.sort(
        key=lambda each: (each.id in related_ids, _strip_path(each.destination) == server, each.last_run_ns)
    )
    for newest in reversed(candidates):
        # One query must do for each of the other imports, because an unrelated dataset has none of them.
        earlier = [record for record in candidates if record.created_ns < newest.created_ns]
        if _has_added_line(newest, known, earlier, lookup, max_batches=None if newest.id in related_ids else 1):
            break
    else:
        return
    origin = newest.read_dataset_ids()[-1], newest.destination
    history = [record for record in unknown if record.has_reached(*origin)]
    earlier = [record for record in history if record.created_ns <= newest.last_run_ns]
    for record in [*earlier, *takewhile(_leaves_no_trace, history[len(earlier) :])]:
        record.save_dataset_ids(*record.read_dataset_ids(), dataset_id)


def _strip_path(destination: str) -> str:
    return urlsplit(destination).netloc or destination


def _has_added_line(
    record: ImportRecord,
    known: Sequence[ImportRecord],
    earlier: Sequence[ImportRecord],
    lookup: QuadLookup,
    max_batches: int | None,
) -> bool:
    """Return whether the dataset has a line that an import has added, and that is in none of the `known` imports.

    An import can bring back a value of an `earlier` one. Such a line counts only if the import has added no others.
    In a dataset that is known, only results count, because the undo of another import can have left the other lines.
    """
    if not record.knows_present_lines:
        return False
    added: set[int] = set()
    stored: set[int] = set()
    for batch in islice(batch_readings(record.read_owned_readings()), max_batches):
        added.update(map(hash, chain.from_iterable(batch)))
        if (quads := fetch_subjects(batch, lookup)) is not None:
            lines = _select_results(parse_lines(batch)) if known else parse_lines(batch)
            stored.update(hash(line) for line, quad in lines.items() if quad in quads)
        if stored and not (known or earlier):
            return True
    for other in known:
        if stored:
            stored.difference_update(_hash_readings(other))
    for other in earlier:
        if stored:
            added.difference_update(_hash_readings(other))
    return not stored.isdisjoint(added or stored)


def _select_results(lines: dict[bytes, Quad]) -> dict[bytes, Quad]:
    """Return the lines that state a value, and those that correct only a quantity's unit."""
    values = {line: quad for line, quad in lines.items() if quad.predicate in _VALUE_PREDICATES}
    subjects = {quad.subject for quad in values.values()}
    units = {line: quad for line, quad in lines.items() if quad.predicate == UNIT and quad.subject not in subjects}
    return values | units


def _hash_readings(record: ImportRecord) -> Iterator[int]:
    return map(hash, chain.from_iterable(record.read_readings()))


def _leaves_no_trace(record: ImportRecord) -> bool:
    return not record.knows_present_lines or not any(record.read_owned_readings())
