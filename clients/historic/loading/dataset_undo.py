"""Removes the readings of a recorded import from the dataset, except for quads that other sources also supplied.

A dataset is a set, so it does not tell how many sources supplied a quad. The import *owns* a quad of a reading if
the dataset lacked that quad before the import. Undoing the import removes the quads that it owns, with two exceptions:

- A quad that a later import also contains stays, and that import becomes its owner.
- If someone has given an observation another value, the observation keeps the quads that this value needs.

A result that the import has corrected is restored first (`previous_results.py`). Other subjects, such as the
descriptions of sensors, are never removed. Large sets hold the hashes of lines in place of the lines.

The log says which later imports have reached the dataset, or a copy of it (`copied_datasets.py`). Where it cannot,
because the server or an older record has no ID of the dataset, the shared observations stay whole.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Sequence
from itertools import chain
from typing import Final, NamedTuple

from pyoxigraph import NamedNode, Quad

from triplewire.broker.sparql.oxigraph.functions import convert_to_base
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.values.namespaces import RDF
from triplewire.broker.values.units import QUDT
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.lexical import SOSA

from .copied_datasets import recognize_imports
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
    send_update,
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
from .stored_readings import (
    BrokerLookup,
    ImportedQuads,
    QuadLookup,
    batch_readings,
    fetch_subjects,
    get_subject,
    has_observations,
    has_stored_line,
    parse_lines,
    read_readings,
    read_result_links,
    read_subjects,
    read_with_results,
)

_LINES_PER_UPDATE: Final = 500
_PREDICATES_THAT_VALUES_NEED: Final = frozenset(
    NamedNode(iri)
    for iri in (f"{RDF}type", f"{SOSA}madeBySensor", f"{SOSA}observedProperty", f"{SOSA}resultTime", f"{QUDT}unit")
)


class UndoCounts(NamedTuple):
    """The outcome of an undo. The `undecided_observations` stay, because `undecided_ids` may have stated them too.

    The `lost_ids` are later, overlapping imports into the dataset's origin, of which this copy has no trace.
    """

    removed_quads: int
    restored_results: int
    undecided_observations: int
    undecided_ids: Sequence[str]
    lost_ids: Sequence[str]


def record_overlap(
    record: ImportRecord, overlap: Overlap, all_records: Sequence[ImportRecord], lookup: QuadLookup, dataset_id: str
) -> None:
    """Record what the dataset has before a run of an import, without forgetting what it had before an earlier run.

    Raises:
        ClientError: The broker did not answer a query.
    """
    if record.knows_present_lines:
        recognize_imports(all_records, lookup, dataset_id, record.destination, record)
    has_run = record.knows_present_lines and record.has_reached(dataset_id, record.destination)
    reached, undecided = _list_later_imports(record, all_records if has_run else (), dataset_id, record.destination)
    for other in undecided:
        if other.knows_present_lines and has_stored_line(other.read_owned_readings(), lookup):
            reached.append(other)
    replayed_results = _move_above_later_imports(record, overlap, reached, lookup) if has_run else {}
    is_first_run = not has_run or not has_stored_line(record.read_owned_readings(), lookup)
    if is_first_run and record.knows_present_lines:  # The dataset has nothing that an earlier run has added.
        record.created_ns = record.last_run_ns
        record.save()
    previous_results = {} if is_first_run else read_previous_results(record) | replayed_results
    # If the result of an earlier run is intact, it is not a previous result, or the undo would restore it.
    intact = set() if is_first_run else {each.observation for each in overlap.corrections if not each.added_quads}
    original_results = read_original_results(record, intact)
    for correction in overlap.corrections:
        previous = replayed_results.get(correction.observation, PreviousResult(correction.old, record.last_run_ns))
        if correction.observation in intact:
            earlier = previous_results.get(correction.observation, original_results[correction.observation])
            previous = PreviousResult(earlier.quads | correction.removed_quads, earlier.time_ns)
        previous_results[correction.observation] = previous
    save_previous_results(record, previous_results.values())
    if is_first_run:
        record.save_present_lines(overlap.read_present_lines())
        record.save_dataset_ids(dataset_id)


def _move_above_later_imports(
    record: ImportRecord, overlap: Overlap, later_records: Sequence[ImportRecord], lookup: QuadLookup
) -> dict[Observation, PreviousResult]:
    """Put a further run above the imports that have corrected its earlier run.

    Return the results that those imports have changed, as they would be without the earlier run. Of the results that
    this run corrects, return only those that would differ from the stored ones.
    """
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
        owned = _hash_lines(read_with_results(record.open_quads(), subjects))
        owned &= _hash_lines(record.read_owned_readings())
        for later in later_records:
            owned -= _transfer_shared_lines(owned, later)
    own = read_results(record.open_quads(), subjects) if changed - corrected else {}
    results = {
        observation: withdrawal.final_results.get(observation) or omit_other_quantities(stored, own[observation])
        for observation, stored in fetch_results((changed - corrected).intersection(own), lookup)
    }
    for correction in withdrawal.find_corrections(lookup) if changed & corrected else ():
        if correction.observation in changed and correction.observation in corrected:
            results[correction.observation] = correction.new
    return {observation: PreviousResult(quads, record.last_run_ns) for observation, quads in results.items()}


def has_unreplaced_readings(earlier: ImportRecord, quads: ImportedQuads, overlap: Overlap, lookup: QuadLookup) -> bool:
    """Return whether the dataset has readings from an earlier import that would stay beside an import of `quads`."""
    if not earlier.knows_present_lines:
        return False
    # A line is recognized without its object, because the store may have written that in another form.
    corrected = {
        f"{quad.subject} {quad.predicate}".encode() for each in overlap.corrections for quad in each.removed_quads
    }
    unrepeated = _exclude_lines(earlier.read_owned_readings(), _hash_lines(read_readings(quads)))
    remaining = (
        [line for line in lines if b" ".join(line.split(b" ", 2)[:2]) not in corrected] for lines in unrepeated
    )
    return has_stored_line(remaining, lookup)


def undo_import(
    record: ImportRecord, all_records: Sequence[ImportRecord], lookup: BrokerLookup, url: str
) -> UndoCounts:
    """Undo an import into the dataset of the broker at `url`. Call this again if it is interrupted.

    Raises:
        HistoryError: The import's quads are not known, or are not in this broker. Nothing was changed.
        ClientError: The broker did not answer a request.
    """
    if not record.knows_present_lines:
        raise HistoryError(f"the import {record.id} could not query the broker, so what it has added is not known")
    owned = _hash_lines(record.read_owned_readings())
    recognize_imports(all_records, lookup, lookup.facts.id, url, record)
    has_reached = record.has_reached(lookup.facts.id, url) or record.read_undo_url() == url
    # A server without an ID can have the import under another address.
    if not has_reached and (lookup.facts.id or (owned and not has_stored_line(record.read_owned_readings(), lookup))):
        problem = f"this broker has no readings of the import {record.id}, which went to {record.destination}"
        raise HistoryError(f"{problem}. If a restore has removed them, delete its record {record.folder}")
    record.start_undo(url)

    later_records, undecided_records = _list_later_imports(record, all_records, lookup.facts.id, url)
    undecided_lines = set(chain.from_iterable(map(_hash_all_lines, undecided_records)))
    observations = filter(has_observations, record.read_readings() if undecided_records else ())
    undecided = {get_subject(lines) for lines in observations if not undecided_lines.isdisjoint(map(hash, lines))}
    if undecided_records:
        owned -= undecided_lines | _hash_lines(read_with_results(record.open_quads(), undecided))

    withdrawal = Withdrawal(record, later_records)
    corrections = [
        each for each in withdrawal.find_corrections(lookup) if str(each.observation[0]).encode() not in undecided
    ]
    send_corrections(corrections, lookup.client, lookup.retry_timeout_s)
    withdrawal.update_later_records()
    for later in later_records:
        owned -= _transfer_shared_lines(owned, later)
    removed_count = _Remover(owned, withdrawal.kept_quads, lookup).remove_readings(record)
    undecided_ids = [other.id for other in undecided_records]
    lost_ids = _list_lost_ids(record, all_records, lookup.facts.id)
    return UndoCounts(removed_count, len(corrections), len(undecided), undecided_ids, lost_ids)


def _list_lost_ids(record: ImportRecord, all_records: Sequence[ImportRecord], dataset_id: str) -> list[str]:
    """Return the IDs of the later imports that overlap `record` in its other datasets, but are not in this one."""
    other_ids = set(record.read_dataset_ids()) - {dataset_id}
    absent = [other for other in all_records if other.has_reached(dataset_id) is False]
    candidates = [other for other in absent if other_ids.intersection(other.read_dataset_ids())]
    return [other.id for other in _list_overlapping_imports(record, candidates)]


def _list_later_imports(
    record: ImportRecord, all_records: Sequence[ImportRecord], dataset_id: str, url: str
) -> tuple[list[ImportRecord], list[ImportRecord]]:
    """Return the later imports that overlap `record`: those that have reached the dataset, and those that may have."""
    own_ids = record.read_dataset_ids()
    reached, undecided = [], []
    for other in _list_overlapping_imports(record, all_records):
        if has_reached := other.has_reached(dataset_id or own_ids[-1], record.destination, url):
            reached.append(other)
        elif has_reached is None:
            undecided.append(other)
    return reached, undecided


def _list_overlapping_imports(record: ImportRecord, all_records: Sequence[ImportRecord]) -> list[ImportRecord]:
    """Return the later imports that share a line with `record`, in the order of their last runs."""
    candidates = [
        other
        for other in all_records
        if other.last_run_ns > record.created_ns and other.content_key != record.content_key and not other.history
    ]
    own_lines = _hash_lines(record.read_readings()) if candidates else set()
    candidates.sort(key=lambda other: other.last_run_ns)  # The first one inherits a shared line.
    return [other for other in candidates if not own_lines.isdisjoint(_hash_all_lines(other))]


def _transfer_shared_lines(owned: set[int], later: ImportRecord) -> set[int]:
    """Make a later import own the lines of `owned` that it has loaded too, and return those."""
    shared = owned.intersection(_hash_all_lines(later))
    if shared and later.knows_present_lines:
        later.save_present_lines(line for line in later.read_present_lines() if hash(line) not in shared)
    return shared


class _Remover:
    """The deletion of an import's quads. `owned` has the hashes of the lines to delete, unless they are in `kept`."""

    def __init__(self, owned: set[int], kept: OxigraphStore, lookup: BrokerLookup) -> None:
        self._owned = owned
        self._kept = kept
        self._lookup = lookup
        self._subjects_with_other_values: set[object] = set()
        self._changed_quantities: set[object] = set()

    def remove_readings(self, record: ImportRecord) -> int:
        """Remove the results and then the observations of an import, and return the number of removed quads."""
        # A quantity that is not an observation's result may describe a sensor, for example its range.
        result_hashes = {hash(result) for _, result in read_result_links(record.open_quads())}
        results = (
            lines
            for lines in record.read_readings()
            if hash(get_subject(lines)) in result_hashes and not has_observations(lines)
        )
        # The results come first, because an observation keeps its link to a result that someone has changed.
        observations = filter(has_observations, record.read_readings())
        return sum(map(self._remove_batch, chain(batch_readings(results), batch_readings(observations))))

    def _remove_batch(self, batch: Sequence[list[bytes]]) -> int:
        stored = fetch_subjects(batch, self._lookup)
        if stored is None:
            return 0
        imported = {line: _find_stored_form(quad, stored) for line, quad in parse_lines(batch).items()}
        quads = {line: quad for line, quad in imported.items() if hash(line) in self._owned and quad in stored}
        quads = {line: quad for line, quad in quads.items() if quad not in self._kept}
        for quad in quads.values():
            stored.remove(quad)
        self._subjects_with_other_values |= _find_holders(stored, SIMPLE_RESULT) | _find_holders(stored, NUMERIC_VALUE)
        lines = [f"{quad} .\n".encode() for quad in quads.values() if not self._is_needed(quad, stored)]
        for quad in imported.values():
            stored.remove(quad)
        self._changed_quantities |= _find_holders(stored, NUMERIC_VALUE)
        for start in range(0, len(lines), _LINES_PER_UPDATE):
            for update in build_insert_updates(lines[start : start + _LINES_PER_UPDATE], operation=b"DELETE"):
                send_update(update, self._lookup.client, self._lookup.retry_timeout_s)
        return len(lines)

    def _is_needed(self, quad: Quad, remaining: OxigraphStore) -> bool:
        """Return whether a value that stays would otherwise lack its class, sensor, property, time, unit or link."""
        if quad.predicate == HAS_RESULT:
            return (quad.object, quad.graph_name) in self._changed_quantities
        if (quad.subject, quad.graph_name) not in self._subjects_with_other_values:
            return False
        if quad.predicate not in _PREDICATES_THAT_VALUES_NEED:
            return False
        is_type = quad.predicate.value == f"{RDF}type"  # Inference can have added other classes.
        return is_type or not list(remaining.quads_for_pattern(quad.subject, quad.predicate, None, quad.graph_name))


def _find_stored_form(quad: Quad, stored: OxigraphStore) -> Quad:
    """Return an imported quad as the dataset may have it. Up to 1.2.0, a broker stored an xsd:int as an xsd:integer."""
    base = convert_to_base(quad.object)
    return quad if base == quad.object or quad in stored else Quad(quad.subject, quad.predicate, base, quad.graph_name)


def _find_holders(store: OxigraphStore, predicate: NamedNode) -> set[object]:
    return {(quad.subject, quad.graph_name) for quad in store.quads_for_pattern(None, predicate, None)}


def _hash_all_lines(record: ImportRecord) -> Iterator[int]:
    return map(hash, chain.from_iterable(read_subjects(record.open_quads(), bool)))


def _exclude_lines(readings: Iterable[list[bytes]], hashes: Container[int]) -> Iterator[list[bytes]]:
    return ([line for line in lines if hash(line) not in hashes] for lines in readings)


def _hash_lines(readings: Iterable[list[bytes]]) -> set[int]:
    return set(map(hash, chain.from_iterable(readings)))
