"""The coalescing of withheld changes."""

from __future__ import annotations

from collections import Counter

from support.lines import delta, make_line_notification

from triplewire.broker.model import BindingsDelta, Notification
from triplewire.gates.subscribers.delivery_state import ESTIMATED_ROW_BYTES, CoalescedNotification
from triplewire.gates.subscribers.withholding import WithheldNotifications


def test_held_back_result_changes_are_merged_into_one_and_their_size_is_tracked():
    withheld = WithheldNotifications(None)
    assert withheld.add(make_line_notification(1)) == 2 * ESTIMATED_ROW_BYTES
    assert withheld.add(CoalescedNotification(make_line_notification(2, delta([2], [1])))) == 0
    assert withheld.add(make_line_notification(3, delta([], [2]))) == -ESTIMATED_ROW_BYTES

    assert [change.combined_delta() for change in withheld.coalesced_notifications] == [delta()]


def test_single_held_back_result_change_is_not_copied():
    withheld, change = WithheldNotifications(None), delta([1])
    withheld.add(make_line_notification(1, change))

    assert withheld.coalesced_notifications[0].combined_delta() is change


def test_withheld_changes_with_different_variables_stay_separate_and_in_order():
    withheld = WithheldNotifications(None)
    other = BindingsDelta(("y",), Counter([(None,)]), Counter())
    for sequence, change in enumerate((delta([1]), other, delta([2])), 1):
        withheld.add(Notification("s", "a", sequence, change))

    assert [change.combined_delta() for change in withheld.coalesced_notifications] == [
        delta([1]),
        other,
        delta([2]),
    ]
