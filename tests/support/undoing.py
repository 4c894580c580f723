"""Helpers that undo records: on a core in the test's process, and through a running broker."""

from __future__ import annotations

from pathlib import Path

import httpx

from triplewire.broker.journal.authors import Author
from triplewire.broker.journal.inspection import iter_journal_records
from triplewire.broker.journal.undo_plan import UndoPlan
from triplewire.broker.model import Update
from triplewire.broker.model.derived_graphs import is_derived_graph
from triplewire.broker.update.undo import PendingUndo
from triplewire.broker.wire.records import ConflictRule

from .automation import AutomatedBroker

PROLOGUE = "PREFIX : <urn:> PREFIX xsd: <http://www.w3.org/2001/XMLSchema#> "


class UndoingBroker(AutomatedBroker):
    """A core with a journal, which undoes records in the same steps as the gate."""

    def __init__(self, directory: Path, **sections):
        super().__init__(store={"data": str(directory)}, journal={"fsync": "never"}, **sections)
        self.directory = directory

    def write(self, text):
        """Apply an update, and return the number of the last record."""
        self.execute(Update(PROLOGUE + text))
        return self.store.last_sequence_number

    def preview(self, sequence, rule="skip", reading_predicates=()):
        record, *later_records = iter_journal_records(self.directory, sequence - 1)
        plan = UndoPlan(record, ConflictRule(rule), reading_predicates)
        for later_record in later_records:
            plan.add_later_record(later_record)
        plan.resolve_conflicts()
        return plan

    def confirm(self, plan, while_queued=lambda: None):
        pending = PendingUndo(plan)
        pending.listen(self.store.dataset.pre_write_listeners)
        pending.track_records(iter_journal_records(self.directory, plan.last_sequence))
        while_queued()
        self.execute(Update("", author=Author("", plan.sequence).format(), planner=pending.compute_delta))
        return self.store.last_sequence_number

    def undo(self, sequence, rule="skip"):
        return self.confirm(self.preview(sequence, rule))

    def read_state(self):
        """Return all quads, and the named graphs that are not derived."""
        store = self.store.dataset.store
        return frozenset(store), {graph for graph in store.named_graphs() if not is_derived_graph(graph)}

    def read_values(self):
        """Return the dataset in a short form, such as `{"a p 1"}`."""
        return {" ".join(term.value.removeprefix("urn:") for term in quad.triple) for quad in self.store.dataset.store}


def post_undo(broker, headers=None, **members):
    return httpx.post(f"{broker.http}/journal/undo", json=members, headers=headers, timeout=120)


def read_sequence(response):
    """Return the number of the record that an update has written."""
    return int(response.headers["Triplewire-Sequence"])
