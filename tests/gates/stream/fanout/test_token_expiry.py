"""Tests that a consumer's response ends when its token expires or is revoked."""

from __future__ import annotations

import asyncio
import time

import pytest
from support.waiting import until

from triplewire.broker.errors import Overloaded, Unauthorized
from triplewire.broker.rights import UNRESTRICTED_ACCESS, Access, Rights, Scope
from triplewire.gates.stream.port.consumer_registry import ConsumerTokenExpiryMonitor

from ..serving import serving


class FakeAuthority:
    """An authority that maps each token to an `Access`, or to an error to raise."""

    def __init__(self, **good):
        self.good = good
        self.asked = 0
        self.notify_permissions_changed = None

    def get_cached_token_access(self, token):
        return None

    async def verify_token(self, token):
        self.asked += 1
        results = self.good.get(token, Unauthorized("no"))
        if isinstance(results, Exception):
            raise results
        return results

    def add_permission_change_listener(self, changed):
        self.notify_permissions_changed = changed
        return lambda: None


class FakeConsumer:
    """A consumer that counts how often it was ended."""

    ended = 0

    def end_for_invalid_token(self):
        self.ended += 1


async def test_consumer_is_disconnected_when_its_token_expires():
    now = 100.0
    expiry = ConsumerTokenExpiryMonitor(FakeAuthority(), lambda: now)
    soon, later, free = FakeConsumer(), FakeConsumer(), FakeConsumer()
    expiry.track_consumer(soon, "a", Access("ann", expires_at=110), "e")
    expiry.track_consumer(later, "b", Access("bob", expires_at=120), "e")
    expiry.track_consumer(free, None, UNRESTRICTED_ACCESS, "e")
    expiry.disconnect_expired_consumers()
    now = 110.0
    expiry.disconnect_expired_consumers()
    assert [each.ended for each in (soon, later, free)] == [1, 0, 0]
    expiry.untrack_consumer(later)
    assert not len(expiry)


async def test_revalidation_checks_each_token_once_and_disconnects_consumers_that_lost_access():
    judge = FakeAuthority(
        good=Access("ann"),
        scope=Access("bob", scopes=frozenset({Scope.QUERY})),
        right=Access("cyd", rights=Rights(consumable_streams=frozenset({"other"}))),
        away=Overloaded("the provider is away"),
    )
    expiry = ConsumerTokenExpiryMonitor(judge)
    tokens = ["good", "good", "scope", "right", "away", "revoked"]
    followers = [FakeConsumer() for _ in tokens]
    for consumer, token in zip(followers, tokens, strict=True):
        expiry.track_consumer(consumer, token, Access("x"), "e")
    await expiry.revalidate_tokens()
    assert [each.ended for each in followers] == [0, 0, 1, 1, 0, 1]
    assert judge.asked == 5


async def test_token_revalidation_skips_a_consumer_that_leaves_while_it_runs():
    expiry, judge = ConsumerTokenExpiryMonitor(FakeAuthority()), FakeAuthority()
    gone, there = FakeConsumer(), FakeConsumer()

    class Leaving(FakeAuthority):
        async def verify_token(self, token):
            expiry.untrack_consumer(gone)
            return await judge.verify_token(token)

    expiry = ConsumerTokenExpiryMonitor(Leaving())
    for consumer in (gone, there):
        expiry.track_consumer(consumer, "revoked", Access("x"), "e")
    await expiry.revalidate_tokens()
    assert [each.ended for each in (gone, there)] == [0, 1]


@pytest.mark.slow
async def test_streaming_response_ends_cleanly_when_its_token_expires_or_is_revoked():
    judge = FakeAuthority(short=Access("ann", expires_at=time.time() + 0.5), long=Access("bob"))
    async with serving(authority=judge) as port:
        short = await port.follow("/events/stream", "Authorization: Bearer short")
        long = await port.follow("/events/stream", "Authorization: Bearer long")
        assert await short.chunk() == b""
        await port.publish(1)
        assert await long.ids(1) == ["1"]
        judge.good.clear()
        judge.notify_permissions_changed()
        assert await long.chunk() == b""
        await until(lambda: not port.server.consumer_count)
        await asyncio.sleep(0)
