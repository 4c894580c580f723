"""The coalescing of withheld changes."""

from __future__ import annotations

from collections import Counter

from support.lines import delta, told

from triplewire.broker.model import BindingsDelta, Notification
from triplewire.gates.subscribers.buffer import ROW_BYTES, Pending
from triplewire.gates.subscribers.withholding import Withheld


def test_withheld_changes_are_coalesced_and_their_size_is_tracked():
    withheld = Withheld(None)
    assert withheld.take(told(1)) == 2 * ROW_BYTES
    assert withheld.take(Pending(told(2, delta([2], [1])))) == 0
    assert withheld.take(told(3, delta([], [2]))) == -ROW_BYTES

    assert [change.delta() for change in withheld.changes] == [delta()]


def test_single_withheld_delta_stays_shared():
    withheld, change = Withheld(None), delta([1])
    withheld.take(told(1, change))

    assert withheld.changes[0].delta() is change


def test_withheld_changes_with_different_variables_stay_separate_and_in_order():
    withheld = Withheld(None)
    other = BindingsDelta(("y",), Counter([(None,)]), Counter())
    for sequence, change in enumerate((delta([1]), other, delta([2])), 1):
        withheld.take(Notification("s", "a", sequence, change))

    assert [change.delta() for change in withheld.changes] == [delta([1]), other, delta([2])]
