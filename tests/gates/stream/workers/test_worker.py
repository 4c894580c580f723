"""Tests for a worker's cache of validated tokens."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import Unauthorized
from triplewire.broker.rights import Access
from triplewire.gates.stream.workers.worker import RemoteAuthority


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
            self.authority.invalidate()
        return Access(what.token or "", expires_at=100.0)


async def test_access_is_cached_until_expiry_or_invalidation():
    now, main, changed = 50.0, FakeMainProcess(), []
    authority = RemoteAuthority(main, now=lambda: now)
    authority.listen(lambda: changed.append(1))
    assert authority.cached_access("a") is None
    access = await authority.access("a")
    assert authority.cached_access("a") is access
    authority.invalidate()
    assert changed == [1]
    assert authority.cached_access("a") is None
    await authority.access("a")
    now = 100.0
    assert authority.cached_access("a") is None
    assert main.asked == 2


async def test_rejected_stale_and_excess_tokens_are_not_cached():
    main = FakeMainProcess()
    main.authority = authority = RemoteAuthority(main, max_tokens=2, now=lambda: 0.0)
    with pytest.raises(Unauthorized):
        await authority.access("bad")
    assert authority.cached_access("bad") is None
    await authority.access("changing")
    assert authority.cached_access("changing") is None
    for token in ("a", "b", "c"):
        await authority.access(token)
    assert [authority.cached_access(token) is not None for token in ("a", "b", "c")] == [False, True, True]
