"""Tests of the handover of local events that no other node may have received."""

from __future__ import annotations

import pytest
from support.chained import CHAIN, chain_of, unsigned

from triplewire.gates.relay.chains.kept import Kept, Unreplicated

KEPT_S, SILENT_S = 60.0, 8.0


@pytest.fixture
def kept():
    return Kept(10_000, KEPT_S)


@pytest.fixture
def unheard(kept):
    return Unreplicated(kept, KEPT_S, SILENT_S)


def publish(kept, first, now):
    kept.add(parcel := unsigned(first), now, own=True)
    return parcel


def test_events_published_without_neighbors_are_handed_over_once(kept, unheard):
    assert not unheard and unheard.give(0.0) == []
    some = [publish(kept, number, 0.0) for number in range(1, 5)]
    for parcel in some[1:]:
        unheard.published(parcel)
    assert unheard
    assert unheard.give(1.0) == some[1:]
    assert not unheard and unheard.give(1.0) == []


def test_expired_events_are_not_handed_over(kept, unheard):
    unheard.published(publish(kept, 1, 0.0))
    unheard.published(publish(kept, 2, 50.0))
    kept.expire(70.0)
    assert unheard.give(70.0) == [unsigned(2)]
    unheard.left(CHAIN, 70.0)
    assert unheard
    kept.expire(200.0)
    assert unheard.give(200.0) == []


def test_events_sent_shortly_before_losing_the_last_neighbor_are_handed_over(kept, unheard):
    some = [publish(kept, number, 10.0 * number) for number in range(1, 4)]
    unheard.left(CHAIN, 35.0)
    assert unheard.give(35.0) == some[2:]
    unheard.left(CHAIN, 36.0)
    assert unheard.give(44.0) == some[2:]
    unheard.left(CHAIN, 44.0 + SILENT_S + 1)
    assert not unheard


def test_removed_or_unrelated_chain_has_nothing_to_hand_over(kept, unheard):
    unheard.left(None, 0.0)
    unheard.left(chain_of(1), 0.0)
    assert not unheard
    unheard.published(publish(kept, 1, 0.0))
    unheard.forget(chain_of(1))
    assert unheard
    unheard.forget(CHAIN)
    assert not unheard
