"""Removes the readings of a recorded import from the dataset, except for quads that other sources also supplied.

A dataset is a set, so it does not tell how many sources supplied a quad. The import *owns* a quad of a reading if
the dataset lacked that quad before the import. Undoing the import removes the quads that it owns, with two exceptions:

- A quad that a later import also contains stays, and that import becomes its owner.
- If someone has given an observation another value, the observation keeps the quads that this value needs.

A result that the import has corrected is restored first (`previous_results.py`). Other subjects, such as the
descriptions of sensors, are never removed. Large sets hold the hashes of lines in place of the lines.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import Final, NamedTuple

from pyoxigraph import NamedNode, Quad, Store

from triplewire.broker.values.namespaces import RDF
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.lexical import SOSA
from triplewire.clients.historic.short_mapping.names import QUDT
from triplewire.clients.sparql import SparqlClient

from .corrections import (
    HAS_RESULT,
    NUMERIC_VALUE,
    SIMPLE_RESULT,
    Observation,
    Overlap,
    fetch_results,
    omit_other_quantities,
    read_results,
    send_corrections,
)
from .import_log import ImportRecord
from .insert_data import build_insert_updates
from .previous_results import (
    PreviousResult,
    Withdrawal,
    read_original_results,
    read_previous_results,
    save_previous_results,
)
from .retries import send_with_retries
from .stored_readings import (
    QuadLookup,
    StoreLookup,
    batch_readings,
    fetch_subjects,
    get_subject,
    has_observations,
    parse_lines,
    read_readings,
    read_result_links,
    select_stored_lines,
)

_LINES_PER_UPDATE: Final = 500
_PREDICATES_THAT_VALUES_NEED: Final = frozenset(
    NamedNode(iri)
    for iri in (f"{RDF}type", f"{SOSA}madeBySensor", f"{SOSA}observedProperty", f"{SOSA}resultTime", f"{QUDT}unit")
)


class UndoCounts(NamedTuple):
    """The number of quads that an undo has removed, and of observations that have got another result back."""

    removed_quads: int
    restored_results: int


def record_overlap(
    record: ImportRecord, overlap: Overlap, all_records: Sequence[ImportRecord], lookup: QuadLookup
) -> None:
    """Record what the dataset has before a run of an import, without forgetting what it had before an earlier run.

    Raises:
        ClientError: The broker did not answer a query.
    """
    is_first_run = not record.knows_present_lines
    confirmed_results = {} if is_first_run else _move_above_later_imports(record, overlap, all_records, lookup)
    if not is_first_run and not _has_any_line(_read_owned_readings(record), lookup):
        is_first_run = True  # The broker has lost the earlier run, or has never got it.
        record.created_ns = record.last_run_ns
        record.save()
    previous_results = {} if is_first_run else read_previous_results(record) | confirmed_results
    # If the result of an earlier run is intact, it is not a previous result, or the undo would restore it.
    intact = set() if is_first_run else {each.observation for each in overlap.corrections if not each.added_quads}
    original_results = read_original_results(record, intact)
    for correction in overlap.corrections:
        previous = PreviousResult(correction.old, record.last_run_ns)
        if correction.observation in intact:
            earlier = previous_results.get(correction.observation, original_results[correction.observation])
            previous = PreviousResult(earlier.quads | correction.removed_quads, earlier.time_ns)
        previous_results[correction.observation] = previous
    save_previous_results(record, previous_results.values())
    if is_first_run:
        record.save_present_lines(overlap.read_present_lines())


def _move_above_later_imports(
    record: ImportRecord, overlap: Overlap, all_records: Sequence[ImportRecord], lookup: QuadLookup
) -> dict[Observation, PreviousResult]:
    """Put a further run above the imports that have corrected its earlier run.

    Return the results that those imports have changed, and that this run does not correct, because it agrees with them.
    """
    later_records = _list_later_imports(record, all_records, lookup)
    own_times = {observation: result.time_ns for observation, result in read_previous_results(record).items()}
    changed = {
        observation
        for later in later_records
        for observation, result in read_previous_results(later).items()
        if result.time_ns > own_times.get(observation, record.created_ns)
    }
    corrected = {correction.observation for correction in overlap.corrections}
    if not changed and not corrected:
        return {}
    withdrawal = Withdrawal(record, later_records, changed | corrected)
    withdrawal.update_later_records()
    subjects = {str(subject).encode() for subject, _ in changed}
    if subjects:
        subjects |= {result for subject, result in read_result_links(record.open_quads()) if subject in subjects}
        owned = _hash_lines(lines for lines in _read_owned_readings(record) if lines and get_subject(lines) in subjects)
        for later in later_records:
            _transfer_shared_lines(owned, later)
    own = read_results(record.open_quads(), subjects) if changed - corrected else {}
    return {
        observation: PreviousResult(
            withdrawal.final_results.get(observation) or omit_other_quantities(stored, own[observation]),
            record.last_run_ns,
        )
        for observation, stored in fetch_results((changed - corrected).intersection(own), lookup)
    }


def has_unreplaced_readings(earlier: ImportRecord, record: ImportRecord, overlap: Overlap, lookup: QuadLookup) -> bool:
    """Return whether the dataset has readings from an earlier import that the import `record` leaves beside its own."""
    if not earlier.knows_present_lines:
        return False
    # A line is recognized without its object, because the store may have written that in another form.
    corrected = {
        f"{quad.subject} {quad.predicate}".encode() for each in overlap.corrections for quad in each.removed_quads
    }
    unrepeated = _exclude_lines(_read_owned_readings(earlier), _hash_lines(_read_readings(record)))
    remaining = (
        [line for line in lines if b" ".join(line.split(b" ", 2)[:2]) not in corrected] for lines in unrepeated
    )
    return _has_any_line(remaining, lookup)


def undo_import(
    record: ImportRecord,
    all_records: Sequence[ImportRecord],
    client: SparqlClient,
    lookup: QuadLookup,
    *,
    url: str,
    retry_timeout_s: float,
) -> UndoCounts:
    """Undo an import into the dataset of the broker at `url`. Call this again if it is interrupted.

    Raises:
        HistoryError: The import's quads are not known, or are not in this broker. Nothing was changed.
        ClientError: The broker did not answer a request.
    """
    if not record.knows_present_lines:
        raise HistoryError(f"the import {record.id} could not query the broker, so what it has added is not known")
    owned = _hash_lines(_read_owned_readings(record))
    later_records = _list_later_imports(record, all_records, lookup)
    if owned and record.read_undo_url() != url:
        places = (lookup, StoreLookup(_collect_previous_quads(later_records)))
        if not any(_has_any_line(_read_owned_readings(record), place) for place in places):
            raise HistoryError(
                f"this broker has no readings of the import {record.id}, which went to {record.destination}"
            )
    record.start_undo(url)

    withdrawal = Withdrawal(record, later_records)
    corrections = list(withdrawal.find_corrections(lookup))
    send_corrections(corrections, client, retry_timeout_s)
    withdrawal.update_later_records()
    for later in later_records:
        owned -= _transfer_shared_lines(owned, later)

    def delete(lines: Sequence[bytes]) -> None:
        for update in build_insert_updates(lines, operation=b"DELETE"):
            send = partial(client.update, update.decode())
            send_with_retries(send, retry_timeout_s, lambda: "run the same command again")

    removed_count = _Remover(owned, withdrawal.kept_quads, lookup, delete).remove_readings(record)
    return UndoCounts(removed_count, len(corrections))


def _list_later_imports(
    record: ImportRecord, all_records: Sequence[ImportRecord], lookup: QuadLookup
) -> list[ImportRecord]:
    """Return the imports since `record` that have reached this dataset, and share lines with it or correct any.

    One broker can have several addresses, and an import can fail. So an import counts if one of its other lines is in
    the dataset, or has been replaced there.
    """
    candidates = [
        other
        for other in all_records
        if other.last_run_ns > record.created_ns and other.content_key != record.content_key and not other.history
    ]
    record_hashes = _hash_lines(_read_readings(record)) if candidates else set()
    replaced_quads = _collect_previous_quads([record])
    later_ids = set()
    for other in sorted(candidates, key=lambda other: other.last_run_ns, reverse=True):
        has_corrections = any(other.read_previous_results())
        if not has_corrections and record_hashes.isdisjoint(map(hash, chain.from_iterable(_read_readings(other)))):
            continue
        if not any(_exclude_lines(_read_readings(other), record_hashes)) or any(
            _has_any_line(_exclude_lines(_read_readings(other), record_hashes), place)
            for place in (lookup, StoreLookup(replaced_quads))
        ):
            later_ids.add(other.id)
            replaced_quads.extend(_collect_previous_quads([other]))
    return [other for other in candidates if other.id in later_ids]


def _collect_previous_quads(records: Iterable[ImportRecord]) -> Store:
    store = Store()
    for record in records:
        store.extend(quad for result in read_previous_results(record).values() for quad in result.quads)
    return store


def _transfer_shared_lines(owned: set[int], later: ImportRecord) -> set[int]:
    """Make a later import own the lines of `owned` that it has loaded too, and return those."""
    shared = owned.intersection(map(hash, chain.from_iterable(_read_readings(later))))
    if shared and later.knows_present_lines:
        later.save_present_lines(line for line in later.read_present_lines() if hash(line) not in shared)
    return shared


class _Remover:
    """The deletion of an import's quads. `owned` has the hashes of the lines to delete, unless they are in `kept`."""

    def __init__(
        self, owned: set[int], kept: Store, lookup: QuadLookup, delete: Callable[[Sequence[bytes]], None]
    ) -> None:
        self._owned = owned
        self._kept = kept
        self._lookup = lookup
        self._delete = delete
        self._subjects_with_other_values: set[object] = set()

    def remove_readings(self, record: ImportRecord) -> int:
        """Remove the results and then the observations of an import, and return the number of removed quads."""
        # A quantity that is not an observation's result may describe a sensor, for example its range.
        result_hashes = {hash(result) for _, result in read_result_links(record.open_quads())}
        results = (
            lines
            for lines in _read_readings(record)
            if hash(get_subject(lines)) in result_hashes and not has_observations(lines)
        )
        # The results come first, because an observation keeps its link to a result that stays.
        observations = filter(has_observations, _read_readings(record))
        return sum(map(self._remove_batch, chain(batch_readings(results), batch_readings(observations))))

    def _remove_batch(self, batch: Sequence[list[bytes]]) -> int:
        stored = fetch_subjects(batch, self._lookup)
        if stored is None:
            return 0
        quads = parse_lines([line for lines in batch for line in lines if hash(line) in self._owned])
        quads = {line: quad for line, quad in quads.items() if quad in stored and quad not in self._kept}
        for quad in quads.values():
            stored.remove(quad)
        for predicate in (SIMPLE_RESULT, NUMERIC_VALUE):
            self._subjects_with_other_values |= {
                (quad.subject, quad.graph_name) for quad in stored.quads_for_pattern(None, predicate, None)
            }
        lines = [line for line, quad in quads.items() if not self._is_needed(quad, stored)]
        for start in range(0, len(lines), _LINES_PER_UPDATE):
            self._delete(lines[start : start + _LINES_PER_UPDATE])
        return len(lines)

    def _is_needed(self, quad: Quad, remaining: Store) -> bool:
        """Return whether a value that stays would otherwise lack its class, sensor, property, time, unit or link."""
        if quad.predicate == HAS_RESULT:
            return (quad.object, quad.graph_name) in self._subjects_with_other_values
        if (quad.subject, quad.graph_name) not in self._subjects_with_other_values:
            return False
        if quad.predicate not in _PREDICATES_THAT_VALUES_NEED:
            return False
        is_type = quad.predicate.value == f"{RDF}type"  # Inference can have added other classes.
        return is_type or not list(remaining.quads_for_pattern(quad.subject, quad.predicate, None, quad.graph_name))


def _read_readings(record: ImportRecord) -> Iterator[list[bytes]]:
    return read_readings(record.open_quads())


def _read_owned_readings(record: ImportRecord) -> Iterator[list[bytes]]:
    return _exclude_lines(_read_readings(record), set(map(hash, record.read_present_lines())))


def _exclude_lines(readings: Iterable[list[bytes]], hashes: Container[int]) -> Iterator[list[bytes]]:
    return ([line for line in lines if hash(line) not in hashes] for lines in readings)


def _hash_lines(readings: Iterable[list[bytes]]) -> set[int]:
    return set(map(hash, chain.from_iterable(readings)))


def _has_any_line(readings: Iterable[list[bytes]], lookup: QuadLookup) -> bool:
    return not lookup.is_empty() and any(select_stored_lines(readings, lookup))
