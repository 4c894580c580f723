"""Webhooks: each event is the body of a POST, which any 2xx answers; signed as Standard Webhooks 1.0 has it."""

from __future__ import annotations

import asyncio
import base64
import binascii
import hmac
import time
from email.utils import parsedate_to_datetime
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import quote

import httpx

from triplewire.broker.errors import ConfigError
from triplewire.clients.auth.server_login import tls_of

from .output import MEDIA_TYPE, Undelivered

if TYPE_CHECKING:
    from collections.abc import Sequence

    from triplewire.broker.config.connectors import OutputConfig

    from .output import Event

_PREFIX = "whsec_"
_LEAST_KEY = 24  # bytes, as the specification has it
_TOLD_BYTES = 200  # of an answer that is an error
_READ_BYTES = 64 * 1024  # of any other; a connection with more unread is closed
# What CloudEvents' HTTP binding leaves as it is, of the printable characters of ASCII (3.1.3.2).
_PLAIN = "!#$&'()*+,-./:;<=>?@[\\]^_`{|}~"


class Webhook:
    """Events for one URL, one after the other."""

    at_once = 1

    def __init__(self, path: str, source: str, config: OutputConfig) -> None:
        """`path` is that of its settings.

        Raises:
            ConfigError: a file that they name can't be used.
        """
        self._source = source
        self._url = httpx.URL(config.url)
        self._key = signing_key(f"{path}.secret", config.secret) if config.secret else b""
        self._timeout_s = config.timeout_s
        self._http = httpx.AsyncClient(timeout=config.timeout_s, verify=tls_of(path, config))

    async def send(self, events: Sequence[Event]) -> None:
        """See `Sink`."""
        for event in events:
            await self._post(event)

    async def close(self) -> None:
        """See `Sink`."""
        await self._http.aclose()

    async def _post(self, event: Event) -> None:
        headers = {
            "content-type": MEDIA_TYPE,
            "accept-encoding": "identity",
            **{f"ce-{name}": quote(value, _PLAIN) for name, value in event.attributes(self._source).items()},
            **signed(self._key, event, int(time.time())),
        }
        try:
            async with (
                asyncio.timeout(self._timeout_s),
                self._http.stream("POST", self._url, content=event.body, headers=headers) as response,
            ):
                said = await _beginning(response)
        except (httpx.HTTPError, TimeoutError) as error:
            reason = str(error) or type(error).__name__
            raise Undelivered(f"{self._url.host} can't be reached: {reason}") from error
        if not response.is_success:
            raise Undelivered(
                f"{self._url.host} answered {response.status_code} {said}".rstrip(),
                _retry_after_s(response.headers.get("retry-after", "")),
            )


def signing_key(path: str, file: str) -> bytes:
    """The key in a file with `whsec_` and base64.

    Raises:
        ConfigError: it can't be read, or is none.
    """
    try:
        written = Path(file).read_text(encoding="utf-8").strip().removeprefix(_PREFIX)
        key = base64.b64decode(written, validate=True)
    except (OSError, UnicodeDecodeError, binascii.Error) as error:
        raise ConfigError(f"{path} = {file!r}: {error}") from error
    if len(key) < _LEAST_KEY:
        raise ConfigError(
            f"{path} = {file!r}: expected {_PREFIX} and {_LEAST_KEY} bytes or more in base64, as "
            "`openssl rand -base64 32` makes them"
        )
    return key


def signed(key: bytes, event: Event, now: int) -> dict[str, str]:
    """The three headers of Standard Webhooks; without a key there is no signature."""
    headers = {"webhook-id": event.id, "webhook-timestamp": str(now)}
    if key:
        signature = hmac.digest(key, f"{event.id}.{now}.".encode() + event.body, "sha256")
        headers["webhook-signature"] = f"v1,{base64.b64encode(signature).decode()}"
    return headers


async def _beginning(response: httpx.Response) -> str:
    said, size = b"", 0
    async for chunk in response.aiter_raw():
        said = (said + chunk)[:_TOLD_BYTES]
        size += len(chunk)
        if size > _READ_BYTES:
            break
    return said.decode("utf-8", "replace").strip()


def _retry_after_s(written: str) -> float:
    """Seconds or a date (RFC 9110, 10.2.3); 0 where it is neither."""
    if written.isdecimal() and written.isascii():
        return float(written[:9])
    try:
        return max(0.0, parsedate_to_datetime(written).timestamp() - time.time())
    except (ValueError, OverflowError):
        return 0.0
