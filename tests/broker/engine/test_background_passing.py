"""Time passes while answers are worked out beside the core: whatever is worked out, and whenever, what is told adds up."""

from __future__ import annotations

from random import Random
from unittest.mock import patch

import pytest
from support.clocked import PROLOGUE, SECOND, START, at
from support.examples import examples
from support.impatient import Impatient
from support.timed_queries import asked, written

from triplewire.broker.engine import background
from triplewire.broker.model import Query, Tick, Update


class Clocked(Impatient):
    """Its clock is set."""

    def __init__(self, seed):
        self.now = START
        super().__init__(seed, forks=False, clock=lambda: self.now)

    def pass_to(self, now):
        self.now = now
        if self.rng.random() < 0.8:  # now and then the core is woken late
            self.tick()

    def tick(self):
        if self.core.next_tick is not None and self.core.next_tick <= self.now:
            self.take(Tick())

    def settle(self):
        """All is told that there is to tell at this moment."""
        for _ in range(1000):
            if not self.tasks and (self.core.next_tick is None or self.core.next_tick > self.now):
                return
            self.work()
            self.tick()
        raise AssertionError("it is never done")


@pytest.mark.parametrize("patience_s", [0.0, 10.0])
@pytest.mark.parametrize("seed", range(examples(40) // 2))
def test_what_is_told_adds_up(seed, patience_s):
    """Whether the core follows a query, or others do, and whenever it changes hands."""
    world, rng = Clocked(seed), Random(seed)
    try:
        with patch.object(background, "_FIRST_CORE_RETRY_DELAY_S", patience_s):
            for _ in range(10):
                world.take(Update(PROLOGUE + written(rng, world.now)))
            for _ in range(15):
                if len(world.told) + len(world.asked) < 5:
                    world.subscribe(Query(PROLOGUE + asked(rng)))
                if rng.random() < 0.1:
                    world.begin_anew()
                world.take(Update(PROLOGUE + written(rng, world.now)))
                world.pass_to(world.now + rng.randrange(60 * SECOND))
                world.work()
                if rng.random() < 0.3:
                    world.settle()
                    world.store.now = world.now
                    world.check()
    finally:
        world.close()


def test_an_hour_ends_though_nothing_is_written():
    """An answer that others work out from its beginning on is looked at again when time changes it."""
    world = Clocked(0)
    try:
        world.impatience = 1.0
        world.take(Update(PROLOGUE + "INSERT DATA { :s1 :seen 1 }"))
        world.subscribe(Query(PROLOGUE + "SELECT ?s { ?s :seen ?t FILTER(HOURS(NOW()) < 9) }"))
        world.check()
        assert [told.rows.total() for told in world.told.values()] == [1]
        world.now = START + 3600 * SECOND
        world.settle()
        world.check()
        assert [told.rows.total() for told in world.told.values()] == [0]
    finally:
        world.close()


def test_time_goes_on_for_those_who_have_the_answer():
    """While it is worked out again for somebody who comes."""
    world = Clocked(1)
    try:
        world.impatience = 0
        world.take(Update(f"{PROLOGUE} INSERT DATA {{ :a :seen {at(0)} . :b :seen {at(10)} }}"))
        query = Query(PROLOGUE + "SELECT ?s { ?s :seen ?t FILTER(?t < NOW() - 'PT5M'^^xsd:duration) }")
        world.subscribe(query)
        (there,) = world.told.values()
        world.impatience = 1
        world.subscribe(query)
        assert world.tasks
        world.now = START + 301 * SECOND
        world.tick()
        assert len(there.rows) == 1
        world.impatience = 0
        world.check()
        assert [len(told.rows) for told in world.told.values()] == [1, 1]
        world.now = START + 311 * SECOND
        world.tick()
        world.check()
        assert [len(told.rows) for told in world.told.values()] == [2, 2]
    finally:
        world.close()
