"""Helper that writes journals with chosen timestamps."""

from __future__ import annotations

from pyoxigraph import Literal, NamedNode, Quad

from triplewire.broker.config import JournalConfig
from triplewire.broker.dataset.directory.epochs import JournalEpochHistory
from triplewire.broker.journal.journal import Journal
from triplewire.broker.model import QuadDelta

P = NamedNode("http://example.org/p")


def append_records(directory, moment, count, config=None):
    """Append `count` records with two quads each and the time `moment`, in a new epoch."""
    journal = Journal.open(directory, config or JournalConfig())
    try:
        JournalEpochHistory.plan_new_epoch(directory, journal.last_sequence_number).save(directory)
        for number in range(journal.last_sequence_number + 1, journal.last_sequence_number + 1 + count):
            subject = NamedNode(f"http://example.org/{number}")
            graph = NamedNode("http://example.org/g")
            quads = {Quad(subject, P, Literal(f"line\n{number}")), Quad(subject, P, subject, graph)}
            journal.append(QuadDelta(frozenset(quads), frozenset()), "maker", moment.timestamp())
            journal.commit_last_record()
    finally:
        journal.close()
