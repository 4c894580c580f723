"""Fake token authority and access rights for tests of token expiry."""

from __future__ import annotations

from dataclasses import dataclass

from triplewire.broker.rights import Access


@dataclass(frozen=True)
class NumberedAccess(Access):
    """An access that the scripted authority recognizes by the ID of its token."""

    token_id: str = ""


class ScriptedAuthority:
    """Token authority scripted by the test. The access of an unlisted token stays unchanged."""

    def __init__(self):
        self.known_by_now = {}
        self.listeners = []

    def revalidate_access(self, access):
        return self.known_by_now.get(access.token_id, access)

    def add_permission_change_listener(self, changed):
        self.listeners.append(changed)
        return lambda: self.listeners.remove(changed)

    def change(self, **known_by_now):
        self.known_by_now = known_by_now
        for listener in tuple(self.listeners):
            listener()


def access(expires, client="me", jti="1", **others):
    return NumberedAccess(client, expires_at=expires, issuer="here", token_id=jti, **others)
