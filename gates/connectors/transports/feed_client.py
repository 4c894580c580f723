"""The HTTP requests of an input that polls a URL. No error and no log record quotes the URL, which can hold a key."""

from __future__ import annotations

import asyncio
import base64
import logging
import re
from contextvars import ContextVar
from typing import NamedTuple

import httpx

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import ConfigError, RequestError
from triplewire.broker.outbound.retry_after import parse_retry_after
from triplewire.broker.outbound.server_login import read_password
from triplewire.broker.wire.page_links import find_next_link_in_header
from triplewire.gates.connectors.conversion.documents import join_pages
from triplewire.gates.http.decompression import BodyDecompressor

from .feed_pages import FeedPage, PageSequence
from .http_client import (
    create_connector_client,
    describe_unreachable,
    get_origin,
    list_path_secrets,
    list_request_secrets,
    redact_secrets,
)

log = logging.getLogger("triplewire.gates.connectors")

_MAX_REDIRECTS = 5
_DEFAULT_HEADERS = {"accept": "application/json, */*;q=0.5", "accept-encoding": "gzip", "user-agent": "Triplewire"}
_SECRET_PATTERN = re.compile(r"[!-~]([ -~]*[!-~])?")
_HTML_START_PATTERN = re.compile(rb"(?:\xef\xbb\xbf)?\s*+(?:<!doctype html|<html)", re.IGNORECASE)

# httpx logs the URL of each request, and only a broker in a process of its own sets that logger's level.
_IS_POLLING: ContextVar[bool] = ContextVar("is_polling", default=False)
logging.getLogger("httpx").addFilter(lambda _: not _IS_POLLING.get())


class PollFailed(Exception):
    """A request to a feed gave no document. The server may have asked the client to wait for `retry_after_s`."""

    def __init__(self, reason: str, retry_after_s: float = 0.0) -> None:
        super().__init__(reason)
        self.retry_after_s = retry_after_s


class Precondition(NamedTuple):
    """The headers that make a request to `url` conditional (RFC 9110, 13.1)."""

    url: httpx.URL
    headers: dict[str, str]


class FeedDocument(NamedTuple):
    """The decompressed pages of a feed, and the precondition with which the server sends only a later document.

    Several pages have no precondition, because the first page's validators say nothing about the others.
    """

    body: bytes
    precondition: Precondition | None


class FeedClient:
    """The client that fetches one feed.

    Attributes:
        host: The name of the feed's server.
        secrets: All parts of the requests so far that may be secret. The list grows when the file `secret` changes.
    """

    def __init__(self, path: str, config: InputConfig) -> None:
        """Read the files that the settings name. Raise `ConfigError` if one of them or the URL cannot be used."""
        try:
            url = httpx.URL(config.url)
            self.host = url.host
        except (httpx.InvalidURL, UnicodeError):
            self.host = ""
        if not self.host or (url.port or 1) not in range(1, 65_536):
            raise ConfigError(f"{path}.url is not a valid URL")
        self._config = config
        self._url = url.copy_with(username=None, password=None)
        self._path = path
        self._url_with_login = url
        self._credentials: list[str] = []
        self.secrets = list_path_secrets(url)
        self._read_login()
        self._http_client = create_connector_client(path, config, _DEFAULT_HEADERS)

    def _read_login(self) -> None:
        """Read the file `secret`, and build the headers that only the feed's origin gets. Raises ConfigError."""
        url, secret = self._url_with_login, read_password(self._path, self._config)
        headers = httpx.Headers(self._config.headers)
        headers.update(_build_login_headers(self._path, url, secret, self._config.secret_header))
        self._private_headers = headers
        # A user name without a password is usually a key.
        logins = filter(None, (secret, url.password) if secret or url.password else (url.username,))
        self._credentials = [*logins, *list_request_secrets(url, list(headers.values()))]
        self.secrets += [text for text in self._credentials if text not in self.secrets]

    async def fetch(self, precondition: Precondition | None) -> FeedDocument | None:
        """Return the feed's document with all its pages, or None if the server has no new one.

        Raises:
            PollFailed: A request failed, or the pages together exceeded a limit.
        """
        if self._config.secret:
            try:
                await asyncio.to_thread(self._read_login)
            except ConfigError as error:
                log.warning("keeping the previous password: %s", error)
        pages = PageSequence(self._config)
        token = _IS_POLLING.set(True)
        try:
            async with asyncio.timeout(self._config.timeout_s):
                return await self._fetch_pages(pages, precondition)
        except Exception as error:  # noqa: BLE001 - what a server sends can cause errors other than httpx's own
            place = f", at page {len(pages.bodies) + 1} (follow_pages)" if pages.bodies else ""
            retry_after_s = error.retry_after_s if isinstance(error, PollFailed) else 0.0
            raise PollFailed(self._describe_failure(error) + place, retry_after_s) from None
        finally:
            _IS_POLLING.reset(token)

    async def close(self) -> None:
        """Close the connection."""
        await self._http_client.aclose()

    def _describe_failure(self, error: Exception) -> str:
        if isinstance(error, TimeoutError | httpx.TimeoutException):
            return f"{self.host} sent no complete response within {self._config.timeout_s:g} s (timeout_s)"
        if isinstance(error, PollFailed | RequestError):
            return f"{self.host}: {redact_secrets(str(error), self.secrets)}"
        return redact_secrets(describe_unreachable(self.host, error), self.secrets)

    async def _fetch_pages(self, pages: PageSequence, precondition: Precondition | None) -> FeedDocument | None:
        max_bytes = self._config.document_bytes
        page = await self._fetch_page(self._url, max_bytes, precondition)
        if page.body is None and self._config.follow_pages and find_next_link_in_header(page.headers.get("link", "")):
            page = await self._fetch_page(self._url, max_bytes)  # the page is unchanged, but no longer the only one
        if page.body is None:
            return None
        while (url := await asyncio.to_thread(pages.add, page)) is not None:
            page = await self._fetch_page(url, max_bytes - pages.size_bytes)
        precondition = Precondition(page.url, _build_conditional_headers(page.headers))
        return FeedDocument(join_pages(pages.bodies), precondition if len(pages.bodies) == 1 else None)

    async def _fetch_page(self, url: httpx.URL, max_bytes: int, precondition: Precondition | None = None) -> FeedPage:
        has_left_origin = get_origin(url) != get_origin(self._url)
        for _ in range(_MAX_REDIRECTS + 1):
            headers = httpx.Headers(None if has_left_origin else self._private_headers)
            conditions = precondition.headers if precondition is not None and precondition.url == url else {}
            headers.update(conditions)
            self._http_client.cookies.clear()  # a cookie would also go to the other ports of its host
            async with self._http_client.stream("GET", url, headers=headers) as response:
                if response.next_request is None:
                    body = await self._read_content(response, max_bytes, is_conditional=bool(conditions))
                    return FeedPage(url, response.headers, body)
                target = response.next_request.url
            if get_origin(target) != get_origin(self._url):
                self._check_foreign_redirect(url, target)
                has_left_origin = True
            url = target
        raise PollFailed(f"more than {_MAX_REDIRECTS} redirects")

    def _check_foreign_redirect(self, url: httpx.URL, target: httpx.URL) -> None:
        """Refuse a redirect to another origin if it would lose TLS, or if leaving out headers would not be enough."""
        redirect = f"the redirect to {target.scheme}://{target.netloc.decode():.200} was not followed"
        if url.scheme == "https" and target.scheme != "https":
            raise PollFailed(f"{redirect}, because it has no TLS")
        parts = "\n".join((str(target), target.path, *(value for _, value in target.params.multi_items())))
        repeats_parameter = not set(self._url.params.multi_items()).isdisjoint(target.params.multi_items())
        if self._config.certificate or repeats_parameter or any(text in parts for text in self._credentials):
            raise PollFailed(f"{redirect}, because it could pass on a secret; if the feed has moved, change url")

    async def _read_content(self, response: httpx.Response, max_bytes: int, *, is_conditional: bool) -> bytes | None:
        status = response.status_code
        if status == httpx.codes.NO_CONTENT or (status == httpx.codes.NOT_MODIFIED and is_conditional):
            return None
        if status not in {httpx.codes.OK, httpx.codes.NON_AUTHORITATIVE_INFORMATION}:
            retry_after_s = parse_retry_after(response.headers)
            reason = f"the status is {status} {httpx.codes.get_reason_phrase(status)}".strip()
            if self._private_headers and get_origin(response.url) != get_origin(self._url):
                reason += " after a redirect to another origin, which gets neither the login nor the headers"
            raise PollFailed(reason, retry_after_s)
        body = await self._read_body(response, max_bytes)
        is_declared_html = response.headers.get("content-type", "").lower().startswith("text/html")
        if _HTML_START_PATTERN.match(body) or (is_declared_html and body[:1000].lstrip().startswith(b"<")):
            raise PollFailed("the response is an HTML page, such as an error or a login form")
        return body

    async def _read_body(self, response: httpx.Response, max_bytes: int) -> bytes:
        coding = response.headers.get("content-encoding", "").strip().lower()
        decompressor = None if coding in {"", "identity"} else BodyDecompressor(coding)
        body = bytearray()
        async for data in response.aiter_raw():
            for chunk in (data,) if decompressor is None else decompressor.decompress(data):
                body += chunk
                if max(len(body), response.num_bytes_downloaded) > max_bytes:
                    raise PollFailed(f"the document is over {self._config.document_bytes} bytes (document_bytes)")
                await asyncio.sleep(0)  # a little compressed data can be a lot of work
        if decompressor is not None:
            decompressor.check_not_truncated()
        return bytes(body)


def _build_login_headers(path: str, url: httpx.URL, secret: str | None, header_name: str) -> dict[str, str]:
    """Return the headers that carry the user and the password in `url`, and the contents of the file `secret`."""
    if secret is not None and not _SECRET_PATTERN.fullmatch(secret):
        raise ConfigError(f"{path}.secret: the file's first line must be printable ASCII, without spaces around it")
    headers = {}
    password = url.password
    if secret and header_name:
        headers[header_name] = secret
    elif secret and password:
        raise ConfigError(f"{path}: a password in url and the file `secret` exclude each other")
    elif secret and url.username:
        password = secret
    elif secret:
        headers["authorization"] = f"Bearer {secret}"
    if url.userinfo:
        headers["authorization"] = f"Basic {base64.b64encode(f'{url.username}:{password}'.encode()).decode()}"
    return headers


def _build_conditional_headers(headers: httpx.Headers) -> dict[str, str]:
    if (etag := headers.get("etag")) and etag.isascii():
        return {"if-none-match": etag}
    modified = headers.get("last-modified")
    # The document can change again within the second in which it was sent (RFC 9110, 8.8.2.2).
    if modified and modified.isascii() and modified != headers.get("date"):
        return {"if-modified-since": modified}
    return {}
