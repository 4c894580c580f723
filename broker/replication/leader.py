"""HTTP to the leader: whom this broker believes there, and the tokens by which it is believed."""

from __future__ import annotations

import httpx

from triplewire.broker.config import FollowConfig, PathsConfig
from triplewire.broker.runtime.tls import client_context
from triplewire.clients.settings import ClientSettings
from triplewire.gates.bearer_auth import BearerAuth
from triplewire.gates.identity import tokens_at

# The follower tries again by itself.
_RETRIES = 1


def leader_auth(config: FollowConfig, paths: PathsConfig) -> BearerAuth | None:
    """The identity of `follow.identity` at the leader; None where none is set."""
    tokens = tokens_at(config.url, config, paths, _settings(config))
    return BearerAuth(tokens) if tokens is not None else None


def leader_client(config: FollowConfig, timeout: httpx.Timeout, auth: BearerAuth | None) -> httpx.AsyncClient:
    """Connections to the leader."""
    return httpx.AsyncClient(timeout=timeout, verify=client_context(config.ca), auth=auth)


def _settings(config: FollowConfig) -> ClientSettings:
    return ClientSettings(timeout_s=config.timeout_s, retries=_RETRIES, ca_file=config.ca or None)
