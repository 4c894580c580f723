"""Logins with a name and a secret at a follower, for clients that are registered at its leader.

The follower asks the leader to check each new secret, and caches the result. The request has the client's address, so
wrong secrets count against that address and not against the follower's. From its first check on, the follower also
long-polls the leader, which answers as soon as a client, a secret or the permissions change. The follower then
empties its cache. While the leader is unreachable, a cached result lasts as long as a token would.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Callable
from typing import Any

import httpx

from triplewire.broker.config import Config
from triplewire.broker.errors import (
    ClientError,
    MalformedRequest,
    MethodNotAllowed,
    Overloaded,
    ShuttingDown,
    TooManyRequests,
    Unauthorized,
    format_reason,
)
from triplewire.broker.outbound.retry_after import parse_retry_after
from triplewire.broker.rights import hash_token
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.security.claims import parse_scopes
from triplewire.broker.security.passwords import Credentials, PasswordAuthority, PasswordLogin
from triplewire.broker.security.secrets import FailedAttemptLimiter, RefusedLogins
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import JSON_CONTENT_TYPE, HttpResponse

from .leader import create_leader_auth, create_leader_client

log = logging.getLogger("triplewire.broker.security")

SUBPATH = "/passwords"
METHODS = ("GET", "POST", "OPTIONS")
_MAX_WAIT_S = 20.0  # below the usual timeouts of proxies
_LEADER_TIMEOUT_S = 10.0
_MAX_RETRY_DELAY_S = 1.0
_MAX_CONCURRENT_CHECKS = 4
_MAX_WAITING_CHECKS = 1000


class PasswordCheckGate:
    """The leader's HTTP handler. POST checks a secret, and GET waits until the `version` of all checks changes."""

    def __init__(self, passwords: PasswordAuthority) -> None:
        self._passwords = passwords

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Serve a follower's request.

        Raises:
            MalformedRequest: The body is not what a follower sends.
            Overloaded: The client's address has failed too often, or this broker is shutting down.
        """
        if request.method == "GET":
            await self._passwords.wait_for_change(request.url_parameters().get_single("version") or "", _MAX_WAIT_S)
            document: dict[str, Any] = {"version": self._passwords.version}
        elif request.method == "POST":
            login = await self._passwords.checker.check_password(*_parse_check(await request.read_text()))
            document = {}
            if login is not None and login.issuer == self._passwords.issuer:  # not one of a follower's own clients
                document = {"client_id": login.client_id, "scope": " ".join(scope.value for scope in login.scopes)}
        else:
            raise MethodNotAllowed(f"{request.method} is not allowed for this path", allowed_methods=METHODS)
        await response.send(200, JSON_CONTENT_TYPE, json.dumps(document).encode(), [("Cache-Control", "no-store")])


def _parse_check(body: str) -> tuple[Credentials, str]:
    try:
        document = json.loads(body)
        credentials = [(name, secret) for name, secret in document["credentials"][:2]]
        address = document["address"]
        "".join([address, *credentials[0], *credentials[-1]]).encode()  # raises unless all are valid strings
    except (ValueError, LookupError, TypeError, RecursionError):
        raise MalformedRequest('expected {"credentials": [[NAME, SECRET]], "address": ADDRESS}') from None
    return credentials, address


class LeaderPasswordChecker:
    """The `PasswordChecker` of a follower. Event loop only."""

    def __init__(self, config: Config) -> None:
        self._url = f"{config.follow.url.rstrip('/')}{config.paths.journal}{SUBPATH}"
        self._issuer = config.security.provider
        auth = create_leader_auth(config.follow, config.paths)
        self._http = create_leader_client(config.follow, httpx.Timeout(_LEADER_TIMEOUT_S), auth)
        # Strangers must not use up the follower's quotas at the leader, so the follower limits them too.
        self._failed_attempts = FailedAttemptLimiter(config.security.attempts_per_minute)
        self._refused_logins = RefusedLogins()
        self._leader_version = ""
        self._check_slots = asyncio.Semaphore(_MAX_CONCURRENT_CHECKS)
        self._waiting_check_count = 0
        self._accepted_digests_by_name: dict[str, bytes] = {}
        self._first_check_requested = asyncio.Event()
        self._is_watching = asyncio.Event()

    async def check_password(self, credentials: Credentials, address: str) -> PasswordLogin | None:
        """Ask the leader to check the credentials. Return their client, or None if they are wrong.

        Raises:
            Overloaded: The address has failed too often, or the leader is unreachable.
            Unauthorized: The leader does not check secrets for this follower.
        """
        if self._waiting_check_count >= _MAX_WAITING_CHECKS:
            raise TooManyRequests("too many concurrent logins; try again in a second")
        self._first_check_requested.set()
        self._waiting_check_count += 1
        try:
            async with asyncio.timeout(_LEADER_TIMEOUT_S), self._check_slots:
                await self._is_watching.wait()  # otherwise, a change just after the check could go unnoticed
                return await self._check_within_limit(credentials, address)
        except (httpx.HTTPError, ClientError, TimeoutError, ValueError) as error:
            log.info("cannot ask the leader to check a secret: %s", format_reason(error))
            raise Overloaded("this broker is a follower, and its leader, which checks the secrets, is down") from error
        finally:
            self._waiting_check_count -= 1

    async def _check_within_limit(self, credentials: Credentials, address: str) -> PasswordLogin | None:
        name, secret = credentials[0]
        digest = hash_token(secret)
        # As at the leader, a client whose secret was right is not locked out by other failures from its address.
        was_accepted = self._accepted_digests_by_name.get(name) == digest
        if not was_accepted:
            self._failed_attempts.check_address_not_blocked(address)
        version = self._leader_version  # read it now, because it can change while the leader is being asked
        if self._refused_logins.contains(credentials, version):
            return None
        try:
            login = await self._ask_leader(credentials, address)
        except (TooManyRequests, Unauthorized):
            self._failed_attempts.record_failure(address)
            raise
        if login is not None:
            self._accepted_digests_by_name[name] = digest
            return login
        if self._refused_logins.add(credentials, version):
            self._failed_attempts.record_failure(address)
        if was_accepted:
            self._accepted_digests_by_name.pop(name, None)
        return None

    async def _ask_leader(self, credentials: Credentials, address: str) -> PasswordLogin | None:
        if self._http.is_closed:
            raise ShuttingDown("the broker is shutting down")
        response = await self._http.post(self._url, json={"credentials": credentials, "address": address})
        if response.status_code == TooManyRequests.status:
            error = TooManyRequests(str(response.json().get("error_description")))
            error.retry_after_s = round(parse_retry_after(response.headers, 1.0))
            raise error
        if response.is_client_error:
            raise Unauthorized(
                f"this follower's leader checks no secrets for it (status {response.status_code}): use a token",
                code="invalid_request",
            )
        document = response.raise_for_status().json()
        if "client_id" not in document:
            return None
        return PasswordLogin(self._issuer, document["client_id"], parse_scopes(document["scope"]))

    async def watch_changes(self, on_change: Callable[[], None]) -> None:
        """Call `on_change` whenever earlier checks may be outdated, until the task is canceled."""
        await self._first_check_requested.wait()
        backoff = Backoff(max_s=_MAX_RETRY_DELAY_S)
        while True:
            try:
                response = await self._http.get(
                    self._url, params={"version": self._leader_version}, timeout=_MAX_WAIT_S + _LEADER_TIMEOUT_S
                )
                if response.is_client_error:  # the leader is up, and would not report a revocation
                    on_change()
                new_version = str(response.raise_for_status().json()["version"])
            except (httpx.HTTPError, ClientError, ValueError, KeyError, TypeError) as error:
                log.debug("cannot ask the leader for changes of its clients: %s", format_reason(error))
                self._is_watching.set()
                await asyncio.sleep(backoff.next_delay_s())
                continue
            if new_version != self._leader_version and self._is_watching.is_set():
                on_change()
            self._leader_version = new_version
            self._is_watching.set()
            backoff.reset()

    async def close(self) -> None:
        """Close the connections to the leader."""
        await self._http.aclose()
