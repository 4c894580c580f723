from random import Random

from triplewire.broker.runtime.backoff import Backoff


def test_delays_stay_between_first_and_maximum():
    backoff = Backoff(rng=Random(7))

    waits = [backoff.next_delay_s() for _ in range(1000)]

    assert min(waits) >= 0.1
    assert 25 < max(waits) <= 30


def test_upper_bound_of_delay_doubles_with_each_attempt():
    backoff = Backoff(rng=Random(7))

    for attempt in range(1, 9):
        assert backoff.next_delay_s() <= 0.1 * 2**attempt


def test_jitter_gives_clients_different_delays():
    waits = {Backoff(rng=Random(seed)).next_delay_s() for seed in range(50)}

    assert len(waits) == 50


def test_same_seed_gives_same_delay():
    assert Backoff(rng=Random(1)).next_delay_s() == Backoff(rng=Random(1)).next_delay_s()


def test_reset_restores_short_delays():
    backoff = Backoff(rng=Random(7))
    for _ in range(20):
        backoff.next_delay_s()

    backoff.reset()

    assert backoff.next_delay_s() <= 0.2


def test_delays_without_jitter_double_up_to_the_maximum():
    backoff = Backoff(1.0, 5.0, jitter=False)

    assert [backoff.next_delay_s() for _ in range(5)] == [1.0, 2.0, 4.0, 5.0, 5.0]
