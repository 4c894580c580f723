"""Tests for the open authority, and for authenticating with a cache."""

from __future__ import annotations

from triplewire.broker.rights import OPEN
from triplewire.broker.security.authority import OpenAuthority, access_of


async def test_open_authority_grants_full_access_with_or_without_a_token():
    authority = OpenAuthority()
    assert authority.known("anything") is OPEN
    assert await authority.access(None) is OPEN
    assert authority.still(OPEN) is OPEN
    authority.listen(lambda: None)()


class RecordingAuthenticator:
    """Authenticator that has one token cached, and records the tokens that it has to verify."""

    def __init__(self):
        self.asked = []

    def known(self, token):
        return OPEN if token == "known" else None

    async def access(self, token):
        self.asked.append(token)
        return OPEN


async def test_cached_token_is_not_verified_again():
    authenticator = RecordingAuthenticator()
    assert [await access_of(authenticator, token) for token in ("known", "other", None)] == [OPEN] * 3
    assert authenticator.asked == ["other", None]
