"""Tests for the memory of processed events and for the choice of a resume point."""

import math

import pytest

from triplewire.broker.config.overlay import RelayConfig
from triplewire.clients.streams.seen_events import (
    MAX_RELAY_ARRIVAL_SKEW_S,
    RELAY_PROPAGATION_TIME_S,
    RelayResumePoint,
    SeenEvents,
    monotonic_time_s,
)
from triplewire.clients.streams.settings import StreamSettings


class Clock:
    def __init__(self):
        self.now = 1000.0

    def __call__(self):
        return self.now


def seen_events_at(times, most=1000, before=(), opened=0.0):
    """Return a memory with the events e0, e1, ... received at the given seconds after the first connection."""
    clock = Clock()
    created = SeenEvents(most, clock, before)
    clock.now = 1000.0 + opened
    created.on_connected()
    for number, at in enumerate(times):
        clock.now = 1000.0 + at
        created.on_data_received()
        created.add(f"e{number}")
    return created


def resume_id_and_overlap(seen, overlap_s=10.0):
    """Return the event ID and the overlap of the resume point."""
    return seen.choose_resume_point(overlap_s)[:2]


def test_monotonic_time_does_not_decrease():
    before = monotonic_time_s()
    assert before <= monotonic_time_s()


def test_oldest_remembered_event_ids_are_evicted_at_the_limit():
    seen = seen_events_at(range(5), most=3)
    assert [f"e{n}" in seen for n in range(5)] == [False, False, True, True, True]


def test_long_ids_reduce_number_of_remembered_ids():
    clock = Clock()
    seen = SeenEvents(4, clock)
    seen.on_connected()
    for number in range(4):
        receive(seen, clock, 10.0 + number, f"{number}" * 500, "p")
    assert [f"{number}" * 500 in seen for number in range(4)] == [False, False, True, True]
    assert seen.choose_resume_point(10.0).event_id == "2" * 500
    for number in range(9):
        receive(seen, clock, 20.0 + number, f"e{number}", "p")
    assert [f"e{number}" in seen for number in range(9)] == [False] * 5 + [True] * 4
    receive(seen, clock, 30.0, "x" * 5000, "p")
    assert seen.choose_resume_point(10.0) is None


def test_no_event_is_chosen_to_resume_from_until_one_is_received_and_remembered():
    assert seen_events_at([]).choose_resume_point(10.0) is None
    assert seen_events_at([], before=["a", "b"]).choose_resume_point(10.0) is None
    assert seen_events_at([1.0], most=0).choose_resume_point(10.0) is None


def test_consumer_resumes_from_an_event_old_enough_to_have_reached_all_relays():
    seen = seen_events_at([each / 10 for each in range(1000)])
    assert seen.choose_resume_point(10.0) == RelayResumePoint(
        f"e{999 - int(RELAY_PROPAGATION_TIME_S * 10)}", 10.0, 1099.9 - RELAY_PROPAGATION_TIME_S
    )


def test_sparse_stream_resumes_from_newest_event_old_enough_to_have_reached_all_relays():
    assert resume_id_and_overlap(seen_events_at([50.0, 500.0, 500.5])) == ("e0", 10.0)


def test_requested_replay_period_does_not_start_before_the_first_connection():
    seen = seen_events_at([each / 10 for each in range(1, 81)])
    event_id, overlap_s = resume_id_and_overlap(seen)
    assert event_id == "e59"
    assert overlap_s == pytest.approx(8.0 - MAX_RELAY_ARRIVAL_SKEW_S - RELAY_PROPAGATION_TIME_S)
    # Soon after connecting, the margin is half of the remembered time.
    event_id, overlap_s = resume_id_and_overlap(seen_events_at([0.1, 0.2, 0.3, 0.4]))
    assert (event_id, overlap_s) == ("e2", pytest.approx(0.1))
    assert resume_id_and_overlap(seen_events_at([0.1])) == ("e0", pytest.approx(0.05))


def test_requested_replay_period_does_not_start_before_the_oldest_remembered_event():
    seen = seen_events_at([each / 100 for each in range(10_000)], most=500)
    event_id, overlap_s = resume_id_and_overlap(seen)
    known_s = 4.99 + 0.01  # since the last eviction
    assert event_id == "e9874"
    assert overlap_s == pytest.approx(known_s - MAX_RELAY_ARRIVAL_SKEW_S - known_s / 4)


def test_consumer_just_after_restart_resumes_from_its_saved_event_id_without_extra_replay():
    seen = seen_events_at([0.4], before=["a", "b"])
    assert "a" in seen
    assert resume_id_and_overlap(seen) == ("b", 0.0)


def test_notice_of_missing_events_is_remembered_but_never_chosen_to_resume_from():
    seen = seen_events_at([10.0, 20.0])
    seen.add_gap_marker_id("gap")
    assert "gap" in seen
    assert seen.choose_resume_point(10.0).event_id == "e0"
    for number in range(2048):
        seen.add_gap_marker_id(f"gap{number}")
    assert "gap" not in seen


@pytest.mark.slow
def test_default_number_of_remembered_ids_covers_the_replay_period_at_653_events_per_second():
    """This is the fastest stream that was measured."""
    settings = StreamSettings()
    longest_s = max(settings.overlap_s, RelayConfig().backfill_s)
    assert settings.remembered_ids / 653 > longest_s + RELAY_PROPAGATION_TIME_S + MAX_RELAY_ARRIVAL_SKEW_S
    seen = seen_events_at([each / 653 for each in range(80_000)], most=settings.remembered_ids)
    assert seen.choose_resume_point(settings.overlap_s).replay_before_event_s == settings.overlap_s


def receive(seen, clock, at, event_id, origin, *, late_s=math.inf):
    clock.now = 1000.0 + at
    seen.on_data_received()
    seen.add(event_id, origin, late_s)


def test_requested_replay_period_grows_to_cover_the_last_event_of_an_idle_publisher():
    clock = Clock()
    seen = SeenEvents(1000, clock)
    seen.on_connected()
    receive(seen, clock, 5.0, "gone", "x")
    receive(seen, clock, 60.0, "slow", "p")
    for number in range(300):
        receive(seen, clock, 60.0 + number / 10, f"q{number}", "q")
    assert resume_id_and_overlap(seen) == ("q279", 40.0)
    assert seen.origin_streams_idle_since(1060.1) == {"p"}, "an origin that is idle for a minute is evicted"
    receive(seen, clock, 90.0, "back", "p")
    assert resume_id_and_overlap(seen) == ("q280", 10.0)
    assert seen.origin_streams_idle_since(1080.0) == set()


def test_replay_period_for_an_idle_publisher_grows_to_at_most_one_minute():
    clock = Clock()
    seen = SeenEvents(1000, clock)
    seen.on_connected()
    receive(seen, clock, 100.0, "slow", "p")
    for number in range(60):
        receive(seen, clock, 100.0 + number, f"q{number}", "q")
    assert resume_id_and_overlap(seen)[1] == 60.0
    assert resume_id_and_overlap(seen, overlap_s=90.0)[1] == 90.0, "unless the setting asks for more"


def test_at_most_1024_event_origins_are_remembered_and_the_oldest_is_evicted():
    clock = Clock()
    seen = SeenEvents(10, clock)
    seen.on_connected()
    receive(seen, clock, 1.0, "slow", "p")
    for number in range(5000):
        receive(seen, clock, 1.0, f"e{number}", f"o{number}")
    assert len(seen.origin_streams_idle_since(2000.0)) == 1024
    assert "p" not in seen.origin_streams_idle_since(2000.0)


def test_age_of_last_seen_event_counts_from_its_publication_not_from_its_processing():
    clock = Clock()
    seen = SeenEvents(1000, clock)
    seen.on_connected()
    clock.now += 5.0
    seen.on_data_received()
    clock.now += 100.0
    seen.add("e", "p", 3.0)
    assert seen.max_resume_event_age_s() == 103.0
    assert seen.choose_resume_point(10.0).event_received_at == 1005.0
    clock.now += 7.0
    assert seen.max_resume_event_age_s() == 110.0


def test_event_without_timestamp_is_assumed_as_old_as_the_position_the_consumer_resumed_from():
    clock = Clock()
    seen = SeenEvents(1000, clock)
    seen.on_connected()
    receive(seen, clock, 10.0, "a", "p")
    assert seen.max_resume_event_age_s() == 10.0
    assert seen.max_resume_event_age_s(seen.choose_resume_point(5.0)) == 10.0 - 5.0, "and the overlap"
    clock.now = 1310.0
    seen.on_connected(seen.max_resume_event_age_s())
    receive(seen, clock, 900.0, "b", "p", late_s=2.0)
    assert seen.max_resume_event_age_s() == 2.0
    clock.now = 1910.0
    seen.on_connected(seen.max_resume_event_age_s())
    receive(seen, clock, 990.0, "c", "p")
    assert seen.max_resume_event_age_s() == 92.0
    receive(seen, clock, 991.0, "d", "p", late_s=500.0)
    assert seen.max_resume_event_age_s() == 93.0
    receive(seen, clock, 992.0, "e", "p", late_s=1.0)
    assert seen.max_resume_event_age_s() == 1.0


def test_estimated_event_age_does_not_reach_back_to_events_whose_ids_were_evicted():
    clock = Clock()
    seen = SeenEvents(2, clock)
    seen.on_connected()
    receive(seen, clock, 10.0, "a", "p")
    clock.now = 1300.0
    seen.on_connected(seen.max_resume_event_age_s())
    for number in range(10):
        receive(seen, clock, 300.0 + number, f"e{number}", "p")
    assert seen.max_resume_event_age_s() == 2.0
    beginning = seen.choose_resume_point(10.0)
    assert seen.max_resume_event_age_s(beginning) == 2.0 - beginning.replay_before_event_s


@pytest.mark.parametrize(("age_s", "expected"), [(30.0, 35.0), (math.inf, math.inf)])
def test_age_of_last_seen_event_includes_the_age_saved_by_the_previous_process(age_s, expected):
    clock = Clock()
    seen = SeenEvents(1000, clock, ["a", "b"], age_s)
    clock.now += 5.0
    assert seen.max_resume_event_age_s() == expected
    seen.on_connected(seen.max_resume_event_age_s())
    receive(seen, clock, 6.0, "c", "p")
    assert seen.max_resume_event_age_s() == expected + 1.0


def test_replay_period_after_repeated_reconnects_stays_within_the_remembered_events():
    clock = Clock()
    seen = SeenEvents(1000, clock)
    seen.on_connected()
    for number in range(1, 9):
        receive(seen, clock, number, f"e{number}", "p")
    clock.now = 1030.0
    seen.on_connected(seen.max_resume_event_age_s())
    receive(seen, clock, 30.0, "e9", "p")
    clock.now = 1035.0
    seen.on_connected(seen.max_resume_event_age_s())
    receive(seen, clock, 36.0, "e10", "p")
    assert resume_id_and_overlap(seen) == ("e9", 8.0 - MAX_RELAY_ARRIVAL_SKEW_S)
    receive(seen, clock, 36.0 + 60.0, "e11", "p")
    receive(seen, clock, 36.0 + 70.0, "e12", "p")
    assert resume_id_and_overlap(seen) == ("e11", 10.0)


def test_restarted_consumer_requests_no_replay_from_before_its_saved_position():
    clock = Clock()
    seen = SeenEvents(1000, clock, ["a", "b"], 50.0)
    seen.on_connected(seen.max_resume_event_age_s())
    receive(seen, clock, 1.0, "c", "p")
    receive(seen, clock, 8.0, "d", "p")
    assert resume_id_and_overlap(seen) == ("c", 0.0)
    receive(seen, clock, 20.0, "e", "p")
    assert resume_id_and_overlap(seen) == ("d", 8.0 - MAX_RELAY_ARRIVAL_SKEW_S)
