"""Property tests that compare the duplicate filter with a plain set of sequence numbers."""

from __future__ import annotations

from itertools import pairwise

from hypothesis import given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.signed_batches import make_chain_id

from triplewire.gates.relay.chains.duplicates import DuplicateEventFilter

STEPS = st.lists(
    st.tuples(st.sampled_from(("new", "look", "begin")), st.integers(0, 2), st.integers(1, 40), st.integers(1, 6)),
    max_size=60,
)


class SetModel:
    """Reference model of one chain, which stores every seen number in a set."""

    def __init__(self):
        self.is_duplicate = None  # until the first batch
        self.begun = None

    def start_after_event_number(self, after):
        if self.is_duplicate is None:
            self.begun = after if self.begun is None else min(after, self.begun)

    def find_unseen_ranges(self, first, last):
        return [
            number for number in range(first, last + 1) if self.is_duplicate is None or number not in self.is_duplicate
        ]

    def mark_seen(self, first, last):
        if self.is_duplicate is None:
            floor = first - 1 if self.begun is None else min(self.begun, first - 1)
            self.is_duplicate = set(range(floor + 1))
        found = self.find_unseen_ranges(first, last)
        self.is_duplicate.update(found)
        return found


def expand_ranges(ranges):
    """Check that the ranges are sorted, non-empty and not adjacent, and return their numbers."""
    assert all(first <= last for first, last in ranges)
    assert all(before[1] + 1 < after[0] for before, after in pairwise(ranges))
    return [number for first, last in ranges for number in range(first, last + 1)]


@settings(max_examples=examples(500))
@given(STEPS)
def test_filter_agrees_with_a_set_of_numbers(steps):
    duplicates = DuplicateEventFilter()
    naive = [SetModel() for _ in range(3)]
    for time, (what, which, first, count) in enumerate(steps):
        chain, model, last = make_chain_id(which), naive[which], first + count - 1
        if what == "begin":
            duplicates.start_after_event_number(chain, first - 1, time)
            model.start_after_event_number(first - 1)
        elif what == "look":
            assert expand_ranges(duplicates.find_unseen_ranges(chain, first, last)) == model.find_unseen_ranges(
                first, last
            )
            assert duplicates.is_duplicate(chain, first, last) == (not model.find_unseen_ranges(first, last))
        else:
            assert expand_ranges(duplicates.mark_seen(chain, first, last, time)) == model.mark_seen(first, last)
        assert expand_ranges(duplicates.find_unseen_ranges(chain, 1, 50)) == model.find_unseen_ranges(1, 50)


@settings(max_examples=examples(500))
@given(STEPS, st.integers(1, 3), st.integers(1, 3), st.integers(1, 20))
def test_small_limits_never_make_an_event_new_twice(steps, chains, gaps, idle_s):
    duplicates = DuplicateEventFilter(max_chains=chains, max_unseen_ranges=gaps, chain_idle_timeout_s=idle_s)
    had = [set() for _ in range(3)]
    for time, (what, which, first, count) in enumerate(steps):
        if what == "begin":
            duplicates.start_after_event_number(make_chain_id(which), first - 1, time)
        elif what == "new":
            found = expand_ranges(duplicates.mark_seen(make_chain_id(which), first, first + count - 1, time))
            # `chains` chains are active and as many are remembered, so with two or more, none of the three is
            # forgotten.
            assert chains == 1 or not had[which].intersection(found)
            had[which].update(found)
        # The last unseen range of each started chain is its future, not a gap.
        unseen = [duplicates.find_unseen_ranges(make_chain_id(number), 1, 50) for number in range(3) if had[number]]
        assert sum(len(ranges) - 1 for ranges in unseen if ranges != [(1, 50)]) <= gaps
