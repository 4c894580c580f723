"""Tests of the cache from which a node answers resend requests."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.signed_batches import CHAIN, make_chain_id, placeholder_batch

from triplewire.gates.relay.chains.batch_cache import BatchCache


def cached_ranges(cache, since=None):
    """Return the cached range of each chain that has any batches."""
    ranges = {chain: cache.get_event_number_range(chain, since) for chain in (CHAIN, *map(make_chain_id, range(8)))}
    return {chain: head for chain, head in ranges.items() if head is not None}


def test_batches_are_found_by_sequence_number():
    kept = BatchCache(10_000, 60.0)
    parcels = {first: placeholder_batch(first, 2) for first in (5, 1, 9, 3)}
    for parcel in parcels.values():
        kept.add(parcel, 0.0)

    assert kept.find_batches(CHAIN, 4, 5) == [parcels[3], parcels[5]]
    assert kept.find_batches(CHAIN, 7, 8) == []
    assert kept.find_batches(CHAIN, 1, 100) == [parcels[1], parcels[3], parcels[5], parcels[9]]
    assert kept.find_batches(make_chain_id(1), 1, 100) == []
    assert kept.get_event_number_range(CHAIN) == (1, 10)


def test_cached_batch_is_not_copied():
    kept = BatchCache(10_000, 60.0)
    parcel = placeholder_batch(1)
    kept.add(parcel, 0.0)

    assert kept.find_batches(CHAIN, 1, 1)[0] is parcel


def test_oldest_batches_are_evicted_by_size_and_age():
    kept = BatchCache(300, 60.0)
    for number in range(4):
        kept.add(placeholder_batch(number + 1, chain=make_chain_id(number % 2)), float(number))
    assert (len(kept), kept.size_bytes) == (3, 300)
    assert cached_ranges(kept) == {make_chain_id(0): (3, 3), make_chain_id(1): (2, 4)}

    kept.evict_over_limits(61.5)

    assert cached_ranges(kept) == {make_chain_id(0): (3, 3), make_chain_id(1): (4, 4)}


def test_newest_batch_of_each_publisher_stays_cached_beyond_the_age_limit():
    kept = BatchCache(300, 60.0)
    for number in range(3):
        kept.add(placeholder_batch(number + 1, chain=make_chain_id(number // 2)), 0.0)
    kept.evict_over_limits(1_000.0)
    assert (cached_ranges(kept), len(kept), kept.size_bytes) == (
        {make_chain_id(0): (2, 2), make_chain_id(1): (3, 3)},
        2,
        200,
    )
    assert kept.get_event_number_range(make_chain_id(0), since=999.0) is None

    kept.add(placeholder_batch(5, chain=make_chain_id(0)), 1_000.0)
    assert (cached_ranges(kept), len(kept)) == ({make_chain_id(0): (5, 5), make_chain_id(1): (3, 3)}, 2)
    kept.add(placeholder_batch(1, 1, make_chain_id(2), 200), 1_000.0)
    assert (cached_ranges(kept), len(kept)) == ({make_chain_id(0): (5, 5), make_chain_id(2): (1, 1)}, 2)


def test_newest_locally_published_batch_is_never_evicted():
    kept = BatchCache(300, 60.0)
    kept.add(placeholder_batch(1), 0.0, is_local=True)
    kept.add(placeholder_batch(2, size=400), 0.0, is_local=True)
    assert (
        kept.get_event_number_range(CHAIN),
        kept.get_event_number_range(CHAIN, 0.0),
        kept.get_first_recent_event_number(CHAIN, 0.0),
    ) == (
        (2, 2),
        (2, 2),
        None,
    )
    kept.evict_over_limits(100.0)
    for number in range(10):
        kept.add(placeholder_batch(number + 1, chain=make_chain_id(1)), 100.0)
    assert kept.find_batches(CHAIN, 1, 9) == [placeholder_batch(2, size=400)]

    kept.remove_batches_of_chain(CHAIN)
    assert (len(kept), kept.size_bytes) == (0, 0)


def test_oversized_batch_is_not_cached_and_evicts_nothing():
    kept = BatchCache(300, 60.0)
    kept.add(placeholder_batch(1), 0.0)
    kept.add(placeholder_batch(2, size=301), 0.0)

    assert cached_ranges(kept) == {CHAIN: (1, 1)}


def test_overlapping_batch_is_not_cached():
    kept = BatchCache(10_000, 60.0)
    kept.add(placeholder_batch(3, 3), 0.0)
    for first, count in ((3, 3), (1, 3), (5, 2), (4, 1), (1, 10)):
        kept.add(placeholder_batch(first, count), 0.0)

    assert len(kept) == 1
    assert cached_ranges(kept) == {CHAIN: (3, 5)}


def test_cached_event_range_since_a_given_time_excludes_older_batches():
    kept = BatchCache(10_000, 60.0)
    for number in range(10):
        kept.add(placeholder_batch(number + 1), float(number))
    kept.add(placeholder_batch(1, chain=make_chain_id(1)), 2.0)

    assert cached_ranges(kept, since=7.0) == {CHAIN: (8, 10)}
    assert cached_ranges(kept, since=2.0) == {CHAIN: (3, 10), make_chain_id(1): (1, 1)}
    assert cached_ranges(kept, since=20.0) == {}
    assert [kept.get_first_recent_event_number(CHAIN, since) for since in (2.0, 7.0, 20.0)] == [3, 8, None]


def test_removing_a_publishers_batches_reduces_the_cache_size():
    kept = BatchCache(10_000, 60.0)
    for number in range(6):
        kept.add(placeholder_batch(number + 1, chain=make_chain_id(number % 2)), 0.0)

    kept.remove_batches_of_chain(make_chain_id(0))
    kept.remove_batches_of_chain(make_chain_id(7))

    assert (len(kept), kept.size_bytes) == (3, 300)
    assert cached_ranges(kept) == {make_chain_id(1): (2, 6)}


@pytest.mark.slow
@pytest.mark.parametrize("are_old", [True, False])
def test_removing_fifty_thousand_publishers_from_a_large_cache_finishes_in_time(are_old):
    """Removing a chain must not scan the batches of other chains: at this size that would hit the test timeout."""
    kept = BatchCache(100_000_000, 60.0)
    for number in range(50_000):
        kept.add(placeholder_batch(1, chain=make_chain_id(number)), 0.0)
    for number in range(100_000):
        kept.add(placeholder_batch(number + 1), 100.0 if are_old else 0.0)

    for number in range(50_000):
        kept.remove_batches_of_chain(make_chain_id(number))
    assert (len(kept), kept.size_bytes, kept.get_event_number_range(CHAIN)) == (
        100_000,
        10_000_000,
        (1, 100_000),
    )


class ListModel:
    """Reference model of the cache, which stores all batches in one list."""

    def __init__(self, most_bytes, seconds):
        self.most_bytes, self.seconds, self.entries, self.lasts = most_bytes, seconds, [], []

    def add(self, parcel, now):
        if len(parcel.wire_bytes) <= self.most_bytes and not self.find_batches(
            parcel.chain_id, parcel.first_event_number, parcel.last_event_number
        ):
            self.entries.append((now, parcel))
        old = [each for each in self.entries if each[0] < now - self.seconds]
        lasts = [each for each in old if each[1] == self.find_batches(each[1].chain_id, 1, 100)[-1]]
        young = [each for each in self.entries if each not in old]
        self.lasts = [each for each in self.lasts if each in lasts] + [each for each in lasts if each not in self.lasts]
        self.entries = self.lasts + young
        while sum(len(each.wire_bytes) for _, each in self.entries) > self.most_bytes:
            del self.entries[0]

    def remove_batches_of_chain(self, chain):
        self.entries = [each for each in self.entries if each[1].chain_id != chain]

    def find_batches(self, chain, first, last):
        found = [
            each
            for _, each in self.entries
            if each.chain_id == chain and each.first_event_number <= last and each.last_event_number >= first
        ]
        return sorted(found, key=lambda each: each.first_event_number)


@settings(max_examples=examples(300))
@given(
    st.integers(100, 1_000),
    st.integers(1, 20),
    st.lists(
        st.tuples(
            st.integers(0, 1),
            st.integers(1, 30),
            st.integers(0, 4),
            st.integers(50, 200),
            st.integers(0, 3),
        ),
        max_size=60,
    ),
)
def test_cache_agrees_with_a_list_model(most_bytes, seconds, parcels):
    kept, naive, now = BatchCache(most_bytes, seconds), ListModel(most_bytes, seconds), 0.0
    for which, first, count, size, pause in parcels:
        now += pause
        if count:
            parcel = placeholder_batch(first, count, make_chain_id(which), size)
            kept.add(parcel, now)
            naive.add(parcel, now)
        else:
            kept.remove_batches_of_chain(make_chain_id(which))
            naive.remove_batches_of_chain(make_chain_id(which))
        assert len(kept) == len(naive.entries)
        assert kept.size_bytes == sum(len(each.wire_bytes) for _, each in naive.entries)
        for number in range(2):
            found = naive.find_batches(make_chain_id(number), 1, 40)
            assert kept.find_batches(make_chain_id(number), 1, 40) == found
            assert kept.find_batches(make_chain_id(number), 10, 20) == naive.find_batches(make_chain_id(number), 10, 20)
            head = (found[0].first_event_number, found[-1].last_event_number) if found else None
            assert kept.get_event_number_range(make_chain_id(number)) == head
