"""The check that a replica can reach the writer, so that `/health` tells before an update fails.

The election names the writer by the URL that the writer itself has announced. That URL may be wrong for another
machine. The default, the listening address, can even lead a replica to itself.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable

import httpx

from triplewire.broker.errors import BrokerError, NotTheJournalWriter
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.values.redaction import redact_url_credentials
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse

from .election import WriterElection
from .forwarder import UpdateForwarder
from .peer_gate import require_forwarder

SUBPATH = "/writer"
_INTERVAL_S = 1.0
_MAX_INTERVAL_S = 5.0
_TIMEOUT_S = 5.0
_TOLERANCE_S = 2.0  # the brokers learn the result of an election at slightly different times


class WriterProbeGate:
    """The handler that tells another broker whether it has reached the elected writer, and may forward updates."""

    def __init__(self, election: WriterElection) -> None:
        self._election = election

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond without a body, or raise `NotTheJournalWriter`."""
        require_forwarder(request)
        if not self._election.is_elected:
            raise NotTheJournalWriter("this broker is not the writer at the moment")
        await response.send(200, None)


class WriterProbe:
    """A replica's periodic request to the writer. `is_connected` says whether the election's result is up to date."""

    def __init__(self, election: WriterElection, forwarder: UpdateForwarder, is_connected: Callable[[], bool]) -> None:
        self._election = election
        self._forwarder = forwarder
        self._is_connected = is_connected
        self._url = ""
        self._error = ""
        self._failing_since = 0.0

    def describe_failure(self) -> str:
        """Say why the last request has not reached the present writer, or return an empty string."""
        return self._error if self._url == self._find_writer_url() else ""

    def describe_problem(self) -> str:
        """Return `describe_failure`, unless the failure is so recent that an election may explain it."""
        return self.describe_failure() if time.monotonic() - self._failing_since > _TOLERANCE_S else ""

    async def run(self) -> None:
        """Ask each elected writer at once, and then periodically, until canceled."""
        backoff = Backoff(_INTERVAL_S, _MAX_INTERVAL_S)
        while True:
            writer_changed = self._election.writer_changed_event
            url = self._find_writer_url()
            self._record_result(url, await self._ask(url) if url else "")
            if not self._error:
                backoff.reset()
            try:
                async with asyncio.timeout(backoff.next_delay_s()):
                    await writer_changed.wait()
            except TimeoutError:
                continue

    def _find_writer_url(self) -> str:
        """Return the URL of the writer, or an empty string if that is this broker or is unknown."""
        election = self._election
        return election.writer_url if self._is_connected() and not election.is_elected else ""

    async def _ask(self, url: str) -> str:
        """Return why the request has failed, or an empty string."""
        self._forwarder.set_leader(url)
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                await self._forwarder.ask(SUBPATH)
        except (TimeoutError, httpx.InvalidURL) as error:
            return _describe_wrong_url(url, str(error) or f"no response within {_TIMEOUT_S:g} s")
        except BrokerError as error:
            if error.status in {httpx.codes.UNAUTHORIZED, httpx.codes.FORBIDDEN}:
                return f"the writer at {redact_url_credentials(url)} takes no updates from here: {error.description}"
            if error.code == NotTheJournalWriter.code:
                return _describe_wrong_url(url, "that URL leads to another broker, or to this one")
            return _describe_wrong_url(url, error.description)
        return ""

    def _record_result(self, url: str, error: str) -> None:
        if error and (url != self._url or not self._error):
            self._failing_since = time.monotonic()
        self._url = url
        self._error = error


def _describe_wrong_url(url: str, reason: str) -> str:
    advice = "if that broker is running, set its journal.url to the URL at which the other brokers reach it"
    if url.startswith("https:"):
        advice += ", and check follow.ca here"
    return f"cannot reach the writer at {redact_url_credentials(url)} ({reason}); {advice}"
