"""Reversible masking of secrets in the documents of a feed, which can repeat the request that fetched them.

The broker cannot know which parameters of a URL are secret, so `city=Amsterdam` is masked like `key=…`. A set-aside
document must still give the right values when it is applied later. Each secret therefore has a mask of its own, which
the same settings can turn back.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Collection
from urllib.parse import quote

from triplewire.broker.errors import MalformedRequest
from triplewire.gates.connectors.transports.http_client import MIN_SECRET_CHARACTERS, redact_secrets

_QUOTED_LENGTHS = range(MIN_SECRET_CHARACTERS, 300)  # `describe_refusal` cuts off the rest
_MASK_PATTERN = re.compile(rb"\*\*\*[0-9a-f]{6}\*\*\*")  # too few digits to confirm a guessed secret


class SecretMask:
    """The masks of some secrets, as they are spelled in plain text, in JSON and in URLs. The caller may add to them."""

    def __init__(self, secrets: Collection[str]) -> None:
        self._plain_secrets = secrets
        self._masked_count = -1

    def _refresh(self) -> None:
        secrets = list(self._plain_secrets)
        if len(secrets) == self._masked_count:
            return
        spellings = {spelling.encode() for secret in secrets for spelling in _list_spellings(secret)}
        starts = {secret[:end] for secret in secrets for end in _QUOTED_LENGTHS}
        self._secrets_and_starts = {*secrets, *starts}
        self._masks = {text: b"***%b***" % hashlib.sha256(text).hexdigest()[:6].encode() for text in spellings}
        self._secrets = {mask: text for text, mask in self._masks.items()}
        self._pattern = re.compile(b"|".join(map(re.escape, sorted(spellings, key=len, reverse=True))))
        self._masked_count = len(secrets)

    def hide(self, body: bytes) -> bytes:
        """Replace each secret with its mask."""
        self._refresh()
        return self._pattern.sub(lambda match: self._masks[match[0]], body) if self._masks else body

    def hide_in_reason(self, reason: str) -> str:
        """Remove the secrets from the reason for a refusal, which can also quote only the start of a long value."""
        self._refresh()
        return redact_secrets(reason, self._secrets_and_starts)

    def reveal(self, body: bytes) -> bytes:
        """Undo `hide`. Raise `MalformedRequest` if a mask stands for a secret of earlier settings."""
        self._refresh()
        try:
            return _MASK_PATTERN.sub(lambda match: self._secrets[match[0]], body)
        except KeyError:
            raise MalformedRequest(
                "the document repeated a part of an earlier url, header or secret, which was not stored"
            ) from None


def _list_spellings(secret: str) -> list[str]:
    in_json = json.dumps(secret)[1:-1]
    return [secret, in_json, in_json.replace("/", "\\/"), quote(secret, safe="")]
