"""The journal feed's wait for a follower's token to become invalid."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest
from support.fake_authority import ScriptedAuthority, access
from support.loop_control import advance_loop_clock, run_ready_tasks

from triplewire.broker.rights import UNRESTRICTED_ACCESS, Scope
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.gates import journal_feed as gate
from triplewire.gates.journal_feed import wait_until_unauthorized


@pytest.mark.parametrize("change", [{"1": None}, {"1": access(2e9, scopes=frozenset({Scope.QUERY}))}])
async def test_wait_until_unauthorized_returns_when_the_token_or_its_scope_is_revoked(change):
    judge = ScriptedAuthority()
    waiting = asyncio.create_task(wait_until_unauthorized(judge, access(2e9), Scope.ADMIN))
    await run_ready_tasks()
    judge.change()
    await run_ready_tasks()
    assert not waiting.done()
    judge.change(**change)
    await asyncio.wait_for(waiting, 30)

    assert judge.listeners == []


async def test_wait_until_unauthorized_returns_when_the_token_expires(monkeypatch):
    now = 1000.0
    monkeypatch.setattr(gate, "time", SimpleNamespace(time=lambda: now))
    waiting = asyncio.create_task(wait_until_unauthorized(ScriptedAuthority(), access(1100.0), Scope.ADMIN))
    await advance_loop_clock(101)
    assert not waiting.done()
    now = 1101.0
    await advance_loop_clock(101)
    await asyncio.wait_for(waiting, 30)


async def test_wait_until_unauthorized_never_returns_if_security_is_disabled():
    waiting = asyncio.create_task(wait_until_unauthorized(AllowAllAuthority(), UNRESTRICTED_ACCESS, Scope.ADMIN))
    await advance_loop_clock(10_000)
    assert not waiting.done()
    waiting.cancel()
