"""The notifications of a write and of its undoing cancel out."""

from collections import Counter

from pyoxigraph import Literal

from triplewire.broker.engine.rollback import cancel_out_notifications
from triplewire.broker.errors import NotTheJournalWriter
from triplewire.broker.model import BindingsDelta, CoreRequestOutcome, FollowUp, Notification


def notify(sequence, added="", removed=""):
    rows = (Counter((Literal(letter),) for letter in letters) for letters in (added, removed))
    return ((1, Notification("spuid", None, sequence, BindingsDelta(("o",), *rows))),)


def test_only_committed_rows_remain_and_sequence_numbers_have_no_gap():
    error = NotTheJournalWriter("x")
    write = CoreRequestOutcome(None, notify(0, "ab"), FollowUp(notify(1, "c", "a")))
    undo = CoreRequestOutcome(None, notify(2, "a", "bc"))
    assert cancel_out_notifications([write, error, undo]) == [
        CoreRequestOutcome(None, notify(0, "a"), FollowUp(notify(1))),
        error,
        CoreRequestOutcome(None, notify(2)),
    ]
