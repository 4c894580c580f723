"""HTTP helpers for webhooks and feeds: creating the client, and redacting secrets."""

from __future__ import annotations

from collections.abc import Collection, Mapping

import httpx

from triplewire.broker.config.connectors import ConnectorConfig
from triplewire.broker.outbound.http import AsyncHttpClient, create_async_http_client
from triplewire.broker.outbound.server_login import load_tls_context

MIN_SECRET_CHARACTERS = 8  # a shorter text is too likely to occur in a response by chance


def create_connector_client(path: str, config: ConnectorConfig, headers: Mapping[str, str]) -> AsyncHttpClient:
    """Create a client that follows no redirects. Raise `ConfigError` if a file for TLS cannot be used."""
    verify = load_tls_context(path, config) if config.ca or config.certificate else True
    return create_async_http_client(timeout=config.timeout_s, verify=verify, headers=headers)


def describe_unreachable(host: str, error: Exception) -> str:
    """Return the reason why a request got no complete response."""
    return f"{host} can't be reached: {str(error) or type(error).__name__}"


def get_origin(url: httpx.URL) -> tuple[str, bytes]:
    """Return the scheme of a URL, and its host with any port other than the default."""
    return url.scheme, url.netloc


def list_request_secrets(url: httpx.URL, header_values: Collection[str]) -> list[str]:
    """Return the parts of a request's query and headers that may be tokens."""
    parameters = url.query.decode().split("&")
    values = [parameter.partition("=")[2] for parameter in parameters]
    decoded_values = [value for _, value in url.params.multi_items()]
    credentials = [value.rpartition(" ")[2] for value in header_values]  # without a scheme such as Bearer
    texts = [*parameters, *values, *decoded_values, *header_values, *credentials]
    return [text for text in texts if len(text) >= MIN_SECRET_CHARACTERS]


def list_path_secrets(url: httpx.URL) -> list[str]:
    """Return the spellings of a URL's path, which may contain a token too."""
    paths = (url.raw_path.decode().partition("?")[0], url.path)
    return [path for path in paths if len(path) >= MIN_SECRET_CHARACTERS]


def redact_secrets(text: str, secrets: Collection[str]) -> str:
    """Replace each of `secrets` in a text from a server with asterisks. Error pages often repeat the request."""
    for secret in sorted(secrets, key=len, reverse=True):
        text = text.replace(secret, "***")
    return text
