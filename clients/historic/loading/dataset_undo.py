"""Removes the readings of a recorded import from the dataset, except for quads that other sources also supplied.

A dataset is a set, so it does not tell how many sources supplied a quad. The import *owns* a quad of a reading if
the dataset lacked that quad before the import. Undoing the import removes the quads that it owns, with two exceptions:

- A quad that a later import also contains stays, and that import becomes its owner.
- If someone has given an observation another value, the observation keeps the quads that this value needs.

Other subjects, such as the descriptions of sensors, are never removed. Large sets hold the hashes of lines in place of
the lines.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import Final

from pyoxigraph import NamedNode, Quad, Store

from triplewire.broker.values.namespaces import RDF
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.lexical import SOSA
from triplewire.clients.historic.short_mapping.names import QUDT
from triplewire.clients.sparql import SparqlClient

from .import_log import ImportRecord
from .insert_data import build_insert_updates
from .retries import send_with_retries
from .stored_readings import (
    BrokerLookup,
    QuadLookup,
    batch_readings,
    fetch_subjects,
    get_subject,
    has_observations,
    parse_lines,
    read_readings,
    read_result_links,
    select_shared_readings,
    select_stored_lines,
)

_LINES_PER_UPDATE: Final = 500
_HAS_RESULT: Final = NamedNode(f"{SOSA}hasResult")
_VALUE_PREDICATES: Final = (NamedNode(f"{SOSA}hasSimpleResult"), NamedNode(f"{QUDT}numericValue"))
_PREDICATES_THAT_VALUES_NEED: Final = frozenset(
    NamedNode(iri)
    for iri in (f"{RDF}type", f"{SOSA}madeBySensor", f"{SOSA}observedProperty", f"{SOSA}resultTime", f"{QUDT}unit")
)


def record_present_quads(record: ImportRecord, lookup: QuadLookup) -> None:
    """Record which quads of an import the dataset has before it, unless an earlier run of that import has loaded some.

    Raises:
        ClientError: The broker did not answer a query.
    """
    if record.knows_present_lines:
        if _has_any_line(_read_owned_readings(record), lookup):
            return
        record.created_ns = record.last_run_ns  # The broker has lost the earlier run, or has never got it.
        record.save()
    record.save_present_lines(select_stored_lines(select_shared_readings(record, lookup), lookup))


def has_unrepeated_readings(earlier: ImportRecord, record: ImportRecord, lookup: QuadLookup) -> bool:
    """Return whether the dataset has readings from an earlier import that the import `record` does not contain."""
    if not earlier.knows_present_lines:
        return False
    return _has_any_line(_exclude_lines(_read_owned_readings(earlier), _hash_lines(read_readings(record))), lookup)


def undo_import(
    record: ImportRecord, all_records: Sequence[ImportRecord], client: SparqlClient, retry_timeout_s: float
) -> int:
    """Remove the quads that only this import supplied, and return their number. Call this again if it is interrupted.

    Raises:
        HistoryError: The import's quads are not known, or are not in this broker. Nothing was changed.
        ClientError: The broker did not answer a request.
    """
    if not record.knows_present_lines:
        raise HistoryError(f"the import {record.id} could not query the broker, so what it has added is not known")
    lookup = BrokerLookup(client, retry_timeout_s)
    owned = _hash_lines(_read_owned_readings(record))
    if owned and not _has_any_line(_read_owned_readings(record), lookup):
        raise HistoryError(f"this broker has no readings of the import {record.id}, which went to {record.destination}")
    for other in all_records:
        if other.last_run_ns > record.created_ns and other.content_key != record.content_key and not other.history:
            owned -= _transfer_shared_lines(record, owned, other, lookup)

    def delete(lines: Sequence[bytes]) -> None:
        for update in build_insert_updates(lines, operation=b"DELETE"):
            send = partial(client.update, update.decode())
            send_with_retries(send, retry_timeout_s, lambda: "run the same command again")

    return _Remover(owned, lookup, delete).remove_readings(record)


def _transfer_shared_lines(record: ImportRecord, owned: set[int], later: ImportRecord, lookup: QuadLookup) -> set[int]:
    """Make a later import own the lines of `owned` that it also loaded into this dataset, and return those."""
    shared = owned.intersection(map(hash, chain.from_iterable(read_readings(later))))
    if not shared:
        return shared
    # One broker can have several addresses, and an import can fail. Its other readings show whether it has arrived.
    record_hashes = _hash_lines(read_readings(record))
    has_other_readings = any(_exclude_lines(read_readings(later), record_hashes))
    if has_other_readings and not _has_any_line(_exclude_lines(read_readings(later), record_hashes), lookup):
        return set()
    if later.knows_present_lines:
        later.save_present_lines(line for line in later.read_present_lines() if hash(line) not in shared)
    return shared


class _Remover:
    """The deletion of an import's quads. `owned` has the hashes of the lines that may be deleted."""

    def __init__(self, owned: set[int], lookup: QuadLookup, delete: Callable[[Sequence[bytes]], None]) -> None:
        self._owned = owned
        self._lookup = lookup
        self._delete = delete
        self._subjects_with_other_values: set[object] = set()

    def remove_readings(self, record: ImportRecord) -> int:
        """Remove the results and then the observations of an import, and return the number of removed quads."""
        # A quantity that is not an observation's result may describe a sensor, for example its range.
        result_hashes = {hash(result) for _, result in read_result_links(record)}
        results = (
            lines
            for lines in read_readings(record)
            if hash(get_subject(lines)) in result_hashes and not has_observations(lines)
        )
        # The results come first, because an observation keeps its link to a result that stays.
        observations = filter(has_observations, read_readings(record))
        return sum(map(self._remove_batch, chain(batch_readings(results), batch_readings(observations))))

    def _remove_batch(self, batch: Sequence[list[bytes]]) -> int:
        stored = fetch_subjects(batch, self._lookup)
        if stored is None:
            return 0
        quads = parse_lines([line for lines in batch for line in lines if hash(line) in self._owned])
        quads = {line: quad for line, quad in quads.items() if quad in stored}
        for quad in quads.values():
            stored.remove(quad)
        for predicate in _VALUE_PREDICATES:
            self._subjects_with_other_values |= {
                (quad.subject, quad.graph_name) for quad in stored.quads_for_pattern(None, predicate, None)
            }
        lines = [line for line, quad in quads.items() if not self._is_needed(quad, stored)]
        for start in range(0, len(lines), _LINES_PER_UPDATE):
            self._delete(lines[start : start + _LINES_PER_UPDATE])
        return len(lines)

    def _is_needed(self, quad: Quad, remaining: Store) -> bool:
        """Return whether a value that stays would otherwise lack its class, sensor, property, time, unit or link."""
        if quad.predicate == _HAS_RESULT:
            return (quad.object, quad.graph_name) in self._subjects_with_other_values
        if (quad.subject, quad.graph_name) not in self._subjects_with_other_values:
            return False
        if quad.predicate not in _PREDICATES_THAT_VALUES_NEED:
            return False
        is_type = quad.predicate.value == f"{RDF}type"  # Inference can have added other classes.
        return is_type or not list(remaining.quads_for_pattern(quad.subject, quad.predicate, None, quad.graph_name))


def _read_owned_readings(record: ImportRecord) -> Iterator[list[bytes]]:
    return _exclude_lines(read_readings(record), set(map(hash, record.read_present_lines())))


def _exclude_lines(readings: Iterable[list[bytes]], hashes: Container[int]) -> Iterator[list[bytes]]:
    return ([line for line in lines if hash(line) not in hashes] for lines in readings)


def _hash_lines(readings: Iterable[list[bytes]]) -> set[int]:
    return set(map(hash, chain.from_iterable(readings)))


def _has_any_line(readings: Iterable[list[bytes]], lookup: QuadLookup) -> bool:
    return lookup.has_observations() and any(select_stored_lines(readings, lookup))
