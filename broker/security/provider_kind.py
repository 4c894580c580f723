"""The relation between `security.provider` and the names in the permissions file.

A name is unique only within its issuer (RFC 7519, 4.1.2), so a section `[clients.NAME]` must belong to one issuer:

| kind of provider | sections with `provider = true` apply to | the other sections apply to  |
|------------------|------------------------------------------|------------------------------|
| EXTERNAL         | the provider's users                     | this broker's own clients    |
| BROKER           | no clients                               | the provider's clients       |
| ONLY_ISSUER      | the provider's users                     | the provider's users         |

Where there can be two issuers, the client IDs of one of them include that issuer (`qualify_client_id`). That keeps
their quotas, idempotency keys and subscriptions apart. A follower and its leader give a client the same ID.
"""

from __future__ import annotations

import logging
from enum import Enum

from triplewire.broker.config import Config

_log = logging.getLogger("triplewire.broker.security")


class ProviderKind(Enum):
    """The role of `security.provider` for this server. The values are those of `security.provider_kind`."""

    EXTERNAL = "external"  # an identity provider beside the broker for which the permissions file was written
    BROKER = "broker"  # that broker itself, such as a follower's leader
    ONLY_ISSUER = ""  # either, at a server that has no clients of its own

    def applies_section(self, *, is_provider_section: bool, is_provider_token: bool) -> bool:
        """Return whether a section `[clients.NAME]` applies to a token with that name."""
        if self is ProviderKind.BROKER:
            return is_provider_token and not is_provider_section
        return is_provider_token == is_provider_section or (is_provider_token and self is ProviderKind.ONLY_ISSUER)

    def qualifies_client_id(self, *, is_provider_token: bool) -> bool:
        """Return whether the ID of a token's client includes the token's issuer."""
        return self is (ProviderKind.EXTERNAL if is_provider_token else ProviderKind.BROKER)


def find_provider_kind(config: Config) -> ProviderKind:
    """Return the kind of a broker's provider, from `security.provider_kind` or else from the other settings."""
    security = config.security
    if not security.provider:
        return ProviderKind.EXTERNAL
    if security.provider_kind:
        return ProviderKind(security.provider_kind)
    if config.follow.url:
        is_leader = security.provider.rstrip("/") == config.follow.url.rstrip("/")
        return ProviderKind.BROKER if is_leader else ProviderKind.EXTERNAL
    has_own_clients = security.directory or config.has_own_journal or security.cluster_key
    return ProviderKind.EXTERNAL if has_own_clients else ProviderKind.ONLY_ISSUER


def warn_of_unapplied_sections(config: Config, names: list[str]) -> None:
    """Warn that the sections `[clients.NAME]` for `names` apply to the clients of only one of two issuers.

    There is no warning if `security.provider_kind` is set, because the operator has then made that choice.
    """
    security = config.security
    if not (names and security.provider) or security.provider_kind:
        return
    sections = f"{security.permissions}: the sections of the clients {', '.join(map(repr, names)):.500}"
    kind = find_provider_kind(config)
    if kind is ProviderKind.EXTERNAL:
        _log.warning(
            "%s do not apply to tokens of %s. Add `provider = true` to each section that should. If that provider is "
            'the broker at which these clients registered, set `security.provider_kind = "broker"` instead. If all is '
            'as intended, set `security.provider_kind = "external"`',
            sections,
            security.provider,
        )
    elif kind is ProviderKind.BROKER and security.directory:
        _log.warning(
            "%s apply to the leader's clients, and not to clients that registered at this follower. For those, set "
            '`security.provider_kind = "external"`, and add `provider = true` to the sections of the leader\'s '
            'clients. If all is as intended, set `security.provider_kind = "broker"`',
            sections,
        )
