"""Tests for the open authority, and for authenticating with a cache."""

from __future__ import annotations

from triplewire.broker.rights import OPEN_ACCESS
from triplewire.broker.security.authority import OpenAuthority, authenticate


async def test_open_authority_grants_full_access_with_or_without_a_token():
    authority = OpenAuthority()
    assert authority.cached_access("anything") is OPEN_ACCESS
    assert await authority.access(None) is OPEN_ACCESS
    assert authority.revalidate(OPEN_ACCESS) is OPEN_ACCESS
    authority.listen(lambda: None)()


class RecordingAuthenticator:
    """Authenticator that has one token cached, and records the tokens that it has to verify."""

    def __init__(self):
        self.asked = []

    def cached_access(self, token):
        return OPEN_ACCESS if token == "known" else None

    async def access(self, token):
        self.asked.append(token)
        return OPEN_ACCESS


async def test_cached_token_is_not_verified_again():
    authenticator = RecordingAuthenticator()
    assert [await authenticate(authenticator, token) for token in ("known", "other", None)] == [
        OPEN_ACCESS
    ] * 3
    assert authenticator.asked == ["other", None]
