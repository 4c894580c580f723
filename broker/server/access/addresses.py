"""Assembly of the endpoint that vouches for a broker's addresses."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from pathlib import Path

import httpx

from triplewire.broker.config import Config
from triplewire.broker.errors import ClientError, NotFound, Overloaded, format_reason
from triplewire.broker.security.provider_kind import ProviderKind, find_provider_kind
from triplewire.broker.wire.address_proof import ADDRESS_URL_PATH, AddressRole, AddressSigner
from triplewire.gates.oauth.addresses import AddressEndpoints, OwnAddresses

from .sharing import read_certificate_names

log = logging.getLogger("triplewire.broker.security")

_LEADER_TIMEOUT_S = 10.0
_WILDCARD_HOSTS = {"", "0.0.0.0", "::"}  # noqa: S104 - nothing is bound


def create_address_endpoints(config: Config, list_session_keys: Callable[[], list[bytes]]) -> AddressEndpoints:
    """Create the handlers for a broker whose address keys are derived from its session keys, if it has any."""
    own_addresses = OwnAddresses((config.security.issuer, config.journal.url), partial(_list_hosts, config))
    request_leader_signature = _LeaderSignatures(config).request if accepts_leader_tokens(config) else None
    return AddressEndpoints(
        own_addresses,
        lambda: list(map(AddressSigner, list_session_keys())),
        request_leader_signature,
        config.http.body_timeout_s,
    )


def accepts_leader_tokens(config: Config) -> bool:
    """Return whether the broker is a follower whose clients get their tokens from its leader."""
    return bool(config.follow.url) and find_provider_kind(config) is ProviderKind.BROKER


def _list_hosts(config: Config, scheme: str) -> list[str]:
    if scheme == "https":
        return [name.lower() for name in read_certificate_names(Path(config.tls.certificate))]
    return [] if config.http.host in _WILDCARD_HOSTS else [config.http.host.lower()]


class _LeaderSignatures:
    """The requests with which a follower has its leader vouch for it."""

    def __init__(self, config: Config) -> None:
        from triplewire.broker.replication.leader import create_leader_auth, create_leader_client

        self._url = config.follow.url.rstrip("/") + ADDRESS_URL_PATH
        auth = create_leader_auth(config.follow, config.paths)
        self._create_client = partial(create_leader_client, config.follow, httpx.Timeout(_LEADER_TIMEOUT_S), auth)
        # The callers have no token, so they must not open connections to the leader without limit.
        self._lock = asyncio.Lock()

    async def request(self, url: str, nonce: str) -> str:
        """Return the leader's signature.

        Raises:
            Overloaded: The leader is unreachable or busy.
            NotFound: The leader refuses.
        """
        try:
            async with asyncio.timeout(_LEADER_TIMEOUT_S), self._lock, self._create_client() as http:
                response = await http.post(self._url, data={"url": url, "nonce": nonce})
                if response.is_server_error:
                    response.raise_for_status()
        except (httpx.HTTPError, ClientError, TimeoutError) as error:
            log.info("cannot ask the leader to vouch for this follower: %s", format_reason(error))
            raise Overloaded("this broker is a follower, and its leader, which issues the tokens, is down") from error
        try:
            return str(response.json()[AddressRole.FOLLOWER][0])
        except (ValueError, LookupError, TypeError):
            raise NotFound("the leader does not vouch for this follower") from None
