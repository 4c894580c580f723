"""The owners of idempotency keys.

A key belongs to a client. But all users of an application can have the same client ID at an identity provider, so the
owner of such a user's keys is the client ID together with a *user tag*, which is a digest of the token's subject.

The journal stores the client ID and the tag in separate fields, because records up to version 0.6 have no tag.
"""

from __future__ import annotations

from triplewire.broker.rights import hash_token

_SEPARATOR = "\N{NO-BREAK SPACE}for\N{NO-BREAK SPACE}"  # no client can register a name with these spaces
_TAG_BYTES = 12
_TAG_CHARS = 2 * _TAG_BYTES


def compute_user_tag(subject: str) -> str:
    """Return the tag for the claim `sub` of a provider's token."""
    return hash_token(subject)[:_TAG_BYTES].hex()


def format_key_owner(client_id: str, user_tag: str) -> str:
    """Return the owner of a user's keys. Without a tag, that is the client."""
    return f"{client_id}{_SEPARATOR}{user_tag}" if user_tag else client_id


def split_key_owner(owner: str) -> tuple[str, str]:
    """Return the client ID and the user tag of an owner. The tag can be empty."""
    client_id, separator, user_tag = owner.rpartition(_SEPARATOR)
    return (client_id, user_tag) if separator and len(user_tag) == _TAG_CHARS else (owner, "")
