"""Tests for the open authority, and for authenticating with a cache."""

from __future__ import annotations

from triplewire.broker.rights import UNRESTRICTED_ACCESS
from triplewire.broker.security.authority import AllowAllAuthority, authenticate


async def test_allow_all_authority_grants_full_access_with_or_without_a_token():
    authority = AllowAllAuthority()
    assert authority.get_cached_token_access("anything") is UNRESTRICTED_ACCESS
    assert await authority.verify_token(None) is UNRESTRICTED_ACCESS
    assert authority.revalidate_access(UNRESTRICTED_ACCESS) is UNRESTRICTED_ACCESS
    authority.add_permission_change_listener(lambda: None)()


class RecordingAuthenticator:
    """Authenticator that has one token cached, and records the tokens that it has to verify."""

    def __init__(self):
        self.asked = []

    def get_cached_token_access(self, token):
        return UNRESTRICTED_ACCESS if token == "known" else None

    async def verify_token(self, token):
        self.asked.append(token)
        return UNRESTRICTED_ACCESS


async def test_cached_token_is_not_verified_again():
    authenticator = RecordingAuthenticator()
    assert [await authenticate(authenticator, token) for token in ("known", "other", None)] == [UNRESTRICTED_ACCESS] * 3
    assert authenticator.asked == ["other", None]
