"""The HTTP connection to a remote endpoint, which authenticates the broker and classifies the endpoint's errors."""

from __future__ import annotations

import logging
import math
import re
import time
from collections.abc import Generator
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

import httpx

from triplewire.broker.config import StoreConfig
from triplewire.broker.errors import (
    BrokerError,
    Conflict,
    EndpointError,
    EndpointRefusedUpdate,
    EndpointTimedOut,
    EndpointUnavailable,
    MalformedRequest,
    RequestError,
    RequestTooLarge,
    StoreError,
    ValidationFailed,
)
from triplewire.broker.outbound.http import create_http_client
from triplewire.broker.outbound.retry_after import parse_retry_after
from triplewire.broker.runtime.text_files import read_secret
from triplewire.broker.values.redaction import describe_unreadable_secret, redact_url

log = logging.getLogger("triplewire.broker.endpoint")

_AVAILABILITY_PROBE_INTERVAL_S = 1.0  # between probes of an unavailable endpoint
# If the endpoint asks for a retry, the request is retried within this time.
_MAX_RETRY_WINDOW_S = 5.0
# Virtuoso never answers a query that is posted as application/sparql-query.
_HTTP_METHOD_PROBE_TIMEOUT_S = 5.0
_MAX_REFUSAL_DURATION_S = 1.0
_TEMPORARY_ERROR_STATUS_CODES = frozenset({429, 500, 502, 503, 504})
# Errors of Amazon Neptune and Virtuoso after which nothing was applied, and an immediate retry can succeed.
_TRANSACTION_CONFLICT_REGEX = re.compile(r"ConcurrentModificationException|Virtuoso 40001")
# An update with one of these statuses cannot succeed as it is. RDF4J answers a violated shape with 409.
_UPDATE_REFUSALS_BY_STATUS = {409: Conflict, 413: RequestTooLarge, 422: ValidationFailed}
# These statuses say nothing about the request that got them.
_STATUS_CODES_OF_ENDPOINT_TROUBLE = frozenset({401, 407, 408, 429, 502, 503, 504})
_EMPTY_UPDATE = "INSERT DATA {}"
_MAX_ROWS_HEADER = "x-sparql-maxrows"
_BEARER_PREFIX = "bearer "


class EndpointConnection:
    """A thread-safe HTTP client for the query and update URLs of one SPARQL endpoint."""

    def __init__(self, config: StoreConfig) -> None:
        """Create the client. Raise `StoreError` if a URL is invalid, or the credentials can't be read."""
        self._config = config
        self._credentials = (
            _FileCredentials(config.endpoint_credentials) if config.endpoint_credentials else httpx.Auth()
        )
        self._query_url, self._query_auth = self._parse_endpoint_url(config.query_endpoint)
        self._update_url, self._update_auth = self._parse_endpoint_url(config.update_endpoint)
        pool = httpx.Limits(
            max_connections=config.endpoint_connections, max_keepalive_connections=config.endpoint_connections
        )
        self._http = create_http_client(timeout=config.endpoint_timeout_s, limits=pool)
        self.query_method = config.query_method
        self._is_http_method_known_to_work = config.query_method != "POST"
        self.last_error = ""  # why the last request got no response
        self.next_availability_probe_at = 0.0  # when to check whether the endpoint is available
        # An error of a single request, such as its timeout, is no outage. A refused connection or a failed probe is.
        self.is_down = False
        self.recovery_count = 0  # the number of outages that have ended
        self.server_name = ""  # from the Server header

    def send_query(
        self,
        text: str,
        dataset_parameters: list[tuple[str, str]],
        accept: str,
        timeout_s: float | None = None,
    ) -> httpx.Response:
        """Send a query, and return the response with its body unread. The caller must close the response.

        With `timeout_s`, the query is not retried, and each network step may take at most that long.

        Raises:
            RequestError: The endpoint rejects the query as malformed.
            EndpointUnavailable: The endpoint can't respond at the moment.
            EndpointError: The endpoint rejects the query for another reason, or returns only partial results.
        """
        request = self._build_request(self._query_url, self.query_method, ("query", text), dataset_parameters, accept)
        if timeout_s is not None:
            request.extensions["timeout"] = httpx.Timeout(timeout_s).as_dict()
        return self._send_with_retries(request, self._query_auth, once=timeout_s is not None)

    def detect_query_http_method(self, text: str, accept: str) -> None:
        """Probe the endpoint, and switch to form-encoded queries if it responds to those but not to a direct POST."""
        if self._is_http_method_known_to_work:
            return
        try:
            self.send_query(text, [], accept, _HTTP_METHOD_PROBE_TIMEOUT_S).close()
        except EndpointUnavailable:
            self.query_method = "URL_ENCODED_POST"
            try:
                self.send_query(text, [], accept, _HTTP_METHOD_PROBE_TIMEOUT_S).close()
            except EndpointError:
                self.query_method = "POST"
                return
            log.warning("the endpoint answers only form-encoded queries: set store.query_method to URL_ENCODED_POST")
        self._is_http_method_known_to_work = True

    def send_update(self, text: str, dataset_parameters: list[tuple[str, str]]) -> None:
        """Send an update and wait for its response.

        Raises:
            RequestError: The endpoint says that the update is at fault.
            EndpointRefusedUpdate: The endpoint fails the update without saying so, but accepts an empty one.
            EndpointError: The endpoint takes no updates at the moment, or may not have got this one.
        """
        try:
            self._post_update(text, dataset_parameters)
        except EndpointError as error:
            status = error.endpoint_status
            if status is None or status in _STATUS_CODES_OF_ENDPOINT_TROUBLE or _asks_for_retry(error):
                raise
            if status in _UPDATE_REFUSALS_BY_STATUS:
                raise _UPDATE_REFUSALS_BY_STATUS[status](error.description) from error
            # Oxigraph answers 500 if a graph does not exist, and other stores 403 if it may not be written.
            if self._accepts_empty_update(dataset_parameters):
                raise EndpointRefusedUpdate(error.description) from error
            raise

    def _accepts_empty_update(self, dataset_parameters: list[tuple[str, str]]) -> bool:
        try:
            self._post_update(_EMPTY_UPDATE, dataset_parameters)
        except RequestError:  # the endpoint works, but its parser wants some data
            return True
        except EndpointError:
            return False
        return True

    def _post_update(self, text: str, dataset_parameters: list[tuple[str, str]]) -> None:
        method = self._config.update_method
        operation = ("update", text)
        request = self._build_request(
            self._update_url, method, operation, dataset_parameters, "application/json, */*;q=0.5"
        )
        response = self._send_with_retries(request, self._update_auth, once=False)
        # Only a connection whose response was read is used again. The status has already confirmed the update.
        with closing(response), suppress(httpx.HTTPError):
            response.read()

    def record_outage(self, error: BrokerError) -> None:
        """Consider the endpoint down until a request succeeds."""
        if not self.is_down:
            log.warning("the remote store is unavailable: %s", error.description)
        self.is_down = True
        self._record_failure(error)

    def close(self) -> None:
        """Close all HTTP connections."""
        self._http.close()

    def _parse_endpoint_url(self, text: str) -> tuple[httpx.URL, httpx.Auth]:
        """Split an endpoint's URL into its authentication and a URL without credentials, which is safe to log.

        Parsing a URL is slow, so it is done only once.
        """
        try:
            url = httpx.URL(text)
        except (httpx.InvalidURL, TypeError):
            redacted = redact_url(str(text))  # httpx's message can quote a part of the password
            raise StoreError(f"{redacted!r:.200} is not a valid endpoint URL") from None
        if not url.userinfo:
            return url, self._credentials
        return url.copy_with(userinfo=b""), httpx.BasicAuth(url.username, url.password)

    def _build_request(
        self,
        url: httpx.URL,
        method: str,
        operation: tuple[str, str],
        dataset_parameters: list[tuple[str, str]],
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
            return self._http.build_request(
                "POST", _add_query_parameters(url, dataset_parameters), content=content, headers=headers
            )
        pairs = [operation, *dataset_parameters]
        if method == "GET":
            return self._http.build_request("GET", _add_query_parameters(url, pairs), headers=headers)
        form: dict[str, Any] = {}
        for key, value in pairs:
            form.setdefault(key, []).append(value)
        return self._http.build_request("POST", url, data=form, headers=headers)

    def _send_with_retries(self, request: httpx.Request, auth: httpx.Auth, *, once: bool) -> httpx.Response:
        deadline = time.monotonic() + _MAX_RETRY_WINDOW_S
        while True:
            try:
                return self._send_once(request, auth, once=once)
            except EndpointUnavailable as error:
                if once or error.retry_after_s is None or time.monotonic() + error.retry_after_s > deadline:
                    raise
                time.sleep(error.retry_after_s)

    def _send_once(self, request: httpx.Request, auth: httpx.Auth, *, once: bool) -> httpx.Response:
        try:
            response = self._http.send(request, auth=auth, stream=True)
            self.server_name = response.headers.get("server", self.server_name)
            if response.is_success and self.is_down:
                self.is_down = False
                self.recovery_count += 1
                log.info("the remote store is available again")
            if not (response.is_server_error or self.is_down):
                self.last_error = ""
                self.next_availability_probe_at = math.inf
            if response.is_success:
                return _reject_partial_results(response)
            body = response.read().decode("utf-8", "replace").strip()
        except httpx.HTTPError as error:
            error_class = EndpointTimedOut if isinstance(error, httpx.ReadTimeout) else EndpointUnavailable
            unreachable = error_class(f"the SPARQL endpoint can't be reached: {error!r}")
            if isinstance(error, httpx.ConnectError):
                self.record_outage(unreachable)
            elif not once:  # a request with a short timeout proves nothing about the endpoint's health
                self._record_failure(unreachable)
            raise unreachable from error
        if response.status_code == httpx.codes.BAD_REQUEST:
            raise RequestError(f"Parsing failed: {body:.500}", code="parsing failed")
        failure = f"the SPARQL endpoint answered {response.status_code}: {body:.500}"
        if response.status_code not in _TEMPORARY_ERROR_STATUS_CODES:
            raise EndpointError(failure, endpoint_status=response.status_code)
        # Stores also answer a query that times out with another status than 504, but not at once.
        is_late = response.status_code != 502 and response.elapsed.total_seconds() >= _MAX_REFUSAL_DURATION_S
        error_class = EndpointTimedOut if is_late or response.status_code == 504 else EndpointUnavailable
        temporary_error = error_class(
            failure,
            is_reachable=True,
            retry_after_s=_parse_retry_delay(response, body),
            endpoint_status=response.status_code,
        )
        if response.is_server_error:
            self._record_failure(temporary_error)
        raise temporary_error

    def _record_failure(self, error: BrokerError) -> None:
        self.last_error = error.description
        self.next_availability_probe_at = time.monotonic() + _AVAILABILITY_PROBE_INTERVAL_S


def _asks_for_retry(error: EndpointError) -> bool:
    return isinstance(error, EndpointUnavailable) and error.retry_after_s is not None


def _reject_partial_results(response: httpx.Response) -> httpx.Response:
    """Raise `EndpointError` if the status or a header shows that Virtuoso truncated the results.

    Otherwise return the response.
    """
    max_rows = response.headers.get(_MAX_ROWS_HEADER)
    if max_rows is None and response.status_code != httpx.codes.PARTIAL_CONTENT:
        return response
    response.close()
    reason = "206, its time ran out" if max_rows is None else f"it gives {max_rows} rows at most: see ResultSetMaxRows"
    raise EndpointError(f"the SPARQL endpoint returned incomplete results ({reason})")


def _parse_retry_delay(response: httpx.Response, body: str) -> float | None:
    """Return the seconds to wait before a retry, or None if the endpoint does not ask for one.

    The default is one second.
    """
    if "retry-after" in response.headers:
        return parse_retry_after(response.headers, 1.0)
    if _TRANSACTION_CONFLICT_REGEX.search(body) is not None:
        return 0.1
    return 1.0 if response.status_code == httpx.codes.TOO_MANY_REQUESTS else None


def _add_query_parameters(url: httpx.URL, parameters: list[tuple[str, str]]) -> httpx.URL:
    """Return the URL with more query parameters, keeping those that it has."""
    return url.copy_merge_params(tuple(parameters)) if parameters else url


class _FileCredentials(httpx.Auth):
    """An httpx authentication that reads credentials from a file, and uses the scheme that the endpoint asks for.

    The file holds `name:password` for Basic or Digest (RFC 7617, RFC 7616), or `Bearer` and a token (RFC
    6750). A password is sent only after the endpoint has asked for one. The file is read again whenever the
    endpoint rejects the credentials.
    """

    def __init__(self, path: str) -> None:
        """Read the credentials. Raise `StoreError` if the file is unreadable or malformed."""
        self._path = Path(path)
        self._credentials = self._read_credentials()
        self._negotiated_auth: httpx.Auth | None = None

    def auth_flow(self, request: httpx.Request) -> Generator[httpx.Request, httpx.Response, None]:
        """Send the request, and after status 401 retry it with the current credentials and the requested scheme."""
        auth = self._negotiated_auth or _make_bearer_auth(self._credentials)
        response = yield from _run_auth_flow(auth, request)
        if response.status_code != httpx.codes.UNAUTHORIZED:
            return
        credentials = self._read_credentials()
        if auth is not None and credentials == self._credentials:
            return
        self._credentials = credentials
        challenges = response.headers.get("www-authenticate", "")
        self._negotiated_auth = _make_bearer_auth(credentials) or _make_password_auth(credentials, challenges)
        request.headers.pop("authorization", None)
        yield from self._negotiated_auth.auth_flow(request)

    def _read_credentials(self) -> str:
        try:
            credentials = read_secret(self._path).strip()
        except (OSError, UnicodeDecodeError) as error:
            raise StoreError(describe_unreadable_secret("store.endpoint_credentials", str(self._path), error)) from None
        if ":" not in credentials and _make_bearer_auth(credentials) is None:
            raise StoreError(f"{self._path} must have name:password, or Bearer and a token")
        return credentials


def _run_auth_flow(
    auth: httpx.Auth | None, request: httpx.Request
) -> Generator[httpx.Request, httpx.Response, httpx.Response]:
    """Run the flow of an authentication for a request, and return the final response."""
    if auth is None:
        return (yield request)
    flow = auth.auth_flow(request)
    next_request = next(flow)
    while True:
        response = yield next_request
        try:
            next_request = flow.send(response)
        except StopIteration:
            return response


def _make_bearer_auth(credentials: str) -> httpx.Auth | None:
    return (
        _StaticHeaderAuth(f"Bearer {credentials[len(_BEARER_PREFIX) :].strip()}")
        if credentials.lower().startswith(_BEARER_PREFIX)
        else None
    )


def _make_password_auth(credentials: str, challenges: str) -> httpx.Auth:
    name, _, password = credentials.partition(":")
    if "digest" in challenges.lower():
        return httpx.DigestAuth(name, password)
    return httpx.BasicAuth(name, password)


class _StaticHeaderAuth(httpx.Auth):
    """An httpx authentication that sends a fixed Authorization header."""

    def __init__(self, header_value: str) -> None:
        self._header_value = header_value

    def auth_flow(self, request: httpx.Request) -> Generator[httpx.Request, httpx.Response, None]:
        """Add the Authorization header to the request."""
        request.headers["Authorization"] = self._header_value
        yield request
