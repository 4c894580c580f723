"""Works out which results the observations would have without one import, so that its corrections can be undone.

The record of an import keeps the *previous result* of each observation that the import has corrected. To withdraw an
import, the later imports of that observation are replayed over its previous result. That gives the result which the
dataset should have, and the previous results which those later imports should keep.

A result with a quad that none of these imports knows has been changed by someone else. The replay ends there.

A previous result includes the observation's time only if the import has replaced that too.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain

from pyoxigraph import RdfFormat, parse

from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .corrections import (
    HAS_RESULT,
    RESULT_TIME,
    SIMPLE_RESULT,
    Correction,
    Observation,
    Result,
    fetch_results,
    fetch_times,
    format_lines,
    omit_other_quantities,
    read_results,
    read_times,
    select_replaced,
    select_times,
)
from .import_log import ImportRecord
from .stored_readings import ImportedQuads, QuadLookup


@dataclass(frozen=True, slots=True)
class PreviousResult:
    """A result that an import has replaced in the run at `time_ns`."""

    quads: Result
    time_ns: int


def read_previous_results(record: ImportRecord) -> dict[Observation, PreviousResult]:
    """Return the results that an import has replaced."""
    results = {}
    for time_ns, text in record.read_previous_results():
        quads = frozenset(parse(text, RdfFormat.N_QUADS))
        for quad in quads:
            if quad.predicate in (SIMPLE_RESULT, HAS_RESULT, RESULT_TIME):
                results[quad.subject, quad.graph_name] = PreviousResult(quads, time_ns)
    return results


def read_original_results(
    record: ImportRecord, observations: Collection[Observation]
) -> dict[Observation, PreviousResult]:
    """Return the part of an import's result that each of `observations` had before the import's first run."""
    subjects = {str(subject).encode() for subject, _ in observations}
    results = read_results(ImportedQuads(record.read_present_blocks), subjects) if subjects else {}
    return {each: PreviousResult(results.get(each, frozenset()), record.created_ns) for each in observations}


def save_previous_results(record: ImportRecord, results: Iterable[PreviousResult]) -> None:
    """Replace the results that an import has replaced."""
    record.save_previous_results(
        (result.time_ns, b"".join(format_lines(result.quads)).decode()) for result in results if result.quads
    )


@dataclass(slots=True)
class _LaterImport:
    record: ImportRecord
    previous_results: dict[Observation, PreviousResult]
    results: dict[Observation, Result]
    original_results: dict[Observation, PreviousResult]

    def find_time_ns(self, observation: Observation) -> int:
        """Return when the import has set the result of an observation. A repeated import does that more than once."""
        previous = self.previous_results.get(observation)
        return self.record.last_run_ns if previous is None else previous.time_ns


class Withdrawal:
    """The replay of `later_records` without `record`, for all corrected observations, or only for `observations`.

    Attributes:
        kept_quads: The quads of the remaining results, regardless of which import added them.
        final_results: The result of each observation after the undo, unless another client has changed it.
    """

    def __init__(
        self,
        record: ImportRecord,
        later_records: Sequence[ImportRecord],
        observations: Collection[Observation] | None = None,
    ) -> None:
        self.kept_quads = OxigraphStore()
        self._later_imports: list[_LaterImport] = []
        self.final_results: dict[Observation, Result] = {}
        self._known_quads: dict[Observation, Result] = {}
        self._withdrawn_results: dict[Observation, Result] = {}
        self._withdrawn_times: dict[Observation, Result] = {}
        previous_results = read_previous_results(record)
        later_previous_results = [read_previous_results(other) for other in later_records]
        corrected = set(previous_results)
        for results in later_previous_results:  # A repeated import is later, but its corrections can be earlier.
            corrected.update(key for key, previous in results.items() if previous.time_ns > record.created_ns)
        if observations is not None:
            corrected.intersection_update(observations)
        if not corrected:
            return
        subjects = {str(subject).encode() for subject, _ in corrected}
        for other, results in zip(later_records, later_previous_results, strict=True):
            originals = read_original_results(other, corrected) if other.knows_present_lines else {}
            self._later_imports.append(
                _LaterImport(other, results, read_results(other.open_quads(), subjects), originals)
            )
        previous = chain(previous_results.items(), *(results.items() for results in later_previous_results))
        retimed = {str(subject).encode() for (subject, _), result in previous if select_times(result.quads)} & subjects
        self._withdrawn_times = read_times(record.open_quads(), retimed)
        starts = read_original_results(record, corrected) | previous_results
        for observation, result in read_results(record.open_quads(), subjects).items():
            if observation in corrected:
                self._replay(observation, result, starts[observation], record.origin.mapping_hash)

    def _replay(self, observation: Observation, withdrawn: Result, start: PreviousResult, mapping: str) -> None:
        result = start.quads
        known_quads = result | withdrawn
        linked_by_mapping = defaultdict(set, {mapping: set(result)})
        for later in sorted(self._later_imports, key=lambda later: later.find_time_ns(observation)):
            time_ns = later.find_time_ns(observation)
            if observation not in later.results or time_ns < start.time_ns:
                continue
            previous = later.previous_results.get(observation)
            times = select_times(previous.quads if previous else ())
            if previous is not None and not previous.quads - times <= known_quads:
                later.previous_results[observation] = PreviousResult(previous.quads - (withdrawn - result), time_ns)
                return
            original = later.original_results.get(observation)
            if previous is None and original and not original.quads and original.time_ns > start.time_ns:
                result = frozenset()  # The import has found no result, so someone had deleted it.
            # If the withdrawn import has only removed a unit, the later one has added it again, but must not own it.
            has_restored_unit = withdrawn < result and original is not None and not result <= original.quads
            if previous is not None or has_restored_unit or not result <= later.results[observation]:
                if times <= self._withdrawn_times.get(observation, frozenset()) and (
                    select_times(result) or not result
                ):
                    times = frozenset()  # Without the withdrawn import, the observation had another time, or none.
                quads = result - select_times(result) | times if times else result
                later.previous_results[observation] = PreviousResult(quads, time_ns)
            result -= select_times(result)  # The later import states the time.
            known_quads |= later.results[observation]
            linked = linked_by_mapping[later.record.origin.mapping_hash or later.record.id]
            linked.update(later.results[observation], previous.quads if previous else ())
            result = (result - select_replaced(result, later.results[observation], linked)) | later.results[observation]
        self.final_results[observation] = result
        self._known_quads[observation] = known_quads
        self._withdrawn_results[observation] = withdrawn
        self.kept_quads.extend(result)

    def find_corrections(self, lookup: QuadLookup) -> Iterator[Correction]:
        """Yield the changes to the dataset. A result that someone else has changed or deleted is left alone."""
        stored_times = fetch_times([key for key, result in self.final_results.items() if select_times(result)], lookup)
        for observation, stored in fetch_results(self.final_results, lookup):
            result = self.final_results[observation]
            known_quads = self._known_quads[observation] | self._withdrawn_times.get(observation, frozenset())
            old = omit_other_quantities(stored, known_quads)
            if stored_times[observation] <= known_quads:
                old |= stored_times[observation]
            else:  # Someone has changed the time since.
                result -= select_times(result)
            # The value of another import differs from the replay if a restore has lost a later run. It stays.
            replaced = old - result - stored_times[observation]
            is_foreign = replaced and self._withdrawn_results[observation].isdisjoint(replaced)
            if old != result and old <= known_quads and not is_foreign:
                yield Correction(observation, old, result)

    def update_later_records(self) -> None:
        """Save the previous results that the later imports have without the withdrawn one."""
        for later in self._later_imports:
            if later.results:
                save_previous_results(later.record, later.previous_results.values())
