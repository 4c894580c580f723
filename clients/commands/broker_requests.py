"""The HTTP requests of commands, and what becomes of a write whose response is lost.

An update or a document carries an idempotency key. If its response is lost while the broker can still be reached, the
command sends it again, provided that the server recognizes keys (`clients/protocol/retried_updates.py`). In every other
case with an unknown outcome, the error gets a note that the write may have been applied, which `clients/cli.py` prints.
"""

from __future__ import annotations

import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

import httpx

from triplewire.broker.errors import BrokerRefused, ClientError, format_reason
from triplewire.clients.protocol.authorization import Authorization, obtain_token
from triplewire.clients.protocol.closing import Closing
from triplewire.clients.protocol.failures import FOREIGN_ERROR_CODE, classify_failure
from triplewire.clients.protocol.flows import (
    ConnectFailed,
    HttpFlow,
    HttpReply,
    HttpRequestAction,
    Method,
    ResponseTimedOut,
    SleepAction,
    SparqlRequestFlows,
    create_retry_backoff,
    parse_error_response,
)
from triplewire.clients.protocol.http_drivers import HttpDriver
from triplewire.clients.settings import ClientSettings

from .waiting import WaitingTransport

MAY_BE_APPLIED_NOTE = "the write may have been applied, or may still be: check before you repeat it"


class CommandFlows(SparqlRequestFlows):
    """A factory of flows that deal with lost responses as this module describes, at the broker of `update_url`."""

    def __init__(self, update_url: str, settings: ClientSettings, authorization: Authorization | None) -> None:
        super().__init__(settings, authorization)
        self._update_url = update_url
        self._probe_flows = SparqlRequestFlows(settings, authorization)

    def request(self, call: HttpRequestAction, accept: str) -> HttpFlow[HttpReply]:
        """Send a request like the base class, but raise `BrokerRefused` if a response leaves a write in doubt."""
        if call.is_safe_to_retry:
            return (yield from super().request(call, accept))
        yield from obtain_token(self._token_source)  # a failure here leaves no doubt
        with noting_doubt():
            reply = yield from super().request(call, accept)
            if reply.status >= 500 and _leaves_doubt(error := parse_error_response(reply)):
                raise error
        return reply

    def write(self, call: HttpRequestAction) -> HttpFlow[HttpReply]:
        """Send an update or a document so that it is applied at most once, and return the successful response."""
        call = replace(call, headers={"idempotency-key": uuid.uuid4().hex, **call.headers})
        try:
            return (yield from super().write(call))
        except ClientError as error:
            if not may_be_applied(error) or not _is_worth_asking_again(error):
                raise
            first_error = error
        with noting_doubt():
            return (yield from self._repeat_write(call, first_error))

    def _repeat_write(self, call: HttpRequestAction, first_error: ClientError) -> HttpFlow[HttpReply]:
        backoff = create_retry_backoff(self._settings)
        for _ in range(self._settings.retries):
            yield SleepAction(backoff.next_delay_s())
            recognizes_keys = False
            try:
                recognizes_keys = yield from self._probe_flows.probe_keys(self._update_url, Method.POST)
                if not recognizes_keys:
                    break
                return (yield from super().write(call))
            except ClientError as error:
                if recognizes_keys and _proves_key_unused(error):
                    raise
                if not _is_worth_asking_again(error):
                    break
        raise first_error


class BrokerRequests(Closing):
    """A sender of a command's HTTP requests. `timeout_s` is the value of `--timeout`."""

    def __init__(
        self, update_url: str, settings: ClientSettings, authorization: Authorization | None, timeout_s: float | None
    ) -> None:
        self.flows = CommandFlows(update_url, settings, authorization)
        self.driver = HttpDriver(settings, transport=WaitingTransport(settings, timeout_s))

    def send(self, call: HttpRequestAction) -> HttpReply:
        """Send a request for JSON, and return the response, which may be an error.

        Raises:
            ConnectionLost: The broker cannot be reached, or has not responded.
            BrokerRefused: No token is available, or the request is a write whose outcome is unknown.
        """
        try:
            return self.driver.run_flow(self.flows.request(call, "application/json"))
        except httpx.InvalidURL as error:
            raise ConnectFailed(f"can't reach {call.url}: {format_reason(error)}") from error

    def close(self) -> None:
        """Close the connections."""
        self.driver.close()


@contextmanager
def noting_doubt() -> Iterator[None]:
    """Add a note to an exception that ends a write, unless the write has certainly not been applied."""
    try:
        yield
    except (ClientError, KeyboardInterrupt) as error:
        if not may_be_applied(error) and (isinstance(error, KeyboardInterrupt) or _leaves_doubt(error)):
            error.add_note(MAY_BE_APPLIED_NOTE)
        raise


def may_be_applied(error: BaseException) -> bool:
    """Return whether an exception has ended a write whose outcome is unknown."""
    return MAY_BE_APPLIED_NOTE in getattr(error, "__notes__", ())


def _leaves_doubt(error: ClientError) -> bool:
    return classify_failure(error).is_outcome_unknown and not isinstance(error, ConnectFailed)


def _is_worth_asking_again(error: ClientError) -> bool:
    """Return whether a response is lost for another reason than a dead broker or the user's time limit."""
    return _leaves_doubt(error) and not isinstance(error, ResponseTimedOut)


def _proves_key_unused(error: ClientError) -> bool:
    """Return whether the broker has refused a repeated write, which proves that the first attempt was not applied.

    If the broker had applied the first attempt, it would have recognized the key and confirmed the write.
    """
    if not isinstance(error, BrokerRefused) or error.code == FOREIGN_ERROR_CODE:
        return False
    return error.status not in {401, 403} and not classify_failure(error).is_temporary
