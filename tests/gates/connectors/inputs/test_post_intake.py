"""Inputs that receive posts, over a real scheduler and store."""

from __future__ import annotations

import asyncio
from datetime import timedelta

import pytest
from support.feeds import build_post_settings, encode_readings

from triplewire.broker.errors import Forbidden, IdempotencyKeyReused, MalformedRequest, NotFound, Overloaded
from triplewire.broker.rights import Rights
from triplewire.gates.connectors.inputs import post_intake
from triplewire.gates.connectors.post import Post
from triplewire.gates.connectors.state.set_aside import ALL_NUMBERS


@pytest.fixture
def receive(run_connectors):
    """Run the inputs `a` and `b`."""
    return lambda **more: run_connectors(inputs=dict.fromkeys("ab", build_post_settings(**more)))


def build_post(*numbers, **fields):
    return Post("a", encode_readings(*numbers))._replace(**fields)


async def test_concurrent_posts_are_applied_once_for_each_key(receive, readings):
    async with receive() as connectors:
        posts = [build_post(number, None, idempotency_key=f"k:{number}") for number in [*range(20, 0, -1)] * 2]
        outcomes = await asyncio.gather(*map(connectors.apply_post, posts))
        assert sorted(outcome[:3] for outcome in outcomes) == [(1, 1, False)] * 20 + [(1, 1, True)] * 20
        with pytest.raises(IdempotencyKeyReused, match="k:1"):
            await connectors.apply_post(build_post(99, idempotency_key="k:1"))
        await connectors.apply_post(build_post(21, idempotency_key="k:1", sender="other"))
        await connectors.apply_post(build_post(22, idempotency_key="k:1", input_name="b"))
        health = connectors.status().report["inputs"]
        assert (health["taken"], health["skipped"], health["set_aside"]) == (22, 20, 20)
    assert await readings() == [*range(1, 23)]


async def test_refused_post_is_applied_once_by_its_sender_or_the_operator(receive, readings):
    first, second = (build_post(number, idempotency_key=f"k{number}", sender="cloud") for number in (1, 2))
    async with receive(each="reading") as connectors:
        for post in first, second, first, build_post(3):
            with pytest.raises(MalformedRequest, match="reading"):
                await connectors.apply_post(post)
        assert connectors.status().report["inputs"]["set_aside"] == 3
    async with receive() as connectors:
        await connectors.apply_post(first)
        assert (await connectors.get_retrier("a").retry_page(ALL_NUMBERS)).applied == 2
        assert (await connectors.apply_post(second)).replayed
    assert await readings() == [1, 2, 3]


@pytest.mark.parametrize("is_sent_again", [False, True])
async def test_refused_post_that_is_repeated_without_a_key_is_applied_once(receive, readings, is_sent_again):
    async with receive(each="reading") as connectors:
        for _ in range(4):
            with pytest.raises(MalformedRequest):
                await connectors.apply_post(build_post(2))
    async with receive() as connectors:
        if is_sent_again:
            await connectors.apply_post(build_post(2))
        await connectors.get_retrier("a").retry_page(ALL_NUMBERS)
    assert await readings() == [2]


async def test_equal_refused_posts_that_are_far_apart_are_all_kept(receive, monkeypatch):
    monkeypatch.setattr(post_intake, "_MAX_REPETITION_DELAY", timedelta(0))
    async with receive(each="reading") as connectors:
        for _ in range(2):
            with pytest.raises(MalformedRequest):
                await connectors.apply_post(build_post(2))
        assert connectors.status().report["inputs"]["set_aside"] == 2


async def test_equal_accepted_posts_are_separate_readings(receive, readings):
    async with receive(each="reading", accept_refused=True) as connectors:
        for _ in range(2):
            assert "reading" in (await connectors.apply_post(build_post(2))).reason
    async with receive() as connectors:
        await connectors.get_retrier("a").retry_page(ALL_NUMBERS)
    assert await readings() == [2, 2]


async def test_sender_learns_no_outcomes_about_graphs_that_it_may_not_read(receive):
    async with receive() as connectors:
        assert (await connectors.apply_post(build_post(1, rights=Rights(frozenset(), None, None)))).elements is None


async def test_post_with_limited_rights_is_never_applied_beyond_them(receive, readings):
    rights = Rights(None, frozenset({"urn:g"}), frozenset())
    async with receive() as connectors:
        with pytest.raises(Forbidden):
            await connectors.apply_post(build_post(1, rights=rights))
        with pytest.raises(MalformedRequest):
            await connectors.apply_post(build_post("x", rights=rights))
        assert connectors.status().report["inputs"]["set_aside"] == 0
    assert await readings() == []


async def test_stop_finishes_the_posts_in_progress_and_refuses_later_ones(receive, readings):
    async with receive() as connectors:
        with pytest.raises(NotFound):
            await connectors.apply_post(build_post(0, input_name="c"))
        tasks = [asyncio.create_task(connectors.apply_post(build_post(n, idempotency_key=str(n)))) for n in range(9)]
        await asyncio.sleep(0)
    await asyncio.gather(*tasks)
    with pytest.raises(Overloaded):
        await connectors.apply_post(build_post(9))
    assert await readings() == [*range(9)]
