"""The law, with time: the first results, and all changes since, are a fresh answer at every moment, whatever was written."""

from __future__ import annotations

from random import Random

import pytest
from support.clocked import SECOND, Clocked
from support.examples import examples
from support.timed_queries import asked, written


def moved(rng: Random, clocked: Clocked) -> int:
    """A later moment: the next that the core waits for, one right before it, or any."""
    first = clocked.core.next_tick
    match rng.randrange(5):
        case 0 | 1 if first is not None and first < clocked.now + 3600 * SECOND:
            return max(first, clocked.now)
        case 2 if first is not None and first < clocked.now + 3600 * SECOND:
            return max(first - 1, clocked.now)
        case 3:
            return clocked.now + rng.randrange(3600 * SECOND)
    return clocked.now + rng.randrange(100 * SECOND)


@pytest.mark.parametrize("seed", range(examples(125)))
def test_first_results_and_changes_add_up_to_a_fresh_answer_at_every_moment(seed):
    """Whether it was an update or time alone that changed it; some subscribe late.  At least 1,000 moments in all."""
    rng, clocked = Random(seed), Clocked()
    for _ in range(12):
        clocked.update(written(rng, clocked.now))
    for _ in range(40):
        if len(clocked.held) < 8:
            clocked.subscribe(asked(rng))
        for _ in range(rng.randrange(3)):
            clocked.now += rng.randrange(SECOND)  # the core is woken a little late
            clocked.update(written(rng, clocked.now))
        clocked.pass_to(moved(rng, clocked))
        for held in clocked.held.values():
            assert held.bag == clocked.fresh(held.query), (held.query.sparql, clocked.now)
