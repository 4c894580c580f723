"""Planning the update that reverts one record and preserves the changes of later records.

Theory of operation. The plan is made from the journal, without the dataset, so the same records give the same plan. It
starts as the record's asserted quads, reversed: the deleted ones are *restorations*, and the inserted ones *removals*.
The later records then decide what is left of it, for each *property*, which is a subject, a predicate and a graph:

    since the record                                   the plan
    a quad is back, or gone, as the undo wants it      drops the quad
    a quad has changed, and has then changed back      skips the quad, because someone has set it again
    the property has gained a value, or one that       skips the whole property if it has restorations, because it
    the record inserted has changed                    would otherwise have both the old and the newer value

Values that a property had all along do not matter. Nor do two later records of which one undoes the other, so several
records can be undone, newest first.

Quads that only make sense together are skipped together: a blank node's description with the link to that node, the
values that the record replaced along with a time, and the time with which a history records a value. Otherwise a value
would be paired with the time of another one, and look like a reading that no sensor has sent.

Quads are N-Quads lines here, and are parsed only if a later record concerns them, because a record can be large.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import chain
from typing import NamedTuple

from triplewire.broker.errors import Conflict, RequestTooLarge
from triplewire.broker.model import GraphName
from triplewire.broker.model.derived_graphs import is_derived_graph
from triplewire.broker.runtime.memory import MAX_UNCHECKED_QUADS, require_memory
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.wire.records import ConflictRule

from .asserted_lines import parse_line, select_asserted_lines
from .authors import read_author
from .long_nquads import NQuads, count_lines, iter_lines
from .quad_lines import parse_graph_name
from .record import JournalRecord

MAX_UNDONE_QUADS = 1_000_000
_BYTES_PER_PLANNED_QUAD = 500  # besides its text
_MAX_REMEMBERED_CHANGES = 100  # of one quad
_TIME_DATATYPE_TEXT = f'"^^<{XSD}dateTime'.encode()


class Property(NamedTuple):
    """A quad without its object. The subject and the predicate are in N-Quads syntax."""

    subject: bytes
    predicate: bytes
    graph: GraphName

    @classmethod
    def from_line(cls, line: bytes) -> Property:
        """Return the property of an N-Quads line."""
        subject, predicate, _ = line.split(b" ", 2)
        return cls(subject, predicate, parse_line(line).graph_name)


@dataclass(slots=True)
class NetChange:
    """The N-Quads lines that a dataset has lost and gained in a run of records.

    A record lists exactly the quads that it changes, and equal quads are equal lines.
    """

    lost: set[bytes] = field(default_factory=set)
    gained: set[bytes] = field(default_factory=set)

    def add(self, deleted: set[bytes], inserted: set[bytes]) -> None:
        """Extend the run by the lines of its next record."""
        self.lost |= deleted - self.gained
        self.gained -= deleted
        self.gained |= inserted - self.lost
        self.lost -= inserted


class UndoPlan:
    """The change that reverts `record`.

    Pass all later records to `add_later_record` in order, and then call `resolve_conflicts` to complete the plan.
    `reading_predicates` has the predicates of each history of readings.

    Attributes:
        restorations, removals: The lines to insert, and to delete.
        skipped_restorations, skipped_removals: The lines that were taken out of the plan because of a conflict.
        newer_lines: The newer values that conflict with the undo, with the numbers of the records that set them.
        created_graphs: The graphs to create again.
        dropped_graphs: The graphs to drop if the undo leaves them empty.
        undone_by: The last record that has undone the same record, if any.
        trigger_records: The records that triggers and alarm rules wrote directly after the record.
        last_sequence, last_time_ms: The last record that the plan takes into account.

    Raises:
        Conflict: The record is an edit of a history.
        RequestTooLarge: The record has too many quads.
    """

    def __init__(
        self,
        record: JournalRecord,
        rule: ConflictRule = ConflictRule.SKIP,
        reading_predicates: Sequence[frozenset[bytes]] = (),
    ) -> None:
        _check_can_be_undone(record)
        self.sequence = self.last_sequence = record.sequence_number
        self.time_ms = self.last_time_ms = record.time_ms
        self.author = read_author(record)
        self.rule = rule
        self.restorations, self.removals = select_asserted_lines(
            iter_lines(record.deleted_nquads), iter_lines(record.inserted_nquads)
        )
        self.skipped_restorations: set[bytes] = set()
        self.skipped_removals: set[bytes] = set()
        self.newer_lines: dict[bytes, int] = {}
        self.created_graphs = set(filter(_is_ordinary_graph, record.dropped_graphs))
        self.dropped_graphs = set(filter(_is_ordinary_graph, record.new_graphs))
        self.undone_by: int | None = None
        self.trigger_records = range(self.sequence + 1, self.sequence + 1)
        self._reading_predicates = reading_predicates
        # By subject and predicate, the record's lines, each with whether the record inserted it.
        self._lines: dict[bytes, dict[bytes, dict[bytes, bool]]] = {}
        self._index_lines(chain(self.restorations, self.removals))
        self._later_change = NetChange()
        self._insertion_sequences: dict[bytes, int] = {}  # of the lines that have been inserted since
        # For each of the record's lines, the later records that have changed it, unless they cancel each other out.
        self._changes: dict[bytes, list[int]] = {}
        self._originals: dict[int, int] = {}  # for an undo, the first record in the chain of undone ones
        self._has_insertions = bool(self.removals)
        self._graph_exists = dict.fromkeys(self.created_graphs, False) | dict.fromkeys(self.dropped_graphs, True)
        self._checked_subjects: set[tuple[bytes, GraphName]] = set()  # those that `_list_lines_of_reading` has checked

    def _index_lines(self, lines: Iterable[bytes]) -> None:
        for line in lines:
            subject, predicate, _ = line.split(b" ", 2)
            self._lines.setdefault(subject, {}).setdefault(predicate, {})[line] = line in self.removals

    @property
    def is_empty(self) -> bool:
        """Whether the plan changes nothing."""
        return not (self.restorations or self.removals or self.created_graphs or self.dropped_graphs)

    def clear(self) -> None:
        """Free the lines one by one, so that other threads can run meanwhile. Do not use the plan afterwards."""
        self.restorations.clear()
        self.removals.clear()
        while self._lines:
            self._lines.popitem()

    def list_predicates(self) -> set[bytes]:
        """Return the predicates of the quads that the plan changes."""
        return {line.split(b" ", 2)[1] for line in chain(self.restorations, self.removals)}

    def has_subject_and_predicate(self, subject: bytes, predicate: bytes) -> bool:
        """Return whether the record has a quad with a subject and a predicate. Any thread may call this."""
        return predicate in self._lines.get(subject, ())

    def has_line(self, line: bytes) -> bool:
        """Return whether a line is the record's, or a newer value that the plan removes.

        The line must pass `has_subject_and_predicate`.
        """
        subject, predicate, _ = line.split(b" ", 2)
        return line in self._lines[subject][predicate]

    def select_lines(self, record: JournalRecord) -> tuple[set[bytes], set[bytes]]:
        """Return the asserted lines that a later record deletes and inserts, if they can affect the plan."""
        return select_asserted_lines(
            self._filter_lines(record.deleted_nquads), self._filter_lines(record.inserted_nquads)
        )

    def _filter_lines(self, nquads: NQuads) -> Iterator[bytes]:
        for line in iter_lines(nquads):
            subject, predicate, _ = line.split(b" ", 2)
            if self.has_subject_and_predicate(subject, predicate):
                yield line

    # --- the later records --------------------------------------------------------------------------------------

    def add_later_record(self, record: JournalRecord) -> None:
        """Take the next record into account."""
        sequence = self.last_sequence = record.sequence_number
        self.last_time_ms = record.time_ms
        if sequence == self.trigger_records.stop and read_author(record).client_id.startswith(("triggers.", "alarms.")):
            self.trigger_records = range(self.trigger_records.start, sequence + 1)
        if self._graph_exists:
            for graphs, exists in ((record.dropped_graphs, False), (record.created_or_written_graphs, True)):
                self._graph_exists.update({graph: exists for graph in graphs if graph in self._graph_exists})
        deleted, inserted = self.select_lines(record)
        if not (deleted or inserted):
            return
        self._later_change.add(deleted, inserted)
        for line in deleted:
            self._insertion_sequences.pop(line, None)
        self._insertion_sequences.update(dict.fromkeys(inserted, sequence))
        original = self._find_original(record)
        for line in filter(self.has_line, chain(deleted, inserted)):
            changes = self._changes.setdefault(line, [])
            if changes and changes[-1] == original:
                changes.pop()
            elif len(changes) < _MAX_REMEMBERED_CHANGES:
                changes.append(original)
            else:
                changes[-1] = 0  # no record has this number, so no undo cancels it out

    def _find_original(self, record: JournalRecord) -> int:
        """Return the number that a record shares with the records that it undoes, and with those that undo it."""
        undone = read_author(record).undone_sequence
        if undone is None:
            return record.sequence_number
        if undone == self.sequence:
            self.undone_by = record.sequence_number
        original = self._originals[record.sequence_number] = self._originals.get(undone, undone)
        return original

    # --- the conflicts ------------------------------------------------------------------------------------------

    def resolve_conflicts(self) -> None:
        """Reduce the plan to what the later records allow."""
        self.restorations -= self._later_change.gained
        self.removals -= self._later_change.lost
        changed_lines: dict[Property, list[bytes]] = defaultdict(list)
        for line in {*self._later_change.gained, *(line for line, changes in self._changes.items() if changes)}:
            changed_lines[Property.from_line(line)].append(line)
        conflicts = [line for each in changed_lines.items() for line in self._find_conflicts(*each)]
        if self.rule is ConflictRule.SKIP:
            self.skip_lines(conflicts)
        elif self.rule is ConflictRule.OVERWRITE:
            self.removals.update(self.newer_lines)
            self._index_lines(self.newer_lines)
        else:
            self.removals.difference_update(self.newer_lines)
        self.created_graphs = {graph for graph in self.created_graphs if not self._graph_exists[graph]}
        self.dropped_graphs = {graph for graph in self.dropped_graphs if self._graph_exists[graph]}
        if self._has_insertions and not self.removals:  # the undo empties no graph
            self.dropped_graphs.clear()

    def _find_conflicts(self, prop: Property, changed_lines: list[bytes]) -> list[bytes]:
        """Return a property's lines that conflict with later records, and add its newer values to `newer_lines`."""
        own_lines = self._get_lines(prop)
        new_values = [line for line in changed_lines if line not in own_lines]
        changed_insertions = [line for line in changed_lines if own_lines.get(line)]
        set_again = [line for line in changed_insertions if line in self.removals]
        conflicts = [line for line in changed_lines if line in self.restorations or line in self.removals]
        has_successor = new_values or changed_insertions or (conflicts and _is_replacement(own_lines))
        if has_successor and not self.restorations.isdisjoint(own_lines):
            conflicts = list(own_lines)
        elif len(set_again) == len(changed_insertions) or not all(own_lines.values()):
            new_values = []  # they are further values, and replace none that the record added
        for line in chain(new_values, set_again):
            self.newer_lines[line] = self._insertion_sequences[line]
        return conflicts

    def skip_changed_property(self, prop: Property, changed_lines: Iterable[bytes]) -> None:
        """Skip the lines that conflict with a change of a property after `resolve_conflicts`, under any rule.

        `changed_lines` are those of the change for which `has_line` is true.
        """
        own_lines = self._get_lines(prop)
        if self.rule is not ConflictRule.KEEP_BOTH and not self.restorations.isdisjoint(own_lines):
            self.skip_lines(own_lines)
        self.skip_lines(changed_lines)

    def skip_lines(self, lines: Iterable[bytes]) -> None:
        """Take lines out of the plan, with all the lines that depend on them."""
        pending = list(lines)
        visited_properties: set[Property] = set()
        visited_nodes: set[bytes] = set()
        while pending:
            line = pending.pop()
            if line in self.restorations:
                self.restorations.remove(line)
                self.skipped_restorations.add(line)
            elif line in self.removals:
                self.removals.remove(line)
                self.skipped_removals.add(line)
            else:
                continue
            value = line.split(b" ", 3)[2]
            if value.startswith(b"_:") and value not in visited_nodes:
                visited_nodes.add(value)
                pending.extend(chain.from_iterable(self._lines.get(value, {}).values()))
            if (prop := Property.from_line(line)) not in visited_properties:
                visited_properties.add(prop)
                pending.extend(self._list_lines_of_reading(prop))
                pending.extend(self._list_times_of_value(prop))

    def _list_lines_of_reading(self, prop: Property) -> list[bytes]:
        """Return the lines that the record replaced together with a property and a time, once for each subject."""
        if (prop.subject, prop.graph) in self._checked_subjects or not _is_replacement(self._get_lines(prop)):
            return []
        self._checked_subjects.add((prop.subject, prop.graph))
        properties = [self._get_lines(prop._replace(predicate=each)) for each in self._lines[prop.subject]]
        lines = [line for each in properties if _is_replacement(each) for line in each]
        return lines if any(_TIME_DATATYPE_TEXT in line for line in lines) else []

    def _list_times_of_value(self, prop: Property) -> Iterator[bytes]:
        """Yield the record's lines for the timestamps that a history of readings pairs with a property's values."""
        for predicates in self._reading_predicates:
            if prop.predicate in predicates:
                for predicate in predicates.intersection(self._lines[prop.subject]):
                    lines = self._get_lines(prop._replace(predicate=predicate))
                    if any(_TIME_DATATYPE_TEXT in line for line in lines):
                        yield from lines

    def _get_lines(self, prop: Property) -> dict[bytes, bool]:
        """Return the record's lines for a property, each with whether the record inserted it."""
        lines = self._lines[prop.subject][prop.predicate]
        return {line: is_inserted for line, is_inserted in lines.items() if parse_line(line).graph_name == prop.graph}


def _is_replacement(lines: dict[bytes, bool]) -> bool:
    return any(lines.values()) and not all(lines.values())


def _is_ordinary_graph(name: str) -> bool:
    return not name.startswith("_:") and not is_derived_graph(parse_graph_name(name))


def _check_can_be_undone(record: JournalRecord) -> None:
    if record.history_edit:
        raise Conflict(
            f"record {record.sequence_number} changes a history, and not the dataset: "
            "`triplewire points NAME --edits` lists the edits that `--undo` can take back"
        )
    quad_count = count_lines(record.deleted_nquads) + count_lines(record.inserted_nquads)
    if quad_count > MAX_UNDONE_QUADS:
        raise RequestTooLarge(
            f"record {record.sequence_number} has {quad_count:,} quads, and an undo takes at most "
            f"{MAX_UNDONE_QUADS:,}: load them from `triplewire journal export --at {record.sequence_number - 1}`, "
            "or use `triplewire restore`"
        )
    if quad_count > MAX_UNCHECKED_QUADS:
        require_memory(quad_count * _BYTES_PER_PLANNED_QUAD + len(record.deleted_nquads) + len(record.inserted_nquads))
