"""Tests for a worker's cache of validated tokens."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import Unauthorized
from triplewire.broker.rights import Access
from triplewire.gates.stream.workers.worker import MainProcessAuthenticatorProxy


class FakeMainProcess:
    """A main process that validates tokens and counts the calls."""

    def __init__(self):
        self.asked = 0
        self.authority = None

    async def call(self, what):
        self.asked += 1
        if what.token == "bad":
            raise Unauthorized("no")
        if what.token == "changing":
            self.authority.invalidate_access_cache()
        return Access(what.token or "", expires_at=100.0)


async def test_worker_caches_a_verified_token_until_it_expires_or_permissions_change():
    now, main, changed = 50.0, FakeMainProcess(), []
    authority = MainProcessAuthenticatorProxy(main, wall_clock=lambda: now)
    authority.add_permission_change_listener(lambda: changed.append(1))
    assert authority.get_cached_token_access("a") is None
    access = await authority.verify_token("a")
    assert authority.get_cached_token_access("a") is access
    authority.invalidate_access_cache()
    assert changed == [1]
    assert authority.get_cached_token_access("a") is None
    await authority.verify_token("a")
    now = 100.0
    assert authority.get_cached_token_access("a") is None
    assert main.asked == 2


async def test_token_cache_omits_rejected_or_concurrently_invalidated_tokens_and_evicts_the_oldest():
    main = FakeMainProcess()
    main.authority = authority = MainProcessAuthenticatorProxy(main, max_cached_tokens=2, wall_clock=lambda: 0.0)
    with pytest.raises(Unauthorized):
        await authority.verify_token("bad")
    assert authority.get_cached_token_access("bad") is None
    await authority.verify_token("changing")
    assert authority.get_cached_token_access("changing") is None
    for token in ("a", "b", "c"):
        await authority.verify_token(token)
    assert [authority.get_cached_token_access(token) is not None for token in ("a", "b", "c")] == [
        False,
        True,
        True,
    ]
