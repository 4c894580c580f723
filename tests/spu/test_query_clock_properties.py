"""As time passes and updates arrive, the initial results plus all notifications always equal a new evaluation."""

from __future__ import annotations

from random import Random

import pytest
from support.clocked import SECOND, ManualClockCore
from support.examples import examples
from support.timed_queries import random_timed_query, random_timed_update

pytestmark = pytest.mark.slow


def pick_later_time(rng: Random, clocked: ManualClockCore) -> int:
    """Return a later time: the core's next deadline, the instant before it, or a random time."""
    deadline = clocked.core.next_clock_tick_at_ns
    match rng.randrange(5):
        case 0 | 1 if deadline is not None and deadline < clocked.now + 3600 * SECOND:
            return max(deadline, clocked.now)
        case 2 if deadline is not None and deadline < clocked.now + 3600 * SECOND:
            return max(deadline - 1, clocked.now)
        case 3:
            return clocked.now + rng.randrange(3600 * SECOND)
    return clocked.now + rng.randrange(100 * SECOND)


@pytest.mark.parametrize("seed", range(examples(125)))
@pytest.mark.hypothesis
def test_notifications_add_up_to_a_new_evaluation_at_every_point_in_time(seed):
    rng, clocked = Random(seed), ManualClockCore()
    for _ in range(12):
        clocked.update(random_timed_update(rng, clocked.now))
    for _ in range(40):
        if len(clocked.views_by_spuid) < 8:
            clocked.subscribe(random_timed_query(rng))
        for _ in range(rng.randrange(3)):
            clocked.now += rng.randrange(SECOND)  # the tick comes a little late
            clocked.update(random_timed_update(rng, clocked.now))
        clocked.pass_to(pick_later_time(rng, clocked))
        for view in clocked.views_by_spuid.values():
            assert view.bag == clocked.fresh(view.query), (view.query.sparql, clocked.now)
