"""The exceptions of the broker and the clients.

A `BrokerError` has the code, the HTTP status and the description that the client receives.

::

    BrokerError                            code, status, description
      RequestError                         the client's fault: logged without a traceback
        MalformedRequest              400
        SparqlSyntaxError             400  with line and column, if known
        UnsupportedOperation          400  well-formed, but disabled by a setting
          HistoryNotLive                   a subscription or an update reads a history
        QueryTooComplex               400  too deeply nested, too many operators or too many joins
          UnsupportedPattern               a regular expression has a back-reference, or is too large
        Unauthorized                  401  missing or invalid token
        Forbidden                     403  valid token without the needed scope or right
        GraphNotFound                 404
        NotFound                      404
        MethodNotAllowed              405
        NotAcceptable                 406
        Conflict                      409
          IncompleteRange                  a history lacks a part of a query's range
          KeysChanged                      internal: the broker reads the histories again
          IdempotencyKeyOutOfOrder         a numbered idempotency key is lower than the last one
          UpdateRefused                    a pattern in `refuse` of a named update matches; nothing has changed
          RefusalUndecided                 a comparison in such a pattern fails; nothing has changed
        Gone                          410
        PreconditionFailed            412  If-Match or If-None-Match; nothing has changed
        RequestTooLarge               413
          TermTooLong
          NotEnoughMemory                  the process may not use the memory that the request needs
        UnsupportedMediaType          415
        IdempotencyKeyReused          422  the idempotency key belongs to a different request
        ValidationFailed              422  the update would add violations of the shapes; nothing has changed
        SubscribeCancelled            499  the client has cancelled its subscribe request
        UnknownSubscription           500  the status that SEPA uses
      Overloaded                           the client should retry after Retry-After
        TooManyRequests               429
        DeadlineExceeded              504
          UpdateTimedOut                   limits.update_s; nothing has changed
          WaitTimedOut                     scheduler.timeout_s; the request has not run
        ShuttingDown                  503
        NotTheJournalWriter           503  another broker is the writer; nothing has changed
        ProtocolMismatch              503  two brokers have different protocols; nothing has changed
        UpdateOutcomeUnknown          503  the writer changed; the update may have been applied
        JournalTopicDamaged           503  the topics in Kafka have lost messages; nothing has changed
      EngineError                     500  the broker's fault: logged with a traceback
        StoreError                    500  a failure of disk or memory: logged without a traceback
          DirectoryInUse                   another process has locked the data directory
        EndpointError                 502  the remote SPARQL endpoint refused the request
          EndpointUnavailable              a retry may succeed
            EndpointTimedOut               the request itself may take too long
          EndpointRefusedUpdate            it takes other updates
        SubscriptionEvaluationFailed  500
      CannotRunOnCore                      internal: evaluate in the background
        EvaluationTooSlow
        TooManyRowsForCore
        BackgroundPreferred                the core has not tried
        EvaluationPostponed                the query itself is not slow
          EndpointRetryRequired
    CannotRunInline                        internal: may be slow, run on the core thread
    UpdateAlreadyApplied                   internal: the idempotency key has a receipt
    RemoteWritePending                     internal: a remote write continues while the core goes on
    ProtocolError                          malformed bytes; a gate turns this into MalformedRequest
    ConfigError                            an invalid setting
      InvalidSetting                       one whose line in the settings file can be found
      InvalidSettings                      several, which were found together
    ProfileError                           an invalid JSAP file
    JournalDamaged                         a corrupt journal file
    ClientError                            raised by the clients
      ConnectionLost
        UpdateUnconfirmed                  the time limit of an update has passed
      BrokerRefused                        code, status and description as the broker sent them
      BrokerMisbehaved                     the broker's response violates the protocol
      HistoryIncomplete                    the broker lacks a part of the requested period
      OutboxFull                           too many updates wait for an unreachable broker
"""

from __future__ import annotations

import traceback
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from datetime import datetime
from typing import Any

from .values.redaction import redact_url_credentials


class BrokerError(Exception):
    """Base class of the errors that are sent to the client, as SEPA's flat JSON error object."""

    code = "internal_error"
    status = 500

    def __init__(self, description: str, *, code: str | None = None) -> None:
        super().__init__(description)
        self.description = description
        if code is not None:
            self.code = code


class RequestError(BrokerError):
    """An error that the client's request caused."""

    code = "bad_request"
    status = 400


class MalformedRequest(RequestError):
    """The request violates the protocol."""


class SparqlSyntaxError(RequestError):
    """The query or update is not valid SPARQL. `line` and `column` count from 1, and are None if unknown.

    Errors of the broker's own parser also have the `offset` in the text, and the `reason` without the position.
    """

    code = "parsing failed"
    offset: int | None = None
    reason = ""

    def __init__(self, description: str, *, line: int | None = None, column: int | None = None) -> None:
        super().__init__(description)
        self.line = line
        self.column = column


class UnsupportedOperation(RequestError):
    """The request is well-formed, but a setting disables it: SERVICE, LOAD, or a write to a read-only store."""

    code = "unsupported"


class HistoryNotLive(UnsupportedOperation):
    """A subscription, a trigger or an update reads a history with SERVICE, which only a query can do."""

    code = "history_not_live"


class QueryTooComplex(RequestError):
    """The query exceeds one of the `limits` settings that protect the process from crashing or hanging."""

    code = "too_complex"


class UnsupportedPattern(QueryTooComplex):
    """A regular expression in the query is valid, but cannot be matched in linear time and bounded memory."""


class Unauthorized(RequestError):
    """The token is missing, invalid, expired or revoked.

    The code is one of SEPA's. `www_authenticate_challenge` is the value of the WWW-Authenticate header (RFC 6750).
    """

    code = "invalid_grant"
    status = 401

    def __init__(
        self, description: str, *, code: str | None = None, www_authenticate_challenge: str = "Bearer"
    ) -> None:
        super().__init__(description, code=code)
        self.www_authenticate_challenge = www_authenticate_challenge


class Forbidden(RequestError):
    """The client is authenticated, but lacks the scope or the right for this request."""

    code = "forbidden"
    status = 403


class GraphNotFound(RequestError):
    """A Graph Store Protocol request names a graph that does not exist."""

    code = "graph_not_found"
    status = 404


class NotFound(RequestError):
    """No resource exists at the requested path."""

    code = "not_found"
    status = 404


class MethodNotAllowed(RequestError):
    """The path does not support the HTTP method. `allowed_methods` lists the supported methods."""

    code = "method_not_allowed"
    status = 405

    def __init__(self, description: str, *, allowed_methods: tuple[str, ...]) -> None:
        super().__init__(description)
        self.allowed_methods = allowed_methods


class NotAcceptable(RequestError):
    """The results cannot be serialized in any of the media types that the client accepts."""

    code = "not_acceptable"
    status = 406


class Conflict(RequestError):
    """The request conflicts with the current state of the resource."""

    code = "conflict"
    status = 409


class IncompleteRange(Conflict):
    """A query reads a range of which the history lacks a part."""

    code = "history_incomplete"


class KeysChanged(Conflict):
    """An update has made a query need more keys of a history than were read for it. The broker reads them again."""


class IdempotencyKeyOutOfOrder(Conflict):
    """An idempotency key `NAME:NUMBER` has a lower number than a request that was already applied."""

    code = "idempotency_key_out_of_order"


class UpdateRefused(Conflict):
    """A pattern in `refuse` of a named update has a match. The description is the reason that the settings give."""

    code = "refused"


class RefusalUndecided(Conflict):
    """A pattern in `refuse` may have a match, but a comparison fails. The description names the rule, and no value."""

    code = "refusal_undecided"


class IdempotencyKeyReused(RequestError):
    """The client has already used the idempotency key for a different request."""

    code = "idempotency_key_reused"
    status = 422


class ValidationFailed(RequestError):
    """The update would add violations of the shapes. Each of `results` has the RDF terms of one, by their names."""

    code = "validation_failed"
    status = 422

    def __init__(self, description: str, results: Sequence[Mapping[str, Any]] = ()) -> None:
        super().__init__(description)
        self.results = results


class PreconditionFailed(RequestError):
    """The request's If-Match or If-None-Match header does not hold for the current data."""

    code = "precondition_failed"
    status = 412


class RequestTooLarge(RequestError):
    """The request body or WebSocket message exceeds its size limit."""

    code = "too_large"
    status = 413


class TermTooLong(RequestTooLarge):
    """An RDF term is too long for Oxigraph's parsers, which must read it again from the journal or in a compaction."""

    MAX_BYTES = 16 * 1024 * 1024

    def __init__(self) -> None:
        super().__init__(f"cannot store a term of {self.MAX_BYTES} bytes or more")


class NotEnoughMemory(RequestTooLarge):
    """The request needs more memory than the broker may still use."""

    code = "not_enough_memory"


def explain_memory_error(error: MemoryError) -> RequestTooLarge:
    """Return the cause of a `MemoryError`, which Oxigraph's parsers also raise for a term that exceeds their buffer."""
    if "buffer maximal size" in str(error):
        return TermTooLong()
    return NotEnoughMemory("there is not enough memory: divide the data, or let the process use more memory")


class UnsupportedMediaType(RequestError):
    """The path does not accept the media type of the request body."""

    code = "unsupported_media_type"
    status = 415


class Gone(RequestError):
    """The requested data is no longer retained, so the client must start over."""

    code = "gone"
    status = 410


class UnknownSubscription(RequestError):
    """The connection has no subscription with the given ID."""

    code = "sid_not_found"
    status = 500  # As in SEPA. Its Java client would take a 404 for a timeout, and retry.


class SubscribeCancelled(RequestError):
    """The client has cancelled its subscribe request before the initial results were ready."""

    code = "cancelled"
    status = 499  # as nginx logs a request that its client has given up

    def __init__(self, description: str = "the client has cancelled the request") -> None:
        super().__init__(description)


class Overloaded(BrokerError):
    """The request is valid, but the broker cannot handle it now. `retry_after_s` is sent as Retry-After."""

    code = "overloaded"
    status = 503
    retry_after_s = 1


class TooManyRequests(Overloaded):
    """The scheduler's queue is full, or a limit on subscriptions or sockets is reached."""

    code = "too_many_requests"
    status = 429


class DeadlineExceeded(Overloaded):
    """The request waited or ran for longer than its timeout."""

    code = "timeout"
    status = 504


class UpdateTimedOut(DeadlineExceeded):
    """An update's own work took longer than `limits.update_s`, so the update has changed nothing."""

    @classmethod
    def matches(cls, code: str, description: str) -> bool:
        """Return whether an error response is this error. All timeouts have the same code, but each names its limit."""
        return code == cls.code and "limits.update_s" in description


class WaitTimedOut(DeadlineExceeded):
    """The request waited for its turn for longer than `scheduler.timeout_s`, and has not run."""


class ShuttingDown(Overloaded):
    """The broker is shutting down and accepts no new requests."""

    code = "shutting_down"
    status = 503


class NotTheJournalWriter(Overloaded):
    """The update was not applied, because another broker is the one that writes to the shared Kafka journal."""

    code = "not_the_writer"


class ProtocolMismatch(Overloaded):
    """The request was not applied, because two brokers have versions that cannot work together."""

    code = "protocol_mismatch"


class UpdateOutcomeUnknown(Overloaded):
    """The update may or may not have been applied. A retry with the same Idempotency-Key is safe."""

    code = "outcome_unknown"


class JournalTopicDamaged(Overloaded):
    """The Kafka topics of a shared journal have lost messages.

    No update is applied until the dataset is republished.
    """

    code = "journal_damaged"


class EngineError(BrokerError):
    """An internal error of the broker, which is logged with a traceback."""


class StoreError(EngineError):
    """Oxigraph failed for a reason other than the syntax of the request."""

    code = "store_error"


class DirectoryInUse(StoreError):
    """Another process has locked a data directory."""


class EndpointError(EngineError):
    """The remote SPARQL endpoint refused the request with `endpoint_status`, or could not be reached."""

    code = "sparql11_endpoint"
    status = 502

    def __init__(self, description: str, *, code: str | None = None, endpoint_status: int | None = None) -> None:
        super().__init__(description, code=code)
        self.endpoint_status = endpoint_status


class EndpointUnavailable(EndpointError):
    """The remote SPARQL endpoint is temporarily unavailable.

    `is_reachable` is true if the endpoint responded at all. `retry_after_s` is the delay that it asked for, if any.
    """

    def __init__(
        self,
        description: str,
        *,
        is_reachable: bool = False,
        retry_after_s: float | None = None,
        endpoint_status: int | None = None,
    ) -> None:
        super().__init__(description, endpoint_status=endpoint_status)
        self.is_reachable = is_reachable
        self.retry_after_s = retry_after_s


class EndpointTimedOut(EndpointUnavailable):
    """The remote SPARQL endpoint has not completed a request in time, so a retry may be just as costly."""


class EndpointRefusedUpdate(EndpointError):
    """The remote SPARQL endpoint has failed one update, although it accepts an empty one."""


class SubscriptionEvaluationFailed(EngineError):
    """A subscription has ended because its query could no longer be evaluated."""

    code = "subscription_failed"


class CannotRunOnCore(BrokerError):
    """The core thread, which applies all writes, cannot do some work, so the work must run in the background.

    Each subclass names a reason. The dataflow (`spu/`) has further ones. Clients never see these errors.
    """


class EvaluationTooSlow(CannotRunOnCore):
    """An evaluation has used up the time that the core thread gives it."""


class TooManyRowsForCore(CannotRunOnCore):
    """An evaluation has more rows, changed quads or timestamps than the core thread handles at once."""


class BackgroundPreferred(CannotRunOnCore):
    """The core thread has not tried a query, because the query may be slow or is in the background already."""


class EvaluationPostponed(CannotRunOnCore):
    """A passing condition keeps a query off the core thread. The query returns as soon as its results are current."""


class EndpointRetryRequired(EvaluationPostponed):
    """The remote SPARQL endpoint is unavailable, and the core thread must not wait for its return."""


class CannotRunInline(Exception):
    """The work may be too slow for the event loop. Nothing has changed, and the core thread must do it."""


class UpdateAlreadyApplied(Exception):
    """An earlier request with the same idempotency key was already applied. The attributes describe its result.

    They are those of `model.UpdateResult`.
    """

    def __init__(
        self,
        journal_sequence_number: int | None,
        was_graph_created: bool,
        created_graph_iri: str,
        quad_counts: tuple[int, int] | None = None,
    ) -> None:
        super().__init__()
        self.journal_sequence_number = journal_sequence_number
        self.was_graph_created = was_graph_created
        self.created_graph_iri = created_graph_iri
        self.quad_counts = quad_counts


class RemoteWritePending(Exception):
    """A write to a remote store is still running.

    When `future` is done, the core calls `finish_callback` to complete it.
    """

    def __init__(self, future: Future[bool], finish_callback: Callable[[Any], bool]) -> None:
        super().__init__()
        self.future = future
        self.finish_callback = finish_callback


class ProtocolError(ValueError):
    """The bytes are not a valid message of the protocol. The message says what was expected."""


class ConfigError(Exception):
    """A setting is unknown or has an invalid value. The message starts with the name of the setting."""

    def __str__(self) -> str:
        return redact_url_credentials(super().__str__())


class InvalidSetting(ConfigError):
    """The value of `setting` is invalid. The attributes let a command find the line in the settings file."""

    def __init__(self, setting: str, reason: str, line_in_value: int = 1) -> None:
        super().__init__(f"{setting}: {reason}")
        self.setting = setting
        self.line_in_value = line_in_value


class InvalidSettings(ConfigError):
    """Several settings are invalid. The message has a line for each of the `errors`."""

    def __init__(self, errors: list[ConfigError]) -> None:
        super().__init__("\n".join(" ".join(str(error).split()) for error in errors))
        self.errors = errors


class ProfileError(Exception):
    """An application profile (JSAP file) or a bound value is invalid. `path` names the JSON member or the variable."""

    def __init__(self, path: str, description: str) -> None:
        super().__init__(f"{path}: {description}" if path else description)
        self.path = path
        self.description = description


class JournalDamaged(Exception):
    """A journal file is corrupt: the reader did not find `expected_content` at `byte_offset` in the file `path`.

    The broker never skips a damaged part of the journal. It refuses to start instead.
    """

    def __init__(self, path: str, byte_offset: int, expected_content: str) -> None:
        super().__init__(f"{path} is damaged at byte {byte_offset}: expected {expected_content}")
        self.path = path
        self.byte_offset = byte_offset
        self.expected_content = expected_content


class ClientError(Exception):
    """Base class of the errors that the clients raise."""

    def __str__(self) -> str:
        return redact_url_credentials(super().__str__())


class ConnectionLost(ClientError):
    """The broker is unreachable, or the connection broke."""


class UpdateUnconfirmed(ConnectionLost, TimeoutError):
    """The broker has not confirmed an update within the caller's time limit, or before the connection was closed.

    Attributes:
        may_be_applied: Whether the update had been sent. If so, it stays in the outbox of an open connection until the
            broker confirms or refuses it. Otherwise it is never applied.
    """

    may_be_applied = True


class BrokerRefused(ClientError):
    """The broker responded with an error.

    Attributes:
        code: The broker's error code, such as `parsing failed`.
        status: The HTTP status.
        description: The broker's explanation. With the code `refused`, it is the reason that a named update gives.
        results: With the code `validation_failed`, the first violations that the update would add. Each maps names
            such as `focusNode`, `resultPath`, `value` and `resultMessage` to RDF terms.
    """

    def __init__(self, code: str, status: int, description: str, results: Sequence[Mapping[str, Any]] = ()) -> None:
        super().__init__(f"{description} ({code}, {status})")
        self.code = code
        self.status = status
        self.description = description
        self.results = results


class BrokerMisbehaved(ClientError):
    """The broker's response violates the protocol."""


class HistoryIncomplete(ClientError):
    """The broker lacks the points of a part of the requested period. Another broker may have them.

    Attributes:
        name: The name of the history.
        periods: The periods that the broker lacks, each as a `Period`.
    """

    def __init__(self, name: str, periods: Sequence[tuple[datetime | None, datetime | None]]) -> None:
        super().__init__(name, periods)
        self.name = name
        self.periods = periods

    def __str__(self) -> str:
        return f"this broker lacks the points of {self.name} for {', '.join(map(str, self.periods))}"


class OutboxFull(ClientError):
    """The client's queue of unsent updates is full while the broker is unreachable. The update was not queued."""


def format_reason(error: BaseException) -> str:
    """Return an exception's message, or another description if it has none, as is usual for network errors."""
    if message := str(error):
        return message
    if isinstance(error, TimeoutError):
        return "timed out"
    if (cause := error.__cause__ or error.__context__) is not None:
        return format_reason(cause)
    return type(error).__name__


def strip_tracebacks(error: BrokerError) -> BrokerError:
    """Remove the tracebacks from `error` and its causes, and return `error`.

    A frame can refer to a pyoxigraph result, which must be freed by the thread that created it.
    """
    cause: BaseException | None = error
    seen: set[int] = set()  # An error that is re-raised while another is handled can form a cycle.
    while cause is not None and id(cause) not in seen:
        seen.add(id(cause))
        traceback.clear_frames(cause.__traceback__)
        cause.__traceback__ = None
        cause = cause.__cause__ or cause.__context__
    return error
