"""The cost of operations that run for every request, subscription or write."""

from __future__ import annotations

import time
from itertools import count

import pytest
from support import authorities, readers

from triplewire.broker.model import QuadDelta, Query
from triplewire.broker.rights import Scope
from triplewire.spu.analysis import analyze_query


def report(name, operation, repeats):
    """Print the mean processor time of `operation`, after one call that warms its caches."""
    operation()
    started = time.thread_time()
    for _ in range(repeats):
        operation()
    print(f"\n{name}: {(time.thread_time() - started) / repeats * 1e6:.1f} us")


@pytest.mark.parametrize(
    ("name", "pattern"), [("known shape", "?m :to <urn:user:{}>"), ("new shape", "?m :to{} <urn:user>")]
)
def test_reports_cpu_time_of_analyzing_a_sparql_query(name, pattern):
    numbers = count()

    def analyse_next():
        text = f"SELECT ?m ?t {{ {pattern.format(next(numbers))} ; :text ?t OPTIONAL {{ ?m :at ?d }} }}"
        analyze_query(Query(text), None, {"": "http://example.org/"})

    report(f"analysis of a query of a {name}", analyse_next, 500)


async def test_reports_cpu_time_of_looking_up_a_cached_access_token(tmp_path):
    world = authorities.SecurityHarness(tmp_path)
    token = world.tokens.issue("a", frozenset({Scope.QUERY}), 60).token
    await world.guarded.verify_token(token)
    encoded = token.encode()  # each request brings a new string, whose hash is not cached
    report("lookup of a known token", lambda: world.guarded.get_cached_token_access(encoded.decode()), 10_000)


@pytest.mark.parametrize("size", [1, 20_000])
def test_reports_cpu_time_of_queueing_a_dataset_change_for_a_query_worker_process(size):
    world = readers.World(None, [readers.quad(f"n{n}", str(n)) for n in range(size)])
    delta = QuadDelta(frozenset([readers.quad("a", "1")]), frozenset())
    try:
        world.answer("ASK {}")
        report(
            f"queueing a write for a reader of {size} quads",
            lambda: world.pool.add_delta_to_backlogs(delta),
            1000,
        )
    finally:
        world.pool.close()
