"""The cache of verified names and secrets."""

from __future__ import annotations

import asyncio

import pytest

from triplewire.broker.config import SecurityConfig
from triplewire.broker.errors import ShuttingDown
from triplewire.broker.rights import Access
from triplewire.broker.security.passwords import PasswordAuthority, PasswordLogin


class Checker:
    """Accepts the secret "right", once `may_answer` is set."""

    def __init__(self):
        self.may_answer = asyncio.Event()
        self.may_answer.set()

    async def check_password(self, credentials, address):
        await self.may_answer.wait()
        name, secret = credentials[0]
        return PasswordLogin("issuer", name, frozenset()) if secret == "right" else None


def create_passwords(clock=lambda: 0.0):
    config = SecurityConfig(token_cache_size=2, token_s=10.0)
    return PasswordAuthority(Checker(), "issuer", lambda claims: Access(claims.client_id), config, clock)


async def verify(passwords, name, secret="right"):
    return await passwords.verify(f"{name}:{secret}", [(name, secret)], "192.0.2.1")


async def test_check_that_overlaps_a_revocation_is_not_cached():
    passwords = create_passwords()
    passwords.checker.may_answer.clear()
    check = asyncio.create_task(verify(passwords, "a"))
    await asyncio.sleep(0)
    passwords.invalidate()
    passwords.checker.may_answer.set()
    assert (await check).client_id == "a"
    assert passwords.get_cached_access("a:right") is None


async def test_cache_has_only_right_secrets_and_is_limited_in_size_and_time():
    now = 0.0
    passwords = create_passwords(lambda: now)
    for name in "abc":
        await verify(passwords, name)
    assert await verify(passwords, "c", "wrong") is None
    headers = "a:right", "b:right", "c:right", "c:wrong"
    assert [header for header in headers if passwords.get_cached_access(header)] == ["b:right", "c:right"]
    now = 10.0
    assert passwords.get_cached_access("c:right") is None


async def test_wait_for_a_change_ends_with_the_change_or_the_shutdown():
    passwords = create_passwords()
    version = passwords.version
    asyncio.get_running_loop().call_soon(passwords.invalidate)
    await passwords.wait_for_change(version, 3600)
    await passwords.wait_for_change(version, 3600)
    asyncio.get_running_loop().call_soon(passwords.close)
    with pytest.raises(ShuttingDown):
        await passwords.wait_for_change(passwords.version, 3600)
