"""The connection to an endpoint: it sends requests with the broker's credentials, and knows what refusals mean."""

from __future__ import annotations

import logging
import math
import re
import time
from collections.abc import Generator
from pathlib import Path
from typing import Any

import httpx

from triplewire.broker.config import StoreConfig
from triplewire.broker.config.toml import without_password
from triplewire.broker.errors import EndpointAway, EndpointError, MalformedRequest, RequestError, StoreError

log = logging.getLogger("triplewire.broker.endpoint")

_LOOK_S = 1.0  # how often an endpoint that is away is looked for
# Where an endpoint asks to come back, it is asked again within this time.
_AGAIN_S = 5.0
_SILENT_S = 5.0  # Virtuoso never answers a query that is posted as application/sparql-query
_LATER = frozenset({429, 500, 502, 503, 504})
# Amazon Neptune and Virtuoso: nothing was carried out, and the same can work at once.
_CONFLICT = re.compile(r"ConcurrentModificationException|Virtuoso 40001")
_MOST_ROWS = "x-sparql-maxrows"
_BEARER = "bearer "


class Connection:
    """Requests to the two URLs of an endpoint; for any thread."""

    def __init__(self, config: StoreConfig) -> None:
        """Raises StoreError where an address is none, or the credentials can't be read."""
        self._config = config
        self._credentials = (
            _Credentials(config.endpoint_credentials) if config.endpoint_credentials else httpx.Auth()
        )
        self._query_url, self._query_auth = self._place(config.query_endpoint)
        self._update_url, self._update_auth = self._place(config.update_endpoint)
        pool = httpx.Limits(
            max_connections=config.endpoint_connections, max_keepalive_connections=config.endpoint_connections
        )
        self._http = httpx.Client(timeout=config.endpoint_timeout_s, limits=pool)
        self.method = config.query_method  # of queries
        self._is_tried = config.query_method != "POST"  # whether queries are known to be answered that way
        self.trouble = ""  # why the last request got no answer
        self.look_at = 0.0  # when somebody is to look whether it is there
        self.program = ""  # what it says that it is

    def query(
        self, text: str, graphs: list[tuple[str, str]], accept: str, within_s: float | None = None
    ) -> httpx.Response:
        """The head of the answer to a query; who reads the rest closes it.

        With `within_s` it is asked only once, and each step takes no longer.

        Raises:
            RequestError: the endpoint finds it malformed.
            EndpointAway: there is no answer now.
            EndpointError: it refuses otherwise, or has a part of the answer only.
        """
        request = self._request(self._query_url, self.method, ("query", text), graphs, accept)
        if within_s is not None:
            request.extensions["timeout"] = httpx.Timeout(within_s).as_dict()
        return self._send(request, self._query_auth, once=within_s is not None)

    def find_method(self, text: str, accept: str) -> None:
        """Once it answers: ask by forms from now on where it keeps silent on a query that is posted as it is."""
        if self._is_tried:
            return
        try:
            self.query(text, [], accept, _SILENT_S).close()
        except EndpointAway:
            self.method = "URL_ENCODED_POST"
            try:
                self.query(text, [], accept, _SILENT_S).close()
            except EndpointError:
                self.method = "POST"
                return
            log.warning(
                "! the endpoint answers queries in forms only: set store.query_method to URL_ENCODED_POST"
            )
        self._is_tried = True

    def update(self, text: str, graphs: list[tuple[str, str]]) -> None:
        """Carry out an update.  Raises as `query`."""
        method, pair = self._config.update_method, ("update", text)
        request = self._request(self._update_url, method, pair, graphs, "application/json, */*;q=0.5")
        self._send(request, self._update_auth, once=False).close()

    def close(self) -> None:
        """Let go of all connections."""
        self._http.close()

    def _place(self, text: str) -> tuple[httpx.URL, httpx.Auth]:
        """The URL without the name and the password in it, which would be in logs; read once, as that takes long."""
        try:
            url = httpx.URL(text)
        except (httpx.InvalidURL, TypeError) as error:
            told = without_password(str(text))
            raise StoreError(f"{told!r:.200} is no URL of an endpoint: {error}") from error
        if not url.userinfo:
            return url, self._credentials
        return url.copy_with(userinfo=b""), httpx.BasicAuth(url.username, url.password)

    def _request(
        self,
        url: httpx.URL,
        method: str,
        operation: tuple[str, str],
        graphs: list[tuple[str, str]],
        accept: str,
    ) -> httpx.Request:
        kind, text = operation
        try:
            content = text.encode()
        except UnicodeEncodeError as error:
            raise MalformedRequest(f"the {kind} is not Unicode text: {error}") from error
        headers = {"Accept": accept}
        if method == "POST":
            headers["Content-Type"] = f"application/sparql-{kind}; charset=utf-8"
            return self._http.build_request("POST", _with(url, graphs), content=content, headers=headers)
        pairs = [operation, *graphs]
        if method == "GET":
            return self._http.build_request("GET", _with(url, pairs), headers=headers)
        form: dict[str, Any] = {}
        for key, value in pairs:
            form.setdefault(key, []).append(value)
        return self._http.build_request("POST", url, data=form, headers=headers)

    def _send(self, request: httpx.Request, auth: httpx.Auth, *, once: bool) -> httpx.Response:
        until = time.monotonic() + _AGAIN_S
        while True:
            try:
                return self._sent(request, auth, once=once)
            except EndpointAway as error:
                if once or error.retry_after_s is None or time.monotonic() + error.retry_after_s > until:
                    raise
                time.sleep(error.retry_after_s)

    def _sent(self, request: httpx.Request, auth: httpx.Auth, *, once: bool) -> httpx.Response:
        try:
            response = self._http.send(request, auth=auth, stream=True)
            self.program = response.headers.get("server", self.program)
            if not response.is_server_error:
                self.trouble, self.look_at = "", math.inf
            if response.is_success:
                return _whole(response)
            body = response.read().decode("utf-8", "replace").strip()
        except httpx.HTTPError as error:
            away = EndpointAway(f"the SPARQL endpoint can't be reached: {error!r}")
            # Who has little time says nothing of the endpoint by that
            raise away if once else self._away(away) from error
        if response.status_code == httpx.codes.BAD_REQUEST:
            raise RequestError(f"Parsing failed: {body:.500}", code="parsing failed")
        failure = f"the SPARQL endpoint answered {response.status_code}: {body:.500}"
        if response.status_code not in _LATER:
            raise EndpointError(failure)
        later = EndpointAway(failure, there=True, retry_after_s=_retry_after_s(response, body))
        raise self._away(later) if response.is_server_error else later

    def _away(self, error: EndpointAway) -> EndpointAway:
        self.trouble = error.description
        self.look_at = time.monotonic() + _LOOK_S
        return error


def _whole(response: httpx.Response) -> httpx.Response:
    """Virtuoso's limits leave rows out, and the answer looks like any other but for these signs."""
    most = response.headers.get(_MOST_ROWS)
    if most is None and response.status_code != httpx.codes.PARTIAL_CONTENT:
        return response
    response.close()
    why = "206, its time ran out" if most is None else f"it gives {most} rows at most: see ResultSetMaxRows"
    raise EndpointError(f"the SPARQL endpoint answered with a part of the results only ({why})")


def _retry_after_s(response: httpx.Response, body: str) -> float | None:
    """When it is to be asked again, where it says so; after a second where it does not say when."""
    given = response.headers.get("retry-after")
    if given is not None:
        return float(given) if given.isdecimal() else 1.0
    if _CONFLICT.search(body) is not None:
        return 0.1
    return 1.0 if response.status_code == httpx.codes.TOO_MANY_REQUESTS else None


def _with(url: httpx.URL, pairs: list[tuple[str, str]]) -> httpx.URL:
    """The endpoint's URL, whose own parameters stay."""
    return url.copy_merge_params(tuple(pairs)) if pairs else url


class _Credentials(httpx.Auth):
    """Tells the endpoint who the broker is, from a file, in the way that the endpoint asks for.

    The file has `name:password`, for Basic or Digest (RFC 7617, 7616); or `Bearer` and a token (RFC 6750).
    A password is sent only where the endpoint asks for one.  The file is read again when what it had is refused.
    """

    def __init__(self, path: str) -> None:
        """Raises StoreError where there is nothing in the file."""
        self._path = Path(path)
        self._text = self._read()
        self._way: httpx.Auth | None = None

    def auth_flow(self, request: httpx.Request) -> Generator[httpx.Request, httpx.Response, None]:
        """See `httpx.Auth`."""
        way = self._way or _bearer(self._text)
        response = yield from _answered(way, request)
        if response.status_code != httpx.codes.UNAUTHORIZED:
            return
        text = self._read()
        if way is not None and text == self._text:
            return
        self._text = text
        challenges = response.headers.get("www-authenticate", "")
        self._way = _bearer(text) or _password(text, challenges)
        request.headers.pop("authorization", None)
        yield from self._way.auth_flow(request)

    def _read(self) -> str:
        try:
            text = self._path.read_text(encoding="utf-8").strip()
        except (OSError, UnicodeDecodeError) as error:
            raise StoreError(f"store.endpoint_credentials can't be read: {error}") from error
        if ":" not in text and _bearer(text) is None:
            raise StoreError(f"{self._path} must have name:password, or Bearer and a token")
        return text


def _answered(
    way: httpx.Auth | None, request: httpx.Request
) -> Generator[httpx.Request, httpx.Response, httpx.Response]:
    """The last response that comes of a request that is made in this way."""
    if way is None:
        return (yield request)
    flow = way.auth_flow(request)
    asked = next(flow)
    while True:
        response = yield asked
        try:
            asked = flow.send(response)
        except StopIteration:
            return response


def _bearer(text: str) -> httpx.Auth | None:
    return _Header(f"Bearer {text[len(_BEARER) :].strip()}") if text.lower().startswith(_BEARER) else None


def _password(text: str, challenges: str) -> httpx.Auth:
    name, _, password = text.partition(":")
    if "digest" in challenges.lower():
        return httpx.DigestAuth(name, password)
    return httpx.BasicAuth(name, password)


class _Header(httpx.Auth):
    """The same header with every request."""

    def __init__(self, value: str) -> None:
        self._value = value

    def auth_flow(self, request: httpx.Request) -> Generator[httpx.Request, httpx.Response, None]:
        """See `httpx.Auth`."""
        request.headers["Authorization"] = self._value
        yield request
