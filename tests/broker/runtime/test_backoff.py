from random import Random

from triplewire.broker.runtime.backoff import Backoff


def test_no_wait_is_shorter_than_the_first_or_longer_than_the_longest():
    """However long the broker is away."""
    backoff = Backoff(rng=Random(7))

    waits = [backoff.next_s() for _ in range(1000)]

    assert min(waits) >= 0.1
    assert 25 < max(waits) <= 30


def test_the_ceiling_doubles():
    """The n-th wait is at most 0.1 s times two to the n."""
    backoff = Backoff(rng=Random(7))

    for attempt in range(1, 9):
        assert backoff.next_s() <= 0.1 * 2**attempt


def test_clients_do_not_wait_in_step():
    """The jitter is the whole width below the ceiling."""
    waits = {Backoff(rng=Random(seed)).next_s() for seed in range(50)}

    assert len(waits) == 50


def test_the_same_seed_waits_the_same():
    """So that a test knows what will happen."""
    assert Backoff(rng=Random(1)).next_s() == Backoff(rng=Random(1)).next_s()


def test_after_a_reset_the_waits_are_short_again():
    """As at the beginning."""
    backoff = Backoff(rng=Random(7))
    for _ in range(20):
        backoff.next_s()

    backoff.reset()

    assert backoff.next_s() <= 0.2


def test_delays_without_jitter_double_up_to_the_maximum():
    backoff = Backoff(1.0, 5.0, jitter=False)

    assert [backoff.next_s() for _ in range(5)] == [1.0, 2.0, 4.0, 5.0, 5.0]
