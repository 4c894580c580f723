"""Tests that a consumer's response ends when its token expires or is revoked."""

from __future__ import annotations

import asyncio
import time

from support.streams import until

from triplewire.broker.errors import Overloaded, Unauthorized
from triplewire.broker.rights import OPEN, Access, Rights, Scope
from triplewire.gates.stream.port.readers import TokenExpiry

from ..serving import serving


class Judge:
    """An authority that maps each token to an `Access`, or to an error to raise."""

    def __init__(self, **good):
        self.good = good
        self.asked = 0
        self.changed = None

    def known(self, token):  # noqa: ARG002 - signature of `Authority`
        return None

    async def access(self, token):
        self.asked += 1
        results = self.good.get(token, Unauthorized("no"))
        if isinstance(results, Exception):
            raise results
        return results

    def listen(self, changed):
        self.changed = changed
        return lambda: None


class FakeConsumer:
    """A consumer that counts how often it was ended."""

    ended = 0

    def end(self):
        self.ended += 1


async def test_consumer_is_ended_when_its_token_expires():
    now = 100.0
    expiry = TokenExpiry(Judge(), lambda: now)
    soon, later, free = FakeConsumer(), FakeConsumer(), FakeConsumer()
    expiry.hold(soon, "a", Access("ann", expires=110), "e")
    expiry.hold(later, "b", Access("bob", expires=120), "e")
    expiry.hold(free, None, OPEN, "e")
    expiry.expire()
    now = 110.0
    expiry.expire()
    assert [each.ended for each in (soon, later, free)] == [1, 0, 0]
    expiry.drop(later)
    assert not len(expiry)


async def test_revalidation_checks_each_token_once_and_ends_invalid_consumers():
    judge = Judge(
        good=Access("ann"),
        scope=Access("bob", scopes=frozenset({Scope.QUERY})),
        right=Access("cyd", rights=Rights(follow=frozenset({"other"}))),
        away=Overloaded("the provider is away"),
    )
    expiry = TokenExpiry(judge)
    tokens = ["good", "good", "scope", "right", "away", "revoked"]
    followers = [FakeConsumer() for _ in tokens]
    for consumer, token in zip(followers, tokens, strict=True):
        expiry.hold(consumer, token, Access("x"), "e")
    await expiry.judge_again()
    assert [each.ended for each in followers] == [0, 0, 1, 1, 0, 1]
    assert judge.asked == 5


async def test_consumer_that_leaves_during_revalidation_is_not_ended():
    expiry, judge = TokenExpiry(Judge()), Judge()
    gone, there = FakeConsumer(), FakeConsumer()

    class Leaving(Judge):
        async def access(self, token):
            expiry.drop(gone)
            return await judge.access(token)

    expiry = TokenExpiry(Leaving())
    for consumer in (gone, there):
        expiry.hold(consumer, "revoked", Access("x"), "e")
    await expiry.judge_again()
    assert [each.ended for each in (gone, there)] == [0, 1]


async def test_response_ends_cleanly_on_expiry_and_revocation():
    judge = Judge(short=Access("ann", expires=time.time() + 0.5), long=Access("bob"))
    async with serving(authority=judge) as port:
        short = await port.follow("/events/stream", "Authorization: Bearer short")
        long = await port.follow("/events/stream", "Authorization: Bearer long")
        assert await short.chunk() == b""
        await port.publish(1)
        assert await long.ids(1) == ["1"]
        judge.good.clear()
        judge.changed()
        assert await long.chunk() == b""
        await until(lambda: not port.server.consumers)
        await asyncio.sleep(0)
