"""Tests of the handover of local events that no other node may have received."""

from __future__ import annotations

import pytest
from support.signed_batches import CHAIN, make_chain_id, placeholder_batch

from triplewire.gates.relay.chains.batch_cache import BatchCache, UnreplicatedEventTracker

KEPT_S, SILENT_S = 60.0, 8.0


@pytest.fixture
def kept():
    return BatchCache(10_000, KEPT_S)


@pytest.fixture
def unheard(kept):
    return UnreplicatedEventTracker(kept, KEPT_S, SILENT_S)


def publish(kept, first, now):
    kept.add(parcel := placeholder_batch(first), now, is_local=True)
    return parcel


def test_events_published_without_neighbors_are_returned_for_resending_only_once(kept, unheard):
    assert not unheard and unheard.pop_unreplicated_batches(0.0) == []
    some = [publish(kept, number, 0.0) for number in range(1, 5)]
    for parcel in some[1:]:
        unheard.record_unreplicated_batch(parcel)
    assert unheard
    assert unheard.pop_unreplicated_batches(1.0) == some[1:]
    assert not unheard and unheard.pop_unreplicated_batches(1.0) == []


def test_unreplicated_events_that_left_the_cache_are_not_returned_for_resending(kept, unheard):
    unheard.record_unreplicated_batch(publish(kept, 1, 0.0))
    unheard.record_unreplicated_batch(publish(kept, 2, 50.0))
    kept.evict_over_limits(70.0)
    assert unheard.pop_unreplicated_batches(70.0) == [placeholder_batch(2)]
    unheard.handle_last_neighbor_lost(CHAIN, 70.0)
    assert unheard
    kept.evict_over_limits(200.0)
    assert unheard.pop_unreplicated_batches(200.0) == []


def test_events_sent_shortly_before_losing_the_last_neighbor_are_returned_for_resending(kept, unheard):
    some = [publish(kept, number, 10.0 * number) for number in range(1, 4)]
    unheard.handle_last_neighbor_lost(CHAIN, 35.0)
    assert unheard.pop_unreplicated_batches(35.0) == some[2:]
    unheard.handle_last_neighbor_lost(CHAIN, 36.0)
    assert unheard.pop_unreplicated_batches(44.0) == some[2:]
    unheard.handle_last_neighbor_lost(CHAIN, 44.0 + SILENT_S + 1)
    assert not unheard


def test_untracked_or_unknown_publisher_has_no_unreplicated_events(kept, unheard):
    unheard.handle_last_neighbor_lost(None, 0.0)
    unheard.handle_last_neighbor_lost(make_chain_id(1), 0.0)
    assert not unheard
    unheard.record_unreplicated_batch(publish(kept, 1, 0.0))
    unheard.stop_tracking_chain(make_chain_id(1))
    assert unheard
    unheard.stop_tracking_chain(CHAIN)
    assert not unheard
