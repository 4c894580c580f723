"""Forwarding of updates from a follower to its leader. The response waits until the change is replicated back."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace

import httpx

from triplewire.broker.config import FollowConfig, PathsConfig
from triplewire.broker.engine.bundles import MAX_BUNDLE_S, BundleOutcome
from triplewire.broker.errors import (
    BrokerError,
    ClientError,
    DeadlineExceeded,
    EndpointError,
    NotFound,
    ProtocolMismatch,
    RequestTooLarge,
    UnsupportedOperation,
    UpdateOutcomeUnknown,
)
from triplewire.broker.model import CoreRequest, GraphStoreWrite, HistoryEditRequest, QuadDelta, Update, UpdateResult
from triplewire.broker.model.shared_state import StateChanges
from triplewire.broker.telemetry.tracing import CURRENT_TRACE, build_traceparent_headers
from triplewire.broker.values.redaction import redact_url_credentials
from triplewire.broker.wire.peers import PROTOCOL, PROTOCOL_HEADER, PROTOCOL_HEADERS, UPGRADE_ADVICE

from .applied_records import AppliedRecordTracker
from .leader import create_leader_client
from .peer_gate import LAST_SEQUENCE_HEADER
from .write_format import (
    WRITE_SUBPATH,
    ForwardedWrite,
    decode_bundle_outcome,
    decode_error,
    decode_result,
    encode_bundle,
    encode_write,
)

STATE_SUBPATH = "/state"
_TIMEOUT_PER_PORTION_S = 0.02


class UpdateForwarder:
    """Replacement for the scheduler that sends writes to the leader, and raises the leader's errors locally."""

    def __init__(
        self,
        config: FollowConfig,
        paths: PathsConfig,
        auth: httpx.Auth | None,
        applied_records: AppliedRecordTracker,
    ) -> None:
        self._config = config
        self._applied_records = applied_records
        self._journal_path = paths.journal
        self.set_leader(config.url)
        self._http = create_leader_client(config, httpx.Timeout(config.timeout_s), auth)

    def set_leader(self, url: str) -> None:
        """Set the URL of the broker to which writes are forwarded."""
        self._leader_url = redact_url_credentials(url)  # for messages
        self._journal_url = url.rstrip("/") + self._journal_path

    async def submit(self, request: CoreRequest, *, bulk: bool = False) -> UpdateResult | None:
        """Send a write to the leader, and wait until its change and those of its triggers have reached this broker.

        Raises:
            UnsupportedOperation: `follow.updates` forbids forwarding.
            BrokerError: The leader rejected the write or is unreachable, or the change was not replicated in time.
        """
        self.check_may_forward()
        assert isinstance(request, Update | GraphStoreWrite | HistoryEditRequest)
        return await self._forward_write(request, bulk=bulk or isinstance(request, HistoryEditRequest))

    async def submit_bundle(self, updates: Sequence[Update], *, bulk: bool = False) -> BundleOutcome:
        """Send a bundle to the leader in one request, and wait like `submit`, whose errors are part of the outcome."""
        try:
            self.check_may_forward()
            timeout_s = self._config.timeout_s + MAX_BUNDLE_S
            response = await self._post(WRITE_SUBPATH, encode_bundle(updates), timeout_s, bulk=bulk)
        except BrokerError as error:
            if error.code == RequestTooLarge.code and len(updates) > 1:
                # Half of the bundle may fit the leader's `limits.body_bytes`. The client sends the rest again.
                return await self.submit_bundle(updates[: len(updates) // 2], bulk=bulk)
            return BundleOutcome([], error, len(updates) if leaves_outcome_unknown(error) else 0)
        outcome = decode_bundle_outcome(response.content)
        try:
            results = [await self._wait_for_local_result(result) for result in outcome.results]
            if results:
                await self._wait_for_last_record(response)
        except DeadlineExceeded as error:
            return BundleOutcome([], error, len(outcome.results) + outcome.unconfirmed_count)
        return replace(outcome, results=results)

    async def catch_up(self) -> None:
        """Wait until the leader's changes so far have reached this broker. The errors are those of `submit`."""
        await self._forward_write(Update("INSERT DATA {}"), bulk=False)

    async def _forward_write(self, write: ForwardedWrite, *, bulk: bool) -> UpdateResult | None:
        elements = write.elements if isinstance(write, Update) else None
        portion_count = 0 if elements is None else len(elements.times)  # at most
        timeout_s = self._config.timeout_s + _TIMEOUT_PER_PORTION_S * portion_count
        response = await self._post(WRITE_SUBPATH, encode_write(write), timeout_s, bulk=bulk)
        result = decode_result(response.content)
        local_result: UpdateResult | None
        if isinstance(write, HistoryEditRequest):
            assert result.journal_sequence_number is not None, "every edit has a record"
            local_result = await self._wait_until_record_replicated(result.journal_sequence_number)
        elif elements is not None:  # they can have several records, and their outcomes take the place of a delta
            local_result = replace(result, journal_sequence_number=None)
        else:
            local_result = await self._wait_for_local_result(result)
        await self._wait_for_last_record(response)
        return local_result

    async def _wait_for_local_result(self, result: UpdateResult) -> UpdateResult:
        """Wait for the record of a leader's result, and return that result with this broker's delta."""
        sequence = result.journal_sequence_number
        local_result = None if sequence is None else await self._wait_until_record_replicated(sequence)
        result = replace(result, journal_sequence_number=None)  # this broker has no journal in which to find it
        if result.was_already_applied or sequence is None:  # only a write that changes nothing has no record
            return replace(result, delta=QuadDelta(frozenset(), frozenset()))
        if local_result is None:
            return result
        return replace(result, notification_count=local_result.notification_count, delta=local_result.delta)

    async def ask(self, subpath: str, content: bytes = b"", *, is_long: bool = False) -> bytes:
        """Post to a path below the leader's journal, and return the body of the response.

        With `is_long`, wait for as long as the leader needs to read its journal.

        Raises:
            BrokerError: The leader refused the request, or is unreachable.
        """
        response = await self._post_question(subpath, content, is_long=is_long)
        return response.content

    async def ask_to_write(self, subpath: str, content: bytes, *, is_long: bool = False) -> bytes:
        """Post like `ask`, and wait until the resulting changes have reached this broker."""
        response = await self._post_question(subpath, content, is_long=is_long)
        await self._wait_for_last_record(response)
        return response.content

    async def _post_question(self, subpath: str, content: bytes, *, is_long: bool) -> httpx.Response:
        return await self._post(subpath, content, None if is_long else self._config.timeout_s)

    def check_may_forward(self) -> None:
        """Raise `UnsupportedOperation` if `follow.updates` forbids forwarding."""
        if self._config.updates == "refuse":
            raise UnsupportedOperation(f"this broker follows {self._leader_url}: send updates there (follow.updates)")

    async def compare_and_set(self, namespace: str, expected: StateChanges, changes: StateChanges) -> tuple[bool, int]:
        """Ask the writer of a Kafka journal to change the shared state. Return whether it did, and its next offset."""
        document = json.loads(await self.ask(STATE_SUBPATH, json.dumps([namespace, expected, changes]).encode()))
        return document["set"], document["offset"]

    async def _post(
        self, subpath: str, content: bytes, read_timeout_s: float | None, *, bulk: bool = False
    ) -> httpx.Response:
        headers = PROTOCOL_HEADERS | build_traceparent_headers()
        if bulk:
            headers["Priority"] = "u=6"
        timeout = httpx.Timeout(self._config.timeout_s, read=read_timeout_s)
        try:
            response = await self._http.post(
                self._journal_url + subpath, content=content, headers=headers, timeout=timeout
            )
        except (httpx.HTTPError, AttributeError) as error:  # anyio raises AttributeError on an early close
            raise EndpointError(f"the leader can't be reached: {error!r:.200}") from error
        except ClientError as error:
            raise EndpointError(f"cannot get a token for the leader: {error}") from error
        if (trace := CURRENT_TRACE.get()) is not None:
            trace.end_span("leader", status=response.status_code)
        # Only a successful response has the header. A proxy may send a page of its own with status 200.
        if response.headers.get(PROTOCOL_HEADER) != PROTOCOL:
            raise _error_from_response(response)
        return response

    async def _wait_for_last_record(self, response: httpx.Response) -> None:
        await self._wait_until_record_replicated(int(response.headers[LAST_SEQUENCE_HEADER]))

    async def _wait_until_record_replicated(self, sequence: int) -> UpdateResult | None:
        try:
            return await self._applied_records.wait_until_applied(sequence, self._config.timeout_s)
        except TimeoutError:
            raise DeadlineExceeded(
                f"the leader applied the update, but its record {sequence} was not replicated within "
                f"{self._config.timeout_s} s"
            ) from None

    async def close(self) -> None:
        """Close the HTTP connections to the leader."""
        await self._http.aclose()


def _error_from_response(response: httpx.Response) -> BrokerError:
    try:
        error = decode_error(response.status_code, json.loads(response.content))
    except (ValueError, KeyError, TypeError):
        return EndpointError(f"the leader answered {response.status_code} {response.text[:200]}")
    if error.code == NotFound.code and response.request.url.path.endswith(WRITE_SUBPATH):
        return ProtocolMismatch(f"the leader takes no writes in the format of protocol {PROTOCOL}: {UPGRADE_ADVICE}")
    return error


def leaves_outcome_unknown(error: BrokerError) -> bool:
    """Return whether the request that failed with `error` may nevertheless have been applied."""
    return error.code == UpdateOutcomeUnknown.code or (
        isinstance(error, EndpointError) and not has_not_connected(error)
    )


def has_not_connected(error: BrokerError) -> bool:
    """Return whether a request has failed because there was no connection to the leader."""
    return isinstance(error.__cause__, httpx.ConnectError | httpx.ConnectTimeout)
