"""Answers that take the core too long: whatever is worked out beside it, and whenever, what is told adds up."""

from __future__ import annotations

import os
from functools import partial
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.impatient import Impatient
from support.query_strategies import FULL, PROLOGUE, aggregates, queries
from support.random_updates import NUMBERS, Updates, wishes

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine import (
    background,
    background_tasks,
)
from triplewire.broker.errors import ShuttingDown, StoreError
from triplewire.broker.model import Done, Query, Update
from triplewire.broker.store.evaluators import CopiedDataset
from triplewire.spu.analysis.analysis import analyse

LIMITS = LimitsConfig()
EXAMPLES = int(os.environ.get("TRIPLEWIRE_EXAMPLES", examples(300)))
# Sums of these are exact in whatever order they are made.
PLAIN = tuple(
    number
    for number in NUMBERS
    if number.datatype.value.endswith(("integer", "decimal")) and number.value != "1.0"
)
FOLLOWED = tuple(
    Query(f"PREFIX : <http://example.org/> {text}")
    for text in (
        "ASK { ?s :p ?o }",
        "SELECT ?s ?o { ?s :p ?o }",
        "SELECT (COUNT(?s) AS ?n) { ?s :p ?o }",
        "SELECT ?s (SUM(?o) AS ?n) { ?s :p ?o } GROUP BY ?s ORDER BY ?n",
        "SELECT ?s ?o { ?s :p ?o } ORDER BY ?o LIMIT 2",
        "CONSTRUCT { ?s :has ?o } { ?s :p ?o }",
    )
)
FIRST = Update(f"{PROLOGUE}INSERT DATA {{ {FULL} }}")


@settings(max_examples=EXAMPLES)
@given(st.lists(queries, min_size=1, max_size=5), st.integers(0, 2**32))
def test_what_is_told_adds_up(asked, seed):
    """Whether the core follows, or others do, or it changes hands in the middle of an update."""
    play(asked, seed, NUMBERS)


@settings(max_examples=EXAMPLES)
@given(st.lists(aggregates | aggregates | queries, min_size=1, max_size=5), st.integers(0, 2**32))
def test_what_units_keep_is_loaded_and_taken_back(asked, seed):
    """From a moment that has passed; the core tries again at once."""
    with patch.object(background, "_FIRST_CORE_RETRY_DELAY_S", 0.0):
        play(asked, seed, PLAIN)


@settings(max_examples=examples(50))
@given(st.lists(aggregates | queries, min_size=1, max_size=5), st.integers(0, 2**32))
def test_it_adds_up_with_copies_of_the_process(asked, seed):
    """As a broker has them."""
    play(asked, seed, PLAIN, forks=True)


def play(asked, seed, numbers, *, forks=False):
    """Updates, and subscribers who come and go."""
    world = Impatient(seed, forks=forks)
    try:
        known = partial(analyse, base_iri="http://localhost/")
        wanted = [wish for query in asked for wish in wishes(known(query), [])]
        world.take(FIRST)
        updates = Updates(world.rng, list(world.store.dataset.store), wanted, numbers)
        for _ in range(12):
            world.take(updates.any(sorted(world.store.dataset.store, key=str)))
            if world.rng.random() < 0.7:
                world.subscribe(world.rng.choice(asked))
            if world.rng.random() < 0.2:
                world.unsubscribe()
            if world.rng.random() < 0.2:
                world.begin_anew()
            world.work()
        world.check()
    finally:
        world.close()


@pytest.fixture
def world():
    found = Impatient(0, forks=True)
    found.impatience = 0.0
    yield found
    found.close()


def write(world, *changes):
    for change in changes:
        world.take(Update(f"PREFIX : <http://example.org/> {change}"))


@pytest.mark.parametrize("query", FOLLOWED, ids=lambda query: query.sparql)
def test_a_subscription_that_begins_anew_is_followed(world, query):
    """Also where it alone held its query: the unit must not forget what the new first results came from."""
    write(world, "INSERT DATA { :a :p 1 }")
    world.subscribe(query)
    world.check()  # on a busy machine first results may be worked out beside the core
    world.begin_anew()
    world.check()
    write(world, "INSERT DATA { :b :p 5 }", "DELETE DATA { :a :p 1 }", "DELETE DATA { :b :p 5 }")
    (told,) = world.told.values()
    assert told.sequence > 0
    world.check()


@pytest.mark.parametrize("query", FOLLOWED, ids=lambda query: query.sparql)
@pytest.mark.parametrize("first", [0.0, 1.0], ids=["known", "worked out"])
def test_one_who_comes_while_an_answer_is_worked_out(world, query, first):
    """What has changed since is told once, whether or not the unit knew the answer before."""
    write(world, "INSERT DATA { :a :p 1 }")
    for number, impatience in enumerate((first, 1.0 - first), 2):
        world.impatience = impatience
        world.subscribe(query)
        world.impatience = 0.0
        write(world, f"INSERT DATA {{ :b :p {number} }}", f"DELETE DATA {{ :a :p {number - 1} }}")
    world.check()
    write(world, "DELETE DATA { :b :p 2 }")
    world.check()
    assert len(world.told) == 2


ASKED, ROWS = FOLLOWED[:2]


def test_where_the_last_moment_is_gone_its_subscriptions_end(world):
    """The update has been written by then: its sender and all others are told of it."""
    write(world, "INSERT DATA { :a :p 1, 2 }")
    world.subscribe(ASKED)
    world.subscribe(ROWS)
    lost, other = world.told.values()
    world.impatience = 1.0  # whether there is another row, it would have to ask
    with patch.object(world.store, "copy", side_effect=StoreError("no process can be made")):
        outcome = world.core.handle(Update("PREFIX : <http://example.org/> DELETE DATA { :a :p 1 }"))
    ((_, failure),) = outcome.aside.messages
    assert (failure.spuid, failure.description) == (lost.spuid, "no process can be made")
    ((_, change),) = outcome.messages
    assert (change.spuid, change.sequence) == (other.spuid, 1)
    assert outcome.reply.notified == 1


def test_what_the_core_gives_away_can_be_given_up(world):
    """At the end of the broker, too: an error would tell its subscribers not to come back."""
    write(world, "INSERT DATA { :a :p 1, 2 }")
    world.subscribe(ASKED)
    world.impatience = 1.0
    write(world, "DELETE DATA { :a :p 1 }")
    (task,) = world.tasks
    task.abandon()
    task.run()
    assert isinstance(task.error, ShuttingDown)
    assert world.core.handle(Done(task)).aside is None


def test_first_results_that_are_worked_out_anew_are_not_worked_out_twice(world):
    """The work that was begun would keep others from their turn."""
    world.impatience = 1.0
    write(world, "INSERT DATA { :a :p 1, 2 }")
    world.subscribe(Query("PREFIX : <http://example.org/> SELECT DISTINCT ?s { ?s :p ?o }"))
    write(world, "DELETE DATA { :a :p 1 }")
    first, whole = world.tasks
    first.run()
    assert isinstance(first.error, ShuttingDown)
    whole.run()
    assert whole.error is None


@pytest.fixture
def given_away(world):
    """Three queries of one unit, and the work that their answers are."""
    write(world, "INSERT DATA { :a :p 1, 2 . :b :p 1 . :c :p 1 }")
    for name in "abc":
        world.subscribe(Query(f"PREFIX : <http://example.org/> ASK {{ :{name} :p ?o }}"))
    world.impatience = 1.0
    write(world, "DELETE DATA { :a :p 1 }")
    (task,) = world.tasks
    assert len(task.groups) == 3
    return task


def test_each_of_the_queries_that_are_given_away_has_its_time(given_away):
    """There can be very many of them."""
    clock, evaluate = [0.0], CopiedDataset.evaluate

    def slowly(*arguments):
        clock[0] += 40
        return evaluate(*arguments)

    with (
        patch.object(background_tasks, "time", SimpleNamespace(monotonic=lambda: clock[0])),
        patch.object(CopiedDataset, "evaluate", slowly),
    ):
        given_away.run()
    assert given_away.error is None


def test_one_of_the_queries_that_are_given_away_fails(world, given_away):
    """Those whose answers are there go on."""
    evaluate, asked = CopiedDataset.evaluate, []

    def twice(self, query, *arguments):
        asked.append(query)
        if len(asked) > 2:
            raise StoreError("its process has died")
        return evaluate(self, query, *arguments)

    with patch.object(CopiedDataset, "evaluate", twice):
        given_away.run()
    outcome = world.core.handle(Done(given_away))
    world.tasks = [*outcome.aside.work]
    ((_, failure),) = outcome.aside.messages
    assert world.told[failure.spuid].query == asked[-1]
    assert len(world.subscriptions) == 2


def many_units(world):
    """Sixty, each of which has to ask whether there is another row."""
    write(world, f"INSERT DATA {{ {' '.join(f':a :p{n} 1, 2 .' for n in range(60))} }}")
    for n in range(60):
        world.subscribe(Query(f"PREFIX : <http://example.org/> ASK {{ ?s :p{n} ?o{n} }}"))
    world.check()
    world.impatience = 1.0


def test_units_that_are_given_away_at_once_share_a_process(world):
    """As after a large update; none of their subscriptions ends."""
    many_units(world)
    write(world, f"DELETE DATA {{ {' '.join(f':a :p{n} 1 .' for n in range(60))} }}")
    assert (len(world.tasks), sum(len(task.groups) for task in world.tasks)) == (10, 60)
    write(world, "DELETE DATA { :a :p59 2 }")
    world.check()


@pytest.mark.slow
def test_processes_that_wait_for_an_evaluator_are_bounded(world):
    """Each keeps another moment; subscribers beyond them are told what to do."""
    many_units(world)
    write(world, *(f"DELETE DATA {{ :a :p{n} 1 }}" for n in range(34)))
    outcome = world.core.handle(Update("PREFIX : <http://example.org/> DELETE DATA { :a :p34 1 }"))
    ((_, failure),) = outcome.aside.messages
    assert (len(world.tasks), outcome.aside.work) == (34, ())
    assert "subscribe again" in failure.description


def test_an_update_that_fails_keeps_no_earlier_change_back(world):
    """The core was about to follow the query again, gives it away for the update, and then nothing is written."""
    world.impatience = 1.0
    write(world, "INSERT DATA { :a :p 1, 2 }")
    world.subscribe(Query("PREFIX : <http://example.org/> SELECT DISTINCT ?s { ?s :p ?o }"))
    with patch.object(background, "_FIRST_CORE_RETRY_DELAY_S", 0.0):
        write(world, "DELETE DATA { :a :p 1 }")
        while (
            not world.told
            or len(world.tasks) != 1
            or not isinstance(world.tasks[0], background_tasks.InitialResultsTask)
        ):
            task = world.tasks.pop(0)
            task.run()
            world.take(Done(task))
    world.impatience = 0.0
    write(world, "INSERT DATA { :b :p 1 }")
    world.impatience = 1.0
    full = patch.object(world.store.dataset, "write", side_effect=StoreError("the disk is full"))
    with full, pytest.raises(StoreError):
        write(world, "INSERT DATA { :c :p 1 }")
    world.check()
