"""The webhook sink: each event is sent as a POST request, signed according to Standard Webhooks 1.0.

A 2xx confirms it. The URL, the headers and the body are filled from the queued event at each attempt, so the queue and
the dead-letter file hold none of their secrets, and a corrected template also applies to the events that are waiting.
"""

from __future__ import annotations

import asyncio
import base64
import hmac
import re
import ssl
import time
from collections.abc import Collection, Sequence
from http import HTTPStatus
from urllib.parse import quote

import httpx

from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.errors import ConfigError
from triplewire.broker.outbound.retry_after import parse_retry_after
from triplewire.broker.runtime.text_files import read_secret
from triplewire.broker.values.redaction import describe_unreadable_secret
from triplewire.gates.connectors.events import OutputEvent
from triplewire.gates.connectors.outputs.body import compile_body_templates
from triplewire.gates.connectors.outputs.placeholders import SparqlJsonRow, TemplateParser
from triplewire.gates.connectors.outputs.request_head import HeaderTemplate, UnusableValueError, UrlTemplate
from triplewire.gates.connectors.outputs.sink import (
    EventDeliveryError,
    EventRejectedError,
    EventTooLargeError,
    EventUnsendableError,
    ReceiverPermanentlyGoneError,
)

from .http_client import (
    create_connector_client,
    describe_unreachable,
    list_path_secrets,
    list_request_secrets,
    redact_secrets,
)

# Statuses that object to one request. Others, such as 401 and 404, apply to all requests until someone fixes the cause.
_EVENT_REJECTED_HTTP_STATUSES = {400, 422, 431}
# Statuses that object to the URL. If each row has its own URL, they say nothing about the other rows.
_URL_REJECTED_HTTP_STATUSES = {404, 410, 414}
# The connector webhooks of Microsoft Teams respond with 200, and give the real status in the body.
_TEAMS_FAILURE_PATTERN = re.compile(
    r"(?:Webhook message delivery failed with error: )?Microsoft Teams endpoint returned HTTP error ([45][0-9]{2})"
)
# The Web API of Slack responds with 200 too, also if the token has expired or the channel does not exist.
_SLACK_FAILURE_PATTERN = re.compile(r'\{\s*"ok"\s*:\s*false\s*,\s*"error"\s*:\s*"([a-z_]+)"')
_SLACK_ERRORS_OF_ONE_MESSAGE = {"no_text", "msg_too_long", "msg_blocks_too_long", "invalid_blocks"}
_SIGNING_KEY_PREFIX = "whsec_"
_MIN_SIGNING_KEY_BYTES = 24  # required by Standard Webhooks
_MAX_RESPONSE_EXCERPT_CHARACTERS = 200  # of a response body that is quoted in an error message
_MAX_RESPONSE_BYTES = 64 * 1024  # the connection is closed instead of reading a longer body
# Printable ASCII characters that the HTTP binding of CloudEvents does not percent-encode (3.1.3.2).
_UNESCAPED_HEADER_CHARACTERS = "!#$&'()*+,-./:;<=>?@[\\]^_`{|}~"


class WebhookSink:
    """A sink that posts events to one host, one at a time.

    `template_variables` maps each query variable in its templates to a setting that uses it.
    """

    max_batch_size = 1

    def __init__(
        self, path: str, cloud_event_source: str, config: OutputConfig, query_variables: Collection[str] = ()
    ) -> None:
        """Create the HTTP client, load the signing key, and compile the templates.

        `path` names the settings in errors. `query_variables` has all variables of the output's query.

        Raises:
            ConfigError: If a template or a file that the settings name cannot be used.
        """
        self._cloud_event_source = cloud_event_source
        self._signing_key = read_signing_key(f"{path}.secret", config.secret) if config.secret else b""
        self._config = config
        self._first_not_found_at: float | None = None  # while every attempt gets 404
        parser = TemplateParser(path, config.zone, query_variables)
        self._url = UrlTemplate(f"{path}.url", config.url, parser)
        self._headers = {
            name: HeaderTemplate(f"{path}.headers.{name}", name, value, parser)
            for name, value in config.headers.items()
        }
        self._bodies = compile_body_templates(path, config, parser)
        self.template_warnings = parser.warnings
        self.template_variables = {
            **dict.fromkeys(self._url.variables, "url"),
            **{variable: f"headers.{name}" for name, header in self._headers.items() for variable in header.variables},
            **{variable: name for name, body in self._bodies.items() for variable in body.variables},
        }
        self._http_client = create_connector_client(
            path, config, {"content-type": config.content_type, "accept-encoding": "identity"}
        )

    async def send(self, events: Sequence[OutputEvent]) -> None:
        """Post each event in order, with the templates filled in."""
        for event in events:
            if self._bodies or self.template_variables:
                await self._post_row(event)
            else:
                await self._post(event, {}, event.body)

    async def close(self) -> None:
        """Close the HTTP client."""
        await self._http_client.aclose()

    async def _post_row(self, event: OutputEvent) -> None:
        """Post an event's one added or removed result row, unless only the other kind of row has a body template."""
        _, removed, added = event.parse_added_and_removed_rows()
        if len(removed) + len(added) > 1:  # it was queued before the templates were configured
            raise EventTooLargeError(
                "the event has several rows, but a template accepts only one", event, max_bytes_after_split=0
            )
        for row in added or removed:
            if not self._bodies:
                await self._post(event, row, event.body)
            elif template := self._bodies.get("body" if added else "body_removed"):
                await self._post(event, row, template.render(row))

    async def _post(self, event: OutputEvent, row: SparqlJsonRow, body: bytes) -> None:
        try:
            url = self._url.render(row)
            configured_headers = {name: header.render(row) for name, header in self._headers.items()}
        except UnusableValueError as error:
            raise EventUnsendableError(str(error), first_unconfirmed_event=event) from error
        headers = {
            **configured_headers,
            **{
                f"ce-{name}": quote(value, _UNESCAPED_HEADER_CHARACTERS)
                for name, value in event.build_cloud_event_attributes(self._cloud_event_source).items()
            },
            **build_signature_headers(self._signing_key, event._replace(body=body), int(time.time())),
        }
        try:
            async with (
                asyncio.timeout(self._config.timeout_s),
                self._http_client.stream("POST", url, content=body, headers=headers) as response,
            ):
                text = await _read_response_text(response)
        except (httpx.HTTPError, TimeoutError, ssl.SSLError) as error:
            self._first_not_found_at = None
            # Some servers close the connection in the middle of a body that is too large.
            was_cut_off = isinstance(error, httpx.ReadError | httpx.WriteError | httpx.RemoteProtocolError)
            reason = describe_unreachable(self._url.host, error)
            raise EventDeliveryError(
                reason, first_unconfirmed_event=event, event_may_be_too_large=was_cut_off
            ) from error
        status = _determine_status(response, text)
        if status != HTTPStatus.NOT_FOUND:
            self._first_not_found_at = None
        if not httpx.codes.is_success(status):
            secrets = list_path_secrets(url) + list_request_secrets(url, configured_headers.values())
            excerpt = redact_secrets(text, secrets)[:_MAX_RESPONSE_EXCERPT_CHARACTERS]
            reason = f"{self._url.host} answered {response.status_code} {excerpt}".rstrip()
            retry_after_s = parse_retry_after(response.headers)
            raise self._build_response_error(status, retry_after_s, reason, event)

    def _build_response_error(
        self, status: int, retry_after_s: float, reason: str, event: OutputEvent
    ) -> EventDeliveryError:
        if self._url.variables and status in _URL_REJECTED_HTTP_STATUSES:
            return EventRejectedError(reason, retry_after_s, first_unconfirmed_event=event)
        if status == HTTPStatus.GONE:
            return ReceiverPermanentlyGoneError(reason)
        if status == HTTPStatus.NOT_FOUND:
            if self._first_not_found_at is None:
                self._first_not_found_at = time.monotonic()
            elif 0 < self._config.not_found_s <= time.monotonic() - self._first_not_found_at:
                return ReceiverPermanentlyGoneError(f"for {self._config.not_found_s:g} s (not_found_s), {reason}")
        # With Retry-After, 413 is temporary (RFC 9110, 15.5.14).
        if status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE and not retry_after_s:
            return EventTooLargeError(reason, event)
        error_class = EventRejectedError if status in _EVENT_REJECTED_HTTP_STATUSES else EventDeliveryError
        return error_class(reason, retry_after_s, first_unconfirmed_event=event, event_may_be_too_large=True)


def read_signing_key(path: str, file: str) -> bytes:
    """Read a signing key from a file that contains `whsec_` followed by base64.

    Raises:
        ConfigError: The file is unreadable, or the key is malformed or too short.
    """
    try:
        encoded_key = read_secret(file).strip().removeprefix(_SIGNING_KEY_PREFIX)
        key = base64.b64decode(encoded_key, validate=True)
    except (OSError, UnicodeDecodeError) as error:
        raise ConfigError(describe_unreadable_secret(path, file, error)) from None
    except ValueError as error:
        raise ConfigError(f"{path} = {file!r}: {error}") from error
    if len(key) < _MIN_SIGNING_KEY_BYTES:
        raise ConfigError(
            f"{path} = {file!r}: expected {_SIGNING_KEY_PREFIX} and {_MIN_SIGNING_KEY_BYTES} bytes or more in base64; "
            "generate them with `openssl rand -base64 32`"
        )
    return key


def build_signature_headers(key: bytes, event: OutputEvent, now: int) -> dict[str, str]:
    """Build the ID, timestamp and signature headers of Standard Webhooks. Without a key, the signature is omitted."""
    headers = {"webhook-id": event.id, "webhook-timestamp": str(now)}
    if key:
        signature = hmac.digest(key, f"{event.id}.{now}.".encode() + event.body, "sha256")
        headers["webhook-signature"] = f"v1,{base64.b64encode(signature).decode()}"
    return headers


def _determine_status(response: httpx.Response, text: str) -> int:
    """Return the status of a response, or the status that fits a failure which a chat service reports in `text`."""
    if response.is_success:
        if failure := _TEAMS_FAILURE_PATTERN.match(text):
            return int(failure[1])
        if response.url.path.startswith("/api/chat.") and (failure := _SLACK_FAILURE_PATTERN.match(text)):
            return HTTPStatus.BAD_REQUEST if failure[1] in _SLACK_ERRORS_OF_ONE_MESSAGE else HTTPStatus.FORBIDDEN
    return response.status_code


async def _read_response_text(response: httpx.Response) -> str:
    body = bytearray()
    async for chunk in response.aiter_raw():
        body += chunk
        if len(body) > _MAX_RESPONSE_BYTES:
            break
    return body.decode("utf-8", "replace").strip()
