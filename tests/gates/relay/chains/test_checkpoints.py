"""Tests of the file that stores a persistent stream's position in each chain."""

from __future__ import annotations

import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.errors import StoreError
from triplewire.gates.relay.chains.checkpoints import PublisherChainCheckpoints

A, B, C = b"chain--a", b"chain--b", b"chain--c"


class Clock:
    def __init__(self):
        self.now = 1_000_000.0

    def __call__(self):
        return self.now


@pytest.fixture
def clock():
    return Clock()


@pytest.fixture
def open_(tmp_path, clock):
    return lambda whose="me", last=10, most=100: PublisherChainCheckpoints(
        tmp_path / "news.places", whose, last, most, clock
    )


def open_caught_up(open_, **settings):
    checkpoints = open_(**settings)
    checkpoints.mark_caught_up()
    return checkpoints


def test_checkpoint_file_marks_a_stream_as_new_until_its_first_catch_up_finishes(open_):
    assert (open_().is_stream_new, open_().get_last_stored_event_number(A)) == (True, None)
    places = open_()
    places.set_next_event_number(A, 5)
    places.write()
    again = open_()
    assert (
        again.is_stream_new,
        again.is_file_valid,
        again.get_last_stored_event_number(A),
        again.get_last_stored_event_number(B),
    ) == (
        True,
        True,
        4,
        None,
    )
    again.mark_caught_up()
    again.write()
    assert (open_().is_stream_new, open_().get_last_stored_event_number(B)) == (False, 0)


def test_last_stored_event_numbers_survive_reopening_the_checkpoint_file(open_, clock):
    places = open_caught_up(open_)
    places.set_next_event_number(A, 5)
    places.mark_locally_published(B)
    clock.now += 1
    places.write_if_due(has_neighbors=True)
    again = open_()
    assert (again.is_stream_new, again.is_file_valid, again.last_had_neighbors_at) == (False, True, clock.now)
    assert (
        again.get_last_stored_event_number(A),
        again.get_last_stored_event_number(B),
        again.get_last_stored_event_number(C),
    ) == (4, None, 0)
    assert again.find_active_unknown_chain_ids([], 60.0) == [A]
    assert again.find_active_unknown_chain_ids([A], 60.0) == []
    clock.now += 100
    assert again.find_active_unknown_chain_ids([], 60.0) == []


def test_file_is_written_once_a_second_after_changes_and_rarely_otherwise(open_, clock, tmp_path):
    places = open_caught_up(open_)
    path = tmp_path / "news.places"
    places.set_next_event_number(A, 2)
    clock.now += 0.5
    places.write_if_due(has_neighbors=True)
    assert not path.exists()
    clock.now += 0.5
    places.write_if_due(has_neighbors=True)
    written = path.read_bytes()
    for step_s, is_there, is_written in ((29, True, False), (2, False, False), (1, True, True)):
        clock.now += step_s
        places.write_if_due(has_neighbors=is_there)
        assert (path.read_bytes() != written) == is_written


def test_checkpoint_file_ahead_of_its_stream_or_from_another_stream_is_invalid(open_):
    places = open_caught_up(open_, last=10)
    places.set_next_event_number(A, 5)
    places.set_last_stream_event_number(12)
    places.write()
    assert open_(last=12).get_last_stored_event_number(A) == 4
    for settings in ({"last": 11}, {"last": 12, "whose": "another"}):
        again = open_(**settings)
        assert (again.is_stream_new, again.is_file_valid, again.get_last_stored_event_number(A)) == (
            False,
            False,
            0,
        )


def test_checkpoints_ignore_new_event_numbers_after_updating_is_stopped(open_):
    places = open_caught_up(open_)
    places.set_next_event_number(A, 5)
    places.stop_updating()
    places.set_next_event_number(A, 9)
    places.write()
    assert open_().get_last_stored_event_number(A) == 4


def test_full_checkpoint_table_evicts_the_least_recently_active_publisher(open_):
    places = open_caught_up(open_, most=2)
    for chain, following in ((A, 2), (B, 2), (A, 3), (C, 2)):
        places.set_next_event_number(chain, following)
    assert (
        len(places),
        places.get_last_stored_event_number(A),
        places.get_last_stored_event_number(B),
        places.get_last_stored_event_number(C),
    ) == (2, 2, 0, 1)


def test_write_failure_is_logged_once_and_read_failure_names_the_file(open_, tmp_path, caplog):
    places = open_caught_up(open_)
    places.set_next_event_number(A, 5)
    draft = tmp_path / "news.places.draft"
    draft.mkdir()
    places.write()
    places.write()
    assert caplog.text.count("cannot write") == 1
    draft.rmdir()
    places.write()
    assert open_().get_last_stored_event_number(A) == 4
    (tmp_path / "news.places").unlink()
    (tmp_path / "news.places").mkdir()
    with pytest.raises(StoreError, match=r"news\.places"):
        open_()


@given(st.data())
def test_truncated_or_corrupted_file_is_not_trusted(tmp_path_factory, data):
    path = tmp_path_factory.mktemp("places") / "p"
    chains = data.draw(st.dictionaries(st.binary(min_size=8, max_size=8), st.integers(1, 2**63), max_size=4))
    places = PublisherChainCheckpoints(path, "me", 1, 10)
    places.mark_caught_up()
    for chain, following in chains.items():
        places.set_next_event_number(chain, following)
    places.write()
    again = PublisherChainCheckpoints(path, "me", 1, 10)
    assert {chain: again.get_last_stored_event_number(chain) for chain in chains} == {
        c: n - 1 for c, n in chains.items()
    }
    whole = path.read_bytes()
    if data.draw(st.booleans()):
        damaged = whole[: data.draw(st.integers(0, len(whole) - 1))]
    else:
        at, other = data.draw(st.integers(0, len(whole) - 1)), data.draw(st.integers(1, 255))
        damaged = whole[:at] + bytes([whole[at] ^ other]) + whole[at + 1 :]
    path.write_bytes(damaged)
    again = PublisherChainCheckpoints(path, "me", 1, 10)
    assert not again.is_file_valid
    assert all(again.get_last_stored_event_number(chain) == 0 for chain in chains)


def test_file_has_the_documented_layout(open_, tmp_path, clock):
    places = open_caught_up(open_)
    places.set_next_event_number(A, 5)
    places.write()
    data = (tmp_path / "news.places").read_bytes()
    assert data[:-4] == struct.pack("<4sQdI8sQd", b"TWSp", 10, 0.0, 1, A, 5, clock.now)
