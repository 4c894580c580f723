"""The tokens with which a Kafka client logs in through SASL/OAUTHBEARER (RFC 7628)."""

from __future__ import annotations

import time
from urllib.parse import quote_plus

import httpx
from aiokafka.abc import AbstractTokenProvider
from aiokafka.errors import AuthenticationFailedError, KafkaConnectionError

from triplewire.broker.config.connectors import ServerLogin

from .http import create_async_http_client
from .server_login import RenewingPassword

_DEFAULT_TOKEN_LIFETIME_S = 60.0
_REFUSAL_STATUSES = frozenset({400, 401, 403})


class KafkaTokenProvider(AbstractTokenProvider):  # type: ignore[misc]  # aiokafka has no types
    """A token source: the OAuth server at `token_url`, or else the file `secret`, which another program updates."""

    def __init__(self, path: str, config: ServerLogin, client_id: str) -> None:
        self._path = path
        self._config = config
        self._client_id = client_id
        self._secret = RenewingPassword(path, config)
        self._token = ""
        self._renew_at = 0.0

    async def token(self) -> str:
        """Return the token for a new connection. Errors are raised as `KafkaError`, which aiokafka handles."""
        secret = str(self._secret)
        if not self._config.token_url:
            return secret
        if time.monotonic() >= self._renew_at:
            try:
                await self._fetch_token(secret)
            except (httpx.HTTPError, ValueError, KeyError, TypeError) as error:
                raise KafkaConnectionError(f"{self._path}.token_url did not return a token: {error!r}") from error
        return self._token

    def extensions(self) -> dict[str, str]:
        """Return the SASL extensions that aiokafka sends with the token (RFC 7628, 3.1)."""
        return self._config.sasl_extensions

    async def _fetch_token(self, secret: str) -> None:
        """Fetch a token with the client credentials grant (RFC 6749, 4.4), and cache it for half of its lifetime."""
        config = self._config
        form = {"grant_type": "client_credentials"}
        if config.token_scope:
            form["scope"] = config.token_scope
        credentials = quote_plus(self._client_id), quote_plus(secret)  # RFC 6749, 2.3.1
        async with create_async_http_client(ca_file=config.ca) as http:
            response = await http.post(config.token_url, data=form, auth=credentials)
        if response.status_code in _REFUSAL_STATUSES:
            raise AuthenticationFailedError(f"{self._path}.token_url rejected the client: {response.text:.200}")
        document = response.raise_for_status().json()
        self._token = str(document["access_token"])
        self._renew_at = time.monotonic() + float(document.get("expires_in", _DEFAULT_TOKEN_LIFETIME_S)) / 2
